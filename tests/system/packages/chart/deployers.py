"""The tools that deploy a chart, and the manual's steps around them."""

import json
import re

import yaml

from .release import UNPACKED_CHART, Release, flags, run

CREDENTIALS = "my-etcd-credentials"
NO_PRUNING = "argocd.argoproj.io/sync-options"


def example(name: str) -> str:
    return f"--values={UNPACKED_CHART}/examples/{name}.yaml"


def parse(manifest: str) -> dict[str, dict]:
    return {f"{one['kind']}/{one['metadata']['name']}": one for one in yaml.load_all(manifest, yaml.CSafeLoader) if one}


def render(r: Release, chart: str, *values: str) -> str:
    """Renders as Argo CD does: with the cluster's version and kinds, but without a connection."""
    return r.helm("template", chart, "--kube-version=1.34.3", "--api-versions=networking.k8s.io/v1/NetworkPolicy",
                  "--api-versions=apps/v1/StatefulSet", *flags(*values))


def make_secret(r: Release, name: str, *more: str) -> None:
    run("quorate", "secret", "new", "--output", r.dir / name)
    r.kubectl("create", "secret", "generic", name, f"--from-file=quorate-secret={r.dir / name}", *more)


def make_credentials(r: Release) -> None:
    make_secret(r, CREDENTIALS, "--from-literal=etcd-root-password=own")
    r.login = ["--user=root:own"]


def copy_credentials(r: Release) -> None:
    r.create("v1", "Secret", CREDENTIALS, data=r.get("secrets/my-etcd")["data"] | r.get("secrets/my-etcd-jwt-token")["data"])
    keep_secrets(r)


def keep_secrets(r: Release) -> None:
    r.kubectl("annotate", "--overwrite", "secret", "my-etcd", "my-etcd-jwt-token", "helm.sh/resource-policy=keep", f"{NO_PRUNING}=Prune=false")


def follow_notes(r: Release, notes: str, name: str) -> str:
    """Copies the keys as an upgrade's notes say, and returns the flag for the values that they print."""
    assert not any(login.partition(":")[2] in notes for login in r.login), notes
    for command in re.findall(r"^\$ (.*)", notes, re.MULTILINE):
        run("sh", "-ec", command)
    (r.dir / name).write_text(notes.partition("\n---\n")[2])
    return f"--values={r.dir / name}"


class Helm:
    def __init__(self, r: Release) -> None:
        self.r = r

    def deploy(self, chart: str, values: list[str]) -> int:
        output = self.r.helm("upgrade", chart, "--install", "--reset-values", "--history-max=0", *flags(*values))
        return int(re.search(r"REVISION: (\d+)", output)[1])

    def roll_back(self, revision: int) -> None:
        if self.r.helm_program == "helm3":
            # The manual has this step, because Helm 3 cannot take a kept Secret back into the release.
            for name in self.secrets(f"--revision={revision}") - self.secrets():
                self.r.kubectl("delete", name, "--ignore-not-found")
        self.r.helm("rollback", str(revision), "--history-max=0")

    def secrets(self, *revision: str) -> set[str]:
        manifest = run("helm3", "get", "manifest", "my", "--namespace", self.r.namespace, *revision)
        return {name for name in parse(manifest) if name.startswith("Secret/")}

    def uninstall(self) -> None:
        self.r.helm("uninstall")


class Renderer:
    """Applies what it renders, and prunes the rest. Like Argo CD, it prunes in spite of `helm.sh/resource-policy`."""

    def __init__(self, r: Release) -> None:
        self.r, self.history, self.tracked = r, [], set()

    def deploy(self, chart: str, values: list[str]) -> int:
        self.history.append(render(self.r, chart, "--no-hooks", *values))
        self.roll_back(len(self.history))
        return len(self.history)

    def roll_back(self, revision: int) -> None:
        manifest = self.history[revision - 1]
        wanted = parse(manifest).keys()
        for name in self.tracked - wanted:
            annotations = json.loads(self.r.kubectl("get", name, "--output=json"))["metadata"]["annotations"]
            if "Prune=false" not in annotations.get(NO_PRUNING, ""):
                self.r.kubectl("delete", name)
                self.tracked.remove(name)
        self.r.kubectl("apply", "--filename=-", text=manifest)
        self.tracked |= wanted

    def uninstall(self) -> None:
        self.r.kubectl("delete", *self.tracked)
        self.tracked.clear()
