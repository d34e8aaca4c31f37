"""Pods that hang, a node that dies, and volumes that turn up in another namespace."""

import json
import os
import signal
import time

import pytest
from kit import until

from .release import MEMBERS, Release, expect, member_process, run

pytestmark = pytest.mark.chart

GRACE_SECONDS = 15


def test_grace(r: Release) -> None:
    """A rollout of two members, a hung member and a deleted namespace all come to an end, and lose no write."""
    r.install("replicaCount=2", f"terminationGracePeriodSeconds={GRACE_SECONDS}")
    r.refuses("terminationGracePeriodSeconds=300", "replicaCount=1")
    with r.load("a rollout of two", is_planned=False):
        r.upgrade("autoCompactionRetention=1h")
    with r.load("a hung member", is_planned=False):
        hung = until("the member's process", lambda: member_process(r, 1))
        os.kill(hung, signal.SIGSTOP)
        r.delete_pods("my-etcd-1", seconds=4 * GRACE_SECONDS)
        r.await_rollout()
        assert member_process(r, 1) != hung
    r.kubectl("delete", "namespace", r.namespace, "--timeout=2m")


def test_dead_node(r: Release, nodes) -> None:
    """After a node's death, the manual's steps replace its member, and no write is lost."""
    # Only this drill tolerates node4, so the others keep their three nodes.
    doomed = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["node4"]}]}
    affinity = {
        "nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 100, "preference": doomed}]},
        "podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": "kubernetes.io/hostname", "labelSelector": MEMBERS}]},
    }
    r.install(f"--set-json=affinity={json.dumps(affinity)}", "tolerations[0].key=doomed")
    r.await_record()
    [pod] = [n for n in range(3) if r.get(f"pods/my-etcd-{n}")["spec"]["nodeName"] == "node4"]
    # A client without keepalives would wait for good on its connection to the dead node.
    living = ",".join(r.url(n, 2379) for n in range(3) if n != pod)
    with r.load("a dead node", is_planned=False, endpoints=living):
        nodes.run("kill", "-KILL", (nodes.shared / "node4.pid").read_text().strip())
        until("the member's end", lambda: not member_process(r, pod))
        r.kubectl("cordon", "node4")
        r.kubectl("delete", "pvc", f"data-my-etcd-{pod}", "--wait=false")
        r.delete_pods(f"my-etcd-{pod}", "--force")
        r.await_log(pod, "this host has no data")
        r.await_rollout()
        r.await_voters(3)
    r.kubectl("delete", "node", "node4")


def test_copied_namespace(r: Release) -> None:
    """Volumes that are copied into another namespace keep their data, and never disturb the original cluster."""
    # Releases that came from Bitnami's chart have this token, which is the same in every namespace.
    r.install("initialClusterToken=etcd-cluster-k8s")
    with r.load("a token of the namespace"):
        r.upgrade("initialClusterToken=")
    r.ctl("put", "stays", "here")
    members = r.ctl("member", "list")
    manifest = run("helm", "get", "manifest", "my", "--namespace", r.namespace)
    r.apply("image.tag=typo")
    until("the end of pod 2", lambda: not member_process(r, 2))
    copy = Release(f"{r.namespace}-2", r.shared)
    try:
        start_copy(r, copy, manifest)
        copy.add_policy("apart", {"podSelector": MEMBERS, "policyTypes": ["Egress"], "egress": [
            {"to": [{"podSelector": {}}]}, {"ports": [{"port": 53, "protocol": "UDP"}]}]})
        copy.await_rollout()
        until("the copy's own addresses", lambda: time.sleep(1) or f".{r.namespace}." not in copy.ctl("member", "list"))
        expect("1", copy.ctl("del", "stays"))
        r.upgrade("image.tag=")
        expect("here", r.ctl("get", "stays"))
        assert r.ctl("member", "list") == members
    finally:
        copy.keep_logs()
        copy.kubectl("delete", "namespace", copy.namespace, "--wait=false")


def start_copy(r: Release, copy: Release, manifest: str) -> None:
    """The originals of the pods 0 and 1 run, and that of pod 2 does not. Each copy must keep its data, and say what it is."""
    copy.login = r.login
    volumes = [copy.claim(f"data-my-etcd-{n}") for n in range(3)]
    for n, volume in enumerate(volumes):
        run("cp", "--archive", r.volume(f"data-my-etcd-{n}") / "data", volume)
    copy.create("v1", "Secret", "my-etcd", data=r.get("secrets/my-etcd")["data"])
    copy.kubectl("apply", "--filename=-", text=manifest.replace(f'namespace: "{r.namespace}"', f"namespace: {copy.namespace}"))
    for n, volume in enumerate(volumes):
        copy.await_log(n, "this data is a copy")
        assert (volume / "data/member/wal").exists() and not (volume / "data/aside").exists()
