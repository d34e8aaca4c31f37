#!/usr/bin/env python3
"""Migrates three members, one at a time, under a running Kubernetes control plane.

  kit up --members 3 --tls --program REFERENCE/etcd -- kubernetes.py REFERENCE SERVER KUBERNETES PORT

The members start with Go's programs (REFERENCE has `etcd` and `etcdctl`) and switch to those of SERVER; then one
switches back. Each keeps its data. Meanwhile objects are written, watched and compacted. Every object that the API
server acknowledged must exist at the end and appear once in every watch, and all members must have the same data.
KUBERNETES has `kube-apiserver` and `kube-controller-manager`. The API server listens on PORT.
"""

import json
import os
import ssl
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "../../kit/python"))
from kit import Failure, Members, until  # noqa: E402

TOKEN = "of-no-importance"
OBJECTS = "/api/v1/namespaces/books/configmaps"
PODS = "/api/v1/namespaces/books/pods"
DEPLOYMENT = "/apis/apps/v1/namespaces/books/deployments"
# Objects that must be written between the migrations of two members.
WRITTEN_BETWEEN = 200
PAGE = 100
REQUEST_SECONDS_MAX = 20


class ControlPlane:
    """An API server that stores its data in `members`, and the controllers for deployments."""

    def __init__(self, programs, port, members):
        self.programs, self.directory, self.processes = os.path.abspath(programs), members.directory, []
        self.port, self.address = port, f"https://127.0.0.1:{port}"
        self.context = ssl.create_default_context(cafile=members.ca)

    def start(self, members):
        self.write("tokens.csv", f"{TOKEN},admin,admin,system:masters\n")
        self.run("kube-apiserver", [
            "--etcd-servers=" + ",".join(members.urls),
            f"--etcd-cafile={members.ca}", f"--etcd-certfile={members.certificate}", f"--etcd-keyfile={members.key}",
            "--etcd-compaction-interval=20s", "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", f"--secure-port={self.port}",
            f"--tls-cert-file={members.certificate}", f"--tls-private-key-file={members.key}",
            "--service-cluster-ip-range=10.0.0.0/24", "--service-account-issuer=https://books.example",
            f"--service-account-signing-key-file={members.key}", f"--service-account-key-file={members.certificate}",
            f"--token-auth-file={os.path.join(self.directory, 'tokens.csv')}", "--authorization-mode=RBAC",
            "--disable-admission-plugins=ServiceAccount", "--endpoint-reconciler-type=none"])
        until("the API server is ready", lambda: self.get("/readyz", text=True) == "ok")
        cluster = {"server": self.address, "certificate-authority": members.ca}
        self.write("kubeconfig", json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "one",
            "clusters": [{"name": "one", "cluster": cluster}], "users": [{"name": "admin", "user": {"token": TOKEN}}],
            "contexts": [{"name": "one", "context": {"cluster": "one", "user": "admin"}}]}))
        self.run("kube-controller-manager", [
            f"--kubeconfig={os.path.join(self.directory, 'kubeconfig')}", "--secure-port=0",
            "--controllers=deployment-controller,replicaset-controller"])

    def write(self, name, text):
        with open(os.path.join(self.directory, name), "w", encoding="utf-8") as file:
            file.write(text)

    def run(self, name, flags):
        with open(os.path.join(self.directory, f"{name}.log"), "wb") as log:
            self.processes.append(subprocess.Popen(
                [os.path.join(self.programs, name), *flags], cwd=self.directory, stdin=subprocess.DEVNULL, stdout=log, stderr=log))

    def end(self):
        for process in reversed(self.processes):
            process.kill()
            process.wait()

    def open(self, path, method="GET", body=None, kind="application/json"):
        request = urllib.request.Request(self.address + path, method=method, data=body and json.dumps(body).encode())
        request.add_header("Authorization", f"Bearer {TOKEN}")
        request.add_header("Content-Type", kind)
        return urllib.request.urlopen(request, timeout=REQUEST_SECONDS_MAX, context=self.context)

    def get(self, path, text=False):
        """Returns `None` if the request fails."""
        try:
            with self.open(path) as answer:
                return answer.read().decode() if text else json.load(answer)
        except OSError:
            return None

    def put(self, path, method, body, kind="application/json"):
        """Repeats a write until the API server has accepted it."""
        def told():
            try:
                self.open(path, method, body, kind).close()
                return True
            except urllib.error.HTTPError as error:
                # A conflict means that an earlier attempt succeeded and its response was lost.
                return error.code == 409 and method == "POST"
            except OSError:
                return False
        until(f"{path} takes {method}", told)

    def list(self, path):
        """Lists all objects at one revision, page by page."""
        items, token = [], ""
        while True:
            page = until("a page of a list comes", lambda: self.get(f"{path}?limit={PAGE}&continue={token}"))
            items += page["items"]
            token = page["metadata"].get("continue")
            if not token:
                return items


class Writer(threading.Thread):
    """Creates objects one after the other, and records the acknowledged ones."""

    def __init__(self, plane):
        super().__init__()
        self.plane, self.written, self.over = plane, [], False
        self.refused = 0

    def run(self):
        number = 0
        while not self.over:
            number += 1
            body = {"metadata": {"name": f"object-{number}"}, "data": {"text": f"{number}"}}
            try:
                with self.plane.open(OBJECTS, "POST", body):
                    self.written.append(body["metadata"]["name"])
            except OSError:
                # The write may still have happened.
                self.refused += 1

    def until_more(self):
        wanted = len(self.written) + WRITTEN_BETWEEN
        until("objects are written", lambda: len(self.written) >= wanted)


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
            except (OSError, ValueError):
                time.sleep(0.1)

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
    until(f"there are {replicas} pods", lambda: len(plane.list(PODS)) == replicas)


def exchange(members, n, programs):
    members.stop(n)
    members.start(n, program=os.path.join(programs, "etcd"))
    until("all members are healthy again", members.are_healthy)


def scenario(members, reference, server, plane):
    plane.put("/api/v1/namespaces", "POST", {"metadata": {"name": "books"}})
    deploy(plane, 3)
    watcher = Watcher(plane, until("objects are listed", lambda: plane.get(OBJECTS))["metadata"]["resourceVersion"])
    watcher.start()
    writer = Writer(plane)
    writer.start()
    try:
        writer.until_more()
        for n in range(3):
            exchange(members, n, server)
            writer.until_more()
        deploy(plane, 5)
        exchange(members, 0, reference)
        writer.until_more()
    finally:
        writer.over = True
        writer.join()

    names = [item["metadata"]["name"] for item in plane.list(OBJECTS)]
    lost = set(writer.written) - set(names)
    if lost:
        raise Failure(f"{len(lost)} objects are lost, {min(lost)} among them")
    until("every object was seen", lambda: watcher.trouble or len(watcher.seen) >= len(names))
    if watcher.trouble or sorted(watcher.seen) != sorted(names):
        raise Failure(f"a watch saw {len(watcher.seen)} of {len(names)} objects, {watcher.trouble}")
    revision = min(int(one["header"]["revision"]) for one in members.status())
    hashes = json.loads(members.ctl("endpoint", "hashkv", f"--rev={revision}", "-w", "json").stdout)
    if len({one["HashKV"]["hash"] for one in hashes}) != 1 or len(hashes) != 3:
        raise Failure(f"the members differ: {hashes}")
    return f"{len(names)} objects, each seen once, the same in all members; {writer.refused} writes were refused"


def main():
    reference, server, programs, port = *sys.argv[1:4], int(sys.argv[4])
    members = Members(os.path.join(reference, "etcdctl"))
    plane = ControlPlane(programs, port, members)
    try:
        plane.start(members)
        print(scenario(members, reference, server, plane))
    except Failure as failure:
        sys.exit(f"kubernetes: {failure}; see the logs in {members.directory}")
    finally:
        plane.end()


if __name__ == "__main__":
    main()
