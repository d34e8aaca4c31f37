"""Calls `kit link`: a TCP relay, which can be a slow network or a balancer."""

import contextlib
import subprocess
from collections.abc import Iterator, Sequence


@contextlib.contextmanager
def link(address: str, targets: Sequence[str], delay_ms: int = 0) -> Iterator[None]:
    """Passes connections to the targets in turn, with a delay in each direction. An address is IP:PORT."""
    command = ["kit", "link", f"--listen={address}", f"--delay-ms={delay_ms}", *targets]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout.readline(), f"no link listens on {address}"
        yield
