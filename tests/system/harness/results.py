"""With `--outcomes FILE`, writes a line of JSON for each attempt at a case, as soon as it ends. `.ci/gate` makes a group's result of them."""

import inspect
import json
import os
import re
from pathlib import Path

import pytest

CPU_AT_START = pytest.StashKey[float]()
REASON_END_CHARACTERS = 200


def cpu_seconds():
    """Includes the processes that have ended."""
    return sum(os.times()[:4])


def message(phase):
    crash = getattr(phase.longrepr, "reprcrash", None)
    return crash.message if crash else phase.longreprtext


def portable(text):
    """A result is committed, so paths lose their directories."""
    return " ".join(re.sub(r"(?<![\w/.])(/[\w.+-]+)+/", "", text).split())


def reason(phase):
    """Keeps the start of a failure's message and the end of the output."""
    text = portable(f"{message(phase)} {phase.capstdout} {phase.capstderr}")
    return text if len(text) <= 2 * REASON_END_CHARACTERS else f"{text[:REASON_END_CHARACTERS]} ... {text[-REASON_END_CHARACTERS:]}"


def pytest_addoption(parser):
    parser.addoption("--outcomes", type=Path, help="a file for each case's outcome, time and CPU time")


def pytest_configure(config):
    if config.option.outcomes and not hasattr(config, "workerinput"):
        config.pluginmanager.register(Recorder(config.option.outcomes))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_setup(item):
    item.stash[CPU_AT_START] = cpu_seconds()
    return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    report = yield
    # These attributes travel with the report, from the worker to the process that records.
    report.cpu_seconds = cpu_seconds() - item.stash[CPU_AT_START]
    report.subject = " ".join((inspect.getdoc(item.function) or "").split("\n\n")[0].split())
    return report


class Recorder:
    def __init__(self, path):
        self.path = path
        self.phases = {}
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text("")

    def pytest_runtest_logreport(self, report):
        self.phases.setdefault(report.nodeid, []).append(report)
        if report.when in ("setup", "call"):
            return

        phases = self.phases.pop(report.nodeid)
        outcomes = {phase.outcome for phase in phases}
        failures = [phase for phase in phases if phase.outcome in ("failed", "rerun")]
        attempt = {
            "case": report.nodeid.partition("@")[0],
            "outcome": next(outcome for outcome in ("failed", "rerun", "skipped", "passed") if outcome in outcomes),
            # The report of a crashed worker lacks both attributes.
            "subject": getattr(report, "subject", ""),
            "cpu_seconds": round(getattr(report, "cpu_seconds", 0), 1),
            "seconds": round(sum(phase.duration for phase in phases), 1),
            "reasons": [reason(phase) for phase in failures],
            "remarks": sorted({f"{kind}: {text}" for phase in phases for kind, text in phase.user_properties}),
        }
        with self.path.open("a") as file:
            print(json.dumps(attempt), file=file)
