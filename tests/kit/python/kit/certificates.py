"""Calls `kit certificate`."""

import subprocess
from collections.abc import Iterable
from pathlib import Path


def issue(path: Path, hosts: Iterable[str] = ("127.0.0.1",), *, authority: Path | None = None,
          common_name: str | None = None, days: int = 365, rsa: bool = False) -> Path:
    """Writes a certificate for servers and clients, and returns the path of its key, which has the suffix `.key`.

    The key and the authority are made only if they are missing. Without an authority, the certificate is its own CA.
    """
    options = {"authority": authority, "common-name": common_name, "days": days}
    flags = [f"--{name}={value}" for name, value in options.items() if value is not None]
    if rsa:
        flags.append("--rsa")
    subprocess.run(["kit", "certificate", f"--output={path}", *flags, *hosts], check=True)
    return path.with_suffix(".key")
