"""Compares files, responses and command lines with Go etcd's. tests/conformance/README.md lists the intended differences."""

import re
import sys

import pytest
from harness import ROOT, oracle

from . import CONFORMANCE, PORT

pytestmark = pytest.mark.comparisons

UPGRADES = ["upgrade", "upgrade-killed"]
SAME_RELEASE = [*UPGRADES, "segments", "back-and-forth", "restore"]
# The scripts of tests/recorded/exchange, by the server that writes a data directory and the one that continues on it.
EXCHANGES = {
    ("3.4", "ours"): UPGRADES,
    ("3.5", "ours"): UPGRADES,
    ("3.7", "ours"): SAME_RELEASE,
    ("3.8", "ours"): ["downgrade"],
    ("ours", "3.7"): SAME_RELEASE,
    ("ours", "3.5"): ["rollback", "refuse", "restore-older"],
    ("ours", "3.4"): ["rollback"],
}


@pytest.fixture
def place(host):
    return ["--port", PORT, "--dir", host.directory / "members"]


@pytest.fixture
def both_servers(programs):
    return ["--reference", oracle("etcd"), "--server", programs / "bin/etcd"]


def test_bolt(host, programs):
    """Go's bbolt accepts Quorate's database files, and Quorate accepts its changes."""
    output = host.run(programs / "bin/bolt-tests", "--ignored", env={"BOLT_ORACLE": oracle("bolt-oracle")}).stdout
    assert " 0 passed" not in output


@pytest.mark.parametrize(("first", "second", "script"), [(*pair, script) for pair, scripts in EXCHANGES.items() for script in scripts])
def test_exchange(host, programs, place, first, second, script):
    """Quorate continues on the data of Go etcd 3.4 to 3.8, and Go etcd on Quorate's, unless its version is too new."""
    # Data is prepared with the etcdutl of the server that will read it, but 3.4 has none.
    etcdutl = oracle("etcdutl") if second == "3.4" else programs.server(second).with_name("etcdutl")
    cap = ["--server-flag", f"--quorate-cluster-version-max={second}"] if script == "rollback" else []
    kill = ["--kill"] if script.endswith("-killed") else []
    host.run(programs / "bin/recorded", "--server", programs.server(first), *cap, "--other", programs.server(second),
             "--etcdutl", etcdutl, *place, *kill, f"tests/recorded/exchange/{script.removesuffix('-killed')}.txt")


def test_compact_hash(host, programs):
    """Go's check of compactions raises no alarm in a mixed cluster with a large database."""
    host.members(programs / "bin/etcd", "--members", 3)
    host.run(CONFORMANCE / "compact-hash.sh", oracle("etcd"))


@pytest.mark.parametrize("server", ["ours", "checked"])
def test_crash(host, programs, place, server):
    """A member that is killed 50 times under load keeps every acknowledged write, and Go etcd reads the same data."""
    host.run(programs / "bin/crash", "--server", programs.server(server), "--etcdutl", oracle("etcdutl"), "--other", oracle("etcd"),
             "--rounds", 50, *place)


@pytest.mark.parametrize("server", ["ours", "checked"])
def test_beside(host, programs, place, server):
    """Quorate and Go etcd give the same responses to random requests."""
    host.run(programs / "bin/beside", "--reference", oracle("etcd"), "--server", programs.server(server), *place)


def test_secure(host, programs, both_servers, place):
    """The TLS settings of servers and clients act as in Go etcd."""
    host.run(programs / "bin/secure", *both_servers, "--reference-ctl", oracle("etcdctl"), "--ctl", programs / "bin/etcdctl", *place)


def test_certificates(host, programs):
    """Valid and invalid certificates get the verdicts of etcd's transport package."""
    host.run(programs / "bin/certificates", "-programs", programs / "bin")


def test_discovery(host, programs):
    """Mixed clusters bootstrap through the discovery service and through SRV records."""
    host.run(CONFORMANCE / "discovery.sh", oracle("etcd"), programs / "bin/etcd", oracle("etcdctl"), host.directory)


def test_config(host, both_servers, place):
    """Flags, variables and configuration files act as in Go etcd."""
    host.run(sys.executable, CONFORMANCE / "config/config.py", *both_servers, *place)


@pytest.mark.parametrize("command", ["etcd", "gateway", "grpc-proxy"])
@pytest.mark.parametrize("release", ["3.4", "3.5", "3.6"])
def test_earlier_flags(host, programs, release, command):
    """The contract that the Cargo tests enforce has every flag of etcd 3.4 to 3.6."""
    lines = (ROOT / "contract/flags-earlier.tsv").read_text().splitlines()
    rows = [line.split("\t") for line in lines if line.startswith(f"{command}\t")]
    known = {flag for _, flag, _, _, releases in rows if release in releases.split()}

    words = [] if command == "etcd" else [command, "start"]
    flags = set(re.findall(r"^ +--([a-z0-9-]+)", host.run(programs.server(release), *words, "--help").stdout, re.MULTILINE))
    assert flags
    assert not flags - known


def test_gateway(host, programs):
    """The JSON gateway responds as Go etcd's does, if it has Go's default for `--cors`."""
    host.members(oracle("etcd"), "--flag", "--cors=*", port=PORT)
    host.run(sys.executable, CONFORMANCE / "gateway/gateway.py", "--server", programs / "bin/etcd")


@pytest.mark.parametrize("table", ["commands", "cluster", "different"])
def test_etcdctl(host, programs, table):
    """Our etcdctl and Go's print the same, apart from the listed differences."""
    host.run(CONFORMANCE / "ctl/run.sh", oracle("etcdctl").parent, programs / "bin/etcdctl", PORT, CONFORMANCE / f"ctl/{table}.txt")


@pytest.mark.parametrize("client", ["ours", "go", "3.4"])
def test_sides(host, programs, both_servers, client):
    """Our etcdctl, Go's and that of 3.4 each print the same with both servers."""
    host.members(oracle("etcd"), port=PORT)
    host.run(sys.executable, CONFORMANCE / "sides/sides.py", *both_servers, "--etcdutl", oracle("etcdutl"),
             "--client", f"{client}={programs.server(client).with_name('etcdctl')}")


def test_etcdutl(host, programs):
    """Our etcdutl and Go's do the same to the same files, and both servers start on the results."""
    host.members(oracle("etcd"), port=PORT)
    host.run(CONFORMANCE / "utl/run.sh", oracle("etcdutl").parent, programs / "bin/etcdutl", programs / "bin/etcd")


# Go's CPU time for one read varies with its garbage collector.
@pytest.mark.flaky(reruns=1)
@pytest.mark.parametrize("seed", range(10))
def test_workload(host, programs, seed):
    """On a random workload, the space, the memory and the CPU time stay within their limits, relative to Go etcd's."""
    servers = ["--ours", programs.server("ours"), "--go", oracle("etcd")]
    host.run(programs / "bin/bench", "workloads", *servers, "--dir", host.directory, "--first-seed", seed, "--seeds", 1)
