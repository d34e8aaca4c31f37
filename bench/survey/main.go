// Survey times calls, commands and jobs on Quorate and on Go etcd. Start it with run.sh. ../README.md explains the output.
//
// A scene starts its own servers, and measures a few rows on them. It is played four times: on each side, at the full
// size and at a tenth of it.
package main

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
)

type scene struct {
	name     string
	play     func(*trial)
	onlyOurs bool
}

var scenes = slices.Concat(keyScenes, clusterScenes, listScenes, jobScenes, recoveryScenes, watchScenes, leaseScenes, httpScenes, accessScenes, commandScenes, toolScenes)

type side struct {
	programs string
	isOurs   bool
}

var (
	seed      = uint64(setting("SURVEY_SEED", 1))
	scale     = setting("SURVEY_SCALE", 1)
	runs      = int(setting("SURVEY_RUNS", 1))
	onlySide  = os.Getenv("SURVEY_ONLY")
	profiles  = os.Getenv("SURVEY_PERF")
	selection []string

	ours, theirs side
)

func setting(name string, otherwise float64) float64 {
	if os.Getenv(name) == "" {
		return otherwise
	}
	return must(strconv.ParseFloat(os.Getenv(name), 64))
}

func isSelected(row string) bool {
	return len(selection) == 0 || slices.ContainsFunc(selection, func(s string) bool { return strings.HasPrefix(row, s) })
}

func (s scene) isSelected() bool {
	return isSelected(s.name) || slices.ContainsFunc(selection, func(row string) bool { return strings.HasPrefix(row, s.name+"/") })
}

func main() {
	ours, theirs = side{os.Args[1], true}, side{os.Args[2], false}
	selection = os.Args[3:]
	printHead()
	var table []comparison
	for _, s := range scenes {
		if !s.isSelected() {
			continue
		}
		var our, ourSmall, their, theirSmall results
		for range runs {
			if onlySide != "go" {
				ourSmall, our = append(ourSmall, play(s, ours, 0.1)...), append(our, play(s, ours, 1)...)
			}
			if onlySide != "ours" && !s.onlyOurs {
				theirSmall, their = append(theirSmall, play(s, theirs, 0.1)...), append(their, play(s, theirs, 1)...)
			}
		}
		for _, name := range names(our, their, ourSmall, theirSmall) {
			row := comparison{name, our.of(name), their.of(name), ourSmall.of(name), theirSmall.of(name)}
			row.print()
			table = append(table, row)
		}
	}
	if len(table) == 0 {
		fmt.Fprintln(os.Stderr, "no row begins with", strings.Join(selection, " or "))
		os.Exit(2)
	}
	printSummary(table)
	if slices.ContainsFunc(table, func(row comparison) bool { return row.failures() != "" }) {
		os.Exit(1)
	}
}
