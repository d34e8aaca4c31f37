"""The cases of a file share a cluster and a browser. Each case writes under a prefix of its own, and so can run alone."""

import contextlib

import pytest
from harness.fixtures import HAS_FAILED, host_for

from .browser import chromium
from .members import PATIENT_FLAGS, Members
from .stage import Stage


@pytest.fixture(scope="module", params=["ours", "go"])
def shared_stage(request, programs, worker_id):
    with (
        contextlib.contextmanager(host_for)(request.node, programs, f"{request.path.stem}-{request.param}-{worker_id}") as host,
        contextlib.closing(Members(programs.server(request.param), host.directory / "members", *PATIENT_FLAGS)) as members,
        chromium() as browser,
    ):
        yield Stage(members, browser, host.directory)


@pytest.fixture
def stage(request, shared_stage):
    """Also checks that no page has logged an error, requested another origin, or got credentials. A failure leaves screenshots."""
    shared_stage.tabs.clear()
    shared_stage.members.revive()
    with shared_stage.cleanup:
        yield shared_stage
        faults = [fault for tab in shared_stage.tabs for fault in tab.all_faults()]
        if faults or request.node.stash.get(HAS_FAILED, False):
            for number, tab in enumerate(shared_stage.tabs):
                print(f"tab {number} is at {tab.page.url}")
                tab.page.screenshot(path=shared_stage.directory / f"{request.node.originalname}-{number}.png", full_page=True)
        assert not faults, "\n".join(faults)


@pytest.fixture
def members(stage):
    return stage.members


@pytest.fixture
def tab(stage):
    return stage.tab(stage.read_only)


@pytest.fixture
def editor(stage):
    """A tab of a console that may write."""
    return stage.tab(stage.writing)
