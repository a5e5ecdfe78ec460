"""``glasslog log list --allowlist``: print what an allowlist allows and refuses, as text, CSV or JSON."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import cast

from glasslog.ledger.timestamps import day_of, format_timestamp
from glasslog.text.quoting import quote_text
from glasslog_api.verify.inventory import ASSUMPTION, InventoryRow, Verdict, list_inventory
from glasslog_api.verify.request import Request
from glasslog_api.verify.rules.log_verdict import open_log
from glasslog_cli.output import format_row, print_document, print_error, print_json, print_line, print_lines
from glasslog_host.contexts import describe_policy
from glasslog_host.csv_output import Row, write_csv

COLUMNS = ("model", "verdict", "rule", "reasons", "license", "authors", "descriptions", "changed")
_LABEL_WIDTH = len("description")
_DESCRIPTION_MAX = 300  # characters in text output


@dataclass(frozen=True, slots=True)
class Period:
    """The times from ``begins`` and before ``ends``, in milliseconds since 1970, and their description."""

    begins: int
    ends: int | None
    words: str

    def has(self, time_ms: int) -> bool:
        """Return whether a time is in the period."""
        return self.begins <= time_ms and (self.ends is None or time_ms < self.ends)


def print_inventory(request: Request, period: Period, limit: int | None, form: str) -> None:
    """Print the models that last changed in a period. With CSV, the summary goes to standard error."""
    assert request.allowlist is not None, "the request is an allowlist's"
    with open_log(request) as log:
        selected = [row for row in list_inventory(log) if period.has(row.changed_ms)]
        origin, size, as_of = log.witnessed.origin, log.witnessed.size, format_timestamp(log.witnessed.time_ms)
        unread = log.witnessed.witnessed.verdict_notes
    rows, policy = selected[:limit], describe_policy(request.policy)
    if form == "json":
        allowlist = {"path": request.allowlist.path, "sha256": request.allowlist.sha256}
        basis = {"origin": origin, "size": size, "as_of": as_of, "allowlist": allowlist, "notes": [ASSUMPTION, *unread]}
        found = {"count": len(rows), "more": len(rows) < len(selected), "models": [row.to_value() for row in rows]}
        print_json({**basis, **found, "trust_policy": policy.to_value()})
        return
    counts = Counter(row.verdict for row in selected)
    totals = ", ".join(f"{counts[verdict]:,} {verdict}" for verdict in Verdict if counts[verdict])
    changed = period.words and f" with a last change{period.words}"
    summary = [f"{totals or 'No pins or releases'}{changed} under {request.allowlist.path}"]
    summary += [f"Only {len(rows):,} are shown; for older ones, raise --limit."] if len(rows) < len(selected) else []
    summary += [f"Log: {origin} at size {size:,}, as of {as_of}", policy.line, ASSUMPTION, *unread]
    if form == "csv":
        for text in write_csv(COLUMNS, map(_to_cells, rows)):
            print_document(text)
    else:
        for row in rows:
            print_lines(_describe(row))
    for line in summary:
        (print_error if form == "csv" else print_line)(line)


def _to_cells(row: InventoryRow) -> Row:
    values = row.to_value()
    lists = {name: "; ".join(cast("Sequence[str]", value)) for name, value in values.items() if isinstance(value, list)}
    return cast("Row", values | lists)


def _describe(row: InventoryRow) -> Iterator[str]:
    fields = [] if row.rule is None else [("by", str(row.rule.rule_title))]
    fields += [("reason", f"{reason.code}: {reason.fact}") for reason in row.reasons]
    fields += [("licence", row.license or "unknown"), ("authors", ", ".join(row.authors))]
    fields += [("description", quote_text(text, _DESCRIPTION_MAX)) for text in row.descriptions]
    fields += [("changed", f"{day_of(row.changed_ms)}, log index {row.index}")]
    yield f"{row.verdict.upper()}: {row.title}"
    yield from (format_row(label, text, _LABEL_WIDTH) for label, text in fields)
    yield ""
