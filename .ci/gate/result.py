"""A group's result: a small file in .ci/results, which is committed, so that a run can resume on another machine."""

import dataclasses
import json
from dataclasses import dataclass, field
from pathlib import Path

from .checkout import ROOT

DIRECTORY = ROOT / ".ci/results"


@dataclass
class Test:
    """The sum of one test function's cases."""

    subject: str
    passed: int = 0
    skipped: int = 0
    cpu_seconds: float = 0


@dataclass
class Result:
    group: str
    # The packages' commit, and the hash of its product code.
    commit: str
    product: str
    # A mended test comes from a later commit than the packages.
    tests_commit: str
    machine: str
    # The SHA-256 of each tested program.
    checksums: dict[str, str] = field(default_factory=dict)
    has_passed: bool = False
    seconds: int = 0
    failed: list[str] = field(default_factory=list)
    # The reason for each failed attempt, by case. A failure outside any case has the group's name.
    reasons: dict[str, list[str]] = field(default_factory=dict)
    # Each reason for a skip or for a special setting, with its cases.
    remarks: dict[str, list[str]] = field(default_factory=dict)
    tests: dict[str, Test] = field(default_factory=dict)

    @staticmethod
    def load(group: str) -> Result | None:
        path = DIRECTORY / f"{group}.json"
        if not path.exists():
            return None

        fields = json.loads(path.read_text())
        fields["tests"] = {name: Test(**test) for name, test in fields["tests"].items()}
        return Result(**fields)

    def save(self) -> None:
        DIRECTORY.mkdir(exist_ok=True)
        (DIRECTORY / f"{self.group}.json").write_text(json.dumps(dataclasses.asdict(self), indent=2) + "\n")

    def add_reason(self, case: str, reason: str) -> None:
        self.reasons.setdefault(case, []).append(reason)

    def add_outcomes(self, path: Path) -> None:
        """Reads the file of pytest's option `--outcomes` (tests/system/harness/results.py)."""
        for attempt in map(json.loads, sorted(path.read_text().splitlines())):
            case = attempt["case"]
            test = self.tests.setdefault(case.partition("[")[0], Test(attempt["subject"]))
            test.cpu_seconds = round(test.cpu_seconds + attempt["cpu_seconds"], 1)

            match attempt["outcome"]:
                case "passed":
                    test.passed += 1
                case "skipped":
                    test.skipped += 1
                case "rerun":
                    pass  # The next attempt decides.
                case _:
                    self.failed.append(case)

            for reason in attempt["reasons"]:
                self.add_reason(case, reason)
            for remark in attempt["remarks"]:
                self.remarks.setdefault(remark, []).append(case)


def passed_result(group: str, product: str) -> Result | str:
    """Returns the group's result if it has passed on this product code, and otherwise the reason why it does not count."""
    result = Result.load(group)
    if result is None:
        return f"{group} has no result"
    if result.product != product:
        return f"{group} ran on {result.commit[:10]}, which has other product code"
    if not result.has_passed:
        return f"{group} has not passed: {', '.join(result.failed) or 'its set-up or its run broke off'}"
    return result
