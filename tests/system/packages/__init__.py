from pathlib import Path

from harness import ROOT, Programs

MACHINE = ROOT / "tests/packaging/machine.sh"
# The machine sees the folder `containers` of its directory at this path.
SHARED = Path("/var/lib/containers")


def package(programs: Programs, pattern: str, folder: str = "packages") -> Path:
    """Returns the one result of packaging/build.sh that matches the pattern."""
    found = list((programs / folder).glob(pattern))
    assert len(found) == 1, f"{programs / folder} has {len(found)} files {pattern}; run tests/build.sh"
    return found[0]
