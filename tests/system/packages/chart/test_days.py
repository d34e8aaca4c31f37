"""The procedures of docs/helm.md for a cluster that the chart has installed."""

import json
import re
import subprocess
import time
from pathlib import Path

import pytest
import yaml
from kit import certificates, until

from .. import package
from . import deployers
from .release import (
    CHART,
    IMAGE,
    PATIENCE,
    TAG,
    Release,
    expect,
    fetch,
    flags,
    member_process,
    run,
)

pytestmark = pytest.mark.chart

HEALING_SECONDS_MAX = 60
BACKUP_LAG_SECONDS = 10
PARENT_TEMPLATE = """
apiVersion: v1
kind: ConfigMap
metadata: {name: parent}
data: {secret: "{{ with .Subcharts.etcd }}{{ include "common.names.fullname" . }}{{ end }}"}
"""


def run_notes(notes: str) -> str:
    """Runs the commands of the notes. The doctor may warn of this machine's slow disk, so its exit code does not count."""
    output = run("sh", "-e", text="\n".join(line for line in notes.splitlines() if line.startswith("  ")), check=False)
    expect("started, my-etcd-2, https://", output)
    return output


def test_life(r: Release) -> None:
    """A cluster keeps its data and its password through a new image, a lost volume, deleted pods and a reinstallation."""
    with r.never_open():
        r.say(run_notes(r.install("--wait", "--wait-for-jobs", "podAntiAffinityPreset=hard")))
        assert len({r.get(f"pods/my-etcd-{n}")["spec"]["nodeName"] for n in range(3)}) == 3
        console(r)
        r.ctl("put", "stays", "here")
        with r.load("a new image"):
            r.upgrade("image.tag=next")
        r.refuses("cannot change the password", "auth.rbac.rootPassword=other")
        r.refuses("persistence.size=8Gi", "persistence.size=9Gi")
        r.refuses("a pod is ready", "recover.pod=my-etcd-0", "recover.lost={my-etcd-1,my-etcd-2}")
        with r.load("lost volume", is_planned=False):
            begun = time.monotonic()
            r.lose_volumes(1)
            until("the new member", lambda: r.is_ready(1))
            assert time.monotonic() - begun < HEALING_SECONDS_MAX
        r.await_voters(3)
        with r.load("all pods deleted", is_planned=False):
            r.delete_pods("--all")
            r.await_rollout()
        release_a_pod(r)
        r.helm("uninstall")
        r.install()
        expect("here", r.ctl("get", "stays"))


def console(r: Release) -> None:
    kubectl = ["timeout", "60", "kubectl", "--namespace", r.namespace]
    command = [*kubectl, "exec", "my-etcd-0", "--", "quorate", "console", "--listen=127.0.0.1:8080", *r.login]
    with (subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as server,
          subprocess.Popen([*kubectl, "port-forward", "my-etcd-0", "8080", "12379:2379"], stdout=subprocess.DEVNULL) as forward):
        url = next(found[0] for line in server.stdout if (found := re.search(r"http://127.0.0.1:8080\S+", line)))
        until("the console", lambda: "my-etcd-2" in fetch(url), 50)
        expect("my-etcd-2", run("etcdctl", "--endpoints=127.0.0.1:12379", *r.login, "member", "list"))
        server.terminate()
        forward.terminate()


def release_a_pod(r: Release) -> None:
    expect("has not been told to stop", r.tool(0, "member", "release"))
    expect("is safe to stop", r.tool(2, "member", "stoppable", "--wait=1m"))
    before = r.pod_ids(0)
    r.kubectl("delete", "pod", "my-etcd-0", "--wait=false")
    r.await_log(0, "not safe to stop yet")
    r.say(r.tool(0, "member", "release"))
    until("the pod's end", lambda: r.pod_ids(0) != before)
    r.await_rollout()


@pytest.mark.parametrize("values", ["complete", "inferred"])
def test_last_release(r: Release, programs, values: str) -> None:
    """Under load, the last release's chart and image are upgraded and rolled back. No call fails, and no write is lost."""
    chart = str(package(programs, "quorate-*.tgz", "previous"))
    earlier = yaml.safe_load(run("helm", "show", "chart", chart))["appVersion"]
    own = deployers.example("new") if values == "complete" else "networkPolicy.enabled=false"
    if values == "complete":
        deployers.make_credentials(r)

    def check(tag: str) -> None:
        until(f"three members of {tag}", lambda: r.tool(0, "doctor").count(f"quorate {tag} ") == 3)

    with r.never_open():
        # With a pinned image and inferred values, the last release records the bootstrap in another way.
        r.helm("install", chart, "--wait", "--wait-for-jobs", *flags(own, IMAGE, f"image.tag={earlier}"))
        r.login = r.login or [f"--user=root:{r.secret('etcd-root-password')}"]
        r.await_record()
        check(earlier)
        with r.load("the upgrade"):
            r.upgrade("--wait", f"image.tag={TAG}")
        check(TAG)
        with r.load("the rollback"):
            r.roll_back("1")
        check(earlier)
    r.await_record()


def test_resize(r: Release) -> None:
    """A cluster grows and shrinks between one and five members under load, and loses no write."""
    with r.never_open():
        r.install()
        first = r.pod_ids(0)
        # The last member that goes is removed while it serves, which ends its open calls.
        for step, count in [("3 to 5", 5), ("5 to 3", 3), ("3 to 1", 1), ("1 to 3, on old volumes", 3)]:
            with r.load(step, is_planned=count != 1):
                r.upgrade(f"replicaCount={count}")
                r.await_voters(count)
        assert r.pod_ids(0) == first


def test_subchart(r: Release) -> None:
    """The chart works inside another one, and keeps its members when kubectl scales it to zero and back."""
    parent, password = r.dir / "parent", "a_@%$(POD) 'b'"
    (parent / "charts").mkdir(parents=True)
    run("cp", CHART, parent / "charts")
    dependency = {"name": "quorate", "alias": "etcd", "version": "*", "condition": "etcd.enabled"}
    (parent / "Chart.yaml").write_text(json.dumps({"apiVersion": "v2", "name": "parent", "version": "1.0.0", "dependencies": [dependency]}))
    (parent / "values.yaml").write_text(json.dumps({"global": {"theirs": 1}, "etcd": {
        "enabled": True, "image": {"repository": "localhost/quorate"}, "auth": {"rbac": {"rootPassword": password}, "token": {"type": "jwt"}},
        "extraEnvVars": [{"name": "ETCD_EXPERIMENTAL_BACKEND_BBOLT_FREELIST_TYPE", "value": "map"}]}}))
    (parent / "templates").mkdir()
    (parent / "templates/own.yaml").write_text(PARENT_TEMPLATE)
    r.login = [f"--user=root:{password}"]

    def deploy(count: int) -> None:
        r.helm("upgrade", str(parent), "--install", "--force-conflicts", f"--set=etcd.replicaCount={count}")
        r.await_rollout()
        r.await_voters(count)

    def scale(*counts: int) -> None:
        for count in counts:
            r.kubectl("scale", "statefulset/my-etcd", f"--replicas={count}")
            r.await_rollout()
        expect("here", r.ctl("get", "stays"))

    r.helm("install", str(parent), "--set=etcd.enabled=false")
    deploy(1)
    r.await_record()
    assert r.get("configmaps/parent")["data"] == {"secret": "my-etcd"}
    r.ctl("put", "stays", "here")
    scale(0, 1)
    before = r.pod_ids(0), r.get("secrets/my-etcd-jwt-token")["data"]
    deploy(3)
    assert (r.pod_ids(0), r.get("secrets/my-etcd-jwt-token")["data"]) == before
    members = r.ctl("member", "list")
    scale(2, 3, 0, 3)
    assert r.ctl("member", "list") == members


def test_disasters(r: Release) -> None:
    """The backup restores a cluster that has lost all volumes, and a survivor recovers one that has lost its majority."""
    store, key = r.claim("store") / "etcd", r.dir / "backup.key"
    recipient = run("quorate", "backup", "keygen", "--output", key).strip()
    r.kubectl("create", "secret", "generic", "key", f"--from-file={key}")
    with r.never_open():
        r.install("backup.url=/backup/etcd", "backup.existingClaim=store", f"backup.recipient={recipient}", "backup.identitySecret=key")
        until("a hash", lambda: list(store.glob("*/hash-*")))
        r.kubectl("create", "job", "verify", "--from=cronjob/my-etcd-verify")
        until("the verification", lambda: list(store.glob("*/verified-*")))
        total_loss(r)
        # The value `restore.enabled` is still set, and this is the pod that restores.
        with r.load("lost volume after a restore", is_planned=False):
            r.lose_volumes(2)
            r.await_log(2, "this host has no data")
            r.await_rollout()
        lost_majority(r)


def total_loss(r: Release) -> None:
    for _ in range(2 * BACKUP_LAG_SECONDS):
        last = time.time()
        r.ctl("put", "time", str(last))
        time.sleep(1)
    r.lose_volumes(0, 1, 2)
    r.await_forbidden_founding(0)
    r.upgrade("restore.enabled=true")
    r.await_voters(3)
    found = json.loads(r.ctl("get", "time", "--write-out=json"))
    lacking = last - float(r.ctl("get", "time", "--print-value-only"))
    r.say(f"total loss: the restored cluster lacks {lacking:.1f} s")
    assert lacking <= BACKUP_LAG_SECONDS and found["header"]["revision"] > 10**9


def await_outage(r: Release) -> None:
    r.await_log(1, "has data but no quorum")
    until("no ready pod", lambda: not r.get("statefulsets/my-etcd", "apis/apps/v1")["status"].get("readyReplicas"))


def lost_majority(r: Release) -> None:
    keys, old = r.ctl("get", "--prefix", ""), r.cluster_id()
    r.lose_volumes(1, 2)
    await_outage(r)
    r.apply("recover.pod=my-etcd-0", "recover.id=first")
    r.delete_pods("my-etcd-0")
    r.await_rollout()
    r.await_voters(3)
    recovered = r.cluster_id()
    assert r.ctl("get", "--prefix", "") == keys and recovered != old
    with r.load("the end of a recovery, and a rollback to it"):
        r.upgrade()
        r.upgrade("recover.pod=")
        r.roll_back()
    r.await_log(0, "has already been handled", "recover")
    with r.load("a new request beside a quorum"):
        r.upgrade("recover.id=second", "recover.lost={my-etcd-1,my-etcd-2}")
    r.await_log(0, "Nothing is restored here: the", "recover")
    assert r.cluster_id() == recovered


def test_snapshot(r: Release) -> None:
    """A snapshot file restores a cluster without volumes, and then takes the place of a survivor's data."""
    local, remote = r.dir / "snapshot.db", "/bitnami/etcd/snapshot.db"
    r.install()
    r.await_record()
    r.ctl("put", "state", "saved")
    r.ctl("snapshot", "save", str(local))
    # The volumes go one after another, so the pod that restores has already seen the old cluster.
    r.lose_volumes(1, 2)
    r.await_log(2, "has data but no quorum")
    r.lose_volumes(0)
    r.await_log(2, "this host has seen a cluster")
    upload = f"kubectl --namespace {r.namespace} exec -i my-etcd-2 -- quorate pod receive --output {remote}"
    expect("not an intact snapshot", run("sh", "-c", f"head -c 9000 {local} | {upload}", check=False))
    run("sh", "-c", f"{upload} <{local}")
    r.upgrade("restore.enabled=true", f"restore.url={remote}")
    r.await_voters(3)
    expect("saved", r.ctl("put", "state", "later", "--prev-kv"))

    r.lose_volumes(0, 1)
    await_outage(r)
    r.upgrade("recover.pod=my-etcd-2", f"recover.extraArgs={{--from={remote},--use={remote}}}")
    r.await_voters(3)
    expect("saved", r.ctl("get", "state"))


def test_password(r: Release) -> None:
    """The backup goes on after a change of the root password, and a rollback keeps the new password."""
    store = r.claim("store") / "etcd"
    r.install("replicaCount=1", "backup.url=/backup/etcd", "backup.existingClaim=store")
    until("a hash", lambda: list(store.glob("*/hash-*")))

    def await_backup() -> None:
        revision = json.loads(r.ctl("put", "more", "data", "--write-out=json"))["header"]["revision"]
        until("the backup of a new write", lambda: f" to {revision} " in run("quorate", "backup", "list", "--from", store), PATIENCE)

    run("etcdctl", r.endpoint(), *r.login, "--dial-timeout=30s", "user", "passwd", "root", "--interactive=false", text="changed\n")
    r.kubectl("patch", "secret", "my-etcd", '--patch={"stringData":{"etcd-root-password":"changed"}}')
    r.login = ["--user=root:changed"]
    await_backup()
    assert not any(status["restartCount"] for status in r.get("pods/my-etcd-0")["status"]["containerStatuses"])
    r.kubectl("create", "configmap", "ca", "--from-literal=ca.crt=private")
    r.upgrade("extraVolumes[0].name=ca,extraVolumes[0].configMap.name=ca", "extraVolumeMounts[0].name=ca,extraVolumeMounts[0].mountPath=/ca")
    assert Path(f"/proc/{member_process(r, 0)}/root/ca/ca.crt").read_text() == "private"
    r.roll_back()
    assert r.secret("etcd-root-password") == "changed"
    await_backup()


def test_tls(r: Release) -> None:
    """Clients and the backup reach the members with TLS from the secret, and then from another CA."""
    store, secret, r.tls = r.claim("store"), r.dir / "secret", r.dir / "client"
    # The first attempt fails, so only the upgrade founds the cluster.
    expect("INSTALLATION FAILED", r.helm("install", CHART, "--wait", "--timeout=5s", *flags(IMAGE, "nodeSelector.no=where"), check=False))
    notes = r.helm("upgrade", CHART, *flags(IMAGE, "auth.client.secureTransport=true", "backup.url=/backup/a", "backup.existingClaim=store"))
    r.delete_pods("--selector=app.kubernetes.io/instance=my,app.kubernetes.io/name=etcd")
    r.await_record()
    run_notes(notes)
    secret.write_text(r.secret("quorate-secret"))
    run("quorate", "secret", "issue", "--secret-file", secret, "--user=root", "--output", r.tls)
    r.ctl("put", "stays", "here")
    until("a backup", lambda: list(store.glob("a/*/hash-*")))

    domain = f"{r.namespace}.svc.cluster.local"
    (r.tls / "tls.key").unlink()
    certificates.issue(r.tls / "tls.crt", [f"my-etcd.{domain}", f"*.my-etcd-headless.{domain}"], common_name="root", rsa=True)
    run("cp", r.tls / "tls.crt", r.tls / "ca.crt")
    r.kubectl("create", "secret", "generic", "own", f"--from-file={r.tls}")
    r.upgrade("auth.client.existingSecret=own", "auth.client.enableAuthentication=true", "backup.url=/backup/b")
    run_notes(run("helm", "get", "notes", "my", "--namespace", r.namespace))
    expect("here", r.ctl("get", "stays"))
    until("a backup", lambda: list(store.glob("b/*/hash-*")), PATIENCE)
    r.refuses("demands a certificate", "auth.client.enableAuthentication=null")
