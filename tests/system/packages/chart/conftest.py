"""The fixture `chart` suffices for rendering. A drill takes `r`, which is a release on real nodes."""

import os
import re
import shutil
import subprocess
import time

import pytest
from harness import TARGET, tool
from harness.fixtures import HAS_FAILED

from .. import package
from .nodes import Nodes
from .release import CHART, RENAMED_CHART, Release, run

LONGEST_FIRST = ["test_sequence", "test_resize", "test_bitnami_12", "test_disasters", "test_life", "test_last_release", "test_bitnami_8", "test_finish",
                 "test_rendered", "test_copied_namespace", "test_dead_node"]
# This drill replaces the nodes' own store. So it runs last and alone, and a drill that still follows gets new nodes.
ALONE = "test_kubeadm"
# A drill's time includes its wait for the nodes.
DRILL_SECONDS_MAX = 4500


def pytest_collection_modifyitems(items):
    def rank(item):
        name = item.originalname
        return name == ALONE, [*LONGEST_FIRST, name].index(name)

    places = [place for place, item in enumerate(items) if item.get_closest_marker("chart")]
    for place, item in zip(places, sorted((items[place] for place in places), key=rank), strict=True):
        item.add_marker(pytest.mark.timeout(DRILL_SECONDS_MAX))
        items[place] = item


@pytest.fixture
def chart(host, programs, pytestconfig):
    """Makes the host's directory the current one, and puts the packed charts and an unpacked copy there."""
    os.chdir(host.directory)
    os.environ["HOME"] = str(host.directory)
    host.add_path(tool("nodes/bin"))
    host.add_path(host.directory)
    os.symlink(tool("helm3/bin/helm"), "helm3")

    shutil.copy(package(programs, "quorate-*.tgz"), CHART)
    shutil.copy(package(programs, "etcd-*.tgz"), RENAMED_CHART)
    run("tar", "-xf", CHART)
    if theirs := pytestconfig.option.bitnami_charts:
        run("cp", f"{theirs}/8.tgz", f"{theirs}/12.tgz", ".")


@pytest.fixture(scope="session")
def session_nodes(testrun_uid):
    nodes = Nodes(TARGET / "system" / f"nodes-{testrun_uid[:8]}")
    with nodes.lock("workers") as lock:
        # This process gets the lock when the last worker has ended, even by a kill.
        with (nodes.directory / "stop.log").open("a") as log:
            subprocess.run(["setsid", "--fork", "flock", lock, *nodes.stop_command], stdout=log, stderr=log, check=True)
        yield nodes


@pytest.fixture
def nodes(request, session_nodes, programs):
    """Running nodes. This fixture must come before `host`, which would end their processes with the case."""
    nodes = session_nodes
    is_alone = request.node.originalname == ALONE
    with nodes.lock("drills", is_exclusive=is_alone):
        with nodes.lock("start", is_exclusive=True):
            if not nodes.machine.exists():
                nodes.start(programs)
        assert (nodes.machine / "ready").exists(), f"the nodes did not start; see {nodes.directory}"

        yield nodes
        if is_alone:
            run(*nodes.stop_command)
        else:
            assert nodes.run("pgrep", "--full", "kubernetes/firewall.py", check=False), "the firewall has ended"


@pytest.fixture
def r(request, nodes, host, chart):
    nodes.connect(host.directory)
    name = "-".join(re.findall("[a-z0-9]+", request.node.name.removeprefix("test_")))
    release = Release(f"{name}-{time.strftime('%H%M%S')}", nodes.shared)
    yield release

    if request.node.stash.get(HAS_FAILED, False):
        release.keep_logs()
    release.kubectl("delete", "namespace", release.namespace, "--wait=false", check=False)
