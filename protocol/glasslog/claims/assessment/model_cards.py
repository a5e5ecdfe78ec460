"""Summarise one author's claim on a model as four cards, and list the notices above them (Q16, Q17).

The explorer's ``claims/cards.ts``, ``claims/status.ts`` and ``claims/objection-text.ts`` say the same, and
tests/explorer compares them.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import groupby, islice
from typing import Literal, cast

from glasslog.claims.assessment.model_checks import (
    Dependent,
    describe_check,
    find_dependent,
    is_preregistered,
    list_results,
)
from glasslog.claims.assessment.source_names import (
    Source,
    describe_named,
    find_dataset,
    list_names,
    list_own_runs,
    name_or_digest,
    name_source,
)
from glasslog.claims.assessment.training_summary import NAMES_SHOWN, Training, describe_categories, list_distinct
from glasslog.claims.disputes.examiners import Weight
from glasslog.claims.disputes.finding_descriptions import Examination
from glasslog.claims.disputes.replay_weighing import WeighedReplay
from glasslog.claims.disputes.result_sentences import describe_link, describe_replay, mark_former
from glasslog.claims.disputes.result_weighing import WeighedResults
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.examiner_checks import is_statement
from glasslog.claims.index.logged_releases import find_version, pair_release
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.index.weights_attribution import find_cited
from glasslog.claims.index.withdrawals import index_withdrawals, stands
from glasslog.claims.lineage.lineage import Lineage, NamedSource
from glasslog.claims.lineage.lineage_parts import PartKind
from glasslog.claims.lineage.prohibitions import Breach, list_prohibited_uses
from glasslog.claims.lineage.usage_terms import Terms
from glasslog.claims.lineage.work_inputs import TEACHER_RELATIONS
from glasslog.claims.verdict.objections import Code, Level, Objection
from glasslog.claims.verdict.release_status import ReleaseStatus, release_status
from glasslog.detection.finding_text import name_resource
from glasslog.predicates.base import Predicate
from glasslog.predicates.evaluation import Evaluation
from glasslog.predicates.examiner_results import AuditReport, Finding, Replay
from glasslog.predicates.field_types import HEAD, RECORDS, TENSORS
from glasslog.predicates.pin import HUB_PREFIX, Pin, is_on_hub
from glasslog.predicates.publishers import Admission
from glasslog.predicates.release import ContentSummary, Release
from glasslog.predicates.training import TrainingSegment
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.text.quoting import add_version, truncate
from glasslog.text.sentences import say

type Tone = Literal["plain", "stated", "checked", "flagged", "missing"]
type _Found = Iterator[tuple[str, str, tuple[int, ...]]]  # notices: kind, sentence and log indices

_NAMED = 2  # names on a card; the rest are counted
_NOTICES_MAX = 4  # of one kind
_FLAGS = (
    "contested",
    "withdrawn",
    "version-conflict",
    "source-withdrawn",
    "unreadable-withdrawal",
    "key",
    "suspended",
    "evidence",
    "lead",
    "diverged",
    "prohibited",
    "contaminated",
)
_NON_COMMERCIAL = re.compile(r"CC-BY-NC(-SA|-ND)?-[\d.]+")


@dataclass(frozen=True, slots=True)
class Card:
    """One value that answers a question, with short sentences of ``detail`` and the supporting log indices.

    ``key`` is data, rights, result or checked. ``tag`` says whose word the value is, and is empty for a gap.
    """

    key: str
    title: str
    value: str
    detail: tuple[str, ...]
    tag: str
    tone: Tone
    indices: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class Notice:
    """Something that the log has against a claim. ``kind`` is one of those in Q17."""

    kind: str
    title: str
    sentence: str
    indices: tuple[int, ...]


def list_cards(
    claims: Claims,
    lineage: Lineage,
    terms: Mapping[bytes, Terms],
    examinations: Sequence[Examination],
    results: WeighedResults,
    training: Training,
) -> tuple[Card, ...]:
    """Return the cards on training data, the right to that data, the test result and others' checks (Q16)."""
    stated = claims.logged.about(TENSORS, lineage.root)
    dependent = find_dependent(claims.logged, lineage, stated, examinations)
    return (
        _summarize_data(claims.effective(), lineage, training),
        _summarize_rights(lineage, terms, training),
        _summarize_result(claims.effective(), lineage, stated, dependent),
        _summarize_checks(claims.logged, lineage, examinations, dependent, results),
    )


def _card(key: str, value: str, detail: Iterable[str], indices: Iterable[int], tone: Tone, flag: str = "") -> Card:
    tag = say("model.card.stated" if tone == "stated" else "model.card.second")
    tag = say(f"site.status.{flag}") if flag else "" if tone == "missing" else tag
    return Card(
        key, say(f"model.card.{key}"), value, tuple(dict.fromkeys(detail)), tag, tone, tuple(sorted({*indices}))
    )


def _join(names: Iterable[str], most: int = _NAMED) -> str:
    return list_names(list(dict.fromkeys(names)), most)


def _list_sources(lineage: Lineage) -> list[Source]:
    return [*lineage.edges, *lineage.named]


def list_data(lineage: Lineage, training: Training) -> tuple[list[Source], list[Source]]:
    """Return the references to training data: of all stages in order, and of the other runs that the lineage cites.

    If the model's own runs state no data, all data is of the second kind, so that it cannot pass for complete.
    """
    runs, cited = list_own_runs(lineage), {(node.digest, view.author) for node, view in lineage.cited}
    contents = lineage.list_contents()
    data = [source for source in _list_sources(lineage) if source.key == "trained-on" and source.target in contents]
    own = [source for source in data if source.target in runs]
    earlier = [source for source in data if source.target not in runs and (source.target, source.author) in cited]
    if not own:
        return [], earlier
    return list_distinct([*training.data, *own]), [source for source in earlier if not training.includes(source)]


def list_bases(lineage: Lineage) -> list[Source]:
    """Return the base models that the model declares, or else those that its runs declare."""
    runs = list_own_runs(lineage)
    sources = [
        source
        for source in _list_sources(lineage)
        if source.key not in ("trained-on", "trained-by", "has-part", *TEACHER_RELATIONS)
        and (isinstance(source, NamedSource) or lineage.nodes[source.source].kind is not PartKind.RUN)
    ]
    declared = [source for source in sources if source.target == lineage.root]
    return declared or [source for source in sources if source.target in runs]


def _list_teachers(lineage: Lineage) -> list[Source]:
    """Return the teachers that the model's own runs declare."""
    runs = list_own_runs(lineage)
    return [source for source in _list_sources(lineage) if source.key == "has-teacher" and source.target in runs]


def _summarize_data(claims: Claims, lineage: Lineage, training: Training) -> Card:
    own, earlier = list_data(lineage, training)
    bases = [*list_bases(lineage)[:_NAMED], *_list_teachers(lineage)[:_NAMED]]
    detail = [say("model.card.data.base", origin=_describe_base(lineage, base)) for base in bases]
    names = dict.fromkeys(name_source(lineage, source) for source in own)
    if others := [name for source in earlier if (name := name_source(lineage, source)) not in names]:
        detail.append(say("model.card.data.earlier", names=_join(others)))
    indices = [source.index for source in (*own, *bases)]
    if own:
        if (raw := training.list_raw_sources(own)) and raw != own:
            raw_names = _join((name_source(lineage, source) for source in raw), NAMES_SHOWN)
            detail.insert(0, say("model.card.data.sources", names=raw_names))
        only = find_dataset(own[0]) if len(own) == 1 else None
        if only is not None and only.predicate.records is not None:
            detail.insert(0, say("model.card.data.records", count=f"{only.predicate.records:,}"))
        return _card("data", _join(names), detail, indices, "stated")
    for summary in claims.by(lineage.publisher or "").of(ContentSummary, TENSORS, lineage.root)[-1:]:
        named = [
            name
            for source in summary.predicate.sources
            for name in [*map(name_resource, source.datasets)] or [say(f"model.source.{source.category}")]
        ]
        if named:
            return _card(
                "data", _join(named), [say("model.card.data.summary"), *detail], [*indices, summary.index], "stated"
            )
    return _card("data", say("model.card.unstated"), detail, indices, "missing")


def _describe_base(lineage: Lineage, base: Source) -> str:
    if isinstance(base, NamedSource):
        return describe_named(base)
    return say(f"model.origin.{'base' if base.key == 'continued-from' else base.key}", name=name_source(lineage, base))


def find_right(source: Source, terms: Mapping[bytes, Terms]) -> tuple[str | None, list[int]]:
    """Return a dataset's licence, or else the kind of right that is stated for it, and the log index of its grant."""
    dataset = find_dataset(source)
    if dataset is None or isinstance(source, NamedSource):
        return None, []
    if dataset.predicate.license is not None:
        return truncate(dataset.predicate.license), []
    if "licensed-private" in dataset.predicate.source_category:
        return say("model.source.licensed-private"), []
    granted = terms[source.source].grants if source.source in terms else ()
    grants = [grant.index for grant in granted if grant.author in (dataset.author, source.author)]
    if grants or dataset.predicate.rights:
        return say("model.card.rights.terms"), grants[:1]
    return None, []


def _summarize_rights(lineage: Lineage, terms: Mapping[bytes, Terms], training: Training) -> Card:
    """Report the licences of all stages' data and of the datasets that it is derived from, never the model's own."""
    data, earlier = list_data(lineage, training)
    own = training.add_sources(data)
    values, detail, indices = list[str | None](), list[str](), list[int]()
    for source in own:
        dataset, name = find_dataset(source), name_source(lineage, source)
        if dataset is None:
            values.append(None)
            detail.append(say("model.card.data.undescribed", name=name))
            continue
        licence, categories = dataset.predicate.license, dict.fromkeys(dataset.predicate.source_category)
        right, grants = find_right(source, terms)
        values.append(right)
        indices += [*grants, dataset.index]
        if categories:
            phrase = ", ".join(say(f"model.source.{category}") for category in categories)
            detail.append(say("model.right.source", name=name, author=dataset.author, sources=phrase))
        else:
            stated = {"name": name, "author": dataset.author, "licence": truncate(licence or "")}
            detail.append(say("model.right.unstated" if licence is None else "model.right.licence", **stated))
    inherited = [dataset for dataset in map(find_dataset, earlier) if dataset is not None]
    licences = [truncate(dataset.predicate.license) for dataset in inherited if dataset.predicate.license]
    if len(own) > _NAMED:
        undescribed = [sentence for source, sentence in zip(own, detail, strict=True) if find_dataset(source) is None]
        detail = [*describe_categories(own), *undescribed[:1]]
    if others := [licence for licence in licences if licence not in values]:
        detail.append(say("model.card.data.earlier", names=_join(others)))
    limited = [each for each in (*values, *licences) if each and _NON_COMMERCIAL.fullmatch(each)]
    detail += [say("model.card.rights.non-commercial", licence=licence) for licence in limited[:1]]
    if not any(values):
        return _card("rights", say("model.card.unstated"), detail, indices, "missing")
    return _card("rights", _join(value or say("model.claims.unstated") for value in values), detail, indices, "stated")


def _summarize_result(
    claims: Claims, lineage: Lineage, stated: Sequence[Claim[Predicate]], dependent: Dependent
) -> Card:
    ranked = list_results(claims, lineage.publisher or "", stated)
    results = [result for result in ranked if stands(claims, result)]
    gone = [say("model.card.result.withdrawn", count=len(ranked) - len(results))] if len(results) < len(ranked) else []
    if not results:
        return _card("result", say("model.card.unstated"), gone, (), "missing")
    claim, result = results[0], results[0].predicate
    detail = [say("model.card.result.on", data=name_or_digest(result.dataset), author=claim.author)]
    if result.passed is not None and result.threshold is not None:
        detail.append(say(f"model.card.result.{'met' if result.passed else 'missed'}", threshold=result.threshold))
        detail += [say("model.card.result.fixed")] if is_preregistered(claims, claim, result) else []
    detail += [say("model.card.result.others", count=len(results) - 1)] if len(results) > 1 else []
    value, detail = _format_result(result), [*detail, *gone]
    if claim in _list_contaminated(claims, lineage):
        return _card("result", value, detail, [claim.index], "flagged", "contaminated")
    if _is_trained_on(lineage, result):  # a third party's result cannot flag the model (Q6)
        detail[0] = _describe_contamination(claim.author, result)
    tone: Tone = "stated" if dependent.includes(claim) else "plain" if _is_trained_on(lineage, result) else "checked"
    return _card("result", value, detail, [claim.index], tone)


def _format_result(result: Evaluation) -> str:
    return say("model.card.result.value", metric=truncate(result.metric), value=result.value)


def _describe_contamination(author: str, result: Evaluation) -> str:
    values = {"metric": truncate(result.metric), "data": name_or_digest(result.dataset)}
    return say("model.quality.contaminated", author=author, **values)


def _is_trained_on(lineage: Lineage, result: Evaluation) -> bool:
    """Return whether a result was measured on a dataset that the lineage cites, which fails `contamination`."""
    root, cited = digest_of(result.dataset, RECORDS), {(node.digest, view.author) for node, view in lineage.cited}
    contents = lineage.list_contents()
    edges = (edge for edge in lineage.edges if edge.source == root and edge.target in contents)
    return bool(lineage.runs) and any((edge.target, edge.author) in cited for edge in edges)


def _summarize_checks(
    claims: Claims,
    lineage: Lineage,
    examinations: Sequence[Examination],
    dependent: Dependent,
    results: WeighedResults,
) -> Card:
    """Show the independent check of the model itself that matters most, and count the others."""
    runs, found = list_own_runs(lineage), list[tuple[int, Card, bool, bool]]()
    counted, discounted = results.counted, results.discounted
    replays = {each.claim.index: each for each in results.replays if each.weight is Weight.COUNTS}
    checks: list[tuple[Claim[Predicate], bool]] = [
        (replay, head in runs) for head in lineage.runs for replay in claims.of(Replay, HEAD, head)
    ]
    checks += [
        (claim, True)
        for claim in claims.about(TENSORS, lineage.root)
        if isinstance(claim.predicate, Finding | AuditReport)
        or (isinstance(claim.predicate, Evaluation) and not dependent.includes(claim))
    ]
    for claim, is_own in checks:
        if stands(claims, claim) and not is_statement(claim):
            replay = replays.get(claim.index)
            is_replayed = replay is not None and replay.outcome != "unable"
            rank, card = _rank_replay(replay) if replay and is_replayed else _rank_check(claims, lineage, claim)
            if claim.index in discounted:
                rank, card = _rank_discounted(card)
            found.append((rank, card, is_own, dependent.includes(claim)))
    for test in examinations:
        is_flagged_reference = test.links and test.index in counted
        if (test.suspect.digest in lineage.nodes or is_flagged_reference) and not (
            test.is_tested_later or test.is_withdrawn
        ):
            rank, card = _rank_test(test)
            if test.index in discounted:
                rank, card = _rank_discounted(card)
            is_own = lineage.root in (test.suspect.digest, test.reference.digest)
            found.append((rank, card, is_own, dependent.includes(test)))
    ranked = sorted(
        ((rank, card) for rank, card, is_own, is_dependent in found if is_own and not is_dependent),
        key=lambda pair: (pair[0], pair[1].indices),
    )
    if ranked:
        card = ranked[0][1]
        others = [say("model.card.checked.others", count=len(ranked) - 1)] if len(ranked) > 1 else []
        return replace(card, detail=(*card.detail, *others))
    detail = [say("model.card.checked.own")] if any(is_own for _, _, is_own, _ in found) else []
    detail += [say("model.card.checked.sources")] if any(not is_dependent for *_, is_dependent in found) else []
    return _card("checked", say("model.card.checked.nobody"), detail, (), "missing")


def _rank_check(claims: Claims, lineage: Lineage, claim: Claim[Predicate]) -> tuple[int, Card]:
    """Return a check's card, and its rank: what speaks against the model comes first, and what decides nothing last."""
    at, author = [claim.index], claim.author
    match predicate := claim.predicate:
        case Evaluation() if _is_trained_on(lineage, predicate):
            return 8, _card(
                "checked", _format_result(predicate), [_describe_contamination(author, predicate)], at, "plain"
            )
        case Evaluation():
            detail = [say("model.card.result.on", data=name_or_digest(predicate.dataset), author=author)]
            return 4, _card("checked", _format_result(predicate), detail, at, "checked")
        case AuditReport():
            rank, value = 5, say("site.claims.kind.audit-report")
        case Finding():
            rank = 6
            value = say("model.card.checked.ungraded")
        case _:
            rank, value = 8, say("model.card.checked.undecided")
    return rank, _card("checked", value, [describe_check(claims, lineage, claim) or ""], at, "plain")


def _rank_replay(replay: WeighedReplay) -> tuple[int, Card]:
    """Like ``_rank_check``, for a replay that ran and counts."""
    at, sampled = [replay.claim.index], replay.list_heads("exact", "within-tolerance", "diverged", "unable")
    value = say("model.card.checked.replay", count=len(sampled), segments=replay.total)
    detail = [say(f"model.card.checked.{replay.outcome}", author=replay.claim.author)]
    if replay.flags:
        return 0, _card("checked", value, detail, at, "flagged", "diverged")
    return 3, _card("checked", value, detail, at, "checked")


def _rank_discounted(card: Card) -> tuple[int, Card]:
    """Rank last a result that does not count, such as a rival's, and do not present it as a flag or a confirmation."""
    return 9, _card("checked", say("model.card.checked.undecided"), card.detail, card.indices, "missing")


def _rank_test(test: Examination) -> tuple[int, Card]:
    """Like ``_rank_check``. The card does not describe a link, because its notice does, with the caveats (Z7)."""
    detail = [say("model.card.checked.test", test=test.test_name, author=test.author)]
    if test.links:
        card = _card("checked", say("model.card.checked.found"), detail, [test.index], "flagged", test.grade)
        return 1 if test.grade == "evidence" else 2, card
    if test.outcome == "not-linked":
        detail.append(say("model.card.checked.clears-nobody"))
        return 7, _card("checked", say("model.card.checked.not-linked"), detail, [test.index], "plain")
    return 8, _card("checked", say("model.card.checked.undecided"), detail, [test.index], "plain")


def list_notices(
    claims: Claims, lineage: Lineage, statuses: Sequence[ReleaseStatus], results: WeighedResults
) -> tuple[Notice, ...]:
    """Return the first flags of each kind on a claim."""
    return select_notices(list_flags(claims, lineage, statuses, results))


def select_notices(flags: Sequence[Notice]) -> tuple[Notice, ...]:
    """Return the first of these flags of each kind."""
    by_kind = groupby(flags, lambda flag: flag.kind)
    return tuple(notice for _, notices in by_kind for notice in islice(notices, _NOTICES_MAX))


def list_flags(
    claims: Claims, lineage: Lineage, statuses: Sequence[ReleaseStatus], results: WeighedResults
) -> list[Notice]:
    """Return all flags on a claim (Q17): a contest, objections to its releases, and adverse or contaminated results."""
    claims = claims.effective()
    if not statuses:  # the weights are known only from a segment, whose sources may still be withdrawn
        segments = claims.logged.by(lineage.publisher or "").of(TrainingSegment, TENSORS, lineage.root)
        statuses = [release_status(claims, segment) for segment in segments[:1]]
    objections = [objection for status in statuses for objection in status.objections]
    found: list[tuple[str, str, tuple[int, ...]]] = [
        *_list_contest(lineage),
        *(flag for objection in objections for flag in _flag(claims, objection)),
        *_flag_results(claims, results),
        *_flag_prohibited_uses(claims, lineage),
        *(
            ("contaminated", _describe_contamination(result.author, result.predicate), (result.index,))
            for result in _list_contaminated(claims, lineage)
        ),
    ]
    return _sort_flags(found)


def list_dataset_flags(claims: Claims, status: ReleaseStatus, results: WeighedResults) -> list[Notice]:
    """Return all flags on a dataset: the objections to its attestation, and adverse results."""
    objections = [flag for objection in status.objections for flag in _flag(claims, objection)]
    return _sort_flags([*objections, *_flag_results(claims, results)])


def _sort_flags(found: Sequence[tuple[str, str, tuple[int, ...]]]) -> list[Notice]:
    kinds: dict[str, dict[str, Notice]] = {kind: {} for kind in _FLAGS}
    for kind, sentence, indices in found:
        kinds[kind].setdefault(sentence, Notice(kind, say(f"site.status.{kind}"), sentence, indices))
    return [notice for notices in kinds.values() for notice in notices.values()]


def _flag_results(claims: Claims, results: WeighedResults) -> _Found:
    for finding in results.findings:
        if finding.flags:
            sentences = [*describe_link(claims, finding), *mark_former(results, finding)]
            yield finding.grade, " ".join(sentences), (finding.claim.index,)
    for replay in results.replays:
        if replay.flags:
            run, sentence = replay.run, " ".join([describe_replay(replay), *mark_former(results, replay)])
            sentence = say("model.checked.run", name=_name_work(run), author=run.author, sentence=sentence)
            yield "diverged", sentence, (replay.claim.index,)


def _flag_prohibited_uses(claims: Claims, lineage: Lineage) -> _Found:
    for use, terms, action, breach in list_prohibited_uses(claims.by(lineage.publisher or ""), lineage.root):
        if breach is Breach.BROKEN:
            attested = [work for author in use.source.candidates for work in author.attestations]
            values = {
                "author": use.by.author,
                "work": _name_work(use.by),
                "source": _name_work(attested[0]) if use.source.binds else f"{use.digest.hex()[:16]}…",
                "owner": terms.author,
                "action": action,
            }
            yield "prohibited", say("model.right.prohibited", **values), (use.by.index, terms.index)


def _flag(claims: Claims, objection: Objection) -> _Found:
    """Yield an objection's flag in the words of the explorer; nothing for a note or a test result."""
    code, about, indices = objection.code, objection.about, objection.indices
    if about is None or objection.level is Level.NOTE or code in (Code.EVIDENCE, Code.REPLAY_DIVERGED):
        return
    causes = [cause for cause in map(claims.logged.with_publishers.at, indices) if cause is not None]
    cause = causes[0] if causes else None
    if cause is not None and isinstance(cause.predicate, Withdrawal):
        yield code.value, _describe_withdrawal(claims, about, cast("Claim[Withdrawal]", cause)), indices
    elif (unreadable := claims.unreadable_at(indices[0]) if indices else None) is not None:
        yield code.value, say("site.objection.unreadable-withdrawal", author=unreadable.author), indices
    elif code is Code.VERSION_CONFLICT:
        version = cast("Release", about.predicate).version
        title = f"{_name_work(_find_work(claims, about))}@{truncate(version)}"
        yield code.value, say("site.objection.version-conflict", author=about.author, name=title), indices
    elif code is Code.SUSPENDED:
        yield code.value, say("site.objection.suspended", **_name_admission(causes[0])), indices
    else:
        yield "key", _describe_doubt(objection, about, causes), (about.index, *indices)


def _describe_withdrawal(claims: Claims, about: Claim[Predicate], withdrawal: Claim[Withdrawal]) -> str:
    """Describe a withdrawal, and say so if it names only a release and not the model itself."""
    if isinstance(about.predicate, Pin):
        since, reason = withdrawal.predicate.since, withdrawal.predicate.reason
        source = about.predicate.source
        name = truncate(source[len(HUB_PREFIX) :] if is_on_hub(source) else about.predicate.name)
        return say("site.pin.withdrawn", author=about.author, name=name, since=since, reason=reason)
    work = _find_work(claims, about)
    version = find_version(claims.logged.trusting([work.author]).by(work.author), work)
    version = about.predicate.version if isinstance(about.predicate, Release) else version
    is_of_release = isinstance(work.predicate, Release) or withdrawal.index not in index_withdrawals(claims, work)
    return say(
        "site.claims.withdrawn.release" if is_of_release else "site.claims.withdrawn",
        author=withdrawal.author,
        name=add_version(_name_work(work), version),
        since=withdrawal.predicate.since,
        reason=withdrawal.predicate.reason,
    )


def _describe_doubt(objection: Objection, about: Claim[Predicate], causes: Sequence[Claim[Predicate]]) -> str:
    """Describe why a signature cannot be relied on (VD3). A report knows a publisher by the name that it signed as."""
    if objection.code is Code.DISOWNED:
        return say("site.publisher.disowned", author=about.author, index=objection.indices[0])
    if objection.code is Code.SOURCE_COMPROMISED:
        return say("site.objection.source-compromised", author=about.author, name=_name_work(about))
    if objection.code is Code.NAME_COMPROMISED:
        start = cast("Admission", causes[0].predicate).compromised_from
        return say("site.objection.name-compromised", start=start, index=about.index, **_name_admission(causes[0]))
    reporters = ", ".join(notice.author for notice in causes)
    if about.credit is not None:
        return say("site.objection.admission-compromised", name=about.credit.name, names=reporters)
    return say("site.objection.key-compromised", author=about.author, index=about.index, names=reporters)


def _name_admission(admission: Claim[Predicate]) -> dict[str, str]:
    return {"sponsor": admission.author, "name": admission.subjects[0].name}


def _find_work(claims: Claims, claim: Claim[Predicate]) -> Claim[Predicate]:
    """Return the model attestation of a release, and any other attestation as it is."""
    released = pair_release(claims, cast("Claim[Release]", claim)) if isinstance(claim.predicate, Release) else None
    return claim if released is None else released.model


def _name_work(work: Claim[Predicate]) -> str:
    return truncate(getattr(work.predicate, "name", None) or work.subjects[0].called)


def _list_contest(lineage: Lineage) -> _Found:
    if lineage.is_contested:
        names = ", ".join(claimant.author for claimant in lineage.claimants)
        sentence = f"{say('site.competing.by', names=names)} {say('model.claims.order')}"
        yield "contested", sentence, tuple(claimant.first.index for claimant in lineage.claimants)


def _list_contaminated(claims: Claims, lineage: Lineage) -> list[Claim[Evaluation]]:
    """Return the results on training data. Another author's result counts only if a release cites it (Q6)."""
    own = claims.by(lineage.publisher or "")
    results = {result.index: result for result in own.of(Evaluation, TENSORS, lineage.root)}
    for release in own.of(Release, TENSORS, lineage.root):
        cited = (find_cited(claims, release, Evaluation, reference) for reference in release.predicate.evaluations)
        results |= {result.index: result for result in cited if result and lineage.root in result.digests(TENSORS)}
    found = (results[index] for index in sorted(results))
    return [claim for claim in found if _is_trained_on(lineage, claim.predicate) and stands(claims, claim)]
