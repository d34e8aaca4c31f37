package main

import (
	"cmp"
	"math"
	"math/rand/v2"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// All actions begin within this time.
const duration = 15 * time.Second

// Members without a limit get the load for this memory, in MiB. More data would only lengthen the run.
const unlimitedLoadMiB = 512

// A plan is a timetable of actions. Every random number is drawn before the first action, and no action waits for
// another, so a seed gives each server the same work.
type plan struct {
	*rand.Rand
	seed uint64
	// The memory of a member, or 0 for no limit.
	limitMiB int
	// The memory that the load suits, in bytes.
	memory  int
	members []member
	// One connection to the leader and one to the follower, which many clients use at once.
	shared  []*clientv3.Client
	actions []action
}

type action struct {
	start time.Duration
	run   func()
}

func newPlan(seed uint64, mib int, members []member) *plan {
	return &plan{
		Rand:     rand.New(rand.NewPCG(seed, uint64(mib))),
		seed:     seed,
		limitMiB: mib,
		memory:   cmp.Or(mib, unlimitedLoadMiB) << 20,
		members:  members,
		shared:   []*clientv3.Client{connect(members[leader], fast), connect(members[follower], fast)},
	}
}

// fork returns an empty plan whose random numbers depend on no other draw.
func (p *plan) fork(number int) *plan {
	forked := *p
	forked.Rand = rand.New(rand.NewPCG(p.seed, uint64(1+number)<<32|uint64(p.limitMiB)))
	forked.actions = nil
	return &forked
}

func (p *plan) between(low, high int) int { return low + p.IntN(high-low+1) }

func (p *plan) oneIn(n int) bool { return p.IntN(n) == 0 }

// scaled draws a number from a range that suits 128 MiB, and grows it with the square root of the memory. A scaled
// count times a scaled size is therefore proportional to the memory.
func (p *plan) scaled(low, high int) int {
	return int(float64(p.between(low, high)) * math.Sqrt(float64(p.memory)/(128<<20)))
}

// traffic draws bytes from a range that suits 128 MiB, and grows them in proportion to the memory up to 512 MiB.
// Beyond that, two cores cannot keep the pace.
func (p *plan) traffic(low, high int) int { return p.between(low, high) * min(p.memory>>20, 512) / 128 }

// percent draws a share of the memory, in bytes.
func (p *plan) percent(low, high int) int { return p.between(p.memory*low/100, p.memory*high/100) }

func (p *plan) moment() time.Duration { return time.Duration(p.Int64N(int64(duration))) }

// serving draws the role of a member that is never paused.
func (p *plan) serving() int { return pick(p, leader, follower) }

func pick[T any](p *plan, choices ...T) T { return choices[p.IntN(len(choices))] }

func (p *plan) at(start time.Duration, run func()) { p.actions = append(p.actions, action{start, run}) }

// run returns when all actions have ended.
func (p *plan) run() {
	var running sync.WaitGroup
	for _, a := range p.actions {
		running.Go(func() {
			time.Sleep(a.start)
			a.run()
		})
	}
	running.Wait()
}
