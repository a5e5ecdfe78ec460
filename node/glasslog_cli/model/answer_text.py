"""Format the answer about a model for a terminal, as ``model assess`` and ``log report`` print it."""

from __future__ import annotations

from collections.abc import Sequence

from glasslog.claims.assessment.answer.rows import ModelAnswer
from glasslog.text.sentences import format_log_indices
from glasslog_cli.output import format_row


def describe_answer(answer: ModelAnswer, cautions: Sequence[str] = (), *, cites: bool = False) -> list[str]:
    """Return the heading, and one line for each item. ``cautions`` are about the log itself, and come last.

    With ``cites``, each item ends with its log indices.
    """
    rows: list[tuple[str, list[str]]] = []
    for row in answer.rows:
        texts = [item.text + format_log_indices(item.indices if cites else ()) for item in row.items]
        rows.append((row.label, texts))
    if cautions:
        rows.append(("log", list(cautions)))
    width = max((len(label) for label, _ in rows), default=0)

    lines = [answer.heading]
    for label, texts in rows:
        first, *others = texts
        lines.append(format_row(label, first, width))
        lines += [format_row("", text, width) for text in others]
    return lines
