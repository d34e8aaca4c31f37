"""The fixtures `programs` and `host`, and the marker `seeds`."""

import re
import shutil
from pathlib import Path

import pytest

from . import TARGET, Programs
from .host import isolated

HAS_FAILED = pytest.StashKey[bool]()


def seed_range(text):
    first, end = text.split("..")
    return range(int(first), int(end))


def pytest_configure(config):
    config.addinivalue_line("markers", "seeds(count): runs with the parameter `seed` from 0, or with the seeds of --seeds")


def pytest_generate_tests(metafunc):
    if marker := metafunc.definition.get_closest_marker("seeds"):
        chosen = metafunc.config.getoption("seeds")
        metafunc.parametrize("seed", range(*marker.args) if chosen is None else chosen)


def pytest_addoption(parser):
    parser.addoption("--seeds", type=seed_range, help="other seeds, as a range without its end, such as 30..100")
    parser.addoption("--programs", type=Path, default=TARGET / "programs", help="the folder that tests/build.sh has filled")
    parser.addoption("--bitnami-charts", type=lambda text: Path(text).resolve(),
                     help="a folder with Bitnami's own charts as 8.tgz and 12.tgz, in place of the stand-in")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    report = yield
    if report.failed:
        for node in item.listchain():
            node.stash[HAS_FAILED] = True
    return report


@pytest.fixture(scope="session")
def programs(pytestconfig):
    return Programs(pytestconfig.option.programs)


def host_for(node, programs, name):
    """Yields a host whose directory is in target/system. Its folders stay only after a failure, because data directories are large."""
    directory = TARGET / "system" / re.sub(r"[^\w.]+", "-", name.replace("test_", "")).strip("-")
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)

    with isolated(directory) as host:
        host.add_path(programs / "bin")
        yield host

    if not node.stash.get(HAS_FAILED, False):
        for folder in directory.glob("*/"):
            shutil.rmtree(folder, ignore_errors=True)


@pytest.fixture
def host(request, programs):
    """A host for one case, with the programs on its PATH."""
    retry = "-retry" if request.node.stash.get(HAS_FAILED, False) else ""
    yield from host_for(request.node, programs, f"{request.path.stem}-{request.node.name}{retry}")
