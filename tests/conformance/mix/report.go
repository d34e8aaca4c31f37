package main

import (
	"encoding/json"
	"fmt"
	"log"
	"os"
	"slices"
	"time"
)

// A report has the figures of one run, on one server.
type report []stage

type stage struct {
	Name string
	// The limit is 0 if there is none. The peak is the highest among the members.
	LimitMiB, PeakMiB int
	Bystander, Others totals
}

// measure runs a stage, and prints its figures.
func measure(name string, p *plan, run func()) stage {
	peaks, lateness := samplePeaks(p.members), sampleLateness()
	run()

	used := peaks()
	own, ownText := bystanderResults.drain()
	others, othersText := results.drain()
	fmt.Printf("  %s: leader %d, follower %d, paused %d MiB; bystander %v; others %v\n",
		name, used[leader], used[follower], used[paused], own, others)
	fmt.Print(ownText, othersText, <-lateness)
	return stage{name, p.limitMiB, slices.Max(used), own, others}
}

func (t totals) String() string {
	return fmt.Sprintf("%.2f s, %d of %d failed", t.Slowest.Seconds(), t.Failed, t.Calls)
}

// sampleLateness finds the longest stall of this program, which tells a busy machine from a slow member. Receiving its
// line ends the sampling.
func sampleLateness() <-chan string {
	result := make(chan string)
	go func() {
		var longest time.Duration
		var line string
		for {
			due := time.Now().Add(sampleInterval)
			select {
			case result <- line:
				return
			case <-time.After(sampleInterval):
			}
			if late := time.Since(due); late > longest {
				longest, line = late, fmt.Sprintf("    %s %5.2f s, the longest stall of the clients' own process\n", clock(due), late.Seconds())
			}
		}
	}()
	return result
}

func (r report) save(path string) {
	if err := os.WriteFile(path, must(json.Marshal(r)), 0o644); err != nil {
		log.Panic(err)
	}
}
