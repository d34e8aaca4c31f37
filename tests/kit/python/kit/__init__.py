"""Calls the command `kit` (tests/kit), which must be on the PATH, and waits for conditions."""

import contextlib
import json
import os
import select
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import IO

# The longest wait for any condition, in seconds.
PATIENCE = 90


class Failure(Exception):
    pass


def until[T](what: str, holds: Callable[[], T], seconds: float = PATIENCE) -> T:
    """Waits until `holds` returns a true value, and returns that value."""
    begun = time.monotonic()
    while True:
        held = holds()
        if held:
            return held
        if time.monotonic() - begun > seconds:
            raise Failure(f"not after {seconds} s: {what}")
        time.sleep(0.2)


class Members:
    """The members of the `kit up` that runs this script."""

    def __init__(self, etcdctl: str = "etcdctl") -> None:
        self.etcdctl = etcdctl
        self.directory = os.environ["KIT_DIR"]
        self.urls = os.environ["ETCDCTL_ENDPOINTS"].split(",")
        self.addresses = [url.partition("://")[2] for url in self.urls]
        self.ca, self.certificate, self.key = (os.environ.get(f"ETCDCTL_{name}") for name in ["CACERT", "CERT", "KEY"])

    def start(self, *numbers: int, program: str | None = None, flags: Sequence[str] = ()) -> None:
        """Starts stopped members on their data, and waits until they are healthy."""
        options = [f"--flag={flag}" for flag in flags] + ([f"--program={program}"] if program else [])
        self.request("start", *numbers, *options)

    def start_afresh(self, number: int, program: str) -> None:
        """Replaces a member with one that has the same name and addresses, and no data."""
        self.kill(number)
        shutil.rmtree(Path(self.directory, f"m{number}"))
        self.start(number, program=program)

    def stop(self, *numbers: int) -> None:
        self.request("stop", *numbers)

    def kill(self, *numbers: int) -> None:
        self.request("kill", *numbers)

    @staticmethod
    def request(*words: str | int) -> None:
        done = subprocess.run(["kit", *map(str, words)], capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise Failure(done.stderr.strip())

    def ctl(self, *command: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        return subprocess.run([self.etcdctl, *command], check=check, capture_output=True, text=True, timeout=PATIENCE)

    def are_healthy(self) -> bool:
        return self.ctl("endpoint", "health", check=False).returncode == 0

    def status(self, *flags: str) -> list[dict]:
        """Returns the status of each member that responds."""
        answered = self.ctl(*flags, "endpoint", "status", "-w", "json", check=False)
        return [one["Status"] for one in json.loads(answered.stdout or "[]")]


class Exact:
    """A program that `kit exact` runs with only the given arguments and variables."""

    def __init__(self, program: str | Path, arguments: Sequence[str], log: IO, variables: Mapping[str, str] | None = None,
                 directory: str | None = None) -> None:
        options = [f"--env={name}={value}" for name, value in (variables or {}).items()]
        self.process = subprocess.Popen(["kit", "exact", f"--program={program}", *options, "--", *arguments],
                                        cwd=directory, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log)

    def is_ready(self, seconds: float) -> bool:
        """Waits until the member reports that it serves, or exits."""
        if not select.select([self.process.stdout], [], [], seconds)[0]:
            return False
        if self.process.stdout.readline():
            return True
        self.process.wait()
        return False

    def exit_code(self) -> int | None:
        return self.process.poll()

    def kill(self) -> None:
        """Returns when the program has exited."""
        with contextlib.closing(self.process.stdout):
            self.process.send_signal(signal.SIGINT)
            try:
                self.process.wait(5)
            except subprocess.TimeoutExpired:
                # In a shell's background job, the kit ignores this signal until it has set its handler.
                self.process.send_signal(signal.SIGINT)
                self.process.wait()
