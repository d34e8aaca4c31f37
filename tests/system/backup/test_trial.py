"""Runs `quorate trial` beside Go etcd under Kubernetes' load, and then again with a value changed in Go's file."""

import json
import mmap
import os
import subprocess
import time

import pytest
from kit.ledger import Ledger

from .gateway import Gateway
from .load import ADDRESS, Bench, Updates

MARKER = b"a value that the disk will change"


def start(data):
    flags = ["--data-dir", data, "--duration", "45s", "--compare-interval", "2s", "-w", "json"]
    trial = subprocess.Popen(["quorate", "trial", *flags], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    print(trial.stderr.readline(), end="")
    return trial


def verdict(trial, code):
    out, errors = trial.communicate()
    print(errors, out, end="")
    assert trial.returncode == code
    return json.loads(out)


@pytest.mark.backup
@pytest.mark.parametrize("release", ["3.5", "3.7"])
def test_trial(host, programs, release):
    """Beside Go etcd under Kubernetes' load, `quorate trial` finds no difference, and then finds a planted one."""
    os.environ["ETCDCTL_ENDPOINTS"] = ADDRESS
    server = programs.server(release)
    if release == "3.5":
        host.members(server).ctl("put", "first", "value")
        host.cleanup.enter_context(Ledger(Updates().write).writing(pause_seconds=0.005))
        data = host.directory / "members/m0"
    else:
        data = Bench(server, host.directory, "kubernetes", "--nodes", 1000, "--seconds", 600, "--compact-seconds", 30).prepared().data

    clean = verdict(start(data), 0)
    assert clean["hashes_compared"] >= 3
    assert clean["requests"]["Txn"] > 0
    assert clean["requests"]["Compaction"] > 0

    trial = start(data)
    revision = Gateway([ADDRESS]).put("planted", MARKER)
    time.sleep(1)
    # Go etcd has mapped the file too, so it sees the change at once.
    with open(data / "member/snap/db", "r+b") as file, mmap.mmap(file.fileno(), 0) as mapped:
        while (at := mapped.find(MARKER)) >= 0:
            mapped[at : at + 1] = b"A"

    found = verdict(trial, 3)["difference"]
    assert found["revision"] >= revision
    # On a slow machine, a compaction passes the revision during the search, which then gives only a bound.
    if found["since_entry"] is not None and found["since_entry"] == found["entry"]:
        assert found["revision"] == revision
        assert found["kind"] == "Put"
