"""Format several authors' claims on the same weights, side by side."""

from __future__ import annotations

import textwrap
from itertools import zip_longest

from glasslog.audit import Report
from glasslog.claims.lineage.lineage import Lineage
from glasslog.report.document import ShownClaims
from glasslog.report.summary import show_claims
from glasslog_cli.output import printable
from glasslog_reader.reporting.shared_wording import tabulate_claims

_PER_ROW, _LABEL, _CELL = 2, 15, 28  # claims per row and column widths, chosen to fit 80 columns
CHOOSE = "Select another with --publisher NAME."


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
