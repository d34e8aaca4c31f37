// Command mix runs a seeded mix of ordinary clients, and checks their results and the members' anonymous memory.
//
// It runs under `kit up --members 3`, and prints one row of run.sh's table. The exit code is 1 if a call fails or a
// member exceeds the memory.
package main

import (
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

func main() {
	seed := flag.Uint64("seed", 0, "selects the data and the clients")
	mib := flag.Int("mib", 128, "the memory of each member, in MiB")
	flag.Parse()

	members := findMembers()
	peaks := samplePeaks(members)
	p := newPlan(*seed, *mib, members)
	d := drawData(p)
	if d.load(p.shared[leader]) {
		// The follower catches up with full caches.
		listAll("list before the pause", members[paused], d.collections()...)
		drawWrites(p, d)
		drawLists(p, d)
		drawSnapshot(p)
		drawPause(p, d)
		watchers := drawWatchers(p, d)
		p.run()
		// A slow client notices a closed connection only after it has read its socket's backlog.
		linksAreFast.Store(true)
		checkWatchers(watchers, d)
	}

	used := peaks()
	summary, hasFailures := results.summary()
	fmt.Printf("%6d %8d %6d %s\n", used[leader], used[follower], used[paused], summary)
	isOver := slices.Max(used) >= *mib
	if isOver {
		fmt.Printf("    a member exceeded %d MiB\n", *mib)
	}
	if hasFailures || isOver {
		os.Exit(1)
	}
}
