package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

var (
	// This deadline is long, because the subject of these calls is memory and the machine may be busy.
	results = tally{deadline: deadline}
	// This deadline is far beyond the verdict's bound, and keeps a run with an endless wait short.
	bystanderResults = tally{deadline: 10 * time.Second}
)

// Limits each call, except the bystander's.
const deadline = 30 * time.Second

// A tally records the calls of one stage.
type tally struct {
	deadline time.Duration

	sync.Mutex
	kinds map[string]*kindTally
}

type kindTally struct {
	totals
	name                      string
	slowestBegan, firstFailed time.Time
	firstError                error
}

type totals struct {
	Calls, Failed int
	Slowest       time.Duration
}

func call(kind string, run func(context.Context) error) bool { return results.call(kind, run) }

// call runs and records one call, and reports whether it succeeded.
func (t *tally) call(kind string, run func(context.Context) error) bool {
	ctx, cancel := context.WithTimeout(context.Background(), t.deadline)
	defer cancel()
	start := time.Now()
	err := run(ctx)
	t.count(kind, start, time.Since(start))
	if err != nil {
		t.fail(kind, err)
	}
	return err == nil
}

func (t *tally) count(kind string, start time.Time, took time.Duration) {
	t.update(kind, func(k *kindTally) {
		k.Calls++
		if took >= k.Slowest {
			k.Slowest, k.slowestBegan = took, start
		}
	})
}

func (t *tally) fail(kind string, err error) {
	t.update(kind, func(k *kindTally) {
		k.Failed++
		if k.Failed == 1 {
			k.firstError, k.firstFailed = err, time.Now()
		}
	})
}

func (t *tally) update(kind string, change func(*kindTally)) {
	t.Lock()
	defer t.Unlock()
	if t.kinds == nil {
		t.kinds = map[string]*kindTally{}
	}
	if t.kinds[kind] == nil {
		t.kinds[kind] = &kindTally{name: kind}
	}
	change(t.kinds[kind])
}

// drain empties the tally. Its text has a line for each kind of call, with the slowest first.
func (t *tally) drain() (sum totals, text string) {
	t.Lock()
	defer t.Unlock()
	slowestFirst := func(a, b *kindTally) int { return cmp.Compare(b.Slowest, a.Slowest) }
	for _, k := range slices.SortedFunc(maps.Values(t.kinds), slowestFirst) {
		sum = totals{sum.Calls + k.Calls, sum.Failed + k.Failed, max(sum.Slowest, k.Slowest)}
		if k.Calls > 0 {
			text += fmt.Sprintf("    %s %5.2f s, the slowest of %4d × %s\n", clock(k.slowestBegan), k.Slowest.Seconds(), k.Calls, k.name)
		}
		if k.Failed > 0 {
			text += fmt.Sprintf("    %s the first of %d failures of %s: %.200v\n", clock(k.firstFailed), k.Failed, k.name, k.firstError)
		}
	}
	t.kinds = nil
	return sum, text
}

// clock gives the time of day, for a comparison with the members' logs.
func clock(moment time.Time) string { return moment.Format("15:04:05.00") }
