"""Scenarios for the views that summarize a healthy cluster: the overview, the usage and the backups."""

import re

import pytest
from kit import until
from playwright.sync_api import expect

from .browser import Tab
from .members import TAGS, Members
from .stage import Stage

pytestmark = pytest.mark.console


def test_overview(members: Members, tab: Tab) -> None:
    """The overview shows each member's role and version, and draws the load."""
    with members.under_load():
        tab.open()
        tab.sees("3 of 3 members answer", "survives the loss of 1 voter")
        until("the leader has its role", lambda: tab.role(members.leader().name).inner_text() == "leader")
        expect(tab.main.get_by_role("article").get_by_text("follower", exact=True)).to_have_count(2)
        for name, member in members.members.items():
            tab.sees(member.url, "Go etcd 3." if members.is_go else ", as 3.", "Lag", "Database", within=tab.member_card(name))
        for title in ("Requests per second", "Latency", "WAL fsync time", "Database"):
            # The first point of a line stands twice.
            line = tab.main.get_by_role("img", name=f"{title} over time").locator("path.first")
            expect(line).to_have_attribute("d", re.compile(r"(L[^LM]+){2}"))
            expect(line.locator("..").locator("path.trace")).to_have_count(3)
        tab.sees(re.compile(r"Requests per second\s+[\d.,]*[1-9][\d.,]*\s+all members"))
    tab.button("Run all checks").click()
    expect(tab.button("Run all checks")).to_be_enabled()
    tab.sees("Hashes and certificates were last read")


def test_findings(members: Members, tab: Tab) -> None:
    """An alarm appears as a finding with a command to copy, and goes when it is disarmed."""
    alarm = {"memberID": members.call("maintenance/status", {})["header"]["member_id"], "alarm": "NOSPACE"}
    tab.open()
    members.call("maintenance/alarm", {"action": "ACTIVATE", **alarm})
    try:
        tab.sees("Writes are refused", "The alarm NOSPACE is raised")
        command = tab.finding("alarm-nospace").get_by_role("listitem").filter(has_text="alarm disarm")
        tab.sees("etcdctl", "--cacert", within=command)
        tab.sees("Writes are refused", within=tab.page.get_by_role("banner"))
        tab.button("Copy the command", command).click()
        until("the command is copied", lambda: tab.page.evaluate("navigator.clipboard.readText()") == command.inner_text().strip())
    finally:
        members.call("maintenance/alarm", {"action": "DEACTIVATE", **alarm})
    expect(tab.finding("alarm-nospace")).to_have_count(0)


def test_usage(members: Members, tab: Tab) -> None:
    """The usage view gives the sizes of folders and their old versions, and leads to a key."""
    members.put_all({f"/usage/large/{n}": "v" * 20_000 for n in range(10)} | {"/usage/small/key": "v"})
    for _ in range(3):
        members.put("/usage/rewritten/key", "v" * 10_000)
    tab.open("usage", prefix="/usage/")
    expect(tab.fact("Keys")).to_have_text("12")
    rows = tab.main.get_by_role("group", name="Sizes").locator("tbody").get_by_role("row")
    expect(rows.get_by_role("link")).to_have_text(["large/", "rewritten/", "small/"])
    expect(rows.nth(1).get_by_role("cell")).to_have_text(["rewritten/", "", "1", "10 kB", "20 kB", "2"])
    tab.main.locator(".treemap:visible a").filter(has_text="large/").click()
    expect(tab.fact("Keys")).to_have_text("10")
    tab.page.reload()
    expect(rows).to_have_count(10)
    tab.link("All keys").click()
    tab.sees("What fills the database")
    tab.page.go_back()
    tab.link("7").click()
    expect(tab.fact("Size")).to_have_text("20 kB")


def test_a_large_flat_folder(members: Members, tab: Tab) -> None:
    """A folder of many small keys is one row, and the figures say when they were measured."""
    members.put_all({f"/big/{n}": "v" * 2000 for n in range(500)})
    tab.open("usage")
    expect(tab.main.get_by_role("group", name="Sizes").locator("tbody").get_by_role("link").first).to_have_text("/big/")
    tab.sees(re.compile(r"measured at \d\d:\d\d:\d\d"))


def test_usage_is_current(members: Members, tab: Tab) -> None:
    """Each visit measures again, and an empty result has its time too."""
    tab.open("usage", prefix="/current/")
    tab.await_content()
    assert re.search(r"measured at \d\d:\d\d:\d\d", tab.main.inner_text())
    for count, visit in enumerate((lambda: tab.open("usage", prefix="/current/"), tab.button("Measure again").click), 1):
        revision = members.put(f"/current/{count}", "v")
        visit()
        expect(tab.fact("Keys")).to_have_text(str(count), timeout=30_000)
        tab.sees(f"at revision {revision:,}")


def test_leases_after_a_wait(members: Members, tab: Tab) -> None:
    """A listing that has waited for the members does not delay the next one."""
    lease = members.call("lease/grant", {"TTL": 600})["ID"]
    tab.open("leases")
    row = tab.main.get_by_role("row").filter(has_text=f"{int(lease):016x}")
    expect(row).to_be_visible()
    with tab.page.expect_response("**/leases.part") as waited, members.paused(*members.members):
        tab.page.wait_for_event("request", lambda request: request.url.endswith("leases.part"))
        tab.page.wait_for_timeout(1500)
    assert waited.value.headers["quorate-next"] == "3000 leases.part"
    members.call("lease/revoke", {"ID": lease})
    expect(row).to_have_count(0)


def test_overview_beside_a_paused_member(stage: Stage, members: Members) -> None:
    """The revision keeps rising while the survey waits for a member."""
    tab = stage.tab(stage.console(*members.login(), "--command-timeout=10m"))
    tab.open()
    tab.sees("3 of 3 members answer")
    # The test's own requests go to the first member.
    follower = next(name for name in ("m2", "m3") if members[name] is not members.leader())
    with members.paused(follower):
        for _ in range(3):
            expect(tab.fact("Revision")).to_have_text(f"{members.put('/paused/key', 'v'):,}", timeout=20_000)


def test_leases_count_down(members: Members, tab: Tab) -> None:
    """The time that a lease has left stays current."""
    lease = members.call("lease/grant", {"TTL": 600})["ID"]
    tab.open("leases")
    left = tab.main.get_by_role("row").filter(has_text=f"{int(lease):016x}").get_by_role("cell").nth(1)
    expect(left).not_to_have_text(left.inner_text())


def test_callers(members: Members, tab: Tab) -> None:
    """The usage view names the busiest clients, prefixes and methods, or says that Go etcd does not count them."""
    if members.is_go:
        tab.open("usage")
        tab.sees("Go etcd does not count requests by client")
        return
    with members.under_load():
        tab.open("usage")
        for column, text in (("Client", "root"), ("Client", TAGS), ("Prefix", "/load/"), ("Method", "Put")):
            tab.sees(text, within=tab.main.get_by_role("table").filter(has=tab.page.locator(f"th:text-is('{column}')")))


def test_backups(stage: Stage, members: Members, tab: Tab) -> None:
    """The backups view shows chains, gaps and the last verification, and its command restores."""
    tab.open("backups")
    tab.sees("No backup location was given", "--backup")

    empty = stage.directory / "no-backup"
    empty.mkdir()
    tab = stage.tab(stage.console(*members.login(), f"--backup={empty}"))
    tab.open("backups")
    tab.sees("The backup location holds no backup")

    tab = stage.tab(stage.console(*members.login(), f"--backup={stage.backup}"))
    tab.open("backups")
    expect(tab.main.get_by_role("img", name=re.compile("2 spans since .* with 1 gap"))).to_be_visible()
    expect(tab.fact("Gaps")).to_have_text("1")
    expect(tab.fact("Last verification")).to_contain_text("ago")
    expect(tab.main.get_by_role("group", name="Chains").get_by_role("cell", name="restorable")).to_have_count(2)
    tab.sees(re.compile(r"GAP\s.*\d+ to \d+"))
    members.must(["sh", "-c", tab.main.get_by_text("quorate backup restore --from").inner_text()])
    assert (members.directory / "restored.db").exists(), "the page's command restores nothing"
