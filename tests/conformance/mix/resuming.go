package main

import (
	"context"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// resume runs a fleet whose clients watch a quiet key again, from revisions of the load. They arrive faster than a
// member can scan its history, and each must get the key's only event.
func (n neighbour) resume() {
	clients := make([]*clientv3.Client, n.between(5, 20))
	for number := range clients {
		clients[number] = connect(n.member(), fast)
	}
	count, length := n.between(300, 800), neighboursDuration-neighboursOnset
	n.announce("%d watches arrive on %d connections within %v", count, len(clients), length)
	revision := n.put(n.key(0), 100)
	if revision == 0 {
		return
	}

	for range count {
		client, options := pick(n.plan, clients...), []clientv3.OpOption{clientv3.WithRev(1 + n.Int64N(n.data.loaded+1))}
		if n.oneIn(2) {
			options = append(options, clientv3.WithPrefix())
		}
		n.at(time.Duration(n.Int64N(int64(length))), func() {
			call("resumed watch", func(ctx context.Context) error {
				return expectEvent(ctx, client.Watch(ctx, n.key(0), options...), revision)
			})
		})
	}
	n.run()
}
