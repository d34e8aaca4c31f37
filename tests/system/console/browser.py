"""The console's process, and a browser's tab that notes whatever no page may do."""

import contextlib
import http.client
import re
import select
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from urllib.parse import urlencode, urlsplit

from harness import tool
from kit import PATIENCE, until
from playwright.sync_api import (
    Browser,
    ConsoleMessage,
    Dialog,
    Error,
    Locator,
    Request,
    expect,
    sync_playwright,
)

from .members import CONTROLS, TAGS

WIDE, NARROW = {"width": 1280, "height": 900}, {"width": 400, "height": 800}
# The passwords of the tests, etcd's simple tokens, JWTs, and PEM files.
CREDENTIALS = re.compile(r"password-of-|\b[A-Za-z]{16}\.\d+\b|eyJ[\w-]+\.eyJ|-----BEGIN")
# A theme changes only colours, so the dark theme gets only the rules about them.
LOOKS = (("light", WIDE, None), ("dark", WIDE, ["color-contrast", "link-in-text-block"]), ("light", NARROW, None))
AUDIT = """async (runOnly) => {
    const { violations } = await axe.run({ preload: false, resultTypes: ["violations"], ...(runOnly && { runOnly }) });
    return violations.filter(({ impact }) => ["serious", "critical"].includes(impact))
        .flatMap(({ id, nodes }) => nodes.slice(0, 3).map((node) => `${id} at ${node.target}: ${node.failureSummary}`));
}"""
IS_STILL = "document.getAnimations().every((it) => it.effect.getComputedTiming().endTime === Infinity)"
OVERFLOW = "document.documentElement.scrollWidth - document.documentElement.clientWidth"


@contextlib.contextmanager
def chromium() -> Iterator[Browser]:
    expect.set_options(timeout=PATIENCE * 1000)
    with sync_playwright() as playwright:
        yield playwright.chromium.launch(executable_path=tool("browser/bin/chromium"), args=["--disable-gpu"])


class Console:
    def __init__(self, directory: Path, flags: Sequence[str]) -> None:
        with (directory / "console.log").open("a") as log:
            self.process = subprocess.Popen(["quorate", "console", f"--work-dir={directory}", *flags],
                                            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log, text=True)
        assert select.select([self.process.stdout], [], [], PATIENCE)[0], "the console prints nothing"
        self.url = self.process.stdout.readline().strip()
        assert re.fullmatch(r"http://127\.0\.0\.1:\d+/[0-9a-f]{32}/", self.url), f"no URL: {self.url!r}; see {log.name}"
        self.host, self.root = urlsplit(self.url)[1:3]
        self.origin = f"http://{self.host}"

    def close(self) -> None:
        self.process.kill()
        self.process.communicate()

    def request(self, path: str, form: Mapping[str, object] | None = None,
                headers: Mapping[str, str] | None = None) -> tuple[int, http.client.HTTPMessage, str]:
        """Sends a form as the console's own pages do. A path that begins with a slash does not get the secret."""
        own = {} if form is None else {"Origin": self.origin, "Content-Type": "application/x-www-form-urlencoded"}
        with contextlib.closing(http.client.HTTPConnection(self.host, timeout=PATIENCE)) as connection:
            connection.request("GET" if form is None else "POST", path if path.startswith("/") else self.root + path,
                               None if form is None else urlencode(form), {**own, **(headers or {})})
            response = connection.getresponse()
            return response.status, response.headers, response.read().decode(errors="replace")


class Tab:
    """A page in a browser profile of its own."""

    def __init__(self, browser: Browser, console: Console, reads_responses: bool = True) -> None:
        self.console = console
        self.faults: list[str] = []
        self.urls: set[str] = set()
        self.bodies: set[str] = set()
        # Chromium itself logs each response with an error status. A test that provokes one names the message here.
        self.expected_error: str | None = None
        self.context = browser.new_context(viewport=WIDE, reduced_motion="reduce", permissions=["clipboard-read", "clipboard-write"])
        self.context.set_default_timeout(PATIENCE * 1000)
        self.page = page = self.context.new_page()
        page.on("console", self.note_message)
        page.on("pageerror", lambda error: self.faults.append(f"{page.url} throws {error}"))
        # How often the browser has asked before it left unsaved text.
        self.questions = 0
        page.on("dialog", self.note_dialog)
        page.on("request", self.note_request)
        if reads_responses:
            page.on("requestfinished", self.note_response)
        self.main = page.get_by_role("main")
        self.tree = page.get_by_role("navigation", name="Keys", exact=True)
        self.selection = page.get_by_role("region", name="Selection")

    def note_message(self, message: ConsoleMessage) -> None:
        if message.type == "error" and not (self.expected_error and self.expected_error in message.text):
            self.faults.append(f"{self.page.url} logs {message.text} at {message.location['url']}")

    def note_dialog(self, dialog: Dialog) -> None:
        if dialog.type == "beforeunload":
            self.questions += 1
        else:
            self.faults.append(f"{self.page.url} opens a dialog")
        dialog.accept()

    def note_request(self, request: Request) -> None:
        if not request.url.startswith(self.console.url):
            self.faults.append(f"{self.page.url} requests {request.url}")
        elif request.method == "GET":
            self.urls.add(request.url.removeprefix(self.console.url))

    def note_response(self, request: Request) -> None:
        # A redirect has no body, and the browser drops the bodies of a page that it has left.
        with contextlib.suppress(Error):
            self.bodies.add(request.response().body().decode(errors="replace"))

    def all_faults(self) -> list[str]:
        leaks = [f"a response has {found[0]}" for body in self.bodies if (found := CREDENTIALS.search(body))]
        return self.faults + leaks

    def close(self) -> None:
        self.context.close()

    def open(self, path: str = "", **parameters: object) -> None:
        self.page.goto(self.console.url + path + (f"?{urlencode(parameters)}" if parameters else ""))

    def link(self, name: str | re.Pattern, within: Locator | None = None) -> Locator:
        return (within or self.main).get_by_role("link", name=name, exact=True)

    def button(self, name: str | re.Pattern, within: Locator | None = None) -> Locator:
        return (within or self.main).get_by_role("button", name=name, exact=True)

    def heading(self, name: str | re.Pattern) -> Locator:
        return self.main.get_by_role("heading", name=name)

    def field(self, label: str) -> Locator:
        return self.main.get_by_role("textbox", name=label, exact=True)

    def folder(self, name: str) -> Locator:
        """Returns a folder's row in the tree."""
        return self.tree.locator("summary").filter(has=self.page.get_by_text(name, exact=True))

    def fact(self, label: str, within: Locator | None = None) -> Locator:
        return (within or self.main).locator(f"dt:text-is('{label}') + dd")

    def sees(self, *texts: str | re.Pattern, within: Locator | None = None) -> None:
        for text in texts:
            expect(within or self.main).to_contain_text(text, use_inner_text=True)

    def sees_difference(self, removed: Sequence[str], added: Sequence[str], within: Locator | None = None) -> None:
        for kind, lines in (("removed", removed), ("added", added)):
            shown = (within or self.main).locator(f".line.{kind}")
            expect(shown).to_have_count(len(lines))
            if lines:
                expect(shown).to_contain_text(list(lines))

    def await_content(self) -> None:
        """Waits until every visible region has its first content."""
        expect(self.main.locator(":is([aria-busy=true], .loading, progress):visible")).to_have_count(0)

    def member_card(self, name: str) -> Locator:
        return self.main.get_by_role("article").filter(has=self.page.get_by_role("heading", level=3, name=name))

    def role(self, name: str) -> Locator:
        return self.member_card(name).locator(".badge")

    def finding(self, name: str) -> Locator:
        return self.main.get_by_role("region", name="Findings").get_by_role("article").filter(has_text=name)

    def sees_only_text(self, *places: Locator) -> None:
        """Checks that each place shows the tags, and that nothing on the page has become an element or a control character."""
        for place in places:
            expect(place).to_contain_text(TAGS)
        self.await_content()
        assert self.page.locator("marquee, body script, main img").count() == 0
        text = self.page.locator("html").text_content()
        assert not set(text) & set(CONTROLS), f"{self.page.url} has a control character"

    def audit(self, *texts: str) -> None:
        """Waits for the texts, and adds the page's violations to the tab's faults, so that a run reports all of them."""
        page = self.page
        self.sees(*texts)
        self.await_content()
        # The security policy stays on. It does not apply to the debugger's scripts.
        if not page.evaluate("'axe' in window"):
            page.evaluate(tool("axe/node_modules/axe-core/axe.min.js").read_text())
        for theme, size, rules in LOOKS:
            page.emulate_media(color_scheme=theme)
            page.set_viewport_size(size)
            until("the colours have settled", lambda: page.evaluate(IS_STILL))
            found = page.evaluate(AUDIT, rules)
            if (excess := page.evaluate(OVERFLOW)) > 0:
                found.append(f"the page is {excess} px too wide")
            self.faults += [f"{page.url.removeprefix(self.console.url)!r}, {theme}, {size['width']} px: {text}" for text in found]
        page.set_viewport_size(WIDE)
