package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// The rest between two calls of one kind. A stall can be this much longer than the call that reveals it.
const probeInterval = 200 * time.Millisecond

// A bystander is a healthy client that asks for little, and reads at once. It has one connection to the leader and one
// to the follower. Each kind of call has its own loop, so a call that hangs hides no other.
type bystander struct {
	clients []*clientv3.Client
	stopped chan struct{}
	loops   sync.WaitGroup
}

// A probe is one loop of the bystander, on a key of its own.
type probe struct {
	*clientv3.Client
	role    int
	key     string
	stopped <-chan struct{}
}

func startBystander(members []member) *bystander {
	b := &bystander{stopped: make(chan struct{})}
	for _, role := range []int{leader, follower} {
		client := connect(members[role], fast, fixedWindows...)
		b.clients = append(b.clients, client)
		for n, run := range probes {
			b.loops.Go(func() { run(probe{client, role, fmt.Sprintf("/bystander/%d/%d", role, n), b.stopped}) })
		}
	}
	return b
}

// stop waits for the calls in flight, so that an endless wait counts as a failure.
func (b *bystander) stop() {
	close(b.stopped)
	b.loops.Wait()
	for _, client := range b.clients {
		client.Close()
	}
}

func (p probe) call(kind string, run func(context.Context) error) bool {
	return bystanderResults.call(fmt.Sprintf("bystander's %s at the %s", kind, roleNames[p.role]), run)
}

func (p probe) repeat(rest time.Duration, run func()) {
	for {
		run()
		select {
		case <-p.stopped:
			return
		case <-time.After(rest):
		}
	}
}
