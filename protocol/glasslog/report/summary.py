"""Write the report's summary in plain sentences: verdicts, competing claims, attestations and limitations."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace

from glasslog.audit.author_forks import AUTHOR_FORK
from glasslog.audit.report import Report, Verdict
from glasslog.bundle.verifier import Finalizer, name_finalizers
from glasslog.claims import Claims, Judgement, Outcome, Question, Result, SignerVerdict, standing_sentence
from glasslog.claims.assessment.lineage_pins import describe_card
from glasslog.claims.assessment.model_assessment import Assessment
from glasslog.claims.assessment.source_names import describe_base
from glasslog.claims.disputes.finding_descriptions import Examination
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.index.weights_attribution import Claimant
from glasslog.claims.index.withdrawals import list_withdrawals
from glasslog.claims.lineage.lineage import Lineage
from glasslog.detection.finding_text import list_caveats
from glasslog.ledger.independence import name_jurisdiction
from glasslog.ledger.timestamps import DateOf, format_timestamp
from glasslog.predicates.base import Predicate
from glasslog.predicates.evaluation import Evaluation
from glasslog.predicates.examiner_results import Finding
from glasslog.predicates.field_types import TENSORS, Period, Resource
from glasslog.predicates.model import Model
from glasslog.predicates.network_members import Author, ValidatorRules
from glasslog.predicates.pin import Pin
from glasslog.predicates.release import ContentSummary, Release
from glasslog.predicates.training import TrainingSegment
from glasslog.predicates.usage_terms_and_reports import ApiUsage, Rights, Rule
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.report.document import Quotation, ShownAttestation, ShownClaim, ShownClaims, Summary, VerdictAnswer
from glasslog.text.quoting import truncate
from glasslog.text.sentences import format_log_indices, say

DESCRIPTION_MAX = 1_000  # characters; the log has all
CLAIMS_MAX = 10  # shown besides the publisher's claim
_LISTED = 3  # items in a cell
STATED_MAX = 100
FAILED_MAX = 6  # on the first page; the table has all
_GAPS_MAX = 2
_QUOTED_MAX = 300  # characters of an author's own words
_UNDECIDED_MAX = 3
_FACT_MAX = 160  # characters, beyond which only a fact's first clause is on the first page
_SIGNATURE_RULES = {"AUDIT-13", "AUDIT-16"}  # these fail if the checkpoint's signatures do not satisfy the trust policy


def describe_claim(predicate: Predicate) -> str:
    """Summarise a predicate in a sentence or two; empty if its type name says enough."""
    return truncate(" ".join(filter(None, _describe_parts(predicate))), DESCRIPTION_MAX)


def _describe_ungraded(finding: Finding, pair: dict[str, str]) -> str:
    if finding.outcome == "inconclusive":  # an accusation or a refusal reports no test
        return say("said.stated", examiner=finding.examiner.name, **pair)
    return say("said.examined", examiner=finding.examiner.name, outcome=finding.outcome, **pair)


def _describe_parts(predicate: Predicate) -> tuple[str, ...]:  # noqa: PLR0911 - one for each predicate
    match predicate:
        case Model():
            relation = f" ({predicate.base_model_relation})" if predicate.base_model_relation else ""
            origin = (
                say("said.made-from", names=_name_resources(predicate.base_model) + relation)
                if predicate.base_model
                else ""
            )
            return say("said.called", name=predicate.name), origin, _licence(predicate.license)
        case Pin():
            return say("said.pinned", source=predicate.address), describe_card(predicate)
        case Release():
            values = {"placed": predicate.placed, "purl": predicate.purl, "version": predicate.version}
            return say("said.released", **values), _licence(predicate.license)
        case Rights():
            whom = say("said.everybody") if predicate.assignee is None else predicate.assignee.name
            allowed, forbidden = _actions(predicate.permissions), _actions(predicate.prohibitions)
            return (
                say("said.allows", by=predicate.assigner.name, whom=whom, what=allowed or say("said.nothing")),
                say("said.forbids", what=forbidden) if forbidden else "",
                _licence(predicate.license),
                "" if predicate.valid is None else say("said.valid", days=_days(predicate.valid)),
            )
        case ApiUsage():
            volumes = ", ".join(f"{volume.amount} {volume.unit}" for volume in predicate.volumes)
            return (say("said.usage", days=_days(predicate.period), side=predicate.side, volumes=volumes),)
        case Finding():
            pair = {
                "suspect": _name_resources([predicate.suspect]),
                "reference": _name_resources([predicate.reference]),
            }
            return (_describe_ungraded(predicate, pair),)
        case Evaluation():
            bar = "" if predicate.passed is None else say("said.bar-met" if predicate.passed else "said.bar-missed")
            return say("said.measured", metric=predicate.metric, value=predicate.value), bar
        case ContentSummary():
            sources = ", ".join(dict.fromkeys(source.category for source in predicate.sources))
            return (say("said.summary", provider=predicate.provider.name, sources=sources),)
        case TrainingSegment():
            covered = predicate.coverage
            stated = say("coverage.segment", coverage=covered.describe()) if covered and covered.steps else ""
            is_unhashed = covered is not None and predicate.params_root is None
            return "" if is_unhashed else say("said.weights-after", step=predicate.last_step), stated
        case ValidatorRules():
            return (say("said.votes", rule=predicate.times),)
        case Withdrawal():
            return (say("said.withdrawn", since=predicate.since, reason=predicate.reason),)
        case _:
            return ()


def _actions(rules: Iterable[Rule]) -> str:
    conditional = say("said.on-conditions")
    return ", ".join(f"{rule.action}{f' ({conditional})' if rule.constraints or rule.duties else ''}" for rule in rules)


def _licence(expression: str | None) -> str:
    return "" if expression is None else say("said.licence", licence=expression)


def _days(period: Period) -> str:
    if period.end is None:
        return say("said.days-on", start=period.start)
    return say("said.days", start=period.start, end=period.end)


def _name_resources(resources: Iterable[Resource]) -> str:
    return ", ".join(resource.name or resource.uri or _digest(resource) for resource in resources)


def _digest(resource: Resource) -> str:
    found = next(iter((resource.digest or {}).values()), b"")
    return f"{(found.hex() if isinstance(found, bytes) else found)[:16]}…"


def show_claims(lineage: Lineage, report: Report) -> ShownClaims | None:
    """Return competing claims on the weights in log order (Q6, G1); None if there are none or the log is unusable."""
    claimants, publisher = lineage.claimants, lineage.publisher
    conflicts = lineage.conflicts if lineage.is_contested else ()
    if report.verdict is Verdict.BROKEN or report.is_partial or all(c.author == publisher for c in claimants):
        return None
    notes = [say("model.claims.order")]
    notes += [say("model.claims.contested.licence")] if "licences" in conflicts else []
    notes += [say("model.claims.contested.run")] if "runs" in conflicts else []
    rows = [
        _show_claimant(claimant, report.date)
        for place, claimant in enumerate(claimants)
        if place < CLAIMS_MAX or claimant.author == publisher
    ]
    heading, shown = say("model.claims.heading", count=len(claimants)), say("model.claims.shown", author=publisher)
    return ShownClaims(heading, tuple(notes), tuple(rows), shown, lineage.is_contested)


def _show_claimant(claimant: Claimant, date: DateOf) -> ShownClaim:
    origins = [say("model.origin.run", name=truncate(run.predicate.name)) for run in claimant.runs]
    origins += [describe_base(relation, base) for relation, base in claimant.bases]
    withdrawals = [
        say("model.claims.withdrawn", since=claim.predicate.since, reason=claim.predicate.reason)
        + format_log_indices([claim.index])
        for claim in claimant.withdrawals
    ]
    first, unstated = claimant.first, say("model.claims.unstated")
    entered = date(first.index, first.time)
    return ShownClaim(
        claimant.author,
        truncate(claimant.name),
        _join([truncate(licence) for licence in claimant.licences]) or unstated,
        _join(origins) or unstated,
        _join(withdrawals) or say("model.claims.standing"),
        first.index,
        entered.moment,
        entered.basis,
    )


def _join(items: Sequence[str]) -> str:
    distinct = list(dict.fromkeys(items))
    return "; ".join([*distinct[:_LISTED], *(["…"] if len(distinct) > _LISTED else [])])


def count_others(report: Report) -> str:
    """Return the number of other copies that the log was compared with, as a phrase; empty if none."""
    count = len({comparison.second.label for comparison in report.comparisons})
    return say("copies.others", count=count) if count else ""


def list_stated(
    judgement: Judgement, model: bytes | None, examinations: Iterable[Examination]
) -> tuple[tuple[ShownAttestation, ...], int]:
    """Return the first attestations about a model, prepared for display, and their total number."""
    if model is None:
        return (), 0
    found = judgement.claims.about(TENSORS, model) or judgement.claims.about("sha256", model)
    briefs = {test.index: test.brief for test in examinations}
    return tuple([_stated(judgement, claim, briefs.get(claim.index)) for claim in found[:STATED_MAX]]), len(found)


def _stated(judgement: Judgement, claim: Claim[Predicate], brief: str | None) -> ShownAttestation:
    what, report, at = claim.predicate.NAME, judgement.report, claim.index
    date, sentence = report.date(at, claim.time), None
    by = report.no_later_than(at, date)
    if judgement.ledger is Verdict.INTACT and at < report.published:
        named = say("what.predicate", predicate=what, index=at)
        author = claim.author if claim.disowned_at is None else f"a key that {claim.author} has since disowned"
        sentence = standing_sentence(report, leaf=at, time=claim.time, author=author, said=named)
    content = describe_claim(claim.predicate) if brief is None else brief
    for withdrawal in list_withdrawals(judgement.claims, claim)[:1] if brief is None else ():
        since, reason = withdrawal.predicate.since, withdrawal.predicate.reason
        content = say("model.withdrawn", author=claim.author, since=since, reason=reason, told=content or what)
    if claim.disowned_at is not None and brief is None:
        content = say("model.disowned", author=claim.author, index=claim.disowned_at, told=content or what)
    return ShownAttestation(
        at,
        claim.author,
        what,
        content if sentence else "",
        date.moment,
        date.basis,
        None if by is None else format_timestamp(by),
        sentence,
    )


def describe_standing(judgement: Judgement) -> str:
    """Return the sentence on what the log proves about all its attestations (Q4)."""
    report = judgement.report
    if judgement.ledger is not Verdict.INTACT or report.cosigned is None:
        return say("standing.none")
    by, names = format_timestamp(1000 * report.cosigned), name_finalizers(report.finalized_by)
    return " ".join([say("standing.all", size=report.published, validators=names, by=by), *report.labels.cautions()])


def summarize(judgement: Judgement, assessment: Assessment | None, *, linked_by: Collection[str]) -> Summary:
    """Return the report's summary; ``assessment`` is that of the requested model, if any.

    If tests link two artifacts (``linked_by``), their caveats are added, so that a link is not read as an accusation.
    """
    answers = (
        VerdictAnswer("ledger", judgement.report.state, _ledger_words(judgement), ()),
        VerdictAnswer("signer", judgement.signer.value, _signer_words(judgement), ()),
        _claims_answer(judgement, assessment),
        VerdictAnswer("world", "not assessed", say("world.not-assessed"), ()),
    )
    others = count_others(judgement.report)
    history = say("limits.compared", others=others) if others else say("limits.alone")
    limits = [say(f"limits.{limit}") for limit in ["link"] * bool(linked_by) + ["truth", "omission", "keys", "later"]]
    if assessment is None:  # a model's answer gives each link with its caveats
        limits[1:1] = [caveat for test in sorted(linked_by) for caveat in list_caveats(test)]
    summary = Summary(_warning(judgement.report), answers, (*limits, history))
    if assessment is None:
        return summary
    assert assessment.answer is not None, "`assess` has written it"
    assert assessment.verbose_answer is not None, "`assess` has written it"
    claims = show_claims(assessment.lineage, judgement.report)
    quotations = tuple(_list_quotations(judgement.claims, assessment)) if assessment.cards else ()
    return replace(
        summary,
        claims=claims,
        notices=assessment.notices,
        cards=assessment.cards,
        quotations=quotations,
        training=assessment.training.summary if assessment.cards else None,
        answer=assessment.answer,
        details=assessment.verbose_answer.list_additions(assessment.answer),
    )


def _list_quotations(claims: Claims, assessment: Assessment) -> Iterator[Quotation]:
    """Yield the author's name for itself, its description of the model, and the explanations of withdrawals."""
    author = assessment.lineage.publisher or ""
    own = claims.trusting([author]).by(author)
    for profile in [*own.effective().every(Author)][-1:]:
        yield Quotation("organisation", author, truncate(profile.predicate.organisation.name), profile.index)
    described = [model for model in own.of(Model, TENSORS, assessment.lineage.root) if model.predicate.description]
    for model in described[-1:]:
        yield Quotation("description", author, truncate(model.predicate.description or "", _QUOTED_MAX), model.index)
    for index in sorted({index for notice in assessment.notices for index in notice.indices}):
        cause = claims.logged.with_publishers.at(index)
        if cause is not None and isinstance(cause.predicate, Withdrawal) and cause.predicate.description:
            yield Quotation("withdrawal", cause.author, truncate(cause.predicate.description, _QUOTED_MAX), index)


def _warning(report: Report) -> tuple[str, ...]:
    """Return the warning about a fork: who signed both histories, and which copies show it."""
    if not report.culprits:
        return ()
    first = next(comparison for comparison in report.comparisons if comparison.culprits)
    sentences = [say("fork.signed")]
    validators, authors = _names(report, are_authors=False), _names(report, are_authors=True)
    if validators:
        sentences.append(say("fork.validators", names=validators))
    if authors:
        sentences.append(say("fork.authors", names=authors))
    return (*sentences, say("fork.copies", first=first.first.label, second=first.second.label, fact=first.fact))


def _names(report: Report, *, are_authors: bool) -> str:
    found = [culprit for culprit in report.culprits if (culprit.offence == AUTHOR_FORK) is are_authors]
    return ", ".join(dict.fromkeys(f"{culprit.name} ({name_jurisdiction(culprit.jurisdiction)})" for culprit in found))


def _ledger_words(judgement: Judgement) -> str:
    report = judgement.report
    is_consortium = report.labels.at(report.size).is_consortium
    match judgement.ledger:
        case Verdict.INTACT if report.withheld:
            return " ".join([report.conclusion, *report.withheld_sentences])
        case Verdict.INTACT:
            whole = say(
                "ledger.intact" if is_consortium else "ledger.intact.controlled",
                size=report.size,
                entries=say("count.entries", count=report.entries),
                count=len(report.finalized_by),
                places=_places(report.finalized_by),
            )
            others = count_others(report)
            return f"{whole} {say('ledger.compared', others=others)}" if others else whole
        case Verdict.BROKEN if report.is_split:
            return say("ledger.split" if is_consortium else "ledger.split.controlled")
        case Verdict.BROKEN:
            first, left = report.findings.kept[0], report.findings.count - 1
            broken = say("ledger.broken", where=first.where, fact=first.fact)
            return f"{broken} {say('ledger.more-faults', count=left)}" if left else broken
        case Verdict.UNABLE if report.shows is not None:
            return report.conclusion
        case Verdict.UNABLE if report.policy_confirms:
            why = report.undecided[0].undecided
            return say("ledger.undecided" if is_consortium else "ledger.undecided.controlled", why=why)
        case Verdict.UNABLE:
            return say("ledger.unconfirmed")


def _places(finalizers: Iterable[Finalizer]) -> str:
    return ", ".join(dict.fromkeys(name_jurisdiction(finalizer.jurisdiction) for finalizer in finalizers))


def _signer_words(judgement: Judgement) -> str:
    report = judgement.report
    if judgement.signer is SignerVerdict.KNOWN:
        return say("signer.two-histories" if report.culprits else "signer.known")
    about = [result for result in judgement.results if result.rule.question is Question.SIGNER]
    failed = [result.rule.holds for result in about if result.outcome is Outcome.FAIL]
    if failed and report.policy_confirms:
        return say("signer.rules", rules="; ".join(failed))
    if report.finalized_by and _SIGNATURE_RULES.isdisjoint(finding.rule for finding in report.findings.kept):
        but = "faulty" if report.published_root is not None else "partial" if report.is_partial else "altered"
        return f"{say('signer.holds', names=name_finalizers(report.finalized_by))} {say(f'signer.{but}')}"
    return say("signer.unknown")


def _claims_answer(judgement: Judgement, assessment: Assessment | None) -> VerdictAnswer:
    """Return the verdict on the attestations' claims, listing contradictions separately from missing information."""
    word, result = judgement.consistency.value, judgement.result.value
    if judgement.ledger is Verdict.BROKEN or judgement.report.is_partial:
        cause = "split" if judgement.report.is_split else "partial" if judgement.report.is_partial else "broken"
        return VerdictAnswer("claims", word, say(f"claims.{cause}-record"), ())
    failed = [rule for rule in judgement.weighing if rule.outcome is Outcome.FAIL]
    points = [_point(rule) for rule in failed[:FAILED_MAX]]
    points += [say("claims.more", count=len(failed) - FAILED_MAX)] if len(failed) > FAILED_MAX else []
    missing = [] if assessment is None else assessment.lineage.missing
    points += [
        say("claims.gap", fact=fact + format_log_indices([at] if at >= 0 else [])) for fact, at in missing[:_GAPS_MAX]
    ]
    points += [say("claims.more-gaps", count=len(missing) - _GAPS_MAX)] if len(missing) > _GAPS_MAX else []
    points += _describe_undecided(judgement)
    roots = [f"{root.hex()[:16]}…" for root in judgement.contested[:FAILED_MAX]] if assessment is None else []
    points += [say("claims.contested", roots=", ".join(roots))] if roots else []
    sentence = f"{say(f'result.{result}.means')} {judgement.rules_sentence}"
    return VerdictAnswer("claims", word, sentence, tuple(points), result)


def _describe_undecided(judgement: Judgement) -> list[str]:
    """Say in words why rules are undetermined, grouped by the first model and author that each concerns."""
    groups: dict[tuple[str | None, str | None], list[str]] = {}
    results = [result for result in judgement.weighing if result.outcome is Outcome.UNABLE]
    for result in results[:_UNDECIDED_MAX]:
        first = next(found for found in result.kept if found.outcome is Outcome.UNABLE)
        fact = first.fact if len(first.fact) <= _FACT_MAX else truncate(first.fact.partition(": ")[0], _FACT_MAX)
        groups.setdefault((first.subject, first.author), []).append(fact + format_log_indices(first.indices[:1]))
    points = [
        say("claims.open-for" if author else "claims.open", subject=subject, author=author, facts="; ".join(facts))
        for (subject, author), facts in groups.items()
    ]
    left = len(results) - _UNDECIDED_MAX
    return [*points, *([say("claims.more-open", count=left)] if left > 0 else [])]


def _point(result: Result) -> str:
    """Explain a failed rule and its first violation."""
    first = next(instance for instance in result.kept if instance.outcome is Outcome.FAIL)
    others = result.counts[Outcome.FAIL] - 1
    more = f" {say('claims.more-places', count=others)}" if others else ""
    return f"{result.rule.shows} {say('claims.here', fact=first.line + format_log_indices(first.indices[:5]))}{more}"
