"""The manual and its rehearsals, by the rules of tests/conformance/docs/README.md."""

import re

import pytest

from . import manual, scaffolding

pytestmark = pytest.mark.tools

PAGES = [page for folder in manual.FOLDERS for page in sorted(folder.glob("*.md"))]


@pytest.mark.parametrize("page", [page for page in PAGES if any(manual.blocks(page.read_text()))], ids=manual.label)
def test_page(host, programs, page):
    """The manual's examples run as they are written, and print what it shows."""
    failures = manual.check_page(page, programs / "bin", host.directory / "page")
    assert not failures, "\n".join(failures)


@pytest.mark.commit
def test_prose(programs):
    """The links, commands, flags and error messages that the manual names exist, and so do the sections that the product cites."""
    failures = list(manual.check_prose(PAGES, programs / "bin"))
    assert not failures, "\n".join(failures)


@pytest.mark.commit
def test_scaffolding():
    """Each entry of the examples' scaffolding belongs to a command that the manual still has."""
    for path in scaffolding.FOLDER.iterdir():
        assert manual.scripts(manual.ROOT / f"docs/{path.stem}.md")


@pytest.mark.commit
def test_no_scaffolding_in_pages():
    """The manual's examples have none of the waits and expected failures that only a test needs."""
    traces = [
        f"{page.name}: {line}"
        for page in manual.ROOT.glob("docs/*.md")
        for block, _ in manual.blocks(page.read_text())
        for line in block.splitlines()
        if re.search(r"^(must_fail|until|sleep|wait)\b|\|\| true", line)
    ]
    assert not traces, "\n".join(traces)


def test_metrics(host, programs):
    """A member or a backup serves each metric of the alerts and the dashboard."""
    assert not manual.check_metrics(programs / "bin", host.directory / "page")
