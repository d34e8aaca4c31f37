"""Measures `quorate backup` beside a member under `bench kubernetes`, for docs/performance.md.

    measure.py DIRECTORY SECONDS [FILLER_GB]

The PATH must have bench, etcd and quorate of a release build. The load runs twice, first without a backup. With a filler, it
runs once, after that many gigabytes of random values have been written.
"""

import base64
import os
import re
import shutil
import subprocess
import sys
import time
import urllib.request
from pathlib import Path

from gateway import Gateway
from kit import until
from load import ADDRESS, Bench

METRICS = "127.0.0.1:21399"

dir, seconds, filler_gb = Path(sys.argv[1]), int(sys.argv[2]), float((sys.argv[3:] or [0])[0])
store, key = dir / "store", dir / "key"


def metric(name):
    try:
        with urllib.request.urlopen(f"http://{METRICS}/metrics") as page:
            return float(re.search(rf"^quorate_backup_{name} (\S+)", page.read().decode(), re.MULTILINE)[1])
    except OSError:
        return float("nan")


def cpu_seconds(pid):
    return sum(map(int, Path(f"/proc/{pid}/stat").read_text().split()[13:15])) / os.sysconf("SC_CLK_TCK")


def start_load(length):
    bench = Bench(shutil.which("etcd"), dir, "--nodes", 5000, "--seconds", length)
    gateway = Gateway([ADDRESS])
    for number in range(int(filler_gb * 1000)):
        gateway.put(f"filler/{number}", base64.b64encode(os.urandom(750_000)))
    return bench


def watch(writer):
    """Prints the cost of the base, and then that of the log until `seconds` have passed."""
    begun = time.monotonic()
    until("the base is stored", lambda: metric("last_shipped_age_seconds") < 10, 3600)
    print(f"base: {metric('stored_bytes_total') / 1e6:.0f} MB stored in {time.monotonic() - begun:.0f} s, {cpu_seconds(writer.pid):.1f} CPU s")
    end, begun, cpu, stored, ages = begun + seconds, time.monotonic(), cpu_seconds(writer.pid), metric("stored_bytes_total"), []
    while time.monotonic() < max(end, begun + seconds / 2):
        ages.append(metric("last_shipped_age_seconds"))
        time.sleep(0.5)
    length, peak = time.monotonic() - begun, re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{writer.pid}/status").read_text())[1]
    hourly = (metric("stored_bytes_total") - stored) / length * 3600
    print(f"log: {(cpu_seconds(writer.pid) - cpu) / length:.3f} cores, at most {max(ages):.1f} s behind, {hourly / 1e6:.0f} MB stored an hour")
    print(f"peak memory: {int(peak) * 1024 / 1e6:.0f} MB")


def percentiles(report):
    return "".join(line for line in report.splitlines(keepends=True) if "p99" in line or "database file" in line)


dir.mkdir(parents=True)
recipient = subprocess.check_output(["quorate", "backup", "keygen", "--output", key], text=True).strip()
if not filler_gb:
    print("without a backup:\n" + percentiles(start_load(seconds).report()))
bench = start_load(3600 if filler_gb else seconds + 2)
flags = ["--data-dir", bench.data, "--endpoints", ADDRESS, "--to", store, "--recipient", recipient, "--listen-metrics", METRICS]
writer = subprocess.Popen(["quorate", "backup", "run", *flags, "--work-dir", dir])
try:
    watch(writer)
finally:
    writer.kill()
    if filler_gb:
        bench.stop()
print("with a backup:\n" + percentiles(bench.report()))
