"""Runs a seeded mix of clients and a bystander (tests/conformance/mix) on three members with little memory.

The case's commands.log has each member's peak of anonymous memory, and the slowest call of each kind with the time at which it began.
"""

import json
import re
from pathlib import Path

import pytest

MEBIBYTES = {"128": 128, "512": 512, "unlimited": 0}
FRONT_THREADS = {"threads": 2, "inline": -1}
# A bystander's call that is shorter than this passes, however fast Go etcd is.
PROMPT_NANOSECONDS = 10**9


def limit_memory(host, mib):
    meminfo = host.directory / "meminfo"
    meminfo.write_text(re.sub(r"MemTotal:.*", f"MemTotal: {mib * 1024} kB", Path("/proc/meminfo").read_text()))
    host.run("mount", "--bind", meminfo, "/proc/meminfo")


def run_mix(host, name, seed, mib, *options):
    """Returns the figures of each stage."""
    report = host.directory / f"{name}.json"
    # The long timeout spares a busy machine an election.
    members = ["kit", "up", "--members", 3, "--dir", host.directory / name, "--flag", "--election-timeout=4000", *options]
    clients = ["env", "-u", "GOMEMLIMIT", "mix", "-mib", mib, "-seed", seed, "-report", report]
    # GOMEMLIMIT is a soft limit, so it needs a margin.
    host.run(*members, "--", *clients, env={"GOMEMLIMIT": f"{mib * 3 // 4}MiB" if mib else "off"})
    return json.loads(report.read_text())


def exceeds_memory(stage):
    return 0 < stage["LimitMiB"] <= stage["PeakMiB"]


def faults(stage, slowest_on_go=0, failed_on_go=0):
    bystander = stage["Bystander"]
    found = {
        "a member exceeded the memory": exceeds_memory(stage),
        "the bystander failed": bystander["Failed"] > 0 or bystander["Calls"] == 0,
        "the bystander waited": bystander["Slowest"] >= PROMPT_NANOSECONDS and bystander["Slowest"] > slowest_on_go,
        "other clients failed": stage["Others"]["Failed"] > 0 and failed_on_go == 0,
    }
    return [fault for fault, is_found in found.items() if is_found]


@pytest.fixture
def compare(host, programs, record_property):
    def run(seed, size, layout, *, always_runs_go):
        go = programs.server("go")
        if mib := MEBIBYTES[size]:
            limit_memory(host, mib)

        threads = f"--quorate-front-threads={FRONT_THREADS[layout]}"
        ours = run_mix(host, "ours", seed, mib, "--program", programs.server("ours"), "--flag", threads)
        if not always_runs_go and not any(map(faults, ours)):
            return

        excused = 0
        for our, their in zip(ours, run_mix(host, "go", seed, mib, "--program", go), strict=True):
            found = faults(our, their["Bystander"]["Slowest"], their["Others"]["Failed"])
            if found and exceeds_memory(their):
                record_property("excused", f"Go etcd exceeded the memory in the stage {our['Name']}; on Quorate, {', '.join(found)}")
                excused += 1
            else:
                assert not found, f"{our}; Go etcd has {their}"
        assert excused < len(ours), "every stage is excused, so nothing is proved"

    return run


@pytest.mark.quiet
@pytest.mark.seeds(1)
@pytest.mark.parametrize("layout", FRONT_THREADS)
@pytest.mark.parametrize("size", MEBIBYTES)
def test_memory(compare, seed, size, layout):
    """Wherever Go etcd serves a mix of clients within the memory, so does Quorate, and it serves a bystander promptly."""
    compare(seed, size, layout, always_runs_go=False)


@pytest.mark.measurement
@pytest.mark.seeds(10)
def test_spread(compare, seed):
    """Measures both servers, with the one size and layout that the seed's number selects."""
    combinations = [(size, layout) for layout in FRONT_THREADS for size in MEBIBYTES]
    compare(seed, *combinations[seed % len(combinations)], always_runs_go=True)
