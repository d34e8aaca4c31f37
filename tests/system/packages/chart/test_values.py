"""The chart's output and refusals. Only the last case needs nodes."""

import itertools
import json
import re
from pathlib import Path

import pytest
import yaml
from harness import ROOT

from .deployers import example
from .release import (
    CHART,
    IMAGE,
    PARENTS,
    RENAMED_CHART,
    TAG,
    UNPACKED_CHART,
    Release,
    expect,
    flags,
    run,
)

pytestmark = pytest.mark.chart

SECRETS = ["auth.rbac.existingSecret=a", "auth.secret.existingSecret=b"]
WRONG = [
    "replicaCount=0", "replicaCount=three", "replicas=3", "image.repository=", "image.repository=bitnamilegacy/etcd",
    "image.repository=quorate:1", "auth.rbac.existingSecret=", "auth.secret.existingSecret=", "auth.rbac.rootPassword=both",
    "auth.client.existingSecret=c", "auth.peer.useAutoTLS=true", "auth.token.signMethod=none", "clusterVersion=4.0", "persistence.size=8GB",
    "autoCompactionMode=hourly", "autoCompactionRetention=1d", "disasterRecovery=true", "removeMemberOnContainerTermination=true",
    "backup.url=/elsewhere", "backup.url=/backup/a", "backup.recipient=PUBLIC_KEY", "recover.pod=other-0", "service.port=70000",
    "extraEnvVars[0].name=A,extraEnvVars[0].value=1", "volumePermissions.enabled=true", "metrics.prometheusRule.enabled=true",
    "image.tag=3.5.21-debian-12-r5", "recover.pod=my-etcd-0,recover.lost={my-etcd-0}", "recover.pod=my-etcd-3",
    "terminationGracePeriodSeconds=0", "restore.enabled=true,restore.url=/elsewhere/a.db", "extraVolumes[0].name=data",
    "global.compatibility.openshift.adaptSecurityContext=always", "networkPolicy.egress[0].ports[0].port=1,networkPolicy.enabled=false",
    "resources.limits.memory=256Mi", "resources.limits.cpu=0.05", "podSecurityContext.runAsUser=0",
    "service.loadBalancerSourceRanges={192.0.2.0/24}", "networkPolicy.enabled=true,networkPolicy.extraEgress[0].ports[0].port=1,networkPolicy.allowExternalEgress=null",
]


def render(*values: str, check: bool = True) -> str:
    return run("helm", "template", "my", CHART, *flags(IMAGE, *SECRETS, *values), check=check)


def objects(*values: str) -> dict[str, dict]:
    """Returns one object of each kind."""
    return {found["kind"]: found for found in yaml.safe_load_all(render(*values)) if found}


def test_protections(chart, programs) -> None:
    """A member accepts the settings of each combination of TLS values that the chart accepts."""
    switches = [f"auth.client.{value}" for value in ["secureTransport=true", "existingSecret=c", "enableAuthentication=true", "caDemandsCertificates=true"]]
    peers = ["auth.peer.secureTransport=false,auth.secret.existingSecret=", "auth.peer.secureTransport=prepare", "auth.peer.secureTransport=true"]
    Path("size").write_text("3")
    accepted = 0
    for peer, *chosen in itertools.product(peers, *([None, switch] for switch in switches)):
        values = [peer, *filter(None, chosen)]
        if "kind: StatefulSet" not in render(*values, check=False):
            continue
        accepted += 1
        env = objects(*values)["StatefulSet"]["spec"]["template"]["spec"]["containers"][0]["env"]
        variables = [re.sub(r"\$\(\w+\)", "a", f"{one['name']}={one['value']}") for one in env if "value" in one]
        variables.append("ETCD_QUORATE_CLUSTER_SIZE_FILE=size")
        report = run("env", *variables, programs / "bin/quorate", "doctor", "--migrate", "--write-out=json", "--", "etcd", check=False)
        expect('"migration"', report)
        assert "migrate-setting" not in report, report
    assert accepted == 26


def test_unencrypted_backup(chart) -> None:
    """With a key, the verification and the restore accept unencrypted chains only from a location that the release writes so."""
    keyed = ["backup.url=/backup/a", "backup.existingClaim=c", "backup.identitySecret=key", "founding=false", "restore.enabled=true"]
    plain = "backup.extraArgs={--unencrypted}"
    for values, accepts in [([], [False, False]), ([plain], [True, True]), ([plain, "restore.url=/backup/b"], [True, False])]:
        found = objects(*keyed, *values)
        verify = found["CronJob"]["spec"]["jobTemplate"]["spec"]["template"]["spec"]["containers"][0]
        restore = found["StatefulSet"]["spec"]["template"]["spec"]["initContainers"][-1]
        assert ["--unencrypted" in container["command"] for container in [verify, restore]] == accepts


def test_conventions(chart) -> None:
    """Common labels, annotations and extra volumes reach their objects, and the security context adapts to OpenShift."""
    everything = [
        "--namespace=elsewhere", "backup.url=/backup/a", "backup.existingClaim=c", "networkPolicy.enabled=true", "metrics.podMonitor.enabled=true",
        "commonLabels.common=a", "commonAnnotations.common=a", "podLabels.pod=a", "podAnnotations.pod=a", "podLabels.mesh=in", "jobPodLabels.mesh=out",
        "extraVolumes[0].name=ca,extraVolumes[0].configMap.name=ca", "extraVolumeMounts[0].name=ca,extraVolumeMounts[0].mountPath=/ca",
    ]
    for metadata in (found["metadata"] for found in yaml.safe_load_all(render(*everything)) if found):
        assert (metadata["namespace"], metadata["labels"]["common"], metadata["annotations"]["common"]) == ("elsewhere", "a", "a"), metadata
    found = objects(*everything) | objects(*everything, "recover.pod=my-etcd-0")
    member, record, verify = (one["spec"]["template"] for one in [found["StatefulSet"], found["Deployment"], found["CronJob"]["spec"]["jobTemplate"]])
    selector = found["StatefulSet"]["spec"]["selector"]["matchLabels"]
    for pod in [member, record, verify]:
        labels = pod["metadata"]["labels"]
        assert {"common", "pod"} <= labels.keys() & pod["metadata"]["annotations"].keys()
        assert (pod is member) == (labels["mesh"] == "in") == (selector.items() <= labels.items())
        assert pod["spec"]["automountServiceAccountToken"] == (pod is record)
    for spec in [member["spec"], verify["spec"]]:
        assert {"name": "ca", "configMap": {"name": "ca"}} in spec["volumes"]
        assert all({"name": "ca", "mountPath": "/ca"} in one["volumeMounts"] for one in spec["containers"] + spec.get("initContainers", []))
    assert member["spec"]["terminationGracePeriodSeconds"] == 300

    openshift, adapt = "--api-versions=security.openshift.io/v1", "global.compatibility.openshift.adaptSecurityContext="
    for values in [[openshift], [adapt + "force"], [openshift, adapt + "auto", "containerSecurityContext.runAsUser=7"]]:
        assert not re.search("(runAsUser|runAsGroup|fsGroup):", render(*everything, *values)), values
    for values in [[adapt + "auto"], [openshift, adapt + "disabled"]]:
        expect("runAsUser: 1001", render(*values))
    expect("runAsUser: 1000680000", render(openshift, "podSecurityContext.runAsUser=1000680000"))


def test_policy(chart) -> None:
    """The NetworkPolicy exists only on request, and follows our values and Bitnami's."""
    assert "NetworkPolicy" not in objects()
    argo = "--api-versions=networking.k8s.io/v1/NetworkPolicy"
    expect("set networkPolicy.enabled", render(argo, check=False))
    assert "NetworkPolicy" not in objects(argo, "networkPolicy.enabled=false")
    for values in [['--set-json=networkPolicy.clientsFrom=[{"podSelector": {}}]'], ["networkPolicy.enabled=true", "--set-json=networkPolicy.egress=[]"]]:
        assert objects(argo, *values)["NetworkPolicy"]["spec"]["policyTypes"] == ["Ingress"]
    egress = objects("networkPolicy.egress[0].ports[0].port=443")["NetworkPolicy"]["spec"]["egress"]
    assert {port["port"] for rule in egress for port in rule["ports"]} == {53, 443, 2379, 2380, 2381}

    theirs = {"enabled": True, "allowExternal": False, "ingressNSMatchLabels": {"team": "a"}, "ingressNSPodMatchLabels": {"app": "b"},
              "extraIngress": [{"ports": [{"port": 1}]}], "allowExternalEgress": False, "extraEgress": [{"ports": [{"port": 2}]}]}
    spec = objects(argo, f"--set-json=networkPolicy={json.dumps(theirs)}")["NetworkPolicy"]["spec"]
    clients, extra, _members = spec["ingress"]
    assert clients["from"] == [{"podSelector": {"matchLabels": {"my-etcd-client": "true"}}},
                               {"namespaceSelector": {"matchLabels": {"team": "a"}}, "podSelector": {"matchLabels": {"app": "b"}}}]
    assert [extra] == theirs["extraIngress"]
    assert {port["port"] for rule in spec["egress"] for port in rule["ports"]} == {53, 2, 2379, 2380, 2381}
    expect("set networkPolicy.enabled", render("networkPolicy.allowExternal=false", check=False))


def test_open_clusters(chart) -> None:
    """A client port stays open beside a password or the secret only if the values say so."""
    for value, is_kept in [("null", True), ("true", True), ("false", False)]:
        assert ("ALLOW_NONE_AUTHENTICATION" in render(f"auth.rbac.keepOpenCluster={value}")) == is_kept

    own = ["auth.client.secureTransport=true", "auth.client.existingSecret=c"]
    expect("ETCD_AUTO_TLS", render(*own))
    own += ["auth.rbac.create=false", "auth.rbac.existingSecret="]
    expect("also guards the client port", render(*own, check=False))
    assert "ETCD_AUTO_TLS" not in render(*own, "auth.client.enableAuthentication=true")


def test_complete_values(chart) -> None:
    """Incomplete or contradictory values are refused, and both packed charts render the examples alike."""
    error = render("complete=true", check=False)
    for value in ["auth.rbac.create", "auth.peer.secureTransport", "auth.token.type", "clusterVersion", "networkPolicy.enabled"]:
        expect(f"complete values need {value}", error)

    for path in (UNPACKED_CHART / "examples").iterdir():
        texts = [run("helm", "template", "my", packed, f"--values={path}") for packed in [RENAMED_CHART, CHART]]
        expect("# Source: etcd/", texts[0])
        assert texts[0].replace("# Source: etcd/", "# Source: quorate/") == texts[1]
        assert 'ETCD_QUORATE_FOUNDING: "false"' in texts[0] or "end-founding" in texts[0]
    error = render(example("bitnami-8"), "auth.rbac.create=false", "networkPolicy.enabled=true", "backup.url=s3://a", check=False)
    expect("keepOpenCluster", error)
    expect("keeps the pods from the backup location", error)
    unused = [example("new"), "networkPolicy.enabled=false"]
    expect("networkPolicy.clientsFrom and networkPolicy.ingress have no effect", render(*unused, check=False))


def test_pruned_secrets(chart) -> None:
    """Without a cluster, values that name Bitnami's Secrets are refused only if the sync may prune a key."""
    first_sync = ["auth.rbac.existingSecret=my-etcd", "auth.token.type=jwt", "auth.token.privateKey.existingSecret=my-etcd-jwt-token",
                  "clusterVersion=3.6", "auth.peer.secureTransport=false", "auth.secret.existingSecret="]
    for name in ["my-etcd", "my-etcd-jwt-token"]:
        expect(f"a chart may delete the Secret {name}:", render(*first_sync, check=False))

    render(*first_sync, "clusterVersion=latest")
    for peers in ["prepare", "true"]:
        render(*first_sync, f"auth.peer.secureTransport={peers}", "auth.secret.existingSecret=my-etcd")
    for password in ["create=false", "existingSecretPasswordKey=own", "existingSecret=,auth.rbac.rootPassword=given"]:
        render(*first_sync, "auth.token.privateKey.existingSecret=my-etcd", f"auth.rbac.{password}")


def test_their_variables(chart) -> None:
    """Variables that were written for Bitnami's chart do not keep a member from starting."""
    def variables(**given: str) -> list[tuple]:
        extra = json.dumps([{"name": name, "value": value} for name, value in given.items()])
        pod = objects(f"--set-json=extraEnvVars={extra}")["StatefulSet"]["spec"]["template"]["spec"]
        return [(one["name"], one.get("value")) for one in pod["containers"][0]["env"]]

    members = "a=http://a:2380"
    for state in ["new", "existing"]:
        assert variables(ETCD_INITIAL_CLUSTER_STATE=state, ETCD_INITIAL_CLUSTER=members) == variables()
    assert ("ETCD_INITIAL_CLUSTER", members) in variables(ETCD_INITIAL_CLUSTER=members, ETCD_QUORATE_PEERS_DNS="")
    assert variables(ETCD_NAME="$(MY_POD_NAME)")[-2:] == [("MY_POD_NAME", "$(POD)"), ("ETCD_NAME", "$(MY_POD_NAME)")]


def test_sample_images(chart) -> None:
    """Every sample names the image as a release publishes it."""
    texts = [run("helm", "template", CHART, f"--values={path}") for path in UNPACKED_CHART.glob("examples/*")]
    texts += [path.read_text() for path in ROOT.glob("packaging/kubernetes/*.yaml")]
    images = {image for text in texts for image in re.findall(r"image: (\S+)", text)}
    for path in ROOT.glob("packaging/bitnami/chart-*.yaml"):
        images.add("{registry}/{repository}:{tag}".format(**yaml.safe_load(path.read_text())["image"]))
    assert images == {f"registry.example.com/quorate/etcd:{TAG}"}


def test_sibling(chart) -> None:
    """Our `common.names.fullname` does not replace that of a library in the same parent."""
    parent = Path("parent")
    for folder in [parent, parent / "charts/sibling", parent / "charts/sibling/charts/common"]:
        (folder / "templates").mkdir(parents=True)
        (folder / "Chart.yaml").write_text(json.dumps({"apiVersion": "v2", "name": folder.name, "version": "1.0.0"}))
    (folder / "templates/_names.tpl").write_text('{{ define "common.names.fullname" }}theirs{{ end }}')
    (parent / "charts/sibling/templates/a.yaml").write_text('name: {{ include "common.names.fullname" . }}')
    run("cp", CHART, parent / "charts")
    expect("name: theirs", run("helm", "template", parent, *flags(*[f"quorate.{value}" for value in [IMAGE, *SECRETS]])))


def test_plain_output(chart) -> None:
    """The chart passes Helm's linter, renders the same each time, and gives the checked-in manifest."""
    run("helm", "lint", "--strict", CHART, *flags(IMAGE, *SECRETS))
    assert run(ROOT / "packaging/kubernetes/render.sh") == (ROOT / "packaging/kubernetes/etcd.yaml").read_text(), "run render.sh"
    assert render() == render() and "kind: Secret" not in render() and "helm.sh/hook" not in render()
    expect('"2000000"', render(f"--values={PARENTS}/mayastor.yaml"))
    assert render("extraEnvVars[0].name=ETCD_QUORATE_REPLACE_AFTER,extraEnvVars[0].value=1h").count("REPLACE_AFTER") == 1


@pytest.mark.parametrize("value", WRONG, ids=lambda value: value.rpartition(",")[2])
def test_wrong_value(chart, value: str) -> None:
    """A wrong value is refused with an error that names it."""
    error = render(value, check=False)
    assert error.startswith("Error")
    expect(value.rpartition("=")[0].rpartition(".")[2], error)


def test_monitoring(chart) -> None:
    """The PrometheusRule has every alert, and the PodMonitor scrapes the jobs that they name."""
    watched = render("metrics.podMonitor.enabled=true", "metrics.prometheusRule.enabled=true", "backup.url=/backup/a", "backup.existingClaim=c")
    specs = {found["kind"]: found.get("spec") for found in yaml.safe_load_all(watched)}
    rules = json.dumps(specs["PrometheusRule"])
    assert rules.count('"alert"') == sum(path.read_text().count("- alert:") for path in (ROOT / "packaging/helm/alerts").iterdir())
    assert '=\\"etcd' not in rules
    assert not re.search(r'quorate:\w+[ )]', rules), "a rule reads the records of other releases"
    for endpoint in specs["PodMonitor"]["podMetricsEndpoints"]:
        expect(f'job=\\"{endpoint["relabelings"][0]["replacement"]}\\"', rules)
        expect(f'"name": "{endpoint["port"]}"', json.dumps(specs["StatefulSet"]))


def test_parents(r: Release) -> None:
    """Kubernetes accepts the objects for the values of APISIX, Mayastor and Milvus."""
    for parent in PARENTS.iterdir():
        r.kubectl("create", "--dry-run=server", "--filename=-", text=render(f"--values={parent}", f"--namespace={r.namespace}"))
