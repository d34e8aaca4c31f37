"""A case runs on Quorate and on Go etcd, unless it has its own parameter `server`."""

import contextlib

import pytest
from harness.api_server import ApiServer

from .patient import Patient


@pytest.fixture(params=["ours", "go"])
def server(request):
    return request.param


@pytest.fixture
def cluster(host, programs, server):
    """It has no members yet. Its commands and their output go to members/log."""
    return host.cleanup.enter_context(contextlib.closing(Patient(programs.server(server), host.directory / "members", 1)))


@pytest.fixture
def api(host, programs, server):
    """An API server on one member, which `etcdctl` and `quorate` find without flags."""
    return ApiServer(host.directory, host.members(programs.server(server), "--tls"))
