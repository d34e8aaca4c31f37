"""Makes cases of the checks that compile, so that their groups get results like all others. Only the gate collects this file."""

import subprocess

import pytest
from harness import ROOT

pytestmark = pytest.mark.timeout(2 * 3600)


@pytest.mark.source
@pytest.mark.parametrize("name", ["rust-version", "format", "lint", "site", "dependencies", "clippy", "docs", "readme", "full-size", "models"])
def test_check(name):
    """The source passes the linters, Cargo's tests in both sizes, and the models."""
    subprocess.run([ROOT / ".ci/check", name], check=True)


@pytest.mark.fresh
@pytest.mark.parametrize("name", ["advisories", "fresh-seed"])
def test_weekly_check(name):
    """No dependency has a new advisory, and the property tests pass with a new seed."""
    subprocess.run([ROOT / ".ci/check", name], check=True)


@pytest.mark.reproducible
def test_second_build(programs):
    """A build with another path, time, time zone, locale and umask gives the same packages, byte for byte."""
    commit = (programs / "commit").read_text().strip()
    subprocess.run([ROOT / ".ci/reproducible.sh", commit, programs / "packages"], check=True)
