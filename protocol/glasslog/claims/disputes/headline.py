"""Decide a model's headline: whether the log points at it, speaks for it, or leaves its origin open (DS7).

Reports, ``model assess`` and the explorer (``claims/headline.ts``) show the result.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Literal, TypeAlias

from glasslog.claims.disputes.headline_points import (
    Point,
    PointList,
    ReplayedRun,
    is_explained,
    name_bases,
    name_work,
)
from glasslog.claims.disputes.replay_coverage import RecordedRun, find_shortfall, list_recorded_runs
from glasslog.claims.disputes.result_weighing import WeighedFinding, WeighedResults, Weight, weigh_results
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.lineage.declared_bases import LoggedWork
from glasslog.ledger.timestamps import DateOf
from glasslog.predicates.field_types import HEAD, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingSegment
from glasslog.text.sentences import say

Kind: TypeAlias = Literal["evidence", "diverged", "lead", "accounted", "gap", "common-base", "open", "declared", "none"]
POINTING: tuple[Kind, ...] = ("evidence", "diverged", "lead")


@dataclass(frozen=True, slots=True)
class Headline:
    """What the log shows about a model's origin.

    Attributes:
        kind: The conclusion. It is "none" if no test, replay or gap gives one.
        sentence: The conclusion in words; empty for "none".
        examiner: The author on whose result it rests, if it rests on one.
        is_disputed: Whether a test or replay has put the model's origin in question.
        points: The facts that support or limit it, by section.
        discounted: The log indices of the results that do not count, and so flag nothing.
    """

    kind: Kind
    sentence: str
    examiner: str | None
    is_disputed: bool
    points: tuple[Point, ...]
    discounted: tuple[int, ...]

    @property
    def covered(self) -> set[int]:
        """The log indices that the points cite or that do not count, which a summary need not repeat."""
        return {*self.discounted, *(index for point in self.points for index in point.indices)}

    def to_value(self) -> dict[str, object]:
        """Return the headline as JSON values, with the fields that it has in a report."""
        return {
            "kind": self.kind,
            "sentence": self.sentence,
            "examiner": self.examiner,
            "is_disputed": self.is_disputed,
            "points": [
                {"section": point.section, "sentence": point.sentence, "indices": list(point.indices)}
                for point in self.points
            ],
            "discounted": list(self.discounted),
        }


def decide_headline(claims: Claims, author: str, root: bytes, date: DateOf) -> Headline:
    """Return the headline of one author's claim on some weights."""
    own = claims.effective().everyone.by(author)
    entries = (entry for kind in (Model, Release, TrainingSegment) for entry in own.logged.of(kind, TENSORS, root))
    model = LoggedWork.of(root, next(entries, None))
    results, runs = weigh_results(claims, author, model), list_recorded_runs(own, root)
    replayed = _match_replays(own, root, results, runs)

    is_disputed = any(each.is_accusation for each in results.findings)
    is_disputed |= any(each.weighed.claim.predicate.worst_outcome == "diverged" for each in replayed)
    decision = _find_adverse(model, results) or _find_account(model, replayed)
    kind, sentence, examiner = decision or _leave_open(model, results.findings, runs, is_disputed=is_disputed)
    is_disputed |= kind in POINTING

    points = PointList(own, model, date)
    points.add_runs(runs, replayed, is_disputed=is_disputed)
    points.add_findings(results.findings)
    return Headline(kind, sentence, examiner, is_disputed, points.select(), tuple(sorted(results.discounted)))


_Decision: TypeAlias = tuple[Kind, str, str | None]


def _match_replays(own: Claims, root: bytes, results: WeighedResults, runs: Sequence[RecordedRun]) -> list[ReplayedRun]:
    """Pair the replays of the author's runs with those runs, and with what each lacks to account for the weights."""
    accusations = [
        each for each in results.findings if each.is_accusation and own.author not in (each.claim.author, *each.owners)
    ]
    by_head = {run.claim.digest(HEAD): run for run in runs}
    # An author can cite a base under any name, so a tested model keeps the name under which it was logged.
    tested = {each.reference.digest: each.reference for each in results.findings if each.reference.entry is not None}
    replayed = list[ReplayedRun]()
    for replay in results.replays:
        if (run := by_head.get(replay.run.digest(HEAD))) is not None:
            shortfall = find_shortfall(own, root, run, replay.claim, accusations)
            base = None if run.base is None else tested.get(run.base.digest, run.base)
            replayed.append(ReplayedRun(replay, replace(run, base=base), shortfall))
    return replayed


def _find_adverse(model: LoggedWork, results: WeighedResults) -> _Decision | None:
    """Return the strongest result that counts against the model. No successful replay outranks it."""
    counted = [each for each in results.findings if each.weight is Weight.COUNTS]
    counted.sort(key=lambda each: each.suspect.digest != model.digest)
    if evidence := [each for each in counted if each.grade == "evidence"]:
        return _point_at("evidence", model, evidence[0])
    for replay in results.replays:
        if replay.counts and replay.claim.predicate.worst_outcome == "diverged":
            examiner, run = replay.claim.author, name_work(LoggedWork.of(b"", replay.run))
            return "diverged", say("headline.diverged", model=name_work(model), examiner=examiner, run=run), examiner
    if leads := [each for each in counted if each.grade == "lead"]:
        return _point_at("lead", model, leads[0])
    return None


def _point_at(kind: Kind, model: LoggedWork, finding: WeighedFinding) -> _Decision:
    target, examiner = name_work(model), finding.claim.author
    if finding.suspect.digest != model.digest:
        target = say("headline.source", source=name_work(finding.suspect), model=target)
    sentence = say(f"headline.link.{kind}", target=target, examiner=examiner, reference=name_work(finding.reference))
    return kind, sentence, examiner


def _find_account(model: LoggedWork, replayed: Sequence[ReplayedRun]) -> _Decision | None:
    for each in replayed:
        if each.accounts and each.run.base is not None:
            examiner = each.weighed.claim.author
            names = {"model": name_work(model), "base": name_work(each.run.base)}
            return "accounted", say("headline.accounted", examiner=examiner, **names), examiner
    return None


def _leave_open(
    model: LoggedWork, findings: Sequence[WeighedFinding], runs: Sequence[RecordedRun], *, is_disputed: bool
) -> _Decision:
    """Return the headline of a model that no independent result decides."""
    name = name_work(model)
    if any(run.gaps or run.unlinked for run in runs):
        return "gap", say("headline.gap", model=name), None
    if (explained := next(filter(is_explained, findings), None)) is not None:
        names = {"reference": name_work(explained.reference), "base": name_bases(explained)}
        return "common-base", say("headline.common-base", model=name, **names), None
    if is_disputed:
        return "open", say("headline.open", model=name), None
    for each in findings:
        if each.is_own and each.weight is Weight.DECLARED and each.grade != "nothing":
            names = {"suspect": name_work(each.suspect), "reference": name_work(each.reference)}
            return "declared", say("headline.declared", examiner=each.claim.author, **names), each.claim.author
    return "none", "", None
