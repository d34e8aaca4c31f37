"""Members with exact command lines, for a test that has a network namespace of its own and changes flags between starts."""

import os
import shutil
import signal
import subprocess
import time
from collections.abc import Sequence
from pathlib import Path

from . import PATIENCE, Exact, Failure, certificates


class Member:
    def __init__(self, cluster: Cluster, number: int) -> None:
        self.name, self.program, self.host = f"m{number}", cluster.program, f"127.0.{cluster.number}.{number}"
        self.data, self.log = cluster.directory / self.name, cluster.directory / f"{self.name}.log"
        self.url, self.peer_url = (f"{cluster.scheme}://{self.host}:{port}" for port in (2379, 2380))
        self.flags = {"name": self.name, "data-dir": str(self.data), "listen-client-urls": self.url,
                      "advertise-client-urls": self.url, "listen-peer-urls": self.peer_url,
                      "initial-advertise-peer-urls": self.peer_url}
        self.variables: dict[str, str] = {}
        self.running: Exact | None = None

    def set(self, *flags: str) -> None:
        self.flags.update(flag.removeprefix("--").split("=", 1) for flag in flags)

    def start(self) -> None:
        with self.log.open("a") as log:
            arguments = [f"--{name}={value}" for name, value in self.flags.items()]
            self.running = Exact(self.program, arguments, log, self.variables)

    def await_ready(self) -> None:
        if not self.running.is_ready(PATIENCE):
            raise Failure(f"{self.name} does not serve; see {self.log}")

    def pid(self) -> int:
        tasks = Path(f"/proc/{self.running.process.pid}/task").glob("*/children")
        children = "".join(task.read_text() for task in tasks).split()
        # The kit has a second child.
        return next(int(pid) for pid in children if Path(f"/proc/{pid}/cmdline").read_text().startswith(f"{self.program}\0"))

    def kill(self) -> None:
        if self.running:
            self.running.kill()
        self.running = None

    def restart(self) -> None:
        self.kill()
        self.start()
        self.await_ready()


class Cluster:
    """Members at 127.0.NUMBER.1 and so on."""

    common_name: str | None = "member"

    def __init__(self, program: str | Path, directory: Path, number: int) -> None:
        self.program, self.directory, self.number, self.scheme = program, directory, number, "http"
        self.is_go = "Quorate" not in subprocess.check_output([program, "--version"], text=True)
        self.members: dict[str, Member] = {}
        self.connection: list[str] = []
        self.children: list[subprocess.Popen] = []
        directory.mkdir()
        self.log = (directory / "log").open("w", buffering=1)

    def __getitem__(self, name: str) -> Member:
        return self.members[name]

    def plan(self, size: int, *flags: str) -> list[Member]:
        self.members = {f"m{number}": Member(self, number) for number in range(1, size + 1)}
        for member in self.members.values():
            member.set(f"initial-cluster={self.initial()}", *flags)
        return list(self.members.values())

    def plan_tls(self, size: int, *flags: str) -> list[Member]:
        """Members and clients share one certificate. Its name has a space, which a printed command must quote."""
        self.scheme = "https"
        self.certificate = self.directory / "good one.crt"
        members = self.plan(size, *flags)
        key = self.issue(self.certificate, 100)
        files = [f"cert-file={self.certificate}", f"key-file={key}", f"trusted-ca-file={self.directory}/ca.crt"]
        for member in members:
            member.set(*files, *(f"peer-{flag}" for flag in files))
        self.connection = [f"--cacert={self.directory}/ca.crt", f"--cert={self.certificate}", f"--key={key}"]
        return members

    def hosts(self) -> list[str]:
        """Includes the address that connections between the members come from."""
        return ["127.0.0.1", *(member.host for member in self.members.values())]

    def issue(self, path: Path, days: int) -> Path:
        """Writes a certificate for all members, and returns the path of its key."""
        return certificates.issue(path, self.hosts(), authority=self.directory / "ca.crt", common_name=self.common_name, days=days)

    def initial(self) -> str:
        return ",".join(f"{name}={member.peer_url}" for name, member in self.members.items())

    def launch(self, *names: str) -> None:
        members = [self[name] for name in names or self.members]
        for member in members:
            member.start()
        for member in members:
            member.await_ready()

    def start(self, size: int, *flags: str) -> None:
        self.plan(size, *flags)
        self.launch()

    def close(self) -> None:
        for child in self.children:
            if child.poll() is None:
                os.killpg(child.pid, signal.SIGKILL)
            child.wait()
        for member in self.members.values():
            member.kill()
            shutil.rmtree(member.data, ignore_errors=True)
        self.log.close()

    def run(self, command: Sequence[str], text: str = "") -> subprocess.CompletedProcess[str]:
        done = subprocess.run(command, input=text, capture_output=True, text=True, check=False, cwd=self.directory,
                              timeout=PATIENCE)
        self.log.write(f"{time.strftime('%T')} + {' '.join(command)[:300]}\n{done.stdout}{done.stderr}")
        return done

    def must(self, command: Sequence[str], text: str = "") -> str:
        done = self.run(command, text)
        if done.returncode != 0:
            raise Failure(f"{command}: {done.stdout}{done.stderr}")
        return done.stdout

    def flags(self, at: str = "m1") -> list[str]:
        return [f"--endpoints={self[at].url}", *self.connection]

    def ctl(self, *words: str, text: str = "") -> str:
        return self.must(["etcdctl", *self.flags(), *words], text)

    def try_ctl(self, *words: str, text: str = "") -> bool:
        return self.run(["etcdctl", *self.flags(), *words], text).returncode == 0

    def spawn(self, line: str, output: Path) -> subprocess.Popen:
        with output.open("w") as file:
            self.children.append(subprocess.Popen(["sh", "-c", line], cwd=self.directory, stdout=file, stderr=file,
                                                  stdin=subprocess.DEVNULL, start_new_session=True))
        return self.children[-1]
