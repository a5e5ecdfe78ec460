"""Summarise an assessment on one screen. The summary shortens the evidence, and keeps every flag, failure and gap."""

from __future__ import annotations

import re
import textwrap
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import groupby, zip_longest
from typing import NamedTuple

from glasslog.audit import Report, Verdict
from glasslog.claims.assessment.compliance_profiles import Coverage
from glasslog.claims.assessment.model_assessment import Assessment
from glasslog.claims.disputes.headline import Headline
from glasslog.claims.lineage.lineage import Lineage, describe_withdrawn
from glasslog.claims.rules.rule_engine import Outcome, Result, RuleInstance
from glasslog.claims.rules.verdicts import ClaimsResult, Judgement, SignerVerdict
from glasslog.claims.verdict.objections import Level
from glasslog.ledger.timestamps import format_timestamp
from glasslog.report.document import ShownClaims
from glasslog.report.summary import show_claims
from glasslog.text.plurals import count_of
from glasslog.text.quoting import add_version, quote_name, quote_title
from glasslog.text.sentences import format_log_indices, say
from glasslog_cli.investigate.lineage_text import describe_unweighed, is_reported_missing, list_rows
from glasslog_cli.output import format_row, printable
from glasslog_cli.verdicts import describe_pins, describe_statuses
from glasslog_reader._reporting.shared_wording import tabulate_claims

_SHOWN = 3  # findings of one rule with one outcome; the rest are counted
_DIGEST = re.compile(r"\b[0-9a-f]{16}\b")
_PER_ROW, _LABEL, _CELL = 2, 15, 28  # claims per row and column widths, chosen to fit 80 columns
_GAP = "gap"
CHOOSE = "Select another with --publisher NAME."


class _Row(NamedTuple):
    """A row of the summary. It stands for several ``findings`` if it counts those that are not listed."""

    label: str
    text: str
    findings: int = 1


def describe_result(assessment: Assessment) -> list[str]:
    """Return the first lines of an assessment: its result, with whatever the result alone would hide."""
    result = assessment.result
    flags = dict.fromkeys(notice.title for notice in assessment.notices if notice.kind != result.value)
    if not assessment.known and result is not ClaimsResult.UNDETERMINED:
        if flags:
            unconfirmed = "" if assessment.judgement.ledger is Verdict.INTACT else " in an unconfirmed log"
            return [f"UNCLAIMED{unconfirmed}, and FLAGGED: {'; '.join(flags)}"]
        return ["NO CLAIM FOUND: glasslog can read no claim on these weights in this log."]
    headline, meaning = say(f"result.{result.value}").upper(), say(f"result.{result.value}.means")
    if has_summary(assessment) and (counted := _count_gaps(assessment)) is not None:
        meaning = f"{_name_claim(assessment.lineage)} has {counted} and no contradiction"
    if assessment.judgement.ledger is not Verdict.INTACT and result is not ClaimsResult.UNDETERMINED:
        headline += " in an unconfirmed log"
    if flags:
        return [f"{headline}, and FLAGGED: {'; '.join(flags)}", meaning]
    return [f"{headline}: {meaning}"]


def describe_headline(headline: Headline | None) -> list[str]:
    """Return a model's headline and the facts behind it; nothing if no test, replay or gap gives a conclusion."""
    if headline is None or not headline.sentence:
        return []
    lines = [headline.sentence]
    for section, points in groupby(headline.points, lambda point: point.section):
        lines.append(f"  {say(f'headline.section.{section}')}")
        lines += [f"    {point.sentence}{format_log_indices(point.indices)}" for point in points]
    return lines


def _list_weighed(assessment: Assessment) -> set[int]:
    """Return the log indices of the results that the headline has dealt with, which the summary does not repeat."""
    headline = assessment.headline
    return headline.covered if headline is not None and headline.sentence else set()


def _count_gaps(assessment: Assessment) -> str | None:
    """Return the number of gaps in words, if they alone decide the result."""
    if assessment.result is ClaimsResult.CONSISTENT:
        return "no gap"
    count = sum(row.findings for row in _list_findings(assessment.judgement, assessment.lineage) if row.label == _GAP)
    count += sum(answer.coverage is Coverage.MISSING for _, answer in assessment.documented)
    return count_of(count, "gap") if count and assessment.result is ClaimsResult.INCOMPLETE else None


def _name_claim(lineage: Lineage) -> str:
    versions = [each.claim.predicate.version for each in lineage.releases]
    name = lineage.nodes[lineage.root].name or lineage.root.hex()[:16]
    return f"{quote_title(name, versions[0] if len(versions) == 1 else None)} by {lineage.publisher}"


def has_summary(assessment: Assessment) -> bool:
    """Return whether there is a claim to summarise, in a log that is neither broken nor partly unread."""
    return assessment.known and bool(assessment.cards)


def summarise(assessment: Assessment) -> Iterator[str]:
    """Yield what follows the result: objections, the lineage, others' checks, gaps, and the state of the log."""
    lineage, judgement = assessment.lineage, assessment.judgement
    yield from describe_rival_claims(lineage, judgement.report)
    weighed = _list_weighed(assessment)
    for status in assessment.statuses:
        shown = [each for each in status.objections if each.level is not Level.NOTE or weighed.isdisjoint(each.indices)]
        yield from describe_statuses([replace(status, objections=tuple(shown))])
    yield from describe_withdrawn(lineage)
    rows = [_Row(*row) for row in list_rows(lineage, assessment.training, assessment.terms)]
    for release in (each.claim for each in lineage.releases):
        if len(lineage.releases) > 1 or release.predicate.license != rows[0].text:  # otherwise all of it is shown
            text = f"{release.predicate.purl}, {release.predicate.license}{format_log_indices([release.index])}"
            rows.append(_Row("release", text))
    rows += [_Row("publisher", facts.describe(judgement.report.date)) for facts in lineage.publishers]
    rows += [*_list_checks(assessment), *_list_findings(judgement, lineage), *_describe_log(assessment)]
    width = min(_LABEL, max(len(row.label) for row in rows))
    yield from (format_row(row.label, row.text, width) for row in rows)
    yield from describe_unweighed(lineage)
    yield from describe_pins(assessment.pins)


def describe_limits(assessment: Assessment) -> str:
    """Return the summary's last line, which says whose claims it repeats."""
    _, _, _, _, checked, *_ = assessment.answers
    limit = "no log can show that they are true" if checked.is_answered else "no other check was found"
    return f"These are {assessment.lineage.publisher}'s claims; {limit}. Details: --verbose"


def _list_checks(assessment: Assessment) -> Iterator[_Row]:
    """Yield the answers on evaluations, on others' checks, and on tests for this model in others (Q12)."""
    _, _, _, quality, checked, *used = assessment.answers
    answers = [("evaluation", quality)] if quality.is_answered else []
    answers += [("checks", checked)] if checked.is_answered or checked.more else []
    weighed = _list_weighed(assessment)
    hidden = {
        test.brief
        for test in assessment.examinations
        if test.index in weighed or (test.suspect.digest == test.reference.digest and not test.links)
    }
    for label, answer in (*answers, *(("tested for", each) for each in used)):
        sentences = [sentence for sentence in (answer.says, *answer.more) if sentence not in hidden]
        if not answer.indices or not weighed.issuperset(answer.indices):
            yield from (_Row("" if place else label, sentence) for place, sentence in enumerate(sentences))


def _list_findings(judgement: Judgement, lineage: Lineage) -> Iterator[_Row]:
    """Yield the missing inputs, and then what the custody rules found. A minor rule leaves no gap."""
    yield from (_Row(_GAP, fact) for fact, _ in lineage.missing)
    weighing = {result.rule.name for result in judgement.weighing}
    for outcome in (Outcome.FAIL, Outcome.UNABLE):
        for result in judgement.results:
            found = [each for each in result.kept if each.outcome is outcome]
            if found and result.outcome is outcome:
                label = (
                    "FAILED" if outcome is Outcome.FAIL else _GAP if result.rule.name in weighing else "undetermined"
                )
                new = [each for each in found if not _repeats_gap(result, each, lineage)]
                yield from _describe_findings(label, result, new, result.counts[outcome] - len(found), lineage)
    for result in judgement.results:
        yield from _describe_findings("note", result, result.notes, 0, lineage)


def _repeats_gap(result: Result, finding: RuleInstance, lineage: Lineage) -> bool:
    """Return whether a finding is about an origin or an unattested input that the lineage already lists as missing."""
    digests = _DIGEST.findall(finding.fact)
    if result.rule.name == "orphan-weights" and digests == [lineage.root.hex()[:16]]:
        name = quote_name(lineage.nodes[lineage.root].name)
        return say("lineage.missing.origin", author=lineage.publisher, name=name) in dict(lineage.missing)
    return result.rule.name == "dangling-reference" and any(is_reported_missing(lineage, each) for each in digests)


def _describe_findings(
    label: str, result: Result, findings: Sequence[RuleInstance], unlisted: int, lineage: Lineage
) -> Iterator[_Row]:
    """Yield each distinct fact once, with all its subjects. ``unlisted`` counts further findings of the rule."""
    by_fact: dict[str, list[RuleInstance]] = {}
    for finding in findings:
        by_fact.setdefault(finding.fact, []).append(finding)
    groups, model = list(by_fact.values()), lineage.nodes[lineage.root]
    severity = f", {result.rule.severity.value}" if label == "FAILED" else ""
    for group in groups[:_SHOWN]:
        subjects = ", ".join(dict.fromkeys(filter(None, (_name_subject(each, lineage) for each in group))))
        subjects = "" if subjects == f"model “{add_version(model.name, model.version)}”" else subjects
        yield _Row(label, f"{_introduce(subjects, group[0].fact)} [{result.rule.name}{severity}]")
    if more := unlisted + sum(map(len, groups[_SHOWN:])):
        yield _Row(label, f"{more:,} more of {result.rule.name}; see --json", more)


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


def _describe_log(assessment: Assessment) -> Iterator[_Row]:
    judgement, labels = assessment.judgement, assessment.judgement.report.labels.labels
    state = judgement.report.state if judgement.ledger is Verdict.INTACT else "not confirmed"
    if labels and all(label.operator is not None for label in labels):
        yield _Row("log", f"{state} as of {format_timestamp(assessment.now)}; one operator vouches for it")
    else:
        yield _Row("log", f"{state} as of {assessment.date}")
        yield from (_Row("trust", caution) for caution in assessment.cautions)
    if judgement.signer is not SignerVerdict.KNOWN:
        yield _Row("signers", "NOT CONFIRMED")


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
