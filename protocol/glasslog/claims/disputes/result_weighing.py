"""Collect and weigh the findings and replays that concern one model or dataset (disputes.md).

The verdict of ``verify``, the custody rules, the flags and the answer all take their results from here. The
explorer's ``claims/result-weighing.ts`` decides the same.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, cast

from glasslog.claims.disputes.examiners import Weight
from glasslog.claims.disputes.replay_weighing import WeighedReplay
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.examiner_checks import (
    WORK_DIGESTS,
    AnyFinding,
    list_findings,
    list_replays,
    list_watermark_tests,
)
from glasslog.claims.index.logged_releases import list_version, pair_release
from glasslog.claims.index.typed_attestation import Claim, key_title
from glasslog.claims.index.withdrawals import stands
from glasslog.claims.lineage.declared_bases import LoggedWork, find_work, name_entry
from glasslog.claims.lineage.lineage_parts import Part, list_parts
from glasslog.claims.lineage.training_stages import list_concerning_weights
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.examiner_results import Finding, GradedFinding, Replay
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun

if TYPE_CHECKING:
    from glasslog.claims.disputes.finding_weighing import WeighedFinding

QUOTED_MAX = 4  # results about one work by each author who is no examiner
PUBLISHERS_ACCUSATIONS_MAX = 16
EARLIER_VERSIONS_MAX = 4  # whose adverse results an answer mentions


@dataclass(frozen=True, slots=True)
class WeighedResults:
    """The results about a work, its sources, and the weights that it replaces.

    Attributes:
        findings: The findings, in log order.
        replays: The replays, in log order.
        former: For each result that concerns the work only through earlier weights of its name, those weights.
        unread: The log indices of the results beyond ``QUOTED_MAX``.
    """

    findings: list[WeighedFinding] = field(default_factory=list["WeighedFinding"])
    replays: list[WeighedReplay] = field(default_factory=list[WeighedReplay])
    former: dict[int, LoggedWork] = field(default_factory=dict[int, LoggedWork])
    unread: set[int] = field(default_factory=set[int])

    @property
    def counted(self) -> frozenset[int]:
        """The log indices of the results that flag the work, or that count as an independent check of it."""
        findings = [each for each in self.findings if each.outcome != "linked" or each.later is each.work]
        results: list[WeighedFinding | WeighedReplay] = [*findings, *self.replays]
        return frozenset(each.claim.index for each in results if each.weight is Weight.COUNTS)

    @property
    def discounted(self) -> frozenset[int]:
        """The log indices of all other results. A measurement is no result yet."""
        results: list[WeighedFinding | WeighedReplay] = [*self.findings, *self.replays]
        indices = frozenset(each.claim.index for each in results if each.outcome != "pending")
        return (indices | self.unread) - self.counted


def find_model(claims: Claims, author: str | None, root: bytes) -> LoggedWork:
    """Return one author's model. Without an author, it has the name that a validator or an examiner gave it."""
    if author is not None:
        return find_work(claims, root, author)
    findings = sorted(list_findings(claims, root), key=lambda each: not claims.is_examiner(each))
    called = None
    for first in findings[:1]:
        is_suspect = any(root in first.digests(algorithm) for algorithm in WORK_DIGESTS)
        called = (
            (first.predicate.suspect.name or first.subjects[0].name) if is_suspect else first.predicate.reference.name
        )
    # The reader relies on nobody who merely pinned or dated the weights, so such an author's results are not its own.
    return LoggedWork(root, find_work(claims, root, called=called).name)


def weigh_results(claims: Claims, work: LoggedWork, card_bases: Collection[bytes | None] = ()) -> WeighedResults:
    """Weigh all that can flag a work. ``card_bases`` are the roots of the bases that a pin's model card declares."""
    return _Weighing(claims, work, card_bases).finish()


def weigh_for_answer(claims: Claims, model: LoggedWork) -> WeighedResults:
    """Like ``weigh_results``, and add its watermark's tests, publishers' accusations and its earlier versions."""
    weighing = _Weighing(claims, model, ())
    weighing.add_mentioned()
    return weighing.finish()


def list_replaced(claims: Claims, author: str, root: bytes) -> list[Claim[Model]]:
    """Return the other weights that an author had released under the name and version of these."""
    own, found = claims.everyone.by(author).logged, dict[bytes | None, Claim[Model]]()
    releases = filter(None, (pair_release(own, release) for release in own.of(Release, TENSORS, root)))
    for title, index in {each.name_and_version: each.release.index for each in releases}.items():
        for earlier in list_version(own, *title):
            if earlier.release.index < index and earlier.release.disowned_at is None:
                found.setdefault(earlier.model.weights, earlier.model)
    return [model for weights, model in found.items() if weights not in (None, root)]


class _Weighing:
    def __init__(self, claims: Claims, work: LoggedWork, card_bases: Collection[bytes | None]) -> None:
        self._author = "" if work.entry is None else work.entry.author
        self._claims = claims.effective().everyone.trusting([self._author])
        self._own = self._claims.by(work.author or "")
        self._work, self._card_bases = work, card_bases
        self._results, self._seen = WeighedResults(), set[tuple[type, bytes, str]]()
        self._add_lineage(work, is_cited=True)
        for model in list_replaced(claims, work.author or "", work.digest):
            self._add_lineage(name_entry(claims, model.weights or b"", model), is_cited=True)

    def add_mentioned(self) -> None:
        claims, work = self._claims, self._work
        tests = list_watermark_tests(claims, work.digest, work.author or "")
        of_others = [each for each in tests if stands(claims, each) and work.digest not in each.digests(TENSORS)]
        self._results.findings.extend(self._weigh_findings(of_others, work, work))
        # Anybody can become a publisher (PB11), so one is quoted only if it accuses on behalf of its own work.
        accusations = claims.with_publishers.of(Finding, TENSORS, work.digest)
        by_publishers = [each for each in accusations if not claims.includes(each.author) and stands(claims, each)]
        for claim in by_publishers[:PUBLISHERS_ACCUSATIONS_MAX]:
            weighed = self._weigh_findings([claim], work, work)
            self._results.findings.extend(each for each in weighed if each.reference.author == claim.author)
        if work.entry is not None and isinstance(work.entry.predicate, Model):
            named = self._own.by(work.author or "", work.entry.index).logged
            versions = {each.weights: each for each in named.of(Model, *key_title(work.entry.predicate.name))}
            for root, model in list(versions.items())[-EARLIER_VERSIONS_MAX:]:
                self._add_lineage(name_entry(claims, root or b"", model), is_cited=False)

    def finish(self) -> WeighedResults:
        self._results.findings.sort(key=lambda each: each.claim.index)
        self._results.replays.sort(key=lambda each: each.claim.index)
        return self._results

    def _add_lineage(self, start: LoggedWork, *, is_cited: bool) -> None:
        own, kind = self._own, Dataset if start.is_dataset else Model
        parts = [Part(kind, start.digest, (), is_cited=True), *list_parts(own, kind, start.digest)]
        # An author cannot escape a result by withdrawing the tested run or model as an error (Q14).
        parts += list_parts(own.logged, kind, start.digest) if own.has_errors else []
        for part in sorted(parts, key=lambda part: not part.is_cited):
            # Anybody can attest a run again without its segments, so each author's run is weighed.
            author = part.attestations[0].author if part.kind is TrainingRun and part.attestations else ""
            key = part.kind, part.digest, author
            if not (part.attestations or part is parts[0]):
                continue
            if key in self._seen:
                if part.kind is TrainingRun and part.is_cited and is_cited and start is not self._work:
                    self._weigh_for_replaced(part, start)
                continue
            self._seen.add(key)
            for result in self._weigh_part(part, start):
                if start is not self._work:
                    if result.outcome in ("exact", "within-tolerance", "not-linked"):
                        continue  # that says nothing about other weights
                    self._results.former[result.claim.index] = start
                if not (is_cited and part.is_cited) and result.flags:
                    result.weight = Weight.UNCITED
                if isinstance(result, WeighedReplay):
                    self._results.replays.append(result)
                else:
                    self._results.findings.append(result)

    def _weigh_for_replaced(self, part: Part, replaced: LoggedWork) -> None:
        """Let a divergence follow the name, if it concerns replaced weights from another part of the same run."""
        replays, weights = self._results.replays, self._list_weights(replaced)
        for place, replay in enumerate(replays):
            former = WeighedReplay(self._claims, replay.claim, replay.run, weights)
            if replay.run == part.attestations[0] and replay.weight is Weight.ELSEWHERE and former.flags:
                replays[place], self._results.former[replay.claim.index] = former, replaced

    def _weigh_part(self, part: Part, start: LoggedWork) -> Iterator[WeighedFinding | WeighedReplay]:
        claims = self._claims
        if part.kind is TrainingRun:
            run = cast("Claim[TrainingRun]", part.attestations[0])
            replays = self._limit_quoted(list_replays(claims, part.digest), run.author)
            weights = self._list_weights(start) if replays else frozenset[bytes]()
            yield from (WeighedReplay(claims, replay, run, weights) for replay in replays)
        elif findings := list_findings(claims, part.digest):
            work = name_entry(claims, part.digest, part.attestations[0]) if part.attestations else start
            yield from self._weigh_findings(findings, work, start)

    def _list_weights(self, start: LoggedWork) -> frozenset[bytes]:
        return list_concerning_weights(self._own, Dataset if start.is_dataset else Model, start.digest)

    def _weigh_findings(
        self, findings: Sequence[AnyFinding], work: LoggedWork, start: LoggedWork
    ) -> Iterator[WeighedFinding]:
        from glasslog.claims.disputes.finding_weighing import WeighedFinding  # most verdicts rest on no finding

        for claim in self._limit_quoted(findings, work.author or self._author):
            finding = WeighedFinding(self._claims, claim, work)
            if finding.flags and finding.earlier.digest != work.digest:
                # A model that declares both of two overlapping datasets hides nothing.
                declares_both = work.is_dataset and finding.is_source_of(start)
                if declares_both or finding.earlier.digest in self._card_bases:
                    finding.weight = Weight.DECLARED
            yield finding

    def _limit_quoted[R: Replay | GradedFinding | Finding](
        self, results: Sequence[Claim[R]], author: str
    ) -> list[Claim[R]]:
        """Keep every result that can count, and each other author's first ones, of which accusations come first."""
        kept, quoted = list[Claim[R]](), Counter[str]()
        for result in sorted(results, key=lambda each: not _is_accusing(each.predicate)):
            if result.author != author and not self._claims.is_examiner(result):
                quoted[result.author] += 1
                if quoted[result.author] > QUOTED_MAX:
                    self._results.unread.add(result.index)
                    continue
            kept.append(result)
        return kept


def _is_accusing(result: Replay | GradedFinding | Finding) -> bool:
    if isinstance(result, Replay):
        return result.worst_outcome == "diverged"
    return result.outcome == "linked" or (isinstance(result, Finding) and result.outcome == "inconclusive")
