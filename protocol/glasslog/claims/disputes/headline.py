"""Decide a model's headline, which says what was measured about its origin, and on what that depends (DS7).

Reports, ``model assess`` and the explorer (``claims/headline.ts``) show the result.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Literal

from glasslog.claims.disputes.examiners import QUOTED, Weight
from glasslog.claims.disputes.finding_weighing import WeighedFinding
from glasslog.claims.disputes.headline_points import Point, PointList, ReplayedRun, is_claim, is_explained
from glasslog.claims.disputes.replay_coverage import RecordedRun, find_shortfall, list_recorded_runs
from glasslog.claims.disputes.replay_weighing import WeighedReplay
from glasslog.claims.disputes.result_sentences import (
    explain_weight,
    join_names,
    mark_former,
    name_pair,
    name_work,
    name_works,
)
from glasslog.claims.disputes.result_weighing import WeighedResults, find_model, weigh_for_headline
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.lineage.declared_bases import LoggedWork
from glasslog.claims.lineage.usage_terms import Trait, read_traits
from glasslog.claims.lineage.work_inputs import list_inputs
from glasslog.ledger.timestamps import DateOf
from glasslog.predicates.field_types import HEAD, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.text.quoting import truncate
from glasslog.text.sentences import say

type Kind = Literal["evidence", "diverged", "lead", "accounted", "gap", "common-base", "open", "declared", "none"]
POINTING: tuple[Kind, ...] = ("evidence", "diverged", "lead")


@dataclass(frozen=True, slots=True)
class Headline:
    """What the log shows about a model's origin.

    Attributes:
        kind: The conclusion. It is "none" if no test, replay or gap gives one.
        sentence: The conclusion in words; empty for "none".
        examiner: The author on whose result it rests, if it rests on one.
        is_disputed: Whether an accusation, a test or a replay has put the model's origin in question.
        points: The facts that support or limit it, by section.
        discounted: The log indices of the results that do not count, and so flag nothing.
    """

    kind: Kind
    sentence: str
    examiner: str | None
    is_disputed: bool
    points: tuple[Point, ...]
    discounted: tuple[int, ...]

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


def decide_headline(claims: Claims, author: str | None, root: bytes, date: DateOf) -> Headline:
    """Return the headline of one author's claim on some weights, or of a model that nobody claims."""
    model = find_model(claims, author, root)
    return write_headline(claims, model, weigh_for_headline(claims, model), date)


def write_headline(claims: Claims, model: LoggedWork, results: WeighedResults, date: DateOf) -> Headline:
    """Return the headline for the results of ``weigh_for_headline``."""
    own = claims.effective().everyone.by(model.author or "")
    runs, writer = list_recorded_runs(own, model.digest), _Writer(own, model, results)
    replayed = match_replays(own, model.digest, results, runs)
    kind, sentences, examiner = writer.state_adverse() or writer.state_undecided(runs, replayed)
    diverged = [each for each in results.replays if _questions(each)]
    is_disputed = kind in POINTING or bool(writer.disputes or diverged)
    if model.author is None and sentences:
        sentences.append(say("headline.unclaimed", model=name_work(model)))

    points = PointList(own, model, results, date)
    points.add_runs(runs, replayed, is_disputed=is_disputed)
    points.add_findings(writer.shown)
    discounted = tuple(sorted(results.discounted))
    return Headline(kind, " ".join(sentences), examiner, is_disputed, points.select(), discounted)


def match_replays(own: Claims, root: bytes, results: WeighedResults, runs: Sequence[RecordedRun]) -> list[ReplayedRun]:
    """Return the matching replays that count, of the author's runs. Those that account for the weights come first."""
    by_head = {run.claim.digest(HEAD): run for run in runs}
    # An author can cite a base under any name, so a tested model keeps the name under which it was logged.
    tested = {
        each.earlier.digest: each.earlier for each in results.findings if each.owner and each.weight not in QUOTED
    }
    replayed = list[ReplayedRun]()
    for replay in results.replays:
        run = by_head.get(replay.run.digest(HEAD))
        if run is not None and replay.matches and replay.weight is Weight.COUNTS:
            base = None if run.base is None else tested.get(run.base.digest, run.base)
            replayed.append(ReplayedRun(replay, replace(run, base=base), find_shortfall(own, root, run, replay)))
    return sorted(replayed, key=lambda each: each.shortfall is not None)


def list_shown_findings(model: LoggedWork, results: WeighedResults) -> list[WeighedFinding]:
    """Return the findings that readers show for a model, in log order."""
    return [finding for finding in results.findings if _is_shown(model, finding)]


def _is_shown(model: LoggedWork, finding: WeighedFinding) -> bool:
    """Leave out measurements, searches that found nothing, and what does not count against another's source."""
    if finding.outcome == "pending" or not (finding.reference.digest or finding.is_link or finding.test is None):
        return False
    if finding.work.author != model.author:
        return finding.is_adverse and finding.weight in (Weight.COUNTS, Weight.UNCITED)
    if finding.test is None:
        return True
    return finding.weight is not Weight.ITSELF and (finding.is_link or not finding.is_declared)


def list_opposed(results: WeighedResults, link: WeighedFinding) -> list[WeighedFinding]:
    """Return other examiners' results that count, and found no link by the same test of the same two works (DS4)."""
    pair = (link.test, link.earlier.digest, link.later.digest)
    return [
        each
        for each in results.findings
        if (each.test, each.earlier.digest, each.later.digest) == pair and each.claim.author != link.claim.author
        if each.outcome == "not-linked" and each.weight is Weight.COUNTS
    ]


def _questions(replay: WeighedReplay) -> bool:
    """Return whether a replay reports a divergence that may concern the model, whether or not it counts."""
    return replay.outcome == "diverged" and replay.weight is not Weight.ELSEWHERE


type _Decision = tuple[Kind, list[str], str | None]


class _Writer:
    """Words the headline. ``shown`` are the findings on the page, and ``disputes`` those that question the model."""

    def __init__(self, own: Claims, model: LoggedWork, results: WeighedResults) -> None:
        self._own, self._model, self._results = own, model, results
        self.shown = list_shown_findings(model, results)
        self.disputes = sorted(filter(self._is_dispute, self.shown), key=_rank_dispute)

    def _is_dispute(self, finding: WeighedFinding) -> bool:
        if finding.outcome == "not-linked" or (finding.key is not None and finding.later is not finding.work):
            return False
        if finding.claim.author == self._model.author and finding.later is not finding.work:
            return False  # accusing a younger work does not put one's own in question
        return finding.test is None or not (finding.is_declared or finding.weight is Weight.DECLARED)

    def state_adverse(self) -> _Decision | None:
        """State the strongest result that flags the model. No successful replay outranks it."""
        links = sorted((each for each in self.shown if each.flags), key=lambda each: each.work is not self._model)
        for finding in links:
            if finding.grade == "evidence":
                return "evidence", self._state_link(finding), finding.claim.author
        for replay in self._results.replays:
            if replay.flags:
                examiner, run = replay.claim.author, name_work(LoggedWork.of(b"", replay.run))
                model = name_work(self._results.former.get(replay.claim.index, self._model))
                sentences = [say("headline.diverged", model=model, examiner=examiner, run=run)]
                if opposed := list(dict.fromkeys(each.author for exact in replay.opposed for each in exact)):
                    sentences.append(say("headline.disagree.replay", names=join_names(opposed)))
                return "diverged", [*sentences, *mark_former(self._results, replay)], examiner
        return ("lead", self._state_link(links[0]), links[0].claim.author) if links else None

    def state_undecided(self, runs: Sequence[RecordedRun], replayed: Sequence[ReplayedRun]) -> _Decision:
        """State the gap, the dispute and the replay of a model that nothing flags. A replay ends no dispute."""
        reproduced = [self._state_replay(each) for each in replayed[:1]]
        if not self.disputes and replayed and replayed[0].shortfall is None:
            return "accounted", reproduced, replayed[0].weighed.claim.author
        disputed = self._state_finding(self.disputes[0]) if self.disputes else self._state_divergence()
        if any(run.gaps or run.unlinked for run in runs):
            return "gap", [say("headline.gap", model=name_work(self._model)), *disputed], None
        if disputed:
            is_common = bool(self.disputes) and is_explained(self.disputes[0])
            return "common-base" if is_common else "open", [*disputed, *reproduced], None
        # What remains are declared relations, and what this model's author found or suspects in other models.
        for finding in sorted(self.shown, key=_rank_dispute):
            if finding.weight is Weight.DECLARED and finding.is_link:
                return "declared", [say("headline.declared", **name_pair(finding))], finding.claim.author
            if finding.outcome != "not-linked" and (finding.test is None or not finding.is_declared):
                return "open", [*self._state_finding(finding), *reproduced], None
        return "none", [], None

    def _state_link(self, finding: WeighedFinding) -> list[str]:
        values, former = name_pair(finding), self._results.former.get(finding.claim.index)
        sentences = [say(f"headline.link.{finding.grade}", **values)]
        if finding.key is None and finding.weight is Weight.COUNTS:
            sentences.append(say("headline.link.first", **values))
        if finding.work.digest != (model := former or self._model).digest:
            sentences.append(say("headline.source", source=name_work(finding.work), model=name_work(model)))
        opposed = [each.claim.author for each in list_opposed(self._results, finding)]
        if opposed:
            sentences.append(say("headline.disagree.link", names=join_names(list(dict.fromkeys(opposed)))))
        return [*sentences, *mark_former(self._results, finding), *explain_weight(finding)]

    def _state_finding(self, finding: WeighedFinding) -> list[str]:
        values = name_pair(finding)
        if _is_examiners_link(finding):
            return self._state_link(finding)
        if is_explained(finding):
            sentences = [say("headline.common-base", base=name_works(finding.common_bases), **values)]
        elif finding.test is None and finding.is_source_of(finding.later):
            licence = self._find_licence(finding.earlier)
            sentences = [say("headline.objected.source", **values)]
            if licence is not None:
                key = "forbidden" if Trait.NO_DERIVATIVES in (read_traits(licence) or ()) else "licence"
                sentences.append(say(f"headline.objected.{key}", licence=truncate(licence)))
            is_owners = finding.claim.author == finding.owner
            sentences.append(say("headline.objected.owner" if is_owners else "headline.objected.other", **values))
        else:
            sentences = [say("headline.open", **values)]
        return [*sentences, *mark_former(self._results, finding)]

    def _find_licence(self, work: LoggedWork) -> str | None:
        own = self._own.by(work.author or "")
        entries = [work.entry, *own.of(Release, TENSORS, work.digest)[:1]]
        return next(filter(None, (getattr(each.predicate, "license", None) for each in entries if each)), None)

    def _state_divergence(self) -> list[str]:
        """State the first diverged replay, which does not count."""
        for replay in self._results.replays:
            if _questions(replay):
                run = name_work(LoggedWork.of(b"", replay.run))
                claimed = say("headline.diverged.claimed", author=replay.claim.author, run=run)
                return [claimed, *mark_former(self._results, replay), *explain_weight(replay)]
        return []

    def _state_replay(self, replayed: ReplayedRun) -> str:
        replay, run, shortfall = replayed
        values = {
            "examiner": replay.claim.author,
            "count": len(replay.list_heads("exact", "within-tolerance")),
            "segments": replay.total,
        }
        if shortfall is not None or run.base is None:
            return say("headline.reproduced", run=name_work(LoggedWork.of(b"", run.claim)), **values)
        names = {"model": name_work(self._model), "base": name_work(run.base), "data": name_works(run.datasets)}
        sentence = say("headline.accounted", **values, **names)
        inputs = list_inputs(run.claim.predicate)
        count = sum(1 for each in inputs if each.kind is Model and each.relation != "continued-from")
        return f"{sentence} {say('headline.other-models', count=count)}" if count else sentence


def _is_examiners_link(finding: WeighedFinding) -> bool:
    is_sound = finding.weight in (Weight.COUNTS, Weight.UNORDERED, Weight.UNCITED)
    return finding.is_link and is_sound and not is_claim(finding)


def _rank_dispute(finding: WeighedFinding) -> tuple[bool, bool, bool, bool]:
    """Put what an examiner measured before what anybody says."""
    is_link = _is_examiners_link(finding)
    is_evidence = is_link and finding.grade == "evidence"
    return not is_evidence, not is_link, not is_explained(finding), finding.weight is Weight.DECLARED
