"""The ``--trust`` option of the detection tests (specs/protocol/publishers.md, PB13)."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Annotated

import typer

from glasslog_cli.output import print_error

TrustedIds = Annotated[
    list[str] | None,
    typer.Option(
        "--trust",
        metavar="NAME|ID",
        help="A member's name or a publisher's ID that you know to be independent of the other parties. Repeatable.",
    ),
]
_ID = re.compile("[0-9a-f]{64}")


def read_trusted(words: list[str] | None) -> tuple[str, ...]:
    """Return the members' names and publishers' IDs. A publisher's name is refused: it is only the sponsor's claim."""
    from glasslog_reader.trusted_examiners import read_trust

    trust = read_trust(words)
    for word in trust:
        if "@" in word:
            raise typer.BadParameter(f"{word!r} is not a publisher ID of 64 hexadecimal digits", param_hint="--trust")
    return trust


def read_trusted_ids(words: list[str] | None) -> frozenset[bytes]:
    """Return the publishers' IDs, for a test that weighs no member's result, and say that a name changes nothing."""
    trust = read_trusted(words)
    for word in trust:
        if not _ID.fullmatch(word):
            print_error(
                f"note: --trust {word} has no effect here: only a publisher's ID of 64 digits changes this test"
            )
    return select_ids(trust)


def select_ids(trust: Iterable[str]) -> frozenset[bytes]:
    """Return the publishers' IDs among the result of ``read_trusted``."""
    return frozenset(map(bytes.fromhex, filter(_ID.fullmatch, trust)))
