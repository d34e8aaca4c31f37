// Command once checks that no put happens twice when clientv3's deadlines run out while the leader is paused.
//
// Every put has a key of its own, so a version above 1 is a repeated write. Acknowledged puts must all be there.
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
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	members = 3
	writers = 200
	// Bounds the run if puts do not time out.
	pausesMax = 500
)

var (
	server   = flag.String("server", "", "the etcd program")
	dir      = flag.String("dir", "", "directory for data and logs")
	port     = flag.Int("port", 21600, "the first of seven ports on the loopback address")
	timeouts = flag.Int64("timeouts", 100_000, "puts that must time out")
	proxied  = flag.Bool("proxy", false, "write through `etcd grpc-proxy`")

	processes      []*exec.Cmd
	sent, timedOut atomic.Int64
	acknowledged   sync.Map
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

func url(offset int) string { return fmt.Sprintf("http://127.0.0.1:%d", *port+offset) }

func start(name string, args ...string) {
	command := exec.Command(*server, args...)
	command.Stderr = must(os.Create(filepath.Join(*dir, name+".log")))
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	processes = append(processes, must(command, command.Start()))
}

func startMembers() (endpoints []string) {
	var cluster []string
	for n := range members {
		cluster = append(cluster, fmt.Sprintf("m%d=%s", n, url(members+n)))
		endpoints = append(endpoints, url(n))
	}
	for n := range members {
		name := fmt.Sprint("m", n)
		start(name, "--name", name, "--data-dir", filepath.Join(*dir, name), "--log-level=error",
			"--listen-client-urls", url(n), "--advertise-client-urls", url(n), "--listen-peer-urls", url(members+n),
			"--initial-advertise-peer-urls", url(members+n), "--initial-cluster", strings.Join(cluster, ","))
	}
	return endpoints
}

func connect(endpoints ...string) *clientv3.Client {
	return must(clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()}))
}

func leader(ctx context.Context, client *clientv3.Client) *os.Process {
	for {
		must(client.Get(ctx, "settled"))
		for n := range members {
			if status := must(client.Status(ctx, url(n))); status.Leader == status.Header.MemberId {
				return processes[n].Process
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
	endpoints := startMembers()
	direct := connect(endpoints...)
	writer := direct
	if *proxied {
		address := strings.TrimPrefix(url(2*members), "http://")
		start("proxy", "grpc-proxy", "start", "--endpoints", strings.Join(endpoints, ","), "--listen-addr", address)
		writer = connect(address)
	}
	must(writer.Get(ctx, "ready"))
	pauses := 0
	for ; timedOut.Load() < *timeouts && pauses < pausesMax; pauses++ {
		// The leader outlasts short pauses; every fifth one leads to an election.
		pause := 800 * time.Millisecond
		if pauses%5 == 4 {
			pause *= 3
		}
		paused := leader(ctx, direct)
		must(0, paused.Signal(syscall.SIGSTOP))
		var group sync.WaitGroup
		until := time.Now().Add(pause + 100*time.Millisecond)
		for range writers {
			group.Go(func() { write(writer, until) })
		}
		time.Sleep(pause)
		must(0, paused.Signal(syscall.SIGCONT))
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
