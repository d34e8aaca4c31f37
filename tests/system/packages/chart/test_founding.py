"""Empty pods found a cluster until it has first run, and no longer."""

import pytest
from kit import until

from . import deployers
from .release import CHART, IMAGE, ONE, Release, expect, flags, run

pytestmark = pytest.mark.chart


def test_failed_installation(r: Release) -> None:
    """A cluster that comes up after a failed installation is founded once, and again only on request."""
    hurry = ["--wait", "--timeout=4s"]
    expect("INSTALLATION FAILED", r.helm("install", CHART, *flags(IMAGE, ONE, *hurry, "persistence.storageClass=missing"), check=False))
    for value in ["persistence.storageClass=local", "clusterDomain=other"]:
        r.refuses("uninstall it, delete its claims", value)
    r.helm("uninstall")
    right = flags(IMAGE, ONE, *hurry, "persistence.storageClass=local", f"nodeSelector.{r.namespace}=welcome")
    expect("delete them first", r.helm("install", CHART, *right, check=False))
    r.kubectl("delete", "pvc", "--selector=app.kubernetes.io/instance=my,app.kubernetes.io/name=etcd")

    # Helm gives up, and the cluster comes up without it.
    expect("INSTALLATION FAILED", r.helm("install", CHART, *right, check=False))
    r.kubectl("label", "node/node2", f"{r.namespace}=welcome")
    r.await_rollout()
    r.await_record()
    r.lose_volumes(0)
    r.await_forbidden_founding(0)
    r.apply()
    r.helm("rollback", "1")
    r.delete_pods("my-etcd-0")
    r.await_forbidden_founding(0)

    r.apply("founding=true")
    r.delete_pods("my-etcd-0")
    r.await_rollout()


def test_without_persistence(r: Release) -> None:
    """A single member without a volume starts empty in each new pod."""
    r.install(ONE, "persistence.enabled=false")
    r.upgrade()
    r.ctl("put", "goes", "away")
    r.delete_pods("my-etcd-0")
    r.await_rollout()
    assert r.ctl("get", "goes") == ""


def test_rendered(r: Release) -> None:
    """Applying the rendered chart installs, upgrades and recovers a cluster where all traffic is denied, and a repetition changes nothing."""
    deployers.make_secret(r, "own", "--from-literal=etcd-root-password=own")
    r.login = ["--user=root:own"]
    r.deny_all()
    values = [IMAGE, "auth.rbac.existingSecret=own", "auth.secret.existingSecret=own", "networkPolicy.enabled=true"]

    def apply(*more: str) -> None:
        values.extend(more)
        # The objects must name their namespace themselves.
        run("kubectl", "apply", "--filename=-", text=r.helm("template", CHART, *flags(*values)))

    def settle_and_repeat() -> None:
        r.await_rollout()
        before = r.pod_ids(0, 1, 2), r.cluster_id()
        apply()
        r.await_rollout()
        assert (r.pod_ids(0, 1, 2), r.cluster_id()) == before

    apply()
    settle_and_repeat()
    r.await_record()
    with r.load("a new image"):
        apply("image.tag=next")
        settle_and_repeat()
    keys = r.ctl("get", "--prefix", "drill/")

    # The lost pods cannot come back, as if their nodes were gone.
    r.kubectl("create", "quota", "full", "--hard=persistentvolumeclaims=1")
    r.kubectl("delete", "pvc", "--wait=false", "data-my-etcd-1", "data-my-etcd-2")
    r.delete_pods("--grace-period=1", "my-etcd-1", "my-etcd-2")
    apply("recover.pod=my-etcd-0")
    r.delete_pods("my-etcd-0")
    r.await_log(0, "name it as lost", "recover")
    apply("recover.lost={my-etcd-1,my-etcd-2}")
    r.delete_pods("my-etcd-0")
    until("the recovered member", lambda: r.is_ready(0))
    r.kubectl("delete", "quota", "full")
    # The controller has backed off by now, and any change wakes it.
    r.kubectl("annotate", "statefulset/my-etcd", "woken=true")
    settle_and_repeat()
    assert r.ctl("get", "--prefix", "drill/") == keys

    apply("recover.pod=")
    # A pod that the rollout replaces could get a new volume, and fill it before the other pods are killed.
    r.await_rollout()
    r.lose_volumes(0, 1, 2)
    apply()
    r.await_forbidden_founding(0)
