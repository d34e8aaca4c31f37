"""Checks the views with axe-core: in the light theme, in the dark theme, and in a narrow window."""

import functools
import os
from pathlib import Path

from browser import CREDENTIALS, NARROW, WIDE, Tab, require
from browsing import kubernetes_object
from kit import until
from members import ROOT
from playwright.sync_api import expect
from stage import Stage

# A theme changes only colours, so the dark theme gets only the rules about them.
LOOKS = (("light", WIDE, None), ("dark", WIDE, ["color-contrast", "link-in-text-block"]), ("light", NARROW, None))
AUDIT = """async (runOnly) => {
    const { violations } = await axe.run({ preload: false, resultTypes: ["violations"], ...(runOnly && { runOnly }) });
    return violations.filter(({ impact }) => ["serious", "critical"].includes(impact))
        .flatMap(({ id, nodes }) => nodes.slice(0, 3).map((node) => `${id} at ${node.target}: ${node.failureSummary}`));
}"""
IS_STILL = "document.getAnimations().every((it) => it.effect.getComputedTiming().endTime === Infinity)"
OVERFLOW = "document.documentElement.scrollWidth - document.documentElement.clientWidth"
PLANT = """() => {
    const text = Object.assign(document.createElement("p"), { textContent: "faint and wide" });
    text.style.cssText = "color: #444; background: #333; width: 500px";
    document.querySelector("main").append(text, document.createElement("button"));
    console.error("planted");
    reportError(new Error("planted"));
}"""


@functools.cache
def axe_source() -> str:
    return Path(os.environ["QUORATE_AXE"]).read_text()


def audit(tab: Tab, *texts: str) -> None:
    """Waits for the texts, and adds the page's violations to the tab's faults, so that a run reports all of them."""
    page = tab.page
    tab.sees(*texts)
    tab.await_content()
    # The security policy stays on. It does not apply to the debugger's scripts.
    if not page.evaluate("'axe' in window"):
        page.evaluate(axe_source())
    for theme, size, rules in LOOKS:
        page.emulate_media(color_scheme=theme)
        page.set_viewport_size(size)
        until("the colours have settled", lambda: page.evaluate(IS_STILL))
        found = page.evaluate(AUDIT, rules)
        if (excess := page.evaluate(OVERFLOW)) > 0:
            found.append(f"the page is {excess} px too wide")
        tab.faults += [f"{page.url.removeprefix(tab.console.url)!r}, {theme}, {size['width']} px: {text}" for text in found]
    page.set_viewport_size(WIDE)


def accessible_summaries(stage: Stage) -> None:
    stage.members.put_all({f"/sizes/{'long-name-' * 10}/key": "v" * 5000, "/sizes/short": "v" * 3000})
    stage.members.put("/sizes/leased", "v", int(stage.members.call("lease/grant", {"TTL": 3600})["ID"]))
    tab = stage.tab(stage.console(*stage.members.login(), f"--backup={stage.backup}"))
    for path, parameters, text in (("", {}, "3 of 3 members answer"), ("usage", {"prefix": "/sizes/"}, "Old versions"),
                                   ("backups", {}, "Chains"), ("leases", {}, "/sizes/leased"), ("users", {}, "read the prefix /public/")):
        tab.open(path, **parameters)
        audit(tab, text)


def accessible_keys(stage: Stage) -> None:
    members, tab = stage.members, stage.tab(stage.writing)
    key = f"/looks/{'long-name-' * 10}"
    first, _ = (members.put(key, kubernetes_object("ConfigMap", "prices", {"apple": word * 40})) for word in ("cheap", "dear"))
    tab.open("keys", prefix="/looks/")
    tab.sees("Waiting for a change")
    members.put(f"{key}-other", "1")
    members.delete(f"{key}-other")
    tab.button("Show past changes").click()
    audit(tab, "deleted", "Take back")
    tab.link(key.removeprefix("/looks/"), tab.tree).click()
    audit(tab, "tier=front")
    tab.link("Hex").click()
    audit(tab, "000010")
    tab.link("History").click()
    audit(tab, "version 2")
    tab.link("Edit").click()
    audit(tab, "This belongs to Kubernetes")
    tab.field("Value").fill("plain")
    tab.button("Review the change").click()
    audit(tab, "Nothing is written yet")
    tab.open("undo", prefix="/looks/", to=first)
    audit(tab, "Change back 1 key", "cheap")
    tab.open("keys", search="/nothing/", key="/nothing/key", rev=first)
    audit(tab, "No key has this prefix", "did not exist then")


def planted_faults(stage: Stage) -> None:
    """The checks of all other scenarios pass by finding nothing. This shows that they can find something."""
    tab = stage.tab()
    tab.open("backups")
    tab.page.evaluate(PLANT)
    audit(tab)
    for words in ("logs planted", "throws planted", "light, 1280 px: button-name", "dark, 1280 px: color-contrast", "px too wide"):
        require(any(words in fault for fault in tab.faults), f"{words!r} is not in {tab.faults}")
    tab.faults.clear()
    stage.members.revision()
    require(CREDENTIALS.search(stage.members.tokens[ROOT]), "a token in a response would not be noticed")
    require(any("knows of no backup" in body for body in tab.bodies), "the responses are not read")


def theme_switch(stage: Stage) -> None:
    tab = stage.tab()
    tab.open("backups")
    body = tab.page.locator("body")
    light = body.evaluate("(body) => getComputedStyle(body).color")
    tab.page.emulate_media(color_scheme="dark")
    expect(body).not_to_have_css("color", light)
    tab.page.get_by_role("button", name="dark theme").click()
    expect(body).to_have_css("color", light)
    tab.page.reload()
    expect(body).to_have_css("color", light)
    require(tab.page.evaluate("matchMedia('(prefers-color-scheme: dark)').matches"), "the system's theme is not dark")


SCENARIOS = [accessible_summaries, accessible_keys, planted_faults, theme_switch]
