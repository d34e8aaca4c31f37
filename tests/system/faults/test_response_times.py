"""Drills that limit response times, and so need an idle machine."""

import re

import pytest
from harness import ROOT

LOADS = re.findall(r'\bload\(\s*"(.+?)"', (ROOT / "tests/drills/hostile/src/growth/loads.rs").read_text())


@pytest.mark.parametrize(("server", "rounds"), [
    pytest.param("ours", 5, marks=pytest.mark.quiet),
    pytest.param("go", 5, marks=pytest.mark.control),
    pytest.param("ours", 20, marks=pytest.mark.measurement),
    pytest.param("go", 20, marks=pytest.mark.measurement),
])
def test_failover(plan, programs, server, rounds):
    """When the leader is killed or paused, no call to a follower fails, and no write is lost or made twice."""
    plan("failover", "--server", programs.server(server), "--client", programs / "bin/drill", "--rounds", rounds)


@pytest.mark.quiet
@pytest.mark.parametrize("server", ["ours", "checked"])
def test_hostile(host, programs, server):
    """One cluster keeps its leader, and serves other clients in time, through floods, slow readers and malformed input."""
    host.run("hostile", "--server", programs.server(server), "--dir", host.directory)


@pytest.mark.quiet
@pytest.mark.parametrize("server", ["ours", "checked"])
@pytest.mark.parametrize("load", LOADS, ids=lambda name: name.replace(" ", "-"))
def test_growth(host, programs, load, server):
    """Ten times as many watchers, streams, leases or users cost at most 30 times the CPU time, and stall no other client."""
    host.run("hostile", "--server", programs.server(server), "--dir", host.directory, "--only", load)
