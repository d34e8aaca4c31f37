"""Runs `quorate trial` beside Go etcd under Kubernetes' load, and then again with a value changed in Go's file.

    trial.py GO_ETCD DIRECTORY
"""

import json
import mmap
import subprocess
import sys
import time
from pathlib import Path

from gateway import Gateway
from kit import Failure
from load import ADDRESS, Bench, Updates

MARKER = b"a value that the disk will change"
SECONDS = 45

dir = Path(sys.argv[2])
server = sys.argv[1]
if "etcd Version: 3.5" in subprocess.check_output([server, "--version"], text=True):
    bench = Updates(server, dir)
else:
    bench = Bench(server, dir, "kubernetes", "--nodes", 1000, "--seconds", 600, "--compact-seconds", 30).prepared()


def start(seconds):
    flags = ["--data-dir", bench.data, "--endpoints", ADDRESS, "--duration", f"{seconds}s", "--compare-interval", "2s", "-w", "json"]
    trial = subprocess.Popen(["quorate", "trial", *flags], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    print(trial.stderr.readline(), end="")
    return trial


def verdict(trial, code):
    out, errors = trial.communicate()
    print(errors, out, end="")
    if trial.returncode != code:
        raise Failure(f"the trial has exited with {trial.returncode}")
    return json.loads(out)


def change_marker():
    """Changes the value in the file, which Go etcd has mapped. Returns true if it was there."""
    with open(bench.data / "member/snap/db", "r+b") as file, mmap.mmap(file.fileno(), 0) as mapped:
        at = mapped.find(MARKER)
        if at >= 0:
            mapped[at : at + 1] = b"A"
        return at >= 0


clean = verdict(start(SECONDS), 0)
if clean["hashes_compared"] < 3 or not all(clean["requests"].get(kind) for kind in ("Txn", "Compaction")):
    raise Failure("the trial has seen too little")

trial = start(SECONDS)
revision = Gateway([ADDRESS]).put("planted", MARKER)
time.sleep(1)
while change_marker():
    pass
found = verdict(trial, 3)["difference"]
bench.stop()
# On a slow machine, a compaction passes the revision during the search, which then gives only a bound.
is_exact = found["since_entry"] is not None and found["since_entry"] == found["entry"]
if found["revision"] < revision or is_exact and (found["revision"], found["kind"]) != (revision, "Put"):
    raise Failure(f"the difference is at revision {revision}")
place = f"{'at' if is_exact else 'at or before'} entry {found['entry']}"
entries = sum(clean["requests"].values())
print(f"{entries} entries and {clean['hashes_compared']} hashes without a difference; the planted one is {place}")
