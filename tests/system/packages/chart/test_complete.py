"""Complete values render the same everywhere, and the chart fits a governed namespace."""

import json
import re

import pytest

from . import deployers, migrations
from .deployers import CREDENTIALS, example, parse
from .migrations import OUR_IMAGE
from .release import CHART, IMAGE, ONE, Release, expect, flags

pytestmark = pytest.mark.chart


def check_equal(r: Release, *values: str) -> None:
    served = json.loads(r.helm("upgrade", CHART, "--install", "--dry-run=server", "--output=json", *flags(*values)))
    objects = parse("\n---\n".join([served["manifest"], *(hook["manifest"] for hook in served["hooks"])]))
    assert objects == parse(deployers.render(r, CHART, *values))
    assert not any(name.startswith("Secret/") for name in objects)


def refusal(r: Release, *values: str) -> str:
    return r.helm("upgrade", CHART, "--install", "--dry-run=server", *flags(*values), check=False)


def test_example_new(r: Release) -> None:
    """The example for a new cluster renders the same with and without Kubernetes, and `helm test` notices a wrong password."""
    values = [example("new"), *OUR_IMAGE]
    r.deny_all()
    check_equal(r, *values)
    deployers.make_credentials(r)
    r.helm("install", CHART, "--wait", *flags(*values))
    assert r.get("configmaps/my-etcd-founded")["data"] == {"ETCD_QUORATE_FOUNDING": "false"}
    check_equal(r, *values)
    r.upgrade()
    assert r.get("deployments/my-etcd-founded", "apis/apps/v1")["spec"]["replicas"] == 0

    assert r.helm("test", "--logs").count("is healthy") == 3
    r.kubectl("patch", "secret", CREDENTIALS, '--patch={"stringData":{"etcd-root-password":"wrong"}}')
    expect("Failed", r.helm("test", check=False))


@pytest.mark.parametrize("layout", [8, 12])
def test_example_bitnami(layout: int, r: Release) -> None:
    """The examples for Bitnami's layouts take over a release, and values that would harm it are refused."""
    own = [ONE, "networkPolicy.allowExternal=false"]
    values = [example(f"bitnami-{layout}"), *own, *OUR_IMAGE]
    check_equal(r, *values)
    migrations.install(r, layout, *own, migrations.PASSWORD, migrations.NO_HOOK)
    migrations.enable_password(r)

    error = refusal(r, *values, "auth.rbac.create=false", "--set-string=clusterVersion=3.7", "selectorLabels.other=label")
    for part in [f"no Secret {CREDENTIALS}", "annotate secret my-etcd ", "annotate secret my-etcd-jwt-token", "keep auth.rbac.create=true",
                 f"keep clusterVersion={migrations.VERSIONS[layout]}", "set selectorLabels"]:
        expect(part, error)
    deployers.copy_credentials(r)
    r.kubectl("create", "secret", "generic", "other", "--from-literal=etcd-root-password=other")
    expect("differs between", refusal(r, *values, "auth.rbac.existingSecret=other"))
    # The refusal of a wider policy prints values that pass.
    wider = "--set-json=networkPolicy.enabled=true,networkPolicy.allowExternal=true"
    exact = re.search("networkPolicy: (.*)", refusal(r, values[0], ONE, *OUR_IMAGE, wider))[1]
    check_equal(r, values[0], ONE, *OUR_IMAGE, wider, f"--set-json=networkPolicy={exact}")

    check_equal(r, *values)
    migrations.migrate(r, *values)
    check_equal(r, *values)
    r.refuses("no member starts below", "--set-string=clusterVersion=3.4")
    r.kubectl("delete", "secret", "my-etcd", "my-etcd-jwt-token")
    r.restart(0)
    r.helm("test")


@pytest.mark.parametrize("program", ["helm3", "helm"])
def test_governed(program: str, r: Release) -> None:
    """The chart installs in a namespace that limits resources, and its notes lead to complete values."""
    # The namespace refuses the recorder's default resources.
    r.helm_program = program
    size = {"cpu": "200m", "memory": "256Mi"}
    resources = json.dumps({"requests": {"cpu": "50m", "memory": "64Mi"}, "limits": size})
    r.create("v1", "LimitRange", "limits", spec={"limits": [{"type": "Container", "min": {"cpu": "50m"}, "max": size}]})
    r.install(ONE, "persistence.size=1.5Gi", f"--set-json=resources={resources}")
    # The member is ready, so only the missing record can fail this.
    expect("Error", r.helm("rollback", "1", "--wait", "--timeout=10s", check=False))
    r.helm("uninstall")
    r.install(ONE, "--wait", "persistence.size=1.5Gi", f"--set-json=resources={resources},jobResources={resources}")
    assert r.get("configmaps/my-etcd-founded")["data"]
    r.helm("test")

    expect("could not see the release", r.apply("--dry-run"))
    r.refuses("keep persistence.size=1536Mi", "persistence.size=1.5G")
    values = deployers.follow_notes(r, r.apply(), "complete.yaml")
    r.helm("upgrade", CHART, values)
    r.await_rollout()
    assert r.get("pods/my-etcd-0")["spec"]["containers"][0]["resources"]["limits"] == size
    r.kubectl("patch", "secret", "my-etcd", '--patch={"stringData":{"etcd-root-password":"outdated"}}')
    expect("differs between", refusal(r, IMAGE))
    r.kubectl("delete", "secret", "my-etcd")
    r.helm("test")


def test_foreign_objects(r: Release) -> None:
    """The chart respects a deployer who may not read policies, a policy of another owner, and a load balancer's ranges."""
    r.kubectl("create", "role", "deployer", "--verb=*", "--resource=secrets,services,configmaps,serviceaccounts,pods,pvc,statefulsets,pdb")
    r.kubectl("create", "rolebinding", "deployer", "--role=deployer", "--user=deployer")
    r.helm("install", CHART, "--dry-run=server", "--kube-as-user=deployer", *flags(IMAGE, "founding=false"))

    r.add_policy("my-etcd", {"podSelector": {}, "ingress": [{"from": [{"podSelector": {"matchLabels": {"only": "this"}}}]}]})
    expect('{"only":"this"}', refusal(r, IMAGE, "--take-ownership", "networkPolicy.enabled=true"))

    migrations.install(r, 8, migrations.MILVUS, migrations.NO_HOOK, ONE)
    r.kubectl("patch", "service", "my-etcd", '--patch={"spec":{"type":"LoadBalancer","loadBalancerSourceRanges":["192.0.2.0/24"]}}')
    values = [migrations.MILVUS, ONE, *OUR_IMAGE, "service.type=LoadBalancer"]
    expect('loadBalancerSourceRanges to ["192.0.2.0/24"]', refusal(r, *values))
    expect('loadBalancerSourceRanges: ["192.0.2.0/24"]', refusal(r, *values, "service.loadBalancerSourceRanges={192.0.2.0/24}"))

    r.helm("uninstall")
    stated = ["auth.rbac.create=true", "auth.peer.secureTransport=false", "--set-string=clusterVersion=3.5"]
    error = refusal(r, IMAGE, *stated)
    expect("the data has its own password", error)
    expect("set networkPolicy.enabled", error)
