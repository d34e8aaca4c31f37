package main

import (
	"context"
	"errors"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// A watchSource passes events to a watcher until the watch fails or is canceled.
type watchSource func(context.Context, *watcher) error

func drawWatchers(ctx context.Context, p *plan, d *data) []*watcher {
	var watchers []*watcher
	add := func(kind string, source watchSource, c collection, prefix string, start time.Duration) *watcher {
		w := &watcher{kind: kind, prefix: prefix, value: c.value(), wantsPrevKv: p.oneIn(2)}
		watchers = append(watchers, w)
		p.at(start, func() { go func() { w.fail(source(ctx, w)) }() })
		return w
	}
	early := func() time.Duration { return p.moment() / 8 }
	own := func(rate int) watchSource { return overGRPC(connect(p.members[p.serving()], rate)) }
	slow := func() int { return p.between(20_000, 100_000) }

	for _, c := range d.collections() {
		add("shared watch", overGRPC(p.shared[p.serving()]), c, c.prefix, early())
		add("fast watch", own(fast), c, c.prefix, early())
		add("slow watch", own(slow()), c, c.prefix, early())
		add("watch of history", own(pick(p, fast, slow())), c, c.prefix, p.moment()).startRevision = d.loaded + 1
	}
	c := d.statuses
	for range p.between(15, 50) {
		add("slow watch", own(slow()), c, c.prefix, early())
	}
	for _, rate := range []int{fast, slow(), slow()} {
		add("gateway watch", gateway{p.members[p.serving()], rate}.watch, c, c.prefix, early())
	}
	for range p.between(2, 8) {
		add("watch of a large value", own(fast), d.blobs, d.blobs.key(0), early())
	}
	stream := own(fast)
	for range p.scaled(500, 2000) {
		c := pick(p, d.names, d.objects, d.statuses)
		add("watch among many", stream, c, c.key(p.IntN(c.keys)), p.moment()/3)
	}
	return watchers
}

// overGRPC puts all its watchers on one stream.
func overGRPC(client *clientv3.Client) watchSource {
	return func(ctx context.Context, w *watcher) error {
		options := []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithCreatedNotify(), clientv3.WithRev(w.startRevision)}
		if w.wantsPrevKv {
			options = append(options, clientv3.WithPrevKV())
		}
		for response := range client.Watch(ctx, w.prefix, options...) {
			if err := response.Err(); err != nil {
				return err
			}
			if response.Created {
				w.begin(response.Header.Revision)
			}
			for _, event := range response.Events {
				w.receive(event.Kv, event.PrevKv)
			}
		}
		return errors.New("the watch ended")
	}
}
