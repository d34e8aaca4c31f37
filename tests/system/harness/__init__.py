"""The plugins that pytest.ini loads, and the places of the files that the tests use."""

import os
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[3]
TARGET = (ROOT / os.environ.get("CARGO_TARGET_DIR", "target")).resolve()


def required(path: Path, remedy: str) -> Path:
    """Returns the path. A missing prerequisite is a failure, because a skip would leave the gate green."""
    if not path.exists():
        pytest.fail(f"{path} is missing; run {remedy}", pytrace=False)
    return path


def oracle(name: str = "") -> Path:
    """Returns a file of Go etcd, such as `etcd` or `3.5/etcdctl`. tests/conformance/oracles.sh lists them."""
    return required(TARGET / "oracle" / name, "tests/setup.sh")


def tool(name: str) -> Path:
    """Returns a file of another project, such as `stores/bin`. tests/setup.sh lists them."""
    return required(TARGET / "tools" / name, "tests/setup.sh")


class Programs:
    """The folder that tests/build.sh fills. `programs / "bin/etcd"` is the path of a file that exists."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory.resolve()

    def __truediv__(self, name: str) -> Path:
        return required(self.directory / name, "tests/build.sh")

    def server(self, name: str) -> Path:
        """Returns the etcd that a case's parameter names: ours, checked, previous, go, or a release of Go etcd."""
        if folder := {"ours": "bin", "checked": "checked", "previous": "previous/bin"}.get(name):
            return self / f"{folder}/etcd"
        folder = {"go": ".", "3.6": "last-release", "3.7": ".", "3.8": "next-release"}.get(name, name)
        return oracle(f"{folder}/etcd")
