package main

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// These scenes time three members together.
var clusterScenes = []scene{
	{name: "three", play: func(t *trial) { threeMembers(t, false) }},
	{name: "three-tls", play: func(t *trial) { threeMembers(t, true) }},
	{name: "leader", play: func(t *trial) { smallCalls(t, t.cluster(cluster{members: 3})) }},
	{name: "follower", play: follower},
}

func threeMembers(t *trial, hasPeerTLS bool) {
	c := t.cluster(cluster{members: 3, hasPeerTLS: hasPeerTLS})
	n, value := t.n(50), t.value(1_000_000)
	t.row("put-1MB", n, func() { each(n, 4, func(i int) { c.put(key("/m/", i), value) }) })
	n = t.n(400)
	t.row("put-100kB", n, func() { each(n, 4, func(i int) { c.put(key("/k/", i), value[:100_000]) }) })
	if hasPeerTLS {
		return
	}
	n = t.n(1500)
	t.row("lease-grant-revoke", n, func() {
		each(n, 32, func(int) { must(c.LeaseRevoke(c.ctx, &pb.LeaseRevokeRequest{ID: c.grant(600)})) })
	})
	if n = t.n(50_000); t.isOurs && t.wants("quorate-doctor") {
		c.fill("/d/", n, 256)
		t.tool("quorate-doctor", n, "doctor --compare --command-timeout=1m --endpoints=%s", c.url)
	}
}

// smallCalls makes the calls of etcd's own tools/benchmark: each put writes a new key, and all gets read the same one.
func smallCalls(t *trial, c *client) {
	value, first := t.value(256), key("", 0)
	c.put(first, value)
	connections := several(100, func(int) *client { return c.another() })
	each(len(connections), 4, func(i int) { connections[i].revision() })
	calls := func(name string, call func(c *client, i int)) {
		alone, crowded := t.n(1000), t.n(30_000)
		t.row(name+"-1-client", alone, func() { each(alone, 1, func(i int) { call(c, crowded+i) }) })
		t.row(name+"-1000-clients", crowded, func() { each(crowded, 1000, func(i int) { call(connections[i%len(connections)], i) }) })
	}
	calls("get", func(c *client, _ int) { c.get(first) })
	calls("serializable-get", func(c *client, _ int) { c.list(&pb.RangeRequest{Key: first, Serializable: true}, 1) })
	calls("put", func(c *client, i int) { c.put(key("", i), value) })
}

func follower(t *trial) {
	c := t.members(cluster{members: 3})[1]
	smallCalls(t, c)
	putAndGet(t, c, "-1MB", t.n(50), 1_000_000, 4)
	n, value := t.n(3000), t.value(256)
	t.row("compare-and-put-watched", n, func() {
		c.watched(5, watchAll("/w/", 0, true), n, func() {
			each(n, 16, func(i int) {
				isNew := &pb.Compare{Key: key("/w/", i), Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{}}
				c.txn(&pb.TxnRequest{Compare: []*pb.Compare{isNew}, Success: []*pb.RequestOp{putOp(key("/w/", i), value, 0)}})
			})
		})
	})
	ids := make([]int64, n)
	t.step("lease-grant", n, func() { each(n, 32, func(i int) { ids[i] = c.grant(3600) }) })
	t.row("lease-keep-alive", n, func() { c.keepAlive(ids) })
	t.row("lease-time-to-live", n, func() {
		each(n, 16, func(i int) { must(c.LeaseTimeToLive(c.ctx, &pb.LeaseTimeToLiveRequest{ID: ids[i]})) })
	})
}
