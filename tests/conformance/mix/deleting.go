package main

import (
	"context"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// deletePrefix deletes the bulk of the data under watchers that want the previous values.
//
// Other clients may wait while a member applies the entry, but not while it produces the events. A client cannot tell
// the two apart. So the prefix has many bytes but few keys: applying takes a small part of the bystander's bound, and
// the verdict deducts nothing.
func (n neighbour) deletePrefix() {
	c, watches := n.data.objects, make([]clientv3.WatchChan, n.between(1, 3))
	n.announce("%d connections watch %d keys of %d bytes", len(watches), c.keys, c.valueBytes)
	watching, cancel := context.WithCancel(context.Background())
	defer cancel()
	for number := range watches {
		options := []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithCreatedNotify()}
		call("creation of a watch for "+n.name, func(ctx context.Context) error {
			defer context.AfterFunc(ctx, cancel)()
			watches[number] = connect(n.member(), fast).Watch(watching, c.prefix, options...)
			_, err := nextResponse(ctx, watches[number])
			return err
		})
	}

	if !call("deletion", func(ctx context.Context) error {
		_, err := n.shared[n.role].Delete(ctx, c.prefix, clientv3.WithPrefix())
		return err
	}) {
		return
	}
	together(len(watches), func(number int) {
		call("watch of the deletion", func(ctx context.Context) error { return expectDeletion(ctx, watches[number], c) })
	})
}

// expectDeletion fails unless one response has the deletion of every key, with its previous value.
func expectDeletion(ctx context.Context, responses clientv3.WatchChan, c collection) error {
	events, err := nextResponse(ctx, responses)
	if err != nil {
		return err
	}
	if len(events) != c.keys {
		return fmt.Errorf("got %d of %d events", len(events), c.keys)
	}
	for n, event := range events {
		if event.Type != clientv3.EventTypeDelete || string(event.Kv.Key) != c.key(n) || string(event.PrevKv.GetValue()) != c.value() {
			return fmt.Errorf("expected the deletion of %s, with its value", c.key(n))
		}
	}
	return nil
}
