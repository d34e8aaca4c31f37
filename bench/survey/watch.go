package main

import (
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

var watchScenes = []scene{
	{name: "watchers", play: watchers},
	{name: "catch-up", play: catchUp},
	{name: "progress", play: progress},
}

func watchKey(i int) *pb.WatchCreateRequest { return &pb.WatchCreateRequest{Key: key("/w/", i)} }

func watchers(t *trial) {
	c, n, value := t.member(), t.n(10_000), t.value(256)
	kind := func(name string, n, puts, eventsPerPut int, watcher func(i int) *pb.WatchCreateRequest, written func(i int) []byte) {
		if !t.wantsAny(name+"-create", name+"-put", name+"-cancel") {
			return
		}
		order := t.random.Perm(n)
		var s *stream
		t.step(name+"-create", n, func() { s = c.watch(several(n, func(i int) *pb.WatchCreateRequest { return watcher(order[i]) })...) })
		t.row(name+"-put", puts*eventsPerPut, func() {
			together(func() { each(puts, 1+puts/100, func(i int) { c.put(written(i), value) }) }, func() { s.take(puts * eventsPerPut) })
		})
		t.step(name+"-cancel", n, s.cancelEach)
		s.close()
	}
	kind("keys", n, n/4, 1, watchKey, func(i int) []byte { return key("/w/", i) })
	folder := func(i int) []byte { return fmt.Appendf(nil, "/p/%d/", i) }
	kind("prefixes", n, n/4, 1, func(i int) *pb.WatchCreateRequest { return watchAll(string(folder(i)), 0, false) }, folder)
	kind("overlapping", n, 3, n, func(i int) *pb.WatchCreateRequest {
		return &pb.WatchCreateRequest{Key: key("/o/", i), RangeEnd: key("/o/", i+n+1)}
	}, func(int) []byte { return key("/o/", n) })
	kind("same-prefix", n, 3, n, func(int) *pb.WatchCreateRequest { return watchAll("/s/", 0, false) }, func(i int) []byte { return key("/s/", i) })

	if t.wants("close-stream") {
		s := c.watch(several(n, watchKey)...)
		t.row("close-stream", n, func() { s.close(); c.revision() })
	}
	t.row("stream-each", n/2, func() { each(n/2, 16, func(i int) { c.watch(watchKey(i)).close() }) })
	puts := t.n(500)
	t.row("100-connections", 100*puts, func() {
		c.watched(100, watchAll("/f/", 0, false), puts, func() { each(puts, 1, func(i int) { c.put(key("/f/", i), value) }) })
	})
	if t.wants("filtered") {
		s := c.watch(several(n/10, func(int) *pb.WatchCreateRequest {
			request := watchAll("/n/", 0, false)
			request.Filters = []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NOPUT}
			return request
		})...)
		t.row("filtered", n/10, func() { each(200, 4, func(i int) { c.put(key("/n/", i), value) }) })
		s.close()
	}
}

func catchUp(t *trial) {
	c, n := t.member(), t.n(50_000)
	c.fill("/k/", n, 256)
	second := c.revision() + 1
	c.fill("/k/", n, 256)
	t.row("prefix", 2*n, func() { c.watch(watchAll("/k/", 1, false)).take(2 * n).close() })
	t.row("prefix-prev-kv", n, func() { c.watch(watchAll("/k/", second, true)).take(n).close() })
	t.row("5-connections", n, func() { each(5, 5, func(int) { c.another().watch(watchAll("/k/", second, false)).take(n).close() }) })
	t.row("20-unread", n, func() {
		streams := several(20, func(int) *stream { return c.another().watch(watchAll("/k/", 1, false)) })
		time.Sleep(time.Second)
		for _, s := range streams {
			s.close()
		}
	})
	one := func(i int) *pb.WatchCreateRequest {
		return &pb.WatchCreateRequest{Key: key("/k/", i), StartRevision: 1}
	}
	t.row("one-key", 2*n, func() { c.watch(one(7)).take(2).close() })
	many := t.n(500)
	t.row("keys-at-once", many, func() { c.watch(several(many, one)...).take(2 * many).close() })
	t.row("keys-in-streams", many, func() { each(many, many, func(i int) { c.watch(one(i)).take(2).close() }) })
	t.row("keys-over-a-second", many, func() {
		each(many, many, func(i int) {
			time.Sleep(time.Second * time.Duration(i) / time.Duration(many))
			c.watch(one(i)).take(2).close()
		})
	})
	// Go etcd's time grows with the square of the events in a fragment, so these are few and large.
	fragmented, large := watchAll("/f/", 0, true), t.n(4000)
	fragmented.Fragment = true
	c.fill("/f/", large, 5000)
	t.row("fragments", large, func() { c.watched(2, fragmented, large, func() { c.deleteAll("/f/", false) }) })
}

func progress(t *trial) {
	c, n := t.member("--watch-progress-notify-interval=500ms"), t.n(10_000)
	// A watcher gets no progress until the revision has risen.
	write := func() { c.put([]byte("/other"), nil) }
	s, calls := c.watch(several(n, watchKey)...), t.n(1000)
	write()
	t.row("request", calls, func() {
		for range calls {
			check(s.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}))
			s.next()
		}
	})
	s.close()
	t.row("notify", n, func() {
		s := c.watch(several(n, func(i int) *pb.WatchCreateRequest {
			return &pb.WatchCreateRequest{Key: key("/w/", i), ProgressNotify: true}
		})...)
		write()
		for range 3 * n {
			s.next()
		}
		s.close()
	})
}
