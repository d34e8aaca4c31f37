package main

import (
	"bytes"
	"errors"
	"io"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// At the full size, these databases exceed Quorate's cache. At a tenth of it, they fit.
var listScenes = []scene{
	{name: "list-300B", play: func(t *trial) { lists(t, t.n(200_000), 300) }},
	{name: "list-2.5kB", play: func(t *trial) { lists(t, t.n(40_000), 2500) }},
	{name: "list-10kB", play: func(t *trial) { lists(t, t.n(10_000), 10_000) }},
}

func lists(t *trial, n, size int) {
	c := t.member()
	c.fill("/k/", n, size)
	old := c.revision()
	c.fill("/k/", n/10, size)

	// A list that follows a restart is measured as it is. Any other is first made once, and then measured twice.
	repeated := func(name string, list func()) {
		if t.wants(name) {
			list()
			t.row(name, n, func() { list(); list() })
		}
	}
	changed := func(change func(*pb.RangeRequest)) func() {
		request := under("/k/")
		change(request)
		return func() { c.list(request, n) }
	}
	whole, streamed := func() { c.list(under("/k/"), n) }, func() { c.stream(under("/k/"), n) }
	repeated("range", whole)
	repeated("stream", streamed)
	repeated("range-old", changed(func(r *pb.RangeRequest) { r.Revision = old }))
	repeated("keys-only", changed(func(r *pb.RangeRequest) { r.KeysOnly = true }))
	repeated("by-value", changed(func(r *pb.RangeRequest) { r.SortTarget = pb.RangeRequest_VALUE }))
	t.row("pages-500", n, func() { c.pages(under("/k/"), 500, n) })
	t.row("5-at-once", n, func() { each(5, 5, func(int) { c.another().stream(under("/k/"), n) }) })

	afterRestart := func(name string, list func()) {
		if t.wants(name) {
			c.stop()()
			t.row(name, n, list)
		}
	}
	afterRestart("range-restarted", whole)
	afterRestart("stream-restarted", streamed)
	if t.wants("range-compacted") {
		before := c.revision()
		c.fill("/k/", n/10, size)
		c.compact(before)
		t.row("range-compacted", n, whole)
	}
}

// stream makes a RangeStream request, and checks how many keys it returns.
func (c *client) stream(request *pb.RangeRequest, keys int) {
	s, got := must(c.RangeStream(c.ctx, request)), 0
	for {
		response, err := s.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		got += len(must(response, err).RangeResponse.Kvs)
	}
	expect(got == keys, "%d keys instead of %d", got, keys)
}

// pages lists a range in pages at one revision, as Kubernetes does, and checks how many keys it returns.
func (c *client) pages(request *pb.RangeRequest, limit int64, keys int) {
	request.Limit, request.Revision = limit, c.revision()
	got := 0
	for hasMore := true; hasMore; {
		page := must(c.Range(c.ctx, request))
		got, hasMore = got+len(page.Kvs), page.More
		request.Key = append(bytes.Clone(page.Kvs[len(page.Kvs)-1].Key), 0)
	}
	expect(got == keys, "%d keys instead of %d", got, keys)
}
