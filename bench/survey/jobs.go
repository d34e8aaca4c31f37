package main

import (
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// These scenes time the jobs that go through the whole database. An operator waits for them, so their wall time matters too.
var jobScenes = []scene{
	{name: "jobs-256B", play: func(t *trial) { jobs(t, t.n(300_000), 256) }},
	{name: "jobs-3kB", play: func(t *trial) { jobs(t, t.n(50_000), 3000) }},
}

func jobs(t *trial, n, size int) {
	// The log is kept short, so that a restart replays little of it, and a learner needs a snapshot.
	c := t.member("--snapshot-count=20", "--snapshot-catchup-entries=10")
	c.fill("/k/", n, size)
	c.compact(c.revision())
	c.fill("/k/", n/4, size)
	revision := c.revision()
	maintenance := pb.NewMaintenanceClient(c.connection)
	hash := func() uint32 { return must(maintenance.HashKV(c.ctx, &pb.HashKVRequest{})).Hash }
	before := hash()

	t.step("restart", n, c.stop())
	t.row("hashkv", n, func() { expect(hash() == before, "the restart has changed the hash") })
	if t.wantsAny("save", "status", "restore") {
		t.step("save", n, func() { t.run("etcdctl", "snapshot", "save", "saved.db", "--endpoints="+c.url) })
		member := t.timed
		t.timed = nil
		t.row("status", n, func() { t.run("etcdutl", "snapshot", "status", "saved.db") })
		t.row("restore", n, func() { t.run("etcdutl", "snapshot", "restore", "saved.db", "--data-dir=restored") })
		t.timed = member
	}
	if t.wants("join") {
		join(t, c, n, revision)
	}
	t.step("compact", n, func() { c.compact(revision) })
	t.row("defrag", n, func() { must(maintenance.Defragment(c.ctx, &pb.DefragmentRequest{})) })
}

// join times the leader and an empty learner, until the learner serves `revision`.
func join(t *trial, leader *client, n int, revision int64) {
	members, peers := pb.NewClusterClient(leader.connection), []string{leader.peerURL, "http://" + newAddress()}
	id := must(members.MemberAdd(t.ctx, &pb.MemberAddRequest{PeerURLs: peers[1:], IsLearner: true})).Member.ID
	var learner *client
	t.row("join", n, func() {
		learner = t.startMember(cluster{flags: []string{"--initial-cluster-state=existing"}}, peers, 1)
		t.await("the learner", func() bool {
			response, err := learner.Range(t.ctx, &pb.RangeRequest{Key: []byte("none"), Serializable: true})
			return err == nil && response.Header.Revision == revision
		})
	})
	expect(strings.Contains(learner.web(false).text("/metrics"), "etcd_network_snapshot_receive_success{"), "the learner has received no snapshot")
	t.timed[1].stop()
	t.timed = t.timed[:1]
	must(members.MemberRemove(t.ctx, &pb.MemberRemoveRequest{ID: id}))
}
