package main

import (
	"context"
	"fmt"
	"log"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// The bystander runs at least this long beside the neighbours.
	neighboursDuration = 7 * time.Second
	// Each neighbour begins within this time, which leaves a stall several seconds to show.
	neighboursOnset = 2 * time.Second
)

// A neighbour is a group of clients at one member that do not read, or that ask for much. It never recovers: its
// connections stay open until the program exits. A member may disconnect the clients that do not read.
type neighbour struct {
	*plan
	data   *data
	name   string
	role   int
	beside *bystander
}

var neighbourKinds = []struct {
	name string
	run  func(neighbour)
}{
	{"frozen", neighbour.freezeOnOneKey},
	{"frozen-apart", neighbour.freezeOnOwnKeys},
	{"slow", neighbour.readSlowly},
	{"resuming", neighbour.resume},
	{"deleting", neighbour.deletePrefix},
	{"half-sent", neighbour.stopSending},
	{"unread", neighbour.leaveStreamsUnread},
	{"unread-own", neighbour.leaveBystandersStreamsUnread},
}

// selectNeighbours returns indices into neighbourKinds. It draws fewer kinds for less memory, because a stage in which
// Go etcd exceeds the memory proves nothing.
func selectNeighbours(p *plan, names string) (kinds []int) {
	if names == "" {
		count := min(p.scaled(2, 2), 3)
		if p.limitMiB == 0 {
			count = 5
		}
		return p.Perm(len(neighbourKinds))[:count]
	}

	for n, kind := range neighbourKinds {
		if slices.Contains(strings.Fields(names), kind.name) {
			kinds = append(kinds, n)
		}
	}
	if len(kinds) != len(strings.Fields(names)) {
		log.Fatalf("%q has an unknown or repeated kind of neighbour; neighbours.go lists the kinds", names)
	}
	return kinds
}

// runNeighbours gives each kind its own random numbers, so it acts alone as it does among the others.
func runNeighbours(p *plan, d *data, kinds []int) {
	b := startBystander(p.members)
	defer b.stop()

	var running sync.WaitGroup
	for _, index := range kinds {
		kind, own := neighbourKinds[index], p.fork(1+index)
		running.Go(func() {
			time.Sleep(time.Duration(own.Int64N(int64(neighboursOnset))))
			kind.run(neighbour{own, d, kind.name, own.serving(), b})
			// On a busy machine, a neighbour's last write can come late. The bystander must still meet its effect.
			time.Sleep(2 * probeInterval)
		})
	}
	time.Sleep(neighboursDuration)
	running.Wait()
}

func (n neighbour) member() member { return n.members[n.role] }

func (n neighbour) key(number int) string { return fmt.Sprintf("/neighbours/%s/%d", n.name, number) }

func (n neighbour) announce(format string, values ...any) {
	fmt.Printf("  %s %s, at the %s: %s\n", clock(time.Now()), n.name, roleNames[n.role], fmt.Sprintf(format, values...))
}

// put writes through a healthy connection, and returns 0 after a failure.
func (n neighbour) put(key string, bytes int) (revision int64) {
	call("put for "+n.name, func(ctx context.Context) error {
		response, err := n.shared[n.role].Put(ctx, key, filler[:bytes])
		if err == nil {
			revision = response.Header.Revision
		}
		return err
	})
	return revision
}

// together runs `count` clients at once, and waits for them.
func together(count int, run func(number int)) {
	var running sync.WaitGroup
	for number := range count {
		running.Go(func() { run(number) })
	}
	running.Wait()
}
