// Command drill is the client of `cluster failover`, of a secret's rotation, and of the drills of the chart and the proxies.
// By default it starts 100 puts and 100 gets a second through clientv3, whether or
// not earlier calls have ended, until its standard input closes.
//
// It prints "ready" once it is connected. At the end it prints four numbers: the failed calls, the slowest call in
// milliseconds, the lost writes and the repeated writes. Every put has a key of its own, so a version above 1 is a repeated
// write. Every get reads the key that was acknowledged last, and counts it as lost if it is missing.
//
// With -watch or -lease, it also holds a watch or a lease, and exits with an error if that fails.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	deadline = 5 * time.Second
	// Limits the calls before and after the measurement.
	patience = time.Minute
	// All rounds write below this prefix, so a later round also finds a write that is repeated late.
	prefix = "drill/"
)

var (
	endpoints = flag.String("endpoints", "", "client URLs, separated by commas")
	round     = flag.String("round", "", "a name that no earlier round on this cluster had")
	files     = flag.String("tls", "", "a directory with ca.crt, tls.crt and tls.key")
	login     = flag.String("user", "", "USER:PASSWORD")
	interval  = flag.Duration("interval", 10*time.Millisecond, "the time between two puts")
	burst     = flag.Int("burst", 1, "the number of puts that start together")
	pings     = flag.Bool("pings", false, "leave a connection that does not answer a ping, after 13 seconds")
	watches   = flag.Bool("watch", false, "check that a watch gets each write once, and in order")
	leaseTTL  = flag.Int64("lease", 0, "check that a lease with this TTL in seconds stays alive")
)

type tally struct {
	sync.Mutex
	failed       int
	slowest      time.Duration
	acknowledged []string
	lost         map[string]bool
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// measure runs a call with the deadline, and returns true if it succeeds.
func (t *tally) measure(call func(context.Context) error) bool {
	ctx, cancel := context.WithTimeout(context.Background(), deadline)
	defer cancel()
	begun := time.Now()
	err := call(ctx)
	took := time.Since(begun)
	t.Lock()
	defer t.Unlock()
	t.slowest = max(t.slowest, took)
	if err != nil {
		if t.failed++; t.failed == 1 {
			log.Printf("round %s: the first failure, after %v: %v", *round, took, err)
		}
	}
	return err == nil
}

func (t *tally) put(client *clientv3.Client, key string) {
	if t.measure(func(ctx context.Context) error {
		_, err := client.Put(ctx, key, "")
		return err
	}) {
		t.Lock()
		defer t.Unlock()
		t.acknowledged = append(t.acknowledged, key)
	}
}

func (t *tally) get(client *clientv3.Client) {
	t.Lock()
	key := t.acknowledged[len(t.acknowledged)-1]
	t.Unlock()
	t.measure(func(ctx context.Context) error {
		response, err := client.Get(ctx, key)
		if err == nil && response.Count == 0 {
			t.Lock()
			defer t.Unlock()
			t.lost[key] = true
		}
		return err
	})
}

// load returns when the standard input is closed and all calls have ended.
func (t *tally) load(client *clientv3.Client) {
	closed := make(chan struct{})
	go func() {
		must(io.Copy(io.Discard, os.Stdin))
		close(closed)
	}()
	var calls sync.WaitGroup
	defer calls.Wait()
	ticks := time.Tick(*interval)
	for n := 0; ; n++ {
		select {
		case <-closed:
			return
		case <-ticks:
			for i := range *burst {
				calls.Go(func() { t.put(client, fmt.Sprint(prefix, *round, "/", n**burst+i)) })
			}
			// The client alternates between its endpoints. The pause makes puts and gets reach both.
			calls.Go(func() {
				time.Sleep(rand.N(2 * *interval))
				t.get(client)
			})
		}
	}
}

// audit records the acknowledged keys that are missing, and returns the number of keys that were written twice.
func (t *tally) audit(client *clientv3.Client) (twice int) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	stored := map[string]bool{}
	for _, kv := range must(client.Get(ctx, prefix, clientv3.WithPrefix())).Kvs {
		stored[string(kv.Key)] = true
		if kv.Version > 1 {
			twice++
		}
	}
	for _, key := range t.acknowledged {
		if !stored[key] {
			t.lost[key] = true
		}
	}
	return twice
}

// watch watches the keys of this round. The returned function makes a last write, and compares the events with the stored keys.
func watch(client *clientv3.Client) (check func(context.Context)) {
	keys := prefix + *round + "/"
	// A watch sends nothing. It has a connection of its own, so that no other request reveals that the member is gone.
	responses := connect().Watch(context.Background(), keys, clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	if created := <-responses; !created.Created {
		log.Fatalf("the watch was not created: %v", created.Err())
	}
	return func(ctx context.Context) {
		last := must(client.Put(ctx, keys+"last", "")).Header.Revision
		var stored, seen []int64
		for _, kv := range must(client.Get(ctx, keys, clientv3.WithPrefix(), clientv3.WithRev(last))).Kvs {
			stored = append(stored, kv.ModRevision)
		}
		slices.Sort(stored)
		// clientv3 queues the responses without a limit until they are read here.
		for !slices.Contains(seen, last) {
			select {
			case <-ctx.Done():
				log.Fatalf("the watch is silent after %d of %d events", len(seen), len(stored))
			case response, isOpen := <-responses:
				if !isOpen || response.Canceled {
					log.Fatalf("the watch has ended after %d of %d events: %v", len(seen), len(stored), response.Err())
				}
				for _, event := range response.Events {
					if event.Kv.ModRevision <= last {
						seen = append(seen, event.Kv.ModRevision)
					}
				}
			}
		}
		if !slices.Equal(seen, stored) {
			log.Fatalf("the watch got the revisions %v, but the keys have %v", seen, stored)
		}
	}
}

// holdLease grants a lease and renews it. The returned function checks that both the client and the cluster still have it.
func holdLease(ctx context.Context, client *clientv3.Client) (check func(context.Context)) {
	id := must(client.Grant(ctx, *leaseTTL)).ID
	renewals := must(client.KeepAlive(context.Background(), id))
	<-renewals
	go func() {
		for range renewals {
		}
		log.Fatal("the client has given up its lease")
	}()
	return func(ctx context.Context) {
		if must(client.TimeToLive(ctx, id)).TTL < 0 {
			log.Fatal("the lease has expired")
		}
	}
}

// security reads the CAs once, and the certificate at each handshake, as etcd's own TLSInfo does.
func security() *tls.Config {
	if *files == "" {
		return nil
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(*files + "/ca.crt")))
	return &tls.Config{RootCAs: roots, GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		pair, err := tls.LoadX509KeyPair(*files+"/tls.crt", *files+"/tls.key")
		return &pair, err
	}}
}

func connect() *clientv3.Client {
	user, password, _ := strings.Cut(*login, ":")
	config := clientv3.Config{Endpoints: strings.Split(*endpoints, ","), TLS: security(),
		Username: user, Password: password, Logger: zap.NewNop()}
	if *pings {
		// grpc-go pings no more often than this.
		config.DialKeepAliveTime = 10 * time.Second
		config.DialKeepAliveTimeout = 3 * time.Second
	}
	return must(clientv3.New(config))
}

func main() {
	flag.Parse()
	client := connect()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	first := prefix + *round
	must(client.Put(ctx, first, ""))
	var checks []func(context.Context)
	if *watches {
		checks = append(checks, watch(client))
	}
	if *leaseTTL > 0 {
		checks = append(checks, holdLease(ctx, client))
	}
	fmt.Println("ready")
	t := tally{acknowledged: []string{first}, lost: map[string]bool{}}
	t.load(client)
	twice := t.audit(client)
	ctx, cancel = context.WithTimeout(context.Background(), patience)
	defer cancel()
	for _, check := range checks {
		check(ctx)
	}
	fmt.Println(t.failed, t.slowest.Milliseconds(), len(t.lost), twice)
}
