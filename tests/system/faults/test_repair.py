"""Damaged files, power cuts, and hosts that replace each other."""

import pytest
from harness import oracle

pytestmark = pytest.mark.repair


@pytest.mark.parametrize(("server", "rounds", "beside_go", "seed"), [
    # Each kind of damage occurs once in 15 rounds.
    ("ours", 15, 3, 1),
    ("checked", 15, 3, 2),
    pytest.param("checked", 4, 0, 3, marks=pytest.mark.commit),
])
def test_damage(plan, programs, server, rounds, beside_go, seed):
    """A member whose log or database is damaged under load repairs itself, and no write is lost."""
    etcd = programs.server(server)
    go = ["--go", oracle(), "--beside-go", beside_go] if beside_go else []
    plan("damage", "--server", etcd, "--etcdctl", etcd.with_name("etcdctl"), *go, "--rounds", rounds, "--seed", seed)


def test_power(host, programs):
    """Power cuts of all members at once, on ext4, XFS and btrfs, lose no acknowledged write and start no repair."""
    host.run("power", "--server", programs.server("ours"), "--cuts=15", "--dir", host.directory)


@pytest.fixture
def autoscaling(programs):
    return ["--server", programs.server("ours"), "--etcdctl", programs / "bin/etcdctl", "--go", oracle()]


def test_auto_replacement(plan, autoscaling):
    """New hosts take the places of destroyed ones without a command, and no write is lost."""
    plan("auto", *autoscaling, "--rounds=6")


def test_auto_mixed(plan, autoscaling):
    """Hosts replace each other beside a Go member, but not while it leads."""
    plan("auto-mixed", *autoscaling)


def test_auto_rivals(plan, autoscaling):
    """After a mistaken recovery or a cloned disk, one cluster remains, with all its acknowledged writes."""
    plan("auto-rivals", *autoscaling)


def test_auto_life(plan, programs, autoscaling):
    """A Go cluster is converted to automatic membership, resized and restored, and keeps every write up to the backup."""
    plan("auto-life", *autoscaling, "--etcdutl", programs / "bin/etcdutl")
