"""The files of packaging/kubernetes, with a directory in place of their bucket."""

import json
import re
import shlex

import pytest
import yaml
from harness import ROOT
from kit import until

from .. import SHARED
from .release import PATIENCE, TAG, Release, expect, fetch, run

pytestmark = pytest.mark.chart

MANIFESTS = ROOT / "packaging/kubernetes"
# The last etcd.yaml that was written by hand.
HANDWRITTEN = "10e377d3:packaging/kubernetes/etcd.yaml"


def with_image(manifest: str) -> str:
    return re.sub(r"registry\.example\.com/\S+", f"localhost/quorate:{TAG}", manifest)


def with_store(name: str, recipient: str, volume: dict, *path: str) -> str:
    """`path` leads to the pod's spec."""
    text = with_image((MANIFESTS / name).read_text()).replace("PUBLIC_KEY", recipient)
    spec = manifest = yaml.safe_load(re.sub("s3://.*", "/store/etcd", text))
    for key in path:
        spec = spec[key]
    spec["volumes"].append({"name": "store", **volume})
    spec["containers"][0]["volumeMounts"].append({"name": "store", "mountPath": "/store"})
    return json.dumps(manifest)


def test_stateful_set(r: Release) -> None:
    """The plain manifest updates an installed copy under load, and its backup is written and verified."""
    r.name = "etcd"
    store, key, volume = r.claim("store"), r.dir / "backup.key", {"persistentVolumeClaim": {"claimName": "store"}}
    recipient = run("quorate", "backup", "keygen", "--output", key).strip()
    r.kubectl("create", "secret", "generic", "etcd-backup")
    r.kubectl("create", "secret", "generic", "etcd-backup-key", f"--from-file={key}")
    r.kubectl("apply", "--filename=-", text=with_image(run("git", "-C", ROOT, "show", HANDWRITTEN)))
    r.await_rollout()
    with r.load("update of an installed etcd.yaml"):
        r.kubectl("apply", "--filename=-", text=with_image((MANIFESTS / "etcd.yaml").read_text()))
        r.await_rollout()
    r.kubectl("patch", "statefulset", "etcd", "--patch", with_store("backup-patch.yaml", recipient, volume, "spec", "template", "spec"))
    until("a hash", lambda: list(store.glob("etcd/*/hash-*")))
    r.kubectl("apply", "--filename=-",
              text=with_store("backup-verify.yaml", recipient, volume, "spec", "jobTemplate", "spec", "template", "spec"))
    r.kubectl("create", "job", "verify", "--from=cronjob/etcd-backup-verify")
    until("the verification", lambda: list(store.glob("etcd/*/verified-*")))
    r.kubectl("delete", f"--filename={MANIFESTS}/etcd.yaml")
    until("the pods' end", lambda: not any(r.pod_ids(0, 1, 2)))


def test_kubeadm(r: Release, nodes) -> None:
    """The image serves as kubeadm's static pod, and the printed command restores Kubernetes from its backup."""
    static_pods = nodes.first_process() / "root/etc/kubernetes/manifests"
    data, key, snapshot = nodes.shared / "etcd", r.dir / "backup.key", r.dir / "restored.db"
    recipient = run("quorate", "backup", "keygen", "--output", key).strip()
    nodes.run("mkdir", "-p", "/etc/quorate-backup", SHARED / "store")
    # The CIS benchmark gives the data to another user than root.
    run("chown", "-R", "1234", data)
    pod = with_store("kubeadm-backup.yaml", recipient, {"hostPath": {"path": f"{SHARED}/store"}}, "spec")
    (static_pods / "backup.yaml").write_text(pod.replace('"path": "/var/lib/etcd"', f'"path": "{SHARED}/etcd"'))

    def restore_with(name: str) -> str:
        snapshot.unlink(missing_ok=True)
        report = run("quorate", "backup", "restore", "--from", nodes.shared / "store/etcd", "--identity", key, "--output", snapshot, check=False)
        return report if snapshot.exists() and f"{r.namespace}/{name}".encode() in snapshot.read_bytes() else ""

    r.kubectl("create", "configmap", "before")
    report = until("a backup", lambda: restore_with("before"))
    expect("quorate_backup_writing 1", fetch("http://node:2382/metrics"))
    r.kubectl("delete", "configmap", "before")
    run("mv", static_pods / "etcd.yaml", r.dir)
    until("the member's end", lambda: not nodes.run("pgrep", "-f", f"data-dir={SHARED}/etcd", check=False))
    data.rename(r.dir / "old")
    run(*shlex.split(next(line for line in report.splitlines() if "--name node" in line).replace(" DIR ", f" {data} ")))
    run("mv", r.dir / "etcd.yaml", static_pods)
    until("the restored object", lambda: r.get("configmaps/before").get("kind") == "ConfigMap", PATIENCE)
    r.kubectl("create", "configmap", "after")
    until("a backup of the restored cluster", lambda: restore_with("after"), PATIENCE)
