package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

// A watcher collects the events of one watch, for a comparison with the acknowledged puts.
type watcher struct {
	kind, prefix, value string
	wantsPrevKv         bool
	// 0 watches from the current revision.
	startRevision int64

	sync.Mutex
	// The first revision that the watch must cover, or 0 until it is created.
	first     int64
	revisions []int64
	err       error
}

func (w *watcher) begin(current int64) {
	w.Lock()
	defer w.Unlock()
	w.first = cmp.Or(w.first, w.startRevision, current+1)
}

func (w *watcher) fail(err error) {
	w.Lock()
	defer w.Unlock()
	w.err = cmp.Or(w.err, err)
}

func (w *watcher) receive(kv, previous *mvccpb.KeyValue) {
	if string(kv.Value) != w.value || w.wantsPrevKv != (previous != nil) || w.wantsPrevKv && string(previous.Value) != w.value {
		w.fail(fmt.Errorf("revision %d has a wrong value or prev_kv", kv.ModRevision))
	}
	w.Lock()
	defer w.Unlock()
	// Go etcd reads the revision for its response after it has added the watcher, so earlier events can arrive.
	if w.startRevision != 0 || len(w.revisions) > 0 || kv.ModRevision >= w.first {
		w.revisions = append(w.revisions, kv.ModRevision)
	}
}

// compare returns an error unless the watcher has every event, in order. Further events cannot cure a final error.
func (w *watcher) compare(d *data) (isFinal bool, err error) {
	w.Lock()
	defer w.Unlock()
	switch expected := d.revisions(w.prefix, w.first); {
	case w.err != nil:
		return true, w.err
	case w.first == 0:
		return false, errors.New("the watch was not created")
	case len(w.revisions) < len(expected):
		return false, fmt.Errorf("got %d of %d events of %s", len(w.revisions), len(expected), w.prefix)
	case !slices.Equal(w.revisions, expected):
		return true, fmt.Errorf("%d events of %s differ from the %d acknowledged puts", len(w.revisions), w.prefix, len(expected))
	}
	return true, nil
}

// checkWatchers waits, after the last put, until every watcher has caught up. Each counts as one call.
func checkWatchers(watchers []*watcher, d *data) {
	var checks sync.WaitGroup
	for _, w := range watchers {
		checks.Go(func() {
			call(w.kind, func(ctx context.Context) error {
				for {
					if isFinal, err := w.compare(d); isFinal || ctx.Err() != nil {
						return err
					}
					time.Sleep(200 * time.Millisecond)
				}
			})
		})
	}
	checks.Wait()
}
