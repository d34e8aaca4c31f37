"""Scenarios with the limits of prefixes, which Go etcd lacks."""

import re

import pytest
from playwright.sync_api import expect

from .browser import OVERFLOW, Tab
from .members import Members, prefix_range
from .stage import Stage

pytestmark = [pytest.mark.console, pytest.mark.parametrize("shared_stage", ["ours"], indirect=True)]


def limit(members: Members, *words: str) -> str:
    return members.must(["quorate", "limit", *words, *members.login()])


def fill(members: Members, prefix: str) -> None:
    members.put(f"{prefix}large", "v" * 5000)
    limit(members, "set", prefix, "4kB")


def test_write_into_a_full_prefix(members: Members, editor: Tab) -> None:
    """A write that a limit refuses is known to have no effect. The page gives the reason, and keeps the text."""
    fill(members, "/full/")
    editor.open("edit", **{"in": "/full/key"})
    editor.field("Value").fill("my text")
    editor.button("Review the change").click()
    editor.button("Create the key").click()
    editor.sees("its limit of 4kB")
    text = editor.main.inner_text()
    assert "Nothing was written" in text and "rpc error" not in text, text
    assert members.get("/full/key") is None
    editor.page.go_back()
    editor.sees_difference([], ["my text"])


def test_overview_of_a_tenant(stage: Stage, members: Members, tab: Tab) -> None:
    """The overview and the doctor name a tenant's own full prefix, and no other. Root sees both."""
    members.add_tenant("own")
    for name in ("own", "other"):
        fill(members, f"/tenants/{name}/")
    login = members.login("own", "password-of-own")
    tenant = stage.tab(stage.console(*login, "--command-timeout=60s"))
    tenant.open()
    tenant.sees("the prefix /tenants/own/ stores")
    assert "/tenants/other/" not in tenant.page.content()
    report = members.run(["quorate", "doctor", *login, "--command-timeout=60s"]).stdout
    assert "/tenants/own/" in report and "/tenants/other/" not in report, report
    tab.open()
    tab.sees("the prefix /tenants/own/ stores", "the prefix /tenants/other/ stores")


def test_same_rows_as_the_command(members: Members, tab: Tab) -> None:
    """The page has every row of `quorate limit list`, and its time."""
    members.put_all({f"/many/{n:02}/key": "v" * (100 + n) for n in range(30)})
    limit(members, "set", "/many/*/", "1MB")
    printed = [re.split(r"\s{2,}", line.strip()) for line in limit(members, "list").splitlines()[1:]]
    tab.open("usage")
    rows = tab.main.get_by_role("group", name="Limits").locator("tbody tr")
    expect(rows.first).to_be_visible()
    shown = [[*row.locator("td.number").all_inner_texts(), *row.locator(".key").all_inner_texts()] for row in rows.all()]
    assert shown == printed and len(shown) >= 30
    tab.sees(re.compile(r"Listed at \d\d:\d\d:\d\d"))


def test_narrow_tables(members: Members, editor: Tab) -> None:
    """On a phone, the names in the past deletions and in the limits stay readable, and the page stays within its width."""
    prefix = "/narrow/a-tenant-with-a-long-name/"
    members.put_all({f"{prefix}{n}": "v" for n in range(12)})
    members.call("kv/deleterange", prefix_range(prefix))
    fill(members, prefix)
    editor.page.set_viewport_size({"width": 360, "height": 800})

    def check(table) -> None:
        assert editor.link(prefix, table).bounding_box()["width"] >= 100
        assert editor.page.evaluate(OVERFLOW) == 0
    editor.open("keys", prefix="/narrow/")
    editor.button("Show past deletions").click()
    check(editor.selection.locator(".listing"))
    editor.open("usage")
    check(editor.main.get_by_role("group", name="Limits"))
