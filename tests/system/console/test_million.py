"""The console on a large database, for bench/README.md. It needs an idle machine."""

import contextlib
import http.client
import re
import time
from collections.abc import Sequence
from pathlib import Path

import pytest
from kit.keys import SHAPES, encoded, fill, post

from .browser import Console, Tab, chromium

NESTED = 1_000_000
FLAT = 100_000
# The limit of the console's resident memory, in bytes.
MEMORY_MAX = 150_000_000
# The sizes of a huge key's name and of a huge value, in bytes. Each just fits into a request of etcd's default limit.
NAME_BYTES, VALUE_BYTES = 1_000_000, 1_500_000
# The number of each. All together exceed the limit of memory.
HUGE_KEYS = 110
# The longest wait for a view. The usage of Go etcd takes a snapshot.
VIEW_SECONDS_MAX = 600

# Notes when the page first has all texts. A wait from outside looks too rarely to measure that.
AWAIT_TEXTS = """([wanted, limit]) => new Promise((resolve) => {
    const has = ([selector, text]) => document.querySelector(selector)?.textContent.includes(text);
    const look = () => wanted.every(has) && requestAnimationFrame(() => resolve(performance.now()));
    new MutationObserver(look).observe(document, { subtree: true, childList: true, characterData: true });
    setTimeout(resolve, limit, null);
    look();
})"""
FIRST_PAINT = """new Promise((resolve) => new PerformanceObserver((list) => resolve(list.getEntries()[0].startTime))
    .observe({ type: "paint", buffered: true }))"""


def peak_memory(console: Console) -> int:
    return 1024 * int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{console.process.pid}/status").read_text())[1])


def measure(tab: Tab, view: str, path: str, *wanted: Sequence[str], button: str = "") -> None:
    """Each of `wanted` is a selector and a text. The times count from the start of the navigation, and include the click."""
    tab.page.goto(tab.console.url + path, wait_until="commit")
    if button:
        tab.button(button).click()
    loaded = tab.page.evaluate(AWAIT_TEXTS, [[list(pair) for pair in wanted], VIEW_SECONDS_MAX * 1000])
    assert loaded, f"{view} lacks one of {wanted}: {tab.main.inner_text()[:2000]}"
    painted = tab.page.evaluate(FIRST_PAINT)
    print(f"{view:26} appears after {painted / 1000:5.2f} s, has its content after {max(painted, loaded) / 1000:6.2f} s;",
          f"peak {peak_memory(tab.console) / 1e6:3.0f} MB")


def put(address: str, key: str, value: str) -> None:
    with contextlib.closing(http.client.HTTPConnection(address)) as connection:
        post(connection, "kv/put", {"key": encoded(key), "value": encoded(value)})


def measure_many_keys(tab: Tab, deep: str) -> None:
    measure(tab, "overview", "", ("main", "1 of 1 member answers"))
    measure(tab, "tree's root", "keys", ("#tree", "/nested/"), ("#detail", f"{NESTED + FLAT:,} keys"))
    measure(tab, "folder of folders", "keys?prefix=/nested/", ("#tree", "0001/"), ("#detail", f"{NESTED:,} keys"))
    measure(tab, "folder of keys", "keys?prefix=/flat/", ("#tree", "0000099"), ("#detail", f"{FLAT:,} keys"))
    measure(tab, "deep key by URL", f"keys?key=/flat/{deep}", ("#tree", deep), ("#detail", "edition 4"))
    measure(tab, "search", f"keys?search=/flat/{deep[:-1]}", ("#tree", deep))
    measure(tab, "history", f"keys?key=/flat/{deep}&tab=history", ("#detail", "edition 0"))
    measure(tab, "history of a missing key", "keys?key=/missing", ("#detail", "no earlier history"), button="Look for its history")
    measure(tab, "usage", "usage", ("main", f"{NESTED + FLAT:,}"))
    measure(tab, "usage of a folder", "usage?prefix=/flat/", ("main", f"{FLAT:,}"))


def measure_huge_keys(tab: Tab, address: str) -> None:
    for number in range(HUGE_KEYS):
        put(address, f"/names/{number:03}".ljust(NAME_BYTES, "n"), "v")
        put(address, f"/values/{number:03}", "v" * VALUE_BYTES)
    for edition in range(10):
        put(address, "/values/000", f"edition {edition}\n" * (VALUE_BYTES // 10))
    measure(tab, "folder of huge names", "keys?prefix=/names/", ("#tree", "000nnn"), ("#detail", f"{HUGE_KEYS} keys"))
    measure(tab, "huge value", "keys?key=/values/000", ("#tree", "001"), ("#detail", "only the start"))
    measure(tab, "history of a huge value", "keys?key=/values/000&tab=history", ("#detail", "version 11"))
    measure(tab, "usage of huge names", "usage?prefix=/names/", ("main", "000nnn"))
    measure(tab, "usage of huge values", "usage?prefix=/values/", ("main", "Old versions"))


@pytest.mark.measurement
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("server", ["ours", "go"])
def test_views(host, programs, server) -> None:
    """Measures each view of the console on a million keys. Its memory stays within 150 MB."""
    address = host.members(programs.server(server), "--flag=--quota-backend-bytes=8000000000").addresses[0]
    deep = SHAPES["/flat/"](FLAT * 9 // 10)
    begun = time.monotonic()
    fill(address, "/nested/", range(NESTED))
    fill(address, "/flat/", range(FLAT))
    for edition in range(5):
        put(address, f"/flat/{deep}", f"edition {edition}")
    print(f"== {NESTED:,} keys in folders and {FLAT:,} under one parent, written in {time.monotonic() - begun:.0f} s")
    with chromium() as browser, contextlib.closing(Console(host.directory, [])) as console:
        tab = Tab(browser, console, reads_responses=False)
        # The first page also pays for the start of the browser's processes.
        tab.open("backups")
        measure_many_keys(tab, deep)
        print(f"== {HUGE_KEYS} names of {NAME_BYTES:,} bytes, and as many values of {VALUE_BYTES:,}")
        measure_huge_keys(tab, address)
        assert tab.all_faults() == []
        peak = peak_memory(console)
    assert peak <= MEMORY_MAX, f"the console has taken {peak / 1e6:.0f} MB"
    print(f"the console's peak is {peak / 1e6:.0f} MB")
