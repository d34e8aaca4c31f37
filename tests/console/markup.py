"""Scenarios with keys and values that are full of HTML, quotes, control characters and invalid UTF-8.

The members and the reader have such names in all scenarios.
"""

import json
import re

from browser import Tab, require, require_equal
from members import CONTROLS, HOSTILE, TAGS
from playwright.sync_api import Locator, expect
from stage import Stage
from summaries import member_card

# This would leave each element in which a value can stand.
BREAKOUT = f"</textarea></title></pre>\"'><img src=x onerror=alert(1)>&amp;{TAGS}"
# The escapes of CONTROLS.
ESCAPES = r"\x1b\a\u202e"


def sees_only_text(tab: Tab, *places: Locator) -> None:
    """Checks that each place shows the tags, and that nothing on the page has become an element or a control character."""
    for place in places:
        expect(place).to_contain_text(TAGS)
    tab.await_content()
    require_equal(tab.page.locator("marquee, body script, main img").count(), 0)
    text = tab.page.locator("html").text_content()
    require(not set(text) & set(CONTROLS), f"{tab.page.url} has a control character")


def hostile_names(stage: Stage) -> None:
    tab = stage.tab()
    tab.open()
    sees_only_text(tab, *(member_card(tab, name) for name in stage.members.members))
    tab.sees(TAGS + ESCAPES, within=member_card(tab, "m1"))
    tab = stage.tab(stage.console(*stage.members.login(f"nobody{HOSTILE}", "password-of-nobody")))
    tab.open()
    tab.sees("The login is refused")
    sees_only_text(tab)


def hostile_keys(stage: Stage) -> None:
    members, tab = stage.members, stage.tab(stage.writing)
    # It also has the characters that mean something in a URL.
    key = f"/markup/{HOSTILE}/{HOSTILE} &rev=1#%41+\r\n".encode() + b"\xff\x00"
    first, second = f"first {BREAKOUT}{CONTROLS}".encode(), json.dumps({BREAKOUT: f"second{CONTROLS}"}, ensure_ascii=False)
    hostile, title = re.compile(re.escape(TAGS)), tab.selection.get_by_role("heading", level=2)
    tab.open("keys", prefix="/markup/")
    tab.sees("Waiting for a change")
    members.put(key, first)
    members.put(key, second)
    sees_only_text(tab, tab.selection.get_by_role("table"))

    tab.button("Read the tree again").click()
    tab.tree.locator("summary").filter(has_text=TAGS).click()
    sees_only_text(tab, tab.tree, title)
    tab.link(hostile, tab.tree).click()
    tab.sees(TAGS + ESCAPES, r"\r\n\xff\x00", within=title)
    tab.page.reload()
    expect(tab.page).to_have_title(hostile)
    for name in ("JSON", "YAML", "Text"):
        tab.link(name).click()
        expect(tab.link(name)).to_have_attribute("aria-current", "page")
        sees_only_text(tab, tab.selection.locator("pre"))
    tab.link("History").click()
    sees_only_text(tab, tab.selection.get_by_role("listitem").last)

    tab.link("Undo from here").first.click()
    sees_only_text(tab, tab.heading("Undo"), tab.main.locator("summary"), tab.main.locator("pre"))
    tab.button("Write 1 key").click()
    tab.sees("Wrote 1 key")
    require_equal(members.get(key), first)
    tab.link("Back to the keys").click()

    tab.link(hostile, title).click()
    tab.link("Usage", tab.selection).click()
    tab.button("Measure again").click()
    sees_only_text(tab, tab.heading("All keys"), tab.main.locator(".treemap:visible"), tab.main.get_by_role("group", name="Sizes"))
    tab.link(hostile, tab.main.get_by_role("group", name="Sizes")).click()

    tab.link("Edit").click()
    expect(tab.button("Convert to text")).to_be_visible()
    require_equal(bytes.fromhex(tab.field("Value").input_value()), first)
    tab.button("Convert to text").click()
    tab.sees("no plain text")
    tab.field("Value").fill("61")
    tab.button("Convert to text").click()
    expect(tab.field("Value")).to_have_value("a")
    tab.field("Value").fill(BREAKOUT)
    tab.button("Review the change").click()
    sees_only_text(tab, tab.heading("Change"), tab.main.locator("pre"))
    tab.button("Back to the editor").click()
    expect(tab.field("Value")).to_have_value(BREAKOUT)
    sees_only_text(tab, tab.heading("Edit"))
    tab.button("Review the change").click()
    tab.button("Change the key").click()
    tab.sees(BREAKOUT, within=tab.selection)
    require_equal(members.get(key), BREAKOUT.encode())

    tab.link("Delete").click()
    sees_only_text(tab, tab.heading("Delete"), tab.main.locator("pre"))
    tab.button("Delete the key").click()
    tab.sees("This key does not exist")
    require_equal(members.get(key), None)


def hostile_input(stage: Stage) -> None:
    members, tab = stage.members, stage.tab(stage.writing)
    tab.open("keys", search=BREAKOUT, rev=BREAKOUT, tab=BREAKOUT)
    expect(tab.main.get_by_role("searchbox")).to_have_value(BREAKOUT)
    sees_only_text(tab, tab.tree)

    metadata = {"name": HOSTILE, "namespace": HOSTILE, "labels": {HOSTILE: HOSTILE}}
    members.put("/input/object", json.dumps({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}))
    tab.open("keys", key="/input/object")
    sees_only_text(tab, tab.fact("Name"), tab.selection.locator("pre"))

    tab.link("New key").click()
    tab.field("Key").fill(r'"/input/\xff\x00\"<b>"')
    tab.button("Convert to hexadecimal").click()
    tab.sees("two hexadecimal digits")
    tab.field("Value").fill(bytes(range(256)).hex(" "))
    tab.button("Review the change").click()
    tab.button("Create the key").click()
    expect(tab.fact("Size")).to_have_text("256 B")
    require_equal(members.get(b'/input/\xff\x00"<b>'), bytes(range(256)))


SCENARIOS = [hostile_names, hostile_keys, hostile_input]
