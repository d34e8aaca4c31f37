"""Scenarios in which a request does not come from the console's own pages."""

import contextlib
import http.server
import threading
from collections.abc import Iterator

from browser import CREDENTIALS, require, require_equal
from kit import PATIENCE
from playwright.sync_api import expect
from stage import Stage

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

    def log_message(self, *_words: object) -> None:
        """Keeps the requests out of the test's log."""


@contextlib.contextmanager
def another_origin() -> Iterator[str]:
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), BlankPage) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def overwriting(stage: Stage, key: str) -> dict[str, object]:
    """Puts the key, and returns a form that changes it."""
    return {"key": key, "base": stage.members.put(key, VALUE), "format": "text", "value": "overwritten"}


def require_only_own_form_writes(stage: Stage, form: dict) -> None:
    """The console's own origin gets through with this form, so the others were not refused for a mistake in it."""
    require_equal(stage.members.get(form["key"]), VALUE.encode())
    require_equal(stage.writing.request("write", form)[0], 303)
    require_equal(stage.members.get(form["key"]), b"overwritten")


def foreign_page(stage: Stage) -> None:
    url, form = stage.writing.url, overwriting(stage, "/guards/page")
    reading = f"{url}key.part?key={form['key']}"
    origin = stage.cleanup.enter_context(another_origin())
    page = stage.cleanup.enter_context(stage.browser.new_context()).new_page()
    page.set_default_timeout(PATIENCE * 1000)
    for path in ("/", "/no-referrer"):
        page.goto(origin + path)
        for mode in ("cors", "no-cors"):
            require_equal(page.evaluate(FETCH, [reading, {"mode": mode}]), "")
            require_equal(page.evaluate(FETCH, [f"{url}write", {"mode": mode, "method": "POST", "body": form}]), "")
        require_equal(page.evaluate(EMBED, ["script", f"{url}console.js"]), "error")
        require_equal(page.evaluate(EMBED, ["img", f"{url}icon.svg"]), "error")
        page.evaluate(EMBED, ["iframe", reading])
        require(VALUE not in page.frames[1].content(), "a frame shows the value")

        page.evaluate(ADD_FORM, [f"{url}write", form])
        page.get_by_role("button", name="Send").click()
        expect(page.locator("body")).to_have_text(REFUSAL)
    page.goto(reading)
    expect(page.locator("body")).to_contain_text(VALUE)
    require_only_own_form_writes(stage, form)


def foreign_requests(stage: Stage) -> None:
    console, form = stage.writing, overwriting(stage, "/guards/request")
    port, reading = console.host.partition(":")[2], f"key.part?key={form['key']}"
    # These are only headers. Every request goes to the console.
    strangers = [("", {"Host": host}) for host in (f"example.test:{port}", f"localhost.example.test:{port}", "192.0.2.1")]
    strangers += [("", {"Origin": origin}) for origin in ("http://example.test", "http://127.0.0.1:1", "null")]
    strangers += [(root, {}) for root in ("/", f"/{'0' * 32}/", console.root[:-2] + "/", stage.read_only.root)]
    for root, headers in strangers:
        for path, fields in (("", None), (reading, None), ("console.js", None), ("write", form)):
            status, _, body = console.request(root + path, fields, headers)
            require((status, body) == (403, REFUSAL), f"{root}{path} with {headers}: {status} {body}")
    require(VALUE in console.request(reading)[2], "the console's own request gets no value")
    require_only_own_form_writes(stage, form)


def headers(stage: Stage) -> None:
    stage.members.put("/guards/headers", VALUE)
    for path in ("", "keys", "usage", "backups", "edit", "overview.part", "load.part", "console.js", "icon.svg", "missing", "/",
                 "value.bin?key=/guards/headers"):
        _, found, body = stage.writing.request(path)
        policy = dict(rule.strip().split(" ", 1) for rule in found["Content-Security-Policy"].split(";"))
        require_equal([policy.get(name) for name in ("default-src", "frame-ancestors", "base-uri")], ["'none'"] * 3)
        require_equal([set(policy.values()), policy.get("form-action")], [{"'none'", "'self'"}, "'self'"])
        require_equal([found["Referrer-Policy"], found["X-Content-Type-Options"], found["Cache-Control"]],
                      ["no-referrer", "nosniff", "no-store"])
        require(not any(name.lower().startswith(("access-control-", "set-cookie")) for name in found), f"{path}: {found}")
        require(not CREDENTIALS.search(f"{found}{body}"), f"{path} has credentials: {found}{body}")


SCENARIOS = [foreign_page, foreign_requests, headers]
