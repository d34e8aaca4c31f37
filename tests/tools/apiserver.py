"""Runs a kube-apiserver on one member. `kit`, `kube-apiserver` and `kubectl` must be on the PATH."""

import contextlib
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

from kit import PATIENCE, Failure, Members
from kubernetes import ControlPlane

# Each case has its own network namespace, so a fixed port is free.
PORT = 31443


class ApiServer(ControlPlane):
    """A control plane without controllers and without compaction, so that only the test changes objects and history."""

    def __init__(self, members: Members, flags: Sequence[str]) -> None:
        super().__init__(Path(shutil.which("kube-apiserver")).parent, PORT, members)
        self.members, self.flags = members, flags

    def run(self, name: str, flags: Sequence[str]) -> None:
        if name == "kube-apiserver":
            super().run(name, [*flags, "--etcd-compaction-interval=0", *self.flags])

    def start_controllers(self) -> None:
        """Starts all of Kubernetes' default controllers, the garbage collector among them."""
        flags = [f"--kubeconfig={self.directory}/kubeconfig", "--secure-port=0", "--leader-elect=false", "--kube-api-qps=500"]
        super().run("kube-controller-manager", flags)

    def restart(self, flags: Sequence[str]) -> None:
        self.end()
        self.flags = flags
        self.start(self.members)

    def kubectl(self, *words: str, stdin: str = "") -> str:
        """Returns the standard output."""
        options = [f"--kubeconfig={self.directory}/kubeconfig", f"--cache-dir={self.directory}/kubectl"]
        done = subprocess.run(["kubectl", *options, *words], input=stdin, capture_output=True, text=True, timeout=PATIENCE, check=False)
        if done.returncode != 0:
            raise Failure(f"kubectl {' '.join(words)}: {done.stderr.strip()}")
        return done.stdout


@contextlib.contextmanager
def running(server: str, directory: str | Path, flags: Sequence[str] = ()) -> Iterator[ApiServer]:
    """Yields a ready API server with the further `flags`, whose member runs the program `server`.

    The script first starts anew inside `kit up`, so call this before any other work. From then on, `etcdctl` and
    `quorate` find the member and its certificates through the variables `ETCDCTL_*`.
    """
    if "KIT_DIR" not in os.environ:
        os.execvp("kit", ["kit", "up", "--tls", "--program", server, "--dir", f"{directory}/kit", "--", sys.executable, *sys.argv])
    api = ApiServer(Members(), flags)
    try:
        api.start(api.members)
        yield api
    finally:
        api.end()
