#!/usr/bin/env python3
"""Copies the manual, which messages cite, with the pages and examples that an operator needs beside it.

    copy_manual.py DIRECTORY

A link to a file that is not copied becomes text, with that file's path in the source. With MANUAL_URL, the alerts link to the site.
"""

import os
import re
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
FILES = [
    "docs", "*.md", ":!tests", ":!*/golden/*",
    "packaging/bitnami", "packaging/helm/alerts", "packaging/helm/examples", "packaging/helm/values.yaml",
]
RELATIVE_LINK = re.compile(r"(?P<mark>!?)\[(?P<text>[^\[\]]+)\]\((?P<path>[\w./-]+)(?P<anchor>#[^)]*|)\)")


def tracked(*patterns: str) -> list[Path]:
    return [Path(line) for line in subprocess.check_output(["git", "ls-files", *patterns], cwd=ROOT, text=True).splitlines()]


def target_of(page: Path, link: re.Match[str]) -> Path:
    return Path(os.path.normpath(page.parent / link["path"]))


def relinked(page: Path, places: Mapping[Path, Path]) -> str:
    def replace(link: re.Match[str]) -> str:
        target = target_of(page, link)
        if target not in places:
            return f"{link['text']} (`{target}` in the source)"
        return f"{link['mark']}[{link['text']}]({os.path.relpath(places[target], places[page].parent)}{link['anchor']})"

    return RELATIVE_LINK.sub(replace, (ROOT / page).read_text(encoding="utf-8"))


def copy(places: Mapping[Path, Path], directory: Path) -> None:
    """Copies each file of the source to its place in the directory, and adjusts the links."""
    for file, place in places.items():
        (directory / place).parent.mkdir(parents=True, exist_ok=True)
        (directory / place).write_bytes(relinked(file, places).encode() if file.suffix == ".md" else (ROOT / file).read_bytes())
    subprocess.run([ROOT / "packaging/link-alerts.sh", *directory.glob("packaging/helm/alerts/*")], check=True)


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    copy({file: file for file in tracked(*FILES)}, Path(sys.argv[1]))
