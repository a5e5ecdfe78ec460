"""What follows from matching matrices: first all is struck that strangers share, then the common start (F6 to F9)."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from math import ceil
from typing import Literal, TypeAlias

from glasslog_lab.imprints.chance import MATCH
from glasslog_lab.imprints.comparing import Match
from glasslog_lab.imprints.formulas import name_formula
from glasslog_lab.imprints.signs import EPOCH
from glasslog_lab.imprints.statements import LoggedImprint, LoggedImprints
from glasslog_lab.imprints.taking import LEFT_MIN, Imprinted

LINKED_SHARE = 0.1
Outcome: TypeAlias = Literal["linked", "not-linked", "inconclusive"]
Reason: TypeAlias = Literal["formula", "older", "public", "unseen", "double", "start"]


@dataclass(frozen=True, slots=True)
class Strike:
    """Why a matrix proves nothing: ``by`` names the formula, or the model that has it too; ``index`` is its imprint's.

    ``unseen``: an older model may have it too, whose imprint leaves out matrices of this size. ``root`` is the
    content root of a ``public`` one.
    """

    reason: Reason
    by: str = ""
    index: int | None = None
    root: bytes = b""


@dataclass(frozen=True, slots=True)
class Public:
    """A public model at hand that is older than the imprints: how it matches each of them."""

    name: str
    root: bytes
    matches: Mapping[int, Sequence[Match]]


@dataclass(frozen=True, slots=True)
class Start:
    """A model's first weights as its author logged them, and which of its matrices still resemble them."""

    imprint: LoggedImprint
    resembling: Collection[int]
    is_rebuilt: bool


@dataclass(frozen=True, slots=True)
class Traced:
    """How a suspect compares with one imprint.

    ``compared`` counts the matrices that the suspect has of the same form, ``matching`` those of them that match before
    anything was struck, ``left`` and ``hits`` the same afterwards. ``struck`` has each that was struck once, with the
    reason. ``z`` is what the weakest of the matches has that a link needs: with it the outcome stands or falls.
    ``start``: whether it is known what the ``hits`` began as, so that no common start is left. ``named`` are models in
    the log that match the imprint too and strike nothing: younger ones of others, and older ones of its author.
    """

    imprint: LoggedImprint
    compared: int
    matching: int
    struck: Sequence[Strike]
    left: int
    hits: int
    z: float
    start: Literal["unknown", "struck", "rebuilt"]
    named: Sequence[LoggedImprint] = ()

    @property
    def outcome(self) -> Outcome:
        """Linked from three matrices and a tenth of what is left on; with fewer than three left, nothing is said."""
        if self.left < LEFT_MIN:
            return "inconclusive"
        return "linked" if self.z > MATCH else "not-linked"


@dataclass(frozen=True, slots=True)
class Tracing:
    """All that a suspect is judged by: the imprints of a log, and how it matches each, by log index."""

    imprints: LoggedImprints
    matches: Mapping[int, Sequence[Match]]
    public: Sequence[Public] = ()
    rebuilt: Mapping[int, Sequence[Match]] = field(default_factory=dict[int, Sequence[Match]])  # first weights at hand
    committed: Collection[tuple[str, bytes]] = ()  # whose runs had committed to those, each with their content root

    def judge(self, imprint: LoggedImprint) -> Traced:
        """Return what the suspect has in common with a model, in the order of the rules."""
        matches = self.matches[imprint.index]
        compared = [at for at, one in enumerate(matches) if one.tries]
        if not any(matches[at].holds for at in compared):
            return Traced(imprint, len(compared), 0, (), len(compared), 0, _find_weakest(matches), "unknown")
        struck = dict[int, Strike]()
        for strikes in (self._strike_known(imprint), self._strike_older(imprint), _strike_doubles(imprint)):
            for at, strike in strikes:
                struck.setdefault(at, strike)
        start = self._find_start(imprint)
        if start is not None and not start.is_rebuilt:
            for at in compared:
                if at not in struck and self._is_start(imprint.matrices[at], start.imprint):
                    struck[at] = Strike("start", start.imprint.name, start.imprint.index)
        left = [at for at in compared if at not in struck]
        hits, needed = [at for at in left if matches[at].holds], _count_needed(len(left))
        if start is not None and len(hits) >= needed:
            known = [at for at in hits if at in start.resembling]
            hits, start = (known, start) if len(known) >= needed else (hits, None)
        return Traced(
            imprint=imprint,
            compared=len(compared),
            matching=sum(matches[at].holds for at in compared),
            struck=[struck[at] for at in compared if at in struck],
            left=len(left),
            hits=len(hits),
            z=_find_weakest([matches[at] for at in left]),
            start="unknown" if start is None else "rebuilt" if start.is_rebuilt else "struck",
            named=[one for one in self.imprints.trained if _is_named(imprint, one) and _share(imprint, one)],
        )

    def _strike_known(self, imprint: LoggedImprint) -> Iterator[tuple[int, Strike]]:
        """Yield what comes from a formula, or is in a public model at hand."""
        for at, (one, match) in enumerate(zip(imprint.matrices, self.matches[imprint.index], strict=True)):
            if match.tries and (formula := name_formula(one.rows, one.columns, one.signs, EPOCH)) is not None:
                yield at, Strike("formula", formula)
        for model in self.public:
            for at, match in enumerate(model.matches[imprint.index]):
                if match.holds:
                    yield at, Strike("public", model.name, root=model.root)

    def _strike_older(self, imprint: LoggedImprint) -> Iterator[tuple[int, Strike]]:
        """Yield what older models of others have too, and then what they may have, for their imprints leave it out."""
        others = (one for one in self.imprints.trained if one.author != imprint.author and one.index < imprint.index)
        shared = [(older, found) for older in others if (found := self._find_shared(imprint, older))]
        for older, found in shared:
            yield from ((at, Strike("older", older.name, older.index)) for at in found)
        for older, _ in shared:
            if sum(match.holds for match in self.matches[older.index]) < LEFT_MIN:
                continue
            for at, one in enumerate(imprint.matrices):
                if not older.left_out.isdisjoint([(one.rows, one.columns), (one.columns, one.rows)]):
                    yield at, Strike("unseen", older.name, older.index)

    def _find_shared(self, imprint: LoggedImprint, older: LoggedImprint) -> set[int]:
        """Return which matrices another model has too: by its signs, or because both match one tensor of the suspect.

        The second finds them where an owner has shuffled a model of others before calling it its own.
        """
        tensors = {match.tensor for match in self.matches[older.index] if match.holds}
        matches = enumerate(self.matches[imprint.index])
        return {*_share(imprint, older), *(at for at, match in matches if match.holds and match.tensor in tensors)}

    def _find_start(self, imprint: LoggedImprint) -> Start | None:
        """Return a model's first weights, if its author logged some that the model still resembles.

        Of weights at hand it is these that the model has to resemble, and not the signs that its author stated.
        """
        found = list[Start]()
        for one in self.imprints.initial:
            if (one.author, one.root) == (imprint.author, imprint.root):
                found.append(Start(one, _share(imprint, one), is_rebuilt=False))
                if (one.author, one.first) in self.committed:
                    again = [at for at, match in enumerate(self.rebuilt[imprint.index]) if match.holds]
                    found.append(Start(one, again, is_rebuilt=True))
        found = [one for one in found if len(one.resembling) >= LEFT_MIN]
        return max(found, key=lambda one: one.is_rebuilt, default=None)

    def _is_start(self, one: Imprinted, start: LoggedImprint) -> bool:
        """Whether the suspect has of a matrix what it began as."""
        matches = self.matches[start.index]
        return any(
            match.holds and one.compare(first) > MATCH for first, match in zip(start.matrices, matches, strict=True)
        )


def _find_weakest(matches: Sequence[Match]) -> float:
    """Return how well the third best matches, or the last of the best tenth; 0 where there are fewer than three."""
    found = sorted((one.z for one in matches if one.tries), reverse=True)
    return found[_count_needed(len(found)) - 1] if len(found) >= LEFT_MIN else 0.0


def _count_needed(left: int) -> int:
    """Return how many matches make a link."""
    return max(LEFT_MIN, ceil(LINKED_SHARE * left))


def _is_named(imprint: LoggedImprint, other: LoggedImprint) -> bool:
    """Whether what another model has in common with this one is told, and struck for nobody."""
    return other.root != imprint.root and (other.author == imprint.author) is (other.index < imprint.index)


def _share(imprint: LoggedImprint, other: LoggedImprint) -> list[int]:
    """Return which matrices of an imprint are in another as well."""
    return [at for at, one in enumerate(imprint.matrices) if any(one.compare(its) > MATCH for its in other.matrices)]


def _strike_doubles(imprint: LoggedImprint) -> Iterator[tuple[int, Strike]]:
    for at, one in enumerate(imprint.matrices):
        if any(one.compare(before) > MATCH for before in imprint.matrices[:at]):
            yield at, Strike("double")
