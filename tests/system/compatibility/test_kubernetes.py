"""Kubernetes' API server on our members."""

import contextlib
import json
import time
import urllib.error
import urllib.request
from pathlib import Path

import pytest
from harness.api_server import ApiServer
from kit import Members, until

pytestmark = pytest.mark.clients

OBJECTS = "/api/v1/namespaces/default/configmaps"
QUOTA_BYTES = 32 << 20
QUOTA_FLAG = f"--quota-backend-bytes={QUOTA_BYTES}"
# The first part writes at most 2 MB a second, so the history that must stay takes a fifth of the quota.
SHORT_SECONDS, SMALL_BYTES, PAUSE_SECONDS = 3, 100_000, 0.05
# The other parts write as fast as they can, and must fill the database sooner than this.
LONG_SECONDS, LARGE_BYTES = 40, 900_000
RECOVERY_SECONDS_MAX = 120
# Longer than the API server's interval between compactions.
STUCK_SECONDS = 25

LIMIT_BYTES, PADDING_BYTES = 4 << 20, 50_000
REPORTS_PATH = "/apis/books.example/v1/namespaces/default/reports"
REPORTS = {
    "metadata": {"name": "reports.books.example"},
    "spec": {
        "group": "books.example", "scope": "Namespaced", "names": {"plural": "reports", "kind": "Report"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}],
    },
}
TENANT = "/tenants/shop/"
# The tenant stays full for at least this long, which is enough for a restart and an election.
RETENTION_SECONDS = 60
FLOODED_NAMESPACE = "/api/v1/namespaces/flooded"
LEADER_LEASE = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-controller-manager"
OWN_ENDPOINTS = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes"
# An API server announces no loopback address. These are reserved for documentation, and nothing connects to them.
ADDRESS, NEW_ADDRESS = "192.0.2.1", "192.0.2.2"
# The deletion of a Pod on a node, or of an object with a finalizer, begins with an update.
FLOODS = {
    OBJECTS: {},
    "/api/v1/namespaces/default/pods": {"spec": {"nodeName": "one", "containers": [{"name": "main", "image": "none"}]}},
    REPORTS_PATH: {"apiVersion": "books.example/v1", "kind": "Report", "metadata": {"finalizers": ["books.example/keep"]}},
}


def update(plane: ApiServer, size: int) -> bool:
    """Replaces the content of one object. Returns false if the database is full."""
    body = {"metadata": {"name": "churn"}, "data": {"text": str(time.time_ns()).ljust(size, "x")}}
    try:
        plane.open(f"{OBJECTS}/churn", "PUT", body).close()
    except urllib.error.HTTPError as error:
        assert "database space exceeded" in error.read().decode()
        return False
    return True


def restart(members: Members, plane: ApiServer, flags: list[str]) -> None:
    for n in range(3):
        members.stop(n)
        members.start(n, flags=[QUOTA_FLAG, *flags])
        until("all members are healthy again", members.are_healthy)
    plane.put(f"{OBJECTS}/churn", "PUT", {"metadata": {"name": "churn"}})


def fill(members: Members, plane: ApiServer) -> None:
    until_refused = (update(plane, LARGE_BYTES) for _ in range(10 * QUOTA_BYTES // LARGE_BYTES))
    assert not all(until_refused), "the database does not fill"
    until("the alarm is raised", lambda: "NOSPACE" in members.ctl("alarm", "list").stdout)


def logs(members: Members) -> str:
    return "".join(Path(members.directory, f"m{n}.log").read_text(encoding="utf-8") for n in range(3))


def compactor_rounds(members: Members) -> int:
    """Returns how often the API server's compactor has written its key."""
    found = json.loads(members.ctl("get", "compact_rev_key", "-w", "json").stdout)
    return sum(int(pair["version"]) for pair in found.get("kvs", []))


def test_full_database(host, programs):
    """When an API server keeps more history than the quota holds, `--quorate-reclaim` or a single `etcdctl compact` lets writes go on."""
    members = host.members(programs / "bin/etcd", "--members", 3, "--tls")
    plane = ApiServer(host.directory, members, "--etcd-compaction-interval=20s")
    plane.put(OBJECTS, "POST", {"metadata": {"name": "churn"}})

    # With a short period, three quotas of updates are written, and none is refused.
    restart(members, plane, [f"--quorate-reclaim={SHORT_SECONDS}s"])
    for _ in range(3 * QUOTA_BYTES // SMALL_BYTES):
        assert update(plane, SMALL_BYTES)
        time.sleep(PAUSE_SECONDS)
    assert logs(members).count("compacting history") > 0
    assert logs(members).count("raising alarm") == 0

    # With a long one, the alarm lasts until the history is old enough.
    restart(members, plane, [f"--quorate-reclaim={LONG_SECONDS}s"])
    fill(members, plane)
    until("writes go on", lambda: update(plane, 1), LONG_SECONDS + RECOVERY_SECONDS_MAX)
    rounds = compactor_rounds(members)
    until("the API server compacts again", lambda: compactor_rounds(members) > rounds)

    # Without the flag, the alarm lasts until an operator compacts.
    restart(members, plane, [])
    fill(members, plane)
    until("the log names the command", lambda: '"run `etcdctl compact ' in logs(members))
    time.sleep(STUCK_SECONDS)
    assert not update(plane, 1), "the alarm has ended although nothing was compacted"
    members.ctl("compact", str(min(int(one["header"]["revision"]) for one in members.status())))
    until("writes go on", lambda: update(plane, 1), RECOVERY_SECONDS_MAX)
    plane.items(OBJECTS)


def flood(plane: ApiServer, path: str, body: dict) -> int:
    """Creates objects until one is refused because of a limit. Returns how many were created."""
    for count in range(2 * LIMIT_BYTES // PADDING_BYTES):
        metadata = {"name": f"flood-{count}", "annotations": {"padding": "x" * PADDING_BYTES}} | body.get("metadata", {})
        try:
            plane.open(path, "POST", body | {"metadata": metadata}).close()
        except urllib.error.HTTPError as error:
            assert "etcdserver: prefix limit reached" in error.read().decode()
            return count
    pytest.fail(f"the flood of {path} is not refused")


def remove(plane: ApiServer, path: str) -> None:
    """Deletes an object, and does the part of its controller or its kubelet. Each step may have to wait for a compaction."""
    plane.put(path, "DELETE", {"gracePeriodSeconds": 30})
    left = plane.get(path)
    if left and left["metadata"].get("finalizers"):
        plane.put(path, "PATCH", {"metadata": {"finalizers": None}}, "application/merge-patch+json")
    elif left:
        plane.put(path, "DELETE", {"gracePeriodSeconds": 0})


def test_floods(host, programs):
    """With the recipe of docs/share.md, a flood of one resource is refused, spares the others, and can be deleted."""
    members = host.members(programs / "bin/etcd", "--members", 3)
    plane = ApiServer(host.directory, members, "--etcd-compaction-interval=2s")
    plane.put("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", "POST", REPORTS)
    until("the custom resource is served", lambda: plane.get(REPORTS_PATH))
    for prefix, size in [("/registry/leases/", "unlimited"), ("/registry/masterleases/", "unlimited"), ("/registry/*/", LIMIT_BYTES)]:
        host.run(programs / "bin/quorate", "limit", "set", prefix, size)

    for number, (path, body) in enumerate(FLOODS.items()):
        count = flood(plane, path, body)
        assert 0.8 < count * PADDING_BYTES / LIMIT_BYTES < 0.9
        plane.open("/api/v1/namespaces/default/secrets", "POST", {"metadata": {"name": f"other-{number}"}}).close()
        assert not members.ctl("alarm", "list").stdout

        for name in range(count):
            remove(plane, f"{path}/flood-{name}")
        assert not plane.items(path)
        plane.put(path, "POST", body | {"metadata": {"name": "afterwards", "annotations": {"padding": "x" * PADDING_BYTES}}})


def is_updated(plane: ApiServer, path: str, size: int) -> bool:
    """Changes an annotation of `size` bytes. Returns false if a limit refuses that."""
    patch = {"metadata": {"annotations": {"padding": str(time.time_ns()).ljust(size, "x")}}}
    try:
        plane.open(path, "PATCH", patch, "application/merge-patch+json").close()
    except urllib.error.HTTPError as error:
        assert "etcdserver: prefix limit reached" in error.read().decode()
        return False
    return True


def test_full_tenant(host, programs):
    """With the separate rules of docs/share.md, a full tenant restarts its control plane, elects a leader, and deletes its flood."""
    members = host.members(programs / "bin/etcd")
    members.stop(0)
    members.start(0, flags=[f"--auto-compaction-retention={RETENTION_SECONDS}s"])
    until("the member is healthy again", members.are_healthy)
    quorate = programs / "bin/quorate"
    host.run(quorate, "limit", "set", "/tenants/*/", LIMIT_BYTES)
    # These are the manual's sizes for one API server and one leader.
    host.run(quorate, "limit", "set", "/tenants/*/registry/leases/", "144KiB", "--separate")
    for prefix in ["masterleases/", "peerserverleases/"]:
        host.run(quorate, "limit", "set", f"/tenants/*/registry/{prefix}", "12KiB", "--separate")
    for prefix in ["services/endpoints", "endpointslices"]:
        host.run(quorate, "limit", "set", f"/tenants/*/registry/{prefix}/default/kubernetes", "1MiB", "--separate")

    def limits() -> dict[str, dict]:
        return {row["prefix"]["text"]: row for row in json.loads(host.run(quorate, "limit", "list", "-w", "json").stdout)["limits"]}

    def leader() -> str | None:
        return (plane.get(LEADER_LEASE) or {}).get("spec", {}).get("holderIdentity")

    def is_announced(address: str) -> bool:
        return address in json.dumps(plane.get(OWN_ENDPOINTS))

    flags = [f"--etcd-prefix={TENANT}registry", "--endpoint-reconciler-type=lease", f"--advertise-address={ADDRESS}"]
    plane = ApiServer(host.directory, members, *flags)
    plane.start_controllers("--leader-elect=true")
    first_leader = until("the controller manager is elected", leader)
    plane.put("/api/v1/namespaces", "POST", {"metadata": {"name": "flooded"}})
    until("the controllers run", lambda: plane.get(f"{FLOODED_NAMESPACE}/serviceaccounts/default") and is_announced(ADDRESS))

    # New objects fill 90 % of the limit, and updates fill the rest.
    plane.put(OBJECTS, "POST", {"metadata": {"name": "churn"}})
    flood(plane, f"{FLOODED_NAMESPACE}/configmaps", {})
    for size in [PADDING_BYTES, PADDING_BYTES // 20, 1]:
        while is_updated(plane, f"{OBJECTS}/churn", size):
            pass
    assert limits()[TENANT]["percent"] >= 99

    # The old API server's key has expired, and the new one has another address.
    plane.end()
    master_leases = f"{TENANT}registry/masterleases/"
    members.ctl("del", "--prefix", master_leases)
    plane.restart(*flags, f"--advertise-address={NEW_ADDRESS}")
    plane.start_controllers("--leader-elect=true")
    until("the new API server is announced", lambda: is_announced(NEW_ADDRESS))
    second_leader = until("the new controller manager is elected", lambda: leader() != first_leader and leader())
    assert limits()[TENANT]["percent"] >= 90

    # The deletion of a namespace begins with an update, for which a compaction must make room. The controllers do the rest.
    def is_deleted() -> bool:
        with contextlib.suppress(urllib.error.HTTPError):
            plane.open(FLOODED_NAMESPACE, "DELETE").close()
        return "flooded" not in [item["metadata"]["name"] for item in plane.items("/api/v1/namespaces")]

    until("the flood is deleted", is_deleted, 4 * RETENTION_SECONDS)
    until("the tenant has room again", lambda: limits()[TENANT]["percent"] < 50, 4 * RETENTION_SECONDS)
    plane.open(OBJECTS, "POST", {"metadata": {"name": "afterwards"}}).close()

    assert all(process.poll() is None for process in plane.processes)
    assert leader() == second_leader and is_announced(NEW_ADDRESS)
    assert [row["refusals"] for row in limits().values() if row["is_separate"]] == [0] * 5


def range_streams(members: Members, metric: str, label: str = "") -> float:
    with urllib.request.urlopen(f"{members.urls[0]}/metrics") as response:
        lines = response.read().decode().splitlines()
    return sum(float(line.split()[-1]) for line in lines if line.startswith(metric) and '"RangeStream"' in line and label in line)


def test_range_stream(host, programs):
    """Kubernetes' API server fills its cache through RangeStream, the new call of etcd 3.7, and gets every object.

    Kubernetes 1.37 enables the gate `EtcdRangeStream` by default. It falls back to Range, so only the metrics show which call it used.
    """
    members = host.members(programs / "bin/etcd")
    plane = ApiServer(host.directory, members)
    expected = {f"object-{number}": {"text": str(number).ljust(SMALL_BYTES, "x")} for number in range(100)}
    for name, data in expected.items():
        plane.put(OBJECTS, "POST", {"metadata": {"name": name}, "data": data})

    plane.restart()
    cached = until("the cache is filled", lambda: plane.get(f"{OBJECTS}?resourceVersion=0"))["items"]
    assert {item["metadata"]["name"]: item["data"] for item in cached} == expected

    plane.end()
    completed = range_streams(members, "grpc_server_handled_total", 'grpc_code="OK"')
    cancelled = range_streams(members, "grpc_server_handled_total", 'grpc_code="Canceled"')
    assert completed > 0
    assert range_streams(members, "grpc_server_handled_total") == completed + cancelled
    assert range_streams(members, "grpc_server_msg_sent_total") > completed + cancelled, "no stream had several messages"
