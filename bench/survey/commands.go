package main

import (
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// These scenes time the proxy or the command, and not the member behind it.
var commandScenes = []scene{
	{name: "grpc-proxy", play: grpcProxy},
	{name: "tcp-gateway", play: tcpGateway},
	{name: "etcdctl", play: etcdctl},
	{name: "etcdutl", play: etcdutl},
}

func (t *trial) proxy(kind string, member *client, flags ...string) *client {
	c := t.connect(newAddress(), nil)
	t.timed = []*process{t.start("etcd", append([]string{kind, "start", "--endpoints=" + member.address, "--listen-addr=" + c.address}, flags...)...)}
	c.revision()
	return c
}

func relayed(t *trial, member, c *client) {
	putAndGet(t, c, "", t.n(3000), 256, 16)
	putAndGet(t, c, "-1MB", t.n(100), 1_000_000, 4)
	keys, n := t.n(30_000), t.n(500)
	member.fill("/k/", keys, 500)
	t.row("list", keys, func() { each(6, 1, func(int) { c.list(under("/k/"), keys) }) })
	t.row("connection", n, func() { c.reconnect(n) })
}

// A gateway's cost follows the pieces in which its member writes, so both gateways get a member of Quorate.
func tcpGateway(t *trial) {
	own := t.side
	t.side = ours
	member := t.member()
	t.side = own
	relayed(t, member, t.proxy("gateway", member))
}

func grpcProxy(t *trial) {
	member := t.member()
	c := t.proxy("grpc-proxy", member, "--data-dir=proxy")
	relayed(t, member, c)
	n := t.n(3000)
	t.row("get-cached", n, func() {
		each(n, 16, func(i int) { c.list(&pb.RangeRequest{Key: key("/v/", i%100), Serializable: true}, 1) })
	})
	t.row("watch-catch-up", t.n(30_000), func() { c.watch(watchAll("/k/", 1, false)).take(t.n(30_000)).close() })
	t.row("watchers-keys", n, func() { c.watch(several(n, watchKey)...).cancelEach() })
	t.row("watchers-same-key", n, func() { c.watch(several(n, func(int) *pb.WatchCreateRequest { return watchKey(0) })...).cancelEach() })
	ids := make([]int64, n)
	each(n, 64, func(i int) { ids[i] = member.grant(3600) })
	t.row("keep-alive", n, func() { c.keepAlive(ids) })
}

func etcdctl(t *trial) {
	secure := t.secureMember(ecdsaKey, true)
	mirror := t.member()
	c, keys := t.member(), t.n(30_000)
	t.timed = nil
	c.fill("/k/", keys, 500)
	c.fill("/large/", t.n(20), 1_000_000)
	row := func(name string, n, times int, line string) {
		t.row(name, n, func() {
			for range times {
				t.run("etcdctl", strings.Fields(line)...)
			}
		})
	}
	at, starts := " --command-timeout=2m --dial-timeout=1m --endpoints="+c.url, t.n(20)
	row("version", starts, starts, "version")
	row("put", starts, starts, "put a b"+at)
	row("endpoint-health", starts, starts, "endpoint health"+at)
	row("lock", starts, starts, "lock name true"+at)
	row("get-mtls", starts, starts, "get a --cacert=ca.pem --cert=user.pem --key=key.pem --endpoints="+secure.url)
	for _, format := range []string{"simple", "json", "protobuf", "fields"} {
		row("list-"+format, keys, 1, "get --prefix /k/ -w "+format+at)
		row("list-1MB-"+format, t.n(20), 1, "get --prefix /large/ -w "+format+at)
	}
	row("list-hex", keys, 1, "get --prefix /k/ --hex"+at)
	row("list-json-hex", keys, 1, "get --prefix /k/ -w json --hex"+at)
	row("list-keys-only", keys, 1, "get --prefix /k/ --keys-only"+at)
	row("list-values-only", keys, 1, "get --prefix /k/ --print-value-only"+at)
	t.row("watch", keys, func() { t.runUntil(3*keys, "etcdctl", "watch", "--prefix", "/k/", "--rev=1", "--endpoints="+c.url) })

	if copied := t.n(3000); t.wants("make-mirror") {
		c.fill("/m/", copied, 500)
		t.row("make-mirror", copied, func() {
			s := mirror.watch(watchAll("/m/", 0, false))
			p := t.start("etcdctl", "make-mirror", "--prefix=/m/", "--endpoints="+c.url, mirror.url)
			s.take(copied)
			c.fill("/m/", copied, 500)
			s.take(copied).close()
			t.spent.cpu, t.spent.peak = p.cpu(), p.peak()
			p.stop()
		})
	}
	row("delete-prev-kv", keys, 1, "del --prefix /k/ --prev-kv"+at)
}

func etcdutl(t *trial) {
	c, keys := t.member(), t.n(50_000)
	c.fill("/k/", keys, 500)
	c.fill("/k/", keys, 500)
	c.stop()
	t.row("hashkv", keys, func() { t.run("etcdutl", "hashkv", c.dataDir+"/member/snap/db") })
	t.row("defrag", keys, func() { t.run("etcdutl", "defrag", "--data-dir", c.dataDir) })
}
