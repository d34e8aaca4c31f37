package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"
)

func nextResponse(ctx context.Context, responses clientv3.WatchChan) ([]*clientv3.Event, error) {
	select {
	case response, isOpen := <-responses:
		if !isOpen {
			return nil, cmp.Or(ctx.Err(), errors.New("the watch ended"))
		}
		return response.Events, response.Err()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// expectEvent fails unless the next response has exactly the event of that revision.
func expectEvent(ctx context.Context, responses clientv3.WatchChan, revision int64) error {
	events, err := nextResponse(ctx, responses)
	if err == nil && (len(events) != 1 || events[0].Kv.ModRevision != revision) {
		return fmt.Errorf("expected the event of revision %d, got %d others", revision, len(events))
	}
	return err
}
