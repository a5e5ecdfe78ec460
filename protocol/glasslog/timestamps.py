"""Timestamps of log entries, and whether validators guarantee their accuracy (specs/protocol/times.md, O4 and O5).

An entry's date is the time of its height. The date has a lower bound if, at earlier heights, a quorum of validators
declared in the log that they follow the clock rule (they reject stale proposals): any quorum that voted for the height
shares an honest validator with that one. ``ClockRuleTracker`` tracks the declarations for audits, proofs and searches.
"""

from __future__ import annotations

import json
import re
from bisect import bisect_left
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from hashlib import sha256
from math import inf
from types import MappingProxyType
from typing import Any, NamedTuple, TypeAlias

from glasslog.entry import StatementEntry, decode_leaf
from glasslog.errors import DecodeError
from glasslog.predicates.field_types import STATEMENT
from glasslog.predicates.network_members import ValidatorRules
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.statement import decode_statement

DATE_WITHIN_SECONDS = 30  # the clock rule's tolerance, including 5 s of honest clock error (O3)
CLAIMED = "claimed by the leader"
BY_OPERATOR = "by the operator's clock"
CHANGES_MAX = 256  # per validator; after this many declarations and withdrawals it no longer counts

_TYPES = tuple(predicate.type_uri().encode() for predicate in (ValidatorRules, Withdrawal))


@dataclass(frozen=True, slots=True)
class Date:
    """The time of an entry's height, in milliseconds. It is under the Merkle root, so every proof gives the same.

    ``is_bounded`` is True if a quorum had declared the clock rule before this height. Otherwise the time is only the
    leader's unverified claim. ``is_operators`` is True in an epoch with one validator, whose clock nobody checks.
    """

    time: int
    is_bounded: bool
    is_operators: bool = False

    @property
    def basis(self) -> str:
        """The date's accuracy, as a phrase to print after it."""
        if self.is_operators:
            return BY_OPERATOR
        return f"within {DATE_WITHIN_SECONDS} s" if self.is_bounded else CLAIMED

    @property
    def moment(self) -> str:
        """The date alone, as RFC 3339 in UTC."""
        return format_timestamp(self.time)

    def __str__(self) -> str:
        """Return the date and its accuracy, for display."""
        return f"{self.moment}, {self.basis}"

    def to_value(self) -> dict[str, object]:
        """Return the date's fields for an entry's JSON object."""
        return {"date": self.moment, "date_basis": self.basis}


DateOf: TypeAlias = Callable[[int, int], Date]
"""A function from a leaf index and its height's time, in milliseconds, to the leaf's date."""


class ClockDeclaration(NamedTuple):
    """A validator's declaration that it follows the clock rule or, if ``follows`` is False, its withdrawal.

    ``statement`` is the id of the attestation that is made or withdrawn.
    """

    author: str
    statement: bytes
    follows: bool


def read_clock_declaration(leaf: bytes) -> ClockDeclaration | None:
    """Return the clock-rule declaration or withdrawal in a leaf, or None for any other leaf."""
    if not any(name in leaf for name in _TYPES):
        return None
    try:
        entry = decode_leaf(leaf)
        if not isinstance(entry, StatementEntry):
            return None
        statement = decode_statement(entry.statement)
        if statement["predicateType"] == ValidatorRules.type_uri():
            ValidatorRules.read(statement)
            return ClockDeclaration(entry.author, sha256(entry.statement).digest(), follows=True)
        withdrawn = (Withdrawal.read(statement).target.digest or {}).get(STATEMENT)
    except DecodeError:
        return None
    return ClockDeclaration(entry.author, withdrawn, follows=False) if isinstance(withdrawn, bytes) else None


class Voting(NamedTuple):
    """The validators of an epoch and their quorum size."""

    validators: tuple[str, ...]
    quorum: int


def read_clock_declarer(leaf: bytes) -> str | None:
    """Return the author who declares the clock rule in this leaf, or None for any other leaf."""
    declaration = read_clock_declaration(leaf)
    return declaration.author if declaration is not None and declaration.follows else None


class ClockRuleTracker:
    """A record of which validators follow the clock rule, and in which parts of the log a quorum does.

    Feed it entries and epochs in log order. A validator's last declaration counts, and withdrawing that one ends it. A
    declaration stays valid across epochs.
    """

    def __init__(self, validators: Collection[str], quorum: int) -> None:
        self.quorum = quorum
        self.changes: list[tuple[int, ClockDeclaration | Voting]] = []  # enough to rebuild this state
        self._validators = frozenset(validators)
        self._counts = dict.fromkeys(validators, 0)  # of changes
        self._current: dict[str, tuple[int, bytes]] = {}  # by validator: leaf index and attestation id
        self._turns: list[int] = []  # leaves after which a quorum is gained or lost, alternately
        # The leaves below this index are a single operator's. A log never returns to one validator (L17).
        self._single_until: float = inf if len(validators) == 1 else 0

    def take(self, index: int, leaf: bytes) -> None:
        """Process the leaf at ``index``, which may be of any kind."""
        declaration = read_clock_declaration(leaf)
        if declaration is not None:
            self.add(index, declaration)

    def add(self, index: int, declaration: ClockDeclaration | Voting) -> None:
        """Record a declaration or a new validator set, effective for heights that begin after leaf ``index``.

        If ``index`` is the height-end leaf instead of the entry's own, ``is_bounded`` works for any leaf.
        """
        if isinstance(declaration, Voting):
            self.changes.append((index, declaration))
            self.quorum, self._validators = declaration.quorum, frozenset(declaration.validators)
            self._counts = dict.fromkeys(declaration.validators, 0) | self._counts
            if len(declaration.validators) > 1:
                self._single_until = min(self._single_until, index + 1)
            self._turn(index)
            return
        count = self._counts.get(declaration.author, CHANGES_MAX)
        is_current = self._current.get(declaration.author, (0, b""))[1] == declaration.statement
        if count == CHANGES_MAX or is_current == declaration.follows:
            return
        self.changes.append((index, declaration))
        self._counts[declaration.author] = count + 1
        if declaration.follows and count + 1 < CHANGES_MAX:
            self._current[declaration.author] = index, declaration.statement
        else:
            self._current.pop(declaration.author, None)
        self._turn(index)

    def _turn(self, index: int) -> None:
        is_guaranteed = len(self._validators) > 1 and len(self.declared) >= self.quorum
        if is_guaranteed != bool(len(self._turns) % 2):
            self._turns.append(index)

    @property
    def declared(self) -> Mapping[str, int]:
        """The validators that currently follow the clock rule, each with the index of its declaration."""
        found = {name: index for name, (index, _) in self._current.items() if name in self._validators}
        return MappingProxyType(found)

    @property
    def bounded(self) -> Sequence[tuple[int, int | None]]:
        """The log ranges whose dates a quorum guarantees: first leaf, and last leaf or None."""
        firsts, lasts = self._turns[::2], [*self._turns[1::2], None]
        return [(first + 1, last) for first, last in zip(firsts, lasts, strict=False)]

    @property
    def single_until(self) -> float:
        """The log size up to which one operator dated the entries: 0 if never, infinite if it still does."""
        return self._single_until

    def is_bounded(self, first: int) -> bool:
        """Return whether the height that begins at leaf ``first`` has a date with a lower bound."""
        return bisect_left(self._turns, first) % 2 == 1

    def date(self, first: int, time: int) -> Date:
        """Return the date of the entries of the height that begins at leaf ``first`` and ends with this time."""
        return Date(time, self.is_bounded(first), is_operators=first < self._single_until)


def format_timestamp(milliseconds: int) -> str:
    """Return a time since 1970 as RFC 3339 in UTC, to the second."""
    seconds = milliseconds // 1000 % 86_400
    return f"{day_of(milliseconds)}T{seconds // 3600:02d}:{seconds // 60 % 60:02d}:{seconds % 60:02d}Z"


def day_of(time: int) -> str:
    """Return the day (UTC, ``YYYY-MM-DD``) of a time in milliseconds since 1970.

    Days are counted in eras of 400 years that begin on 1 March (H. Hinnant, "chrono-compatible low-level date
    algorithms", civil_from_days): the protocol asks no clock and needs no time zone.
    """
    era, day_of_era = divmod(time // 86_400_000 + 719_468, 146_097)
    year_of_era = (day_of_era - day_of_era // 1_460 + day_of_era // 36_524 - day_of_era // 146_096) // 365
    day_of_year = day_of_era - (365 * year_of_era + year_of_era // 4 - year_of_era // 100)
    shifted = (5 * day_of_year + 2) // 153
    day, month = day_of_year - (153 * shifted + 2) // 5 + 1, shifted + 3 if shifted < 10 else shifted - 9
    return f"{era * 400 + year_of_era + (month <= 2):04d}-{month:02d}-{day:02d}"


# --- a mirror's list of dates (specs/protocol/mirror.md, P9) -----------------------------------------------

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
        except (ValueError, KeyError, TypeError, AttributeError, RecursionError):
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
