package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

// The rate of a link without a throttle. Other rates are in bytes a second.
const fast = 0

// Lifts every throttle.
var linksAreFast atomic.Bool

// A link dials the single connection of one client. That client reads, so a second dial is a failure.
type link struct {
	rate      int
	hasDialed atomic.Bool
}

func (l *link) dial(ctx context.Context, address string) (net.Conn, error) {
	if l.hasDialed.Swap(true) {
		results.fail("redial", fmt.Errorf("a reading client lost its connection (slow link: %t)", l.rate != fast))
	}
	if l.rate == fast {
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	connection, err := (&net.Dialer{Control: shrinkBuffers}).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return slowConnection{connection, l.rate}, nil
}

// shrinkBuffers sets the window and the segments of a real network. The loopback's own would absorb megabytes.
func shrinkBuffers(_, _ string, socket syscall.RawConn) error {
	var window, segment error
	err := socket.Control(func(fd uintptr) {
		window = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 32<<10)
		segment = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, 1400)
	})
	return errors.Join(err, window, segment)
}

type slowConnection struct {
	net.Conn
	rate int
}

// Read rests for at most a tenth of a second.
func (c slowConnection) Read(buffer []byte) (int, error) {
	if linksAreFast.Load() {
		return c.Conn.Read(buffer)
	}
	n, err := c.Conn.Read(buffer[:min(len(buffer), c.rate/10)])
	time.Sleep(time.Duration(n) * time.Second / time.Duration(c.rate))
	return n, err
}

func connect(m member, rate int, options ...grpc.DialOption) *clientv3.Client {
	return newClient(m, (&link{rate: rate}).dial, options...)
}

func newClient(m member, dial func(context.Context, string) (net.Conn, error), options ...grpc.DialOption) *clientv3.Client {
	return must(clientv3.New(clientv3.Config{
		Endpoints:   []string{m.url},
		Logger:      zap.NewNop(),
		DialOptions: append([]grpc.DialOption{grpc.WithContextDialer(dial)}, options...),
	}))
}

// maintenance uses the client's connection, whereas the client's own Status dials another.
func maintenance(client *clientv3.Client) clientv3.Maintenance {
	return clientv3.NewMaintenanceFromMaintenanceClient(clientv3.RetryMaintenanceClient(client, client.ActiveConnection()), client)
}
