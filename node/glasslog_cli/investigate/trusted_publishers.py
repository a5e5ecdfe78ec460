"""The ``--trust`` option of the detection tests (specs/protocol/publishers.md, PB13)."""

from __future__ import annotations

import re
from typing import Annotated

import typer

TrustedIds = Annotated[
    list[str] | None,
    typer.Option(
        "--trust",
        metavar="ID",
        help="The ID of a publisher that you know to be independent of the other parties. Repeatable.",
    ),
]


def read_trusted(words: list[str] | None) -> frozenset[bytes]:
    """Return the publisher IDs given with ``--trust``. A name is refused, because it is only the sponsor's claim."""
    for word in words or ():
        if not re.fullmatch("[0-9a-fA-F]{64}", word):
            raise typer.BadParameter(f"{word!r} is not a publisher ID of 64 hexadecimal digits", param_hint="--trust")
    return frozenset(map(bytes.fromhex, words or ()))
