"""The cost of an open console, for bench/README.md. It needs an idle machine."""

import contextlib
import ctypes
import os
import time

import pytest

from .browser import Console, Tab, chromium
from .members import Members

SECONDS = 60
KEY = "/cost/key"
PAGES = (("overview", "", "Hashes and certificates were last read"), ("a key", f"keys?key={KEY}", "idle value"),
         ("a folder", "keys?prefix=/cost/", "Waiting for a change"), ("usage", "usage", "Old versions"))


def cpu_seconds(pid: int) -> float:
    """The figures in /proc have steps of 10 ms, which is too coarse for an idle member."""
    clock = ctypes.c_int()
    if error := ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)):
        raise OSError(error, os.strerror(error))
    return time.clock_gettime(clock.value)


def measure(members: Members, label: str) -> float:
    """Returns the members' sum, in per cent of a core."""
    pids = [member.pid() for member in members.running()]
    before, begun = [cpu_seconds(pid) for pid in pids], time.monotonic()
    time.sleep(SECONDS)
    shares = [100 * (cpu_seconds(pid) - earlier) / (time.monotonic() - begun) for pid, earlier in zip(pids, before)]
    print(f"{label:20} {sum(shares):5.2f} % of a core: {' + '.join(f'{share:.2f}' for share in shares)}")
    return sum(shares)


@pytest.mark.measurement
@pytest.mark.parametrize("server", ["ours", "go"])
def test_open_console(host, programs, server) -> None:
    """Measures the CPU time of three idle members with TLS, with and without an open console."""
    with contextlib.closing(Members(programs.server(server), host.directory / "members")) as members, chromium() as browser:
        members.put(KEY, "idle value")
        print(f"== three members, {SECONDS} s each")
        before, shares = measure(members, "no console"), {}
        with contextlib.closing(Console(host.directory, members.login())) as console:
            tab = Tab(browser, console, reads_responses=False)
            for label, path, text in PAGES:
                tab.open(path)
                tab.sees(text)
                shares[label] = measure(members, label)
                tab.sees(text)
            assert tab.all_faults() == []
            tab.close()
        idle = (before + measure(members, "no console again")) / 2
    print("added, in % of a core:", ", ".join(f"{label} {share - idle:.2f}" for label, share in shares.items()))
