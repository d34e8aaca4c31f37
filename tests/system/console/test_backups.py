"""Compares the Backups page with `quorate backup list`, after each kind of restore."""

import contextlib
import json
import re
import shutil
import subprocess

import pytest
from backup import stores
from kit import until
from playwright.sync_api import expect

from .browser import Console, Tab, chromium

pytestmark = pytest.mark.console


@contextlib.contextmanager
def running(host, *command):
    with (host.directory / "programs.log").open("a") as log, subprocess.Popen(command, stdout=log, stderr=log) as process:
        try:
            yield
        finally:
            process.terminate()


@contextlib.contextmanager
def opened(host, browser, url):
    with contextlib.closing(Console(host.directory, [f"--backup={url}"])) as console, contextlib.closing(Tab(browser, console)) as tab:
        yield tab
        assert tab.all_faults() == []


def compare(host, tab, url):
    """Checks that the page has the command's periods, chains and warnings. The page has the newest first, and its own format of times."""
    lines = host.run("quorate", "backup", "list", "--from", url).stdout.splitlines()
    rows = [[cell.strip() for cell in line.split("│")[1:-1]] for line in reversed(lines) if line.startswith("│")]
    tab.open("backups")
    tab.await_content()

    def shown(name):
        table = tab.main.get_by_role("group", name=name).locator("tbody tr")
        return table.evaluate_all("(rows) => rows.map((row) => [...row.cells].map((cell) => cell.textContent))")
    assert tab.main.locator(".notice").all_inner_texts() == [f"Warning: {line}" for line in lines if line[0] not in "┌├└│"]
    assert [(row[0], row[-1]) for row in shown("Periods")] == [(row[0], row[-1]) for row in rows if len(row) == 4][:-1]
    assert shown("Chains") == [row for row in rows if len(row) == 7][:-1]


@pytest.mark.parametrize("kind", ["directory", "garage"])
def test_after_restores(host, kind):
    """The page lists the same as the command, whichever way the cluster was restored."""
    store = stores.KINDS[kind](host.directory)
    data, snapshot = host.directory / "data", host.directory / "snapshot.db"
    browser = host.cleanup.enter_context(chromium())

    def chains():
        listing = host.run("quorate", "backup", "list", "--from", store.url, "-w", "json", check=False)
        return json.loads(listing.stdout)["chains"] if listing.returncode == 0 else []

    def serve_and_compare(*flags, begins_chain=True):
        known = len(chains())
        with running(host, "etcd", "--data-dir", data, "--unsafe-no-fsync", *flags):
            until("the member serves", lambda: host.run("etcdctl", "put", "key", "value", check=False).returncode == 0)
            with running(host, "quorate", "backup", "run", "--to", store.url, "--data-dir", data, "--unencrypted", "--work-dir", host.directory):
                until("the agent has a new base", lambda: sum(chain["state"] == "restorable" for chain in chains()) >= known + begins_chain)
            host.run("etcdctl", "snapshot", "save", snapshot)
            with opened(host, browser, store.url) as tab:
                compare(host, tab, store.url)

    serve_and_compare()
    host.run("quorate", "restore", "--data-dir", data, "--from", snapshot, "--use", snapshot, "--yes")
    serve_and_compare()
    host.run("quorate", "restore", "--data-dir", data, "--from", store.url, "--use", store.url, "--chain", chains()[-1]["name"], "--yes")
    serve_and_compare()
    shutil.rmtree(data)
    host.run("etcdutl", "snapshot", "restore", snapshot, "--data-dir", data, "--initial-cluster-token", "restored")
    serve_and_compare()
    serve_and_compare("--force-new-cluster", begins_chain=False)
    assert len(chains()) >= 4
    shutil.rmtree(data)
    serve_and_compare()
    assert max(chain["history"] for chain in chains()) > 1, "an emptied cluster has not begun a timeline"


@pytest.mark.parametrize("kind", ["directory", "garage"])
def test_overview(host, kind):
    """The overview judges the backup, and each visit of the Backups page lists it again."""
    store = stores.KINDS[kind](host.directory)
    if kind == "directory":
        store.path.mkdir()
    data = host.directory / "data"
    with running(host, "etcd", "--data-dir", data, "--unsafe-no-fsync"), chromium() as browser, opened(host, browser, store.url) as tab:
        tab.open()
        expect(tab.finding("backup-missing")).to_be_visible()
        with running(host, "quorate", "backup", "run", "--to", store.url, "--data-dir", data, "--unencrypted", "--work-dir", host.directory):
            expect(tab.main.get_by_text("the backup of this cluster is current")).to_be_attached()
        compare(host, tab, store.url)
        store.go_away()
        tab.open("backups")
        tab.sees("The backup location cannot be read" if kind == "garage" else re.compile("cannot be read|holds no backup"))


def test_many_timelines(host):
    """The page hides neither an old chain nor its damage. A fork that has ended leaves the overview within seconds."""
    store, data = host.directory / "backup", host.directory / "data"
    with running(host, "etcd", "--data-dir", data, "--unsafe-no-fsync"), chromium() as browser:
        until("the member serves", lambda: host.run("etcdctl", "put", "key", "value", check=False).returncode == 0)
        with running(host, "quorate", "backup", "run", "--to", store, "--data-dir", data, "--work-dir", host.directory):
            until("the chain has a hash", lambda: any(store.rglob("hash-*")))
        [chain] = store.glob("v1-*")
        # The copies are of other clusters, so nothing links them.
        version, started, _, *rest = chain.name.split("-")
        copies = [shutil.copytree(chain, store / "-".join([version, f"20{n:02}0101T000000.000Z" if n < 20 else started, f"{n:016x}", *rest]))
                  for n in range(1, 56)]
        next(copies[0].glob("base-*")).unlink()

        with opened(host, browser, store) as tab:
            compare(host, tab, store)
            tab.sees("damaged", "several timelines")
        shutil.rmtree(copies.pop(0))
        with opened(host, browser, store) as tab:
            tab.open()
            expect(tab.finding("backup-forked")).to_be_visible()
            for copy in copies:
                shutil.rmtree(copy)
            expect(tab.finding("backup-forked")).to_have_count(0, timeout=40_000)
