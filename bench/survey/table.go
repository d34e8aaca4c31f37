package main

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"
)

// A result is what one row has cost on one side, at one size.
type result struct {
	name      string
	n         int
	cpu, wall time.Duration
	peak      int
	failure   string
}

type results []result

// of returns a row's fastest run. A failed run has no time, so it is never hidden.
func (all results) of(name string) (best result) {
	for _, r := range all {
		if r.name == name && (best.name == "" || r.cpu < best.cpu) {
			best = r
		}
	}
	return best
}

func names(lists ...results) (names []string) {
	for _, r := range slices.Concat(lists...) {
		if !slices.Contains(names, r.name) {
			names = append(names, r.name)
		}
	}
	return names
}

// A comparison is a line of the table.
type comparison struct {
	name                             string
	our, their, ourSmall, theirSmall result
}

const layout = "%-36s %7s %8s %8s %6s %8s %6s %6s %6s %9s %7s%s\n"

func printHead() {
	fmt.Printf(layout, "row", "n", "ours ms", "go ms", "ratio", "ours MiB", "go MiB", "small", "growth", "ours wall", "go wall", "")
}

func divided[T ~int | ~int64](a, b T, digits int) string {
	if a == 0 || b == 0 {
		return "-"
	}
	return strconv.FormatFloat(float64(a)/float64(b), 'f', digits, 64)
}

func (c comparison) print() {
	const ms, mebibyte = time.Millisecond, 1 << 20
	fmt.Printf(layout, c.name, strconv.Itoa(max(c.our.n, c.their.n)),
		divided(c.our.cpu, ms, 1), divided(c.their.cpu, ms, 1), divided(c.our.cpu, c.their.cpu, 2),
		divided(c.our.peak, mebibyte, 0), divided(c.their.peak, mebibyte, 0),
		divided(c.ourSmall.cpu, c.theirSmall.cpu, 2), divided(c.our.cpu, c.ourSmall.cpu, 1),
		divided(c.our.wall, ms, 0), divided(c.their.wall, ms, 0), c.failures())
}

func (c comparison) failures() (text string) {
	if failure := cmp.Or(c.our.failure, c.ourSmall.failure); failure != "" {
		text += "  FAILED on ours: " + failure
	}
	if failure := cmp.Or(c.their.failure, c.theirSmall.failure); failure != "" {
		text += "  FAILED on Go: " + failure
	}
	return text
}

func (c comparison) ratio() float64 { return float64(c.our.cpu) / float64(c.their.cpu) }

// printSummary prints the median of the rows that both sides have, and repeats the rows that miss a goal.
func printSummary(table []comparison) {
	const (
		ratioMax  = 0.5
		growthMax = 15
		rough     = 20 * time.Millisecond // A shorter time varies too much to be judged.
	)
	both := slices.DeleteFunc(slices.Clone(table), func(c comparison) bool { return c.our.cpu == 0 || c.their.cpu == 0 })
	slices.SortFunc(both, func(a, b comparison) int { return cmp.Compare(b.ratio(), a.ratio()) })
	if len(both) > 0 {
		fmt.Printf("\nmedian ratio of %d rows: %.2f\n", len(both), both[len(both)/2].ratio())
	}
	list := func(title string, rows []comparison, misses func(comparison) bool) {
		if slices.ContainsFunc(rows, misses) {
			fmt.Printf("\n%s:\n", title)
		}
		for _, row := range rows {
			if misses(row) {
				row.print()
			}
		}
	}
	list(fmt.Sprint("ratio above ", ratioMax), both, func(c comparison) bool { return c.our.cpu >= rough && c.ratio() > ratioMax })
	list(fmt.Sprint("growth above ", growthMax), table, func(c comparison) bool {
		return c.our.cpu >= rough && c.ourSmall.cpu > 0 && c.our.cpu > growthMax*c.ourSmall.cpu
	})
	list("more memory than Go", both, func(c comparison) bool { return c.our.peak > c.their.peak })
}
