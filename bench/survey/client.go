package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"math"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// A client is one gRPC connection. It makes no retries, so both sides get the same calls.
type client struct {
	pb.KVClient
	pb.LeaseClient
	pb.AuthClient
	t                *trial
	ctx              context.Context
	connection       *grpc.ClientConn
	tls              *tls.Config
	address, url     string
	dataDir, peerURL string // These are known if the client has started its member.
}

func (t *trial) connect(address string, config *tls.Config) *client {
	security, scheme := insecure.NewCredentials(), "http://"
	if config != nil {
		security, scheme = credentials.NewTLS(config), "https://"
	}
	redial := backoff.Config{BaseDelay: 20 * time.Millisecond, Multiplier: 1, MaxDelay: time.Second}
	connection := must(grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(security),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: redial, MinConnectTimeout: time.Minute}),
		grpc.WithDefaultCallOptions(grpc.WaitForReady(true), grpc.MaxCallRecvMsgSize(math.MaxInt32))))
	context.AfterFunc(t.ctx, func() { connection.Close() })
	return &client{
		KVClient: pb.NewKVClient(connection), LeaseClient: pb.NewLeaseClient(connection), AuthClient: pb.NewAuthClient(connection),
		t: t, ctx: t.ctx, connection: connection, tls: config, address: address, url: scheme + address,
	}
}

// another opens a second connection to the same server.
func (c *client) another() *client { return c.t.connect(c.address, c.tls) }

func (c *client) leads() bool {
	ctx, cancel := context.WithTimeout(c.ctx, time.Second)
	defer cancel()
	status, err := pb.NewMaintenanceClient(c.connection).Status(ctx, &pb.StatusRequest{})
	return err == nil && status.Leader == status.Header.MemberId
}

func key(prefix string, i int) []byte { return fmt.Appendf(nil, "%s%08d", prefix, i) }

func end(prefix string) []byte { return []byte(clientv3.GetPrefixRangeEnd(prefix)) }

func under(prefix string) *pb.RangeRequest {
	return &pb.RangeRequest{Key: []byte(prefix), RangeEnd: end(prefix)}
}

// value returns random letters.
func (t *trial) value(bytes int) []byte {
	value := make([]byte, bytes)
	for i := range value {
		value[i] = 'a' + byte(t.random.IntN(26))
	}
	return value
}

func (c *client) put(key, value []byte) { must(c.Put(c.ctx, &pb.PutRequest{Key: key, Value: value})) }

func (c *client) get(key []byte) { c.list(&pb.RangeRequest{Key: key}, 1) }

// list makes a range request, and checks how many keys it returns.
func (c *client) list(request *pb.RangeRequest, keys int) {
	got := len(must(c.Range(c.ctx, request)).Kvs)
	expect(got == keys, "%d keys instead of %d", got, keys)
}

func (c *client) revision() int64 {
	return must(c.Range(c.ctx, &pb.RangeRequest{Key: []byte("none")})).Header.Revision
}

func (c *client) deleteAll(prefix string, withPrevious bool) int64 {
	return must(c.DeleteRange(c.ctx, &pb.DeleteRangeRequest{Key: []byte(prefix), RangeEnd: end(prefix), PrevKv: withPrevious})).Deleted
}

func (c *client) grant(seconds int64) int64 {
	return must(c.LeaseGrant(c.ctx, &pb.LeaseGrantRequest{TTL: seconds})).ID
}

// keepAlive renews each lease once, on one stream.
func (c *client) keepAlive(ids []int64) {
	s := must(c.LeaseKeepAlive(c.ctx))
	together(func() { each(len(ids), 1, func(i int) { check(s.Send(&pb.LeaseKeepAliveRequest{ID: ids[i]})) }) },
		func() { each(len(ids), 1, func(int) { expect(must(s.Recv()).TTL > 0, "a lease has expired") }) })
}

func (c *client) compact(revision int64) {
	must(c.Compact(c.ctx, &pb.CompactionRequest{Revision: revision, Physical: true}))
}

func (c *client) txn(request *pb.TxnRequest) {
	expect(must(c.Txn(c.ctx, request)).Succeeded, "a comparison is false")
}

func putOp(key, value []byte, lease int64) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, Value: value, Lease: lease}}}
}

func rangeOp(request *pb.RangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: request}}
}

func several[T any](n int, item func(i int) T) []T {
	items := make([]T, n)
	for i := range items {
		items[i] = item(i)
	}
	return items
}

// fill writes the keys 0 to n-1 of a prefix in random order, with different values, and 100 in a revision.
func (c *client) fill(prefix string, n, bytes int) { c.fillLeased(prefix, n, bytes, 0) }

func (c *client) fillLeased(prefix string, n, bytes int, lease int64) {
	order, letters, batch := c.t.random.Perm(n), c.t.value(n+bytes), max(1, min(100, 1_000_000/bytes))
	each((n+batch-1)/batch, 4, func(b int) {
		c.txn(&pb.TxnRequest{Success: several(min(batch, n-b*batch), func(i int) *pb.RequestOp {
			i = order[b*batch+i]
			return putOp(key(prefix, i), letters[i:i+bytes], lease)
		})})
	})
}

// A stream is a watch stream.
type stream struct {
	pb.Watch_WatchClient
	close    func()
	ids      []int64
	received int
}

// watch opens a stream, and waits until its watchers are created.
func (c *client) watch(requests ...*pb.WatchCreateRequest) *stream {
	ctx, cancel := context.WithCancel(c.ctx)
	s := &stream{Watch_WatchClient: must(pb.NewWatchClient(c.connection).Watch(ctx)), close: cancel}
	together(func() {
		for _, request := range requests {
			check(s.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: request}}))
		}
	}, func() {
		for len(s.ids) < len(requests) {
			if response := s.next(); response.Created {
				s.ids = append(s.ids, response.WatchId)
			}
		}
	})
	return s
}

func watchAll(prefix string, from int64, withPrevious bool) *pb.WatchCreateRequest {
	return &pb.WatchCreateRequest{Key: []byte(prefix), RangeEnd: end(prefix), StartRevision: from, PrevKv: withPrevious}
}

func (s *stream) next() *pb.WatchResponse {
	response := must(s.Recv())
	expect(!response.Canceled, "a watcher is canceled: %s", response.CancelReason)
	s.received += len(response.Events)
	return response
}

// take waits for some more events.
func (s *stream) take(events int) *stream {
	for s.received < events {
		s.next()
	}
	s.received -= events
	return s
}

func (s *stream) cancelEach() {
	together(func() {
		for _, id := range s.ids {
			check(s.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: id}}}))
		}
	}, func() {
		for left := len(s.ids); left > 0; {
			if must(s.Recv()).Canceled {
				left--
			}
		}
	})
}

// watched makes some writes, while each of several connections receives their events.
func (c *client) watched(connections int, request *pb.WatchCreateRequest, events int, write func()) {
	works := []func(){write}
	for range connections {
		s := c.another().watch(request)
		works = append(works, func() { s.take(events).close() })
	}
	together(works...)
}
