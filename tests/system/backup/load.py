"""Starts a member under load, so that a tool can run beside it."""

import subprocess
import time

from kit import Failure
from kit.keys import encoded

from .gateway import Gateway

ADDRESS = "127.0.0.1:2379"


class Bench:
    def __init__(self, server, dir, *words):
        command = ["bench", *map(str, words), "--one", server, "--dir", dir, "--port", ADDRESS.partition(":")[2]]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        self.data = dir / f"data-{self.process.pid}/m0"

    def prepared(self):
        """Returns when Kubernetes' objects exist, and the measured load begins."""
        lines = []
        for line in self.process.stdout:
            if "measuring" in line:
                return self
            lines.append(line)
        raise Failure("".join(lines))

    def report(self):
        """Waits for the end."""
        return self.process.stdout.read()


class Updates:
    """Writes as kube-apiserver does, for etcd 3.5: the lists of `bench kubernetes` need 3.7."""

    def __init__(self):
        self.gateway = Gateway([ADDRESS])
        self.revisions = {}
        self.lease = 0
        self.compacted = time.monotonic()

    def write(self, number):
        if number % 100 == 0:
            self.lease = self.gateway.call("lease/grant", TTL=10)["ID"]

        is_event = number % 10 == 0
        key = encoded(f"/registry/events/{number}" if is_event else f"/registry/pods/{number % 997}")
        put = {"key": key, "value": encoded(f"{number:02000}"), "lease": self.lease if is_event else 0}
        compare = {"key": key, "target": "MOD", "mod_revision": self.revisions.get(key, 0)}
        branches = {"success": [{"request_put": put}], "failure": [{"request_range": {"key": key}}]}
        answer = self.gateway.attempt("kv/txn", compare=[compare], **branches)
        if answer and answer.get("succeeded"):
            self.revisions[key] = int(answer["header"]["revision"])

        if time.monotonic() > self.compacted + 20:
            self.gateway.attempt("kv/compaction", revision=max(1, max(self.revisions.values()) - 1000))
            self.compacted = time.monotonic()
