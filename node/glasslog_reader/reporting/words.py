"""What pages and print show alike, for readers who never saw a log: verdicts, results, dates."""

from __future__ import annotations

import re
from collections.abc import Sequence
from datetime import UTC, datetime

from glasslog.dating import CLAIMED
from glasslog.report.document import (
    Examined,
    ExaminedLog,
    JudgedRule,
    ReportDocument,
    ShownClaims,
    Stated,
    VerdictAnswer,
)
from glasslog.sentences import say, show_places
from glasslog_reader.reporting.legible import show

SECTIONS = ("stated", "tested", "log", "rules", "lineage", "record", "keys", "not", "reply", "again")
DRAWN_MAX, ABREAST_MAX = 24, 3  # parts of a lineage that are drawn, in all and in a row; tables have the others
_GRADES = {
    "intact": "good", "known": "good", "consistent": "good", "broken": "bad", "contradictory": "bad",
    "contested": "contested",
}  # fmt: skip
_MONTHS = (
    "January", "February", "March", "April", "May", "June", "July", "August", "September", "October", "November",
    "December",
)  # fmt: skip
_TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ", re.ASCII)
RESULTS = {"fail": "fails", "unable": "cannot be said", "pass": "holds", "not-applicable": "nothing to judge"}
COMPARED = {
    "same": "one history", "prefix": "one history", "fork": "two histories", "undecided": "cannot be said",
}  # fmt: skip
_ORDER = {"fail": 0, "unable": 1, "pass": 2, "not-applicable": 3}
_WEIGHT = {"critical": 0, "major": 1, "minor": 2, "note": 3}


def title_section(name: str) -> str:
    """Return the heading of a section, with its number."""
    return f"{SECTIONS.index(name) + 1} {say(f'section.{name}')}"


def describe_about(rule: JudgedRule) -> str:
    """Return which verdict a rule is about, and how much it weighs that it is broken: nothing else weighs anything."""
    about = say(f"verdict.{rule.verdict}").lower()
    return f"{rule.severity}, {about}" if rule.result == "fail" else about


def order_rules(rules: Sequence[JudgedRule]) -> list[JudgedRule]:
    """Return what failed first, then what cannot be said, and the weightier before the lighter."""
    return sorted(rules, key=lambda rule: (_ORDER[rule.result], _WEIGHT[rule.severity], rule.rule))


def grade(answer: VerdictAnswer) -> str:
    """Return how a verdict is coloured: ``good``, ``bad``, ``contested`` or ``open``."""
    return _GRADES.get(answer.result or answer.word, "open")


def title_tests(examined: Examined) -> str:
    """Return the heading of one examiner's tests of one suspect."""
    suspect = show(examined.suspect, 80) or f"{(examined.digest or '')[:16]}…"
    return say("finding.group", suspect=suspect, examiner=show(examined.examiner, 80), author=show(examined.author, 80))


def list_tests(document: ReportDocument) -> list[str]:
    """Return the tests that a report tells of, each once: they are explained beforehand."""
    return list(dict.fromkeys(one.test for examined in document.examined for one in examined.tests))


def name_verdict(answer: VerdictAnswer) -> str:
    """Return a verdict as people read it."""
    if answer.result is not None:
        return say(f"result.{answer.result}")
    return "cannot be said" if answer.word == "unable" else answer.word


def title_points(answer: VerdictAnswer) -> str:
    """Return the heading of a verdict's points: missing information is not called a contradiction."""
    return say(f"claims.points.{answer.result}")


def tabulate_claims(claims: ShownClaims) -> list[tuple[str, ...]]:
    """Return the table of several authors' claims: the headings, then a row for each claim."""
    heads = [say(f"model.claims.{head}") for head in ("author", "name", "licence", "date", "origin", "withdrawal")]
    rows = [tuple(heads)]
    for row in claims.rows:
        entered = f"{show_date(row.date)}, {row.date_basis}{show_places([row.index])}"
        rows.append((row.author, row.name, row.licence, entered, row.origin, row.withdrawal))
    return rows


def describe_date(stated: Stated) -> str:
    """Return a statement's date and what it rests on; beside a leader's word, by when it was there in any case."""
    by = stated.no_later_than if stated.date_basis == CLAIMED else None
    return f"{show_date(stated.date)}, {stated.date_basis}{'' if by is None else f'; there by {show_date(by)}'}"


def describe_newest(log: ExaminedLog) -> str:
    """Return the date of a log's last height."""
    return "none" if log.date is None else f"{show_date(log.date)}, {log.date_basis}"


def read_dates(sentence: str) -> str:
    """Return a sentence with its times as people read them."""
    return _TIME.sub(lambda found: show_date(found[0]), sentence)


def show_date(text: str) -> str:
    """Return an RFC 3339 time in UTC as people read it; any other text as it is, for a bundle may say anything."""
    try:
        time = datetime.strptime(text, "%Y-%m-%dT%H:%M:%SZ").replace(tzinfo=UTC)
    except ValueError:
        return show(text)
    return f"{time.day} {_MONTHS[time.month - 1]} {time.year}, {time:%H:%M:%S} UTC"
