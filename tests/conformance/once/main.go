// Command once checks that no put happens twice when clientv3's deadlines run out while the leader is paused.
//
// Every put has a key of its own, so a version above 1 is a repeated write. Acknowledged puts must all be there.
// It runs under `kit up --members 3`.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	writers = 200
	// The run includes seven pauses that lead to an election.
	pausesMin = 14
	// Bounds the run if puts do not time out.
	pausesMax = 500
)

var (
	timeouts = flag.Int64("timeouts", 10_000, "puts that must time out")
	proxy    = flag.String("proxy", "", "write through an `etcd grpc-proxy` on this address")

	endpoints      = strings.Split(os.Getenv("ETCDCTL_ENDPOINTS"), ",")
	sent, timedOut atomic.Int64
	acknowledged   sync.Map
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

func kit(action string, member int) {
	if output, err := exec.Command("kit", action, fmt.Sprint(member)).CombinedOutput(); err != nil {
		log.Panicf("%v: %s", err, output)
	}
}

func startProxy() {
	command := exec.Command("kit", "exact", "--", "grpc-proxy", "start", "--endpoints", strings.Join(endpoints, ","), "--listen-addr", *proxy)
	command.Stderr = must(os.Create(filepath.Join(os.Getenv("KIT_DIR"), "proxy.log")))
	must(0, command.Start())
}

func connect(endpoints ...string) *clientv3.Client {
	return must(clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()}))
}

func leader(ctx context.Context, client *clientv3.Client) int {
	for {
		must(client.Get(ctx, "settled"))
		for n, endpoint := range endpoints {
			if status := must(client.Status(ctx, endpoint)); status.Leader == status.Header.MemberId {
				return n
			}
		}
	}
}

// slowClock announces a fifth less time than it has, as if the member's clock ran faster than the client's. With equal clocks an
// early answer is a race of a millisecond, which a busy machine never shows.
type slowClock struct{ context.Context }

func (c slowClock) Deadline() (time.Time, bool) {
	deadline, ok := c.Context.Deadline()
	return deadline.Add(-time.Until(deadline) / 5), ok
}

func write(client *clientv3.Client, until time.Time) {
	for time.Now().Before(until) {
		key := fmt.Sprint("k", sent.Add(1))
		ctx, cancel := context.WithTimeout(context.Background(), 20*time.Millisecond+rand.N(100*time.Millisecond))
		if rand.N(2) == 0 {
			ctx = slowClock{ctx}
		}
		_, err := client.Put(ctx, key, "")
		if err == nil {
			acknowledged.Store(key, true)
		} else if errors.Is(err, context.DeadlineExceeded) || strings.Contains(err.Error(), "timed out") {
			timedOut.Add(1)
		}
		<-ctx.Done()
		cancel()
	}
}

func main() {
	flag.Parse()
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Minute)
	defer cancel()
	direct := connect(endpoints...)
	writer := direct
	if *proxy != "" {
		startProxy()
		writer = connect(*proxy)
	}
	must(writer.Get(ctx, "ready"))
	pauses := 0
	for ; (timedOut.Load() < *timeouts || pauses < pausesMin) && pauses < pausesMax; pauses++ {
		// The leader outlasts short pauses; every second one leads to an election.
		pause := 800 * time.Millisecond
		if pauses%2 == 1 {
			pause *= 3
		}
		paused := leader(ctx, direct)
		kit("pause", paused)
		var group sync.WaitGroup
		until := time.Now().Add(pause + 100*time.Millisecond)
		for range writers {
			group.Go(func() { write(writer, until) })
		}
		time.Sleep(pause)
		kit("resume", paused)
		group.Wait()
	}
	leader(ctx, direct)
	must(direct.Put(ctx, "last", ""))
	stored := must(direct.Get(ctx, "k", clientv3.WithPrefix())).Kvs
	twice, lost := 0, 0
	for _, kv := range stored {
		acknowledged.Delete(string(kv.Key))
		if kv.Version > 1 {
			twice++
		}
	}
	for range acknowledged.Range {
		lost++
	}
	fmt.Printf("%d pauses, %d puts, %d timed out, %d stored: %d twice, %d lost\n",
		pauses, sent.Load(), timedOut.Load(), len(stored), twice, lost)
	if twice > 0 || lost > 0 || timedOut.Load() < *timeouts {
		os.Exit(1)
	}
}
