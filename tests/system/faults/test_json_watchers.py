"""Watchers of the JSON gateway on a member with little memory. Each message is one chunk, but the member must not hold it whole."""

import http.client
import json
import re
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from kit.cluster import Cluster
from kit.keys import encoded, post

from .test_memory import FRONT_THREADS, limit_memory

pytestmark = pytest.mark.quiet

MEBIBYTES = 256
PREFIX = {"key": encoded("/k/"), "range_end": encoded("/k0")}


@pytest.fixture(params=FRONT_THREADS)
def member(request, host, programs):
    limit_memory(host, MEBIBYTES)
    cluster = Cluster(programs.server("ours"), host.directory / "cluster", 1)
    host.cleanup.callback(cluster.close)
    cluster.start(1, f"quorate-front-threads={FRONT_THREADS[request.param]}")
    return cluster["m1"]


def call(member, path, request):
    post(http.client.HTTPConnection(member.host, 2379, timeout=60), path, request)


def next_result(stream):
    return json.loads(stream.read(int(stream.readline(), 16) + 2))["result"]


def watch(member, request):
    """Returns the chunks after `created`, as a file. The small buffer keeps the kernel from reading in a frozen client's place."""
    with socket.socket() as connection:
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 64 << 10)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1400)
        connection.settimeout(60)
        connection.connect((member.host, 2379))
        body = json.dumps({"create_request": request})
        connection.sendall(f"POST /v3/watch HTTP/1.1\r\nHost: a\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
        stream = connection.makefile("rb")

    while stream.readline().strip():
        pass
    assert next_result(stream)["created"]
    return stream


def check_beside(member, trouble):
    """While `trouble` runs and for 3 s after it, a healthy watcher gets each event within a second, and the memory holds."""
    healthy = watch(member, {"key": encoded("other")})
    status = Path(f"/proc/{member.pid()}/status")
    waits, sizes = [], []
    with ThreadPoolExecutor() as pool:
        done = pool.submit(lambda: (trouble(), time.sleep(3)))
        while not done.done():
            call(member, "kv/put", {"key": encoded("other")})
            began = time.monotonic()
            assert next_result(healthy)["events"]
            waits.append(time.monotonic() - began)
            sizes.append(int(re.search(r"RssAnon:\s*(\d+)", status.read_text())[1]) >> 10)
            time.sleep(0.02)
        done.result()

    print(f"the longest wait was {max(waits):.2f} s, and the peak {max(sizes)} MiB")
    assert max(waits) < 1
    assert max(sizes) < MEBIBYTES


def test_frozen(member):
    """300 frozen JSON watchers of large values delay no other watcher, and fit into the memory."""
    frozen = [watch(member, PREFIX) for _ in range(300)]
    put = {"key": encoded("/k/large"), "value": encoded("v" * 1_000_000)}
    check_beside(member, lambda: [call(member, "kv/put", put) for _ in range(5)])

    for stream in frozen[:10]:
        assert next_result(stream)["events"][0]["kv"]["value"] == put["value"]


def test_deleted_prefix(member):
    """A JSON watcher gets a deletion of 80 MB as one chunk, beside 40 frozen ones and within the memory."""
    value = encoded("v" * 2000)
    for first in range(0, 40_000, 100):
        puts = [{"request_put": {"key": encoded(f"/k/{first + n:08}"), "value": value}} for n in range(100)]
        call(member, "kv/txn", {"success": puts})
    reader, *_frozen = [watch(member, PREFIX | {"prev_kv": True}) for _ in range(41)]
    chunks = []

    def delete():
        call(member, "kv/deleterange", PREFIX)
        chunks.append(reader.read(int(reader.readline(), 16)))

    check_beside(member, delete)
    assert sum(event["prev_kv"]["value"] == value for event in json.loads(chunks[0])["result"]["events"]) == 40_000
