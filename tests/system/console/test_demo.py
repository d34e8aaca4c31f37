"""Plays `quorate demo` on a terminal and in a browser, and checks its reports with a second client."""

import base64
import contextlib
import json
import os
import pty
import re
import select
import shutil
import signal
import subprocess
import tempfile
import time
import urllib.error
import urllib.request
from datetime import datetime
from pathlib import Path

import pytest
from kit import PATIENCE, Failure, until
from kit.keys import encoded
from kit.ledger import Ledger
from playwright.sync_api import expect

from .browser import Console, Tab, chromium

pytestmark = pytest.mark.console

NOBODY = 65534
# gRPC's FailedPrecondition.
REFUSED_BY_LEARNER = 9
# Two clients meet a stall at different moments, on a machine that the browser keeps busy.
TOLERANCE_MS = 1500
# The calls that a member gets in that time, and that fail if it dies.
OPEN_CALLS_MAX = 25


class Terminal:
    """Runs `quorate` as an ordinary user, with variables that would stop a member or a tool that inherits them."""

    def __init__(self, home, *arguments):
        self.master, slave = pty.openpty()
        variables = {"TMPDIR": str(home), "ETCD_HEARTBEAT_INTERVAL": "0", "ETCDCTL_ENDPOINTS": "127.0.0.1:1"}
        self.process = subprocess.Popen(["/usr/bin/setsid", "--ctty", home / "quorate", *arguments], stdin=slave, stdout=slave, stderr=slave,
                                        env=variables, cwd=home, user=NOBODY, group=NOBODY, extra_groups=[])
        os.close(slave)
        self.unread = ""

    def read(self, pattern):
        while not (found := re.search(pattern, self.unread)):
            assert select.select([self.master], [], [], PATIENCE)[0], f"no {pattern!r} in: {self.unread}"
            self.unread += os.read(self.master, 4096).decode()
            assert "Error: " not in self.unread, self.unread
        self.unread = self.unread[found.end():]
        return found

    def type(self, text):
        os.write(self.master, text.encode())


class Demo(Terminal):
    def __init__(self, home):
        begun = time.monotonic()
        super().__init__(home, "demo")
        self.url = self.read(r"Console: +(\S+)\s")[1]
        print(f"a console after {time.monotonic() - begun:.1f} s")
        self.endpoints = self.read(r"export ETCDCTL_ENDPOINTS=(\S+)\s")[1].split(",")
        self.dir = Path(self.read(r"Files: +(.+)\r")[1])

    def call(self, n, path, **fields):
        body = json.dumps({name: encoded(value) for name, value in fields.items()})
        with urllib.request.urlopen(f"{self.endpoints[n]}/v3/{path}", body.encode(), timeout=10) as response:
            return json.load(response)

    def keys(self, folder, n=0):
        found = self.call(n, "kv/range", key=f"{folder}/", range_end=f"{folder}0").get("kvs", [])
        return {base64.b64decode(row["key"]).decode(): row["value"] for row in found}

    def members(self):
        return {member["ID"]: member["name"] for member in self.call(0, "cluster/member/list")["members"]}

    def leader(self):
        return self.members()[self.call(0, "maintenance/status")["leader"]]


def put_in_turn(demo, key, number, asked):
    """Passes over a closed port and a learner, as clientv3 does. Records the member that got the call in `asked`."""
    for n in range(number, number + 3):
        asked[number] = n % 3
        try:
            return demo.call(n % 3, "kv/put", key=key, value="v")["header"]
        except urllib.error.HTTPError as error:
            if json.load(error)["code"] != REFUSED_BY_LEARNER:
                raise
        except urllib.error.URLError as error:
            if not isinstance(error.reason, ConnectionRefusedError):
                raise
    raise Failure("no member has taken the call")


@contextlib.contextmanager
def played(demo, tab, label, name):
    asked = {}
    ledger = Ledger(lambda number: put_in_turn(demo, f"/own/{name}/{number}", number, asked))
    with ledger.writing(at_once=200):
        tab.button(label).click()
        tab.sees(f"{label}. Watch")
        yield
        tab.sees("Nothing is lost.", f"/demo/{name}/")
    shown = tuple(tab.fact(fact).inner_text() for fact in ("Acknowledged writes", "Failed requests", "Slowest request"))
    assert demo.read(r"writes: (\S+)\. Failed requests: (\S+)\. Slowest request: (\S+ ms)").groups() == shown
    acknowledged, failed, slowest = (int(re.sub(r"\D", "", text)) for text in shown)

    calls = ledger.acknowledged + ledger.failed
    slowest_at = [max((call.ended - call.begun) * 1000 for call in calls if asked[call.number] == n) for n in range(3)]
    own_slowest = max(slowest_at)
    print(f"{name}: the demo has {shown}; the test has {len(calls)} calls, {len(ledger.failed)} failed, the slowest {own_slowest:.0f} ms")
    for n in range(3):
        # The demo numbers its calls, and a failed one may have been applied.
        stored = demo.keys(f"/demo/{name}", n)
        assert int(max(stored).rpartition("/")[2]) + 1 == acknowledged + failed
        assert len(stored) >= acknowledged > 0, "the demo has counted a write that is not there"
        assert not ledger.lost(int(key.rpartition("/")[2]) for key in demo.keys(f"/own/{name}", n))

    # Only this test's client connects for each call, and so waits at a restarted member that listens before it serves.
    met_by_both = own_slowest if name.endswith("pause") else min(slowest_at)
    assert met_by_both - TOLERANCE_MS < slowest < own_slowest + TOLERANCE_MS, "the slowest calls differ"
    assert abs(failed - len(ledger.failed)) <= OPEN_CALLS_MAX, "the failed calls differ"


def states():
    """Returns the state of each living process of the user in the case's network namespace."""
    found = []
    for path in Path("/proc").glob("[0-9]*/status"):
        with contextlib.suppress(OSError):
            if (path.parent / "ns/net").samefile("/proc/thread-self/ns/net"):
                found += re.findall(rf"(?s)State:\t([^Z]).*Uid:\t{NOBODY}\t", path.read_text())
    return found


def ends(demo, end, keeps_files=False):
    """A paused member ends by no signal but SIGKILL."""
    demo.type("pause\n")
    until("a paused process", lambda: "T" in states())
    end(demo)
    assert demo.process.wait(PATIENCE) == (-signal.SIGKILL if keeps_files else 0)
    until("no process is left", lambda: not states())
    assert demo.dir.exists() == keeps_files


@pytest.fixture
def home(host, programs):
    """A folder that the user can reach, with a space in its name."""
    path = Path(host.cleanup.enter_context(tempfile.TemporaryDirectory(suffix=" ")))
    shutil.copy(programs / "bin/quorate", path)
    os.chown(path, NOBODY, NOBODY)
    return path


@pytest.fixture
def demo(home):
    started = Demo(home)
    yield started
    started.process.kill()
    until("no process is left", lambda: not states())


def test_actions(host, demo):
    """Each action of the demo reports what a second client sees. It reports a lost write, and leaves no member when killed."""
    tab = Tab(host.cleanup.enter_context(chromium()), demo, reads_responses=False)
    tab.open()
    tab.audit("Break something", "3 of 3 members answer")
    leader, members, shop = demo.leader(), demo.members(), demo.keys("/shop")
    with played(demo, tab, "Kill the leader", "1-kill"):
        tab.sees(f"Killed the leader {leader}", "2 of 3 members answer")
    assert demo.leader() != leader, "the leader is the same"
    with played(demo, tab, "Pause a member", "2-pause"):
        expect(tab.button("Lose a host")).to_be_disabled()
        until("a paused process", lambda: "T" in states())
        # A second tab may still offer the button. If this action ran, the next would not be the third, and the members would differ.
        assert tab.page.evaluate("fetch('demo', {method: 'POST', body: new URLSearchParams({position: 3})}).then(reply => reply.ok)"), "no reply"
    with played(demo, tab, "Corrupt a disk", "3-damage"):
        tab.sees("repaired itself", "has repaired corrupted data")
    assert [b"garbage!" in file.read_bytes() for file in demo.dir.glob("m*/member/snap/damaged/db")] == [True]
    assert demo.members() == members
    with played(demo, tab, "Lose a host", "4-lose"):
        tab.sees("by m4")
    assert [name for number, name in demo.members().items() if number not in members] == ["m4"]
    with played(demo, tab, "Delete a prefix by mistake", "5-delete"):
        until("the folder is gone", lambda: not demo.keys("/shop"))
        tab.sees("The keys stay deleted for")
        keys = tab.context.new_page()
        keys.goto(f"{demo.url}keys?prefix=/")
        expect(keys.locator("#tree summary", has_text="demo/")).to_be_visible()
        expect(keys.locator("#tree summary", has_text="shop/")).to_have_count(0)
        demo.call(0, "kv/put", key=min(shop), value="newer")
        demo.call(0, "kv/put", key=max(shop), value="brief")
        demo.call(0, "kv/deleterange", key=max(shop))
        del shop[max(shop)]
        expect(keys.locator("#tree summary", has_text="shop/")).to_contain_text(str(len(shop)))
        keys.close()
        tab.sees("The undo has kept your later changes to 2 keys")
    assert demo.keys("/shop") == shop | {min(shop): encoded("newer")}, "the folder is not back"
    tab.audit("3 of 3 members answer")
    tab.page.screenshot(path=host.directory / "demo.png")

    def has_followed():
        output = host.directory / "restored.db"
        output.unlink(missing_ok=True)
        host.run("quorate", "backup", "restore", f"--from={demo.dir}/backup", f"--output={output}")
        return b"/demo/4-lose/" in output.read_bytes()
    # If the lost host was the writer, another takes over within a minute.
    until("the backup has followed", has_followed, seconds=60)
    listing = subprocess.check_output(["quorate", "backup", "list", f"--from={demo.dir}/backup", "-w=json"], timeout=PATIENCE)
    # A takeover leaves a real gap. The start of three writers must leave none.
    lengths = [datetime.fromisoformat(gap["until"]) - datetime.fromisoformat(gap["from"]) for gap in json.loads(listing)["gaps"]]
    assert all(length.total_seconds() > 1 for length in lengths), f"the backup has an empty gap: {listing}"

    demo.type("nonsense\ndelete\n")
    demo.read("Type one of these words")
    demo.call(0, "kv/deleterange", key=min(until("a write", lambda: demo.keys("/demo/6-delete"))))
    demo.read(r"This went wrong: m\d lacks 1 of")
    tab.sees("This went wrong:", "lacks 1 of")
    assert tab.all_faults() == []

    # The member that has repaired itself is another program in the same process.
    demo.type("damage\n")
    demo.read("Nothing is lost")
    ends(demo, lambda demo: demo.process.kill(), keeps_files=True)


def test_start(host, demo):
    """The backup has one chain before the console opens, so the first survey finds nothing."""
    listing = subprocess.check_output(["quorate", "backup", "list", f"--from={demo.dir}/backup", "-w=json"], timeout=PATIENCE)
    assert [chain["state"] for chain in json.loads(listing)["chains"]] == ["restorable"]
    tab = Tab(host.cleanup.enter_context(chromium()), demo)
    tab.open()
    expect(tab.main.get_by_text("the backup of this cluster is current")).to_be_attached()
    assert not any(re.search("backup-(forked|missing)", body) for body in tab.bodies)


def test_pause(host, demo):
    """The revision rises while a member is paused, and the overview stops saying that all is well."""
    tab = Tab(host.cleanup.enter_context(chromium()), demo, reads_responses=False)
    tab.open()
    tab.sees("3 of 3 members answer")
    demo.type("pause\n")
    until("a paused process", lambda: "T" in states())
    revisions, verdicts = set(), set()
    while "T" in states():
        revisions.add(tab.fact("Revision").inner_text())
        verdicts.add(tab.main.get_by_role("heading", level=1).inner_text())
    assert len(revisions) >= 3 and verdicts - {"All is well"}, (revisions, verdicts)


def test_delete_with_a_lease(demo):
    """The demo gives the undo's own reason for a key that does not return."""
    lease = subprocess.check_output(["etcdctl", f"--endpoints={demo.endpoints[0]}", "lease", "grant", "3600"], text=True).split()[1]
    subprocess.check_call(["etcdctl", f"--endpoints={demo.endpoints[0]}", "put", "/shop/lock", "held", f"--lease={lease}"])
    demo.type("delete\n")
    assert "Leave out 1 key, with a lease" in demo.read(r"(This went wrong|Nothing is lost).*\n")[0]
    assert len(demo.keys("/shop")) == 18


@pytest.mark.parametrize("text", ["\x03", "\x04", "quit\n", None], ids=["ctrl_c", "ctrl_d", "quit", "hangup"])
def test_end(demo, text):
    """The demo leaves neither a member nor a file when it ends."""
    ends(demo, lambda demo: demo.type(text) if text else os.close(demo.master))


def test_plain_console(host, demo):
    """Another console on the demo's members has none of its actions."""
    plain = Console(host.directory, ["--write", f"--endpoints={demo.endpoints[0]}"])
    assert plain.request("demo", {"position": 0})[0] == 404
    assert plain.request("demo.part")[0] == 404


def test_with_users(host, demo):
    """The demo explains that it cannot log in after somebody has enabled authentication."""
    for command in ("user add root:x", "auth enable"):
        host.run("etcdctl", f"--endpoints={demo.endpoints[0]}", *command.split())
    demo.type("kill\n")
    demo.read("cannot log in.*auth disable")
    demo.type("quit\n")
    assert demo.process.wait(PATIENCE) == 1


def test_full_disk(host):
    """The demo says that the disk is full."""
    disk = host.directory / "disk"
    host.run("mount", "--mkdir", "-t", "tmpfs", "-o", "size=32k", "none", disk)
    done = host.run("quorate", "demo", env={"TMPDIR": disk}, check=False)
    assert done.returncode == 1
    assert "the disk is full" in done.stdout


def test_hint(home):
    """Without arguments on a terminal, `quorate` points to the demo and the help."""
    bare = Terminal(home)
    bare.read(r'^Starting a member.*"quorate demo".*"quorate help"')
    bare.process.wait(PATIENCE)
