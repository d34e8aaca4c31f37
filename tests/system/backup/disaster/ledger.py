"""Records the acknowledged writes, and judges each restore and each join by them.

Unlike `kit.ledger`, it follows histories that branch, and losses that an operator has accepted.
It takes no comparison from the product. No two histories have the same keys, so one read identifies a history.
"""

import random
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from kit import Failure

PREFIX = "drill/"


@dataclass(frozen=True)
class Write:
    number: int
    key: str
    # None for a delete.
    value: str | None


History = tuple[Write, ...]


def keys_of(history: History) -> dict[str, str]:
    latest = {write.key: write.value for write in history}
    return {key: value for key, value in latest.items() if value is not None}


def numbers(writes: Iterable[Write]) -> list[int]:
    return sorted(write.number for write in writes)


@dataclass(frozen=True)
class Contents:
    """The writes in a data directory, a snapshot or a backup store. The default is an empty one."""

    # A store can have several.
    histories: tuple[History, ...] = ()
    # The writes that had been undone when this data was made.
    undone: frozenset[Write] = frozenset()
    # `Ledger.era` at that time, or None if the data is doubtful or spans several eras.
    era: int | None = None
    is_damaged: bool = False

    @property
    def writes(self) -> set[Write]:
        return {write for history in self.histories for write in history}


class Ledger:
    def __init__(self) -> None:
        # The history of the cluster that serves.
        self.history: History = ()
        self.known: list[History] = [()]
        self.revisions: dict[Write, int] = {}

        # The writes whose loss the operator has read and accepted.
        self.given_up: set[Write] = set()
        # These may return only by the operator's choice.
        self.undone: set[Write] = set()
        # Every disaster begins a new era, except a restore that needs no choice and loses nothing.
        self.era = 0

    def draw_write(self, draw: random.Random) -> Write:
        number = len(self.known)
        present = sorted(keys_of(self.history))
        kind = draw.choice(["create", "create", "overwrite", "delete"]) if present else "create"
        key = f"{PREFIX}{number}" if kind == "create" else draw.choice(present)

        delete = Write(number, key, None)
        if kind == "delete" and keys_of((*self.history, delete)) not in map(keys_of, self.known):
            return delete
        return Write(number, key, f"right-{number:04}")

    def acknowledge(self, write: Write, revision: int) -> None:
        self.history += (write,)
        self.known.append(self.history)
        self.revisions[write] = revision

    def contents(self) -> Contents:
        """Describes an up-to-date copy of the cluster's data."""
        return Contents((self.history,), frozenset(self.undone), self.era)

    def falsify(self, key: str) -> Contents:
        """Describes a copy with a wrong value. Like an undone write, that may be dropped, and must not spread unasked."""
        number = len(self.known)
        wrong = Write(number, key, f"wrong-{number:04}")
        self.known.append((*self.history, wrong))

        self.give_up({wrong})
        return Contents((self.known[-1],), frozenset(self.undone))

    def identify(self, keys: dict[str, str]) -> History:
        for history in self.known:
            if keys_of(history) == keys:
                return history
        raise Failure(f"no cluster has ever had the keys {keys}")

    def go_on_from(self, history: History, *, is_same_era: bool = False) -> None:
        if not is_same_era or history != self.history:
            self.era += 1
        self.history = history

        # A write that has returned needs a new consent before it is lost again.
        self.given_up -= set(history)
        self.undone -= set(history)

    def give_up(self, writes: set[Write]) -> None:
        lost = writes - set(self.history)
        self.given_up |= lost
        self.undone |= lost

    def check_no_silent_loss(self, name: str, contents: Contents) -> None:
        lost = contents.writes - set(self.history) - self.given_up
        assert not lost, f"silent loss: {name} had the writes {numbers(lost)}"

    def check_unasked(self, result: History, sources: dict[str, Contents]) -> None:
        """Judges a result that the product has chosen by itself."""
        for name, source in sources.items():
            lost = source.writes - set(result) - self.given_up
            assert not lost, f"unasked loss: {name} had the writes {numbers(lost)}"

            # Only a source from after the undoing can tell the product about it.
            returned = source.undone & self.undone & set(result)
            assert not returned, f"the undone or wrong writes {numbers(returned)} have returned unasked, beside {name}"


def is_ordinary(survivors: Sequence[Contents], stored: Sequence[Contents]) -> bool:
    """True if all data is of one era, and either one survivor has all of it or there was no earlier loss or choice."""
    sources = [source for source in [*survivors, *stored] if source.histories]
    eras = {source.era for source in sources}
    if len(eras) != 1 or None in eras:
        return False

    writes = {write for source in sources for write in source.writes}
    return eras == {0} or any(survivor.writes == writes for survivor in survivors)
