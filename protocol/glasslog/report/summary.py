"""Write the report's summary in plain sentences: verdicts, competing claims, attestations and limitations."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from glasslog.audit.author_forks import AUTHOR_FORK
from glasslog.audit.report import NO_TRUTH, Report, Verdict
from glasslog.bundle.verifying import Finalizer, name_finalizers
from glasslog.claims import Judgement, Outcome, Question, Result, SignerVerdict, standing_sentence
from glasslog.claims.assessment import Assessment
from glasslog.claims.claim import Claim
from glasslog.claims.findings import Examination
from glasslog.dating import show_time
from glasslog.predicates.base import Predicate
from glasslog.predicates.values import TENSORS
from glasslog.report.attribution import show_claims
from glasslog.report.document import Stated, Summary, VerdictAnswer
from glasslog.report.saying import say_claim
from glasslog.sentences import format_log_indices, say

STATED_MAX = 100
FAILED_MAX = 6  # on the first page; the table has all
_GAPS_MAX = 2
_SIGNATURE_RULES = {"AUDIT-13", "AUDIT-16"}  # these fail if the checkpoint's signatures do not satisfy the trust policy


def count_others(report: Report) -> str:
    """Return the number of other copies that the log was compared with, as a phrase; empty if none."""
    count = len({comparison.second.label for comparison in report.comparisons})
    return say("copies.others", count=count) if count else ""


def list_stated(
    judgement: Judgement, model: bytes | None, examinations: Iterable[Examination]
) -> tuple[tuple[Stated, ...], int]:
    """Return the first attestations about a model, prepared for display, and their total number."""
    if model is None:
        return (), 0
    found = judgement.claims.about(TENSORS, model)
    briefs = {test.index: test.brief for test in examinations}
    return tuple([_stated(judgement, claim, briefs.get(claim.index)) for claim in found[:STATED_MAX]]), len(found)


def _stated(judgement: Judgement, claim: Claim[Predicate], told: str | None) -> Stated:
    what, report, at = claim.predicate.NAME, judgement.report, claim.index
    date, sentence = report.date(at, claim.time), None
    by = report.no_later_than(at, date)
    if judgement.ledger is Verdict.INTACT and at < report.published:
        named = say("what.predicate", predicate=what, index=at)
        sentence = standing_sentence(report, leaf=at, time=claim.time, author=claim.author, said=named)
    content = say_claim(claim.predicate) if told is None else told
    for withdrawal in judgement.claims.withdrawing(claim)[:1] if told is None else ():
        since, reason = withdrawal.predicate.since, withdrawal.predicate.reason
        content = say("model.withdrawn", author=claim.author, since=since, reason=reason, told=content or what)
    return Stated(
        at, claim.author, what, content if sentence else "", date.moment, date.basis,
        None if by is None else show_time(by), sentence,
    )  # fmt: skip


def tell_standing(judgement: Judgement) -> str:
    """Return the sentence on what the log proves about all its attestations (Q4)."""
    report = judgement.report
    if judgement.ledger is not Verdict.INTACT or report.cosigned is None:
        return say("standing.none")
    by, names = show_time(1000 * report.cosigned), name_finalizers(report.finalized_by)
    return say("standing.all", size=report.published, validators=names, by=by)


def summarize(judgement: Judgement, assessment: Assessment | None, *, is_linked: bool) -> Summary:
    """Return the report's first page; ``assessment`` is that of the requested model, if any.

    If a test links two artifacts (``is_linked``), a caveat is added, so that the link is not read as an accusation.
    """
    answers = (
        VerdictAnswer("ledger", judgement.ledger.value, _ledger_words(judgement), ()),
        VerdictAnswer("signer", judgement.signer.value, _signer_words(judgement), ()),
        _claims_answer(judgement, assessment),
        VerdictAnswer("world", "not assessed", say("world.not-assessed"), ()),
    )
    others = count_others(judgement.report)
    history = say("limits.compared", others=others) if others else say("limits.alone")
    limits = [say(f"limits.{limit}") for limit in ["link"] * is_linked + ["truth", "omission", "keys", "later"]]
    summary = Summary(_warning(judgement.report), (), answers, (*limits, history))
    if assessment is None:
        return summary
    return replace(summary, model=assessment.answers, claims=show_claims(assessment.lineage, judgement.report))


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
    return ", ".join(dict.fromkeys(f"{culprit.name} ({culprit.jurisdiction})" for culprit in found))


def _ledger_words(judgement: Judgement) -> str:
    report = judgement.report
    match judgement.ledger:
        case Verdict.INTACT:
            whole = say(
                "ledger.intact", size=report.size, entries=say("count.entries", count=report.entries),
                count=len(report.finalized_by), places=_places(report.finalized_by),
            )  # fmt: skip
            others = count_others(report)
            return f"{whole} {say('ledger.compared', others=others)}" if others else whole
        case Verdict.BROKEN if report.is_split:
            return say("ledger.split")
        case Verdict.BROKEN:
            first, left = report.findings.kept[0], report.findings.count - 1
            broken = say("ledger.broken", where=first.where, fact=first.fact)
            return f"{broken} {say('ledger.more-faults', count=left)}" if left else broken
        case Verdict.UNABLE if report.shows is not None:
            return report.sentence.removesuffix(f" {NO_TRUTH}")
        case Verdict.UNABLE if report.policy_confirms:
            return say("ledger.undecided", why=report.undecided[0].undecided)
        case Verdict.UNABLE:
            return say("ledger.unconfirmed")


def _places(finalizers: Iterable[Finalizer]) -> str:
    return ", ".join(dict.fromkeys(finalizer.jurisdiction for finalizer in finalizers))


def _signer_words(judgement: Judgement) -> str:
    report = judgement.report
    if judgement.signer is SignerVerdict.KNOWN:
        return say("signer.two-histories" if report.culprits else "signer.known")
    about = [result for result in judgement.results if result.rule.question is Question.SIGNER]
    failed = [result.rule.name for result in about if result.outcome is Outcome.FAIL]
    if failed and report.policy_confirms:
        return say("signer.rules", rules=", ".join(failed))
    if report.finalized_by and _SIGNATURE_RULES.isdisjoint(finding.rule for finding in report.findings.kept):
        but = "faulty" if report.published_root is not None else "partial" if report.is_partial else "altered"
        return f"{say('signer.holds', names=name_finalizers(report.finalized_by))} {say(f'signer.{but}')}"
    return say("signer.unknown")


def _claims_answer(judgement: Judgement, assessment: Assessment | None) -> VerdictAnswer:
    """Return the result, with contradictions apart from missing information."""
    word, result = judgement.consistency.value, judgement.result.value
    if judgement.ledger is Verdict.BROKEN or judgement.report.is_partial:
        cause = "split" if judgement.report.is_split else "partial" if judgement.report.is_partial else "broken"
        return VerdictAnswer("claims", word, say(f"claims.{cause}-record"), ())
    failed = [rule for rule in judgement.weighing if rule.outcome is Outcome.FAIL]
    points = [_point(rule) for rule in failed[:FAILED_MAX]]
    points += [say("claims.more", count=len(failed) - FAILED_MAX)] if len(failed) > FAILED_MAX else []
    missing = [] if assessment is None else assessment.lineage.missing
    gaps = [
        say("claims.gap", fact=fact + format_log_indices([at] if at >= 0 else [])) for fact, at in missing[:_GAPS_MAX]
    ]
    gaps += _describe_undecided(judgement)
    points += [" ".join(gaps)] if gaps else []
    roots = [f"{root.hex()[:16]}…" for root in judgement.contested[:FAILED_MAX]] if assessment is None else []
    points += [say("claims.contested", roots=", ".join(roots))] if roots else []
    sentence = f"{say(f'result.{result}.means')} {judgement.rules_sentence}"
    return VerdictAnswer("claims", word, sentence, tuple(points), result)


def _describe_undecided(judgement: Judgement) -> list[str]:
    """Name the undetermined rules, grouped by the first model and author that each concerns."""
    groups: dict[tuple[str | None, str | None], list[str]] = {}
    for result in judgement.weighing:
        if result.outcome is Outcome.UNABLE:
            first = next(found for found in result.kept if found.outcome is Outcome.UNABLE)
            groups.setdefault((first.subject, first.author), []).append(result.rule.name)
    return [
        say("claims.open-for" if author else "claims.open", subject=subject, author=author, rules=", ".join(rules))
        for (subject, author), rules in groups.items()
    ]


def _point(result: Result) -> str:
    """Explain a failed rule and its first violation."""
    first = next(instance for instance in result.kept if instance.outcome is Outcome.FAIL)
    others = result.counts[Outcome.FAIL] - 1
    more = f" {say('claims.more-places', count=others)}" if others else ""
    return f"{result.rule.shows} {say('claims.here', fact=first.line + format_log_indices(first.indices[:5]))}{more}"
