"""What the chart renders and refuses without a cluster."""

import json
from pathlib import Path

import yaml
from release import CHART, IMAGE, Release, expect, flags, run

SECRETS = ["auth.rbac.existingSecret=a", "auth.secret.existingSecret=b"]
# Each error must name the last part of the value's name.
WRONG = [
    "replicaCount=0", "replicaCount=three", "replicas=3", "image.repository=", "image.repository=bitnamilegacy/etcd",
    "image.repository=quorate:1", "auth.rbac.existingSecret=", "auth.secret.existingSecret=", "auth.rbac.rootPassword=both",
    "auth.client.existingSecret=c", "auth.peer.useAutoTLS=true", "auth.token.signMethod=none", "clusterVersion=4.0", "persistence.size=8GB",
    "autoCompactionMode=hourly", "autoCompactionRetention=1d", "disasterRecovery=true", "removeMemberOnContainerTermination=true",
    "backup.url=/elsewhere", "backup.url=/backup/a", "backup.recipient=PUBLIC_KEY", "recover.pod=other-0", "service.port=70000",
    "extraEnvVars[0].name=A,extraEnvVars[0].value=1", "volumePermissions.enabled=true", "metrics.prometheusRule.enabled=true",
    "image.tag=3.5.21-debian-12-r5", "recover.pod=my-etcd-0,recover.lost={my-etcd-0}",
]


def render(*values: str, check: bool = True) -> str:
    return run("helm", "template", "my", CHART, *flags(IMAGE, *SECRETS, *values), check=check)


def check(r: Release) -> None:
    run("helm", "lint", "--strict", CHART, *flags(IMAGE, *SECRETS))
    assert run("packaging/kubernetes/render.sh") == Path("packaging/kubernetes/etcd.yaml").read_text(), "run render.sh"
    assert render() == render() and "kind: Secret" not in render() and "helm.sh/hook" not in render()
    for value in WRONG:
        error = render(value, check=False)
        assert error.startswith("Error"), value
        expect(value.rpartition("=")[0].rpartition(".")[2], error)

    for parent in Path("tests/kubernetes/parents").iterdir():
        r.kubectl("create", "--dry-run=server", "--filename=-", text=render(f"--values={parent}"))
    expect('"2000000"', render("--values=tests/kubernetes/parents/mayastor.yaml"))
    assert render("extraEnvVars[0].name=ETCD_QUORATE_REPLACE_AFTER,extraEnvVars[0].value=1h").count("REPLACE_AFTER") == 1

    watched = render("metrics.podMonitor.enabled=true", "metrics.prometheusRule.enabled=true", "backup.url=/backup/a", "backup.existingClaim=c")
    specs = {found["kind"]: found.get("spec") for found in yaml.safe_load_all(watched)}
    rules = json.dumps(specs["PrometheusRule"])
    assert rules.count('"alert"') == sum(path.read_text().count("- alert:") for path in Path("packaging/helm/alerts").iterdir())
    assert '=\\"etcd' not in rules
    for endpoint in specs["PodMonitor"]["podMetricsEndpoints"]:
        expect(f'job=\\"{endpoint["relabelings"][0]["replacement"]}\\"', rules)
        expect(f'"name": "{endpoint["port"]}"', json.dumps(specs["StatefulSet"]))
