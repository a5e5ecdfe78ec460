"""Timestamps of log entries, and whether validators guarantee their accuracy (specs/protocol/times.md, O4 and O5).

An entry's date is the time of its height. The date has a lower bound if, at earlier heights, a quorum of validators
declared in the log that they follow the clock rule (they reject stale proposals): any quorum that voted for the height
shares an honest validator with that one. ``clock_rule`` tracks the declarations for audits, proofs and searches.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from hashlib import sha256
from typing import NamedTuple

from glasslog.encoding.statement import decode_statement
from glasslog.errors import DecodeError
from glasslog.ledger.entry import StatementEntry, decode_leaf
from glasslog.predicates.field_types import STATEMENT
from glasslog.predicates.network_members import ValidatorRules
from glasslog.predicates.withdrawal import Withdrawal

AHEAD_SECONDS_MAX = 300  # by which honest clocks may date a checkpoint ahead of its reader's clock
DATE_WITHIN_SECONDS = 30  # the clock rule's tolerance, including 5 s of honest clock error (O3)
CLAIMED = "claimed by the leader"
BY_OPERATOR = "by the operator's clock"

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


type DateOf = Callable[[int, int], Date]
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
