"""This drill stands in for Flux' source-controller, which only serves archives."""

import hashlib
import http.server
import json
import subprocess
import threading
from pathlib import Path

import pytest
import yaml
from harness import tool
from kit import until

from . import deployers, migrations, policies
from .release import (
    PATIENCE,
    RENAMED_CHART,
    TAG,
    UNPACKED_CHART,
    Release,
    expect,
    fetch,
    run,
)

pytestmark = pytest.mark.chart

SOURCES, RELEASES = "source.toolkit.fluxcd.io", "helm.toolkit.fluxcd.io/v2"
OWN_VALUES = {"replicaCount": 3, "networkPolicy": {"allowExternal": False}}


class Archives(http.server.BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response_only(200)
        self.end_headers()
        self.wfile.write(Path(self.path).read_bytes())


def apply(r: Release, version: str, kind: str, name: str, **fields: dict) -> None:
    r.kubectl("apply", "--filename=-", text=json.dumps({"apiVersion": version, "kind": kind, "metadata": {"name": name}, **fields}))


def add_kinds(r: Release) -> None:
    r.kubectl("apply", "--server-side", f"--filename={tool('flux/helmreleases.yaml')}")
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    for kind, plural in [("HelmChart", "helmcharts"), ("OCIRepository", "ocirepositories"), ("ExternalArtifact", "externalartifacts")]:
        apply(r, "apiextensions.k8s.io/v1", "CustomResourceDefinition", f"{plural}.{SOURCES}", spec={
            "group": SOURCES, "scope": "Namespaced", "names": {"kind": kind, "plural": plural},
            "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}]})
    r.kubectl("wait", "crd", "--all", "--for=condition=Established")


def offer(r: Release, name: str, archive: Path, port: int) -> None:
    now = "2000-01-01T00:00:00Z"
    artifact = {"url": f"http://127.0.0.1:{port}{archive.resolve()}", "path": archive.name, "lastUpdateTime": now,
                "revision": yaml.safe_load(run("helm", "show", "chart", archive))["version"],
                "digest": f"sha256:{hashlib.sha256(archive.read_bytes()).hexdigest()}"}
    ready = {"type": "Ready", "status": "True", "reason": "Succeeded", "message": "", "lastTransitionTime": now, "observedGeneration": 1}
    r.create(f"{SOURCES}/v1", "HelmChart", name, status={"observedGeneration": 1, "artifact": artifact, "conditions": [ready]})


def reconcile(r: Release, chart: str, **spec) -> None:
    apply(r, RELEASES, "HelmRelease", "my", spec={"interval": "1h", "chartRef": {"kind": "HelmChart", "name": chart}, **spec})

    def is_ready() -> bool:
        found = r.get("helmreleases/my", f"apis/{RELEASES}")
        conditions = {one["type"]: one for one in found["status"].get("conditions", [])}
        assert "Stalled" not in conditions, conditions
        return found["status"]["observedGeneration"] == found["metadata"]["generation"] and conditions["Ready"]["status"] == "True"
    until("Flux' reconciliation", is_ready, PATIENCE)
    r.await_rollout()


def migrate(r: Release, port: int) -> None:
    theirs = Path(migrations.their_chart(12))
    if theirs.is_dir():
        run("helm", "package", theirs, "--destination", r.dir / "theirs")
        [theirs] = r.dir.glob("theirs/*")
    offer(r, "theirs", theirs, port)
    offer(r, "ours", Path(RENAMED_CHART), port)

    reconcile(r, "theirs", values=OWN_VALUES | {
        "layout": 12, "image": {"registry": "localhost", "repository": "go", "tag": "3.6"}, "auth": {"rbac": {"rootPassword": "theirs"}},
        "global": {"security": {"allowInsecureImages": True}}, "readinessProbe": {"initialDelaySeconds": 1}})
    migrations.enable_password(r)
    uid = r.get("statefulsets/my-etcd", "apis/apps/v1")["metadata"]["uid"]

    deployers.copy_credentials(r)
    r.kubectl("create", "configmap", "my-etcd-values", f"--from-file=values.yaml={UNPACKED_CHART}/examples/bitnami-12.yaml")
    with r.load("Flux migrates", failed_max=migrations.GO_FAILED_MAX):
        reconcile(r, "ours", valuesFrom=[{"kind": "ConfigMap", "name": "my-etcd-values"}], test={"enable": True},
                  values=OWN_VALUES | {"image": {"registry": "localhost", "repository": "quorate", "tag": TAG}})
    assert r.get("statefulsets/my-etcd", "apis/apps/v1")["metadata"]["uid"] == uid
    expect("quorate_", fetch(r.url(0, 2381) + "/metrics"))
    policies.check_fence(r)
    r.kubectl("delete", "helmrelease", "my")


def test_flux(r: Release) -> None:
    """Flux' helm-controller migrates a release of Bitnami's chart in place, under load."""
    add_kinds(r)
    policies.start_clients(r)
    r.kubectl("label", "pod/application", "my-etcd-client=true")
    command = ["env", f"RUNTIME_NAMESPACE={r.namespace}", tool("flux/helm-controller"),
               "--watch-all-namespaces=false", "--metrics-addr=0", "--health-addr=0"]
    with (http.server.HTTPServer(("127.0.0.1", 0), Archives) as server, (r.dir / "flux.log").open("w") as log,
          subprocess.Popen(command, stdout=log, stderr=log) as controller):
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            migrate(r, server.server_port)
        finally:
            controller.kill()
            server.shutdown()
