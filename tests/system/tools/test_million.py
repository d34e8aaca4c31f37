"""The tools for keys on a large database, for bench/README.md. They need an idle machine."""

import http.client
import json
import multiprocessing
import os
import subprocess
import time

import pytest
from kit.keys import fill, post

pytestmark = pytest.mark.measurement


def probe(address, ends, worst):
    """Notes the slowest of the reads that it makes one after another."""
    connection = http.client.HTTPConnection(address)
    while not ends.is_set():
        begun = time.monotonic()
        post(connection, "kv/range", {"key": "YQ=="})
        worst.value = max(worst.value, time.monotonic() - begun)
        time.sleep(0.001)


def measure(address, *command):
    """Returns the command's JSON, after it has printed the command's time and memory, and the worst latency beside it."""
    ends, worst = multiprocessing.Event(), multiprocessing.Value("d", 0)
    prober = multiprocessing.Process(target=probe, args=(address, ends, worst))
    prober.start()
    time.sleep(0.3)
    worst.value, begun = 0, time.monotonic()
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        output = process.stdout.read()
        _, status, resources = os.wait4(process.pid, 0)
    seconds = time.monotonic() - begun
    ends.set()
    prober.join()
    assert status == 0, f"{command} has failed"
    print(f"{' '.join(command):44} {seconds:6.2f} s {resources.ru_maxrss / 1000:5.0f} MB; slowest other read {worst.value * 1000:5.1f} ms", flush=True)
    return json.loads(output or "null")


def listed_sums(prefix):
    """Returns the keys and bytes of a full listing by etcdctl, whose output has each key and value on a line."""
    command = ["etcdctl", "get", prefix, "--prefix", "--command-timeout=5m"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        lengths = [len(line) - 1 for line in process.stdout]
    return len(lengths) // 2, sum(lengths)


def test_ls_and_usage(host, programs, server):
    """Measures `quorate ls` and `quorate usage` on up to three million keys. The sums equal those of a full listing."""
    address = host.members(programs.server(server), "--flag=--quota-backend-bytes=8000000000").addresses[0]
    for numbers in (range(100_000), range(100_000, 1_000_000)):
        fill(address, "/nested/", numbers)
        print(f"== {numbers.stop} keys")
        measure(address, "sleep", "2")
        total = measure(address, "quorate", "usage", "/nested/", "-wjson")["total"]
        assert total["keys"] == numbers.stop
        measure(address, "quorate", "usage", "/nested/", "-wjson", "--live-only")
        measure(address, "quorate", "ls", "/nested/", "-wjson")
    assert (total["keys"], total["live_bytes"]) == listed_sums("/nested/")
    for prefix in ("/flat/", "/wide/"):
        fill(address, prefix, range(1_000_000))
        print(f"== a million more in {prefix}")
        measure(address, "quorate", "ls", prefix, "-wjson")
        measure(address, "quorate", "usage", prefix, "-wjson")
