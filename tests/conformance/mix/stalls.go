package main

import (
	"context"
	"errors"
	"net"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// gRPC otherwise grows its windows up to 16 MiB, and the client would buffer the backlog of an unread stream.
var fixedWindows = []grpc.DialOption{grpc.WithStaticStreamWindowSize(64 << 10), grpc.WithStaticConnWindowSize(1 << 20)}

// A stallingLink is a connection that stops for good, as when its host is paused. The member may close it.
type stallingLink struct {
	net.Conn
	// The bytes that are left until the link stops sending.
	sendable int
	// True once the link stops receiving.
	isFrozen  atomic.Bool
	hasDialed atomic.Bool
}

func (l *stallingLink) connect(m member) *clientv3.Client {
	return newClient(m, l.dial, fixedWindows...)
}

func (l *stallingLink) dial(ctx context.Context, address string) (_ net.Conn, err error) {
	if l.hasDialed.Swap(true) {
		return nil, errors.New("a stalled client does not reconnect")
	}
	if l.Conn, err = (&net.Dialer{Control: shrinkBuffers}).DialContext(ctx, "tcp", address); err != nil {
		return nil, err
	}
	return l, nil
}

func (l *stallingLink) Read(buffer []byte) (int, error) {
	n, err := l.Conn.Read(buffer)
	if l.isFrozen.Load() {
		select {}
	}
	return n, err
}

func (l *stallingLink) Write(buffer []byte) (int, error) {
	n, err := l.Conn.Write(buffer[:min(len(buffer), l.sendable)])
	l.sendable -= n
	if err == nil && n < len(buffer) {
		select {}
	}
	return n, err
}
