"""Runs one group after another, so that a group that needs a quiet machine has it."""

import json
import os
import platform
import signal
import subprocess
import sys
import time

from . import report
from .checkout import (
    ROOT,
    TARGET,
    Group,
    Refusal,
    built_commit,
    checksums,
    clean_commit,
    groups,
    product_of,
)
from .result import Result, passed_result


def new_result(group: Group) -> Result:
    commit = built_commit()
    system = platform.freedesktop_os_release()
    machine = f"{system['ID']} {system.get('VERSION_ID', '')}, {platform.machine()}, {os.cpu_count()} cores"
    return Result(group.name, commit, product_of(commit), clean_commit(), machine, checksums())


def run(group: Group) -> bool:
    print(f"\n== {group.name}: {group.subject}")
    result = new_result(group)
    # If this run breaks off, the group counts as failed.
    result.save()
    if subprocess.call(["tests/setup.sh", "runner", *group.setup], cwd=ROOT) != 0:
        result.add_reason(group.name, "the set-up has failed")
        result.save()
        return False

    outcomes = TARGET / "system" / f"{group.name}.jsonl"
    outcomes.unlink(missing_ok=True)
    command = [str(TARGET / "tools/python/bin/pytest"), "-c", "tests/system/pytest.ini", "--rootdir=.", "tests/system", ".ci/test_source.py",
               "-m", group.name, "-n", str(group.at_once), "-v", f"--outcomes={outcomes}"]
    begun = time.monotonic()
    ending = "the run was interrupted"
    try:
        # The variable could leave cases out.
        code = subprocess.call(command, cwd=ROOT, env=os.environ | {"PYTEST_ADDOPTS": ""})
        if built_commit() != result.commit or checksums() != result.checksums or clean_commit() != result.tests_commit:
            raise Refusal(f"the programs or the checkout changed while {group.name} ran")
        result.has_passed = code == 0
        ending = f"pytest has exited with {code}"
    except Refusal:
        ending = "the programs or the checkout have changed"
        raise
    finally:
        result.seconds = round(time.monotonic() - begun)
        if outcomes.exists():
            result.add_outcomes(outcomes)
        if not result.has_passed and not result.failed:
            result.add_reason(group.name, ending)
        result.save()
    return result.has_passed


def release(names: list[str]) -> None:
    known = {group.name: group for group in groups()}
    if unknown := [name for name in names if name not in known]:
        raise Refusal(f"there is no group '{unknown[0]}'; the groups are: {' '.join(known)}")

    product = product_of("HEAD")
    names = names or [group.name for group in groups("release") if isinstance(passed_result(group.name, product), str)]
    if failed := [name for name in names if not run(known[name])]:
        raise Refusal(f"FAILED: {' '.join(failed)}")


def main() -> None:
    # An interrupted run must still record its failures.
    for number in (signal.SIGHUP, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)

    match sys.argv[1:]:
        case ["release", *names]:
            release(names)
        case ["groups", *when]:
            print(json.dumps([group.name for group in groups("release", *when)]))
        case ["report"]:
            report.write()
        case _:
            raise Refusal("use .ci/run")


try:
    main()
except Refusal as refusal:
    sys.exit(f"gate: {refusal}")
