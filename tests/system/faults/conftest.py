import pytest


@pytest.fixture
def plan(host):
    """Runs a plan of tests/drills/cluster. `cluster` without arguments describes them."""
    return lambda *words: host.run("cluster", *words, "--dir", host.directory)
