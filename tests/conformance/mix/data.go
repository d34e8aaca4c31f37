package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// Limits a value, and the values of a txn, to less than etcd's largest request.
	valueBytesMax = 1_000_000
	// etcd's default for --max-txn-ops.
	txnPutsMax = 128
	// A listed key costs Go etcd about this much memory besides its value.
	keyBytes = 250
)

// Every value is a beginning of these bytes.
var filler = func() string {
	bytes := make([]byte, valueBytesMax)
	must(rand.NewChaCha8([32]byte{}).Read(bytes))
	return string(bytes)
}()

// A collection is the keys of one prefix. Puts change neither their number nor their values, so the right result of a
// list is known at any time.
type collection struct {
	prefix           string
	keys, valueBytes int
}

func (c collection) key(n int) string { return fmt.Sprintf("%s%08d", c.prefix, n) }

func (c collection) value() string { return filler[:c.valueBytes] }

type data struct {
	// Names are many and tiny, objects are the bulk, statuses change often, and blobs are large.
	names, objects, statuses, blobs collection
	// The revision at the end of the load.
	loaded int64

	sync.Mutex
	// The acknowledged puts since the load.
	history []change
}

type change struct {
	key      string
	revision int64
}

func drawData(p *plan) *data {
	objectBytes := p.scaled(1500, 6000)
	return &data{
		names:    collection{"/registry/names/default/name-", p.scaled(8000, 20_000), p.between(0, 60)},
		objects:  collection{"/registry/objects/", p.percent(7, 11) / objectBytes, objectBytes},
		statuses: collection{"/registry/statuses/", p.between(200, 600), p.scaled(1000, 2500)},
		blobs:    collection{"/registry/blobs/", p.scaled(2, 3), pick(p, valueBytesMax, p.between(200_000, valueBytesMax))},
	}
}

func (d *data) collections() []collection {
	return []collection{d.names, d.objects, d.statuses, d.blobs}
}

// load writes every key, and reports whether that succeeded.
func (d *data) load(client *clientv3.Client) bool {
	for _, c := range d.collections() {
		batch := max(1, min(txnPutsMax, valueBytesMax/(c.valueBytes+keyBytes)))
		for first := 0; first < c.keys; first += batch {
			var puts []clientv3.Op
			for n := first; n < min(first+batch, c.keys); n++ {
				puts = append(puts, clientv3.OpPut(c.key(n), c.value()))
			}
			if !call("load", func(ctx context.Context) error {
				response, err := client.Txn(ctx).Then(puts...).Commit()
				if err == nil {
					d.loaded = response.Header.Revision
				}
				return err
			}) {
				return false
			}
		}
	}
	return true
}

func (d *data) record(key string, revision int64) {
	d.Lock()
	defer d.Unlock()
	d.history = append(d.history, change{key, revision})
}

// revisions returns, in order, the revisions from `first` on that changed a key with the prefix.
func (d *data) revisions(prefix string, first int64) []int64 {
	d.Lock()
	defer d.Unlock()
	var revisions []int64
	for _, c := range d.history {
		if c.revision >= first && strings.HasPrefix(c.key, prefix) {
			revisions = append(revisions, c.revision)
		}
	}
	slices.Sort(revisions)
	return revisions
}
