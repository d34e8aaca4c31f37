package main

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"
)

type listKind struct {
	name string
	run  lister
}

var listKinds = []listKind{
	{"whole list", whole},
	{"paged list", paged},
	{"list of keys", keysOnly},
	{"count", countOnly},
	{"list by key", sorted(clientv3.SortByKey)},
	{"list by version", sorted(clientv3.SortByVersion)},
	{"list by creation", sorted(clientv3.SortByCreateRevision)},
	{"list by modification", sorted(clientv3.SortByModRevision)},
	{"list by value", sorted(clientv3.SortByValue)},
	{"filtered list", filtered},
	{"list in a txn", inTxn},
	{"streamed list", streamed},
}

func drawLists(p *plan, d *data) {
	for _, kind := range listKinds {
		drawBurst(p, kind, drawSpan(p, d, p.traffic(2<<20, 8<<20)), 1)
		for range 4 {
			drawBurst(p, kind, drawSpan(p, d, p.scaled(10_000, 500_000)), 1)
		}
	}
	// The largest list grows in proportion to the memory.
	drawBurst(p, pick(p, listKinds...), span{d.objects, 0, p.between(d.objects.keys/2, d.objects.keys)}, 1)
	for range p.between(4, 7) {
		count := pick(p, p.between(3, 12), p.scaled(20, 100))
		bytes := p.traffic(8<<20, 18<<20)
		s := drawSpan(p, d, bytes/count)
		drawBurst(p, pick(p, listKinds...), s, min(count, bytes/(s.valueBytes+keyBytes)))
	}
	for range p.between(10, 20) {
		g, s := gateway{p.members[p.serving()], fast}, drawSpan(p, d, p.scaled(1000, 1_000_000))
		p.at(p.moment(), func() {
			call("gateway list", func(ctx context.Context) error { return g.list(ctx, s) })
		})
	}
}

// drawSpan draws keys of one collection that take up to `bytes`, but at least one key.
func drawSpan(p *plan, d *data, bytes int) span {
	c := pick(p, d.names, d.names, d.objects, d.objects, d.statuses, d.blobs)
	count := max(1, min(c.keys, bytes/(c.valueBytes+keyBytes)))
	return span{c, p.between(0, c.keys-count), count}
}

// drawBurst adds lists that begin together at one member, on the shared connection or each on its own.
func drawBurst(p *plan, kind listKind, s span, count int) {
	start, role, isShared := p.moment(), p.serving(), p.oneIn(2)
	for range count {
		p.at(start, func() {
			client := p.shared[role]
			if !isShared {
				client = connect(p.members[role], fast)
				defer client.Close()
			}
			call(kind.name, func(ctx context.Context) error { return kind.run(ctx, client, s) })
		})
	}
}
