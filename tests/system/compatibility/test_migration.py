"""Migrates three members, one at a time, under a running Kubernetes control plane.

The members start with Go's programs and switch to ours; then one
switches back. Each keeps its data. Meanwhile objects are written, watched and compacted. Every object that the API
server acknowledged must exist at the end and appear once in every watch, and all members must have the same data.
"""

import http.client
import json
import os
import threading
import time
import urllib.error

import pytest
from harness import oracle
from harness.api_server import ApiServer
from kit import Failure, until
from kit.ledger import Ledger

OBJECTS = "/api/v1/namespaces/books/configmaps"
PODS = "/api/v1/namespaces/books/pods"
DEPLOYMENT = "/apis/apps/v1/namespaces/books/deployments"
# Objects that must be written between the migrations of two members.
WRITTEN_BETWEEN = 200


def create(plane, number):
    plane.open(OBJECTS, "POST", {"metadata": {"name": f"object-{number}"}, "data": {"text": f"{number}"}}).close()


def until_more(ledger):
    wanted = len(ledger.acknowledged) + WRITTEN_BETWEEN
    until("objects are written", lambda: len(ledger.acknowledged) >= wanted)


class Watcher(threading.Thread):
    """Watches for new objects. When its stream ends, it resumes from the last revision that it saw."""

    def __init__(self, plane, revision):
        super().__init__(daemon=True)
        self.plane, self.revision = plane, revision
        self.seen, self.trouble = [], None

    def run(self):
        while not self.trouble:
            path = f"{OBJECTS}?watch=1&allowWatchBookmarks=true&resourceVersion={self.revision}"
            try:
                with self.plane.open(path) as stream:
                    for line in stream:
                        self.take(json.loads(line))
            except urllib.error.HTTPError as error:
                if error.code == 410:
                    self.trouble = "what it has not seen is compacted"
                time.sleep(0.1)
            except (OSError, ValueError, http.client.IncompleteRead):
                time.sleep(0.1)

    def stop(self):
        self.trouble = "stopped"
        self.plane.end()
        self.join()

    def take(self, event):
        if event["type"] == "ERROR":
            self.trouble = event["object"].get("message")
            return
        self.revision = event["object"]["metadata"]["resourceVersion"]
        if event["type"] == "ADDED":
            self.seen.append(event["object"]["metadata"]["name"])


def deploy(plane, replicas):
    """Scales a deployment and waits for its pods. They never run, because there are no nodes."""
    labels = {"app": "reader"}
    pod = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "reader", "image": "reader"}]}}
    spec = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": pod}
    if replicas == 3:
        plane.put(DEPLOYMENT, "POST", {"metadata": {"name": "reader"}, "spec": spec})
    else:
        plane.put(f"{DEPLOYMENT}/reader", "PATCH", {"spec": {"replicas": replicas}}, "application/merge-patch+json")
    until(f"there are {replicas} pods", lambda: len(plane.items(PODS)) == replicas)


def exchange(members, n, programs):
    members.stop(n)
    members.start(n, program=os.path.join(programs, "etcd"))
    until("all members are healthy again", members.are_healthy)


@pytest.mark.clients
def test_migration(host, programs):
    """A Kubernetes control plane loses no object and no event while its members move from Go etcd to Quorate, and one moves back."""
    reference = oracle()
    server = programs / "bin"
    members = host.members(oracle("etcd"), "--members", 3, "--tls")
    members.etcdctl = oracle("etcdctl")
    plane = ApiServer(host.directory, members, "--etcd-compaction-interval=20s")
    plane.start_controllers("--controllers=deployment-controller,replicaset-controller", "--leader-elect=true")

    plane.put("/api/v1/namespaces", "POST", {"metadata": {"name": "books"}})
    deploy(plane, 3)
    watcher = Watcher(plane, until("objects are listed", lambda: plane.get(OBJECTS))["metadata"]["resourceVersion"])
    watcher.start()
    host.cleanup.callback(watcher.stop)
    with Ledger(lambda number: create(plane, number)).writing(pause_seconds=0) as ledger:
        until_more(ledger)
        for n in range(3):
            exchange(members, n, server)
            until_more(ledger)
        deploy(plane, 5)
        exchange(members, 0, reference)
        until_more(ledger)

    names = [item["metadata"]["name"] for item in plane.items(OBJECTS)]
    assert not ledger.lost(int(name.removeprefix("object-")) for name in names)
    until("every object was seen", lambda: watcher.trouble or len(watcher.seen) >= len(names))
    if watcher.trouble or sorted(watcher.seen) != sorted(names):
        raise Failure(f"a watch saw {len(watcher.seen)} of {len(names)} objects, {watcher.trouble}")
    revision = min(int(one["header"]["revision"]) for one in members.status())
    hashes = json.loads(members.ctl("endpoint", "hashkv", f"--rev={revision}", "-w", "json").stdout)
    if len({one["HashKV"]["hash"] for one in hashes}) != 1 or len(hashes) != 3:
        raise Failure(f"the members differ: {hashes}")
