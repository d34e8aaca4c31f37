package main

import (
	"context"
	"fmt"
	"sync"
	"time"
)

const (
	// Limits each call. It is long, because the subject is memory and the machine may be busy.
	deadline = 30 * time.Second
	// Limits the errors that are printed below a row.
	errorsMax = 8
)

var results = tally{failures: map[string]int{}}

type tally struct {
	sync.Mutex
	calls, failed int
	// The number of failures and the first failure of each kind of call.
	failures    map[string]int
	first       []failure
	slowest     time.Duration
	slowestKind string
}

type failure struct {
	kind string
	err  error
}

// call runs and records one call, and reports whether it succeeded.
func call(kind string, run func(context.Context) error) bool {
	ctx, cancel := context.WithTimeout(context.Background(), deadline)
	defer cancel()
	start := time.Now()
	err := run(ctx)
	results.count(kind, time.Since(start))
	if err != nil {
		results.fail(kind, err)
	}
	return err == nil
}

func (t *tally) count(kind string, took time.Duration) {
	t.Lock()
	defer t.Unlock()
	t.calls++
	if took > t.slowest {
		t.slowest, t.slowestKind = took, kind
	}
}

func (t *tally) fail(kind string, err error) {
	t.Lock()
	defer t.Unlock()
	t.failed++
	t.failures[kind]++
	if t.failures[kind] == 1 && len(t.first) < errorsMax {
		t.first = append(t.first, failure{kind, err})
	}
}

func (t *tally) summary() (text string, hasFailures bool) {
	t.Lock()
	defer t.Unlock()
	text = fmt.Sprintf("%6d %6d %5.1f s %s", t.calls, t.failed, t.slowest.Seconds(), t.slowestKind)
	for _, f := range t.first {
		text += fmt.Sprintf("\n    %d × %s: %.200v", t.failures[f.kind], f.kind, f.err)
	}
	return text, t.failed > 0
}
