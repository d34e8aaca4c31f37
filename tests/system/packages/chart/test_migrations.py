"""From Go etcd in Bitnami's layout to Quorate, and back."""

import pytest
from harness import ROOT
from kit import until

from .migrations import (
    APISIX,
    GO_FAILED_MAX,
    MILVUS,
    NO_HOOK,
    OUR_IMAGE,
    PASSWORD,
    VERSIONS,
    enable_password,
    install,
    migrate,
    their_chart,
)
from .release import CHART, Release, expect, fetch, flags

pytestmark = pytest.mark.chart


def there_and_back(r: Release, layout: int, *values: str) -> None:
    r.ctl("put", "stays", "here")
    with r.load("to our chart", failed_max=GO_FAILED_MAX):
        migrate(r, *values)
    expect("quorate_", fetch(r.url(0, 2381) + "/metrics"))
    expect(f'"etcdcluster":"{VERSIONS[layout]}', fetch(r.url(0, 2379) + "/version"))
    # The second upgrade takes the Secret out of the release.
    r.upgrade()
    with r.load("back to Go"):
        r.roll_back("1")
    expect("go_goroutines", fetch(r.url(0, 2379) + "/metrics"))
    with r.load("our image in their chart", failed_max=GO_FAILED_MAX):
        r.helm("upgrade", their_chart(layout), "--reuse-values", f"--values={ROOT}/packaging/bitnami/chart-{layout}.yaml", *flags(*OUR_IMAGE))
        r.await_rollout()
    with r.load("lost volume in their chart", is_planned=False):
        r.lose_volumes(0)
        r.await_log(0, "this host has no data")
        r.await_rollout()
    expect("here", r.ctl("get", "stays"))


def test_bitnami_8(r: Release) -> None:
    """Go etcd 3.5 in the layout of Bitnami's chart 8 moves to our chart and back under load."""
    install(r, 8, MILVUS)
    expect(NO_HOOK, r.helm("upgrade", CHART, *flags(MILVUS, *OUR_IMAGE), check=False))
    # Only Bitnami's own image could add a removed member again, so this starts anew.
    r.helm("uninstall")
    r.kubectl("delete", "pods,pvc", "--all")
    install(r, 8, MILVUS, NO_HOOK, "--server-side=false")
    there_and_back(r, 8, MILVUS)


def test_bitnami_12(r: Release) -> None:
    """Go etcd 3.6 in the layout of Bitnami's chart 12 moves to our chart and back, and always demands its password."""
    install(r, 12, PASSWORD)
    enable_password(r)
    for value, part in [("replicaCount=5", "keep replicaCount=3"), ("auth.peer.secureTransport=true", "from false to prepare")]:
        expect(part, r.helm("upgrade", CHART, *flags(value, *OUR_IMAGE), check=False))
    with r.never_open():
        there_and_back(r, 12)


def test_single(r: Release) -> None:
    """Bitnami's default of one replica, whose settings differ, migrates and then grows to three."""
    install(r, 12, APISIX, "replicaCount=1")
    r.ctl("put", "stays", "here")
    migrate(r, APISIX, "replicaCount=1")
    r.upgrade("replicaCount=3")
    r.await_voters(3)
    expect("here", r.ctl("get", "stays"))


def enlarge_volumes(r: Release) -> None:
    def state() -> tuple:
        spec = r.get("statefulsets/my-etcd", "apis/apps/v1")["spec"]
        return spec["selector"], spec["template"], r.pod_ids(0, 1, 2), r.get("secrets/my-etcd-jwt-token")["data"]

    before = state()
    assert {"name": "ETCD_INITIAL_CLUSTER_TOKEN", "value": "my-etcd.$(NAMESPACE)"} in before[1]["spec"]["containers"][0]["env"]
    r.refuses("--cascade=orphan", "persistence.size=9Gi")
    with r.load("larger volumes"):
        r.kubectl("patch", "pvc", *[f"data-my-etcd-{n}" for n in range(3)], '--patch={"spec":{"resources":{"requests":{"storage":"9Gi"}}}}')
        r.kubectl("delete", "statefulset", "my-etcd", "--cascade=orphan")
        r.upgrade("persistence.size=9Gi")
        expect("Forbidden", r.helm("rollback", check=False))
        r.roll_back()
    assert state() == before


def test_finish(r: Release) -> None:
    """A migrated open cluster stays open, and then gets larger volumes, peer TLS and a password, in a namespace that denies all traffic."""
    r.deny_all()
    install(r, 12, APISIX)
    r.ctl("put", "stays", "here")
    migrate(r, "volumePermissions.enabled=true", "volumePermissions.image.repository=localhost/pause", "--set-string=volumePermissions.image.tag=1")
    expect("Authentication Status: false", r.ctl("auth", "status"))
    enlarge_volumes(r)
    r.refuses("from false to prepare", "auth.peer.secureTransport=true")
    with r.load("prepare the peers"):
        r.upgrade("auth.peer.secureTransport=prepare", "clusterVersion=latest")
    with r.load("secure the peers"):
        r.upgrade("auth.peer.secureTransport=true")
    until("https peers", lambda: r.ctl("member", "list").count("https://") == 3)
    expect('"etcdcluster":"3.7', fetch(r.url(0, 2379) + "/version"))
    r.upgrade("auth.rbac.create=true")
    r.login = [f"--user=root:{r.secret('etcd-root-password')}"]
    expect("Authentication Status: true", r.ctl("auth", "status"))
    expect("here", r.ctl("get", "stays"))
