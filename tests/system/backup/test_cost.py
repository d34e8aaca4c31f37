"""Measures `quorate backup` beside one member under `bench`, for docs/performance.md. `pytest -s` shows the figures."""

import os
import re
import shutil
import statistics
import subprocess
import time
from pathlib import Path

import pytest
from kit import until

from .commands import Backup, metric
from .load import ADDRESS, Bench

pytestmark = [pytest.mark.measurement, pytest.mark.timeout(5400)]

SECONDS = 40
PAIRS = 5
FILLER_MB = 4500


@pytest.fixture
def backup(host):
    return Backup(host, host.directory / "store")


def cpu_seconds(pid):
    return sum(map(int, Path(f"/proc/{pid}/stat").read_text().split()[13:15])) / os.sysconf("SC_CLK_TCK")


def load(host, seconds=SECONDS):
    return Bench(shutil.which("etcd"), host.directory, "kubernetes", "--nodes", 5000, "--seconds", seconds)


def start_writer(backup, bench):
    shutil.rmtree(backup.url, ignore_errors=True)
    flags = ["--data-dir", bench.data, "--endpoints", ADDRESS, "--recipient", backup.recipient, "--work-dir", backup.host.directory]
    backup.start_writer(0, *flags, "--keep-trying")


def watch(backup, seconds):
    """Prints the cost of the base, and then that of the log."""
    pid, begun = backup.writers[0].pid, time.monotonic()
    until("the base is stored", lambda: metric("last_shipped_age_seconds") < 10, 3600)
    print(f"base: {time.monotonic() - begun:.0f} s, {cpu_seconds(pid):.1f} CPU s")
    begun, cpu, stored, ages = time.monotonic(), cpu_seconds(pid), metric("stored_bytes_total"), []
    while time.monotonic() < begun + seconds:
        ages.append(metric("last_shipped_age_seconds"))
        time.sleep(0.5)
    length, peak = time.monotonic() - begun, re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[1]
    cores, hourly = (cpu_seconds(pid) - cpu) / length, (metric("stored_bytes_total") - stored) / length * 3600
    print(f"log: {cores:.3f} cores, at most {max(ages):.1f} s behind, {hourly / 1e6:.0f} MB an hour; peak {int(peak) * 1024 / 1e6:.0f} MB")


def percentiles(bench):
    found = {name: float(ms) for name, ms in re.findall(r"(lease update|get) p99 ms +(\S+)", bench.report())}
    print(f"99th percentiles in ms: {found}", flush=True)
    return found


def steady(host, backup, has_writer):
    bench = load(host)
    if not has_writer:
        return percentiles(bench)

    start_writer(backup, bench)
    bench.prepared()
    watch(backup, SECONDS - 10)
    found = percentiles(bench)
    backup.kill_writer(0)
    return found


def test_latency(host, backup):
    """Measures the latency under the load of 5,000 nodes, with and without a writer that has stored its base."""
    pairs = [{has_writer: steady(host, backup, has_writer) for has_writer in (number % 2 == 0, number % 2 == 1)} for number in range(PAIRS)]
    for name in pairs[0][True]:
        ratios = sorted(pair[True][name] / pair[False][name] for pair in pairs)
        print(f"{name}, with a writer and without: {statistics.median(ratios):.2f} times ({ratios[0]:.2f} to {ratios[-1]:.2f})")


def test_base(host, backup):
    """Measures the latency beside a writer that begins under load."""
    bench = load(host).prepared()
    start_writer(backup, bench)
    percentiles(bench)


def test_large(host, backup):
    """Measures the writer's cost when random values have made the database ten times as large."""
    bench = load(host, 900).prepared()
    for number in range(FILLER_MB):
        put = ["etcdctl", "--endpoints", ADDRESS, "put", f"filler/{number}"]
        subprocess.run(put, input=os.urandom(1_000_000), stdout=subprocess.DEVNULL, check=True)
    start_writer(backup, bench)
    watch(backup, SECONDS / 2)


def test_restore(host, programs, backup):
    """Measures the speed of a restore of small puts."""
    bench = Bench(programs.server("ours"), host.directory, "--loads", "put-100-1000", "--pairs", 1, "--seconds", 15)
    start_writer(backup, bench)
    bench.report()
    begun = time.monotonic()
    report = backup.restore("db")
    entries, length = int(re.search(r"Entries replayed: (\d+)", report)[1]), time.monotonic() - begun
    print(f"{entries} entries in {length:.1f} s, with the base and the checksum: {entries / length:.0f} a second")
