"""Measures `quorate backup` beside one member under `bench`, for docs/performance.md.

    measure.py DIRECTORY STEP...

    latency  pairs of runs under the load of 5,000 nodes, with and without a writer that has stored its base before
    base     the latency with a writer that begins under load
    large    the writer's cost when random values have made the database ten times as large
    restore  the speed of a restore of small puts

The PATH must have bench, etcd, etcdctl and quorate of a release build.
"""

import os
import re
import shutil
import statistics
import subprocess
import sys
import time
import urllib.request
from pathlib import Path

from kit import until
from load import ADDRESS, Bench

METRICS = "127.0.0.1:21399"
SECONDS = 40
PAIRS = 5
FILLER_MB = 4500

dir, steps = Path(sys.argv[1]), sys.argv[2:]
store, key, server = dir / "store", dir / "key", shutil.which("etcd")


def metric(name):
    try:
        with urllib.request.urlopen(f"http://{METRICS}/metrics") as page:
            return float(re.search(rf"^quorate_backup_{name} (\S+)", page.read().decode(), re.MULTILINE)[1])
    except OSError:
        return float("nan")


def cpu_seconds(pid):
    return sum(map(int, Path(f"/proc/{pid}/stat").read_text().split()[13:15])) / os.sysconf("SC_CLK_TCK")


def load(seconds=SECONDS):
    return Bench(server, dir, "kubernetes", "--nodes", 5000, "--seconds", seconds)


def start_writer(bench):
    shutil.rmtree(store, ignore_errors=True)
    flags = ["--data-dir", bench.data, "--endpoints", ADDRESS, "--to", store, "--recipient", recipient, "--work-dir", dir]
    command = ["quorate", "backup", "run", *flags, "--listen-metrics", METRICS, "--keep-trying"]
    writers.append(subprocess.Popen(command, stderr=subprocess.DEVNULL))


def stop_writers():
    while writers:
        writers.pop().kill()


def watch(seconds):
    """Prints the cost of the base, and then that of the log."""
    pid, begun = writers[-1].pid, time.monotonic()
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


def steady(has_writer):
    bench = load()
    if has_writer:
        start_writer(bench)
        bench.prepared()
        watch(SECONDS - 10)
    found = percentiles(bench)
    stop_writers()
    return found


def latency():
    pairs = [{has_writer: steady(has_writer) for has_writer in (number % 2 == 0, number % 2 == 1)} for number in range(PAIRS)]
    for name in pairs[0][True]:
        ratios = sorted(pair[True][name] / pair[False][name] for pair in pairs)
        print(f"{name}, with a writer and without: {statistics.median(ratios):.2f} times ({ratios[0]:.2f} to {ratios[-1]:.2f})")


def base():
    bench = load().prepared()
    start_writer(bench)
    percentiles(bench)


def large():
    bench = load(900).prepared()
    for number in range(FILLER_MB):
        put = ["etcdctl", "--endpoints", ADDRESS, "put", f"filler/{number}"]
        subprocess.run(put, input=os.urandom(1_000_000), stdout=subprocess.DEVNULL, check=True)
    start_writer(bench)
    watch(SECONDS / 2)
    bench.stop()


def restore():
    bench = Bench(server, dir, "--loads", "put-100-1000", "--pairs", 1, "--seconds", 15)
    start_writer(bench)
    bench.report()
    begun = time.monotonic()
    report = subprocess.check_output(["quorate", "backup", "restore", "--from", store, "--identity", key, "--output", dir / "db"], text=True)
    entries, length = int(re.search(r"Entries replayed: (\d+)", report)[1]), time.monotonic() - begun
    print(f"{entries} entries in {length:.1f} s, with the base and the checksum: {entries / length:.0f} a second")


dir.mkdir(parents=True)
recipient, writers = subprocess.check_output(["quorate", "backup", "keygen", "--output", key], text=True).strip(), []
for step in steps:
    print(f"== {step}", flush=True)
    try:
        {"latency": latency, "base": base, "large": large, "restore": restore}[step]()
    finally:
        stop_writers()
