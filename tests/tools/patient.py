"""A cluster for `quorate doctor` to examine, and an operator who does what the doctor's text says."""

import os
import re
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from kit import PATIENCE, Exact, Failure, until

PASSWORD = "secret"


@dataclass
class Diagnosis:
    code: int
    text: str
    seconds: float

    def findings(self) -> list[str]:
        return re.findall(r"^(?:critical|warning) ([a-z-]+): ", self.text, re.MULTILINE)

    def steps(self, heading: str) -> list[str]:
        """Returns the indented lines below the first line that matches `heading`."""
        block = re.search(rf"^{heading}.*\n((?:    .*\n)*)", self.text, re.MULTILINE)
        return [line.strip() for line in block[1].splitlines()]


class Member:
    def __init__(self, cluster: "Cluster", number: int) -> None:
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
    """Members at 127.0.NUMBER.1 and so on. The doctor is given only the first."""

    def __init__(self, program: str, directory: Path, number: int) -> None:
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

    def doctor(self, *flags: str, at: str = "m1") -> Diagnosis:
        begun = time.monotonic()
        done = self.run(["quorate", "doctor", *self.flags(at), *flags])
        if PASSWORD in done.stdout or done.stderr:
            raise Failure(f"the doctor prints a password or an error: {done.stdout}{done.stderr}")
        return Diagnosis(done.returncode, done.stdout, time.monotonic() - begun)

    def await_finding(self, finding: str, code: int, *flags: str, pause: float = 1) -> Diagnosis:
        """Waits until the doctor names `finding` first, and exits with `code`."""
        def attempt() -> Diagnosis | None:
            found = self.doctor(*flags)
            return found if (found.findings()[:1], found.code) == ([finding], code) else time.sleep(pause)
        return until(f"{finding} is the first finding", attempt)

    def await_health(self, *flags: str) -> None:
        def attempt() -> bool:
            found = self.doctor(*flags)
            return found.code == 0 and f"No findings. {len(self.members)} of {len(self.members)} " in found.text
        until("the doctor finds nothing", attempt, 30)

    def follow(self, steps: Sequence[str], read_note: Callable[[str], object] = str) -> None:
        """Runs the commands in a shell, and starts and restarts the members. Other lines go to `read_note`."""
        starting = [found[1] for step in steps if (found := re.match(r"Start (m\d) on its host", step))]
        if starting:
            self.launch(*starting)
        for step in steps:
            if step.startswith("$ "):
                self.must(["sh", "-c", step[2:]], f"{PASSWORD}\n" * 2)
            elif found := re.fullmatch(r"Restart (m\d(?:, m\d)*)(?: one at a time)?(?:\.| with (.*))", step):
                for name in found[1].split(", "):
                    self[name].set(*(found[2] or "").split())
                    self[name].restart()
            else:
                read_note(step)

    def cure(self, finding: str, code: int, read_note: Callable[[str], object] = str, pause: float = 1) -> Diagnosis:
        """Waits for the finding, does what it says, and waits until nothing is found."""
        found = self.await_finding(finding, code, pause=pause)
        self.follow(found.steps(rf"\w+ {finding}:"), read_note)
        self.await_health()
        return found
