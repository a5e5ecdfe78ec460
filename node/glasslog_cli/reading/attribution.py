"""``--publisher``, and several authors' claims on the same weights in columns."""

from __future__ import annotations

import textwrap
from itertools import zip_longest
from typing import TYPE_CHECKING, Annotated

import typer

from glasslog_cli.output import printable

if TYPE_CHECKING:
    from glasslog.report.document import ShownClaims

_ABREAST, _LABEL, _CELL = 2, 15, 39  # claims in a row, and column widths: lines fit 100 columns
CHOOSE = "Select another with --publisher NAME."

Publisher = Annotated[
    str | None,
    typer.Option(metavar="NAME", help="Whose claim to follow, if several authors entered the weights. Default: first."),
]


def describe_claims(claims: ShownClaims | None, closing: str | None = None) -> list[str]:
    """Return the claims side by side. ``closing`` replaces the line that says which claim is followed."""
    if claims is None:
        return []
    from glasslog_reader.reporting.words import tabulate_claims  # lazy, for start-up

    heads, *rows = tabulate_claims(claims)
    lines = [claims.heading, *claims.notes]
    for start in range(0, len(rows), _ABREAST):
        lines += [""] if start else []
        for head, *cells in zip(heads, *rows[start : start + _ABREAST], strict=True):
            columns = [textwrap.wrap(printable(cell), _CELL, break_on_hyphens=False) for cell in cells]
            for label, *parts in zip_longest([head], *columns, fillvalue=""):
                lines.append(f"  {label:<{_LABEL}}| {'| '.join(part.ljust(_CELL + 1) for part in parts)}".rstrip())
    return [*lines, f"{claims.shown} {CHOOSE}" if closing is None else closing]
