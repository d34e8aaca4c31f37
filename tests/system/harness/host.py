"""Gives a case a network, mounts and variables of its own, and ends every process that it leaves behind.

The calling thread enters the namespaces, so that the test's own sockets reach its members. New threads and processes inherit them.
"""

import contextlib
import ctypes
import os
import resource
import shlex
import signal
import subprocess
from collections.abc import Iterator, Mapping
from pathlib import Path
from unittest import mock

import kit
import pytest

from . import ROOT

LIBC = ctypes.CDLL(None, use_errno=True)
CLONE_FS = 0x200
CLONE_NEWNS = 0x20000
CLONE_NEWNET = 0x40000000
PR_SET_CHILD_SUBREAPER = 36
# A command's output goes to its log. Only this many lines from its end go into pytest's report.
SHOWN_LINES = 60
# This reaps a command's orphans, so that a daemon's process ID does not outlive the daemon. It also ends the command if pytest is killed.
INIT = ["tini", "-s", "-g", "-p", "SIGTERM", "--"]


class Host:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.log = directory / "commands.log"
        self.cleanup = contextlib.ExitStack()

    def add_path(self, directory: Path) -> None:
        os.environ["PATH"] = f"{directory}:{os.environ['PATH']}"

    def run(self, *command: object, env: Mapping[str, object] | None = None, cwd: Path = ROOT,
            check: bool = True) -> subprocess.CompletedProcess[str]:
        """Runs a command to its end. The result's `stdout` has both output streams."""
        words = [str(word) for word in command]
        variables = os.environ | {name: str(value) for name, value in (env or {}).items()}
        with self.log.open("a+", errors="replace") as log:
            print("+", shlex.join(words), file=log, flush=True)
            start = log.tell()
            try:
                done = subprocess.run([*INIT, *words], cwd=cwd, env=variables, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                                      check=False)
            finally:
                log.seek(start)
                output = log.read()
                print(*output.splitlines()[-SHOWN_LINES:], sep="\n")

        if check and done.returncode != 0:
            last_line = output.strip().rpartition("\n")[2]
            pytest.fail(f"{words[0]} exited with {done.returncode}: {last_line}\n{shlex.join(words)}; see {self.log}", pytrace=False)
        return subprocess.CompletedProcess(words, done.returncode, output)

    def members(self, program: Path, *options: object, port: int = 2379) -> kit.Members:
        """Starts a cluster with the options of `kit up`. The rest of the case has the variables of its command."""
        command = ["kit", "up", "--program", program, "--port", port, "--dir", self.directory / "members", *options]
        holder = ["sh", "-c", "env | grep -E '^(KIT|ETCDCTL)_'; echo; exec cat"]
        process = subprocess.Popen([*map(str, command), "--", *holder], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        # This closes the holder's input, and waits until the kit has ended the members.
        self.cleanup.enter_context(process)

        while (line := process.stdout.readline()) != "\n":
            assert line, f"the members did not start; see {self.directory}/members"
            name, _, value = line.rstrip("\n").partition("=")
            os.environ[name] = value
        return kit.Members()


def system_call(name: str, *arguments: int) -> None:
    if getattr(LIBC, name)(*arguments) != 0:
        pytest.fail(f"{name}: {os.strerror(ctypes.get_errno())}; the system tests need root and namespaces", pytrace=False)


@contextlib.contextmanager
def namespaces() -> Iterator[None]:
    directory = Path.cwd()
    with open("/proc/thread-self/ns/net") as network, open("/proc/thread-self/ns/mnt") as mounts:
        system_call("unshare", CLONE_NEWNET | CLONE_NEWNS)
        try:
            # faketime leaves files in /dev/shm, which it names by process ID.
            subprocess.run(["sh", "-ec", "mount --make-rprivate /; mount -t tmpfs none /dev/shm; ip link set lo up"], check=True)
            yield
        finally:
            # A thread cannot change its mounts while it shares its working directory with another thread.
            system_call("unshare", CLONE_FS)
            system_call("setns", mounts.fileno(), CLONE_NEWNS)
            system_call("setns", network.fileno(), CLONE_NEWNET)
            os.chdir(directory)


def children() -> set[int]:
    found = set()
    for task in Path("/proc/self/task").iterdir():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            found.update(map(int, (task / "children").read_text().split()))
    return found


@contextlib.contextmanager
def reaping() -> Iterator[None]:
    """Orphans become children of this process, so killing its new children again and again reaches every descendant."""
    system_call("prctl", PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    earlier = children()

    def are_gone() -> bool:
        for child in children() - earlier:
            with contextlib.suppress(ProcessLookupError, ChildProcessError):
                os.kill(child, signal.SIGKILL)
                os.waitpid(child, os.WNOHANG)
        return not children() - earlier

    try:
        yield
    finally:
        kit.until("the case's processes have ended", are_gone)


@contextlib.contextmanager
def isolated(directory: Path) -> Iterator[Host]:
    # Some clients need as many descriptors as the member that they exhaust.
    _, descriptors_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors_max, descriptors_max))

    # The caller's proxy is unreachable from here, and its settings for etcd are meant for another cluster.
    variables = {name: value for name, value in os.environ.items()
                 if not name.lower().endswith("_proxy") and not name.startswith(("ETCD_", "ETCDCTL_"))}
    variables["PYTHONPATH"] = str(ROOT / "tests/kit/python")

    host = Host(directory)
    with mock.patch.dict(os.environ, variables, clear=True), namespaces(), reaping(), host.cleanup:
        yield host
