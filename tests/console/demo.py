"""demo.py SERVER DIRECTORY: plays `quorate demo` on a terminal and in a browser, and checks its reports with a client of its own."""

import base64
import contextlib
import itertools
import json
import os
import pty
import re
import select
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from pathlib import Path

from accessibility import audit
from browser import Console, Tab, chromium, require, require_equal
from kit import PATIENCE, until
from playwright.sync_api import expect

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
            require(select.select([self.master], [], [], PATIENCE)[0], f"no {pattern!r} in: {self.unread}")
            self.unread += os.read(self.master, 4096).decode()
            require("Error: " not in self.unread, self.unread)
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
        body = json.dumps({name: base64.b64encode(value.encode()).decode() for name, value in fields.items()})
        with urllib.request.urlopen(f"{self.endpoints[n]}/v3/{path}", body.encode(), timeout=10) as response:
            return json.load(response)

    def keys(self, folder, n=0):
        found = self.call(n, "kv/range", key=f"{folder}/", range_end=f"{folder}0").get("kvs", [])
        return {base64.b64decode(row["key"]).decode(): row["value"] for row in found}

    def members(self):
        return {member["ID"]: member["name"] for member in self.call(0, "cluster/member/list")["members"]}

    def leader(self):
        return self.members()[self.call(0, "maintenance/status")["leader"]]


@contextlib.contextmanager
def own_client(demo, folder):
    """Writes to the members in turn, and passes over a closed port and a learner, as clientv3 does. Yields the calls: key, milliseconds, success, member."""
    calls, ended = [], threading.Event()

    def put(number):
        key, begun, has_succeeded = f"{folder}/{number}", time.monotonic(), False
        for n in range(number, number + 3):
            try:
                has_succeeded = "header" in demo.call(n % 3, "kv/put", key=key, value="v")
            except urllib.error.HTTPError as error:
                if json.load(error)["code"] == REFUSED_BY_LEARNER:
                    continue
            except OSError as error:
                if isinstance(getattr(error, "reason", None), ConnectionRefusedError):
                    continue
            break
        calls.append((key, (time.monotonic() - begun) * 1000, has_succeeded, n % 3))

    def write():
        with ThreadPoolExecutor(200) as pool:
            for number in itertools.takewhile(lambda _: not ended.wait(0.02), itertools.count()):
                pool.submit(put, number)
    writer = threading.Thread(target=write)
    writer.start()
    try:
        yield calls
    finally:
        ended.set()
        writer.join()


@contextlib.contextmanager
def played(demo, tab, label, name):
    with own_client(demo, f"/own/{name}") as calls:
        tab.button(label).click()
        tab.sees(f"{label}. Watch")
        yield
        tab.sees("Nothing is lost.", f"/demo/{name}/")
    shown = tuple(tab.fact(fact).inner_text() for fact in ("Acknowledged writes", "Failed calls", "Slowest call"))
    require_equal(demo.read(r"writes: (\S+)\. Failed calls: (\S+)\. Slowest call: (\S+ ms)").groups(), shown)
    acknowledged, failed, slowest = (int(re.sub(r"\D", "", text)) for text in shown)
    own_failed, own_slowest = sum(not call[2] for call in calls), max(call[1] for call in calls)
    print(f"{name}: the demo has {shown}; the test has {len(calls)} calls, {own_failed} failed, the slowest {own_slowest:.0f} ms")
    for n in range(3):
        # The demo numbers its calls, and a failed one may have been applied.
        stored = demo.keys(f"/demo/{name}", n)
        require_equal(int(max(stored).rpartition("/")[2]) + 1, acknowledged + failed)
        require(len(stored) >= acknowledged > 0, "the demo has counted a write that is not there")
        require({call[0] for call in calls if call[2]} <= set(demo.keys(f"/own/{name}", n)), "a write is lost")
    # Only this test's client connects for each call, and so waits at a restarted member that listens before it serves.
    met_by_both = own_slowest if name.endswith("pause") else min(max(call[1] for call in calls if call[3] == n) for n in range(3))
    require(met_by_both - TOLERANCE_MS < slowest < own_slowest + TOLERANCE_MS, "the slowest calls differ")
    require(abs(failed - own_failed) <= OPEN_CALLS_MAX, "the failed calls differ")


def actions(demo, tab, directory):
    tab.open()
    audit(tab, "Break something", "3 of 3 members answer")
    leader, members, shop = demo.leader(), demo.members(), demo.keys("/shop")
    with played(demo, tab, "Kill the leader", "1-kill"):
        tab.sees(f"Killed the leader {leader}", "2 of 3 members answer")
    require(demo.leader() != leader, "the leader is the same")
    with played(demo, tab, "Pause a member", "2-pause"):
        expect(tab.button("Lose a host")).to_be_disabled()
        until("a paused process", lambda: "T" in states())
        # A second tab may still offer the button. If this action ran, the next would not be the third, and the members would differ.
        require(tab.page.evaluate("fetch('demo', {method: 'POST', body: new URLSearchParams({position: 3})}).then(reply => reply.ok)"), "no reply")
    with played(demo, tab, "Damage a disk", "3-damage"):
        tab.sees("repaired itself")
    require_equal([b"garbage!" in file.read_bytes() for file in demo.dir.glob("m*/member/snap/damaged/db")], [True])
    require_equal(demo.members(), members)
    with played(demo, tab, "Lose a host", "4-lose"):
        tab.sees("by m4")
    require_equal([name for number, name in demo.members().items() if number not in members], ["m4"])
    with played(demo, tab, "Delete a folder by mistake", "5-delete"):
        until("the folder is gone", lambda: not demo.keys("/shop"))
        tab.sees("It stays away for")
    require(shop and demo.keys("/shop") == shop, "the folder is not back")
    audit(tab, "3 of 3 members answer")
    tab.page.screenshot(path=directory / "demo.png")

    def has_followed():
        output = directory / "restored.db"
        output.unlink(missing_ok=True)
        restore = ["quorate", "backup", "restore", f"--from={demo.dir}/backup", f"--output={output}"]
        subprocess.run(restore, check=True, stdout=subprocess.DEVNULL, timeout=PATIENCE)
        return b"/demo/4-lose/" in output.read_bytes()
    # If the lost host was the writer, another takes over within a minute.
    until("the backup has followed", has_followed, seconds=60)
    listing = subprocess.check_output(["quorate", "backup", "list", f"--from={demo.dir}/backup", "-w=json"], timeout=PATIENCE)
    # A takeover leaves a real gap. The start of three writers must leave none.
    lengths = [datetime.fromisoformat(gap["until"]) - datetime.fromisoformat(gap["from"]) for gap in json.loads(listing)["gaps"]]
    require(all(length.total_seconds() > 1 for length in lengths), f"the backup has an empty gap: {listing}")

    demo.type("nonsense\ndelete\n")
    demo.read("Type one of these words")
    demo.call(0, "kv/deleterange", key=min(until("a write", lambda: demo.keys("/demo/6-delete"))))
    demo.read(r"This went wrong: m\d lacks 1 of")
    tab.sees("This went wrong:", "lacks 1 of")
    tab.require_no_faults()


def states():
    """Returns the state of each living process of the user. The test has its own process namespace."""
    found = []
    for path in Path("/proc").glob("[0-9]*/status"):
        with contextlib.suppress(OSError):
            found += re.findall(rf"(?s)State:\t([^Z]).*Uid:\t{NOBODY}\t", path.read_text())
    return found


def ends(demo, end, keeps_files=False):
    """A paused member ends by no signal but SIGKILL."""
    demo.type("pause\n")
    until("a paused process", lambda: "T" in states())
    end(demo)
    require_equal(demo.process.wait(PATIENCE), -signal.SIGKILL if keeps_files else 0)
    until("no process is left", lambda: not states())
    require_equal(demo.dir.exists(), keeps_files)


def troubles(home):
    demo = Demo(home)
    for command in ("user add root:x", "auth enable"):
        subprocess.run(["etcdctl", f"--endpoints={demo.endpoints[0]}", *command.split()], check=True, capture_output=True, timeout=PATIENCE)
    demo.type("kill\n")
    demo.read("cannot log in.*auth disable")
    demo.type("quit\n")
    require_equal(demo.process.wait(PATIENCE), 1)
    script = 'mount -t tmpfs -o size=32k none "$0" && TMPDIR=$0 quorate demo'
    done = subprocess.run(["unshare", "--mount", "sh", "-c", script, home], check=False, capture_output=True, text=True, timeout=PATIENCE)
    require(done.returncode == 1 and "the disk is full" in done.stderr, done)


def main():
    directory = Path(sys.argv[2])
    with tempfile.TemporaryDirectory(suffix=" ") as name:
        home = Path(name)
        shutil.copy(shutil.which("quorate"), home)
        os.chown(home, NOBODY, NOBODY)
        bare = Terminal(home)
        bare.read(r'^Starting a member.*"quorate demo".*"quorate help"')
        bare.process.wait(PATIENCE)

        demo = Demo(home)
        with chromium() as browser:
            actions(demo, Tab(browser, demo, reads_responses=False), directory)
        with contextlib.closing(Console(directory, ["--write", f"--endpoints={demo.endpoints[0]}"])) as plain:
            require_equal([plain.request("demo", {"position": 0})[0], plain.request("demo.part")[0]], [404, 404])
        # The member that has repaired itself is another program in the same process.
        demo.type("damage\n")
        demo.read("Nothing is lost")
        ends(demo, lambda demo: demo.process.kill(), keeps_files=True)
        ends(Demo(home), lambda demo: demo.type("\x03"))
        ends(Demo(home), lambda demo: os.close(demo.master))
        ends(Demo(home), lambda demo: demo.type("quit\n"))
        ends(Demo(home), lambda demo: demo.type("\x04"))
        troubles(home)
    print("5 actions, 5 ends, 2 troubles")


main()
