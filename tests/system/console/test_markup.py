"""Scenarios with keys and values that are full of HTML, quotes, control characters and invalid UTF-8.

The members and the reader have such names in all scenarios.
"""

import json
import re

import pytest
from playwright.sync_api import expect

from .browser import Tab
from .members import CONTROLS, HOSTILE, TAGS, Members
from .stage import Stage

pytestmark = pytest.mark.console

# This would leave each element in which a value can stand.
BREAKOUT = f"</textarea></title></pre>\"'><img src=x onerror=alert(1)>&amp;{TAGS}"
# The escapes of CONTROLS.
ESCAPES = r"\x1b\a\u202e"


def test_hostile_names(stage: Stage, members: Members, tab: Tab) -> None:
    """Markup in the names of members and users stays text."""
    tab.open()
    tab.sees_only_text(*(tab.member_card(name) for name in members.members))
    tab.sees(TAGS + ESCAPES, within=tab.member_card("m1"))
    tab = stage.tab(stage.console(*members.login(f"nobody{HOSTILE}", "password-of-nobody")))
    tab.open()
    tab.sees("The login is refused")
    tab.sees_only_text()


def test_hostile_keys(members: Members, editor: Tab) -> None:
    """Markup and control characters in keys and values stay text in every view, and are written back exactly."""
    # It also has the characters that mean something in a URL.
    key = f"/markup/{HOSTILE}/{HOSTILE} &rev=1#%41+\r\n".encode() + b"\xff\x00"
    first, second = f"first {BREAKOUT}{CONTROLS}".encode(), json.dumps({BREAKOUT: f"second{CONTROLS}"}, ensure_ascii=False)
    hostile, title = re.compile(re.escape(TAGS)), editor.selection.get_by_role("heading", level=2)
    editor.open("keys", prefix="/markup/")
    editor.sees("Waiting for a change")
    members.put(key, first)
    members.put(key, second)
    editor.sees_only_text(editor.selection.get_by_role("table"))

    editor.button("Read the tree again").click()
    editor.tree.locator("summary").filter(has_text=TAGS).click()
    editor.sees_only_text(editor.tree, title)
    editor.link(hostile, editor.tree).click()
    editor.sees(TAGS + ESCAPES, r"\r\n\xff\x00", within=title)
    editor.page.reload()
    expect(editor.page).to_have_title(hostile)
    for name in ("JSON", "YAML", "Text"):
        editor.link(name).click()
        expect(editor.link(name)).to_have_attribute("aria-current", "page")
        editor.sees_only_text(editor.selection.locator("pre"))
    editor.link("History").click()
    editor.sees_only_text(editor.selection.get_by_role("listitem").last)

    editor.link("Undo from here").first.click()
    editor.sees_only_text(editor.heading("Undo"), editor.main.locator("summary"), editor.main.locator("pre"))
    editor.button("Write 1 key").click()
    editor.sees("Wrote 1 key")
    assert members.get(key) == first
    editor.link("Back to the keys").click()

    editor.link(hostile, title).click()
    editor.link("Usage", editor.selection).click()
    editor.button("Measure again").click()
    editor.sees_only_text(editor.heading("All keys"), editor.main.locator(".treemap:visible"), editor.main.get_by_role("group", name="Sizes"))
    editor.link(hostile, editor.main.get_by_role("group", name="Sizes")).click()

    editor.link("Edit").click()
    expect(editor.button("Convert to text")).to_be_visible()
    assert bytes.fromhex(editor.field("Value").input_value()) == first
    editor.button("Convert to text").click()
    editor.sees("not plain text")
    editor.field("Value").fill("61")
    editor.button("Convert to text").click()
    expect(editor.field("Value")).to_have_value("a")
    editor.field("Value").fill(BREAKOUT)
    editor.button("Review the change").click()
    editor.sees_only_text(editor.heading("Change"), editor.main.locator("pre"))
    editor.button("Back to the editor").click()
    expect(editor.field("Value")).to_have_value(BREAKOUT)
    editor.sees_only_text(editor.heading("Edit"))
    editor.button("Review the change").click()
    editor.button("Change the key").click()
    editor.sees(BREAKOUT, within=editor.selection)
    assert members.get(key) == BREAKOUT.encode()

    editor.link("Delete").click()
    editor.sees_only_text(editor.heading("Delete"), editor.main.locator("pre"))
    editor.button("Delete the key").click()
    editor.sees("This key does not exist")
    assert members.get(key) is None


def test_hostile_input(members: Members, editor: Tab) -> None:
    """Markup in a URL or a Kubernetes object stays text, and the editor can write any byte."""
    editor.open("keys", search=BREAKOUT, rev=BREAKOUT, tab=BREAKOUT)
    expect(editor.main.get_by_role("searchbox")).to_have_value(BREAKOUT)
    editor.sees_only_text(editor.tree)

    metadata = {"name": HOSTILE, "namespace": HOSTILE, "labels": {HOSTILE: HOSTILE}}
    members.put("/input/object", json.dumps({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}))
    editor.open("keys", key="/input/object")
    editor.sees_only_text(editor.fact("Name"), editor.selection.locator("pre"))

    editor.link("New key").click()
    editor.field("Key").fill(r'"/input/\xff\x00\"<b>"')
    editor.button("Convert to hexadecimal").click()
    editor.sees("two hexadecimal digits")
    editor.field("Value").fill(bytes(range(256)).hex(" "))
    editor.button("Review the change").click()
    editor.button("Create the key").click()
    expect(editor.fact("Size")).to_have_text("256 B")
    assert members.get(b'/input/\xff\x00"<b>') == bytes(range(256))
