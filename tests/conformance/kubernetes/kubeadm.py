#!/usr/bin/env python3
"""Starts a member from the unchanged static pod that kubeadm writes, and runs the pod's probes. Each kubeadm writes two
pods: with its default settings, and with those of docs/managers.md.

  kubeadm.py PROGRAMS DIRECTORY KUBEADM...

The pods have fixed ports, so this must run in a new network namespace.
"""

import os
import re
import subprocess
import sys
import textwrap
import urllib.request
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "kit/python"))
from kit import PATIENCE, Exact, Failure, until

ROOT = Path(__file__).resolve().parents[3]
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
    if not found:
        raise Failure(f"no {pattern} in {text}")
    return found[1]


def write_pod(kubeadm: Path, version: str, settings: str, directory: Path) -> str:
    """Lets kubeadm make the certificates and the pod, and returns the pod's manifest."""
    directory.mkdir(parents=True)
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
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=PATIENCE) as response:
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
        if member.exit_code() is not None:
            raise Failure(f"the member has exited: {log.read_text()}")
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
            "--dial-timeout=60s", "--command-timeout=60s", "put", "key", "value", NO_PROXY="*", no_proxy="*")
    finally:
        member.kill()


def check_recipe(pod: str, version: str, page: str, tag: str) -> None:
    """The pod must have the version cap and the image that the page pushes. kubeadm must read its tag as a current version."""
    find(f"name: ({CAP})$", pod)
    image = find(r"^    image: (.*)", pod)
    if not image.endswith(f":{tag}") or f"podman push localhost/quorate:{tag} {image}\n" not in page:
        raise Failure(f"docs/managers.md does not push {image} with the tag {tag}")
    # kubeadm 1.33 writes the old flags whatever the tag is.
    if ("--experimental-" in pod) != version.startswith("v1.33."):
        raise Failure(f"unexpected flags for the tag {tag}: {pod}")


def main() -> None:
    programs, directory, *kubeadms = (Path(argument).absolute() for argument in sys.argv[1:])
    run("ip", "link", "set", "lo", "up")
    run("ip", "address", "add", f"{ADDRESS}/32", "dev", "lo")
    tag = run(ROOT / "packaging/image/tag.sh", programs / "etcd").strip()
    page = re.sub(r"\bVERSION\b", find(r"-quorate\.(.*)", tag), (ROOT / "docs/managers.md").read_text())
    documented = textwrap.dedent(find(r"^   ```yaml\n(   etcd:\n(?:     .*\n)+)   ```", page))
    recipes = {"default": "etcd:\n  local:\n", "documented": documented}
    versions = [find(r"^(v\d+\.\d+\.\d+)", run(kubeadm, "version", "-o", "short")) for kubeadm in kubeadms]
    for kubeadm, version in zip(kubeadms, versions):
        for name, settings in recipes.items():
            scratch = directory / f"{version}-{name}"
            pod = write_pod(kubeadm, version, settings, scratch)
            if name == "documented":
                check_recipe(pod, version, page, tag)
            check_member(pod, programs, scratch)
    print(f"the default and the documented pods of {' and '.join(versions)} start, and their probes pass")


main()
