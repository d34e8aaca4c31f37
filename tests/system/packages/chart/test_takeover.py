"""A migration keeps what Bitnami's chart gave its pod, or is refused. These cases need an API server, but no nodes."""

import json
import os

import pytest
from harness.api_server import ApiServer

from .deployers import example, parse
from .migrations import OUR_IMAGE, their_chart, their_values
from .release import CHART, ONE, expect, flags, run

pytestmark = [pytest.mark.chart, pytest.mark.usefixtures("api"), pytest.mark.parametrize("layout", [8, 12])]

OPEN = [ONE, "auth.rbac.create=false", "auth.rbac.keepOpenCluster=false", "auth.token.enabled=false"]
TLS = ["auth.client.secureTransport=true", "auth.client.existingSecret=certs"]


@pytest.fixture
def api(host, programs, chart) -> None:
    ApiServer(host.directory, host.members(programs.server("ours")), folder="nodes")
    os.environ["KUBECONFIG"] = str(host.directory / "kubeconfig")


def install(layout: int, *values: str) -> dict:
    """Installs Bitnami's chart anew, reports its pod as ready, and returns the pod's spec."""
    run("helm", "uninstall", "my", "--ignore-not-found")
    run("helm", "install", "my", their_chart(layout), *flags(*their_values(layout), *OPEN, *values))
    status = dict.fromkeys(["observedGeneration", "replicas", "readyReplicas", "updatedReplicas"], 1)
    found = run("kubectl", "patch", "statefulset/my-etcd", "--subresource=status", "--output=json", "--patch", json.dumps({"status": status}))
    return json.loads(found)["spec"]["template"]["spec"]


def upgrade(*values: str, check: bool = False) -> str:
    return run("helm", "upgrade", "my", CHART, "--dry-run=server", "--output=json", *flags(*OUR_IMAGE, *OPEN, *values), check=check)


def successor(*values: str) -> dict:
    """Returns the spec of the pod after an upgrade, which must not be refused."""
    return parse(json.loads(upgrade(*values, check=True))["manifest"])["StatefulSet/my-etcd"]["spec"]["template"]["spec"]


def demands(pod: dict) -> set[str]:
    return {one["name"] for one in pod["containers"][0]["env"]} & {"ETCD_TRUSTED_CA_FILE", "ETCD_CLIENT_CERT_AUTH"}


def required_keys(pod: dict) -> set[str]:
    secrets = [source["secret"] for source in pod["volumes"][0]["projected"]["sources"] if "secret" in source]
    return {item["key"] for secret in secrets if not secret.get("optional") for item in secret["items"]}


def test_certificates(layout: int) -> None:
    """The new pod finds its files, and asks of clients exactly what the old one did."""
    base, backup = example(f"bitnami-{layout}"), "backup.url=/backup/a,backup.existingClaim=c"
    run("kubectl", "create", "secret", "generic", "certs", "--from-literal=cert.pem=a", "--from-literal=key.pem=b")
    old, new = install(layout, *TLS), successor(base, *TLS)
    assert demands(old) == demands(new) == set()
    assert required_keys(new) == {"cert.pem", "key.pem"}
    expect("certFilename: the Secret certs has no key tls.crt", upgrade(*TLS))
    expect("has no key ca.crt", upgrade(base, *TLS, backup))
    revoked = "extraEnvVars[0].name=ETCD_CLIENT_CRL_FILE,extraEnvVars[0].value=/opt/bitnami/etcd/certs/client/crl"
    expect("only Bitnami's chart mounts", upgrade(base, *TLS, revoked))

    run("kubectl", "patch", "secret/certs", '--patch={"stringData": {"ca.crt": "c"}}')
    for value in ["auth.client.enableAuthentication=true", "auth.client.caFilename=ca.crt"]:
        old, new = install(layout, *TLS, value), successor(base, *TLS, value, backup)
        assert demands(old) == demands(new) != set()
        assert "ca.crt" in required_keys(new)
        expect("ETCDCTL_CERT", json.dumps(new["containers"][1]))
        expect("demands a certificate", upgrade(base, *TLS))
    expect("set auth.client.caDemandsCertificates", upgrade(*TLS, value))
    assert not demands(successor(base, *TLS, value, "auth.client.caDemandsCertificates=false"))


def resources(pod: dict) -> dict:
    return {kind: amounts for kind, amounts in pod["containers"][0]["resources"].items() if amounts}


def test_resources(layout: int) -> None:
    """The examples keep the default resources. They neither tighten nor drop the operator's limits, and no values drop what a quota needs."""
    base = example(f"bitnami-{layout}")
    assert resources(install(layout)) == resources(successor(base))

    own = "resources.limits.memory=2Gi,resources.limits.cpu=2"
    install(layout, own)
    expect('{"limits":{"cpu":"2","memory":"2Gi"}}', upgrade(base))
    successor(base, own)
    successor()
    run("kubectl", "create", "quota", "team", "--hard=limits.memory=16Gi")
    expect("keep the limits", upgrade())
    successor(own)

    install(layout, "resourcesPreset=none")
    expect("keep the limits", upgrade(example("bitnami-12")))


def test_user(layout: int) -> None:
    """The new pod has the user who owns the data, and that user can read the settings."""
    base = example(f"bitnami-{layout}")
    no_pod, no_container = "podSecurityContext.enabled=false", "containerSecurityContext.enabled=false"
    install(layout, no_pod)
    pod = successor(base, no_pod)
    context = pod["containers"][0]["securityContext"]
    assert context["runAsUser"] == 1001
    assert pod["volumes"][0]["projected"]["defaultMode"] == (0o444 if "runAsGroup" in context else 0o440)
    expect("belongs to the user 1001", upgrade(no_pod))

    install(layout, no_pod, no_container)
    expect("belongs to the user 1001", upgrade(base, no_pod, no_container))
    assert successor(base, no_container)["securityContext"]["runAsUser"] == 1001
    successor(base, no_pod, no_container, "global.compatibility.openshift.adaptSecurityContext=force")

    root = "containerSecurityContext.runAsUser=0,containerSecurityContext.runAsNonRoot=false"
    install(layout, root)
    expect("belongs to the user 0", upgrade(base))
    successor(base, root)
