"""Word what a verbose answer adds to a result: which work is older, and what would decide an open link (AN10)."""

from __future__ import annotations

from collections.abc import Iterator

from glasslog.claims.assessment.answer.rows import QUOTED_MAX, AnswerItem, make_item
from glasslog.claims.assessment.answer.shown_results import list_shown_findings
from glasslog.claims.assessment.answer.work_names import WorkNames, format_title
from glasslog.claims.disputes.examiners import QUOTED, Weight
from glasslog.claims.disputes.finding_weighing import WeighedFinding
from glasslog.claims.disputes.public_sources import name_copy
from glasslog.claims.disputes.replay_weighing import WeighedReplay
from glasslog.claims.disputes.result_sentences import describe_replay
from glasslog.claims.disputes.result_weighing import WeighedResults
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.typed_attestation import digest_of
from glasslog.claims.lineage.declared_bases import LoggedWork, find_work
from glasslog.claims.lineage.usage_terms import Trait, read_traits
from glasslog.ledger.timestamps import DateOf
from glasslog.predicates.examiner_results import FINGERPRINT_TEST, Finding
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.release import Release
from glasslog.text.quoting import truncate
from glasslog.text.sentences import say


def list_detailed_works(claims: Claims, model: LoggedWork, results: WeighedResults) -> Iterator[LoggedWork]:
    """Yield the works that the details may name, apart from the two sides of each finding."""
    for finding in list_shown_findings(model, results):
        yield from _list_excluded(claims, finding)
        if _may_be_decided(finding):
            yield from finding.explaining
            if finding.original is not None:
                yield finding.original


def describe_sampled(replay: WeighedReplay) -> AnswerItem:
    """Return how many segments a replay ran, and the first logged reason why it could not run others."""
    sentences = [describe_replay(replay)]
    reasons = [each.reason for each in replay.claim.predicate.sampled if each.reason]
    if replay.outcome == "unable" and reasons:
        sentences.append(say("answer.detail.unable", reason=truncate(reasons[0], QUOTED_MAX)))
    run = format_title(replay.run.predicate.name)
    return make_item([say("answer.training.in-run", run=run, told=" ".join(sentences))], [replay.claim.index])


class ResultDetails:
    """Words the details of the results about one model. A report shows them apart, so each names its works."""

    def __init__(self, claims: Claims, results: WeighedResults, names: WorkNames, date: DateOf) -> None:
        self._claims = claims
        self._results = results
        self._names = names
        self._date = date

    def describe(self, result: WeighedFinding | WeighedReplay) -> list[AnswerItem]:
        """Return the items that follow a result in its row."""
        if isinstance(result, WeighedReplay):
            return [describe_sampled(result), *self._identify_former(result)]

        items: list[AnswerItem] = []
        if result.outcome != "not-linked":
            items += self._describe_order(result)
        sentences = [
            *self._ask_for_test(result),
            *self._name_excluded(result),
            *self._describe_objection(result),
            *self._quote_limitations(result),
        ]
        items += [make_item([sentence], [result.claim.index]) for sentence in sentences]
        return [*items, *self._identify_former(result)]

    def _describe_order(self, finding: WeighedFinding) -> list[AnswerItem]:
        """Date both works and, if their order decides nothing, say what would."""
        logged = [(entry, work) for work in (finding.earlier, finding.later) if (entry := finding.find_first(work))]
        if len(logged) < 2:
            return []
        logged.sort(key=lambda pair: pair[0].index)
        first, earlier = logged[0]
        second, later = logged[1]
        values = {
            "first": self._names.name(earlier),
            "second": self._names.name(later),
            "date": str(self._date(first.index, first.time)),
        }
        order = say("answer.detail.order", later=self._date(second.index, second.time), **values)
        items = [make_item([order], [first.index, second.index])]
        if finding.key is None and _may_be_decided(finding):
            items += [make_item([each], [finding.claim.index]) for each in self._ask_for_date(finding, values)]
        return items

    def _ask_for_date(self, finding: WeighedFinding, values: dict[str, str]) -> list[str]:
        common = {base.digest for base in finding.common_bases}
        bases = [base for base in finding.explaining if base.digest not in common]
        on_hub = [base for base in bases if base.hub is not None]
        if on_hub:
            return [say("answer.detail.ask.hub", base=self._names.join(on_hub), **values)]
        if finding.weight is not Weight.UNORDERED:
            return []
        if finding.original is not None:
            return [say("answer.detail.original", base=self._names.name(finding.original), **values)]
        if bases:
            return [say("answer.detail.ask.source", base=self._names.join(bases), **values)]
        return [say("answer.detail.ask.run", **values)]

    def _ask_for_test(self, finding: WeighedFinding) -> list[str]:
        """Say which test would decide a link that the owner's release or a common public source may explain."""
        if not finding.is_link or finding.weight not in (Weight.UNORDERED, Weight.COMMON_BASE):
            return []
        sources = finding.unexamined
        base = self._names.join(sources)
        if sources and finding.key is not None:
            suspect = self._names.name(finding.later)
            return [say("answer.detail.ask.release", suspect=suspect, base=base, owner=finding.owner)]
        if finding.test == "overlap" and finding.weight is Weight.COMMON_BASE:
            names = self._names.join_distinct(truncate(name_copy(source)) for source in sources)
            return [say("answer.detail.ask.public", base=base, names=names)]
        return []

    def _name_excluded(self, finding: WeighedFinding) -> list[str]:
        """Name the models that a fingerprint test left out, with their authors, because a party may have logged one."""
        names: list[str] = []
        for work in _list_excluded(self._claims, finding):
            name = self._names.name(work)
            if work.author is None:
                name = say("answer.detail.unlogged", name=name)
            names.append(name)
        if not names:
            return []
        return [say("answer.detail.excluded", names=self._names.join_distinct(names), **self._name_sides(finding))]

    def _describe_objection(self, finding: WeighedFinding) -> list[str]:
        """Give the licence of a declared source that an accusation is about. Declaring it is no permission (DS2)."""
        if finding.test is not None or finding.outcome == "not-linked" or not finding.is_source_of(finding.later):
            return []
        sentences = [say("answer.detail.source", **self._name_sides(finding))]
        licence = self._find_licence(finding.earlier)
        if licence is not None:
            is_forbidden = Trait.NO_DERIVATIVES in (read_traits(licence) or ())
            if is_forbidden:
                sentences.append(say("answer.detail.licence.forbids", licence=truncate(licence)))
            else:
                sentences.append(say("answer.detail.licence", licence=truncate(licence)))
        if finding.claim.author == finding.owner:
            sentences.append(say("answer.detail.objects", author=finding.owner))
        return [" ".join(sentences)]

    def _find_licence(self, work: LoggedWork) -> str | None:
        releases = self._claims.everyone.by(work.author or "").of(Release, TENSORS, work.digest)
        entries = filter(None, [work.entry, *releases[:1]])
        licences = (getattr(entry.predicate, "license", None) for entry in entries)
        return next(filter(None, licences), None)

    def _quote_limitations(self, finding: WeighedFinding) -> list[str]:
        predicate = finding.claim.predicate
        if not isinstance(predicate, Finding) or finding.outcome == "inconclusive":  # its item is that quotation
            return []
        text = truncate(predicate.limitations, QUOTED_MAX)
        return [say("answer.detail.limitations", author=finding.claim.author, text=text)]

    def _identify_former(self, result: WeighedFinding | WeighedReplay) -> list[AnswerItem]:
        former = self._results.former.get(result.claim.index)
        if former is None:
            return []
        name = format_title(former.name, former.version)
        sentence = say("answer.detail.former", name=name, digest=former.digest.hex()[:16])
        return [make_item([sentence], [result.claim.index])]

    def _name_sides(self, finding: WeighedFinding) -> dict[str, str]:
        return {"suspect": self._names.name(finding.later), "reference": self._names.name(finding.earlier)}


def _may_be_decided(finding: WeighedFinding) -> bool:
    """Return whether a finding leaves a question that a date or another test may answer."""
    is_counted_link = finding.is_link and finding.weight is Weight.COUNTS
    return finding.outcome != "not-linked" and not finding.is_declared and not is_counted_link


def _list_excluded(claims: Claims, finding: WeighedFinding) -> list[LoggedWork]:
    """Return the models whose matrices an examiner's fingerprint test left out."""
    if finding.test != FINGERPRINT_TEST or finding.outcome == "unable" or finding.weight in QUOTED:
        return []
    common = {base.digest: base.name for base in finding.common_bases}
    works: list[LoggedWork] = []
    for model in finding.claim.predicate.evidence:
        root = digest_of(model, TENSORS)
        if root is not None:
            works.append(find_work(claims.everyone, root, called=common.get(root, model.name)))
    return works
