"""Compares the framing of responses with Go etcd's. tests/conformance/README.md describes the client."""

import sys

import pytest
from harness import oracle

from . import CONFORMANCE

SERVERS = [pytest.param("ours", marks=pytest.mark.comparisons), pytest.param("go", marks=pytest.mark.control)]


@pytest.mark.seeds(1)
@pytest.mark.parametrize("route", ["plain", "tls", "split-tls", "proxy", "proxy-tls"])
@pytest.mark.parametrize("server", SERVERS)
@pytest.mark.usefixtures("small_socket_buffers")
def test_shape(host, programs, server, route, seed):
    """Responses have Go etcd's message boundaries, headers and trailers over gRPC, HTTP/1.1 and WebSocket."""
    host.run(sys.executable, CONFORMANCE / "shape/shape.py", "--reference", oracle("etcd"), "--server", programs.server(server),
             "--route", route, "--seed", seed, "--dir", host.directory)
