"""A mirror's list of dates: each day's checkpoint, and the validators' clock declarations (mirror.md, P9)."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from glasslog.ledger.timestamps import read_clock_declaration

DATES = "dates/list"
DATE_LIST_BYTES_MAX = 1 << 20
_DECLARATIONS_MAX = 4_096
_DAY = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}", re.ASCII)


@dataclass(frozen=True, slots=True)
class DateList:
    """A mirror's index of the clock-rule declarations and daily checkpoints that prove entries' dates.

    ``votes`` are the indexes of clock-rule declarations below ``size``. ``notes`` are the sizes of the retained signed
    checkpoints by day (UTC, ``YYYY-MM-DD``), oldest first.
    """

    size: int = 0
    votes: tuple[int, ...] = ()
    notes: Mapping[str, int] = field(default_factory=dict[str, int])

    def encode(self) -> bytes:
        """Encode the index of date evidence as a file."""
        value = {"size": self.size, "votes": list(self.votes), "notes": dict(self.notes)}
        return json.dumps(value, separators=(",", ":")).encode() + b"\n"

    @classmethod
    def decode(cls, data: bytes) -> DateList | None:
        """Parse the index of date evidence, or return None if it is malformed."""
        try:
            value: dict[str, Any] = json.loads(data) if len(data) <= DATE_LIST_BYTES_MAX else {}
            size, votes, notes = value["size"], value["votes"], value["notes"]
            numbers: list[Any] = [size, *votes, *notes.values()]
        except ValueError, KeyError, TypeError, AttributeError, RecursionError:
            return None
        if len(votes) > _DECLARATIONS_MAX or not all(
            type(number) is int and 0 <= number < 1 << 63 for number in numbers
        ):
            return None
        return cls(size, tuple(votes), dict(sorted(notes.items()))) if all(map(_DAY.fullmatch, notes)) else None


def note_path(day: str) -> str:
    """Return the mirror path of a day's signed checkpoint."""
    return f"dates/{day}"


def find_clock_declarations(leaves: Iterable[bytes], start: int) -> Iterator[tuple[int, bytes]]:
    """Yield the clock-rule declarations and withdrawals with their indexes; ``leaves`` begin at ``start``."""
    return ((index, leaf) for index, leaf in enumerate(leaves, start) if read_clock_declaration(leaf) is not None)
