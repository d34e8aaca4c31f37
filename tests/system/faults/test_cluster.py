"""Clusters under faults, and beside other releases. A seed fixes the order of the faults, but not the timing."""

import pytest
from harness import oracle

SERVERS = ["ours", pytest.param("checked", marks=pytest.mark.commit)]
# Each kind of fault occurs once in this many rounds.
EVERY_FAULT = 30


@pytest.mark.cluster
@pytest.mark.parametrize("server", ["ours", "go"])
def test_doctor(plan, programs, server):
    """The doctor names each member that a fault has made ill, and finds nothing once the fault has healed."""
    plan("doctor", "--server", programs.server(server), "--quorate", programs / "bin/quorate", "--rounds", EVERY_FAULT, "--seed=1")


@pytest.mark.cluster
@pytest.mark.parametrize(("server", "rounds", "seed"), [
    ("ours", EVERY_FAULT, 1),
    ("checked", EVERY_FAULT, 2),
    pytest.param("checked", 8, 3, marks=pytest.mark.commit),
])
def test_faults(plan, programs, server, rounds, seed):
    """Requests stay linearizable, and watches complete, through kills, pauses, partitions, full disks and lost hosts."""
    etcd = programs.server(server)
    plan("faults", "--server", etcd, "--etcdctl", etcd.with_name("etcdctl"), "--rounds", rounds, "--seed", seed)


@pytest.mark.cluster
@pytest.mark.parametrize("server", SERVERS)
def test_runbook(plan, programs, server):
    """Three members form a cluster when an operator starts them in different orders."""
    etcd = programs.server(server)
    plan("runbook", "--server", etcd, "--etcdctl", etcd.with_name("etcdctl"))


@pytest.mark.cluster
@pytest.mark.parametrize("server", SERVERS)
def test_corruption(plan, programs, server):
    """The cluster finds a value that was changed in one member's file."""
    plan("corruption", "--server", programs.server(server))


@pytest.mark.cluster
@pytest.mark.parametrize("release", ["3.4", "3.5", "3.6", "3.7"])
@pytest.mark.parametrize("server", ["ours", "checked"])
def test_mixed(plan, programs, server, release):
    """A member joins and leads Go members, and exchanges data directories and snapshots with them."""
    plan("mixed", "--ours", programs.server(server), "--go", programs.server(release))


@pytest.mark.cluster
@pytest.mark.parametrize(("server", "seed"), [("ours", 1), ("checked", 2)])
def test_restricted(plan, programs, server, seed):
    """Hashes stay equal while restricted users send transactions during a migration from etcd 3.4 or 3.5."""
    plan("restricted", "--ours", programs.server(server), "--go", oracle(), "--seed", seed)


@pytest.mark.cluster
def test_roll(plan, programs):
    """A rolling upgrade from the last release, and back, loses no write under load."""
    plan("roll", "--from", programs.server("previous"), "--to", programs.server("ours"))


@pytest.mark.cluster
def test_roll_to_next_etcd(plan, programs):
    """A rolling upgrade to etcd 3.8, and back after a downgrade, loses no write under load."""
    plan("roll", "--from", programs.server("ours"), "--to", programs.server("3.8"))


@pytest.mark.fresh
@pytest.mark.parametrize("name", ["faults", "doctor", "restricted", "damage"])
def test_new_seed(plan, programs, name):
    """The drills with fixed seeds also pass with a new one, which they print."""
    etcd = programs.server("checked")
    tools = ["--server", etcd, "--etcdctl", etcd.with_name("etcdctl")]
    options = {
        "faults": [*tools, "--rounds", EVERY_FAULT],
        "doctor": ["--server", etcd, "--quorate", etcd.with_name("quorate"), "--rounds", EVERY_FAULT],
        "restricted": ["--ours", etcd, "--go", oracle()],
        # Ten damages beside Go members reach each earlier release.
        "damage": [*tools, "--go", oracle(), "--beside-go=10", "--rounds=20"],
    }
    plan(name, *options[name])


@pytest.mark.ageing
@pytest.mark.timeout(75 * 60)
def test_ageing(plan, programs):
    """An hour of random faults beside a Go member loses no write, and a member's memory, descriptors and files stay bounded."""
    plan("faults", "--server", *map(programs.server, ["ours", "checked", "go"]), "--minutes=60")
