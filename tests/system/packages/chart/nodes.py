"""Kubernetes nodes in a throwaway machine, which the workers of a session share through file locks."""

import contextlib
import fcntl
import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

from harness import ROOT, Programs, oracle, tool
from harness.host import CLONE_NEWNET, system_call

from .. import MACHINE, SHARED, package
from .release import TAG, run

KUBECONFIG = "etc/kubernetes/super-admin.conf"
STOP = """
[ ! -e machine/unshare ] || "$0" stop machine
[ ! -e machine/containers/logs ] || cp -r machine/containers/logs machine/containers/pod-logs .
rm -rf machine
"""


class Nodes:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.machine = directory / "machine"
        self.shared = self.machine / "containers"
        self.stop_command = ["env", "--chdir", directory, "sh", "-ec", STOP, MACHINE]
        directory.mkdir(parents=True, exist_ok=True)

    @contextlib.contextmanager
    def lock(self, name: str, is_exclusive: bool = False) -> Iterator[Path]:
        path = self.directory / f"{name}.lock"
        with path.open("w") as file:
            fcntl.flock(file, fcntl.LOCK_EX if is_exclusive else fcntl.LOCK_SH)
            yield path

    def start(self, programs: Programs) -> None:
        (self.shared / "images").mkdir(parents=True)
        # Between two releases, both images have the same tag. The node imports them in the order of their names.
        shutil.copy(package(programs, "*-image.tar", "previous"), self.shared / "images/last-release.tar")
        shutil.copy(package(programs, "*-image.tar"), self.shared / "images")
        run(ROOT / "tests/kubernetes/images.sh", self.shared / "images", oracle("3.5/etcd"), programs.server("3.6"))
        run("cp", "--recursive", "--link", tool("nodes/bin"), self.shared)
        shutil.copytree(ROOT / "tests/kubernetes", self.shared / "tests/kubernetes")

        subprocess.run([MACHINE, "start", self.machine], check=True)
        print(self.run("tests/kubernetes/node.sh"))
        (self.machine / "ready").touch()

    def run(self, *command: str | Path, check: bool = True) -> str:
        """Runs a command on the first node."""
        variables = ["HOME=/run", f"PATH={SHARED}/bin:/usr/sbin:/usr/bin", f"KUBECONFIG=/{KUBECONFIG}", f"TAG={TAG}"]
        return run(MACHINE, "run", self.machine, "env", "-i", "--chdir", SHARED, *variables, *command, check=check)

    def first_process(self) -> Path:
        return Path("/proc", run("pgrep", "--parent", (self.machine / "unshare").read_text().strip()).strip())

    def connect(self, directory: Path) -> None:
        """Gives a case's host the first node's network, names and access to Kubernetes. The host's end undoes this."""
        process = self.first_process()
        with (process / "ns/net").open() as network:
            system_call("setns", network.fileno(), CLONE_NEWNET)
        for name in ["etc/hosts", "etc/resolv.conf"]:
            run("mount", "--bind", shutil.copy(process / "root" / name, directory), f"/{name}")
        os.environ["KUBECONFIG"] = shutil.copy(process / "root" / KUBECONFIG, directory)
