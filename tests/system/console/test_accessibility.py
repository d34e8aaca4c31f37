"""Checks the views with axe-core: in the light theme, in the dark theme, and in a narrow window."""

import pytest
from playwright.sync_api import expect

from .browser import CREDENTIALS, Tab
from .members import ROOT, Members, kubernetes_object
from .stage import Stage

pytestmark = pytest.mark.console

PLANT = """() => {
    const text = Object.assign(document.createElement("p"), { textContent: "faint and wide" });
    text.style.cssText = "color: #444; background: #333; width: 500px";
    document.querySelector("main").append(text, document.createElement("button"));
    console.error("planted");
    reportError(new Error("planted"));
}"""


def test_accessible_summaries(stage: Stage, members: Members) -> None:
    """axe-core finds nothing serious in the overview, the usage, the backups, the leases and the users."""
    members.put_all({f"/sizes/{'long-name-' * 10}/key": "v" * 5000, "/sizes/short": "v" * 3000})
    members.put("/sizes/leased", "v", int(members.call("lease/grant", {"TTL": 3600})["ID"]))
    tab = stage.tab(stage.console(*members.login(), f"--backup={stage.backup}"))
    for path, parameters, text in (("", {}, "3 of 3 members answer"), ("usage", {"prefix": "/sizes/"}, "Old versions"),
                                   ("backups", {}, "Chains"), ("leases", {}, "/sizes/leased"), ("users", {}, "read the prefix /public/")):
        tab.open(path, **parameters)
        tab.audit(text)


def test_accessible_keys(members: Members, editor: Tab) -> None:
    """axe-core finds nothing serious in the views that show and change keys."""
    key = f"/looks/{'long-name-' * 10}"
    first, _ = (members.put(key, kubernetes_object("ConfigMap", "prices", {"apple": word * 40})) for word in ("cheap", "dear"))
    editor.open("keys", prefix="/looks/")
    editor.sees("Waiting for a change")
    members.put(f"{key}-other", "1")
    members.delete(f"{key}-other")
    editor.button("Show past changes").click()
    editor.audit("deleted", "Revert")
    editor.link(key.removeprefix("/looks/"), editor.tree).click()
    editor.audit("tier=front")
    editor.link("Hex").click()
    editor.audit("000010")
    editor.link("History").click()
    editor.audit("version 2")
    editor.link("Edit").click()
    editor.audit("This belongs to Kubernetes")
    editor.field("Value").fill("plain")
    editor.button("Review the change").click()
    editor.audit("Nothing is written yet")
    editor.open("undo", prefix="/looks/", to=first)
    editor.audit("Change back 1 key", "cheap")
    editor.open("keys", search="/nothing/", key="/nothing/key", rev=first)
    editor.audit("No key has this prefix", "did not exist then")


def test_planted_faults(members: Members, tab: Tab) -> None:
    """The checks of each page notice planted errors, faint text and overflow."""
    tab.open("backups")
    tab.page.evaluate(PLANT)
    tab.audit()
    for words in ("logs planted", "throws planted", "light, 1280 px: button-name", "dark, 1280 px: color-contrast", "px too wide"):
        assert any(words in fault for fault in tab.faults), f"{words!r} is not in {tab.faults}"
    tab.faults.clear()
    members.revision()
    assert CREDENTIALS.search(members.tokens[ROOT]), "a token in a response would not be noticed"
    assert any("No backup location was given" in body for body in tab.bodies), "the responses are not read"


def test_theme_switch(tab: Tab) -> None:
    """The theme follows the system until the user chooses one."""
    tab.open("backups")
    body = tab.page.locator("body")
    light = body.evaluate("(body) => getComputedStyle(body).color")
    tab.page.emulate_media(color_scheme="dark")
    expect(body).not_to_have_css("color", light)
    tab.page.get_by_role("button", name="dark theme").click()
    expect(body).to_have_css("color", light)
    tab.page.reload()
    expect(body).to_have_css("color", light)
    assert tab.page.evaluate("matchMedia('(prefers-color-scheme: dark)').matches"), "the system's theme is not dark"
