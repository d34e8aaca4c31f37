package main

import (
	"context"
	"time"
)

func drawWrites(p *plan, d *data) {
	for range p.between(600, 1000) {
		drawPuts(p, d, d.statuses, "put", p.moment(), 1)
	}
	for range p.between(30, 60) {
		drawPuts(p, d, pick(p, d.names, d.objects), "put", p.moment(), p.between(1, 20))
	}
	for left := p.traffic(6<<20, 10<<20) / d.blobs.valueBytes; left > 0; {
		count := min(left, p.scaled(1, 6))
		drawPuts(p, d, d.blobs, "large put", p.moment(), count)
		left -= count
	}
	drawGatewayPut(p, d, d.blobs)
	for range p.between(30, 80) {
		drawGatewayPut(p, d, pick(p, d.names, d.objects, d.statuses))
	}
}

// drawPuts adds puts that begin together on one connection.
func drawPuts(p *plan, d *data, c collection, kind string, start time.Duration, count int) {
	client := p.shared[p.serving()]
	for range count {
		key := c.key(p.IntN(c.keys))
		p.at(start, func() {
			call(kind, func(ctx context.Context) error {
				response, err := client.Put(ctx, key, c.value())
				if err == nil {
					d.record(key, response.Header.Revision)
				}
				return err
			})
		})
	}
}

func drawGatewayPut(p *plan, d *data, c collection) {
	g, key := gateway{p.members[p.serving()], fast}, c.key(p.IntN(c.keys))
	p.at(p.moment(), func() {
		call("gateway put", func(ctx context.Context) error {
			revision, err := g.put(ctx, key, c.value())
			if err == nil {
				d.record(key, revision)
			}
			return err
		})
	})
}
