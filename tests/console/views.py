"""views.py SERVER DIRECTORY: runs the scenarios in one browser, against one cluster.

Every tab also checks that its pages log no error, request no other origin, and get no credentials.
"""

import contextlib
import os
import sys
import time
import traceback
from collections.abc import Callable
from pathlib import Path

import accessibility
import browsing
import guards
import markup
import outages
import summaries
import writing
from browser import chromium, require
from kit import Failure
from members import PATIENT_FLAGS, Members
from playwright.sync_api import Error
from stage import Stage

SCENARIOS = [scenario for module in (summaries, browsing, writing, markup, guards, accessibility, outages)
             for scenario in module.SCENARIOS]


def passes(stage: Stage, scenario: Callable[[Stage], None]) -> bool:
    stage.tabs.clear()
    stage.members.revive()
    with stage.cleanup:
        try:
            scenario(stage)
            for tab in stage.tabs:
                tab.require_no_faults()
        except (AssertionError, Error, Failure):
            traceback.print_exc()
            for number, tab in enumerate(stage.tabs):
                print(f"tab {number} is at {tab.page.url}", *tab.faults, sep="\n")
                with contextlib.suppress(Error):
                    tab.page.screenshot(path=stage.directory / f"{scenario.__name__}-{number}.png", full_page=True)
            return False
    return True


def main() -> None:
    server, directory = sys.argv[1], Path(sys.argv[2])
    only = set(os.environ.get("QUORATE_ONLY", "").split())
    unknown = only - {name for scenario in SCENARIOS for name in (scenario.__name__, scenario.__module__)}
    require(not unknown, f"no such scenarios: {unknown}")
    chosen = [scenario for scenario in SCENARIOS if not only or only & {scenario.__name__, scenario.__module__}]
    failed = []
    with contextlib.closing(Members(server, directory / "members", *PATIENT_FLAGS)) as members, chromium() as browser:
        stage = Stage(members, browser, directory)
        for scenario in chosen:
            begun = time.monotonic()
            has_passed = passes(stage, scenario)
            print(f"{'ok' if has_passed else 'FAILED':7} {scenario.__name__:24} {time.monotonic() - begun:5.1f} s")
            if not has_passed:
                failed.append(scenario.__name__)
    if failed:
        sys.exit(f"failed scenarios: {' '.join(failed)}")
    print(f"{len(chosen)} scenarios")


if __name__ == "__main__":
    main()
