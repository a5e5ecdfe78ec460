"""Format the answer about a model for a terminal, as ``model assess`` and ``log report`` print it."""

from __future__ import annotations

import math
from collections.abc import Sequence

from glasslog.claims.assessment.answer.rows import ModelAnswer
from glasslog_cli.output import format_row

_DAY_SECONDS = 86_400


def describe_answer(answer: ModelAnswer, cautions: Sequence[str] = ()) -> list[str]:
    """Return the heading, and one line for each item. ``cautions`` are about the log itself, and come last."""
    rows = [(row.label, [item.text for item in row.items]) for row in answer.rows]
    if cautions:
        rows.append(("log", list(cautions)))
    width = max((len(label) for label, _ in rows), default=0)

    lines = [answer.heading]
    for label, texts in rows:
        first, *others = texts
        lines.append(format_row(label, first, width))
        lines += [format_row("", text, width) for text in others]
    return lines


def advise_on_age(age: float) -> str:
    """Return the next step for a copy of the log whose age, in seconds, is beyond the limit or negative."""
    if age < 0:
        return "check this machine's clock; if it is right, tell the log's operator that the log is dated ahead"
    # A day is added, so that the limit still holds when the reader types it.
    limit = (math.ceil(age / _DAY_SECONDS) + 1) * _DAY_SECONDS
    return f"use a current node or mirror; for an answer as of that time, add --max-age {limit}"
