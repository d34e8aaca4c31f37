"""A cluster for `quorate doctor` to examine, and an operator who does what the doctor's text says."""

import re
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from kit import Failure, until
from kit.cluster import Cluster

PASSWORD = "never-printed"
# The conditions that do not hold in the staged troubles. All others do.
ALTERNATIVES = ("If its data is lost", "If they are running", "If they are gone", "To see")


def command(step: str) -> str | None:
    """Returns the command of a step, with a condition or without."""
    found = re.search(r"(?:^\$|:) ((?:etcdctl|quorate) .*)", step)
    return found[1] if found else None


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


class Patient(Cluster):
    """The doctor is given only the first member."""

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
            if (line := command(step)) and not step.startswith(ALTERNATIVES):
                self.must(["sh", "-c", line], f"{PASSWORD}\n" * 2)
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
