"""Match a suspect's weights against a log's fingerprints, after excluding matrices that prove nothing (F5 to F9)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, replace
from math import ceil
from pathlib import Path
from typing import Literal

import numpy as np

from glasslog.claims import Claims
from glasslog.claims.lineage.declared_bases import LoggedWork
from glasslog.custody import RunStart
from glasslog.predicates.field_types import HEAD
from glasslog.predicates.training import TrainingRun
from glasslog_artifacts.files.locations import Location
from glasslog_artifacts.weights.dequantize import Array
from glasslog_artifacts.weights.model_digests import ModelMeasurement
from glasslog_artifacts.weights.model_files import Progress
from glasslog_artifacts.weights.model_identity import require_tensors
from glasslog_host.errors import refuse
from glasslog_host.text_files import quote
from glasslog_lab.detection.fingerprint.attestations import LoggedFingerprint, LoggedFingerprints
from glasslog_lab.detection.fingerprint.declared_lineage import DeclaredLineage, Unreliable
from glasslog_lab.detection.fingerprint.extraction import LEFT_MIN
from glasslog_lab.detection.fingerprint.matrix_comparison import SearchSummary, WeightComparison, compare_weights
from glasslog_lab.detection.fingerprint.matrix_search import Match
from glasslog_lab.detection.fingerprint.shared_matrices import SharedMatrices
from glasslog_lab.detection.fingerprint.significance import MATCH
from glasslog_lab.detection.fingerprint.simhash import EPOCH
from glasslog_lab.detection.fingerprint.unlearned_matrix_filter import name_formula

LINKED_SHARE = 0.1
PUBLISHERS_MAX = 10  # fingerprints by untrusted publishers in one list: anybody can log any number of them
RELATIVES_MAX = 4  # the oldest matching fingerprints, with which sign bits are compared beyond the limit on the work
type Outcome = Literal["linked", "not-linked", "inconclusive"]
type Reason = Literal[
    "formula", "older", "public", "unseen", "double", "start", "screened", "base", "unmeasured-base", "unreliable"
]
SEED_BITS_MIN = 40  # a random 64-bit seed is shorter only once in 16 million
SEEDS_USUAL = frozenset({67280421310721})  # the default seed of torch.Generator

type ProgressFactory = Callable[[Path | Location], AbstractContextManager[Progress]]


@dataclass(frozen=True, slots=True)
class Exclusion:
    """The reason why a matrix is excluded from the count.

    ``by`` names the formula or the other model that has the matrix, ``index`` is that model's log index, and ``root``
    its content root. ``unseen`` means that an older model's fingerprint omits matrices with this vector length, so
    that model may have it too. ``screened`` means that a limit on the work left that open. ``base`` and
    ``unmeasured-base`` name a base that both models declare, with and without a measurement of it (F15).
    ``unreliable`` means that the fingerprint may not be of the weights that it names.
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
    """The position of the initial weights' fingerprint, and those of the trained matrices that resemble them."""

    position: int
    resembling: Collection[int]
    is_rebuilt: bool


@dataclass(frozen=True, slots=True)
class ModelMatch:
    """The result of comparing a suspect with one fingerprint.

    Attributes:
        compared: The number of matrices for which the suspect has a comparable side.
        matching: The number of these that match, before exclusions.
        excluded: The reason for each excluded matrix.
        left: The number of compared matrices after exclusions.
        hits: The number of these that match.
        z: The z-score of the weakest match that a link needs, which decides the outcome.
        start: Whether and how a shared initialisation was ruled out.
        named: Matching logged models that cause no exclusion: newer ones by others, and older ones by the same author.
        doubts: Older matching models by untrusted publishers, which cause no exclusion either (PB13).
        matches: The match of each matrix, before exclusions.
        unsearched: For a link, the number of older fingerprints that might exclude matrices but were only screened.
        measured_bases: The public models and declared bases that were compared, even if they excluded nothing.
        unmeasured_bases: The other common bases, if they keep this from being a link.
        is_screened: Whether this fingerprint was not searched in full.
        unreliable: Why the fingerprint may not be of the weights that it names, if that kept this from being a link.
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
    matches: Sequence[Match] = ()
    unsearched: int = 0
    measured_bases: Sequence[LoggedWork] = ()
    unmeasured_bases: Sequence[LoggedWork] = ()
    is_screened: bool = False
    unreliable: Unreliable | None = None

    @property
    def evidence(self) -> dict[bytes, str]:
        """The names of the models that were compared as bases or that caused exclusions, by content root."""
        measured = {base.digest: base.name for base in self.measured_bases}
        return measured | {exclusion.root: exclusion.by for exclusion in self.excluded if exclusion.root}

    @property
    def resembles(self) -> bool:
        """Whether enough matrices match for a link, before exclusions."""
        return self.matching >= _count_needed(self.compared)

    @property
    def outcome(self) -> Outcome:
        """The outcome: linked if at least 3 and 10% of non-excluded matrices match; inconclusive if under 3 remain."""
        if self.left < LEFT_MIN:
            return "inconclusive"
        return "linked" if self.z > MATCH else "not-linked"


@dataclass(frozen=True, slots=True)
class LocalModels:
    """The matches of the examiner's other models, by log index: ``public`` ones, and ``rebuilt`` initial weights.

    ``committed`` has the author and content root of the runs that committed to those weights.
    """

    public: Sequence[PublicModel]
    rebuilt: Mapping[int, Sequence[Match]]
    committed: Collection[tuple[str, bytes]]


type Shared = Mapping[int, Collection[tuple[int, int]]]  # as SharedMatrices.find returns it


class ModelMatcher:
    """The exclusion rules, for fingerprints that are known by their position in ``every`` and in ``found``."""

    def __init__(
        self,
        every: Sequence[LoggedFingerprint],
        found: WeightComparison,
        local: LocalModels,
        shared: SharedMatrices,
        lineage: DeclaredLineage | None,
    ) -> None:
        self._lineage, self._by_root = lineage, defaultdict[bytes, list[int]](list)
        for position, model in enumerate(every):
            if model.first is None:
                self._by_root[model.root].append(position)
        self._every, self._matches, self._local, self._shared = every, found.matches, local, shared
        self._starts = _list_starts(every)
        self._indexes = np.array([model.index for model in every])
        self._authors = np.unique([model.author for model in every], return_inverse=True)[1]
        self._is_pinned = np.array([model.is_pinned for model in every], bool)
        self._excludes = np.array([model.first is None and model.untrusted is None for model in every], bool)
        self._excludes &= ~self._is_pinned
        self._is_screened = np.array(found.is_screened, bool)
        self._hits = np.array([sum(match.holds for match in matches) for matches in found.matches])
        holders, omitting = defaultdict[str, list[int]](list), defaultdict[int, list[int]](list)
        self._relatives = np.flatnonzero(self._excludes & (self._hits > 0))
        for position in self._relatives.tolist():
            for tensor in {tensor for match in found.matches[position] for tensor in match.tensors}:
                holders[tensor].append(position)
            if self._hits[position] >= LEFT_MIN:
                for length in {length for shape in every[position].left_out for length in shape}:
                    omitting[length].append(position)
        self._holders = {tensor: np.array(positions) for tensor, positions in holders.items()}
        self._omitting = {length: np.array(positions) for length, positions in omitting.items()}

    def evaluate_all(self) -> list[ModelMatch]:
        """Evaluate every fingerprint of trained weights. Possible links come first, before work runs out."""
        trained = [position for position, model in enumerate(self._every) if model.first is None]
        trained.sort(key=lambda position: (self._every[position].is_pinned, not self._may_link(position)))
        results = (replace(self._evaluate(at), is_screened=bool(self._is_screened[at])) for at in trained)
        return sorted(map(self._check_link, results), key=lambda result: result.fingerprint.index)

    def _check_link(self, match: ModelMatch) -> ModelMatch:
        """Make a link with an unreliable fingerprint inconclusive, and add the unrelated bases to any other link."""
        if self._lineage is None or match.outcome != "linked":
            return match
        if (unreliable := self._lineage.find_unreliable(match.fingerprint)) is not None:
            excluded = [*match.excluded, *[Exclusion("unreliable")] * match.left]
            return replace(match, excluded=excluded, left=0, hits=0, z=0.0, unsearched=0, unreliable=unreliable)
        explaining = self._lineage.weigh_link(match.fingerprint).explaining
        unrelated = [base for base in explaining if self._is_unrelated(base, match.fingerprint)]
        return replace(match, measured_bases=[*match.measured_bases, *unrelated])

    def _is_unrelated(self, base: LoggedWork, reference: LoggedFingerprint) -> bool:
        """Return whether a base has reliable fingerprints, which were searched in full and match nothing."""
        if self._lineage is None or not (positions := self._by_root[base.digest]):
            return False
        link = self._lineage.weigh_link(reference)
        reliable = [at for at in positions if self._lineage.may_dismiss(self._every[at], base, link)]
        return bool(reliable) and not any(self._is_screened[at] or self._hits[at] for at in reliable)

    def _may_link(self, position: int) -> bool:
        if self._hits[position] < LEFT_MIN:
            return False
        held = self._list_holders(position, self._mark_older(position))
        return sum(not len(holders) for holders in held.values()) >= LEFT_MIN

    def _evaluate(self, position: int) -> ModelMatch:
        """Apply the exclusion rules in order, and count the remaining matches with one fingerprint."""
        fingerprint, matches = self._every[position], self._matches[position]
        compared = [at for at, match in enumerate(matches) if match.tries]
        if not self._hits[position]:
            z = _find_weakest(matches)
            return ModelMatch(fingerprint, len(compared), 0, (), len(compared), 0, z, "unknown", matches=matches)
        is_older = self._mark_older(position)
        is_among = self._mark_compared(position, is_older)
        shared = self._shared.find(fingerprint.matrices, is_among)
        bases = () if self._lineage is None else self._lineage.list_common_bases(fingerprint)
        measured = [base for base in bases if self._is_measured(base, fingerprint)]
        excluded, unmeasured = dict[int, Exclusion](), list[LoggedWork]()
        for exclusions in (
            self._exclude_known(position),
            self._exclude_older(position, is_older, shared),
            self._exclude_bases(position, bases),
            ((at, Exclusion("double")) for at, other in shared.get(position, ()) if other < at),
        ):
            for at, exclusion in exclusions:
                excluded.setdefault(at, exclusion)
        start = self._find_start(position, shared)
        if start is not None and not start.is_rebuilt:
            initial = self._every[start.position]
            for at, other in shared[start.position]:
                if self._matches[start.position][other].holds:
                    excluded.setdefault(at, Exclusion("start", initial.name, initial.index))
        left = [at for at in compared if at not in excluded]
        hits, needed = [at for at in left if matches[at].holds], _count_needed(len(left))
        if len(hits) >= needed and (is_older & (~is_among | self._is_screened & (self._hits > 0))).any():
            excluded |= dict.fromkeys(left, Exclusion("screened"))  # using up the work must not lift an exclusion
            left, hits = list[int](), list[int]()
        if len(hits) >= needed and (unmeasured := [base for base in bases if base not in measured]):
            excluded |= dict.fromkeys(left, Exclusion("unmeasured-base", unmeasured[0].name))
            left, hits = list[int](), list[int]()
        if start is not None and len(hits) >= needed:
            known = [at for at in hits if at in start.resembling]
            hits, start = (known, start) if len(known) >= needed else (hits, None)
        others = [model for model in (self._every[other] for other in shared) if model.first is None]
        others.sort(key=lambda model: model.index)
        return ModelMatch(
            fingerprint=fingerprint,
            compared=len(compared),
            matching=int(self._hits[position]),
            excluded=[excluded[at] for at in compared if at in excluded],
            left=len(left),
            hits=len(hits),
            z=_find_weakest([matches[at] for at in left]),
            start="unknown" if start is None else "rebuilt" if start.is_rebuilt else "struck",
            named=[model for model in others if _is_named(fingerprint, model)],
            doubts=[model for model in others if _is_doubt(fingerprint, model)][:PUBLISHERS_MAX],
            matches=matches,
            unsearched=int((is_older & self._is_screened).sum()) if len(hits) >= needed else 0,
            measured_bases=[*measured, *(LoggedWork(model.root, model.name) for model in self._local.public)],
            unmeasured_bases=unmeasured,
        )

    def _has_weights(self, base: LoggedWork) -> bool:
        return any(model.root == base.digest for model in self._local.public)

    def _is_measured(self, base: LoggedWork, reference: LoggedFingerprint) -> bool:
        """Return whether the suspect was compared in full with a base's weights, or with a reliable fingerprint."""
        if self._has_weights(base) or self._is_unrelated(base, reference):
            return True
        return any(
            self._lineage is not None and self._lineage.is_impartial(self._every[other], reference)
            for other in self._by_root[base.digest]
            if not self._is_screened[other] and self._hits[other] >= LEFT_MIN
        )

    def _exclude_bases(self, position: int, bases: Sequence[LoggedWork]) -> Iterator[tuple[int, Exclusion]]:
        """Yield the matrices that a common base's fingerprint has or may omit, unless its weights were given."""
        matrices = list(zip(self._every[position].matrices, self._matches[position], strict=True))
        for base in bases:
            for other in () if self._has_weights(base) else self._by_root[base.digest]:
                if self._lineage is None or not self._lineage.may_exclude(self._every[other], self._every[position]):
                    continue
                tensors = {tensor for match in self._matches[other] for tensor in match.tensors}
                omitted = self._every[other].left_out if self._hits[other] >= LEFT_MIN else ()
                lengths = {length for shape in omitted for length in shape}
                for at, (matrix, match) in enumerate(matrices):
                    if (match.holds and match.tensor in tensors) or lengths & {matrix.rows, matrix.columns}:
                        yield at, self._exclude_by("base", other)

    def _exclude_by(self, reason: Reason, position: int) -> Exclusion:
        model = self._every[position]
        return Exclusion(reason, model.name, model.index, model.root)

    def _mark_older(self, position: int) -> Array:
        """Return for each fingerprint whether it can exclude matrices of this one. A pin has no age (F14)."""
        if self._is_pinned[position]:
            return np.zeros_like(self._excludes)
        return self._excludes & (self._authors != self._authors[position]) & (self._indexes < self._indexes[position])

    def _mark_compared(self, position: int, is_older: Array) -> Array:
        """Return for each fingerprint whether the limit on the work allows comparing its sign bits with this one's."""
        if self._is_pinned[position]:
            return np.arange(len(is_older)) == position  # only for its duplicates
        if self._shared.spent < 1:
            return ~self._is_pinned
        is_among = is_older & (self._shared.spent < 2 and self._may_link(position))
        is_among[[*self._relatives[:RELATIVES_MAX], position, *self._starts.get(position, ())]] = True
        return is_among

    def _list_holders(self, position: int, is_older: Array) -> dict[int, Array]:
        """Return for each matching matrix the older fingerprints that match the same tensor of the suspect."""
        return {
            at: _select(self._holders.get(match.tensor), is_older)
            for at, match in enumerate(self._matches[position])
            if match.holds
        }

    def _exclude_known(self, position: int) -> Iterator[tuple[int, Exclusion]]:
        """Yield the matrices that come from a formula or occur in a given public model."""
        fingerprint = self._every[position]
        for at, (matrix, match) in enumerate(zip(fingerprint.matrices, self._matches[position], strict=True)):
            if match.tries and (formula := name_formula(matrix.rows, matrix.columns, matrix.signs, EPOCH)) is not None:
                yield at, Exclusion("formula", formula)
        for model in self._local.public:
            for at, match in enumerate(model.matches[fingerprint.index]):
                if match.holds:
                    yield at, Exclusion("public", model.name, root=model.root)

    def _exclude_older(self, position: int, is_older: Array, shared: Shared) -> Iterator[tuple[int, Exclusion]]:
        """Yield the matrices that older models of other authors have, then those that their fingerprints may omit.

        An older model has a matrix if their sign bits match, or if both match one suspect tensor. The second test
        catches an owner who permuted or padded another author's model and logged it as their own. An owner who resizes
        only the matrices that the older fingerprint omits shares none with it, so resized ones need not.
        """
        sharing = [(other, at) for other, pairs in shared.items() if is_older[other] for at, _ in pairs]
        shares = np.zeros_like(is_older)
        shares[[other for other, _ in sharing]] = True
        for at, holders in self._list_holders(position, is_older).items():
            shares[holders] = True
            sharing += [(other, at) for other in holders[:1].tolist()]
        for other, at in sorted(sharing):
            yield at, self._exclude_by("older", other)
        for at, matrix in enumerate(self._every[position].matrices):
            is_cause = is_older if self._matches[position][at].is_resized else shares
            causes = [_select(self._omitting.get(length), is_cause)[:1] for length in (matrix.rows, matrix.columns)]
            for other in map(int, np.sort(np.concatenate(causes))[:1]):
                yield at, self._exclude_by("unseen", other)

    def _find_start(self, position: int, shared: Shared) -> InitialWeights | None:
        """Return a model's logged initial weights, if the trained model still resembles them.

        If the initial weights were rebuilt locally, the model must resemble those and not the attested sign bits.
        """
        found, fingerprint = list[InitialWeights](), self._every[position]
        for initial in self._starts.get(position, ()):
            found.append(InitialWeights(initial, {at for at, _ in shared.get(initial, ())}, is_rebuilt=False))
            if (fingerprint.author, self._every[initial].first) in self._local.committed:
                again = [at for at, match in enumerate(self._local.rebuilt[fingerprint.index]) if match.holds]
                found.append(InitialWeights(initial, again, is_rebuilt=True))
        found = [start for start in found if len(start.resembling) >= LEFT_MIN]
        return max(found, key=lambda start: start.is_rebuilt, default=None)


def _select(positions: Array, is_wanted: Array) -> Array:
    return np.zeros(0, np.int64) if positions is None else positions[is_wanted[positions]]


def _list_starts(every: Sequence[LoggedFingerprint]) -> dict[int, list[int]]:
    """Return the positions of the fingerprints of initial weights, by the position of their trained model's."""
    initial = defaultdict[tuple[str, bytes], list[int]](list)
    for position, model in enumerate(every):
        if model.first is not None:
            initial[model.author, model.root].append(position)
    return {
        position: [] if model.is_pinned else initial[model.author, model.root]
        for position, model in enumerate(every)
        if model.first is None
    }


def _find_weakest(matches: Sequence[Match]) -> float:
    """Return the z-score of the weakest match needed to link two models; 0 if under three matrices were compared."""
    found = sorted((match.z for match in matches if match.tries), reverse=True)
    return found[_count_needed(len(found)) - 1] if len(found) >= LEFT_MIN else 0.0


def _count_needed(left: int) -> int:
    """Return how many matrices must match for two models to count as related."""
    return max(LEFT_MIN, ceil(LINKED_SHARE * left))


def _is_named(fingerprint: LoggedFingerprint, other: LoggedFingerprint) -> bool:
    """Return whether another logged model is only mentioned in the report, without excluding any matrices."""
    is_credited = other.untrusted in (None, fingerprint.untrusted) and other.root != fingerprint.root
    return is_credited and (other.author == fingerprint.author) is (other.index < fingerprint.index)


def _is_doubt(fingerprint: LoggedFingerprint, other: LoggedFingerprint) -> bool:
    """Return whether another logged model would exclude matrices if its publisher were trusted (PB13)."""
    return other.untrusted is not None and other.author != fingerprint.author and other.index < fingerprint.index


def match_weights(  # noqa: PLR0913  independent keyword options
    path: Path | Location,
    fingerprints: LoggedFingerprints,
    *,
    public: Sequence[Path | Location] = (),
    rebuilt: Path | Location | None = None,
    committed: Collection[tuple[str, bytes]] = (),
    claims: Claims | None = None,
    exhaustive: bool = False,
    main: str | None = None,
    follow: bool = False,
    show: ProgressFactory,
) -> tuple[ModelMeasurement, list[ModelMatch], SearchSummary]:
    """Compare the weights at ``path`` with every fingerprint of trained weights; return their digests and the results.

    ``public`` are older local models. ``rebuilt`` are initial weights from a unique seed, and ``committed`` has the
    author and content root of the runs that committed to them. ``exhaustive`` lifts the limits on the work (F5).
    ``show`` provides a progress callback for each read. ``claims`` has the bases that authors declare (F15).

    Raises:
        OperatingError: as ``compare_weights``; WEIGHTS-07 if a public model has no readable tensors.
    """
    # Untrusted publishers and pins come last, so that they cannot use up the work that others' fingerprints need.
    trained = sorted(fingerprints.trained, key=lambda model: model.untrusted is not None)
    claimed = [*(model for model in trained if not model.is_pinned), *fingerprints.initial]
    every = [*claimed, *(model for model in trained if model.is_pinned)]
    starts = _list_starts(every)
    with show(path) as on_read:
        found = compare_weights(
            path,
            [model.matrices for model in every],
            exhaustive=exhaustive,
            needs=lambda at: starts.get(at, ()),
            main=main,
            follow=follow,
            on_read=on_read,
        )
    matching = [every[at] for at in starts if any(match.holds for match in found.matches[at])]

    def compare(weights: Path | Location) -> tuple[ModelMeasurement, dict[int, Sequence[Match]]]:
        """Search a local model in full, for the fingerprints from which it could exclude a match."""
        with show(weights) as on_read:
            matrices = [model.matrices for model in matching]
            local = compare_weights(weights, matrices, exhaustive=True, follow=follow, on_read=on_read)
        return local.measured, {model.index: matches for model, matches in zip(matching, local.matches, strict=True)}

    at_hand = [(model, *compare(model)) for model in public]
    others = [
        PublicModel(model.name, require_tensors(model, measured), matches) for model, measured, matches in at_hand
    ]
    local = LocalModels(others, {} if rebuilt is None else compare(rebuilt)[1], committed)
    lineage = None if claims is None else DeclaredLineage(claims, require_tensors(path, found.measured))
    shared = SharedMatrices(found.table, len(claimed), is_exhaustive=exhaustive)
    matcher = ModelMatcher(every, found, local, shared, lineage)
    return found.measured, matcher.evaluate_all(), found.summary


def limit_publishers(traced: Sequence[ModelMatch]) -> tuple[list[ModelMatch], int]:
    """Put untrusted publishers' matches last, links first, and limit them. Also return how many were dropped (PB13)."""
    kept, matching = list[ModelMatch](), list[ModelMatch]()
    for match in traced:
        (matching if match.matching and match.fingerprint.untrusted else kept).append(match)
    matching.sort(key=lambda match: (match.fingerprint.is_pinned, match.outcome != "linked"))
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
