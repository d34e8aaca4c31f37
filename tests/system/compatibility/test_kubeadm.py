"""Starts a member from the unchanged static pod that kubeadm writes."""

import os
import re
import subprocess
import textwrap
import urllib.request
from pathlib import Path

import pytest
from harness import ROOT, tool
from kit import PATIENCE, Exact, until

ADDRESS = "192.0.2.1"
CAP = "ETCD_QUORATE_CLUSTER_VERSION_MAX"
CONFIGURATION = """\
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {{advertiseAddress: {address}}}
nodeRegistration: {{name: plane, criSocket: "unix://{directory}/none.sock"}}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: {version}
certificatesDir: {directory}/pki
{settings}    dataDir: {directory}/data
"""


def run(*command: str | Path, **variables: str) -> str:
    done = subprocess.run(command, env=os.environ | variables, stdout=subprocess.PIPE, text=True, timeout=PATIENCE, check=True)
    return done.stdout


def find(pattern: str, text: str) -> str:
    found = re.search(pattern, text, re.MULTILINE)
    assert found, f"no {pattern} in {text}"
    return found[1]


def write_pod(kubeadm: Path, version: str, settings: str, directory: Path) -> str:
    """Lets kubeadm make the certificates and the pod, and returns the pod's manifest."""
    config = directory / "kubeadm.yaml"
    config.write_text(CONFIGURATION.format(address=ADDRESS, directory=directory, version=version, settings=settings))
    for name in ["ca", "server", "peer", "healthcheck-client"]:
        run(kubeadm, "init", "phase", "certs", f"etcd-{name}", "--config", config)
    # A dry run keeps the manifest out of /etc/kubernetes.
    phase = ["init", "phase", "etcd", "local", "--dry-run"]
    return run(kubeadm, *phase, "--config", config, KUBEADM_INIT_DRYRUN_DIR=str(directory))


def probe_url(pod: str, kind: str) -> str:
    probe = find(rf"^    {kind}Probe:\n((?:      .*\n)+)", pod)
    scheme, host, port, path = (find(rf" {key}: (.*)", probe) for key in ["scheme", "host", "port", "path"])
    if not port.isdigit():
        port = find(rf"containerPort: (\d+)\n *name: {port}$", pod)
    return f"{scheme.lower()}://{host}:{port}{path}"


def get(url: str) -> str | None:
    """Returns the body of a successful response."""
    try:
        with urllib.request.urlopen(url, timeout=PATIENCE) as response:
            return response.read().decode()
    except OSError:
        return None


def check_member(pod: str, programs: Path, directory: Path) -> None:
    program, *flags = re.findall(r"- (.*)", find(r"^  - command:\n((?:    - .*\n)+)", pod))
    variables = dict(re.findall(r'- name: (ETCD_\w+)\n +value: "?([^"\n]*)', pod))
    log = directory / "member.log"
    with log.open("wb") as output:
        member = Exact(programs / program, flags, output, variables)

    def passes(kind: str) -> bool:
        assert member.exit_code() is None, log.read_text()
        return get(probe_url(pod, kind)) is not None

    try:
        for kind in ["startup", "liveness", "readiness"]:
            until(f"the {kind} probe passes", lambda kind=kind: passes(kind))
        metrics_url = find(r"--listen-metrics-urls=(.*)", pod) + "/metrics"
        metrics = get(metrics_url) or ""
        find(r'^(etcd_server_feature_enabled\{name="InitialCorruptCheck".*\} 1)$', metrics)
        if cap := variables.get(CAP):
            until("the cluster version is the cap", lambda: f'cluster_version="{cap}"}} 1' in (get(metrics_url) or ""))
        pki = directory / "pki/etcd"
        run(programs / "etcdctl", "--endpoints", find(r"--advertise-client-urls=(.*)", pod), "--cacert", pki / "ca.crt",
            "--cert", pki / "healthcheck-client.crt", "--key", pki / "healthcheck-client.key",
            "--dial-timeout=60s", "--command-timeout=60s", "put", "key", "value")
    finally:
        member.kill()


def check_recipe(pod: str, version: str, page: str, tag: str) -> None:
    """The pod must have the version cap and the image that the page pushes. kubeadm must read its tag as a current version."""
    find(f"name: ({CAP})$", pod)
    image = find(r"^    image: (.*)", pod)
    assert image.endswith(f":{tag}")
    assert f"podman push localhost/quorate:{tag} {image}\n" in page
    # kubeadm 1.33 writes the old flags whatever the tag is.
    assert ("--experimental-" in pod) == version.startswith("v1.33.")


@pytest.mark.clients
@pytest.mark.parametrize("recipe", ["default", "documented"])
@pytest.mark.parametrize("release", ["1.33", "1.34"])
def test_static_pod(host, programs, release, recipe):
    """A member starts from kubeadm's static pod and passes its probes, with the default settings and with the manual's."""
    run("ip", "address", "add", f"{ADDRESS}/32", "dev", "lo")
    kubeadm = tool(f"kubeadm-{release}/bin/kubeadm")
    version = find(r"^(v\d+\.\d+\.\d+)", run(kubeadm, "version", "-o", "short"))

    if recipe == "documented":
        tag = run(ROOT / "packaging/image/tag.sh", programs / "bin/etcd").strip()
        page = re.sub(r"\bVERSION\b", find(r"-quorate\.(.*)", tag), (ROOT / "docs/managers.md").read_text())
        settings = textwrap.dedent(find(r"^   ```yaml\n(   etcd:\n(?:     .*\n)+)   ```", page))
        pod = write_pod(kubeadm, version, settings, host.directory)
        check_recipe(pod, version, page, tag)
    else:
        pod = write_pod(kubeadm, version, "etcd:\n  local:\n", host.directory)
    check_member(pod, programs / "bin", host.directory)
