"""The repository's groups, commits and places."""

import hashlib
import os
import subprocess
import tomllib
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")


class Refusal(Exception):
    """Ends the gate with a message."""


@dataclass
class Group:
    name: str
    subject: str
    setup: list[str]
    at_once: int
    when: str = "release"


def groups(*when: str) -> list[Group]:
    tables = tomllib.loads((ROOT / "tests/system/groups.toml").read_text())
    listed = [Group(name, **table) for name, table in tables.items()]
    return [group for group in listed if not when or group.when in when]


def output(*command: str) -> str:
    done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode != 0:
        raise Refusal(f"`{' '.join(command)}` has failed")
    return done.stdout.strip()


def product_of(commit: str) -> str:
    return output(".ci/product", commit)


def clean_commit() -> str:
    """Returns the checkout's commit. Only the gate's own output may differ from it."""
    if changes := output("git", "status", "--porcelain", "--", ":!.ci/results", ":!tests/conformance/results.md"):
        raise Refusal(f"a result must name its commit; commit these changes first:\n{changes}")
    return output("git", "rev-parse", "HEAD")


def built_commit() -> str:
    """Returns the commit of the packages, which must have the checkout's product code."""
    stamp = TARGET / "programs/commit"
    if not stamp.exists():
        raise Refusal(f"{stamp.parent} does not hold the programs that ship; run `.ci/run build`")

    commit = stamp.read_text().strip()
    if product_of(commit) != product_of("HEAD"):
        raise Refusal(f"the product code has changed since the packages of {commit[:10]} were built; run `.ci/run build`")
    return commit


def checksums() -> dict[str, str]:
    """Covers the program that ships, and the checked build."""
    programs = TARGET / "programs"
    paths = [programs / "bin/quorate", *sorted(programs.glob("checked/*"))]
    return {str(path.relative_to(programs)): hashlib.sha256(path.read_bytes()).hexdigest() for path in paths}
