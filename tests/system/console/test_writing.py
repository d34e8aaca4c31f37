"""Scenarios that change keys. Each checks in the cluster what was written, and that a review writes nothing."""

import re

import pytest
from kit import until
from kit.keys import encoded
from playwright.sync_api import expect

from .browser import Tab
from .members import Members, kubernetes_object, prefix_range
from .stage import Stage

pytestmark = pytest.mark.console


def review(tab: Tab, value: str) -> None:
    tab.field("Value").fill(value)
    tab.button("Review the change").click()


def test_read_only(members: Members, tab: Tab) -> None:
    """Without `--write`, the console offers no change, and refuses each form."""
    key = "/read-only/key"
    first, last = members.put(key, "first"), members.put(key, "second")
    form = {"key": key, "base": last, "format": "text", "value": "third", "to": first, "since": last}
    for path in ("edit", "review", "write", "undo"):
        for fields in (form, {**form, "delete": "yes"}):
            status, _, body = tab.console.request(path, fields)
            assert status == 403 and "This console is read-only" in body, f"{path}: {status} {body}"
    for path in ("plan.part", "step.part"):
        assert tab.console.request(f"{path}?key={key}&to={first}")[0] == 404

    tab.open("keys", key=key, tab="history")
    tab.sees_difference(["first"], ["second", "first"])
    tab.sees("Read-only", within=tab.page.get_by_role("banner"))
    expect(tab.link(re.compile("Edit|Delete|New key|Undo"))).to_have_count(0)
    tab.expected_error = "status of 403"
    for path in ("edit", "delete", "undo"):
        tab.open(path, key=key, to=first)
        tab.sees("This console is read-only", "--write")
    assert members.revision() == last


def test_create_edit_delete(members: Members, editor: Tab) -> None:
    """A key is created, changed and deleted, each time only after a review."""
    key = "/editing/poem"
    editor.open("keys", prefix="/editing/")
    editor.link("New key").click()
    expect(editor.field("Key")).to_have_value("/editing/")
    editor.field("Key").fill(key)
    review(editor, "\nroses\nare red\n")
    editor.sees("Nothing is written yet", "are red")
    assert members.get(key) is None
    editor.button("Create the key").click()
    editor.sees("are red", within=editor.selection)
    assert members.get(key) == b"\nroses\nare red\n"

    editor.link("Edit").click()
    expect(editor.field("Value")).to_have_value("\nroses\nare red\n")
    review(editor, "\nroses\nare blue\n")
    editor.button("Back to the editor").click()
    expect(editor.field("Value")).to_have_value("\nroses\nare blue\n")
    editor.button("Convert to hexadecimal").click()
    expect(editor.field("Value")).to_have_value(re.compile("^0a 72 6f"))
    editor.button("Convert to text").click()
    expect(editor.field("Value")).to_have_value("\nroses\nare blue\n")
    editor.button("Review the change").click()
    editor.sees_difference(["are red"], ["are blue"])
    assert members.get(key) == b"\nroses\nare red\n"
    editor.button("Change the key").click()
    editor.sees("are blue", within=editor.selection)
    assert editor.questions == 0
    assert members.get(key) == b"\nroses\nare blue\n"

    editor.link("Delete").click()
    editor.sees("Nothing is written yet", "are blue")
    assert members.get(key), "the review deletes the key"
    editor.button("Delete the key").click()
    editor.sees("This key does not exist", within=editor.selection)
    assert members.get(key) is None


def test_back_button(members: Members, editor: Tab) -> None:
    """The back button returns to a review and to its draft."""
    key = "/back/config"
    members.put(key, '{"ttl":30}')
    editor.open("edit", key=key)
    review(editor, '{"ttl":60,}\n')
    editor.sees("was JSON", "a final newline")
    editor.link("Cancel").click()
    editor.sees("Changed at revision")
    editor.page.go_back()
    editor.sees("Nothing is written yet", "was JSON")
    editor.page.go_back()
    expect(editor.field("Value")).to_have_value('{"ttl":60,}\n')


def test_take_back(members: Members, editor: Tab) -> None:
    """Taking back one revision keeps the keys that were written again later."""
    members.put_all({"/take/a": "old", "/take/b": "old"})
    members.put_all({"/take/a": "wrong", "/take/b": "wrong"})
    members.put("/take/b", "later")
    editor.open("keys", prefix="/take/")
    editor.button("Show past changes").click()
    editor.link("Revert").nth(1).click()
    editor.sees("Keep 1 key, written again later")
    editor.button("Write 1 key").click()
    editor.sees("Wrote 1 key")
    assert [members.get("/take/a"), members.get("/take/b")] == [b"old", b"later"]


def test_conflicts(members: Members, editor: Tab) -> None:
    """An edit, a deletion or a creation writes nothing if the key has changed meanwhile."""
    key = "/conflicts/key"
    members.put(key, "original")
    editor.open("edit", key=key)
    members.put(key, "before the review")
    review(editor, "my draft")
    editor.sees("The key has changed meanwhile", "Nothing was written")
    editor.sees_difference(["before the review"], ["my draft"])
    editor.button("Continue with my text").click()
    editor.button("Review the change").click()
    editor.sees("Nothing is written yet")
    members.put(key, "before the write")
    editor.button("Change the key").click()
    editor.sees("The key has changed meanwhile", "Nothing was written")
    assert members.get(key) == b"before the write"
    for name in ("Continue with my text", "Review the change", "Change the key"):
        editor.button(name).click()
    editor.sees("my draft", within=editor.selection)
    assert members.get(key) == b"my draft"

    editor.open("delete", key=key)
    members.put(key, "before the deletion")
    editor.button("Delete the key").click()
    editor.sees("The key has changed meanwhile")
    editor.open("edit", **{"in": key})
    review(editor, "a second creation")
    editor.sees("The key exists already")
    assert members.get(key) == b"before the deletion"


def test_undo_key(members: Members, editor: Tab) -> None:
    """An undo returns one key to an earlier value, also after its deletion."""
    key = "/undo-key/key"
    members.put(key, "right")
    members.put_all({key: "wrong", f"{key}-neighbour": "stays"})
    editor.open("keys", key=key, tab="history")
    editor.link("Undo from here").first.click()
    editor.sees("Change back 1 key")
    editor.sees_difference(["wrong"], ["right"])
    assert members.get(key) == b"wrong"
    editor.button("Write 1 key").click()
    editor.sees("Wrote 1 key")
    assert [members.get(key), members.get(f"{key}-neighbour")] == [b"right", b"stays"]

    members.delete(key)
    editor.link("Back to the keys").click()
    editor.button("Look for its history").click()
    editor.link("Bring it back").click()
    editor.sees("Restore 1 key")
    editor.button("Write 1 key").click()
    editor.sees("Wrote 1 key")
    assert members.get(key) == b"right"


def test_undo_prefix(members: Members, editor: Tab) -> None:
    """An undo of a folder follows its plan, and skips a key that has changed meanwhile."""
    changed, deleted, contested, created, outside = keys = ["/undo/changed", "/undo/deleted", "/undo/contested", "/undo/created", "/undone"]
    then = members.put_all(dict.fromkeys([changed, deleted, contested, outside], "old"))
    members.put_all(dict.fromkeys([changed, contested, created, outside], "new"))
    members.delete(deleted)
    editor.open("keys", prefix="/undo/")
    editor.link("Undo…").click()
    editor.field("Return to revision").fill(str(then))
    editor.button("Show the plan").click()
    editor.sees("Restore 1 key", "Change back 2 keys", "Keep 1 key")
    editor.main.get_by_role("checkbox", name="Also delete newer keys").check()
    editor.sees("Delete 1 key")
    members.put(contested, "newest")
    editor.button("Write 3 keys and delete 1 key").click()
    editor.sees("Wrote 2 keys and deleted 1 key", "Skipped 1 key", f"{contested}: it has changed meanwhile")
    assert [members.get(key) for key in keys] == [b"old", b"old", b"newest", None, b"new"]


def test_undo_follows_its_choices(members: Members, editor: Tab) -> None:
    """A plan whose box has been unticked, or whose revision has been retyped, is not written."""
    first = members.put("/choices/old", "first")
    second = members.put("/choices/old", "second")
    members.put_all({"/choices/old": "third", "/choices/new": "stays"})
    editor.open("undo", prefix="/choices/", to=first, new="delete")
    expect(editor.button("Write 1 key and delete 1 key")).to_be_visible()
    editor.main.get_by_role("checkbox", name="Also delete newer keys").uncheck()
    editor.sees("Keep 1 key")
    editor.field("Return to revision").fill(str(second))
    assert editor.button(re.compile("^Write")).count() == 0, "the old plan can still be written"
    editor.button("Show the plan").click()
    editor.sees(f"back to {second}.")
    assert members.get("/choices/old") == b"third"
    editor.button("Write 1 key").click()
    editor.sees("Wrote 1 key.")
    assert [members.get("/choices/old"), members.get("/choices/new")] == [b"second", b"stays"]

    editor.link("Back to the keys").click()
    editor.sees("Changes as they happen")
    editor.page.go_back()
    editor.sees("Wrote 1 key.")


def test_undo_after_back(members: Members, editor: Tab) -> None:
    """After the Back button, the choices are those of the plan, and a double click writes only that plan."""
    old, new = ({f"/undo-back/{kind}-{n}": kind for n in range(count)} for kind, count in (("old", 3), ("new", 32)))
    then = members.put_all(old)
    members.call("kv/deleterange", prefix_range("/undo-back/"))
    members.put_all(new)
    editor.open("undo", prefix="/undo-back/", to=then)
    box = editor.main.get_by_role("checkbox", name="Also delete newer keys")
    editor.sees("Keep 32 keys")
    box.check()
    editor.sees("Delete 32 keys")
    editor.page.go_back()
    editor.sees("Keep 32 keys")
    assert not box.is_checked()
    editor.button("Write 3 keys").dblclick()
    editor.sees("Wrote 3 keys.")
    assert all(members.get(key) == value.encode() for key, value in (old | new).items())


def test_a_late_plan_is_not_shown(members: Members, editor: Tab) -> None:
    """A plan that arrives after a choice has changed brings no button."""
    then = members.put("/late/key", "first")
    members.put("/late/key", "second")
    held = []
    editor.page.route(re.compile("plan.part"), lambda route: held.append(route))
    editor.open("undo", prefix="/late/", to=then)
    until("the page asks for its plan", lambda: editor.page.wait_for_timeout(50) or held)
    editor.field("Return to revision").fill(str(then - 1))
    with editor.page.expect_request_finished(lambda request: "plan.part" in request.url):
        held[0].continue_()
    editor.await_content()
    assert editor.button(re.compile("^Write")).count() == 0


def test_back_after_a_refused_write(members: Members, editor: Tab) -> None:
    """The Back button returns to the text of a write that was refused, and does not offer to send it again."""
    key = "/refused/key"
    members.put(key, "stored")
    editor.open("edit", key=key)
    review(editor, "my text")
    editor.sees("Nothing is written yet")
    members.put(key, "the other tab's")
    editor.button("Change the key").click()
    editor.sees("The key has changed meanwhile")
    editor.page.go_back()
    editor.button("Back to the editor").wait_for(timeout=10_000)
    expect(editor.main).not_to_contain_text(re.compile("Nothing is written yet|Change the key"))
    editor.button("Back to the editor").click()
    expect(editor.field("Value")).to_have_value("my text")


def test_back_after_a_network_cut(stage: Stage, members: Members) -> None:
    """The text of a write also outlasts the browser's own error page."""
    editor = stage.tab(stage.writing)
    editor.open("edit", **{"in": "/cut/key"})
    review(editor, "my text")
    editor.page.route("**/write", lambda route: route.abort("connectionreset"))
    editor.button("Create the key").click()
    until("the browser shows its error", lambda: editor.page.wait_for_timeout(50) or editor.page.url.startswith("chrome-error:"))
    editor.page.go_back()
    editor.button("Back to the editor").click(timeout=10_000)
    expect(editor.field("Value")).to_have_value("my text")
    assert members.get("/cut/key") is None


def test_second_click_on_a_review(members: Members, editor: Tab) -> None:
    """The second half of a double click does not confirm the review that its first half has loaded."""
    editor.open("edit", **{"in": "/double/key"})
    review(editor, "my text")
    editor.button("Create the key").hover()
    editor.page.mouse.down(click_count=2)
    editor.page.mouse.up(click_count=2)
    editor.button("Back to the editor").click()
    expect(editor.field("Value")).to_have_value("my text")
    assert members.get("/double/key") is None


@pytest.mark.parametrize("folder", ["/two/", "/\u0645\u06cc\u200c\u0631\u0648\u0645/", "/bell\a/"], ids=["plain", "joiner", "quoted"])
def test_new_key_in_a_folder(members: Members, editor: Tab, folder: str) -> None:
    """A name that is typed for a new key follows the folder's."""
    editor.open("keys", prefix=folder)
    editor.link("New key").click()
    expect(editor.field("Key")).to_be_focused()
    editor.page.keyboard.type("name")
    assert editor.field("Key").input_value() == (r'"/bell\a/name"' if "\a" in folder else f"{folder}name")
    review(editor, "value")
    editor.button("Create the key").click()
    editor.sees("Changed at revision")
    assert members.get(f"{folder}name") == b"value"


def test_revert_without_a_common_prefix(members: Members, editor: Tab) -> None:
    """A deletion of keys that share no prefix can be reverted too."""
    keys = {"apart": "a", "zapart": "z"}
    members.put_all(keys)
    members.call("kv/txn", {"success": [{"request_delete_range": {"key": encoded(key)}} for key in keys]})
    editor.open("keys")
    editor.button("Show past deletions").click()
    editor.link("Revert").first.click()
    editor.button("Write 2 keys").click()
    editor.sees("Wrote 2 keys")
    assert [members.get(key) for key in keys] == [b"a", b"z"]


def test_typed_text_stays_with_its_tab(members: Members, editor: Tab) -> None:
    """Typed text returns with the Back button, whatever other tabs edit meanwhile."""
    key = "/typed/key"
    members.put(key, "stored")
    editor.open("edit", key=key)
    editor.field("Value").fill("mine")
    editor.link("Leases", editor.page.get_by_role("banner")).click()
    expect(editor.heading("Leases")).to_be_visible()
    assert editor.questions == 1
    editor.page.go_back()
    expect(editor.field("Value")).to_have_value("mine")
    editor.button("Review the change").click()
    editor.sees("Nothing is written yet")

    for number in range(9):
        other = editor.context.new_page()
        other.goto(editor.page.url)
        expect(other.locator("textarea")).to_have_value("stored")
        other.locator("textarea").fill(f"other {number}")
        other.get_by_role("button", name="Review the change").click()
        expect(other.get_by_role("main")).to_contain_text("Nothing is written yet")
        other.close()
    editor.page.reload()
    editor.sees_difference(["stored"], ["mine"])

    members.put(key, "meanwhile")
    editor.button("Change the key").click()
    editor.link("See the key's history").click()
    editor.sees("version 2")
    editor.page.go_back()
    editor.sees("The key has changed meanwhile")
    editor.sees_difference(["meanwhile"], ["mine"])


def test_an_edited_secret_is_not_kept(members: Members, editor: Tab) -> None:
    """The browser's history gets no Secret, so leaving its editor needs a confirmation."""
    key = "/registry/secrets/shop/typed"
    members.put(key, kubernetes_object("Secret", "typed", {"word": encoded("hidden")}))
    editor.open("edit", key=key)
    editor.button("Show its values and edit").click()
    editor.field("Value").press_sequentially("typed")
    editor.button("Review the change").click()
    editor.sees("Nothing is written yet")
    assert editor.page.evaluate("history.state") is None and editor.questions == 0
    editor.page.go_back()
    editor.sees("This is a Secret")
    assert editor.questions == 1
