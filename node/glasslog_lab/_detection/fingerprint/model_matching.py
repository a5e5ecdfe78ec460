"""Match a suspect's weights against a log's fingerprints, after excluding matrices that prove nothing (F5 to F9)."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from itertools import islice
from math import ceil
from pathlib import Path
from typing import Literal, TypeAlias

from glasslog.claims import Claims
from glasslog.custody import RunStart
from glasslog.predicates.field_types import HEAD
from glasslog.predicates.training import TrainingRun
from glasslog_host.errors import refuse
from glasslog_host.text_files import quote
from glasslog_lab._detection.fingerprint.attestations import LoggedFingerprint, LoggedFingerprints
from glasslog_lab._detection.fingerprint.extraction import LEFT_MIN, MatrixSigns
from glasslog_lab._detection.fingerprint.matrix_comparison import Match, WeightComparison, compare_weights
from glasslog_lab._detection.fingerprint.significance import MATCH
from glasslog_lab._detection.fingerprint.simhash import EPOCH
from glasslog_lab._detection.fingerprint.unlearned_matrix_filter import name_formula
from glasslog_lab._locations import Location
from glasslog_lab._weights.model_digests import ModelMeasurement
from glasslog_lab._weights.model_files import Progress
from glasslog_lab._weights.model_identity import require_tensors

LINKED_SHARE = 0.1
PUBLISHERS_MAX = 10  # fingerprints by untrusted publishers in one list: anybody can log any number of them
Outcome: TypeAlias = Literal["linked", "not-linked", "inconclusive"]
Reason: TypeAlias = Literal["formula", "older", "public", "unseen", "double", "start"]
SEED_BITS_MIN = 40  # a random 64-bit seed is shorter only once in 16 million
SEEDS_USUAL = frozenset({67280421310721})  # the default seed of torch.Generator

ProgressFactory: TypeAlias = Callable[[Path | Location], AbstractContextManager[Progress]]


@dataclass(frozen=True, slots=True)
class Exclusion:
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
class PublicModel:
    """A local copy of a public model that predates the fingerprints, with its matches to them by log index."""

    name: str
    root: bytes
    matches: Mapping[int, Sequence[Match]]


@dataclass(frozen=True, slots=True)
class InitialWeights:
    """The fingerprint of a model's initial weights, and the indexes of the trained matrices that resemble them."""

    fingerprint: LoggedFingerprint
    resembling: Collection[int]
    is_rebuilt: bool


@dataclass(frozen=True, slots=True)
class ModelMatch:
    """The result of comparing a suspect with one fingerprint.

    Attributes:
        compared: The number of matrices for which the suspect has one of the same shape.
        matching: The number of these that match, before exclusions.
        excluded: The reason for each excluded matrix.
        left: The number of compared matrices after exclusions.
        hits: The number of these that match.
        z: The z-score of the weakest match that a link needs, which decides the outcome.
        start: Whether and how a shared initialisation was ruled out.
        named: Matching logged models that cause no exclusion: newer ones by others, and older ones by the same author.
        doubts: Older matching models by untrusted publishers, which cause no exclusion either (PB13).
    """

    fingerprint: LoggedFingerprint
    compared: int
    matching: int
    excluded: Sequence[Exclusion]
    left: int
    hits: int
    z: float
    start: Literal["unknown", "struck", "rebuilt"]
    named: Sequence[LoggedFingerprint] = ()
    doubts: Sequence[LoggedFingerprint] = ()

    @property
    def outcome(self) -> Outcome:
        """The outcome: linked if at least 3 and 10% of non-excluded matrices match; inconclusive if under 3 remain."""
        if self.left < LEFT_MIN:
            return "inconclusive"
        return "linked" if self.z > MATCH else "not-linked"


@dataclass(frozen=True, slots=True)
class ModelMatcher:
    """A log's fingerprints with a suspect's matches by log index, and the other inputs of the exclusion rules."""

    fingerprints: LoggedFingerprints
    matches: Mapping[int, Sequence[Match]]
    public: Sequence[PublicModel] = ()
    rebuilt: Mapping[int, Sequence[Match]] = field(default_factory=dict[int, Sequence[Match]])  # initial weights
    committed: Collection[tuple[str, bytes]] = ()  # author and content root of runs that committed to those weights

    def evaluate(self, fingerprint: LoggedFingerprint) -> ModelMatch:
        """Apply the exclusion rules in order, and count the remaining matches with one fingerprint."""
        matches = self.matches[fingerprint.index]
        compared = [at for at, match in enumerate(matches) if match.tries]
        if not any(matches[at].holds for at in compared):
            return ModelMatch(fingerprint, len(compared), 0, (), len(compared), 0, _find_weakest(matches), "unknown")
        excluded = dict[int, Exclusion]()
        for exclusions in (
            self._exclude_known(fingerprint),
            self._exclude_older(fingerprint),
            _exclude_duplicates(fingerprint),
        ):
            for at, exclusion in exclusions:
                excluded.setdefault(at, exclusion)
        start = self._find_start(fingerprint)
        if start is not None and not start.is_rebuilt:
            for at in compared:
                if at not in excluded and self._is_start(fingerprint.matrices[at], start.fingerprint):
                    excluded[at] = Exclusion("start", start.fingerprint.name, start.fingerprint.index)
        left = [at for at in compared if at not in excluded]
        hits, needed = [at for at in left if matches[at].holds], _count_needed(len(left))
        if start is not None and len(hits) >= needed:
            known = [at for at in hits if at in start.resembling]
            hits, start = (known, start) if len(known) >= needed else (hits, None)
        return ModelMatch(
            fingerprint=fingerprint,
            compared=len(compared),
            matching=sum(matches[at].holds for at in compared),
            excluded=[excluded[at] for at in compared if at in excluded],
            left=len(left),
            hits=len(hits),
            z=_find_weakest([matches[at] for at in left]),
            start="unknown" if start is None else "rebuilt" if start.is_rebuilt else "struck",
            named=[
                model
                for model in self.fingerprints.trained
                if model.untrusted in (None, fingerprint.untrusted)
                and _is_named(fingerprint, model)
                and _share(fingerprint, model)
            ],
            doubts=list(islice(self._list_doubts(fingerprint), PUBLISHERS_MAX)),
        )

    def _list_older(self, fingerprint: LoggedFingerprint) -> Iterator[LoggedFingerprint]:
        trained = self.fingerprints.trained
        return (model for model in trained if model.author != fingerprint.author and model.index < fingerprint.index)

    def _list_doubts(self, fingerprint: LoggedFingerprint) -> Iterator[LoggedFingerprint]:
        return (model for model in self._list_older(fingerprint) if model.untrusted and _share(fingerprint, model))

    def _exclude_known(self, fingerprint: LoggedFingerprint) -> Iterator[tuple[int, Exclusion]]:
        """Yield the matrices that come from a formula or occur in a given public model."""
        for at, (matrix, match) in enumerate(zip(fingerprint.matrices, self.matches[fingerprint.index], strict=True)):
            if match.tries and (formula := name_formula(matrix.rows, matrix.columns, matrix.signs, EPOCH)) is not None:
                yield at, Exclusion("formula", formula)
        for model in self.public:
            for at, match in enumerate(model.matches[fingerprint.index]):
                if match.holds:
                    yield at, Exclusion("public", model.name, root=model.root)

    def _exclude_older(self, fingerprint: LoggedFingerprint) -> Iterator[tuple[int, Exclusion]]:
        """Yield the matrices that older models of other authors have, then those that their fingerprints may omit."""
        others = (model for model in self._list_older(fingerprint) if model.untrusted is None)
        shared = [(older, found) for older in others if (found := self._find_shared(fingerprint, older))]
        for older, found in shared:
            yield from ((at, Exclusion("older", older.name, older.index)) for at in found)
        for older, _ in shared:
            if sum(match.holds for match in self.matches[older.index]) < LEFT_MIN:
                continue
            for at, matrix in enumerate(fingerprint.matrices):
                if not older.left_out.isdisjoint([(matrix.rows, matrix.columns), (matrix.columns, matrix.rows)]):
                    yield at, Exclusion("unseen", older.name, older.index)

    def _find_shared(self, fingerprint: LoggedFingerprint, older: LoggedFingerprint) -> set[int]:
        """Return the matrices that an older model shares: by its sign bits, or because both match one suspect tensor.

        The second test catches an owner who permuted another author's model and logged it as their own.
        """
        tensors = {match.tensor for match in self.matches[older.index] if match.holds}
        matches = enumerate(self.matches[fingerprint.index])
        return {*_share(fingerprint, older), *(at for at, match in matches if match.holds and match.tensor in tensors)}

    def _find_start(self, fingerprint: LoggedFingerprint) -> InitialWeights | None:
        """Return a model's logged initial weights, if the trained model still resembles them.

        If the initial weights were rebuilt locally, the model must resemble those and not the attested sign bits.
        """
        found = list[InitialWeights]()
        for initial in self.fingerprints.initial:
            if (initial.author, initial.root) == (fingerprint.author, fingerprint.root):
                found.append(InitialWeights(initial, _share(fingerprint, initial), is_rebuilt=False))
                if (initial.author, initial.first) in self.committed:
                    again = [at for at, match in enumerate(self.rebuilt[fingerprint.index]) if match.holds]
                    found.append(InitialWeights(initial, again, is_rebuilt=True))
        found = [start for start in found if len(start.resembling) >= LEFT_MIN]
        return max(found, key=lambda start: start.is_rebuilt, default=None)

    def _is_start(self, matrix: MatrixSigns, start: LoggedFingerprint) -> bool:
        """Return whether the suspect matches this matrix's initial weights."""
        matches = self.matches[start.index]
        return any(
            match.holds and matrix.compare(first) > MATCH for first, match in zip(start.matrices, matches, strict=True)
        )


def _find_weakest(matches: Sequence[Match]) -> float:
    """Return the z-score of the weakest match needed to link two models; 0 if under three matrices were compared."""
    found = sorted((match.z for match in matches if match.tries), reverse=True)
    return found[_count_needed(len(found)) - 1] if len(found) >= LEFT_MIN else 0.0


def _count_needed(left: int) -> int:
    """Return how many matrices must match for two models to count as related."""
    return max(LEFT_MIN, ceil(LINKED_SHARE * left))


def _is_named(fingerprint: LoggedFingerprint, other: LoggedFingerprint) -> bool:
    """Return whether another logged model is only mentioned in the report, without excluding any matrices."""
    return other.root != fingerprint.root and (other.author == fingerprint.author) is (other.index < fingerprint.index)


def _share(fingerprint: LoggedFingerprint, other: LoggedFingerprint) -> list[int]:
    """Return the indexes of a fingerprint's matrices that another fingerprint also has."""
    return [
        at
        for at, matrix in enumerate(fingerprint.matrices)
        if any(matrix.compare(candidate) > MATCH for candidate in other.matrices)
    ]


def _exclude_duplicates(fingerprint: LoggedFingerprint) -> Iterator[tuple[int, Exclusion]]:
    for at, matrix in enumerate(fingerprint.matrices):
        if any(matrix.compare(before) > MATCH for before in fingerprint.matrices[:at]):
            yield at, Exclusion("double")


def match_weights(
    path: Path | Location,
    fingerprints: LoggedFingerprints,
    *,
    public: Sequence[Path | Location] = (),
    rebuilt: Path | Location | None = None,
    committed: Collection[tuple[str, bytes]] = (),
    main: str | None = None,
    follow: bool = False,
    show: ProgressFactory,
) -> tuple[ModelMeasurement, list[ModelMatch]]:
    """Compare the weights at ``path`` with every fingerprint of trained weights; return their digests and the results.

    ``public`` are older local models. ``rebuilt`` are initial weights from a unique seed, and ``committed`` has the
    author and content root of the runs that committed to them. ``show`` provides a progress callback for each read.

    Raises:
        OperatingError: as ``measure``; WEIGHTS-07 if a public model has no readable tensors.
    """
    every = [*fingerprints.trained, *fingerprints.initial]

    def compare(weights: Path | Location, **options: str | None) -> WeightComparison:
        with show(weights) as on_read:
            return compare_weights(
                weights, [fingerprint.matrices for fingerprint in every], follow=follow, on_read=on_read, **options
            )

    def list_matches(found: WeightComparison) -> dict[int, Sequence[Match]]:
        return {fingerprint.index: matches for fingerprint, matches in zip(every, found.matches, strict=True)}

    compared = compare(path, main=main)
    at_hand = [(model, compare(model)) for model in public]
    others = [
        PublicModel(model.name, require_tensors(model, found.measured), list_matches(found)) for model, found in at_hand
    ]
    begun = {} if rebuilt is None else list_matches(compare(rebuilt))
    matcher = ModelMatcher(fingerprints, list_matches(compared), others, begun, committed)
    return compared.measured, [matcher.evaluate(fingerprint) for fingerprint in fingerprints.trained]


def limit_publishers(traced: Sequence[ModelMatch]) -> tuple[list[ModelMatch], int]:
    """Put untrusted publishers' matches last, links first, and limit them. Also return how many were dropped (PB13)."""
    kept, matching = list[ModelMatch](), list[ModelMatch]()
    for match in traced:
        (matching if match.matching and match.fingerprint.untrusted else kept).append(match)
    matching.sort(key=lambda match: match.outcome != "linked")
    return kept + matching[:PUBLISHERS_MAX], len(matching[PUBLISHERS_MAX:])


def list_committed(claims: Claims, root: bytes, start: RunStart) -> set[tuple[str, bytes]]:
    """Return the author and content root of each logged run that started from these initial weights.

    ``start`` is the run's initial commitment, from the owner's journal.

    Raises:
        OperatingError: IMPRINT-03 if there is no such run, or its seed is one that others might also use.
    """
    if start.seed is None or abs(start.seed).bit_length() < SEED_BITS_MIN or start.seed in SEEDS_USUAL:
        seed = "no seed" if start.seed is None else f"the seed {start.seed}, which others may have used as well"
        refuse("IMPRINT-03", f"run {quote(start.name)} has {seed}")
    runs = claims.with_publishers.of(TrainingRun, HEAD, start.run) if start.initial_params in (None, root) else []
    if not runs:
        refuse("IMPRINT-03", f"no logged run committed to its seeds and started from the weights {root.hex()}")
    return {(run.author, root) for run in runs}
