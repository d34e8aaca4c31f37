package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/net/websocket"
)

var httpScenes = []scene{
	{name: "json", play: gateway},
	{name: "probe", play: probes},
	{name: "idle", play: idle},
}

type object = map[string]any

// A web is an HTTP/1.1 client.
type web struct {
	*client
	http   *http.Client
	header http.Header
}

func (c *client) web(keepsConnections bool) *web {
	transport := &http.Transport{MaxIdleConnsPerHost: 64, DisableKeepAlives: !keepsConnections, DisableCompression: true, TLSClientConfig: c.tls}
	return &web{c, &http.Client{Transport: transport}, http.Header{}}
}

// open makes a GET request, or a POST request if there is a body.
func (w *web) open(path string, body []byte) io.ReadCloser {
	method := "GET"
	if body != nil {
		method = "POST"
	}
	request := must(http.NewRequestWithContext(w.ctx, method, w.url+path, bytes.NewReader(body)))
	request.Header = w.header
	response := must(w.http.Do(request))
	expect(response.StatusCode == 200, "%s: %s", path, response.Status)
	return response.Body
}

func (w *web) fetch(path string, body []byte) {
	response := w.open(path, body)
	defer response.Close()
	must(io.Copy(io.Discard, response))
}

func (w *web) text(path string) string {
	response := w.open(path, nil)
	defer response.Close()
	return string(must(io.ReadAll(response)))
}

func (w *web) post(path string, body object) { w.fetch(path, must(json.Marshal(body))) }

func createWatcher(prefix string, from int64) []byte {
	return must(json.Marshal(object{"create_request": object{"key": []byte(prefix), "range_end": end(prefix), "start_revision": from}}))
}

// watch waits until a watcher is created. The function that it returns reads some events, and ends the watch.
func (w *web) watch(prefix string, from int64) func(events int) {
	body := w.open("/v3/watch", createWatcher(prefix, from))
	lines := bufio.NewReaderSize(body, 1<<16)
	must(lines.ReadBytes('\n'))
	return func(events int) {
		defer body.Close()
		for events > 0 {
			events -= bytes.Count(must(lines.ReadBytes('\n')), []byte(`"kv"`))
		}
	}
}

func (w *web) watchByWebSocket(prefix string, from int64) func(events int) {
	socket := must(websocket.Dial("ws://"+w.address+"/v3/watch", "", w.url))
	check(websocket.Message.Send(socket, string(createWatcher(prefix, from))))
	var message []byte
	check(websocket.Message.Receive(socket, &message))
	return func(events int) {
		defer socket.Close()
		for events > 0 {
			check(websocket.Message.Receive(socket, &message))
			events -= bytes.Count(message, []byte(`"kv"`))
		}
	}
}

func gateway(t *trial) {
	c := t.member()
	w := c.web(true)
	values := func(suffix string, n, bytes, clients int) {
		prefix, value := "/v"+suffix+"/", t.value(bytes)
		t.step("put"+suffix, n, func() {
			each(n, clients, func(i int) { w.post("/v3/kv/put", object{"key": key(prefix, i), "value": value}) })
		})
		t.row("get"+suffix, n, func() { each(n, clients, func(i int) { w.post("/v3/kv/range", object{"key": key(prefix, i)}) }) })
	}
	n, value := t.n(2000), t.value(256)
	values("", n, 256, 16)
	values("-100kB", t.n(200), 100_000, 4)
	values("-1MB", t.n(20), 1_000_000, 4)
	once := c.web(false)
	t.row("get-new-connection", n, func() { each(n, 4, func(i int) { once.post("/v3/kv/range", object{"key": key("/v/", i)}) }) })
	t.row("txn-128-puts", n/20, func() {
		each(n/20, 4, func(call int) {
			w.post("/v3/kv/txn", object{"success": several(128, func(i int) object {
				return object{"request_put": object{"key": key("/t/", call*128+i), "value": value}}
			})})
		})
	})
	lease := c.grant(3600)
	t.row("keep-alive", n, func() { each(n, 16, func(int) { w.post("/v3/lease/keepalive", object{"ID": lease}) }) })

	live := func(name string, puts int, value []byte, watch func(string, int64) func(int)) {
		t.row(name, puts, func() {
			works := []func(){func() { each(puts, 4, func(i int) { c.put(key("/w/", i), value) }) }}
			for range 10 {
				take := watch("/w/", 0)
				works = append(works, func() { take(puts) })
			}
			together(works...)
		})
	}
	live("watch-10", n, value, w.watch)
	live("watch-10-websockets", n, value, w.watchByWebSocket)
	live("watch-10-100kB", n/40, t.value(100_000), w.watch)

	keys, from := t.n(30_000), c.revision()+1
	c.fill("/k/", keys, 500)
	t.row("list", keys, func() { w.post("/v3/kv/range", object{"key": []byte("/k/"), "range_end": end("/k/")}) })
	t.row("list-keys-only", keys, func() {
		w.post("/v3/kv/range", object{"key": []byte("/k/"), "range_end": end("/k/"), "keys_only": true})
	})
	t.row("watch-catch-up", keys, func() { w.watch("/k/", from)(keys) })
	t.row("delete-prev-kv", keys, func() {
		w.post("/v3/kv/deleterange", object{"key": []byte("/k/"), "range_end": end("/k/"), "prev_kv": true})
	})
}

func probes(t *trial) {
	c, n := t.member(), t.n(1000)
	w, zipped := c.web(false), c.web(false)
	zipped.header.Set("Accept-Encoding", "gzip")
	page := func(name string, w *web, path string, n int) {
		t.row(name, n, func() { each(n, 1, func(int) { w.fetch(path, nil) }) })
	}
	page("metrics", w, "/metrics", n/10)
	page("metrics-gzip", zipped, "/metrics", n/10)
	for _, name := range []string{"health", "readyz", "livez", "version"} {
		page(name, w, "/"+name, n)
	}
	maintenance, members := pb.NewMaintenanceClient(c.connection), pb.NewClusterClient(c.connection)
	status := func() { each(n, 1, func(int) { must(maintenance.Status(c.ctx, &pb.StatusRequest{})) }) }
	t.row("status", n, status)
	t.row("member-list", n, func() { each(n, 1, func(int) { must(members.MemberList(c.ctx, &pb.MemberListRequest{})) }) })
	t.row("grpc-connection", n, func() { c.reconnect(n) })

	c.crowd()
	page("metrics-crowded", w, "/metrics", n/10)
	t.row("status-crowded", n, status)
}

// reconnect makes one call on each of n new connections.
func (c *client) reconnect(n int) {
	each(n, 4, func(int) {
		other := c.another()
		other.revision()
		other.connection.Close()
	})
}

// crowd adds keys, leases, connections and watchers, which then do nothing.
func (c *client) crowd() {
	c.fill("/k/", c.t.n(30_000), 64)
	each(c.t.n(5000), 64, func(int) { c.grant(3600) })
	each(c.t.n(1000), 16, func(i int) {
		c.another().watch(several(10, func(j int) *pb.WatchCreateRequest { return watchKey(i*10 + j) })...)
	})
}

func idle(t *trial) {
	const seconds = 3
	rest := func(name string) {
		time.Sleep(time.Second)
		t.row(name, seconds, func() { time.Sleep(seconds * time.Second) })
	}
	if t.size != 1 {
		return
	}
	c := t.member()
	rest("1-member")
	c.crowd()
	rest("1-member-crowded")
	c = t.cluster(cluster{members: 3})
	rest("3-members")
	c.fill("/k/", 1000, 1000)
	value := t.value(1000)
	t.row("3-members-50-calls-a-second", seconds, func() {
		ticks := time.NewTicker(time.Second / 50)
		defer ticks.Stop()
		for i := range 50 * seconds {
			if <-ticks.C; i%5 == 0 {
				c.put(key("/k/", i), value)
			} else {
				c.get(key("/k/", i))
			}
		}
	})
}
