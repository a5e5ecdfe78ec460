"""Decide which logged models a suspect is related to, after excluding matrices that prove nothing (F5 to F9)."""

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
    """The reason why a matrix is excluded from the count.

    ``by`` names the formula or the other model that has the matrix, ``index`` is that model's log index, and ``root``
    the content root of a ``public`` model. ``unseen`` means that an older model's fingerprint omits matrices of this
    shape, so that model may have it too.
    """

    reason: Reason
    by: str = ""
    index: int | None = None
    root: bytes = b""


@dataclass(frozen=True, slots=True)
class Public:
    """A local public model that is older than the fingerprints, with its matches by log index."""

    name: str
    root: bytes
    matches: Mapping[int, Sequence[Match]]


@dataclass(frozen=True, slots=True)
class Start:
    """The fingerprint of a model's initial weights, and the indexes of the trained matrices that resemble them."""

    imprint: LoggedImprint
    resembling: Collection[int]
    is_rebuilt: bool


@dataclass(frozen=True, slots=True)
class Traced:
    """The result of comparing a suspect with one fingerprint.

    Attributes:
        compared: The number of matrices for which the suspect has one of the same shape.
        matching: The number of these that match, before exclusions.
        struck: The reason for each excluded matrix.
        left: The number of compared matrices after exclusions.
        hits: The number of these that match.
        z: The z-score of the weakest match that a link needs, which decides the outcome.
        start: Whether and how a shared initialisation was ruled out.
        named: Matching logged models that cause no exclusion: newer ones by others, and older ones by the same author.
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
        """Linked if at least three and a tenth of the remaining matrices match; inconclusive if under three remain."""
        if self.left < LEFT_MIN:
            return "inconclusive"
        return "linked" if self.z > MATCH else "not-linked"


@dataclass(frozen=True, slots=True)
class Tracing:
    """A log's fingerprints with a suspect's matches by log index, and the other inputs of the exclusion rules."""

    imprints: LoggedImprints
    matches: Mapping[int, Sequence[Match]]
    public: Sequence[Public] = ()
    rebuilt: Mapping[int, Sequence[Match]] = field(default_factory=dict[int, Sequence[Match]])  # initial weights
    committed: Collection[tuple[str, bytes]] = ()  # author and content root of runs that committed to those weights

    def judge(self, imprint: LoggedImprint) -> Traced:
        """Apply the exclusion rules in order, and count the remaining matches with one fingerprint."""
        matches = self.matches[imprint.index]
        compared = [at for at, match in enumerate(matches) if match.tries]
        if not any(matches[at].holds for at in compared):
            return Traced(imprint, len(compared), 0, (), len(compared), 0, _find_weakest(matches), "unknown")
        struck = dict[int, Strike]()
        for exclusions in (self._strike_known(imprint), self._strike_older(imprint), _strike_doubles(imprint)):
            for at, exclusion in exclusions:
                struck.setdefault(at, exclusion)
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
            named=[model for model in self.imprints.trained if _is_named(imprint, model) and _share(imprint, model)],
        )

    def _strike_known(self, imprint: LoggedImprint) -> Iterator[tuple[int, Strike]]:
        """Yield the matrices that come from a formula or occur in a given public model."""
        for at, (matrix, match) in enumerate(zip(imprint.matrices, self.matches[imprint.index], strict=True)):
            if match.tries and (formula := name_formula(matrix.rows, matrix.columns, matrix.signs, EPOCH)) is not None:
                yield at, Strike("formula", formula)
        for model in self.public:
            for at, match in enumerate(model.matches[imprint.index]):
                if match.holds:
                    yield at, Strike("public", model.name, root=model.root)

    def _strike_older(self, imprint: LoggedImprint) -> Iterator[tuple[int, Strike]]:
        """Yield the matrices that older models of other authors have, then those that their fingerprints may omit."""
        others = (
            model for model in self.imprints.trained if model.author != imprint.author and model.index < imprint.index
        )
        shared = [(older, found) for older in others if (found := self._find_shared(imprint, older))]
        for older, found in shared:
            yield from ((at, Strike("older", older.name, older.index)) for at in found)
        for older, _ in shared:
            if sum(match.holds for match in self.matches[older.index]) < LEFT_MIN:
                continue
            for at, matrix in enumerate(imprint.matrices):
                if not older.left_out.isdisjoint([(matrix.rows, matrix.columns), (matrix.columns, matrix.rows)]):
                    yield at, Strike("unseen", older.name, older.index)

    def _find_shared(self, imprint: LoggedImprint, older: LoggedImprint) -> set[int]:
        """Return the matrices that an older model shares: by its sign bits, or because both match one suspect tensor.

        The second test catches an owner who permuted another author's model and logged it as their own.
        """
        tensors = {match.tensor for match in self.matches[older.index] if match.holds}
        matches = enumerate(self.matches[imprint.index])
        return {*_share(imprint, older), *(at for at, match in matches if match.holds and match.tensor in tensors)}

    def _find_start(self, imprint: LoggedImprint) -> Start | None:
        """Return a model's logged initial weights, if the trained model still resembles them.

        If the initial weights were rebuilt locally, the model must resemble those and not the attested sign bits.
        """
        found = list[Start]()
        for initial in self.imprints.initial:
            if (initial.author, initial.root) == (imprint.author, imprint.root):
                found.append(Start(initial, _share(imprint, initial), is_rebuilt=False))
                if (initial.author, initial.first) in self.committed:
                    again = [at for at, match in enumerate(self.rebuilt[imprint.index]) if match.holds]
                    found.append(Start(initial, again, is_rebuilt=True))
        found = [start for start in found if len(start.resembling) >= LEFT_MIN]
        return max(found, key=lambda start: start.is_rebuilt, default=None)

    def _is_start(self, matrix: Imprinted, start: LoggedImprint) -> bool:
        """Return whether the suspect matches this matrix's initial weights."""
        matches = self.matches[start.index]
        return any(
            match.holds and matrix.compare(first) > MATCH for first, match in zip(start.matrices, matches, strict=True)
        )


def _find_weakest(matches: Sequence[Match]) -> float:
    """Return the z-score of the weakest match that a link needs, or 0 if fewer than three were compared."""
    found = sorted((match.z for match in matches if match.tries), reverse=True)
    return found[_count_needed(len(found)) - 1] if len(found) >= LEFT_MIN else 0.0


def _count_needed(left: int) -> int:
    """Return the number of matches needed for a link."""
    return max(LEFT_MIN, ceil(LINKED_SHARE * left))


def _is_named(imprint: LoggedImprint, other: LoggedImprint) -> bool:
    """Return whether another model's matches are reported without causing an exclusion."""
    return other.root != imprint.root and (other.author == imprint.author) is (other.index < imprint.index)


def _share(imprint: LoggedImprint, other: LoggedImprint) -> list[int]:
    """Return the indexes of a fingerprint's matrices that another fingerprint also has."""
    return [
        at
        for at, matrix in enumerate(imprint.matrices)
        if any(matrix.compare(candidate) > MATCH for candidate in other.matrices)
    ]


def _strike_doubles(imprint: LoggedImprint) -> Iterator[tuple[int, Strike]]:
    for at, matrix in enumerate(imprint.matrices):
        if any(matrix.compare(before) > MATCH for before in imprint.matrices[:at]):
            yield at, Strike("double")
