"""Compares the Backups page with `quorate backup list`, after each kind of restore."""

import contextlib
import json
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


@pytest.mark.parametrize("kind", ["directory", "garage"])
def test_after_restores(host, kind):
    """The page lists the same chains as the command, whichever way the cluster was restored."""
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
            with contextlib.closing(Console(host.directory, [f"--backup={store.url}"])) as console, contextlib.closing(Tab(browser, console)) as tab:
                tab.open("backups")
                table = tab.main.get_by_role("table").filter(has_text="Verified")
                expect(table.locator("td .key")).to_have_text([chain["name"] for chain in reversed(chains())])
                assert tab.all_faults() == []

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
