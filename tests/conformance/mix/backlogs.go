// The neighbours whose events pile up at the member.

package main

import (
	"context"
	"fmt"
	"math"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// drawFanOut draws watchers and a value such that a copy for each would fill over half of Quorate's client budget.
// Without a limit, that budget is as large as with 2 GiB.
func (n neighbour) drawFanOut() (count, bytes int) {
	total := n.percent(15, 20)
	if n.limitMiB == 0 {
		total *= 2048 / unlimitedLoadMiB
	}
	bytes = n.between(700_000, valueBytesMax)
	return total / bytes, bytes
}

func (n neighbour) freezeOnOneKey() {
	count, bytes := n.drawFanOut()
	n.announce("%d connections watch one key of %d bytes", count, bytes)
	together(count, func(int) { n.watchAndFreeze(n.key(0)) })
	n.put(n.key(0), bytes)
}

// freezeOnOwnKeys causes events that no two watchers can share.
func (n neighbour) freezeOnOwnKeys() {
	bytes := n.between(700_000, valueBytesMax)
	count := n.percent(10, 16) / bytes
	n.announce("%d connections each watch a key of %d bytes", count, bytes)
	together(count, func(number int) { n.watchAndFreeze(n.key(number)) })

	// The puts do not overlap, because a member may refuse a burst of writes.
	pace := time.Tick(neighboursDuration / 2 / time.Duration(count))
	for number := 0; number < count && n.put(n.key(number), bytes) != 0; number++ {
		<-pace
	}
}

func (n neighbour) watchAndFreeze(key string) {
	l := &stallingLink{sendable: math.MaxInt}
	n.createWatch(l.connect(n.member()), key)
	l.isFrozen.Store(true)
}

func (n neighbour) readSlowly() {
	count, bytes := n.drawFanOut()
	rate := n.between(20_000, 60_000)
	n.announce("%d connections watch one key of %d bytes, and read %d bytes a second", count, bytes, rate)
	together(count, func(int) {
		if stream, ok := n.createWatch(connect(n.member(), rate), n.key(0)); ok {
			go func() {
				if _, err := stream.Recv(); err != nil {
					results.fail("watch for "+n.name, err)
				}
			}()
		}
	})
	n.put(n.key(0), bytes)
}

func (n neighbour) leaveStreamsUnread() {
	clients := make([]*clientv3.Client, n.between(1, 8))
	for number := range clients {
		clients[number] = (&stallingLink{sendable: math.MaxInt}).connect(n.member())
	}
	n.leaveUnread(clients...)
}

func (n neighbour) leaveBystandersStreamsUnread() { n.leaveUnread(n.beside.clients[n.role]) }

// leaveUnread closes the windows of streams, while their connections go on reading.
func (n neighbour) leaveUnread(clients ...*clientv3.Client) {
	count := n.scaled(30, 60)
	// gRPC for Go takes a buffer of 1 MiB for any message above 32 KiB, so longer values would only disqualify Go etcd.
	puts, bytes := n.between(8, 16), n.between(20_000, 30_000)
	n.announce("%d streams on %d connections watch %d puts of %d bytes", count, len(clients), puts, bytes)
	together(count, func(number int) { n.createWatch(clients[number%len(clients)], n.key(0)) })
	for puts > 0 && n.put(n.key(0), bytes) != 0 {
		puts--
	}
}

// createWatch opens a stream, and reads only its first response. The client's own Watch would read all of them.
func (n neighbour) createWatch(client *clientv3.Client, key string) (stream pb.Watch_WatchClient, ok bool) {
	ok = call("creation of a watch for "+n.name, func(ctx context.Context) (err error) {
		// The deadline ends the stream only while the watch is being created.
		watching, cancel := context.WithCancel(context.Background())
		defer context.AfterFunc(ctx, cancel)()
		if stream, err = pb.NewWatchClient(client.ActiveConnection()).Watch(watching); err != nil {
			return err
		}

		create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte(key)}}
		if err := stream.Send(&pb.WatchRequest{RequestUnion: create}); err != nil {
			return err
		}
		response, err := stream.Recv()
		if err == nil && response.Canceled {
			return fmt.Errorf("the watch was refused: %s", response.CancelReason)
		}
		return err
	})
	return stream, ok
}
