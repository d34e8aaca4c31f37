// Command mix runs a seeded mix of clients beside a bystander, and measures their calls and the members' memory.
//
// It runs under `kit up --members 3`, prints its figures, and saves them as a report. The verdict on such reports
// is in tests/system/faults/test_memory.py.
//
// A run has two stages, each with its own verdict. The neighbours often push Go etcd beyond the memory, and that must
// not excuse Quorate from serving the ordinary clients within it.
package main

import (
	"context"
	"flag"
	"log"
	"os"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

func main() {
	seed := flag.Uint64("seed", 0, "selects the data and the clients")
	mib := flag.Int("mib", 128, "the memory of each member, in MiB, or 0 for no limit")
	names := flag.String("neighbours", "", "the kinds of neighbours, separated by spaces; by default the seed selects them")
	path := flag.String("report", os.DevNull, "the file for the report")
	flag.Parse()

	p := newPlan(*seed, *mib, findMembers())
	d := drawData(p)
	kinds := selectNeighbours(p.fork(0), *names)

	report{
		measure("ordinary", p, func() { runOrdinary(p, d) }),
		measure("neighbours", p, func() { runNeighbours(p, d, kinds) }),
	}.save(*path)
}

// runOrdinary loads the data, and runs clients that all read their responses.
func runOrdinary(p *plan, d *data) {
	if !d.load(p.shared[leader]) {
		return
	}
	// The follower catches up with full caches.
	listAll("list before the pause", p.members[paused], d.collections()...)

	watching, endWatches := context.WithCancel(context.Background())
	defer endWatches()
	drawWrites(p, d)
	drawLists(p, d)
	drawSnapshot(p)
	drawPause(p, d)
	watchers := drawWatchers(watching, p, d)

	b := startBystander(p.members)
	p.run()
	b.stop()

	// A slow client notices a closed connection only after it has read its socket's backlog.
	linksAreFast.Store(true)
	checkWatchers(watchers, d)
	linksAreFast.Store(false)
}
