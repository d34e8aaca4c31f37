"""An upgrade admits no more than before, and lets out no less."""

import json

import pytest
from kit import until

from . import deployers, migrations
from .policies import check_fence, reaches, start_clients
from .release import CHART, IMAGE, MEMBERS, TAG, Release, chart_of, flags

pytestmark = pytest.mark.chart

# This commit's chart has a policy by default, and hooks for the founding.
EARLIER = "b2ec7fa8"
APPLICATION = {"podSelector": {"matchLabels": {"run": "application"}}}


def test_fenced(r: Release) -> None:
    """An administrator's policy beside Bitnami's chart 8 still keeps strangers out after the migration."""
    start_clients(r)
    r.add_policy("fence", {"podSelector": MEMBERS, "ingress": [{"from": [APPLICATION, {"podSelector": MEMBERS}]}]})
    migrations.install(r, 8, migrations.MILVUS, migrations.NO_HOOK, "replicaCount=1")
    check_fence(r)
    migrations.migrate(r, migrations.MILVUS, "replicaCount=1")
    check_fence(r)
    r.kubectl("delete", "networkpolicy", "fence")
    until("the stranger's access without the fence", lambda: reaches(r, "stranger", 2379))
    r.upgrade(f"--set-json=networkPolicy.clientsFrom={json.dumps([APPLICATION])}")
    check_fence(r)
    # The values of the fence are forgotten.
    migrations.migrate(r, migrations.MILVUS, "replicaCount=1")
    check_fence(r)


def test_inherited(r: Release) -> None:
    """The policy of Bitnami's chart 12 still admits only labelled clients when the operator forgets its value."""
    start_clients(r)
    r.kubectl("label", "pod/application", "my-etcd-client=true")
    values = [migrations.APISIX, "replicaCount=1", "networkPolicy.enabled=true"]
    migrations.install(r, 12, *values, "networkPolicy.allowExternal=false")
    specs = []
    for _ in range(2):
        migrations.migrate(r, *values)
        check_fence(r)
        specs.append(r.get("networkpolicies/my-etcd", "apis/networking.k8s.io/v1")["spec"])
    assert specs[0] == specs[1]
    r.refuses("would change what the NetworkPolicy allows", deployers.example("bitnami-12"))


def test_earlier_chart(r: Release) -> None:
    """A release of an earlier chart keeps its policy and its password through an upgrade and a rollback."""
    start_clients(r)
    r.helm("install", chart_of(EARLIER), *flags(IMAGE, f"image.tag={TAG}", "auth.peer.secureTransport=false"))
    r.login = [f"--user=root:{r.secret('etcd-root-password')}"]
    r.await_rollout()
    secret = r.get("secrets/my-etcd")["data"]
    with r.load("from the earlier chart"):
        r.upgrade()
    assert reaches(r, "stranger", 2379) and not reaches(r, "stranger", 2380)
    assert r.get("configmaps/my-etcd-settings")["data"]["ETCD_QUORATE_FOUNDING"] == "false"
    assert not r.get("jobs", "apis/batch/v1")["items"]
    # From here on, only the release's own policy lets clients and peers in.
    r.add_policy("deny", {"podSelector": {}, "policyTypes": ["Ingress"]})
    assert reaches(r, "application", 2379)
    with r.load("back to the earlier chart"):
        r.roll_back("1")
    assert r.get("secrets/my-etcd")["data"] == secret
    r.helm("upgrade", CHART, "--reuse-values", "--dry-run=server")
