package main

import (
	"context"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

const (
	// The size of a large ConfigMap. Such a request needs more than one HTTP/2 window, so a member must buffer it.
	longValueBytes = 80_000
	// The shortest TTL that run.sh's election timeout permits. A lease expires within a stage unless its renewals count.
	leaseSeconds = 6
	// The rival keeps the lock this long, so that the bystander has to watch for its release.
	lockHold = 50 * time.Millisecond
)

var probes = []func(probe){probe.gets, probe.longPuts, probe.watchesFromNow, probe.watchesFromRevision, probe.renewals, probe.locks}

func (p probe) put(kind string, bytes int) (revision int64, ok bool) {
	ok = p.call(kind, func(ctx context.Context) error {
		response, err := p.Put(ctx, p.key, filler[:bytes])
		if err == nil {
			revision = response.Header.Revision
		}
		return err
	})
	return revision, ok
}

func (p probe) shortPut() (revision int64, ok bool) { return p.put("put", 100) }

// longPuts are rare, because Go etcd keeps each one in memory.
func (p probe) longPuts() {
	p.repeat(2*time.Second, func() { p.put("long put", longValueBytes) })
}

func (p probe) gets() {
	revision, ok := p.shortPut()
	if !ok {
		return
	}
	p.repeat(probeInterval, func() {
		p.call("get", func(ctx context.Context) error {
			response, err := p.Get(ctx, p.key)
			if err == nil && (len(response.Kvs) != 1 || response.Kvs[0].ModRevision != revision) {
				return fmt.Errorf("the put of revision %d is missing", revision)
			}
			return err
		})
	})
}

func (p probe) watchesFromNow() {
	p.repeat(probeInterval, func() {
		watching, cancel := context.WithCancel(context.Background())
		defer cancel()
		var responses clientv3.WatchChan
		if !p.call("creation of a watch", func(ctx context.Context) error {
			// The deadline ends the watch only while it is being created.
			defer context.AfterFunc(ctx, cancel)()
			responses = p.Watch(watching, p.key, clientv3.WithCreatedNotify())
			_, err := nextResponse(ctx, responses)
			return err
		}) {
			return
		}

		if revision, ok := p.shortPut(); ok {
			p.call("watch from now", func(ctx context.Context) error { return expectEvent(ctx, responses, revision) })
		}
	})
}

func (p probe) watchesFromRevision() {
	p.repeat(probeInterval, func() {
		if revision, ok := p.shortPut(); ok {
			p.call("watch from a revision", func(ctx context.Context) error {
				return expectEvent(ctx, p.Watch(ctx, p.key, clientv3.WithRev(revision)), revision)
			})
		}
	})
}

func (p probe) grant(seconds int64) (lease clientv3.LeaseID, ok bool) {
	ok = p.call("grant", func(ctx context.Context) error {
		response, err := p.Grant(ctx, seconds)
		if err == nil {
			lease = response.ID
		}
		return err
	})
	return lease, ok
}

func (p probe) renewals() {
	lease, ok := p.grant(leaseSeconds)
	if !ok {
		return
	}
	p.repeat(probeInterval, func() {
		p.call("renewal", func(ctx context.Context) error {
			_, err := p.KeepAliveOnce(ctx, lease)
			return err
		})
	})
}

// locks takes a lock from a rival, because taking a free lock is only a txn.
func (p probe) locks() {
	ownLease, hasOwn := p.grant(60)
	rivalLease, hasRival := p.grant(60)
	if !hasOwn || !hasRival {
		return
	}
	// The name is new in each stage, because a failed call can leave the lock taken.
	name := fmt.Sprintf("%s/%x", p.key, ownLease)
	own := concurrency.NewMutex(must(concurrency.NewSession(p.Client, concurrency.WithLease(ownLease))), name)
	rival := concurrency.NewMutex(must(concurrency.NewSession(p.Client, concurrency.WithLease(rivalLease))), name)

	p.repeat(probeInterval, func() {
		if !p.call("free lock", withinDeadline(rival.Lock)) {
			return
		}
		released := make(chan bool)
		time.AfterFunc(lockHold, func() { released <- p.call("unlock", rival.Unlock) })
		isLocked := p.call("contended lock", withinDeadline(own.Lock))
		<-released
		if isLocked {
			p.call("unlock", own.Unlock)
		}
	})
}

// withinDeadline is for Lock, which cleans up after a failure with a call that has no deadline.
func withinDeadline(run func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		result := make(chan error, 1)
		go func() { result <- run(ctx) }()
		select {
		case err := <-result:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
