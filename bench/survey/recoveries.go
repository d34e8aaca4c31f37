package main

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// These scenes time a whole recovery, from the operator's command until a client's first write succeeds. Each side takes
// the way that its manual teaches. Read their wall time.
var recoveryScenes = []scene{
	{name: "restore-400B", play: func(t *trial) { restores(t, t.n(500_000), 400) }},
	{name: "restore-8kB", play: func(t *trial) { restores(t, t.n(40_000), 8000) }},
	{name: "replay-400B", play: func(t *trial) { replay(t, t.n(50_000), t.n(200_000), 400) }},
	{name: "replay-8kB", play: func(t *trial) { replay(t, t.n(5000), t.n(40_000), 8000) }},
	{name: "resync-400B", play: func(t *trial) { resync(t, t.n(500_000), 400) }},
	{name: "resync-8kB", play: func(t *trial) { resync(t, t.n(40_000), 8000) }},
	{name: "move", play: move},
}

// firstWrite repeats a put until it succeeds.
func (c *client) firstWrite() {
	c.t.await("a write", func() bool {
		ctx, cancel := context.WithTimeout(c.ctx, 10*time.Second)
		defer cancel()
		_, err := c.Put(ctx, &pb.PutRequest{Key: []byte("first")})
		return err == nil
	})
}

// count returns how many keys a prefix has.
func (c *client) count(prefix string) int {
	request := under(prefix)
	request.CountOnly = true
	return int(must(c.Range(c.ctx, request)).Count)
}

// A lost is a stopped cluster of one member, with its number of keys.
type lost struct {
	*client
	arguments []string
	keys      int
}

func (c *client) lose(keys int) lost {
	arguments := c.t.timed[0].Args[1:]
	c.stop()
	return lost{c, arguments, keys}
}

// recovery times `restore` and the start of the member on `dir`.
func (l lost) recovery(name string, n int, dir string, restore func()) {
	t := l.t
	t.row(name, n, func() {
		restore()
		t.timed = []*process{t.start("etcd", append(slices.Clone(l.arguments), "--data-dir="+dir)...)}
		l.another().firstWrite()
	})
	for _, member := range t.timed {
		expect(l.another().count("/k/") == l.keys, "%s has lost keys", name)
		member.stop()
	}
	t.timed = nil
}

func (l lost) quorateRestore(dir string, flags ...string) {
	l.t.run("quorate", append([]string{"restore", "--yes", "--data-dir=" + dir, "--name=m0", "--peer-urls=" + l.peerURL, "--work-dir=."}, flags...)...)
}

// etcdutlRestore raises the revision, as `quorate restore` does.
func (l lost) etcdutlRestore(dir, file string, flags ...string) {
	l.t.run("etcdutl", append([]string{
		"snapshot", "restore", file, "--data-dir=" + dir, "--name=m0", "--initial-cluster=m0=" + l.peerURL,
		"--initial-advertise-peer-urls=" + l.peerURL, "--bump-revision=1000000000", "--mark-compacted",
	}, flags...)...)
}

func restores(t *trial, n, size int) {
	// The log after the last raft snapshot is short, as it is with 100 times as many writes of one key each.
	c := t.member("--snapshot-count=100")
	c.fill("/k/", n, size)
	c.compact(c.revision())
	c.fill("/k/", n/10, size)
	t.run("etcdctl", "snapshot", "save", "saved.db", "--endpoints="+c.url)
	l := c.lose(n)

	l.recovery("file", n, "file", func() {
		if t.isOurs {
			l.quorateRestore("file", "--from=saved.db")
		} else {
			l.etcdutlRestore("file", "saved.db")
		}
	})
	check(os.RemoveAll(t.path("file")))

	// Both sides keep the survivor's data. Go etcd leaves out the entries that only its log has.
	l.recovery("directory", n, c.dataDir, func() {
		if t.isOurs {
			l.quorateRestore(c.dataDir, "--use="+c.dataDir)
		} else {
			check(os.Rename(c.dataDir, t.path("survivor")))
			l.etcdutlRestore(c.dataDir, "survivor/member/snap/db", "--skip-hash-check")
		}
	})
}

// replay restores a continuous backup with a day of writes at about two a second, and a compaction every hour. Go
// etcd has no such backup, so it gets a snapshot from the end of that day.
func replay(t *trial, keys, writes, size int) {
	c := t.member()
	c.fill("/k/", keys, size)
	var agent *process
	if t.isOurs {
		agent = t.backUp(c)
	}

	const compactions = 24
	letters := t.value(writes + size)
	for part := range compactions {
		c.compact(c.revision())
		each(writes/compactions, 64, func(i int) {
			i += part * (writes / compactions)
			c.put(key("/k/", i*7919%keys), letters[i:i+size])
		})
	}

	if t.isOurs {
		// The agent ships the last entries when it stops.
		time.Sleep(2 * time.Second)
		agent.stop()
	} else {
		t.run("etcdctl", "snapshot", "save", "saved.db", "--endpoints="+c.url)
	}
	l := c.lose(keys)
	l.recovery("backup", writes, "new", func() {
		if t.isOurs {
			l.quorateRestore("new", "--from=store", "--identity=backup.key")
		} else {
			l.etcdutlRestore("new", "saved.db")
		}
	})
}

// backUp starts an agent with an encrypted backup in `store`, and waits for its base.
func (t *trial) backUp(c *client) *process {
	t.run("quorate", "backup", "keygen", "--output=backup.key")
	recipient := regexp.MustCompile(`age1\w+`).FindString((&process{log: t.path("backup.key")}).output())
	agent := t.start("quorate", "backup", "run", "--data-dir="+c.dataDir, "--to=store", "--recipient="+recipient, "--work-dir=.", "--endpoints="+c.url)
	t.await("the base", func() bool { return strings.Contains(agent.output(), "stored the base") })
	return agent
}

// resync empties a follower, and times all three members until a write through that follower succeeds.
func resync(t *trial, n, size int) {
	all := t.members(cluster{members: 3, flags: []string{"--snapshot-count=20", "--snapshot-catchup-entries=10"}})
	leader, emptied := all[0], all[1]
	leader.fill("/k/", n, size)
	id := must(emptied.Range(t.ctx, &pb.RangeRequest{Key: []byte("none")})).Header.MemberId
	// Go etcd changes its members only after they have been connected for 5 s.
	time.Sleep(5 * time.Second)

	at := slices.IndexFunc(t.timed, func(p *process) bool { return slices.Contains(p.Args, "--data-dir="+emptied.dataDir) })
	stopped := t.timed[at]
	stopped.stop()
	t.timed = slices.Delete(t.timed, at, at+1)
	check(os.RemoveAll(emptied.dataDir))

	t.row("member", n, func() {
		if !t.isOurs {
			members := pb.NewClusterClient(leader.connection)
			must(members.MemberRemove(t.ctx, &pb.MemberRemoveRequest{ID: id}))
			must(members.MemberAdd(t.ctx, &pb.MemberAddRequest{PeerURLs: []string{emptied.peerURL}}))
			// The new member exits if it asks a peer that does not list it yet.
			all[2].revision()
		}
		t.timed = append(t.timed, t.start("etcd", append(stopped.Args[1:], "--initial-cluster-state=existing")...))
		emptied.another().firstWrite()
	})
	expect(emptied.another().count("/k/") == n, "the member lacks keys")
}

// move times both clusters and the tool. Go's `make-mirror` has no switch, so its row ends when the target has all keys.
func move(t *trial) {
	source, n := t.member(), t.n(20_000)
	timed := t.timed
	target := t.member()
	t.timed = append(t.timed, timed...)
	source.fill("/k/", n, 2000)

	t.row("prefix", n, func() {
		if t.isOurs {
			t.run("quorate", "move", "/k/", "--yes", "--endpoints="+source.url, "--to="+target.url)
		} else {
			t.timed = append(t.timed, t.start("etcdctl", "make-mirror", "--prefix=/k/", "--endpoints="+source.url, target.url))
			t.await(fmt.Sprint(n, " keys"), func() bool { time.Sleep(200 * time.Millisecond); return target.count("/k/") == n })
		}
	})
	expect(!t.wants("prefix") || target.count("/k/") == n, "the target lacks keys")
}
