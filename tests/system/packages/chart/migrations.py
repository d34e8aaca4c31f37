"""Installs Go etcd in Bitnami's layout, and moves it to our chart."""

from pathlib import Path

from harness import ROOT

from .release import CHART, PARENTS, TAG, Release, flags

OUR_IMAGE = ["image.registry=localhost", "image.repository=quorate", f"image.tag={TAG}"]
VERSIONS = {8: "3.5", 12: "3.6"}
NO_HOOK = "removeMemberOnContainerTermination=false"
# A Go leader drops the writes that reach it while it hands over, and Go 3.5 cuts open calls. Only Go members stop in those steps.
GO_FAILED_MAX = 5
PASSWORD = "auth.rbac.rootPassword=theirs"
MILVUS, APISIX = (f"--values={PARENTS}/{name}.yaml" for name in ["milvus", "apisix"])


def their_chart(layout: int) -> str:
    return f"{layout}.tgz" if Path(f"{layout}.tgz").exists() else f"{ROOT}/tests/kubernetes/bitnami"


def their_values(layout: int) -> list[str]:
    return [f"layout={layout}", "image.registry=localhost", "image.repository=go", f"image.tag={VERSIONS[layout]}", "replicaCount=3",
            "global.security.allowInsecureImages=true", "readinessProbe.initialDelaySeconds=1"]


def install(r: Release, layout: int, *values: str) -> None:
    r.enforce("baseline")
    r.helm("install", their_chart(layout), *flags(*their_values(layout), *values))
    r.await_rollout()


def enable_password(r: Release) -> None:
    """The scripts of Bitnami's image would do this."""
    r.ctl("user", "add", "root:theirs")
    r.ctl("auth", "enable")
    r.login = ["--user=root:theirs"]


def migrate(r: Release, *values: str) -> None:
    r.helm("upgrade", CHART, *flags(*values, *OUR_IMAGE))
    r.await_rollout()
