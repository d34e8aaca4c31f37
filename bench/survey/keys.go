package main

import (
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

var keyScenes = []scene{
	{name: "100kB", play: func(t *trial) { largeValues(t, t.member(), 100_000, t.n(400)) }},
	{name: "1MB", play: func(t *trial) { largeValues(t, t.member(), 1_000_000, t.n(50)) }},
	{name: "txn", play: transactions},
	{name: "delete", play: deletions},
	{name: "range", play: ranges},
	{name: "versions", play: versions},
}

func largeValues(t *trial, c *client, bytes, n int) {
	value := t.value(bytes)
	write := func() { each(n, 4, func(i int) { c.put(key("/v/", i), value) }) }
	t.step("put", n, write)
	t.row("get", 4*n, func() { each(4*n, 4, func(i int) { c.get(key("/v/", i%n)) }) })
	t.row("get-same", 4*n, func() { each(4*n, 4, func(int) { c.get(key("/v/", 0)) }) })
	t.row("watch-catch-up", n, func() { c.watch(watchAll("/v/", 1, false)).take(n).close() })
	t.row("watch-catch-up-last-key", n, func() {
		c.watch(&pb.WatchCreateRequest{Key: key("/v/", n-1), StartRevision: 1}).take(1).close()
	})
	t.row("list-keys-only", 100, func() {
		request := under("/v/")
		request.KeysOnly = true
		each(100, 1, func(int) { c.list(request, n) })
	})
	t.row("put-5-watchers", n, func() { c.watched(5, watchAll("/v/", 0, false), n, write) })
	t.row("put-watcher-prev-kv", n, func() { c.watched(1, watchAll("/v/", 0, true), n, write) })
	t.row("compare-and-put", n, func() {
		each(n, 4, func(i int) {
			c.txn(&pb.TxnRequest{Compare: []*pb.Compare{exists(key("/v/", i), nil)}, Success: []*pb.RequestOp{putOp(key("/v/", i), value, 0)}})
		})
	})
	t.row("delete", n, func() {
		each(n, 4, func(i int) { must(c.DeleteRange(c.ctx, &pb.DeleteRangeRequest{Key: key("/v/", i)})) })
	})
}

func exists(key, end []byte) *pb.Compare {
	return &pb.Compare{Key: key, RangeEnd: end, Target: pb.Compare_MOD, Result: pb.Compare_GREATER, TargetUnion: &pb.Compare_ModRevision{}}
}

func transactions(t *trial) {
	c := t.member("--max-txn-ops=1000000")
	keys, value := t.n(50_000), t.value(256)
	c.fill("/k/", keys, 256)
	some := func(call, i int) []byte { return key("/k/", (call*128+i)*7919%keys) }
	calls := func(name string, n int, request func(call int) *pb.TxnRequest) {
		t.row(name, n, func() { each(n, 4, func(call int) { c.txn(request(call)) }) })
	}
	n := t.n(400)
	calls("128-gets", n, func(call int) *pb.TxnRequest {
		return &pb.TxnRequest{Success: several(128, func(i int) *pb.RequestOp { return rangeOp(&pb.RangeRequest{Key: some(call, i)}) })}
	})
	calls("128-compares", n, func(call int) *pb.TxnRequest {
		return &pb.TxnRequest{Compare: several(128, func(i int) *pb.Compare { return exists(some(call, i), nil) })}
	})
	differs := func(key, end []byte) *pb.Compare {
		return &pb.Compare{Key: key, RangeEnd: end, Target: pb.Compare_VALUE, Result: pb.Compare_NOT_EQUAL, TargetUnion: &pb.Compare_Value{Value: value}}
	}
	write := []*pb.RequestOp{putOp([]byte("/flag"), value, 0)}
	calls("128-value-compares-put", n, func(call int) *pb.TxnRequest {
		return &pb.TxnRequest{Compare: several(128, func(i int) *pb.Compare { return differs(some(call, i), nil) }), Success: write}
	})
	whole := func(name string, request *pb.TxnRequest) {
		t.row(name, keys, func() { each(5, 1, func(int) { c.txn(request) }) })
	}
	whole("range-compare-mod", &pb.TxnRequest{Compare: []*pb.Compare{exists([]byte("/k/"), end("/k/"))}, Success: write})
	whole("range-compare-value", &pb.TxnRequest{Compare: []*pb.Compare{differs([]byte("/k/"), end("/k/"))}, Success: write})
	whole("list", &pb.TxnRequest{Success: []*pb.RequestOp{rangeOp(under("/k/"))}})
	whole("put-and-list", &pb.TxnRequest{Success: []*pb.RequestOp{write[0], rangeOp(under("/k/"))}})
	calls("128-puts", n, func(call int) *pb.TxnRequest {
		return &pb.TxnRequest{Success: several(128, func(i int) *pb.RequestOp { return putOp(some(call, i), value, 0) })}
	})
	large := t.value(8000)
	t.row("8-puts-8kB-1-client", n, func() {
		each(n, 1, func(call int) {
			c.txn(&pb.TxnRequest{Success: several(8, func(i int) *pb.RequestOp { return putOp(key("/8/", call*8+i), large, 0) })})
		})
	})
	nested := func(inner *pb.TxnRequest) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: inner}}
	}
	guarded := func(key []byte) *pb.RequestOp {
		return nested(&pb.TxnRequest{Compare: []*pb.Compare{exists(key, nil)}, Success: []*pb.RequestOp{putOp(key, value[:16], 0)}})
	}
	calls("64-nested", n, func(call int) *pb.TxnRequest {
		return &pb.TxnRequest{Success: several(64, func(i int) *pb.RequestOp { return guarded(some(call, i)) })}
	})
	calls("nested-32-deep", n, func(call int) *pb.TxnRequest {
		request := &pb.TxnRequest{}
		for i := range 32 {
			request = &pb.TxnRequest{Success: []*pb.RequestOp{putOp(some(call, i), value, 0), nested(request)}}
		}
		return request
	})
	deleteOp := func(key []byte) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: key}}}
	}
	ops := t.n(10_000)
	huge := func(name string, op func(i int) *pb.RequestOp) {
		t.row(name, ops, func() { c.txn(&pb.TxnRequest{Success: several(ops, op)}) })
	}
	huge("one-of-many-nested", func(i int) *pb.RequestOp { return guarded(key("/k/", i)) })
	huge("one-of-many-mixed", func(i int) *pb.RequestOp {
		return []*pb.RequestOp{putOp(key("/k/", i), value[:16], 0), deleteOp(key("/k/", i)), rangeOp(&pb.RangeRequest{Key: key("/k/", i-2)})}[i%3]
	})
	calls("128-deletes", n, func(call int) *pb.TxnRequest {
		return &pb.TxnRequest{Success: several(128, func(i int) *pb.RequestOp { return deleteOp(some(call, i)) })}
	})
}

func deletions(t *trial) {
	c, n := t.member(), t.n(50_000)
	deletion := func(name string, work func(prefix string)) {
		if prefix := fmt.Sprintf("/%s/", name); t.wants(name) {
			c.fill(prefix, n, 256)
			t.row(name, n, func() { work(prefix) })
		}
	}
	deletion("prefix", func(prefix string) { c.deleteAll(prefix, false) })
	t.row("list-over-tombstones", n, func() { each(20, 1, func(int) { c.list(under("/prefix/"), 0) }) })
	deletion("prev-kv", func(prefix string) { c.deleteAll(prefix, true) })
	deletion("5-watchers", func(prefix string) {
		c.watched(5, watchAll(prefix, 0, false), n, func() { c.deleteAll(prefix, false) })
	})
	deletion("5-watchers-prev-kv", func(prefix string) {
		c.watched(5, watchAll(prefix, 0, true), n, func() { c.deleteAll(prefix, false) })
	})
	deletion("key-watchers", func(prefix string) {
		s := c.watch(several(n/10, func(i int) *pb.WatchCreateRequest {
			return &pb.WatchCreateRequest{Key: key(prefix, i*10), PrevKv: true}
		})...)
		c.deleteAll(prefix, false)
		s.take(n / 10).close()
	})
}

func ranges(t *trial) {
	c, n := t.member(), t.n(50_000)
	c.fill("/k/", n, 256)
	old := c.revision()
	c.fill("/k/", n, 256)
	now := c.revision()
	list := func(name string, times, keys int, request *pb.RangeRequest) {
		request.Key, request.RangeEnd = []byte("/k/"), end("/k/")
		t.row(name, n, func() { each(times, 1, func(int) { c.list(request, keys) }) })
	}
	const up, down = pb.RangeRequest_ASCEND, pb.RangeRequest_DESCEND
	list("count-only", 20, 0, &pb.RangeRequest{CountOnly: true})
	list("count-only-old", 20, 0, &pb.RangeRequest{CountOnly: true, Revision: old})
	list("first-key", 20, 1, &pb.RangeRequest{Limit: 1})
	list("last-key", 3, 1, &pb.RangeRequest{Limit: 1, SortOrder: down})
	list("keys-only", 3, n, &pb.RangeRequest{KeysOnly: true})
	list("keys-only-by-mod", 3, n, &pb.RangeRequest{KeysOnly: true, SortTarget: pb.RangeRequest_MOD, SortOrder: up})
	list("descending", 3, n, &pb.RangeRequest{SortOrder: down})
	list("by-mod", 3, n, &pb.RangeRequest{SortTarget: pb.RangeRequest_MOD, SortOrder: up})
	list("by-mod-limit", 3, 10, &pb.RangeRequest{SortTarget: pb.RangeRequest_MOD, SortOrder: down, Limit: 10})
	list("by-version-limit", 3, 10, &pb.RangeRequest{SortTarget: pb.RangeRequest_VERSION, SortOrder: down, Limit: 10})
	list("by-value-limit", 3, 10, &pb.RangeRequest{SortTarget: pb.RangeRequest_VALUE, SortOrder: up, Limit: 10})
	list("min-mod-revision", 3, 10, &pb.RangeRequest{MinModRevision: now - 1, Limit: 10})
	list("max-create-revision", 3, 10, &pb.RangeRequest{MaxCreateRevision: 3, Limit: 10})
	calls := n / 10
	t.row("get-old", calls, func() {
		each(calls, 16, func(i int) { c.list(&pb.RangeRequest{Key: key("/k/", i*7919%n), Revision: old}, 1) })
	})
	t.row("100-keys-old", calls/5, func() {
		each(calls/5, 16, func(i int) {
			i = i * 7919 % (n - 100)
			c.list(&pb.RangeRequest{Key: key("/k/", i), RangeEnd: key("/k/", i+100), Revision: old}, 100)
		})
	})
}

// versions gives two keys a long history. One is overwritten, and the other is created and deleted in turn, as a lock is.
func versions(t *trial) {
	c, n, value := t.member(), t.n(100_000), t.value(64)
	hot, reborn := []byte("/hot"), []byte("/reborn")
	remove := &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: reborn}}}
	flip := &pb.TxnRequest{Compare: []*pb.Compare{exists(reborn, nil)},
		Success: []*pb.RequestOp{putOp(hot, value, 0), remove}, Failure: []*pb.RequestOp{putOp(hot, value, 0), putOp(reborn, value, 0)}}
	t.step("write", n, func() { each(n, 128, func(int) { must(c.Txn(c.ctx, flip)) }) })
	calls := t.n(2000)
	for _, k := range [][]byte{hot, reborn} {
		t.row("get-old"+string(k), calls, func() {
			each(calls, 16, func(i int) { must(c.Range(c.ctx, &pb.RangeRequest{Key: k, Revision: int64(2 + i*7919%n)})) })
		})
	}
	t.row("watch-catch-up", n, func() { c.watch(&pb.WatchCreateRequest{Key: hot, StartRevision: 1}).take(n).close() })
	last := t.n(5000)
	t.row("watch-catch-up-prev-kv", last, func() {
		c.watch(&pb.WatchCreateRequest{Key: hot, StartRevision: int64(n + 2 - last), PrevKv: true}).take(last).close()
	})
	if t.isOurs {
		t.row("quorate-history", n, func() { t.run("quorate", "history", "/hot", "--endpoints", c.url) })
		t.row("quorate-history-all", n, func() { t.run("quorate", "history", "/hot", "--limit=0", "--endpoints", c.url) })
		t.row("quorate-history-prefix", n, func() { t.run("quorate", "history", "/", "--endpoints", c.url) })
	}
}
