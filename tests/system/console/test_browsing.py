"""Scenarios that read keys."""

import re
from pathlib import Path

import pytest
from kit import until
from kit.keys import encoded
from playwright.sync_api import expect

from .browser import Tab
from .members import READABLE, READER, Members, kubernetes_object, prefix_range
from .stage import Stage

pytestmark = pytest.mark.console


def choose_format(tab: Tab, name: str) -> None:
    link = tab.link(name, tab.main.get_by_role("navigation", name="Format"))
    link.click()
    expect(link).to_have_attribute("aria-current", "page")


def test_levels(members: Members, tab: Tab) -> None:
    """The tree reads only open folders, and the selection survives the back button and a reload."""
    members.put_all({"/levels/fruit/apple": "red", "/levels/fruit/lime": "green", "/levels/nuts/pecan": "brown"})
    tab.open()
    tab.link("Keys", tab.page.get_by_role("navigation", name="Views")).click()
    for name in ("/levels/", "fruit/"):
        tab.folder(name).click()
    tab.sees("/levels/fruit/", "2 keys", within=tab.selection)
    expect(tab.folder("/levels/")).to_contain_text("3")
    assert not any("nuts" in url for url in tab.urls), "a closed folder is listed"
    tab.link("apple", tab.tree).click()
    tab.sees("red", within=tab.selection.locator("pre"))
    tab.link("lime", tab.tree).click()
    tab.sees("green", within=tab.selection)

    tab.page.go_back()
    tab.sees("/levels/fruit/apple", within=tab.selection)
    tab.page.go_forward()
    tab.sees("green", within=tab.selection)
    tab.page.reload()
    tab.sees("green", within=tab.selection)
    expect(tab.link("lime", tab.tree)).to_have_attribute("aria-current", "true")
    expect(tab.page).to_have_title(re.compile("^https://.* as root · /levels/fruit/lime"))
    tab.link("/levels/", tab.selection).click()
    tab.sees("3 keys", within=tab.selection)


def test_long_level(members: Members, tab: Tab) -> None:
    """A long folder comes in pages, and a URL opens it at any key."""
    members.put_all({f"/long/item-{n:03}": f"value {n}" for n in range(250)})
    items = tab.link(re.compile(r"^item-\d+$"), tab.tree)
    tab.open("keys", prefix="/long/")
    for left in (150, 50):
        expect(items).to_have_count(250 - left)
        tab.button(re.compile(f"Show more.* {left} keys left")).click()
    expect(items).to_have_text([f"item-{n:03}" for n in range(250)])
    expect(tab.button(re.compile("Show more"))).to_have_count(0)

    tab.open("keys", key="/long/item-222")
    expect(tab.link("item-222", tab.tree)).to_be_in_viewport()
    tab.button("Go to the first keys").click()
    expect(items.first).to_have_text("item-000")


def test_end_of_a_long_level(members: Members, editor: Tab) -> None:
    """After the last key of a long level is deleted, the tree shows the keys before it."""
    members.put_all({f"/ending/item-{n:03}": "v" for n in range(301)})
    editor.open("delete", key="/ending/item-300")
    editor.button("Delete the key").click()
    editor.sees("This key does not exist")
    expect(editor.button("Go to the first keys")).to_be_visible()
    assert editor.link("item-299", editor.tree).count() == 1, editor.tree.inner_text()


def test_search_again(members: Members, tab: Tab) -> None:
    """The reload button and the Enter key each repeat a search, and the Back button also resets the search's text."""
    members.put("/again/1-needle", "v")
    tab.open("keys", search="needle")
    box, found = tab.main.get_by_role("searchbox"), tab.tree.get_by_role("listitem")
    expect(found).to_have_count(1)
    for count, repeat in ((2, tab.button("Read the tree again").click), (3, lambda: box.press("Enter"))):
        members.put(f"/again/{count}-needle", "v")
        repeat()
        expect(found).to_have_count(count, timeout=20_000)

    tab.open("keys")
    box.fill("needle")
    expect(found).to_have_count(3)
    tab.page.go_back()
    expect(box).to_have_value("")


def test_common_prefix(members: Members, tab: Tab) -> None:
    """The prefix that the keys of one write share ends with a whole letter, on the page and in `quorate history`."""
    members.put_all({"/ru/\u0430\u043b\u044c\u0444\u0430": "a", "/ru/\u0431\u0435\u0442\u0430": "b"})
    members.call("kv/deleterange", prefix_range("/ru/"))
    tab.open("keys", prefix="/ru/")
    tab.button("Show past deletions").click()
    assert tab.selection.locator(".listing .key").inner_text() == "/ru/"
    assert " /ru/\u2026\n" in members.must(["quorate", "history", *members.login(), "/ru/", "--deleted"])


def test_search(members: Members, tab: Tab) -> None:
    """The search finds keys by a prefix or by words."""
    members.put_all({"/search/cart": "wheels", "/search/carton/lid": "flat", "/search/dog": "tail", "/team a/db url": "v"})
    tab.open("keys")
    box = tab.main.get_by_role("searchbox", name="Search by prefix")
    tab.page.keyboard.press("/")
    expect(box).to_be_focused()
    tab.page.keyboard.type("/search/car")
    expect(tab.tree.get_by_role("listitem")).to_have_text([re.compile("^/search/cart$"), re.compile("^/search/carton/")])
    tab.link("/search/cart", tab.tree).click()
    tab.sees("wheels", within=tab.selection)
    tab.page.reload()
    expect(box).to_have_value("/search/car")
    expect(tab.folder("/search/carton/")).to_be_visible()
    for words in ("CARTON", "/search/ lid"):
        box.fill(words)
        tab.sees(f"with {words.split()[-1]}", within=tab.tree)
        expect(tab.tree.get_by_role("listitem")).to_have_text(["/search/carton/lid"])
    for words in ("db url", "/team a/ db url"):
        box.fill(words)
        tab.sees("with \"db url\"", within=tab.tree)
        expect(tab.tree.get_by_role("listitem")).to_have_text(['"/team a/db url"'])
    box.fill("/search/zebra")
    box.press("Enter")
    tab.sees("No key has this prefix", within=tab.tree)


def test_keyboard(members: Members, tab: Tab) -> None:
    """The tree works with the keyboard alone."""
    members.put_all({"/keyboard/left/one": "first value", "/keyboard/left/two": "second value", "/keyboard/right": "last"})
    tab.open("keys", search="/keyboard/")
    folder, last = tab.folder("/keyboard/left/"), tab.link("/keyboard/right", tab.tree)
    one, two = tab.link("one", tab.tree), tab.link("two", tab.tree)

    def press(*steps: tuple) -> None:
        for key, focused in steps:
            expect(focused).to_be_visible()
            tab.page.keyboard.press(key)
            expect(focused).to_be_focused()
    press(("/", tab.main.get_by_role("searchbox")), ("ArrowDown", folder), ("End", last), ("Home", folder), ("ArrowRight", folder),
          ("ArrowRight", one), ("ArrowDown", two), ("Enter", two))
    tab.sees("second value", within=tab.selection)
    press(("ArrowUp", one), ("ArrowLeft", folder), ("ArrowLeft", folder))
    expect(one).to_be_hidden()
    press(("ArrowDown", last), ("Home", folder), ("Tab", tab.selection))


def test_other_scripts(members: Members, tab: Tab) -> None:
    """Persian, Japanese and emoji are shown as text, with their joiners and spaces."""
    words = ["\u0645\u06cc\u200c\u0631\u0648\u0645", "\u5c71\u7530\u3000\u592a\u90ce", "\U0001f469\u200d\U0001f4bb"]
    members.put(f"/scripts/{words[0]}", "\n".join(words))
    tab.open("keys", key=f"/scripts/{words[0]}")
    tab.sees("Changed at revision")
    text = tab.selection.text_content()
    assert all(word in text for word in words) and "\\u" not in text, text


def test_an_error_is_no_value(members: Members, tab: Tab) -> None:
    """Once an old revision has been compacted, it is neither copied nor downloaded."""
    old = members.put("/gone/key", "old text")
    tab.open("keys", key="/gone/key", rev=old)
    tab.sees("old text")
    members.call("kv/compaction", {"revision": members.put("/gone/key", "new text"), "physical": True})
    until("the download fails", lambda: tab.console.request(f"value.bin?key=/gone/key&rev={old}")[0] == 410)
    tab.expected_error = "status of 410"
    tab.page.evaluate("navigator.clipboard.writeText('earlier')")
    tab.button("Copy").click()
    tab.sees("Not copied")
    assert tab.page.evaluate("navigator.clipboard.readText()") == "earlier"


def test_formats(members: Members, tab: Tab) -> None:
    """A value is shown in each format that fits it, and is copied and downloaded exactly."""
    binary = b"\x00\xff\xfeAB"
    members.put_all({"/formats/json": '{"size":[1,2]}', "/formats/config.yaml": "colour: red\n", "/formats/binary": binary,
                           "/formats/object": kubernetes_object("ConfigMap", "prices", {"apple": "cheap"}), "/formats/empty": ""})
    value = tab.selection.locator("pre")
    tab.open("keys", key="/formats/json")
    tab.sees('"size": [', within=value)
    for name, text in (("YAML", "size: - 1 - 2"), ("Text", '{"size":[1,2]}'), ("Hex", "7b 22 73 69 7a 65")):
        choose_format(tab, name)
        tab.sees(text, within=value)
    tab.page.reload()
    tab.sees("7b 22 73 69 7a 65", within=value)
    tab.button("Copy").click()
    until("the stored text is copied", lambda: tab.page.evaluate("navigator.clipboard.readText()") == '{"size":[1,2]}')

    for key, name, text in (("config.yaml", "YAML", "colour: red"), ("object", "Kubernetes", "apple: cheap"),
                            ("binary", "Hex", "00 ff fe 41 42")):
        tab.link(key, tab.tree).click()
        tab.sees(text, within=value)
        expect(tab.link(name)).to_have_attribute("aria-current", "page")
        if name == "Kubernetes":
            expect(tab.fact("Kind")).to_have_text("ConfigMap")
            tab.sees("tier=front")
    with tab.page.expect_download() as download:
        tab.link("Download").click()
    assert Path(download.value.path()).read_bytes() == binary
    tab.link("empty", tab.tree).click()
    tab.sees("The value is empty")
    members.put("/formats/numbers", "[1.10,123456789012345678901234567890]")
    tab.open("keys", key="/formats/numbers", **{"as": "yaml"})
    tab.sees("1.10", "123456789012345678901234567890")


def test_lease(members: Members, tab: Tab) -> None:
    """A key links to its lease, and disappears with it."""
    members.call("lease/grant", {"ID": 0xABC123, "TTL": 3600})
    members.put("/lease/lock", "held", 0xABC123)
    tab.open("keys", key="/lease/lock")
    tab.sees("abc123", re.compile(r"3,\d{3} of 3,600 s left"), within=tab.fact("Lease"))
    tab.link("0000000000abc123").click()
    tab.link("/lease/lock").click()
    tab.sees("held")
    members.call("lease/revoke", {"ID": 0xABC123})
    tab.sees("This key does not exist")


def test_history(members: Members, tab: Tab) -> None:
    """A key's history shows each change, also from before a deletion."""
    key = "/history/page"
    members.put(key, "an earlier life\n")
    members.delete(key)
    revisions = [members.put(key, f"title\ndraft {n}\n") for n in range(1, 13)]
    changes = tab.selection.get_by_role("listitem")
    tab.open("keys", key=key)
    tab.link("History").click()
    expect(changes).to_have_count(10)
    tab.sees(f"Revision {revisions[-1]:,}", "version 12", within=changes.first)
    tab.sees_difference(["draft 11"], ["draft 12"], changes.first)
    tab.link(re.compile("^Older versions")).click()
    expect(changes).to_have_count(2)
    tab.button("Look for versions from before an earlier deletion").click()
    tab.sees("deleted", "an earlier life", within=tab.selection)
    expect(changes).to_have_count(4)
    tab.link("View", changes.first).click()
    tab.sees(f"As of revision {revisions[1]:,}")
    expect(tab.selection.locator("pre")).to_have_text("title draft 2")


def test_deleted_key(members: Members, tab: Tab) -> None:
    """A search without a result leads to the history of a deleted key, also if its name has no slash."""
    members.put_all({"vanished": "last value"})
    members.delete("vanished")
    tab.open("keys", search="vanished")
    tab.link("Look for a deleted key of this name", tab.tree).click()
    tab.button("Look for its history").click()
    tab.sees("deleted", within=tab.selection)


def test_past(members: Members, tab: Tab) -> None:
    """The keys can be browsed at an earlier revision, and an unavailable revision is explained."""
    then = members.put_all({"/past/kept": "old value", "/past/removed": "gone since"})
    members.put_all({"/past/kept": "new value", "/past/added": "young"})
    members.delete("/past/removed")
    keys = tab.tree.get_by_role("listitem")
    tab.open("keys", search="/past/", key="/past/kept")
    expect(keys).to_have_text(["/past/added", "/past/kept"])
    tab.field("As of revision").fill(str(then))
    tab.button("Show").click()
    expect(keys).to_have_text(["/past/kept", "/past/removed"])
    tab.sees("old value")
    tab.link("/past/removed", tab.tree).click()
    tab.sees("gone since")
    tab.page.reload()
    tab.sees(f"As of revision {then:,}", "gone since")
    tab.link("Return to the present").click()
    tab.sees("This key does not exist")
    tab.button("Look for its history").click()
    tab.sees("deleted")
    expect(keys).to_have_text(["/past/added", "/past/kept"])

    members.call("kv/compaction", {"revision": then + 1})
    for revision, words in ((then, "has been compacted"), (then + 1_000_000, "does not exist yet"), ("soon", "That is not a revision")):
        tab.open("keys", key="/past/kept", rev=revision)
        tab.sees(words)


def test_following(members: Members, tab: Tab) -> None:
    """An open key or folder shows changes as they happen."""
    key = "/following/signal"
    members.put(key, "amber light")
    tab.open("keys", key=key)
    tab.sees("amber light")
    members.put(key, "green light")
    tab.sees("green light")
    expect(tab.fact("Version")).to_have_text("2")

    tab.link("/following/", tab.selection).click()
    tab.sees("Waiting for a change")
    members.put("/following/new", "1")
    members.put("/following-not", "1")
    members.put(key, "red light")
    members.delete("/following/new")
    wanted = [r"deleted\s*/following/new", rf"changed\s*{key}", r"created\s*/following/new"]
    expect(tab.selection.locator("tbody tr")).to_have_text([re.compile(row) for row in wanted])
    tab.link(key, tab.selection).click()
    tab.sees_difference(["green light"], ["red light"], tab.selection.get_by_role("listitem").first)


def test_secret(members: Members, editor: Tab) -> None:
    """No response has the values of a Kubernetes Secret until the user asks for them."""
    key = "/registry/secrets/shop/database"
    values = ["first-hidden-words", "later-hidden-words"]
    first, _ = (members.put(key, kubernetes_object("Secret", "database", {"word": encoded(value)})) for value in values)
    forms = [form for value in values for form in (value, encoded(value))]
    revealed = re.compile("|".join(forms))

    for path, parameters, words in (
        ("keys", {"tab": "history"}, "its values are hidden"), ("keys", {"as": "hex"}, "its values are hidden"),
        ("keys", {"secrets": "show"}, "its values are hidden"), ("edit", {"secrets": "show"}, "This is a Secret"),
        ("delete", {"secrets": "show"}, "The values of Secrets are hidden"), ("value.bin", {}, "This is a Secret"),
        ("undo", {"to": first, "secrets": "show"}, "Show the Secret's values"), ("keys", {}, "its values are hidden"),
    ):
        editor.expected_error = "status of 403" if path == "value.bin" else None
        editor.open(path, key=key, **parameters)
        editor.sees(words)
    editor.link("History").click()
    editor.sees("version 1")
    editor.link("Value").click()
    expect(editor.link("Kubernetes")).to_be_visible()
    # The browser may have dropped a body, so each URL is also read again.
    for body in [*editor.bodies, *(editor.console.request(url)[2] for url in list(editor.urls))]:
        assert not revealed.search(body), f"a response has the Secret before the click: {body}"

    editor.button("Show the values").click()
    editor.sees(revealed)
    choose_format(editor, "JSON")
    editor.sees(revealed)
    editor.button("Hide the values").click()
    expect(editor.main).not_to_contain_text(revealed)
    editor.button("Show the values").click()
    editor.sees(revealed)
    editor.page.reload()
    editor.sees("its values are hidden")
    expect(editor.main).not_to_contain_text(revealed)

    members.delete(key)
    editor.button("Look for its history").click()
    editor.sees("version 2")
    expect(editor.main).not_to_contain_text(revealed)
    editor.button("Show the Secret's values").click()
    editor.sees(revealed)


def test_restricted_user(stage: Stage, members: Members) -> None:
    """A restricted user is led to the readable keys, and can neither read others nor write."""
    members.put_all({f"{READABLE}notice": "for everybody", "/private/diary": "for root alone"})
    tab = stage.tab(stage.console(*members.login(READER), "--write", "--command-timeout=60s"))
    tab.open()
    tab.sees("3 of 3 members answer")
    tab.open("keys", key="/private/diary")
    tab.sees("Permission denied", within=tab.selection)
    tab.sees("Permission denied", "This user may read", within=tab.tree)
    tab.link(READABLE, tab.tree).click()
    tab.link(f"{READABLE}notice", tab.tree).click()
    tab.sees("for everybody")
    tab.link("Delete").click()
    tab.button("Delete the key").click()
    tab.sees("Nothing was written", "Permission denied")
    assert members.get(f"{READABLE}notice") == b"for everybody"
    tab.open("usage")
    tab.sees("Permission denied")
    tab.open("usage", prefix=READABLE)
    tab.sees("notice", "The history is not shown")
    assert not any("for root alone" in body for body in tab.bodies), "the reader gets a forbidden value"


def test_wrong_password(stage: Stage, members: Members) -> None:
    """The views explain a refused login."""
    tab = stage.tab(stage.console(*members.login(password="password-of-nobody")))
    for path in ("", "keys", "usage"):
        tab.open(path)
        tab.sees("The login is refused", "other credentials")
