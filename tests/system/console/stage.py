"""The members, the browser and the consoles that the scenarios of a file share."""

import contextlib
import functools
import shutil
import subprocess
from pathlib import Path

from kit import until
from playwright.sync_api import Browser

from .browser import Console, Tab
from .members import Members

# A write does not try again, so it needs a long time limit on a busy machine.
PATIENT = "--command-timeout=60s"


class Stage:
    def __init__(self, members: Members, browser: Browser, directory: Path) -> None:
        self.members, self.browser, self.directory = members, browser, directory
        self.read_only = Console(directory, [*members.login(), PATIENT])
        self.writing = Console(directory, [*members.login(), PATIENT, "--write"])
        self.tabs: list[Tab] = []
        # Closes what the current scenario has opened.
        self.cleanup = contextlib.ExitStack()

    def console(self, *flags: str) -> Console:
        return self.cleanup.enter_context(contextlib.closing(Console(self.directory, flags)))

    def tab(self, console: Console) -> Tab:
        self.tabs.append(self.cleanup.enter_context(contextlib.closing(Tab(self.browser, console))))
        return self.tabs[-1]

    @functools.cached_property
    def backup(self) -> Path:
        """A store with two chains, a gap between them, and a verification.

        A writer that finds a chain continues it. So each chain gets a store of its own, and the two are then merged.
        """
        members, store = self.members, self.directory / "backup"
        for part in (self.directory / "first-chain", self.directory / "second-chain"):
            members.put("/backup/chain", part.name)
            part.mkdir()
            command = ["quorate", "backup", "run", *members.login(at="m1"), f"--data-dir={members['m1'].data}", f"--to={part}",
                       f"--work-dir={self.directory}"]
            with subprocess.Popen(command, stdout=members.log, stderr=members.log) as writer:
                try:
                    until("the chain has a hash to verify", lambda part=part: any(part.rglob("hash-*")))
                finally:
                    writer.terminate()
            shutil.copytree(part, store, dirs_exist_ok=True)
        members.must(["quorate", "backup", "verify", f"--from={store}", f"--work-dir={self.directory}"])
        return store
