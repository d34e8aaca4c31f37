package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const sceneTimeout = 5 * time.Minute

// A trial is one scene, played on one side at one size. A failure is a panic, which ends the row or else the scene.
type trial struct {
	side
	scene   string
	size    float64
	dir     string
	ctx     context.Context
	random  *rand.Rand
	timed   []*process // The processes whose costs the rows count, beside the commands that a row runs.
	spent   result     // The costs of those commands.
	profile string     // Where perf records the current row, if it does.
	results results
	cleanup []func()
}

func play(s scene, side side, size float64) results {
	ctx, cancel := context.WithTimeout(context.Background(), sceneTimeout)
	t := &trial{side: side, scene: s.name, size: size, ctx: ctx, random: rand.New(rand.NewPCG(seed, 0))}
	t.dir = must(os.MkdirTemp("", "scene"))
	if failure := attempt(func() { s.play(t) }); failure != "" {
		t.results = append(t.results, result{name: s.name + "/(setup)", failure: failure})
	}
	cancel()
	for _, clean := range t.cleanup {
		clean()
	}
	os.RemoveAll(t.dir)
	return t.results
}

// n scales a number that is given for the full size.
func (t *trial) n(full int) int { return max(1, int(float64(full)*t.size*scale+0.5)) }

func (t *trial) path(name string) string { return filepath.Join(t.dir, name) }

func (t *trial) wants(name string) bool { return isSelected(t.scene + "/" + name) }

// step is a row that later rows depend on, so it runs even if it is not selected.
func (t *trial) step(name string, n int, work func()) {
	if t.wants(name) {
		t.row(name, n, work)
	} else {
		work()
	}
}

// wantsAny tells whether the preparation that some rows share is needed.
func (t *trial) wantsAny(names ...string) bool { return slices.ContainsFunc(names, t.wants) }

// row measures some work, if it is selected.
func (t *trial) row(name string, n int, work func()) {
	if !t.wants(name) {
		return
	}
	t.settle()
	defer t.record(name)()
	for _, p := range t.timed {
		p.forgetPeak()
	}
	t.spent = result{}
	before, start := t.cpu(), time.Now()
	r := result{name: t.scene + "/" + name, n: n, failure: attempt(work)}
	if r.failure == "" {
		r.wall = time.Since(start)
		t.settle()
		r.cpu, r.peak = t.cpu()-before+t.spent.cpu, t.spent.peak
		for _, p := range t.timed {
			r.peak = max(r.peak, p.peak())
		}
	}
	t.results = append(t.results, r)
}

func (t *trial) cpu() (sum time.Duration) {
	for _, p := range t.timed {
		sum += p.cpu()
	}
	return sum
}

// settle waits up to 2 s for the timed processes to become quiet.
func (t *trial) settle() {
	for i := 0; i < 50 && len(t.timed) > 0; i++ {
		before := t.cpu()
		time.Sleep(40 * time.Millisecond)
		if t.cpu()-before < 2*time.Millisecond {
			return
		}
	}
}

// record starts perf on the timed processes, if it is asked for. Without such processes, `run` records its command.
func (t *trial) record(name string) (stop func()) {
	if profiles == "" || !t.isOurs || t.size != 1 {
		return func() {}
	}
	t.profile = filepath.Join(profiles, strings.ReplaceAll(t.scene+"/"+name, "/", "-")+".data")
	if len(t.timed) == 0 {
		return func() { t.profile = "" }
	}
	var ids []string
	for _, p := range t.timed {
		ids = append(ids, fmt.Sprint(p.Process.Pid))
	}
	perf := exec.Command("perf", append(perfArguments(t.profile), "-p", strings.Join(ids, ","))...)
	check(perf.Start())
	time.Sleep(time.Second)
	t.profile = ""
	return func() { perf.Process.Signal(os.Interrupt); perf.Wait() }
}

func perfArguments(file string) []string {
	return []string{"record", "-q", "-N", "-e", "cpu-clock", "-F", "2000", "--call-graph", "dwarf,8192", "-o", file}
}

// await polls until a condition holds.
func (t *trial) await(what string, holds func() bool) {
	for end := time.Now().Add(2 * time.Minute); !holds(); time.Sleep(25 * time.Millisecond) {
		expect(time.Now().Before(end), "waited in vain for %s", what)
	}
}

// each does work(0) to work(n-1), with some clients at once.
func each(n, clients int, work func(i int)) {
	var next atomic.Int64
	var failed atomic.Value
	var group sync.WaitGroup
	for range min(n, clients) {
		group.Go(func() {
			failure := attempt(func() {
				for i := int(next.Add(1)) - 1; i < n && failed.Load() == nil; i = int(next.Add(1)) - 1 {
					work(i)
				}
			})
			if failure != "" {
				failed.CompareAndSwap(nil, failure)
			}
		})
	}
	group.Wait()
	expect(failed.Load() == nil, "%v", failed.Load())
}

func together(works ...func()) { each(len(works), len(works), func(i int) { works[i]() }) }

func attempt(work func()) (failure string) {
	defer func() {
		if cause := recover(); cause != nil {
			failure = fmt.Sprintf("%.200s", strings.ReplaceAll(fmt.Sprint(cause), "\n", " "))
		}
	}()
	work()
	return ""
}

func expect(holds bool, format string, arguments ...any) {
	if !holds {
		panic(fmt.Sprintf(format, arguments...))
	}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
