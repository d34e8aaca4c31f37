package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// The size of kubectl's pages.
const pageKeys = 500

// A span is consecutive keys of a collection.
type span struct {
	collection
	first, count int
}

// A lister reads a span in one way, and checks the result.
type lister func(context.Context, clientv3.KV, span) error

func (s span) start() string { return s.key(s.first) }

func (s span) end() string { return s.key(s.first + s.count) }

func (s span) get(ctx context.Context, kv clientv3.KV, options ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	return kv.Get(ctx, s.start(), append(options, clientv3.WithRange(s.end()))...)
}

// check expects exactly the span's keys and values, in the order of the keys.
func (s span) check(kvs []*mvccpb.KeyValue) error {
	if len(kvs) != s.count {
		return fmt.Errorf("got %d of %d keys", len(kvs), s.count)
	}
	for n, kv := range kvs {
		if key := s.key(s.first + n); string(kv.Key) != key || string(kv.Value) != s.value() {
			return fmt.Errorf("expected %s and its value, got %s with %d bytes", key, kv.Key, len(kv.Value))
		}
	}
	return nil
}

func (s span) getAndCheck(ctx context.Context, kv clientv3.KV, options ...clientv3.OpOption) error {
	response, err := s.get(ctx, kv, options...)
	if err != nil {
		return err
	}
	return s.check(response.Kvs)
}

func whole(ctx context.Context, kv clientv3.KV, s span) error { return s.getAndCheck(ctx, kv) }

func keysOnly(ctx context.Context, kv clientv3.KV, s span) error {
	s.valueBytes = 0
	return s.getAndCheck(ctx, kv, clientv3.WithKeysOnly())
}

func countOnly(ctx context.Context, kv clientv3.KV, s span) error {
	response, err := s.get(ctx, kv, clientv3.WithCountOnly())
	if err == nil && response.Count != int64(s.count) {
		return fmt.Errorf("counted %d of %d keys", response.Count, s.count)
	}
	return err
}

// paged reads all pages at the revision of the first.
func paged(ctx context.Context, kv clientv3.KV, s span) error {
	for revision := int64(0); s.count > 0; s.first, s.count = s.first+pageKeys, s.count-pageKeys {
		response, err := s.get(ctx, kv, clientv3.WithLimit(pageKeys), clientv3.WithRev(revision))
		if err != nil {
			return err
		}
		if response.Count != int64(s.count) || response.More != (s.count > pageKeys) {
			return fmt.Errorf("%d keys remain, but count is %d and more is %t", s.count, response.Count, response.More)
		}
		if err := (span{s.collection, s.first, min(s.count, pageKeys)}).check(response.Kvs); err != nil {
			return err
		}
		revision = cmp.Or(revision, response.Header.Revision)
	}
	return nil
}

var orders = map[clientv3.SortTarget]func(a, b *mvccpb.KeyValue) int{
	clientv3.SortByKey:            func(a, b *mvccpb.KeyValue) int { return bytes.Compare(a.Key, b.Key) },
	clientv3.SortByVersion:        func(a, b *mvccpb.KeyValue) int { return cmp.Compare(a.Version, b.Version) },
	clientv3.SortByCreateRevision: func(a, b *mvccpb.KeyValue) int { return cmp.Compare(a.CreateRevision, b.CreateRevision) },
	clientv3.SortByModRevision:    func(a, b *mvccpb.KeyValue) int { return cmp.Compare(a.ModRevision, b.ModRevision) },
	clientv3.SortByValue:          func(a, b *mvccpb.KeyValue) int { return bytes.Compare(a.Value, b.Value) },
}

func sorted(target clientv3.SortTarget) lister {
	return func(ctx context.Context, kv clientv3.KV, s span) error {
		response, err := s.get(ctx, kv, clientv3.WithSort(target, clientv3.SortDescend))
		if err != nil {
			return err
		}
		slices.Reverse(response.Kvs)
		if !slices.IsSortedFunc(response.Kvs, orders[target]) {
			return errors.New("the keys are not sorted")
		}
		slices.SortFunc(response.Kvs, orders[clientv3.SortByKey])
		return s.check(response.Kvs)
	}
}

// filtered lists the keys that were created up to the middle key, and then the later ones.
func filtered(ctx context.Context, kv clientv3.KV, s span) error {
	middle, err := kv.Get(ctx, s.key(s.first+s.count/2))
	if err != nil || len(middle.Kvs) == 0 {
		return cmp.Or(err, errors.New("the middle key is missing"))
	}
	revision := middle.Kvs[0].CreateRevision
	var kvs []*mvccpb.KeyValue
	for _, filter := range []clientv3.OpOption{clientv3.WithMaxCreateRev(revision), clientv3.WithMinCreateRev(revision + 1)} {
		response, err := s.get(ctx, kv, filter)
		if err != nil {
			return err
		}
		kvs = append(kvs, response.Kvs...)
	}
	return s.check(kvs)
}

func inTxn(ctx context.Context, kv clientv3.KV, s span) error {
	exists := clientv3.Compare(clientv3.Version(s.start()), ">", 0)
	response, err := kv.Txn(ctx).If(exists).Then(clientv3.OpGet(s.start(), clientv3.WithRange(s.end()))).Commit()
	if err != nil || !response.Succeeded {
		return cmp.Or(err, errors.New("the first key is missing"))
	}
	return s.check(response.Responses[0].GetResponseRange().Kvs)
}

func streamed(ctx context.Context, kv clientv3.KV, s span) error {
	stream, err := kv.GetStream(ctx, s.start(), clientv3.WithRange(s.end()))
	if err != nil {
		return err
	}
	response, err := clientv3.GetStreamToGetResponse(stream)
	if err != nil {
		return err
	}
	return s.check(response.Kvs)
}
