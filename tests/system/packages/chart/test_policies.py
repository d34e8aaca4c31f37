"""An upgrade admits no more than before, and lets out no less."""

import json

import pytest
from kit import until

from . import deployers, migrations
from .policies import check_fence, reaches, start_clients
from .release import MEMBERS, Release

pytestmark = pytest.mark.chart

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
