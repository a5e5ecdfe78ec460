"""Summarise an assessment on one screen. The summary shortens the evidence, and keeps every flag, failure and gap."""

from __future__ import annotations

import re
import textwrap
from collections.abc import Iterator, Sequence
from itertools import zip_longest

from glasslog.audit import Report, Verdict
from glasslog.claims.lineage import Lineage, describe_withdrawn
from glasslog.claims.model_assessment import Assessment
from glasslog.claims.rule_engine import Outcome, Result, RuleInstance
from glasslog.claims.verdicts import ClaimsResult, Judgement, SignerVerdict
from glasslog.report.document import ShownClaims
from glasslog.report.summary import show_claims
from glasslog.sentences import format_log_indices, say
from glasslog_cli.investigate.lineage_text import describe_unweighed, draw_text, is_reported_missing
from glasslog_cli.output import printable, wrap
from glasslog_cli.verdicts import describe_pins, describe_statuses
from glasslog_reader._reporting.shared_wording import tabulate_claims

_SHOWN = 3  # findings of one rule with one outcome; the rest are counted
_DIGEST = re.compile(r"\b[0-9a-f]{16}\b")
_PER_ROW, _LABEL, _CELL = 2, 15, 39  # claims per row and column widths, chosen to fit 100 columns
CHOOSE = "Select another with --publisher NAME."


def describe_result(assessment: Assessment) -> list[str]:
    """Return the first lines of an assessment: its result, with whatever the result alone would hide."""
    result = assessment.result
    if not assessment.known and result is not ClaimsResult.UNDETERMINED:
        return ["NO CLAIM FOUND: glasslog can read no claim on these weights in this log."]
    headline, meaning = say(f"result.{result.value}").upper(), say(f"result.{result.value}.means")
    flags = dict.fromkeys(notice.title for notice in assessment.notices if notice.kind != result.value)
    if assessment.judgement.ledger is not Verdict.INTACT and result is not ClaimsResult.UNDETERMINED:
        headline += " in an unconfirmed log"
    if flags:
        return [f"{headline}, and FLAGGED: {'; '.join(flags)}", *wrap(meaning, "")]
    return wrap(f"{headline}: {meaning}", "")


def has_summary(assessment: Assessment) -> bool:
    """Return whether there is a claim to summarise, in a log that is neither broken nor partly unread."""
    return assessment.known and bool(assessment.cards)


def summarise(assessment: Assessment) -> Iterator[str]:
    """Yield what follows the result: objections, the lineage, others' checks, gaps, and the state of the log."""
    lineage, judgement = assessment.lineage, assessment.judgement
    yield from describe_rival_claims(lineage, judgement.report)
    yield from describe_statuses(assessment.statuses)
    for line in draw_text(lineage, assessment.terms, None):
        indent = " " * (len(line) - len(line.lstrip()))
        yield from wrap(printable(line.lstrip()), indent, f"{indent}    ")
    for release in (each.claim for each in lineage.releases):
        text = f"{release.predicate.purl}, {release.predicate.license}{format_log_indices([release.index])}"
        yield from _row("release", text)
    for line in describe_withdrawn(lineage):
        yield from wrap(printable(line), "", "  ")
    for facts in lineage.publishers:
        yield from _row("publisher", facts.describe(judgement.report.date))
    yield from describe_unweighed(lineage)
    yield from describe_pins(assessment.pins)
    yield from _describe_checks(assessment)
    for fact, _ in lineage.missing:
        yield from _row("missing", fact)
    yield from _describe_rules(judgement, lineage)
    yield from _describe_log(assessment)


def _row(label: str, text: str) -> list[str]:
    return wrap(printable(text), f"{label:<14}")


def _describe_checks(assessment: Assessment) -> Iterator[str]:
    """Yield the answers on evaluations, on others' checks, and on tests for this model in others (Q12)."""
    _, _, _, quality, checked, *used = assessment.answers
    answers = [("evaluation", quality)] if quality.is_answered else []
    answers += [("checks" if checked.is_answered else "checked by", checked), *(("tested for", each) for each in used)]
    for label, answer in answers:
        yield from _row(label, answer.says)
        yield from (line for sentence in answer.more for line in _row("", sentence))


def _describe_rules(judgement: Judgement, lineage: Lineage) -> Iterator[str]:
    for label, outcome in (("FAILED", Outcome.FAIL), ("undetermined", Outcome.UNABLE)):
        for result in judgement.results:
            found = [each for each in result.kept if each.outcome is outcome]
            if found and result.outcome is outcome:
                new = [each for each in found if not _repeats_gap(result, each, lineage)]
                yield from _describe_findings(label, result, new, result.counts[outcome] - len(found), lineage)
    for result in judgement.results:
        yield from _describe_findings("note", result, result.notes, 0, lineage)
    applicable = [result.outcome for result in judgement.weighing if result.outcome is not Outcome.NOT_APPLICABLE]
    passed = say("claims.kept", kept=applicable.count(Outcome.PASS), count=len(applicable))
    shown = [result for result in judgement.results if result.outcome in (Outcome.FAIL, Outcome.UNABLE)]
    caveat = "" if all(result.rule.severity.weighs for result in shown) else " Minor rules are not counted."
    yield from _row("rules", (passed if applicable else say("claims.none")) + caveat)


def _repeats_gap(result: Result, finding: RuleInstance, lineage: Lineage) -> bool:
    """Return whether a finding is about an unattested input that the lineage already lists as missing."""
    digests = _DIGEST.findall(finding.fact) if result.rule.name == "dangling-reference" else []
    return any(is_reported_missing(lineage, digest) for digest in digests)


def _describe_findings(
    label: str, result: Result, findings: Sequence[RuleInstance], unlisted: int, lineage: Lineage
) -> Iterator[str]:
    """Yield each distinct fact once, with all its subjects. ``unlisted`` counts further findings of the rule."""
    by_fact: dict[str, list[RuleInstance]] = {}
    for finding in findings:
        by_fact.setdefault(finding.fact, []).append(finding)
    groups = list(by_fact.values())
    severity = f", {result.rule.severity.value}" if label == "FAILED" else ""
    for group in groups[:_SHOWN]:
        subjects = ", ".join(dict.fromkeys(filter(None, (_name_subject(each, lineage) for each in group))))
        yield from _row(label, f"{_introduce(subjects, group[0].fact)} [{result.rule.name}{severity}]")
    if more := unlisted + sum(map(len, groups[_SHOWN:])):
        yield from _row(label, f"{more:,} more of {result.rule.name}; see --json")


def _introduce(subjects: str, fact: str) -> str:
    """Put its subjects before a fact, without repeating a name that the fact begins with."""
    kind, _, name = subjects.partition(" ")
    if name and fact.startswith(name):
        return f"{kind} {fact}"
    return f"{subjects}: {fact}" if subjects else fact


def _name_subject(finding: RuleInstance, lineage: Lineage) -> str | None:
    """Return what a finding is about, with its author unless that is the model's publisher."""
    if finding.author in (None, lineage.publisher):
        return finding.subject
    return f"{finding.subject} by {finding.author}"


def _describe_log(assessment: Assessment) -> Iterator[str]:
    judgement = assessment.judgement
    state = "intact" if judgement.ledger is Verdict.INTACT else "not confirmed"
    signers = "signers known" if judgement.signer is SignerVerdict.KNOWN else "SIGNERS NOT CONFIRMED"
    yield from _row("log", f"{state}, {signers}; size {assessment.size:,} as of {assessment.date}")
    for caution in assessment.cautions:
        yield from _row("trust", caution)
    yield f"{say('world.not-assessed')} For dates and evidence, add --verbose."


def describe_claims(claims: ShownClaims | None, closing: str | None = None) -> list[str]:
    """Format rival claims on the same weights. ``closing`` replaces the line that names the claim followed."""
    if claims is None:
        return []
    heads, *rows = tabulate_claims(claims)
    lines = [claims.heading, *claims.notes]
    for start in range(0, len(rows), _PER_ROW):
        lines += [""] if start else []
        for head, *cells in zip(heads, *rows[start : start + _PER_ROW], strict=True):
            columns = [textwrap.wrap(printable(cell), _CELL, break_on_hyphens=False) for cell in cells]
            for label, *parts in zip_longest([head], *columns, fillvalue=""):
                lines.append(f"  {label:<{_LABEL}}| {'| '.join(part.ljust(_CELL + 1) for part in parts)}".rstrip())
    return [*lines, f"{claims.shown} {CHOOSE}" if closing is None else closing]


def describe_rival_claims(lineage: Lineage, report: Report, closing: str | None = None) -> list[str]:
    """Format the claims of several authors on the weights of a lineage, as ``describe_claims`` does."""
    return describe_claims(show_claims(lineage, report), closing)
