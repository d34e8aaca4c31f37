"""Clients of other projects, and the proxies."""

import sys

import pytest
from harness import oracle, tool

from . import CONFORMANCE, PORT

SERVERS = [pytest.param("ours", marks=pytest.mark.clients), pytest.param("go", marks=pytest.mark.control)]


@pytest.mark.clients
def test_proxy(host, programs):
    """Our gateway and gRPC proxy take the command lines of Go's, and the proxy gives the same responses."""
    host.run(CONFORMANCE / "proxy/run.sh", oracle("etcd").parent, programs / "bin/etcd", programs / "bin/recorded", PORT, host.directory)


@pytest.mark.clients
def test_leasing_proxies(host, programs):
    """A counter loses no increment through three leasing proxies, one of which is Go's."""
    host.members(oracle("etcd"))
    host.run(sys.executable, CONFORMANCE / "proxy/owners.py", oracle(), programs / "bin/etcd", PORT)


@pytest.mark.parametrize("server", SERVERS)
def test_rust_client(host, programs, server):
    """The Rust crate `etcd-client` works."""
    members = host.members(programs.server(server))
    host.run(programs / "bin/rust-client", members.urls[0], members.directory)


@pytest.mark.parametrize("server", SERVERS)
def test_python_client(host, programs, server):
    """The Python library `etcd3` works."""
    members = host.members(programs.server(server))
    host.run(tool("etcd3/bin/python"), CONFORMANCE / "python/client.py", members.addresses[0])


@pytest.mark.parametrize("server", SERVERS)
def test_patroni(host, programs, server):
    """Patroni keeps one PostgreSQL primary and loses no row while members and databases fail."""
    host.members(programs.server(server), "--members", 3, "--tls")
    host.run(tool("patroni/bin/python"), CONFORMANCE / "patroni/patroni.py", PORT, programs.server(server).with_name("etcdctl"))


@pytest.mark.clients
def test_patroni_beside_a_standby(host, programs):
    """Patroni keeps its primary through twenty restarts of members, one of which is a learner."""
    host.members(programs.server("ours"), "--members", 3, "--tls")
    host.run(tool("patroni/bin/python"), CONFORMANCE / "patroni/standby.py", PORT, programs.server("ours"))


@pytest.mark.clients
@pytest.mark.parametrize("options", [[], ["-proxy", f"127.0.0.1:{PORT}", "-timeouts", 2000]], ids=["direct", "proxy"])
def test_once(host, programs, options):
    """No write of Go's client happens twice when thousands time out, also through the gRPC proxy."""
    host.members(programs / "bin/etcd", "--members", 3, "--flag", "--log-level=error")
    host.run(programs / "bin/once", *options)
