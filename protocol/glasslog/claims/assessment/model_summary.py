"""Answer a reader's questions about one model: identity, training data, licences, results and checks (Q12)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple, cast

from glasslog.audit.report import Report, Verdict
from glasslog.claims.assessment.lineage_pins import PinOfPart, list_lineage_pins
from glasslog.claims.assessment.source_names import (
    CITED,
    Source,
    find_dataset,
    find_pin,
    name_node,
    name_source,
)
from glasslog.claims.assessment.training_summary import Training
from glasslog.claims.disputes.examiners import Weight
from glasslog.claims.disputes.finding_descriptions import Examination
from glasslog.claims.disputes.replay_weighing import WeighedReplay
from glasslog.claims.disputes.result_sentences import describe_replay, describe_sample, explain_weight
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.examiner_checks import is_statement, list_findings
from glasslog.claims.index.logged_releases import find_version
from glasslog.claims.index.root_commitments import only_dates
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.index.weights_attribution import Basis, find_cited
from glasslog.claims.index.withdrawals import list_all_withdrawals, stands
from glasslog.claims.lineage.declared_bases import are_related
from glasslog.claims.lineage.lineage import Derivation, Lineage, NamedSource, Node, describe_unlinked_models
from glasslog.claims.lineage.lineage_parts import PartKind
from glasslog.claims.lineage.lineage_values import name_reference
from glasslog.claims.lineage.training_stages import list_concerning_weights
from glasslog.claims.lineage.usage_terms import list_terms
from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.evaluation import Evaluation, EvaluationBar
from glasslog.predicates.examiner_results import AuditReport, Finding, Replay
from glasslog.predicates.field_types import HEAD, STATEMENT, TENSORS, Resource
from glasslog.predicates.model import EXPORT, Model
from glasslog.predicates.pin import Pin, name_pin
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun
from glasslog.text.quoting import add_version, truncate
from glasslog.text.sentences import say

_LISTED = 4  # items listed in one answer; the rest are counted
_COVERED = 2  # runs whose weight commitments an answer describes
_WEIGHT = {"evidence": 0, "lead": 1, "nothing": 2}
_RELATIONS = {"continued-from": "base", "trained-on": "data"}  # a run's relations, as keys of the origin phrases


@dataclass(frozen=True, slots=True)
class Answer:
    """The answer to one question: a main sentence (``says``), further sentences, and the supporting log indices.

    ``is_answered`` is false if the log has no information on the question.
    """

    question: str
    says: str
    more: tuple[str, ...] = ()
    indices: tuple[int, ...] = ()
    is_answered: bool = True

    def to_value(self) -> dict[str, object]:
        """Return the answer as JSON for a report."""
        return {
            "question": self.question,
            "answered": self.is_answered,
            "answer": self.says,
            "more": list(self.more),
            "indices": list(self.indices),
        }


def answer_about(
    claims: Claims,
    report: Report,
    lineage: Lineage,
    examinations: Sequence[Examination] = (),
    pins: Sequence[PinOfPart] | None = None,
    training: Training | None = None,
) -> tuple[Answer, ...]:
    """Return the answers about the publisher's claim on a model; ``examinations`` are graded findings.

    There is only one answer if the log does not know the weights, is broken or was not read completely. Weights that
    nobody claims have a second one if somebody checked them. ``pins`` and ``training`` default to the lineage's.
    """
    if report.verdict is Verdict.BROKEN or report.is_partial:
        return (Answer(say("model.same"), say("model.cannot"), (report.sentence,), is_answered=False),)
    effective, claims = claims.effective(), claims.logged  # what was withdrawn is reported as withdrawn
    pins = list_lineage_pins(effective, lineage) if pins is None else pins
    stated = [claim for claim in claims.about(TENSORS, lineage.root) if not isinstance(claim.predicate, Pin)]
    is_tested = bool(examinations or list_findings(claims, lineage.root))
    if pins and lineage.publisher is None:
        checked = _answer_checked(claims, lineage, stated, examinations)
        return _answer_pinned(report, lineage, pins), *([checked] if checked.is_answered or is_tested else [])
    if lineage.publisher is None and is_tested:
        dating = [claim for claim in stated if isinstance(claim.predicate, Model)][:1]
        dates = [
            say("model.same.dated", author=each.author, date=report.date(each.index, each.time)) for each in dating
        ]
        more = [*dates, *_count_unweighed(lineage)]
        more += [] if report.verdict is Verdict.INTACT else [say("model.unconfirmed")]
        same = Answer(say("model.same"), say("model.same.unclaimed"), tuple(more), tuple(each.index for each in dating))
        return same, _answer_checked(claims, lineage, stated, examinations)
    if not stated:
        more = [say("model.unknown"), say("model.searched", size=claims.size)]
        naming = dict.fromkeys(claim.author for claim in claims.naming(TENSORS, lineage.root))
        more += [say("model.named", names=", ".join([*naming][:_LISTED]))] if naming else []
        more += [say("model.foreign", count=claims.others)] if report.is_audited and claims.others else []
        more += _count_unweighed(lineage)
        if report.is_audited and claims.sealed_entries:
            more.append(say("model.sealed", count=claims.sealed_entries))
        return (Answer(say("model.same"), say("model.cannot"), tuple(more), is_answered=False),)
    own = [claim for claim in stated if claim.author == lineage.publisher] or stated
    candidates = sorted(own, key=lambda claim: (not effective.counts(claim), not isinstance(claim.predicate, Model)))
    if any(claim.disowned_at is None and isinstance(claim.predicate, Model | Release) for claim in candidates):
        candidates = [claim for claim in candidates if claim.disowned_at is None]
    else:
        candidates.sort(key=lambda claim: claim.disowned_at is None or not isinstance(claim.predicate, Release))
    first = next((claim for claim in candidates if isinstance(claim.predicate, Model)), candidates[0])
    looked_for = [test for test in examinations if test.reference.digest == lineage.root and not test.is_tested_later]
    used = _collect(say("model.used"), _describe_tests(looked_for))
    training = training or Training(lineage)
    return (
        _answer_same(claims, report, lineage, first, own),
        _answer_data(lineage, training),
        _add_data_terms(_answer_licences(effective, lineage, pins), training),
        _collect(
            say("model.quality"), _describe_checks(effective, lineage, list_results(effective, first.author, stated))
        ),
        _answer_checked(claims, lineage, stated, examinations),
        *([used] if looked_for else []),
    )


def _answer_pinned(report: Report, lineage: Lineage, pins: Sequence[PinOfPart]) -> Answer:
    """Report the pins of weights that nobody claims, with the verdict on each."""
    shown = pins[:_LISTED]
    more = [*dict.fromkeys(line for each in shown for line in (each.describe(), *each.describe_objections()))]
    more += [say("model.more", count=len(pins) - _LISTED)] if len(pins) > _LISTED else []
    more += [say("pin.limits"), *_count_unweighed(lineage)]
    more += [] if report.verdict is Verdict.INTACT else [say("model.unconfirmed")]
    return Answer(say("model.same"), say("model.same.pinned"), tuple(more), tuple(each.pin.index for each in shown))


def _count_unweighed(lineage: Lineage) -> list[str]:
    return [say("model.unweighed", count=lineage.unweighed.count)] if lineage.unweighed.count else []


def describe_base(relation: str, base: Resource) -> str:
    """Return a stated base model as a phrase, such as "fine-tuned from X, by name only"."""
    origin = say(f"model.origin.{relation}", name=truncate(name_reference(base)) or name_or_digest(base))
    is_identified = digest_of(base, TENSORS) or digest_of(base, STATEMENT)
    return origin if is_identified else say("model.origin.by-name", origin=origin)


def describe_named(source: NamedSource) -> str:
    """Return a source that has only a name or URL as a phrase."""
    key = "base" if source.key == "made-from" else _RELATIONS.get(source.key, source.key)
    return say("model.origin.by-name", origin=say(f"model.origin.{key}", name=truncate(source.name)))


_Sentence = tuple[str, int]  # a sentence, and the log index that supports it


def _collect(question: str, sentences: Iterator[_Sentence] | Sequence[_Sentence]) -> Answer:
    """Build an answer from sentences: drop duplicates, keep the first few, and count the rest."""
    places: dict[str, int] = {}
    for sentence, index in sentences:
        places.setdefault(sentence, index)
    if not places:
        return Answer(question, say("model.silent"), is_answered=False)
    says, *more = [*places][:_LISTED]
    left = len(places) - _LISTED
    more += [say("model.more", count=left)] if left > 0 else []
    return Answer(question, says, tuple(more), tuple(sorted({*[*places.values()][:_LISTED]})))


def _answer_same(
    claims: Claims, report: Report, lineage: Lineage, first: Claim[Predicate], own: Sequence[Claim[Predicate]]
) -> Answer:
    """Report who attested the weights, and any withdrawals by that author or the authors it cites (Q6)."""
    if first.disowned_at is not None:
        says = say("model.same.disowned", author=first.author, index=first.disowned_at)
    elif isinstance(first.predicate, Model):
        version = find_version(claims.effective().by(first.author), first)
        says = say("model.same.named", author=first.author, name=add_version(truncate(first.predicate.name), version))
    else:
        says = say("model.same.stated", author=first.author)
    others = [claimant.author for claimant in lineage.claimants if claimant.author != first.author]
    more = [say("model.same.date", date=report.date(first.index, first.time))]
    more += [facts.describe(report.date) for facts in lineage.publishers if facts.author == first.author]
    more += [say("model.same.others", names=", ".join(others[:_LISTED]))] if others else []
    works = [claim for claim in own if isinstance(claim.predicate, Model | Release)]
    withdrawals = {claim.index: claim.predicate for claim in list_all_withdrawals(claims, works)}
    notices = [
        (say("model.same.withdrawn", author=first.author, since=withdrawal.since, reason=withdrawal.reason), index)
        for index, withdrawal in sorted(withdrawals.items())
    ]
    for node in lineage.withdrawn_sources:
        for claim in node.withdrawals[:1]:
            values = {"since": claim.predicate.since, "reason": claim.predicate.reason}
            sentence = say("model.same.cited-withdrawn", name=_title(node), author=node.author, **values)
            notices.append((sentence, claim.index))
    for work in works:
        if work.disowned_at is not None and work is not first:
            told = f"{work.predicate.NAME} “{truncate(work.subjects[0].called)}”."
            notices.append((say("model.disowned", author=work.author, index=work.disowned_at, told=told), work.index))
    for node, _ in lineage.cited:
        if node.disowned_at is not None and node.leaf is not None:
            notices.append((say("model.same.cited-disowned", name=_title(node), author=node.author), node.leaf))
    more += [*(sentence for sentence, _ in notices[:_LISTED]), *_count_unweighed(lineage)]
    more += [] if report.verdict is Verdict.INTACT else [say("model.unconfirmed")]
    return Answer(say("model.same"), says, tuple(more), (first.index, *(index for _, index in notices[:_LISTED])))


def _title(node: Node) -> str:
    return add_version(truncate(node.name), node.version)


def _answer_data(lineage: Lineage, training: Training) -> Answer:
    """Report the stages of training, the sources of each model in the lineage, and which models state none."""
    summary = training.summary
    answer = _collect(say("model.data"), _describe_origins(lineage, training))
    if summary.is_listed:
        name = name_node(lineage, lineage.root, lineage.nodes[lineage.root].author)
        stages, origins = summary.describe(), (answer.says, *answer.more) if answer.is_answered else ()
        answer = Answer(
            answer.question,
            say("model.stages", count=summary.stages_count, name=name),
            (*(sentence for sentence, _ in stages), *origins),
            tuple(sorted({*answer.indices, *(index for _, index in stages)})),
        )
    untrained = lineage.untrained[:_LISTED]
    unknown = tuple(say("model.data.unstated", author=node.author, name=_title(node)) for node in untrained)
    covered = tuple(training.describe_coverage(each) for each in lineage.coverage[:_COVERED])
    covered = (*(sentence for sentence, _ in describe_unlinked_models(lineage)[:_LISTED]), *covered)
    if not unknown or answer.is_answered:
        return replace(answer, more=(*answer.more, *unknown, *covered))
    return Answer(answer.question, unknown[0], (*unknown[1:], *covered), is_answered=False)


def _describe_origins(lineage: Lineage, training: Training) -> list[_Sentence]:
    """Describe the model's own sources and operations, and then its ancestors' sources.

    A dataset that a listed stage names is described again only if its attestation is not cited.
    """
    own, ancestors = list[_Sentence](), list[_Sentence]()
    sources: list[Source] = [*lineage.edges, *lineage.named]
    for edge in sources:
        is_in_stage = training.summary.is_listed and training.includes(edge) and find_dataset(edge) is not None
        if is_in_stage or edge.key == "made-from":
            continue
        model = _find_model(lineage, edge.target, edge.author)
        if isinstance(edge, NamedSource):
            name = name_node(lineage, model, edge.author)
            sentences = [say("model.data.stated", author=edge.author, name=name, origin=describe_named(edge))]
        else:
            sentences = list(_describe_source(lineage, edge, model))
        (own if model == lineage.root else ancestors).extend((sentence, edge.index) for sentence in sentences)
    return [*own, *_describe_operations(lineage), *ancestors]


def _describe_source(lineage: Lineage, edge: Derivation, model: bytes) -> Iterator[str]:
    """Describe a lineage edge in its author's words, noting a Hub reference, an ambiguity or a match by digest."""
    source, found = lineage.nodes[edge.source], edge.attestation
    if source.kind is PartKind.RUN or edge.key == "trained-by":  # an author can give a run and a model one digest
        return
    if model != edge.target and any((other.source, other.target) == (edge.source, model) for other in lineage.edges):
        return  # the model's own attestation names the base that its run started from
    pin, name = find_pin(lineage, edge), name_source(lineage, edge)
    if source.kind is PartKind.DATASET and found is None:
        origin = say("model.origin.undescribed", name=name)
    elif found and isinstance(found.predicate, Dataset) and found.predicate.records is not None and edge.basis in CITED:
        origin = say("model.origin.counted", name=name, count=found.predicate.records)
    else:
        origin = say(f"model.origin.{_RELATIONS.get(edge.key, edge.key)}", name=name)
    sentence = say("model.data.stated", author=edge.author, name=name_node(lineage, model, edge.author), origin=origin)
    if pin:
        sentence = say("model.data.pin", told=sentence)
    elif edge.candidates:
        sentence = say("model.data.ambiguous", told=sentence, names=", ".join(edge.candidates[:_LISTED]))
    elif found and edge.basis is Basis.DIGEST:
        sentence = say("model.data.matched", told=sentence, name=truncate(found.predicate.name), author=found.author)
    yield sentence


def _find_model(lineage: Lineage, digest: bytes, author: str) -> bytes:
    """Return the model that the run ``digest`` produced, if ``author`` attests that model; else ``digest``."""
    outputs = (edge.target for edge in (lineage.edges if digest in lineage.runs else ()) if edge.source == digest)
    return next((root for root in outputs if any(m.author == author for m in lineage.models.get(root, ()))), digest)


def _describe_operations(lineage: Lineage) -> Iterator[_Sentence]:
    """Describe the operations that changed the weights after training, and whether they were verified."""
    for claim in lineage.models.get(lineage.root, ()):
        for operation in claim.predicate.operations:
            if operation.name not in ("tied", "renamed", "part", "adapter"):  # these change no weight
                what = say(f"model.operation.{operation.name}")
                yield say(f"model.made.{operation.repeated}", author=claim.author, what=what), claim.index
            elif (operation.name, operation.repeated) == ("renamed", "no") and EXPORT in (operation.parameters or {}):
                yield say("model.made.no", author=claim.author, what=say("model.operation.export")), claim.index


def _describe_card_licences(lineage: Lineage, digest: bytes, pins: Sequence[PinOfPart]) -> Iterator[_Sentence]:
    """Quote a base model's card from the Hub references to it, and then from the pins that still stand."""
    for edge in lineage.edges:
        if edge.source == digest and edge.pin is not None and edge.card_licence is not None:
            licence = truncate(edge.card_licence)
            yield say("model.right.card", name=f"hf://{edge.pin}", licence=licence, author=edge.author), edge.index
    for each in pins:
        pin = each.pin
        has_ended = any(objection.is_final for objection in each.status.objections)
        if each.digest == digest and pin.predicate.card_license is not None and not has_ended:
            licence = truncate(pin.predicate.card_license)
            yield say("model.right.card", name=name_pin(pin.predicate), licence=licence, author=pin.author), pin.index


def _answer_licences(claims: Claims, lineage: Lineage, pins: Sequence[PinOfPart]) -> Answer:
    """Report the licences, sources and grants of the model and its inputs, those by their own authors first."""
    own, added, terms = list[_Sentence](), list[_Sentence](), list_terms(claims, lineage)
    for node in lineage.nodes.values():
        if node.leaf is None and node.pin is not None:
            first, *others = [*_describe_card_licences(lineage, node.digest, pins)] or [
                (say("model.right.pinned", name=node.pin.base), node.pin.index)
            ]
            own.append(first)
            added += others
        if node.kind is PartKind.RUN or node.leaf is None:
            continue
        name, found = _title(node), terms[node.digest]
        for licence, author in found.licences.items():
            index = found.licensed_at[licence]
            called = name_node(
                lineage, node.digest, author, _name_subject(claims.with_publishers.at(index), node.digest)
            )
            sentence = say("model.right.licence", name=called, licence=licence, author=author)
            (own if author == node.author else added).append((sentence, index))
        if not found.licences:
            own.append((say("model.right.unstated", author=node.author, name=name), node.leaf))
        if found.sources:
            own.append((say("model.right.source", name=name, author=node.author, sources=found.source), node.leaf))
        for grant in found.grants:
            whom, by = truncate(grant.to or say("model.right.everybody")), truncate(grant.by)
            stated = by if by == grant.author else say("model.right.as-stated", by=by, author=grant.author)
            if grant.author == node.author:
                own.append((say("model.right.grant", name=name, by=stated, to=whom), grant.index))
            else:
                called = _name_subject(claims.with_publishers.at(grant.index), node.digest)
                added.append((say("model.right.grant", name=called, by=stated, to=whom), grant.index))
    return _collect(say("model.right"), [*own, *added])


def _add_data_terms(answer: Answer, training: Training) -> Answer:
    """Add the licences and source categories of all stages' data, because the other sentences name only some."""
    if not (training.summary.is_listed and training.data):
        return answer
    return replace(answer, more=(*answer.more, training.describe_terms()))


def _name_subject(claim: Claim[Predicate] | None, digest: bytes) -> str:
    """Return an attestation's name for its subject of this digest, else the start of the digest."""
    names = (subject.name for subject in (claim.subjects if claim else ()) if digest in subject.digest.values())
    return truncate(next(names, None) or "") or f"{digest.hex()[:16]}…"


def list_results(claims: Claims, author: str, stated: Sequence[Claim[Predicate]]) -> list[Claim[Evaluation]]:
    """Return the model's evaluation results, starting with those that ``author`` cites in a release."""
    releases = [claim for claim in stated if claim.author == author and claims.counts(claim)]
    cited = [(by, each) for by in releases if isinstance(by.predicate, Release) for each in by.predicate.evaluations]
    released = {digest_of(reference, STATEMENT) for _, reference in cited}
    results = [cast("Claim[Evaluation]", claim) for claim in stated if isinstance(claim.predicate, Evaluation)]
    for by, reference in cited:
        found = find_cited(claims, by, Evaluation, reference)
        if found is not None and not claims.includes(found.author) and by.digest(TENSORS) in found.digests(TENSORS):
            results.append(found)
    results.sort(
        key=lambda claim: (
            not stands(claims, claim),
            claim.id not in released and (claim.envelope or claim.id) not in released,
            claim.author != author,
        )
    )
    return list({result.index: result for result in results}.values())


def _describe_checks(claims: Claims, lineage: Lineage, stated: Iterable[Claim[Predicate]]) -> Iterator[_Sentence]:
    """Describe evaluations, replays, ungraded findings and audit reports, noting any that were withdrawn."""
    for claim in stated:
        if (sentence := describe_check(claims, lineage, claim)) is None:
            continue
        for gone in claims.withdrawing(claim)[:1]:
            sentence = say(
                "model.withdrawn",
                author=claim.author,
                since=gone.predicate.since,
                reason=gone.predicate.reason,
                told=sentence,
            )
        if claim.disowned_at is not None:
            sentence = say("model.disowned", author=claim.author, index=claim.disowned_at, told=sentence)
        yield sentence, claim.index


def describe_check(claims: Claims, lineage: Lineage, claim: Claim[Predicate]) -> str | None:
    """Describe an evaluation, a replay, an ungraded finding or an audit report; None for any other attestation."""
    match predicate := claim.predicate:
        case Evaluation():
            return _describe_result(claims, claim, predicate)
        case Replay():
            for run in claims.everyone.logged.of(TrainingRun, HEAD, digest_of(predicate.run, HEAD))[:1]:
                weights = list_concerning_weights(claims.effective().by(lineage.publisher or ""), Model, lineage.root)
                replay = WeighedReplay(claims, cast("Claim[Replay]", claim), run, weights)
                is_explained = replay.weight is not Weight.PARTY  # an answer labels an author's own checks itself
                return " ".join([describe_replay(replay), *(explain_weight(replay) if is_explained else ())])
            return describe_sample(cast("Claim[Replay]", claim), predicate.eligible or predicate.segments)
        case Finding():
            return say(
                f"model.finding.{predicate.outcome}", author=claim.author, reference=name_or_digest(predicate.reference)
            )
        case AuditReport():
            return say("model.checked.reported", author=claim.author)
        case _:
            return None


def _describe_result(claims: Claims, claim: Claim[Predicate], result: Evaluation) -> str:
    values = {
        "author": claim.author,
        "metric": truncate(result.metric),
        "value": result.value,
        "data": name_or_digest(result.dataset),
        "threshold": result.threshold,
    }
    if result.passed is None or result.threshold is None:
        return say("model.quality.measured", **values)
    fixed = ".fixed" if is_preregistered(claims, claim, result) else ""
    return say(f"model.quality.{'met' if result.passed else 'missed'}{fixed}", **values)


def is_preregistered(claims: Claims, claim: Claim[Predicate], result: Evaluation) -> bool:
    """Return whether a result's threshold was logged before the result."""
    claims = claims.trusting([claim.author])
    bar = None if result.bar is None else claims.stated(EvaluationBar, (result.bar.digest or {}).get(STATEMENT))
    return bar is not None and bar.index < claim.index and bar.predicate.threshold == result.threshold


class Dependent(NamedTuple):
    """Who is no second party: the ``owners`` who attested or trained a model, and sponsors' checks, by log index."""

    owners: set[str]
    sponsored: set[int]

    def includes(self, check: Claim[Predicate] | Examination) -> bool:
        """Return whether a check is not independent of the model's authors."""
        return check.author in self.owners or check.index in self.sponsored


def find_dependent(
    claims: Claims, lineage: Lineage, stated: Sequence[Claim[Predicate]], examinations: Sequence[Examination]
) -> Dependent:
    """Return whose checks of a model are not independent (Q12, PB11)."""
    works = [claim for claim in stated if isinstance(claim.predicate, Model | Release)]
    entered = {work.author for work in works if not only_dates(claims, work, lineage.root)}
    author = lineage.publisher or ""
    checks: list[Claim[Predicate] | Examination] = [*stated, *examinations]
    related = {check.index for check in checks if _is_sponsored(claims, check.author, author)}
    for head, run in lineage.runs.items():
        related |= {
            replay.index
            for replay in claims.of(Replay, HEAD, head)
            if _is_sponsored(claims, replay.author, author) or _is_sponsored(claims, replay.author, run.author)
        }
    return Dependent(entered | {run.author for run in lineage.runs.values()}, related)


def list_own_runs(lineage: Lineage) -> set[bytes]:
    """Return the heads of the runs that trained the model itself, and not one of its sources."""
    return {edge.source for edge in lineage.edges if edge.target == lineage.root and edge.key == "trained-by"}


def _describe_lineage_checks(claims: Claims, lineage: Lineage, checks: Sequence[Claim[Predicate]]) -> list[_Sentence]:
    """Describe checks of the model, and then the replays of its sources' runs, which must not pass for its own."""
    runs = list_own_runs(lineage)
    of_sources = [
        check
        for check in checks
        if isinstance(check.predicate, Replay) and digest_of(check.predicate.run, HEAD) not in runs
    ]
    sentences = [*_describe_checks(claims, lineage, [check for check in checks if check not in of_sources])]
    return sentences + [
        (say("model.checked.source", sentence=sentence), index)
        for sentence, index in _describe_checks(claims, lineage, of_sources)
    ]


def _answer_checked(
    claims: Claims, lineage: Lineage, stated: Sequence[Claim[Predicate]], examinations: Sequence[Examination]
) -> Answer:
    """Report third parties' checks of the model, strongest first. Its author's and sponsors' are labelled as such."""
    owners, related = find_dependent(claims, lineage, stated, examinations)
    replays = [replay for head in lineage.runs for replay in claims.of(Replay, HEAD, head)]
    checks = [claim for claim in stated if not isinstance(claim.predicate, Replay) and not is_statement(claim)]
    tests = [test for test in examinations if test.suspect.digest in lineage.nodes and not test.is_tested_later]
    dependent = _describe_tests([test for test in tests if test.index in related])
    dependent += _describe_lineage_checks(
        claims, lineage, [claim for claim in (*replays, *checks) if claim.index in related]
    )
    replays = [claim for claim in replays if claim.index not in related]
    checks = [claim for claim in checks if claim.index not in related]
    tests = [test for test in tests if test.index not in related]
    sentences = _describe_tests([test for test in tests if test.author not in owners])
    sentences += _describe_lineage_checks(
        claims, lineage, [claim for claim in (*replays, *checks) if claim.author not in owners]
    )
    tests = [test for test in tests if test.author in owners and test.suspect.digest == lineage.root]
    sentences += _describe_tests([test for test in tests if test.author != lineage.publisher])
    if sentences:
        return _collect(say("model.checked"), sentences)
    repeated = _describe_lineage_checks(claims, lineage, [replay for replay in replays if replay.author in owners][:1])
    own = [(say("model.checked.own", sentence=sentence), index) for sentence, index in repeated]
    own += _describe_tests(tests)[:1]
    own += [(say("model.checked.sponsor", sentence=sentence), index) for sentence, index in dependent[:1]]
    more, indices = tuple(sentence for sentence, _ in own), tuple(index for _, index in own)
    return Answer(say("model.checked"), say("model.checked.nobody"), more, indices, is_answered=False)


def _is_sponsored(claims: Claims, one: str, other: str) -> bool:
    """Return whether one of two authors has ever sponsored the other, so that they are not independent (PB11)."""
    return one != other and are_related(claims, one, other)


def _describe_tests(examinations: Iterable[Examination]) -> list[_Sentence]:
    """Describe logged test results, strongest evidence first, because the report's first page fits only a few."""
    ranked = sorted(examinations, key=lambda test: (bool(test.remarks) and test.flagged is None, _WEIGHT[test.grade]))
    return [(test.brief, test.index) for test in ranked]


def name_or_digest(resource: Resource) -> str:
    """Return a resource's name, else the start of its digest."""
    digest = next(iter((resource.digest or {}).values()), b"")
    return truncate(resource.name or "") or f"{(digest.hex() if isinstance(digest, bytes) else digest)[:16]}…"
