"""Format the labels, verdicts and dates that reports and commands share."""

from __future__ import annotations

import re
from collections.abc import Sequence
from datetime import UTC, datetime

from glasslog.ledger.timestamps import BY_OPERATOR, CLAIMED
from glasslog.report.document import (
    CustodyRuleResult,
    ExaminedLog,
    ReportDocument,
    ShownAttestation,
    ShownClaims,
    VerdictAnswer,
)
from glasslog.text.sentences import format_log_indices, say
from glasslog_reader.reporting.safe_text import show

DRAWN_MAX, ABREAST_MAX = 24, 3  # lineage nodes drawn in total and per row; a table lists the rest
_SOUND = ("intact", "intact-except-withheld", "known")
_NAMES = {"unable": "undetermined", "intact-except-withheld": "intact except for withheld entries"}
_TONES = {
    "intact": "plain",
    "intact-except-withheld": "missing",
    "known": "plain",
    "consistent": "plain",
    "broken": "failed",
    "contradictory": "failed",
    "incomplete": "missing",
    "not assessed": "missing",
}
_MONTHS = (
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
)
_TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ", re.ASCII)
RESULTS = {"fail": "fails", "unable": "undetermined", "pass": "passes", "not-applicable": "not applicable"}
COMPARED = {
    "same": "same history",
    "prefix": "same history",
    "fork": "fork",
    "undecided": "undetermined",
}
_ORDER = {"fail": 0, "unable": 1, "pass": 2, "not-applicable": 3}
_WEIGHT = {"critical": 0, "major": 1, "minor": 2, "note": 3}


def describe_about(rule: CustodyRuleResult) -> str:
    """Return the verdict that a rule contributes to, with the rule's severity if it failed."""
    about = say(f"verdict.{rule.verdict}").lower()
    return f"{rule.severity}, {about}" if rule.result == "fail" else about


def order_rules(rules: Sequence[CustodyRuleResult]) -> list[CustodyRuleResult]:
    """Sort rules by result (failed first, then undetermined), then by severity."""
    return sorted(rules, key=lambda rule: (_ORDER[rule.result], _WEIGHT[rule.severity], rule.rule))


def describe_result(rule: CustodyRuleResult) -> str:
    """Return a rule's result, with the counts of its instances if their results differ."""
    counts = {"passed": rule.passed, "failed": rule.failed, "undetermined": rule.unable}
    found = [f"{count} {result}" for result, count in counts.items() if count]
    return f"{RESULTS[rule.result]} ({', '.join(found)})" if len(found) > 1 else RESULTS[rule.result]


def find_tone(answer: VerdictAnswer) -> str:
    """Return a verdict's tone. A good one has no colour, so that it is not read as approval of the model."""
    return _TONES.get(answer.result or answer.word, "flagged")


def title_verdict(answer: VerdictAnswer) -> str:
    """Return what a verdict is about, and its result."""
    return f"{say(f'verdict.{answer.of}')}: {name_verdict(answer)}"


def name_verdict(answer: VerdictAnswer) -> str:
    """Return a verdict's display name."""
    if answer.result is not None:
        return say(f"result.{answer.result}")
    return _NAMES.get(answer.word, answer.word)


def title_points(answer: VerdictAnswer) -> str:
    """Return the heading above a verdict's reasons, which never calls missing information a contradiction."""
    return say(f"claims.points.{answer.result}")


def conclude(document: ReportDocument) -> tuple[str, str]:
    """Return the verdicts on a whole log as one sentence, with its tone."""
    ledger, signer, claims, _ = document.summary.answers
    if ledger.word not in _SOUND:
        return say("page.conclusion.unverified"), find_tone(ledger)
    decisive = claims if claims.result == "contradictory" or signer.word in _SOUND else signer
    return say("page.conclusion.whole", ledger=name_verdict(ledger), result=name_verdict(claims)), find_tone(decisive)


def count_links(document: ReportDocument) -> list[str]:
    """Return the sentence that counts the links which flag a work, if there are any."""
    count = sum(test.flagged is not None for group in document.examined for test in group.tests)
    return [say("page.conclusion.links", count=count)] if count else []


def list_log_faults(document: ReportDocument) -> list[VerdictAnswer]:
    """Return the verdicts on the log and its signers that are not good, unless a fork's warning explains them."""
    if document.summary.warning:
        return []
    return [answer for answer in document.summary.answers[:2] if answer.word not in _SOUND]


def describe_unexamined(document: ReportDocument) -> list[str]:
    """Return the sentence that counts the leaves which only another copy has, if there are any (G10)."""
    count = document.summary.unexamined
    return [say("page.conclusion.unexamined", count=count, size=document.log.size)] if count else []


def tabulate_claims(claims: ShownClaims) -> list[tuple[str, ...]]:
    """Return the table of several authors' claims: the headings, then a row for each claim."""
    heads = [say(f"model.claims.{head}") for head in ("author", "name", "licence", "date", "origin", "withdrawal")]
    rows = [tuple(heads)]
    for row in claims.rows:
        entered = f"{show_date(row.date)}, {row.date_basis}{format_log_indices([row.index])}"
        rows.append((row.author, row.name, row.licence, entered, row.origin, row.withdrawal))
    return rows


def describe_date(stated: ShownAttestation) -> str:
    """Format an attestation's date and its basis.

    If only the proposer or a single operator vouches for it, add the latest date that the checkpoint allows.
    """
    by = stated.no_later_than if stated.date_basis in (CLAIMED, BY_OPERATOR) else None
    return f"{show_date(stated.date)}, {stated.date_basis}{'' if by is None else f'; logged by {show_date(by)}'}"


def describe_newest(log: ExaminedLog) -> str:
    """Return the date of a log's last height."""
    return "none" if log.date is None else f"{show_date(log.date)}, {log.date_basis}"


def read_dates(sentence: str) -> str:
    """Reformat the RFC 3339 times in a sentence for people."""
    return _TIME.sub(lambda found: show_date(found[0]), sentence)


def show_date(text: str) -> str:
    """Format an RFC 3339 UTC time for people. Any other text, which a bundle may contain, is only made safe."""
    try:
        time = datetime.strptime(text, "%Y-%m-%dT%H:%M:%SZ").replace(tzinfo=UTC)
    except ValueError:
        return show(text)
    return f"{time.day} {_MONTHS[time.month - 1]} {time.year}, {time:%H:%M:%S} UTC"
