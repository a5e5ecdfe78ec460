"""Word the facts below a model's headline: who logged first, what was measured, and what is unchecked.

The explorer's ``claims/headline-points.ts`` uses the same sentences (disputes.md, DS8).
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal, NamedTuple

from glasslog.claims.disputes.examiners import QUOTED, Weight
from glasslog.claims.disputes.finding_weighing import WeighedFinding
from glasslog.claims.disputes.public_sources import name_copy
from glasslog.claims.disputes.replay_coverage import RecordedRun, Shortfall, relies_on_conversion
from glasslog.claims.disputes.replay_weighing import WeighedReplay
from glasslog.claims.disputes.result_sentences import (
    describe_link,
    describe_replay,
    explain_weight,
    join_names,
    mark_former,
    name_pair,
    name_work,
    name_works,
)
from glasslog.claims.disputes.result_weighing import WeighedResults
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.lineage.declared_bases import LoggedWork, find_work
from glasslog.detection.finding_text import list_caveats
from glasslog.ledger.timestamps import DateOf
from glasslog.predicates.base import Predicate
from glasslog.predicates.examiner_results import FINGERPRINT_TEST, Finding
from glasslog.predicates.field_types import HEAD, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.training import Seam
from glasslog.text.quoting import truncate
from glasslog.text.sentences import say

type Section = Literal["order", "against", "for", "unchecked", "indecisive", "parties"]
SECTIONS: tuple[Section, ...] = ("order", "against", "for", "unchecked", "indecisive", "parties")
_POINTS_MAX = 4  # by one author in one section, so that no author can displace the points of another
_INDICES_MAX = 8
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
    """A matching replay that counts, of one of the author's runs, and what it lacks to account for the weights."""

    weighed: WeighedReplay
    run: RecordedRun
    shortfall: Shortfall | None


def is_explained(finding: WeighedFinding) -> bool:
    """Return whether an examiner's test left a resemblance that a common base would explain."""
    if finding.is_link:
        return finding.weight is Weight.COMMON_BASE
    is_compared = (finding.test, finding.outcome, finding.weight) == (FINGERPRINT_TEST, "inconclusive", Weight.COUNTS)
    return is_compared and not finding.is_declared and bool(finding.common_bases)


class PointList:
    """Collects the points about one model."""

    def __init__(self, own: Claims, model: LoggedWork, results: WeighedResults, date: DateOf) -> None:
        self._own, self._model, self._results, self._date = own, model, results, date
        self._points: dict[Section, dict[str, tuple[str, tuple[int, ...]]]] = {section: {} for section in SECTIONS}

    def select(self) -> tuple[Point, ...]:
        """Return each author's first points in each section, and count the others."""
        selected = list[Point]()
        for section, points in self._points.items():
            counts, left = Counter[str](), len(self._results.unread) if section == "parties" else 0
            for sentence, (author, indices) in points.items():
                counts[author] += 1
                if counts[author] <= _POINTS_MAX:
                    selected.append(Point(section, sentence, indices))
                else:
                    left += 1
            if left:
                selected.append(Point(section, say("model.more", count=left), ()))
        return tuple(selected)

    def _add(self, section: Section, sentences: Sequence[str], *indices: int, author: str = "") -> None:
        """Add a point. One that repeats another only adds its log indices, up to a limit."""
        sentence = " ".join(sentences)
        author, known = self._points[section].get(sentence, (author, ()))
        self._points[section][sentence] = author, tuple(dict.fromkeys((*known, *indices)))[:_INDICES_MAX]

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
        for each in replayed:
            self._add_matching(each)
        heads = {run.claim.digest(HEAD) for run in runs}
        of_own_runs = {each for each in self._results.replays if each.run.digest(HEAD) in heads}
        for replay in sorted(self._results.replays, key=lambda each: each.outcome != "diverged"):
            is_added = replay.matches and replay.weight is Weight.COUNTS
            if replay.outcome == "diverged" or (replay in of_own_runs and not is_added):
                self._add_replay(replay, is_own=replay in of_own_runs)
        if is_disputed and self._model.author and all(each.weight is not Weight.COUNTS for each in of_own_runs):
            self._add("unchecked", [say("headline.no-replay" if runs else "headline.no-run")])

    def _add_breaks(self, run: RecordedRun) -> None:
        name = name_work(LoggedWork.of(b"", run.claim))
        if (unlinked := run.unlinked) is not None:
            sentence = say("headline.break.segment", run=name, number=unlinked.predicate.number)
            self._add("unchecked", [sentence], unlinked.index)
        if gaps := run.gaps:
            # The largest change is shown, so that small ones cannot hide it.
            segment, seam = max(gaps, key=lambda gap: count_changed(gap[1]))
            others = [say("headline.break.others", count=len(gaps) - 1)] if len(gaps) > 1 else []
            sentences = [*self._describe_gap(name, seam), *others, say("headline.break.meaning")]
            self._add("unchecked", sentences, segment.index)

    def _describe_gap(self, run: str, seam: Seam) -> list[str]:
        if seam.lost:
            sentences = [say("headline.break.lost", run=run, step=seam.step, count=seam.lost)]
        else:  # the recorder also declares a gap if it fails to hash the weights
            cause = "changed" if count_changed(seam) else "unknown"
            sentences = [say(f"headline.break.{cause}", run=run, step=seam.step)]
        model = self._model.entry and self._model.entry.predicate
        if (changed := count_changed(seam)) and isinstance(model, Model) and model.tensors:
            sentences.append(say("headline.break.tensors", count=changed, total=model.tensors))
        if seam.reason:
            sentences.append(say("headline.break.reason", reason=truncate(seam.reason, _QUOTED_MAX)))
        return sentences

    def _add_matching(self, replayed: ReplayedRun) -> None:
        replay, run, shortfall = replayed
        sentences = [describe_replay(replay)]
        if run.base is not None:
            sentences.append(say("headline.replay.start", base=name_work(run.base)))
        if (count := len(replay.list_heads("exact", "within-tolerance"))) < replay.total:
            sentences.append(say("headline.replay.chance", count=count, segments=replay.total))
        sentences.append(say("headline.replay.accounts" if shortfall is None else f"headline.shortfall.{shortfall}"))
        self._add("for", sentences, replay.claim.index, author=replay.claim.author)
        if shortfall is None and relies_on_conversion(self._model.digest, run):
            self._add("unchecked", [say("headline.replay.conversion", author=self._own.author)])

    def _add_replay(self, replay: WeighedReplay, *, is_own: bool) -> None:
        """Add a replay that diverged, could not run or does not count."""
        claim, run, sentence = replay.claim, replay.run, describe_replay(replay)
        if not is_own:
            sentence = say("model.checked.run", name=truncate(run.predicate.name), author=run.author, sentence=sentence)
        reasons = [each.reason for each in claim.predicate.sampled if each.reason and replay.outcome == "unable"]
        sentences = [
            sentence,
            *(say("headline.break.reason", reason=truncate(each, _QUOTED_MAX)) for each in reasons[:1]),
        ]
        sentences += (*mark_former(self._results, replay), *explain_weight(replay))
        self._add(_choose_section(replay), sentences, claim.index, author=claim.author)

    # --- findings ---

    def add_findings(self, findings: Sequence[WeighedFinding]) -> None:
        """Add the examiners' results, strongest first, and then what others claim."""
        for finding in sorted(findings, key=_rank):
            claim = finding.claim
            if finding.outcome != "not-linked":
                self._add_order(finding)
                self._add_deciding_test(finding)
            if is_explained(finding):
                sentence = say("headline.both-declare", base=name_works(finding.common_bases), **name_pair(finding))
                self._add("indecisive", [sentence])
            sentences = [*self._describe_finding(finding), *mark_former(self._results, finding)]
            sentences += explain_weight(finding) if finding.test is not None else []
            replacement = filter(None, [finding.replaced_by] if finding.weight is Weight.REPLACED else [])
            self._add(_choose_section(finding), sentences, claim.index, *replacement, author=claim.author)

    def _add_order(self, finding: WeighedFinding) -> None:
        """Say which work was logged first and, if only a date outside the log can decide, which date that is."""
        author, works = finding.claim.author, (finding.earlier, finding.later)
        logged = [(entry, work) for work in works if (entry := finding.find_first(work)) is not None]
        if len(logged) < 2:
            return
        (first, earlier), (second, later) = sorted(logged, key=lambda pair: pair[0].index)
        values = {"first": name_work(earlier), "second": name_work(later), "date": self._date_of(first)}
        sentence = say("headline.order", later=self._date_of(second), **values)
        self._add("order", [sentence], first.index, second.index, author=author)
        if finding.key is not None or finding.is_declared or (finding.is_link and finding.weight is Weight.COUNTS):
            return
        common = {base.digest for base in finding.common_bases}
        bases = [base for base in finding.explaining if base.digest not in common]
        if on_hub := [base for base in bases if base.hub is not None]:
            self._add("order", [say("headline.ask.hub", base=name_works(on_hub), **values)], author=author)
        elif finding.weight is Weight.UNORDERED and finding.original is not None:
            self._add("order", [say("headline.original", base=name_work(finding.original), **values)], author=author)
        elif finding.weight is Weight.UNORDERED:
            sentence = say("headline.ask.source" if bases else "headline.ask.run", base=name_works(bases), **values)
            self._add("order", [sentence], author=author)

    def _add_deciding_test(self, finding: WeighedFinding) -> None:
        """Say which test would decide a link that the owner's release or a common public source may explain."""
        if not finding.is_link or finding.weight not in (Weight.UNORDERED, Weight.COMMON_BASE):
            return
        sources = finding.unexamined
        author = finding.claim.author
        values = {"base": name_works(sources), **name_pair(finding)}
        if sources and finding.key is not None:
            self._add("order", [say("headline.ask.release", owner=finding.owner, **values)], author=author)
        elif finding.test == "overlap" and finding.weight is Weight.COMMON_BASE:
            names = join_names([truncate(name_copy(source)) for source in sources])
            self._add("order", [say("headline.ask.public", names=names, **values)], author=author)

    def _describe_finding(self, finding: WeighedFinding) -> list[str]:
        claim, values = finding.claim, name_pair(finding)
        if isinstance(claim.predicate, Finding):
            quotation = {"date": self._date_of(claim), "text": truncate(claim.predicate.limitations, _QUOTED_MAX)}
            return [say(f"headline.ungraded.{finding.outcome}", **values), say("headline.quotes", **quotation)]
        if not finding.is_link:
            outcome = finding.outcome if finding.outcome in ("not-linked", "unable") else "inconclusive"
            return [say(f"headline.result.{outcome}", **values), *self._describe_excluded(finding)]
        if finding.weight in (*QUOTED, Weight.REPLACED, Weight.COMMON_BASE):
            return [say("headline.result.linked", **values), *list_caveats(claim.predicate.test)]
        return [*describe_link(self._own, finding), *self._describe_excluded(finding)]

    def _describe_excluded(self, finding: WeighedFinding) -> list[str]:
        """Name the models whose matrices an examiner's fingerprint test left out, with the authors who logged them."""
        if finding.test != FINGERPRINT_TEST or finding.outcome == "unable" or finding.weight in QUOTED:
            return []
        common = {base.digest: base.name for base in finding.common_bases}
        names = list[str]()
        for model in finding.claim.predicate.evidence:
            if (root := digest_of(model, TENSORS)) is not None:
                work = find_work(self._own, root, called=common.get(root, model.name))
                names.append(name_work(work) if work.author else say("headline.unlogged", name=name_work(work)))
        return [say("headline.excluded", names=join_names(names))] if names else []


def is_claim(result: WeighedFinding | WeighedReplay) -> bool:
    """An author's result about its own later work counts against that work. For the earlier one it is only a claim."""
    if result.weight in QUOTED:
        return True
    if isinstance(result, WeighedReplay):
        return False
    return result.later is not result.work and result.claim.author == result.later.author


def _rank(finding: WeighedFinding) -> tuple[bool, bool, bool, bool, bool]:
    is_expected = finding.weight is Weight.DECLARED or finding.outcome == "not-linked"
    return (
        is_claim(finding),
        not finding.flags,
        is_expected,
        finding.test is not None,
        finding.grade != "evidence",
    )


def _choose_section(result: WeighedFinding | WeighedReplay) -> Section:
    if is_claim(result):
        return "parties"
    if result.flags:
        return "against"
    if result.outcome == "not-linked":
        return "for"
    is_refusal = isinstance(result.claim.predicate, Finding) and result.outcome == "inconclusive"
    return "unchecked" if result.outcome == "unable" or is_refusal else "indecisive"


def count_changed(seam: Seam) -> int:
    """Return how many tensors changed in a gap; 0 if its reason does not say."""
    found = _CHANGED_TENSORS.match(seam.reason or "")
    return 0 if found is None else 1 + int((found[1] or "0").replace(",", ""))
