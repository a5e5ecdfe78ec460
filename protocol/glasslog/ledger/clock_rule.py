"""Track which validators have declared that they follow the clock rule, to date entries (times.md, O4 and O5)."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Collection, Mapping, Sequence
from math import inf
from types import MappingProxyType

from glasslog.ledger.timestamps import ClockDeclaration, Date, Voting, read_clock_declaration

CHANGES_MAX = 256  # per validator; after this many declarations and withdrawals it no longer counts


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
