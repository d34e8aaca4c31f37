"""Makes a marker of each group in groups.toml, and refuses a case that no group would run."""

import tomllib

import pytest

from . import ROOT

GROUPS = tomllib.loads((ROOT / "tests/system/groups.toml").read_text())


def pytest_configure(config):
    config.addinivalue_line("markers", "commit: also runs for every commit, without oracles or packages")
    for name, group in GROUPS.items():
        config.addinivalue_line("markers", f"{name}: {group['subject']}")


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items):
    for item in items:
        groups = {marker.name for marker in item.iter_markers()} & GROUPS.keys()
        if len(groups) != 1:
            raise pytest.UsageError(f"{item.nodeid} needs exactly one marker of groups.toml, and has {sorted(groups)}")
