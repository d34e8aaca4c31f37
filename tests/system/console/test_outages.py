"""Scenarios in which members, or the console itself, die under open pages. No page is reloaded."""

import pytest
from kit import until
from playwright.sync_api import expect

from .members import Members
from .stage import Stage

pytestmark = pytest.mark.console


def test_members_die(stage: Stage, members: Members) -> None:
    """Open pages report the loss of the leader, the quorum and all members, and recover without a reload."""
    key = "/outage/key"
    members.put(key, "before the outage")
    leader = members.leader()
    # The console knows only the endpoint that dies first.
    console = stage.console(*members.login(at=leader.name), "--write")
    overview, keys, folder = (stage.tab(console) for _ in range(3))
    overview.open()
    overview.sees("3 of 3 members answer")
    keys.open("keys", key=key)
    keys.sees("before the outage")
    folder.open("keys", prefix="/outage/")
    folder.sees("Waiting for a change")

    leader.kill()
    expect(overview.role(leader.name)).to_have_text("down")
    until("the new leader has its role", lambda: overview.role(members.leader().name).inner_text() == "leader")
    overview.sees("2 of 3 members answer", "One more failure stops the cluster", "has stopped answering", "has become the leader")
    overview.sees_only_text(overview.finding("member-down"))
    members.put(key, "under the new leader")
    keys.sees("under the new leader")

    members.leader().kill()
    expect(overview.heading("The quorum is lost").first).to_be_visible()
    overview.sees("1 of 3 members answers", "No write succeeds")
    expect(overview.finding("quorum-lost").get_by_role("listitem").first).to_be_visible()
    overview.audit()
    keys.sees("The cluster has no leader", "may be out of date", "under the new leader")
    keys.sees("The quorum is lost", within=keys.page.get_by_role("banner"))
    late = stage.tab(console)
    late.open("keys", prefix="/outage/")
    late.link("key", late.tree).click()
    late.sees("may be out of date", "under the new leader")
    late.link("Delete").click()
    late.button("Delete the key").click()
    late.sees("Nothing was written", "The cluster has no leader")

    members.running()[0].kill()
    expect(overview.heading("No member answers").first).to_be_visible()
    overview.sees("The console keeps asking")
    keys.sees("The cluster is unreachable")

    members.revive()
    overview.sees("3 of 3 members answer", "survives the loss of 1 voter")
    assert members.get(key) == b"under the new leader"
    # The folder's new watch begins at an unknown time, and misses the puts before it.
    until("the folder follows again", lambda: members.put("/outage/recovered", "1") and "recovered" in folder.selection.inner_text())
    members.put(key, "after the recovery")
    keys.sees("after the recovery")
    expect(keys.main).not_to_contain_text("may be out of date")


def test_console_dies(stage: Stage, members: Members) -> None:
    """A page says that it is out of date when the console has died."""
    tab = stage.tab(stage.console(*members.login()))
    tab.open()
    tab.sees("3 of 3 members answer")
    tab.expected_error = "net::ERR_"
    tab.console.process.kill()
    expect(tab.page.get_by_role("alert")).to_contain_text("this page is out of date")
