"""Client libraries that rely on the framing or the size of responses.

A driver in tests/conformance/watchers takes a host, a port, a prefix and a start revision. It prints a line for each event, with the
revision, the key, and the sizes of the value and the previous value. The group `control` shows that Go etcd passes the same scenario.
"""

import base64
import contextlib
import json
import signal
import subprocess
import urllib.request

import kit
import pytest
from harness import tool

from . import CONFORMANCE
from .test_clients import SERVERS

DRIVERS = CONFORMANCE / "watchers"
PREFIX = "/watched/"


def driver(library, members):
    """Returns the command line up to the port."""
    commands = {
        "etcd3gw": [tool("watchers/bin/python"), DRIVERS / "with_etcd3gw.py"],
        "aetcd": [tool("watchers/bin/python"), DRIVERS / "with_aetcd.py"],
        "eetcd": ["env", f"ERL_LIBS={tool('eetcd')}", "escript", DRIVERS / "with_eetcd.escript"],
        "npm-etcd3": ["env", f"NODE_PATH={tool('npm-etcd3/node_modules')}", tool("node/bin/node"), DRIVERS / "with_etcd3.cjs"],
    }
    return [*commands[library], *members.addresses[0].split(":")]


def encoded(**fields):
    return {name: base64.b64encode(text.encode()).decode() for name, text in fields.items()}


class Writer:
    """Writes below the prefix, and keeps the lines that a driver must print."""

    def __init__(self, url):
        self.url = url
        self.sizes = {}
        self.lines = []
        self.revision = 0

    def call(self, method, request):
        with urllib.request.urlopen(f"{self.url}/v3/kv/{method}", json.dumps(request).encode(), kit.PATIENCE) as response:
            self.revision = int(json.load(response)["header"]["revision"])

    def put(self, name, count, size, per_revision=1):
        keys = [f"{PREFIX}{name}{number}" for number in range(count)]
        for first in range(0, count, per_revision):
            batch = keys[first:first + per_revision]
            self.call("txn", {"success": [{"request_put": encoded(key=key, value="v" * size)} for key in batch]})
            self.lines += [f"{self.revision} {key} {size} {self.sizes.get(key, 0)}" for key in batch]
        self.sizes |= dict.fromkeys(keys, size)

    def delete_all(self):
        self.call("deleterange", encoded(key=PREFIX, range_end=PREFIX[:-1] + "0"))
        self.lines += [f"{self.revision} {key} 0 {size}" for key, size in sorted(self.sizes.items())]
        self.sizes.clear()


@pytest.mark.parametrize("library", ["etcd3gw", "eetcd", "aetcd", "npm-etcd3"])
@pytest.mark.parametrize("server", SERVERS)
@pytest.mark.usefixtures("small_socket_buffers")
def test_watcher(host, programs, server, library):
    """`etcd3gw`, `eetcd`, `aetcd` and npm's `etcd3` get every event when they resume, read late, or see large values and deletions.

    The last two refuse a message above 4 MiB. So the history and the deletion are smaller, and the paused client misses fewer than
    128 revisions, beyond which Go etcd would send them in one response.
    """
    members = host.members(programs.server(server))
    writer = Writer(members.urls[0])
    writer.put("earlier", 1, 10)
    writer.lines.clear()
    start = writer.revision + 1
    writer.put("history", 300, 2000, per_revision=3)

    output = host.directory / "events.log"
    with output.open("w") as file:
        client = subprocess.Popen([*driver(library, members), PREFIX, str(start)], stdin=subprocess.DEVNULL, stdout=file)

    def expect_events(stage):
        with contextlib.suppress(kit.Failure):
            kit.until(stage, lambda: output.read_text().endswith(writer.lines[-1] + "\n") or client.poll() is not None)
        assert output.read_text().splitlines() == writer.lines, stage

    expect_events("the resumed watch")

    writer.put("medium", 10, 5000)
    writer.put("large", 6, 1_000_000)
    expect_events("large values")

    # The first puts fill the buffers. The last ones are small, but their previous values have 9 MB together.
    client.send_signal(signal.SIGSTOP)
    writer.put("filler", 3, 1_000_000)
    writer.put("medium", 40, 5000)
    writer.put("large", 6, 10)
    writer.put("filler", 3, 10)
    client.send_signal(signal.SIGCONT)
    expect_events("the late reader")

    writer.put("bulk", 2000, 1000, per_revision=100)
    writer.delete_all()
    writer.put("last", 1, 10)
    expect_events("the large deletion")


@pytest.mark.parametrize("server", SERVERS)
def test_eetcd_election(host, programs, server):
    """`eetcd` learns that it has won an election."""
    host.run(*driver("eetcd", host.members(programs.server(server))))
