package main

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"slices"
	"strings"
)

// Addresses stay below the ephemeral ports, and are not used twice.
var lastPort = 10000

func newAddress() string {
	lastPort++
	return fmt.Sprint("127.0.0.1:", lastPort)
}

type cluster struct {
	members    int         // 1 by default
	tls        *tls.Config // what a client needs, if the flags turn on TLS
	hasPeerTLS bool
	flags      []string
}

// member starts and times a cluster of one member.
func (t *trial) member(flags ...string) *client { return t.cluster(cluster{flags: flags}) }

// cluster starts and times a cluster, and connects to its leader.
func (t *trial) cluster(c cluster) *client { return t.members(c)[0] }

// members starts and times a cluster, and connects to each member. The leader is first.
func (t *trial) members(c cluster) []*client {
	scheme := "http://"
	if c.hasPeerTLS {
		scheme, c.flags = "https://", append(c.flags, "--peer-auto-tls")
	}
	peers := several(cmp.Or(c.members, 1), func(int) string { return scheme + newAddress() })
	t.timed = nil
	clients := several(len(peers), func(i int) *client { return t.startMember(c, peers, i) })
	t.await("a leader", func() bool {
		leader := slices.IndexFunc(clients, (*client).leads)
		if leader > 0 {
			clients[0], clients[leader] = clients[leader], clients[0]
		}
		return leader >= 0
	})
	return clients
}

// startMember starts and times the member that has the peer URL peers[i].
func (t *trial) startMember(c cluster, peers []string, i int) *client {
	client := t.connect(newAddress(), c.tls)
	client.dataDir, client.peerURL = t.path(fmt.Sprint("data", lastPort)), peers[i]
	initial := several(len(peers), func(i int) string { return fmt.Sprintf("m%d=%s", i, peers[i]) })
	t.timed = append(t.timed, t.start("etcd", append([]string{
		fmt.Sprint("--name=m", i), "--data-dir=" + client.dataDir, "--initial-cluster=" + strings.Join(initial, ","),
		"--listen-peer-urls=" + peers[i], "--initial-advertise-peer-urls=" + peers[i],
		"--listen-client-urls=" + client.url, "--advertise-client-urls=" + client.url,
		"--quota-backend-bytes=8589934592",
	}, c.flags...)...))
	return client
}

// stop stops a cluster of one member. The function that it returns starts it again, and waits for a linearizable read.
func (c *client) stop() (start func()) {
	stopped := c.t.timed[0]
	stopped.stop()
	c.t.timed = nil
	return func() {
		c.t.timed = []*process{c.t.start("etcd", stopped.Args[1:]...)}
		c.revision()
	}
}
