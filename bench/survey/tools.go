package main

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// These scenes time a tool of Quorate together with the member that it asks.
var toolScenes = []scene{
	{name: "quorate", play: tools, onlyOurs: true},
	{name: "backup", play: backup, onlyOurs: true},
	{name: "audit", play: audit, onlyOurs: true},
	{name: "limits", play: limits, onlyOurs: true},
}

func (t *trial) tool(name string, n int, format string, arguments ...any) {
	t.row(name, n, func() { t.run("quorate", strings.Fields(fmt.Sprintf(format, arguments...))...) })
}

func tools(t *trial) {
	c, n := t.member(), t.n(100_000)
	c.fill("/flat/", n, 256)
	folders := n / 10
	each(folders/100, 4, func(b int) {
		c.txn(&pb.TxnRequest{Success: several(100, func(i int) *pb.RequestOp { return putOp(fmt.Appendf(nil, "/tree/%08d/key", b*100+i), nil, 0) })})
	})
	each(folders, 64, func(int) { c.grant(3600) })
	at := "--command-timeout=5m --endpoints=" + c.url
	t.tool("doctor", n, "doctor --compare %s", at)
	t.tool("top", n, "top %s", at)
	t.tool("usage", n, "usage %s", at)
	t.tool("usage-folders", folders, "usage /tree/ %s", at)
	t.tool("usage-live-only", n, "usage --live-only %s", at)
	t.tool("ls", n, "ls /flat/ --limit=0 %s", at)
	t.tool("ls-folders", folders, "ls /tree/ --limit=0 %s", at)
	t.tool("find", n, "find nowhere %s", at)
	t.tool("find-values", n, "find nowhere --values %s", at)
	t.tool("history-key", n, "history %s %s", key("/flat/", 7), at)
	t.tool("history-prefix", n, "history /flat/ %s", at)
	c.fill("/few/", 20, 256)
	t.tool("history-small-prefix", n, "history /few/ %s", at)
	t.tool("usage-small-prefix", n, "usage /few/ %s", at)
	console(t, c, n)

	t.run("etcdctl", "snapshot", "save", "saved.db", "--endpoints="+c.url)
	t.tool("usage-snapshot", n, "usage --snapshot=saved.db")
	before := c.revision()
	c.deleteAll("/flat/", false)
	t.tool("undo-plan", n, "undo --revision=%d %s", before+1, at)
	t.tool("undo-plan-snapshot", n, "undo /flat/ --from=saved.db --work-dir=. %s", at)
	t.tool("undo-apply", n, "undo /flat/ --to-revision=%d --apply %s", before, at)
}

func console(t *trial, c *client, n int) {
	member := t.timed
	server := t.start("quorate", "console", "--work-dir=.", "--endpoints="+c.url)
	defer func() { server.stop(); t.timed = member }()
	t.timed = append(t.timed, server)
	page := *c
	t.await("the console", func() bool {
		page.url = regexp.MustCompile(`http://127\.0\.0\.1:\d+/\S+/`).FindString(server.output())
		return page.url != ""
	})
	w := page.web(true)
	for _, part := range [][2]string{
		{"overview", "overview.part"}, {"keys", "level.part?prefix=/flat/"}, {"folders", "level.part?prefix=/tree/"},
		{"folder", "folder.part?prefix=/flat/"}, {"writes", "writes.part?prefix=/flat/"}, {"search", "found.part?search=nowhere"},
		{"history", "key.part?tab=history&key=/flat/00000007"}, {"leases", "leases.part"}, {"usage", "sizes.part"},
	} {
		t.row("console-"+part[0], n, func() { expect(strings.TrimSpace(w.text(part[1])) != "", "the page is empty") })
	}
}

func backup(t *trial) {
	c, keys, puts, value := t.member(), t.n(100_000), t.n(30_000), t.value(256)
	c.fill("/k/", keys, 256)
	t.timed = nil
	var agent *process
	t.step("base", keys, func() {
		agent = t.backUp(c)
		t.spent.cpu, t.spent.peak = agent.cpu(), agent.peak()
	})
	var middle time.Time
	t.step("follow", puts, func() {
		before := agent.cpu()
		write := func() {
			each(puts/2, 64, func(i int) { c.put(key("/k/", i*7919%keys), value) })
			time.Sleep(1500 * time.Millisecond)
		}
		write()
		middle = time.Now()
		time.Sleep(1500 * time.Millisecond)
		write()
		t.spent.peak = agent.peak()
		agent.stop()
		t.spent.cpu = agent.ProcessState.UserTime() + agent.ProcessState.SystemTime() - before
	})
	const from = "--from=store --identity=backup.key"
	t.tool("verify", keys, "backup verify %s --work-dir=.", from)
	t.tool("restore-to-time", keys, "backup restore %s --output=then.db --to-time=%s", from, middle.UTC().Format(time.RFC3339))
	t.tool("undo-plan", keys, "undo /k/ %s --work-dir=. --to-time=%s --endpoints=%s", from, middle.UTC().Format(time.RFC3339), c.url)
}

func audit(t *trial) {
	for _, variant := range [][]string{{"-off"}, {"-on", "--quorate-audit-log=audit.log", "--quorate-audit-reads"}} {
		c, keys := t.member(variant[1:]...), t.n(50_000)
		putAndGet(t, c, variant[0], t.n(10_000), 256, 16)
		t.row("txn"+variant[0], keys, func() { c.fill("/k/", keys, 256) })
	}
}

// limits writes to 1,000 tenants, first without their limits and then with them.
func limits(t *trial) {
	const tenants = 1000
	c, n, value := t.member(), t.n(20_000), t.value(256)
	puts := func() { each(n, 16, func(i int) { c.put(key(fmt.Sprintf("/tenants/%d/", i%tenants), i), value) }) }
	t.step("put-off", n, puts)
	t.step("set", n, func() { t.run("quorate", "limit", "set", "/tenants/*/", "1MiB", "--endpoints="+c.url) })
	t.row("put-on", n, puts)
	t.tool("list", tenants, "limit list --endpoints=%s", c.url)
}
