"""Writes during a fault, and finds the acknowledged writes that are missing afterwards."""

import contextlib
import itertools
import subprocess
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from http.client import HTTPException

from . import PATIENCE, Failure


@dataclass(frozen=True)
class Write:
    number: int
    # These times are from `time.monotonic`.
    begun: float
    ended: float


class Ledger:
    """Records the calls of `put`, which stores a number. A call has failed if it raises `OSError`, `HTTPException` or `Failure`."""

    def __init__(self, put: Callable[[int], object]) -> None:
        self.put = put
        self.acknowledged: list[Write] = []
        # A failed write may still have been applied.
        self.failed: list[Write] = []

    def write(self, number: int) -> None:
        begun = time.monotonic()
        try:
            self.put(number)
        except (OSError, HTTPException, Failure):
            self.failed.append(Write(number, begun, time.monotonic()))
        else:
            self.acknowledged.append(Write(number, begun, time.monotonic()))

    @contextlib.contextmanager
    def writing(self, pause_seconds: float = 0.02, at_once: int = 1) -> Iterator[Ledger]:
        """Writes 0, 1, 2 and so on in the background, until the block ends."""
        ended = threading.Event()
        turn = threading.Lock()
        numbers = itertools.count()

        def work() -> None:
            while True:
                with turn:
                    if ended.wait(pause_seconds):
                        return
                    number = next(numbers)
                self.write(number)

        with ThreadPoolExecutor(at_once) as pool:
            try:
                workers = [pool.submit(work) for _ in range(at_once)]
                yield self
            finally:
                ended.set()
        for worker in workers:
            worker.result()

    def lost(self, stored: Iterable[int]) -> list[Write]:
        if not self.acknowledged:
            raise Failure("no write was acknowledged")
        numbers = set(stored)
        return [write for write in self.acknowledged if write.number not in numbers]


@dataclass
class Tally:
    failed: int = 0
    slowest_ms: int = 0


@contextlib.contextmanager
def go_client(*flags: str) -> Iterator[Tally]:
    """Runs `drill` (tests/conformance/drill) from the PATH, for tests whose subject includes the retries of Go's client.

    At the end of the block, it fills the tally, and fails if a write was lost or repeated, or if the client's own checks fail.
    """
    tally = Tally()
    with subprocess.Popen(["drill", *flags], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:
        try:
            if client.stdout.readline() != "ready\n":
                raise Failure(f"the client with {flags} did not connect")
            yield tally
            result = client.communicate(timeout=PATIENCE)[0]
            if client.returncode != 0:
                raise Failure(f"the client with {flags} has failed; its standard error has the reason")
            tally.failed, tally.slowest_ms, lost, repeated = map(int, result.split())
        finally:
            client.kill()

    if lost or repeated:
        raise Failure(f"the client with {flags} has {lost} lost and {repeated} repeated writes")
