"""Scenarios that change keys. Each checks in the cluster what was written, and that a review writes nothing."""

import re

from browser import Tab, require, require_equal
from playwright.sync_api import expect
from stage import Stage


def review(tab: Tab, value: str) -> None:
    tab.field("Value").fill(value)
    tab.button("Review the change").click()


def read_only(stage: Stage) -> None:
    members, tab, key = stage.members, stage.tab(), "/read-only/key"
    first, last = members.put(key, "first"), members.put(key, "second")
    form = {"key": key, "base": last, "format": "text", "value": "third", "to": first, "since": last}
    for path in ("edit", "review", "write", "undo"):
        for fields in (form, {**form, "delete": "yes"}):
            status, _, body = tab.console.request(path, fields)
            require(status == 403 and "This console is read-only" in body, f"{path}: {status} {body}")
    for path in ("plan.part", "step.part"):
        require_equal(tab.console.request(f"{path}?key={key}&to={first}")[0], 404)

    tab.open("keys", key=key, tab="history")
    tab.sees_difference(["first"], ["second", "first"])
    tab.sees("Read-only", within=tab.page.get_by_role("banner"))
    expect(tab.link(re.compile("Edit|Delete|New key|Undo"))).to_have_count(0)
    tab.expected_error = "status of 403"
    for path in ("edit", "delete", "undo"):
        tab.open(path, key=key, to=first)
        tab.sees("This console is read-only", "--write")
    require_equal(members.revision(), last)


def create_edit_delete(stage: Stage) -> None:
    members, tab, key = stage.members, stage.tab(stage.writing), "/editing/poem"
    tab.open("keys", prefix="/editing/")
    tab.link("New key").click()
    expect(tab.field("Key")).to_have_value("/editing/")
    tab.field("Key").fill(key)
    review(tab, "\nroses\nare red\n")
    tab.sees("Nothing is written yet", "are red")
    require_equal(members.get(key), None)
    tab.button("Create the key").click()
    tab.sees("are red", within=tab.selection)
    require_equal(members.get(key), b"\nroses\nare red\n")

    tab.link("Edit").click()
    expect(tab.field("Value")).to_have_value("\nroses\nare red\n")
    review(tab, "\nroses\nare blue\n")
    tab.button("Back to the editor").click()
    expect(tab.field("Value")).to_have_value("\nroses\nare blue\n")
    tab.button("Convert to hexadecimal").click()
    expect(tab.field("Value")).to_have_value(re.compile("^0a 72 6f"))
    tab.button("Convert to text").click()
    expect(tab.field("Value")).to_have_value("\nroses\nare blue\n")
    tab.button("Review the change").click()
    tab.sees_difference(["are red"], ["are blue"])
    require_equal(members.get(key), b"\nroses\nare red\n")
    tab.button("Change the key").click()
    tab.sees("are blue", within=tab.selection)
    require_equal(members.get(key), b"\nroses\nare blue\n")

    tab.link("Delete").click()
    tab.sees("Nothing is written yet", "are blue")
    require(members.get(key), "the review deletes the key")
    tab.button("Delete the key").click()
    tab.sees("This key does not exist", within=tab.selection)
    require_equal(members.get(key), None)


def back_button(stage: Stage) -> None:
    tab, key = stage.tab(stage.writing), "/back/config"
    stage.members.put(key, '{"ttl":30}')
    tab.open("edit", key=key)
    review(tab, '{"ttl":60,}\n')
    tab.sees("was JSON", "a final newline")
    tab.link("Cancel").click()
    tab.sees("Changed at revision")
    tab.page.go_back()
    tab.sees("Nothing is written yet", "was JSON")
    tab.page.go_back()
    expect(tab.field("Value")).to_have_value('{"ttl":60,}\n')


def take_back(stage: Stage) -> None:
    members, tab = stage.members, stage.tab(stage.writing)
    members.put_all({"/take/a": "old", "/take/b": "old"})
    members.put_all({"/take/a": "wrong", "/take/b": "wrong"})
    members.put("/take/b", "later")
    tab.open("keys", prefix="/take/")
    tab.button("Show past changes").click()
    tab.link("Take back").nth(1).click()
    tab.sees("Keep 1 key, written again later")
    tab.button("Write 1 key").click()
    tab.sees("Wrote 1 key")
    require_equal([members.get("/take/a"), members.get("/take/b")], [b"old", b"later"])


def conflicts(stage: Stage) -> None:
    members, tab, key = stage.members, stage.tab(stage.writing), "/conflicts/key"
    members.put(key, "original")
    tab.open("edit", key=key)
    members.put(key, "before the review")
    review(tab, "my draft")
    tab.sees("The key has changed meanwhile", "Nothing was written")
    tab.sees_difference(["before the review"], ["my draft"])
    tab.button("Continue with my text").click()
    tab.button("Review the change").click()
    tab.sees("Nothing is written yet")
    members.put(key, "before the write")
    tab.button("Change the key").click()
    tab.sees("The key has changed meanwhile", "Nothing was written")
    require_equal(members.get(key), b"before the write")
    for name in ("Continue with my text", "Review the change", "Change the key"):
        tab.button(name).click()
    tab.sees("my draft", within=tab.selection)
    require_equal(members.get(key), b"my draft")

    tab.open("delete", key=key)
    members.put(key, "before the deletion")
    tab.button("Delete the key").click()
    tab.sees("The key has changed meanwhile")
    tab.open("edit", **{"in": key})
    review(tab, "a second creation")
    tab.sees("The key exists already")
    require_equal(members.get(key), b"before the deletion")


def undo_key(stage: Stage) -> None:
    members, tab, key = stage.members, stage.tab(stage.writing), "/undo-key/key"
    members.put(key, "right")
    members.put_all({key: "wrong", f"{key}-neighbour": "stays"})
    tab.open("keys", key=key, tab="history")
    tab.link("Undo from here").first.click()
    tab.sees("Change back 1 key")
    tab.sees_difference(["wrong"], ["right"])
    require_equal(members.get(key), b"wrong")
    tab.button("Write 1 key").click()
    tab.sees("Wrote 1 key")
    require_equal([members.get(key), members.get(f"{key}-neighbour")], [b"right", b"stays"])

    members.delete(key)
    tab.link("Back to the keys").click()
    tab.button("Look for its history").click()
    tab.link("Bring it back").click()
    tab.sees("Restore 1 key")
    tab.button("Write 1 key").click()
    tab.sees("Wrote 1 key")
    require_equal(members.get(key), b"right")


def undo_prefix(stage: Stage) -> None:
    members, tab = stage.members, stage.tab(stage.writing)
    changed, deleted, contested, created, outside = keys = ["/undo/changed", "/undo/deleted", "/undo/contested", "/undo/created", "/undone"]
    then = members.put_all(dict.fromkeys([changed, deleted, contested, outside], "old"))
    members.put_all(dict.fromkeys([changed, contested, created, outside], "new"))
    members.delete(deleted)
    tab.open("keys", prefix="/undo/")
    tab.link("Undo…").click()
    tab.field("Return to revision").fill(str(then))
    tab.button("Show the plan").click()
    tab.sees("Restore 1 key", "Change back 2 keys", "Keep 1 key")
    tab.main.get_by_role("checkbox", name="Also delete newer keys").check()
    tab.button("Show the plan").click()
    tab.sees("Delete 1 key")
    members.put(contested, "newest")
    tab.button("Write 4 keys").click()
    tab.sees("Wrote 3 keys", "Skipped 1 key", f"{contested}: it has changed meanwhile")
    require_equal([members.get(key) for key in keys], [b"old", b"old", b"newest", None, b"new"])


SCENARIOS = [read_only, create_edit_delete, back_button, take_back, conflicts, undo_key, undo_prefix]
