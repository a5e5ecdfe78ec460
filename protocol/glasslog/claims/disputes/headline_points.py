"""Word the facts below a model's headline: who logged first, what speaks against and for it, and what is unchecked.

The explorer's ``claims/headline-points.ts`` uses the same sentences (disputes.md, DS8).
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal, NamedTuple, TypeAlias

from glasslog.claims.disputes.replay_coverage import RecordedRun, Shortfall, count_reproduced, relies_on_conversion
from glasslog.claims.disputes.result_weighing import WeighedFinding, WeighedReplay, Weight
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.lineage.declared_bases import LoggedWork, list_attesting
from glasslog.detection.finding_text import NamedSide, list_caveats, name_with_author, summarize_link
from glasslog.detection.grading import grade_logged
from glasslog.ledger.timestamps import DateOf
from glasslog.predicates.base import Predicate
from glasslog.predicates.examiner_results import Finding
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.training import Seam
from glasslog.text.quoting import truncate
from glasslog.text.sentences import say

Section: TypeAlias = Literal["order", "against", "for", "unchecked", "indecisive", "parties"]
SECTIONS: tuple[Section, ...] = ("order", "against", "for", "unchecked", "indecisive", "parties")
_POINTS_MAX = 4  # in one section; the rest are counted
_NAMES_MAX = 8  # of excluded or common models in one sentence
_QUOTED_MAX = 300  # characters of an author's own words
# The recorder's reason names the first tensor that changed, and counts the others.
_CHANGED_TENSORS = re.compile(r"changed by something other than a recorded step: \S+(?: and ([0-9][0-9,]{0,10}) more)?")


@dataclass(frozen=True, slots=True)
class Point:
    """One fact in a section, with the log indices that support it."""

    section: Section
    sentence: str
    indices: tuple[int, ...]


class ReplayedRun(NamedTuple):
    """A replay of one of the author's runs, and what it lacks to account for the model's weights."""

    weighed: WeighedReplay
    run: RecordedRun
    shortfall: Shortfall | None

    @property
    def accounts(self) -> bool:
        """Whether it is independent and lacks nothing."""
        return self.weighed.counts and self.shortfall is None


def name_work(work: LoggedWork) -> str:
    """Return a work's logged name with its author."""
    return name_with_author(say("site.claims.quoted", name=work.name), work.author)


def name_bases(finding: WeighedFinding) -> str:
    """Return the names of the bases that both sides of a finding declare."""
    return _join([name_work(base) for base in finding.common_bases])


def _join(names: Sequence[str]) -> str:
    shown, left = ", ".join(names[:_NAMES_MAX]), len(names) - _NAMES_MAX
    return say("model.card.and", names=shown, count=left) if left > 0 else shown


def is_explained(finding: WeighedFinding) -> bool:
    """Return whether a fingerprint test left a resemblance that a common base would explain."""
    is_lead = finding.weight is Weight.COUNTS and finding.grade != "nothing"
    return finding.is_fingerprint and finding.is_accusation and bool(finding.common_bases) and not is_lead


class PointList:
    """Collects the points about one model. Runs come first, so that no number of findings can displace them."""

    def __init__(self, own: Claims, model: LoggedWork, date: DateOf) -> None:
        self._own, self._model, self._date = own, model, date
        self._points: dict[Section, dict[str, tuple[int, ...]]] = {section: {} for section in SECTIONS}

    def select(self) -> tuple[Point, ...]:
        """Return the first points of each section, and count the others."""
        selected = list[Point]()
        for section, points in self._points.items():
            selected += [Point(section, *point) for point in points.items()][:_POINTS_MAX]
            if len(points) > _POINTS_MAX:
                selected.append(Point(section, say("model.more", count=len(points) - _POINTS_MAX), ()))
        return tuple(selected)

    def _add(self, section: Section, sentences: Sequence[str], *indices: int) -> None:
        self._points[section].setdefault(" ".join(sentences), indices)

    def _date_of(self, entry: Claim[Predicate]) -> str:
        date = self._date(entry.index, entry.time)
        if date.is_bounded:
            return date.moment
        return say("site.date.operator" if date.is_operators else "site.date.claimed", day=date.moment)

    # --- training runs ---

    def add_runs(self, runs: Sequence[RecordedRun], replayed: Sequence[ReplayedRun], *, is_disputed: bool) -> None:
        """Add the breaks in the chain of custody, and the replays."""
        for run in runs:
            self._add_breaks(run)
        for each in sorted(replayed, key=lambda each: not each.accounts):
            self._add_replay(each)
        if is_disputed and not any(each.weighed.counts for each in replayed):
            self._add("unchecked", [say("headline.no-replay" if runs else "headline.no-run")])

    def _add_breaks(self, run: RecordedRun) -> None:
        name = name_work(LoggedWork.of(b"", run.claim))
        if (unlinked := run.unlinked) is not None:
            sentence = say("headline.break.segment", run=name, number=unlinked.predicate.number)
            self._add("unchecked", [sentence], unlinked.index)
        if gaps := run.gaps:
            # The largest change is shown, so that small ones cannot hide it.
            segment, seam = max(gaps, key=lambda gap: _count_changed(gap[1]))
            others = [say("headline.break.others", count=len(gaps) - 1)] if len(gaps) > 1 else []
            sentences = [*self._describe_gap(name, seam), *others, say("headline.break.meaning")]
            self._add("unchecked", sentences, segment.index)

    def _describe_gap(self, run: str, seam: Seam) -> list[str]:
        if seam.lost:
            sentences = [say("headline.break.lost", run=run, step=seam.step, count=seam.lost)]
        else:  # the recorder also declares a gap if it fails to hash the weights
            cause = "changed" if _count_changed(seam) else "unknown"
            sentences = [say(f"headline.break.{cause}", run=run, step=seam.step)]
        model = self._model.entry and self._model.entry.predicate
        if (changed := _count_changed(seam)) and isinstance(model, Model) and model.tensors:
            sentences.append(say("headline.break.tensors", count=changed, total=model.tensors))
        if seam.reason:
            sentences.append(say("headline.break.reason", reason=truncate(seam.reason, _QUOTED_MAX)))
        return sentences

    def _add_replay(self, replayed: ReplayedRun) -> None:
        claim, run = replayed.weighed.claim, replayed.run
        replay, outcome = claim.predicate, claim.predicate.worst_outcome
        eligible = replay.eligible or replay.segments
        sentences = [say(f"model.replay.{outcome}", author=claim.author, count=len(replay.sampled), segments=eligible)]
        if outcome == "unable":
            reasons = [each.reason for each in replay.sampled if each.reason]
            sentences += [say("headline.break.reason", reason=truncate(each, _QUOTED_MAX)) for each in reasons[:1]]
        elif run.base is not None:
            sentences.append(say("headline.replay.start", base=name_work(run.base)))
        if not replayed.weighed.counts:
            self._add("parties", sentences, claim.index)
        elif outcome in ("diverged", "unable"):
            self._add("against" if outcome == "diverged" else "unchecked", sentences, claim.index)
        elif replayed.shortfall is not None:
            if (count := count_reproduced(run, replay)) < eligible:
                sentences.append(say("headline.replay.chance", count=count, segments=eligible))
            self._add("for", [*sentences, say(f"headline.shortfall.{replayed.shortfall}")], claim.index)
        else:
            self._add("for", [*sentences, say("headline.replay.accounts")], claim.index)
            if relies_on_conversion(self._model.digest, run):
                self._add("unchecked", [say("headline.replay.conversion", author=self._own.author)])

    # --- findings ---

    def add_findings(self, findings: Sequence[WeighedFinding]) -> None:
        """Add the links that count, strongest first, and then the other results about the author's own work."""
        links = [each for each in findings if each.weight is Weight.COUNTS and each.grade != "nothing"]
        linked = {each.reference.digest for each in links}
        for finding in sorted(links, key=lambda each: each.grade != "evidence"):
            self._add_order(finding)
            self._add("against", self._describe_finding(finding), finding.claim.index)
        others = [each for each in findings if each.weight is not Weight.COUNTS or each.grade == "nothing"]
        for finding in sorted(others, key=lambda each: (each.weight is Weight.PARTY, each.test is not None)):
            if (section := _choose_section(finding)) is None:
                continue
            if finding.claim.predicate.outcome != "not-linked":
                self._add_order(finding)
            if is_explained(finding) and finding.reference.digest not in linked:
                self._add("indecisive", [say("headline.both-declare", base=name_bases(finding), **_name_pair(finding))])
            replacement = [] if finding.replaced_by is None else [finding.replaced_by]
            self._add(section, self._describe_finding(finding), finding.claim.index, *replacement)

    def _add_order(self, finding: WeighedFinding) -> None:
        logged = [(work.entry, work) for work in (finding.suspect, finding.reference) if work.entry is not None]
        if len(logged) < 2:
            return
        (first, earlier), (second, later) = sorted(logged, key=lambda pair: pair[0].index)
        dates = {"date": self._date_of(first), "later": self._date_of(second)}
        sentence = say("headline.order", first=name_work(earlier), second=name_work(later), **dates)
        self._add("order", [sentence], first.index, second.index)

    def _describe_finding(self, finding: WeighedFinding) -> list[str]:
        claim, test = finding.claim, finding.test
        values = {"author": claim.author, **_name_pair(finding)}
        if isinstance(claim.predicate, Finding):
            quotation = {"date": self._date_of(claim), "text": truncate(claim.predicate.limitations, _QUOTED_MAX)}
            return [say(f"headline.ungraded.{claim.predicate.outcome}", **values), say("headline.quotes", **quotation)]
        assert test is not None, "a graded finding has a description"
        values["test"] = say(f"finding.test.{test.test}")
        if not test.links:
            outcome = test.outcome if test.outcome in ("not-linked", "unable") else "inconclusive"
            return [say(f"headline.result.{outcome}", **values), *self._describe_excluded(finding)]
        if finding.weight is Weight.COUNTS:
            supported = grade_logged(claim.predicate, self._own.labels, claim.index)
            sides = (NamedSide(work.name, work.author) for work in (finding.suspect, finding.reference))
            link = summarize_link(claim.predicate, claim.author, supported, *sides)
            figure = [say("finding.figure", figure=link.figure)] if link.figure else []
            return [link.headline, *figure, *link.caveats, *self._describe_excluded(finding)]
        reason = say(f"headline.discounted.{finding.weight.value}")
        return [say("headline.result.linked", **values), reason, *list_caveats(test.test)]

    def _describe_excluded(self, finding: WeighedFinding) -> list[str]:
        """Name the models whose matrices a fingerprint test left out, with the authors who logged them."""
        if not finding.is_fingerprint:
            return []
        common = {base.digest: base for base in finding.common_bases}
        names = list[str]()
        for model in finding.claim.predicate.evidence:
            if (root := digest_of(model, TENSORS)) is not None:
                first = next(iter(list_attesting(self._own, root, finding.claim.index)), None)
                name = name_work(LoggedWork.of(root, first, common[root].name if root in common else model.name))
                names.append(say("headline.unlogged", name=name) if first is None else name)
        return [say("headline.excluded", names=_join(names))] if names else []


def _choose_section(finding: WeighedFinding) -> Section | None:
    """Return the section of a finding that is no link against the model; None if it is not shown."""
    outcome, weight = finding.claim.predicate.outcome, finding.weight
    if not finding.is_own or not finding.has_reference or outcome == "pending" or weight is Weight.ITSELF:
        return None
    if weight is Weight.DECLARED:
        return None if finding.grade == "nothing" else "indecisive"
    if weight is Weight.PARTY:
        return "parties"
    if outcome == "not-linked":
        return "for"
    is_unexamined = outcome == "unable" or (finding.test is None and outcome == "inconclusive")
    return "unchecked" if is_unexamined else "indecisive"


def _name_pair(finding: WeighedFinding) -> dict[str, str]:
    return {"suspect": name_work(finding.suspect), "reference": name_work(finding.reference)}


def _count_changed(seam: Seam) -> int:
    """Return how many tensors changed in a gap; 0 if its reason does not say."""
    found = _CHANGED_TENSORS.match(seam.reason or "")
    return 0 if found is None else 1 + int((found[1] or "0").replace(",", ""))
