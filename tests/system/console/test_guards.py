"""Scenarios in which a request does not come from the console's own pages."""

import http.server
import threading
from collections.abc import Iterator

import pytest
from kit import PATIENCE
from playwright.sync_api import expect

from .browser import CREDENTIALS
from .members import Members
from .stage import Stage

pytestmark = pytest.mark.console

VALUE = "guarded value"
REFUSAL = 'Enter the URL that "quorate console" has printed, with any port of localhost.\n'

FETCH = """([url, options]) => fetch(url, { ...options, body: options.body && new URLSearchParams(options.body) })
    .then((response) => response.text(), () => "")"""
EMBED = """([tag, src]) => new Promise((resolve) => {
    const ends = (event) => resolve(event.type);
    document.body.append(Object.assign(document.createElement(tag), { src, onload: ends, onerror: ends }));
})"""
ADD_FORM = """([action, fields]) => {
    const form = Object.assign(document.createElement("form"), { action, method: "post", innerHTML: "<button>Send</button>" });
    for (const [name, value] of Object.entries(fields)) form.append(Object.assign(document.createElement("input"), { name, value }));
    document.body.append(form);
}"""


class BlankPage(http.server.BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        # Under this policy a form sends the origin `null`, as the console's own do.
        if self.path == "/no-referrer":
            self.send_header("Referrer-Policy", "no-referrer")
        self.end_headers()
        self.wfile.write(b"<!DOCTYPE html><title>Another origin</title><body></body>")


@pytest.fixture
def another_origin() -> Iterator[str]:
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), BlankPage) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def overwriting(stage: Stage, key: str) -> dict[str, object]:
    """Puts the key, and returns a form that changes it."""
    return {"key": key, "base": stage.members.put(key, VALUE), "format": "text", "value": "overwritten"}


def check_only_own_form_writes(stage: Stage, form: dict) -> None:
    """The console's own origin gets through with this form, so the others were not refused for a mistake in it."""
    assert stage.members.get(form["key"]) == VALUE.encode()
    assert stage.writing.request("write", form)[0] == 303
    assert stage.members.get(form["key"]) == b"overwritten"


def test_foreign_page(stage: Stage, another_origin: str) -> None:
    """A page of another origin can neither read nor write, even if it knows the console's URL."""
    url = stage.writing.url
    form = overwriting(stage, "/guards/page")
    reading = f"{url}key.part?key={form['key']}"
    page = stage.cleanup.enter_context(stage.browser.new_context()).new_page()
    page.set_default_timeout(PATIENCE * 1000)
    for path in ("/", "/no-referrer"):
        page.goto(another_origin + path)
        for mode in ("cors", "no-cors"):
            assert page.evaluate(FETCH, [reading, {"mode": mode}]) == ""
            assert page.evaluate(FETCH, [f"{url}write", {"mode": mode, "method": "POST", "body": form}]) == ""
        assert page.evaluate(EMBED, ["script", f"{url}console.js"]) == "error"
        assert page.evaluate(EMBED, ["img", f"{url}icon.svg"]) == "error"
        page.evaluate(EMBED, ["iframe", reading])
        assert VALUE not in page.frames[1].content(), "a frame shows the value"

        page.evaluate(ADD_FORM, [f"{url}write", form])
        page.get_by_role("button", name="Send").click()
        expect(page.locator("body")).to_have_text(REFUSAL)
    page.goto(reading)
    expect(page.locator("body")).to_contain_text(VALUE)
    check_only_own_form_writes(stage, form)


def test_foreign_requests(stage: Stage) -> None:
    """A request with another host, origin or secret is refused."""
    console = stage.writing
    form = overwriting(stage, "/guards/request")
    port, reading = console.host.partition(":")[2], f"key.part?key={form['key']}"
    # These are only headers. Every request goes to the console.
    strangers = [("", {"Host": host}) for host in (f"example.test:{port}", f"localhost.example.test:{port}", "192.0.2.1")]
    strangers += [("", {"Origin": origin}) for origin in ("http://example.test", "http://127.0.0.1:1", "null")]
    strangers += [(root, {}) for root in ("/", f"/{'0' * 32}/", console.root[:-2] + "/", stage.read_only.root)]
    for root, headers in strangers:
        for path, fields in (("", None), (reading, None), ("console.js", None), ("write", form)):
            status, _, body = console.request(root + path, fields, headers)
            assert (status, body) == (403, REFUSAL), f"{root}{path} with {headers}: {status} {body}"
    assert VALUE in console.request(reading)[2], "the console's own request gets no value"
    check_only_own_form_writes(stage, form)


def test_headers(stage: Stage, members: Members) -> None:
    """Responses have a strict security policy, and no cookies or credentials."""
    members.put("/guards/headers", VALUE)
    for path in ("", "keys", "usage", "backups", "edit", "overview.part", "load.part", "console.js", "icon.svg", "missing", "/",
                 "value.bin?key=/guards/headers"):
        _, found, body = stage.writing.request(path)
        policy = dict(rule.strip().split(" ", 1) for rule in found["Content-Security-Policy"].split(";"))
        assert [policy.get(name) for name in ("default-src", "frame-ancestors", "base-uri")] == ["'none'"] * 3
        assert [set(policy.values()), policy.get("form-action")] == [{"'none'", "'self'"}, "'self'"]
        assert found["Referrer-Policy"] == "no-referrer"
        assert found["X-Content-Type-Options"] == "nosniff"
        assert found["Cache-Control"] == "no-store"
        assert not any(name.lower().startswith(("access-control-", "set-cookie")) for name in found), f"{path}: {found}"
        assert not CREDENTIALS.search(f"{found}{body}"), f"{path} has credentials: {found}{body}"
