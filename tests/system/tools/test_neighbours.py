"""The programs fit in with terminals and disks."""

import os
import pty
import select
import subprocess

import pytest
from kit import until

pytestmark = pytest.mark.tools


class Terminal:
    def __init__(self, *command):
        self.master, slave = pty.openpty()
        variables = {**os.environ, "TERM": "xterm", "HISTFILE": "/dev/null"}
        self.process = subprocess.Popen(["setsid", "--ctty", *command], stdin=slave, stdout=slave, stderr=slave, env=variables)
        self.seen = b""

    def press(self, keys, outcome, holds):
        self.seen = b""
        os.write(self.master, keys)

        def has_come():
            while select.select([self.master], [], [], 0)[0]:
                self.seen += os.read(self.master, 65536)
            return holds()
        until(outcome, has_come)

    def is_drawn(self):
        return self.seen.count(b" quit") > 2

    def is_at_prompt(self):
        return os.tcgetpgrp(self.master) == self.process.pid


def test_top_after_a_suspension(host, programs):
    """`quorate top` takes single keys again after Ctrl-Z and `fg`, and ignores Ctrl-Z where no shell could resume it."""
    host.members(programs.server("ours"), "--members", 1)
    shell = Terminal("bash", "--norc", "-i")
    shell.press(b"quorate top --interval 200ms\n", "the view is drawn", shell.is_drawn)
    shell.press(b"\x1a", "the shell is back", shell.is_at_prompt)
    shell.press(b"fg\n", "the view is drawn again", shell.is_drawn)
    shell.press(b"q", "the view ends", shell.is_at_prompt)

    alone = Terminal("quorate", "top", "--interval", "200ms")
    alone.press(b"", "the view is drawn", alone.is_drawn)
    alone.press(b"\x1a", "the view goes on", alone.is_drawn)
    alone.press(b"q", "the view ends", lambda: alone.process.poll() == 0)


def test_reserved_blocks(host, programs):
    """A member that runs as root defragments into the blocks that ext4 reserves for root."""
    image, volume = host.directory / "image", host.directory / "members"
    volume.mkdir()
    host.run("mkfs.ext4", "-q", "-m", "40", image, "300M")
    host.run("mount", "-o", "loop", image, volume)
    host.cleanup.callback(host.run, "umount", "--lazy", volume)
    image.unlink()
    host.members(programs.server("ours"), "--members", 1, "--flag", f"--wal-dir={host.directory}/wal")

    counts = os.statvfs(volume)
    host.run("fallocate", "--length", counts.f_bavail * counts.f_frsize + 1_000_000, volume / "logs")
    assert os.statvfs(volume).f_bavail == 0
    host.run("etcdctl", "defrag")
