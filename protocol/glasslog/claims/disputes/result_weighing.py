"""Decide which findings and replays count for or against one author's model (disputes.md, DS1 to DS4).

The explorer's ``claims/result-weighing.ts`` decides the same, and tests/verdict compares both with an oracle.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from enum import Enum
from functools import cache, partial
from typing import TypeAlias, cast

from glasslog.claims.disputes.finding_descriptions import Examination, examine
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.examiner_checks import list_replays
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.index.withdrawals import stands
from glasslog.claims.lineage.declared_bases import (
    LoggedWork,
    are_related,
    is_declared_relation,
    list_attesting,
    list_common_bases,
)
from glasslog.claims.lineage.lineage_parts import Part, list_parts
from glasslog.detection.finding_text import name_resource
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.examiner_results import (
    FINGERPRINT_TEST,
    WEIGHT_WATERMARK_TEST,
    Finding,
    GradedFinding,
    Replay,
    WeightWatermarkFinding,
)
from glasslog.predicates.field_types import RECORDS, STATEMENT, TENSORS
from glasslog.predicates.fingerprint import WeightFingerprint
from glasslog.predicates.model import Model
from glasslog.predicates.training import TrainingRun

AnyFinding: TypeAlias = Claim[GradedFinding | Finding]
_TESTS_OF_WEIGHTS = (FINGERPRINT_TEST, WEIGHT_WATERMARK_TEST)


class Weight(Enum):
    """Whether a finding counts, or else the first reason why it does not."""

    ITSELF = "itself"  # it compares the model with its own author's attestation of it
    DECLARED = "declared"
    REPLACED = "replaced"
    PARTY = "party"
    COMMON_BASE = "common-base"
    COUNTS = "counts"


@dataclass(frozen=True, slots=True)
class WeighedFinding:
    """A finding about the model or one of its sources.

    Attributes:
        claim: The finding, which is not withdrawn.
        test: Its description; None if it has no grade.
        suspect: What was tested.
        reference: What was looked for, as first logged. Its digest is empty if the finding names no root.
        owners: The authors whose work the reference is.
        common_bases: The bases that both sides declare.
        is_own: Whether the suspect is the model itself, or a dataset of its author.
        weight: Whether it counts.
        replaced_by: The log index of the result that replaces this lead.
    """

    claim: AnyFinding
    test: Examination | None
    suspect: LoggedWork
    reference: LoggedWork
    owners: frozenset[str]
    common_bases: Sequence[LoggedWork]
    is_own: bool
    weight: Weight = Weight.COUNTS
    replaced_by: int | None = None

    @property
    def grade(self) -> str:
        """The recomputed grade."""
        return "nothing" if self.test is None else self.test.grade

    @property
    def is_accusation(self) -> bool:
        """Whether it asks if the author's own work derives from an undeclared one, and does not answer no."""
        is_raised = self.claim.predicate.outcome not in ("not-linked", "pending")
        return self.is_own and is_raised and self.has_reference and self.weight not in (Weight.ITSELF, Weight.DECLARED)

    @property
    def has_reference(self) -> bool:
        """False for the result of a search of the whole log, which is about no particular model."""
        return bool(self.reference.digest) or self.test is None or self.grade != "nothing"

    @property
    def is_fingerprint(self) -> bool:
        """Whether it is the result of a fingerprint comparison that ran."""
        return self.test is not None and self.test.test == FINGERPRINT_TEST and self.test.outcome != "unable"


@dataclass(frozen=True, slots=True)
class WeighedReplay:
    """A replay of a run in the lineage. Unless it ``counts``, it is only a party's claim."""

    claim: Claim[Replay]
    run: Claim[TrainingRun]
    counts: bool


@dataclass(frozen=True, slots=True)
class WeighedResults:
    """The findings and replays about a model and its sources, each in log order."""

    findings: Sequence[WeighedFinding]
    replays: Sequence[WeighedReplay]

    @property
    def discounted(self) -> frozenset[int]:
        """The log indices of the results that neither flag the model nor count as an independent check of it."""
        findings = (each.claim.index for each in self.findings if each.weight is not Weight.COUNTS)
        return frozenset([*findings, *(each.claim.index for each in self.replays if not each.counts)])


def weigh_results(claims: Claims, author: str, model: LoggedWork) -> WeighedResults:
    """Weigh the members' and the author's own results about a model and its sources."""
    return _Weighing(claims.effective().everyone.trusting([author]), author, model).run()


class _Weighing:
    def __init__(self, claims: Claims, author: str, model: LoggedWork) -> None:
        self._claims, self._author, self._model = claims, author, model
        own = claims.by(author)
        current = list_parts(own, Model, model.digest)
        # An author cannot escape a result by withdrawing the tested run or model as an error (Q14).
        retracted = list_parts(own.logged, Model, model.digest) if own.has_errors else []
        self._sources = dict[bytes, Part]()
        for part in sorted([*current, *retracted], key=lambda part: not part.is_cited):
            if part.attestations and part.digest != model.digest:
                self._sources.setdefault(part.digest, part)
        self._list_attesting = cache(partial(list_attesting, claims))

    def run(self) -> WeighedResults:
        findings = list(self._weigh_findings(self._model, TENSORS, is_own=True))
        runs = list[tuple[bytes, Claim[TrainingRun]]]()
        for digest, part in self._sources.items():
            first = part.attestations[0]
            if part.kind is TrainingRun:
                runs.append((digest, cast("Claim[TrainingRun]", first)))
            else:
                is_own = part.kind is Dataset and first.author == self._author
                findings += self._weigh_findings(LoggedWork.of(digest, first), part.algorithm, is_own=is_own)
        findings.sort(key=lambda each: each.claim.index)

        # The author's own findings make nobody its rival, or it could disqualify any examiner who has logged a model.
        accusations = [each for each in findings if not self._is_related(each.claim.author, self._author)]
        rivals = {owner for each in accusations if each.is_accusation for owner in each.owners}
        replays = [
            WeighedReplay(replay, run, self._replay_counts(replay, run, rivals))
            for head, run in runs
            for replay in list_replays(self._claims, head)
        ]
        return WeighedResults(findings, sorted(replays, key=lambda each: each.claim.index))

    def _is_related(self, examiner: str, *authors: str) -> bool:
        return any(are_related(self._claims, examiner, author) for author in authors)

    def _replay_counts(self, replay: Claim[Replay], run: Claim[TrainingRun], rivals: set[str]) -> bool:
        if self._is_related(replay.author, self._author, run.author):
            return replay.predicate.worst_outcome == "diverged"  # a party can speak against itself
        return not self._is_related(replay.author, *rivals)

    def _weigh_findings(self, suspect: LoggedWork, algorithm: str, *, is_own: bool) -> Iterator[WeighedFinding]:
        claims = self._claims
        # An examiner names a model without a content root by its file.
        algorithms = [algorithm, "sha256"] if algorithm == TENSORS else [algorithm]
        found = dict[int, AnyFinding]()
        for each in algorithms:
            found |= {claim.index: claim for claim in claims.of(GradedFinding, each, suspect.digest)}
            found |= {claim.index: claim for claim in claims.of(Finding, each, suspect.digest)}
        standing = [found[index] for index in sorted(found) if stands(claims, found[index])]
        latest = {_identify_test(claim): claim.index for claim in standing if _can_replace(claim.predicate)}
        for claim in standing:
            finding = self._read(claim, suspect, is_own=is_own)
            if finding.grade == "lead" and (later := latest[_identify_test(claim)]) > claim.index:
                finding = replace(finding, replaced_by=later)
            yield replace(finding, weight=self._weigh(finding))

    def _read(self, claim: AnyFinding, suspect: LoggedWork, *, is_own: bool) -> WeighedFinding:
        """Look up a finding's reference. Others' later entries are ignored, so they cannot change its owner."""
        logged, sought = self._claims.logged, claim.predicate.reference
        is_graded = isinstance(claim.predicate, GradedFinding)
        test = examine(logged, cast("Claim[GradedFinding]", claim)) if is_graded else None
        cited = logged.by_id(digest_of(sought, STATEMENT))
        digest = digest_of(sought, TENSORS) or digest_of(sought, RECORDS) or b""
        if not digest and cited is not None and test is not None:  # a watermark's key stands for its model
            digest = test.reference.digest
        attesting = self._list_attesting(digest) if digest else []
        first = attesting[0] if attesting and attesting[0].index < claim.index else None
        claiming = [each for each in attesting if not isinstance(each.predicate, WeightFingerprint)]
        owning = [first, cited, *(each for each in claiming if each.author == claim.author)]
        owners = frozenset(each.author for each in owning if each is not None)
        reference = LoggedWork.of(digest, first, name_resource(sought))
        common = list_common_bases(self._claims, suspect, reference)
        return WeighedFinding(claim, test, suspect, reference, owners, common, is_own)

    def _weigh(self, finding: WeighedFinding) -> Weight:
        suspect, reference = finding.suspect, finding.reference
        accused = [self._author, *([suspect.entry.author] if suspect.entry else [])]
        if suspect.digest == reference.digest and (reference.entry is None or reference.entry.author in accused):
            return Weight.ITSELF
        if suspect.digest != reference.digest and self._is_declared(finding):
            return Weight.DECLARED
        if finding.replaced_by is not None:
            return Weight.REPLACED
        if self._is_party_claim(finding, accused):
            return Weight.PARTY
        is_resemblance = finding.grade == "lead" and finding.is_fingerprint
        if is_resemblance and not all(self._was_excluded(base, finding) for base in finding.common_bases):
            return Weight.COMMON_BASE
        return Weight.COUNTS

    def _is_declared(self, finding: WeighedFinding) -> bool:
        """Only a declared base explains similar weights. Any declared source explains a link through data (DS2)."""
        is_of_weights = _name_test(finding.claim.predicate) in _TESTS_OF_WEIGHTS
        before = finding.claim.index  # a lab cannot end a finding by declaring the source after it was found
        sources = [] if is_of_weights else list_parts(self._claims.by(self._author, before), Model, self._model.digest)
        if any(source.digest == finding.reference.digest for source in sources):
            return True
        return is_declared_relation(self._claims, finding.suspect, finding.reference, before)

    def _is_party_claim(self, finding: WeighedFinding, accused: Sequence[str]) -> bool:
        examiner = finding.claim.author
        is_rival = self._is_related(examiner, *finding.owners)
        if finding.grade == "evidence":  # a party can speak against itself
            return is_rival and examiner not in accused
        return is_rival or self._is_related(examiner, *accused)

    def _was_excluded(self, base: LoggedWork, finding: WeighedFinding) -> bool:
        """Return whether a test left out a base's matrices: it says so, or the base is an older model by rule F7."""
        if any(digest_of(each, TENSORS) == base.digest for each in finding.claim.predicate.evidence):
            return True
        owner = finding.reference.entry
        return owner is not None and any(
            isinstance(each.predicate, WeightFingerprint) and each.predicate.of == "trained"
            for each in self._list_attesting(base.digest)
            if each.credit is None and each.author != owner.author and each.index < owner.index
        )


def _name_test(finding: GradedFinding | Finding) -> str | None:
    return finding.test if isinstance(finding, GradedFinding) else None


def _identify_test(claim: AnyFinding) -> tuple[object, ...]:
    """Return what is equal for repetitions of one test. A test for another watermark key or copy is another test."""
    finding = claim.predicate
    copy = finding.copy if isinstance(finding, WeightWatermarkFinding) else None
    root = digest_of(finding.reference, TENSORS) if _name_test(finding) == FINGERPRINT_TEST else None
    digests = root or frozenset((finding.reference.digest or {}).items())
    return claim.author, _name_test(finding), digests or finding.reference.name, copy and copy.announced


def _can_replace(finding: GradedFinding | Finding) -> bool:
    """Return whether a test reached a result (DS3). Measuring that other models explain a resemblance is one."""
    if isinstance(finding, GradedFinding) and (finding.test, finding.outcome) == (FINGERPRINT_TEST, "inconclusive"):
        return bool(finding.evidence) and any((rule.rule, rule.state) == ("F7", "held") for rule in finding.rules)
    return finding.outcome in ("linked", "not-linked")
