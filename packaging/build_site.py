#!/usr/bin/env python3
"""Builds the manual's site with the mdbook on the PATH. It fails if docs/SUMMARY.md lacks a page, or if a link of the site is dead.

    build_site.py DIRECTORY    DIRECTORY is emptied first

docs/PAGE.md becomes PAGE.html. The site also has the pages of the repository's root that SUMMARY.md lists, and the files that a page
offers for copying. Any other link that leaves docs/ becomes text, as in copy_manual.py.
"""

import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit

from copy_manual import RELATIVE_LINK, ROOT, copy, target_of, tracked

SUMMARY = Path("docs/SUMMARY.md")
# A link to such a file does not offer it for copying.
SOURCE_SUFFIXES = (".go", ".md", ".py", ".rs")


class Page(HTMLParser):
    """The anchors and the links of a built page."""

    def __init__(self, path: Path) -> None:
        super().__init__()
        self.anchors: set[str] = set()
        self.links: set[str] = set()
        self.feed(path.read_text(encoding="utf-8"))

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.anchors |= {value for name, value in attrs if value and name == "id"}
        self.links |= {value for name, value in attrs if value and name in ("href", "src")}


def targets(page: Path) -> list[Path]:
    return [target_of(page, link) for link in RELATIVE_LINK.finditer((ROOT / page).read_text(encoding="utf-8"))]


def places() -> dict[Path, Path]:
    """Returns the files of the site, each with its place in mdBook's source."""
    found = {file: file for file in targets(SUMMARY)} | {file: file.relative_to("docs") for file in tracked("docs")}
    # mdBook renames README.md too, but not the links to it.
    found[Path("docs/README.md")] = Path("index.md")
    offered = [target for page in found if page.suffix == ".md" for target in targets(page) if (ROOT / target).is_file()]
    return {file: file for file in offered if file.suffix not in SOURCE_SUFFIXES} | found


def dead_links(site: Path) -> Iterator[str]:
    pages = {path: Page(path) for path in sorted(site.rglob("*.html"))}
    for path, page in pages.items():
        for link in map(urlsplit, sorted(page.links)):
            if link.scheme:
                continue
            target = (path.parent / unquote(link.path)).resolve() if link.path else path
            if not (target.is_relative_to(site) and target.is_file()):
                yield f"{path.relative_to(site)}: the link {link.geturl()} leads to no file"
            elif link.fragment and (target not in pages or unquote(link.fragment) not in pages[target].anchors):
                yield f"{path.relative_to(site)}: the link {link.geturl()} leads to no heading"


def main(site: Path) -> None:
    if unlisted := sorted({*tracked("docs/*.md")} - {SUMMARY, *targets(SUMMARY)}):
        sys.exit(f"build_site: add these pages to {SUMMARY}: {' '.join(map(str, unlisted))}")

    with tempfile.TemporaryDirectory() as book:
        copy(places(), Path(book, "src"))
        shutil.copy(ROOT / "packaging/book.toml", book)
        subprocess.run(["mdbook", "build", book, "--dest-dir", site], check=True)

    if failures := list(dead_links(site)):
        sys.exit("\n".join(failures))


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(Path(sys.argv[1]).resolve())
