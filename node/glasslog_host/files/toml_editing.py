"""Change values in a TOML file that people also edit, and keep its comments and layout."""

from __future__ import annotations

from collections.abc import Callable, MutableMapping
from typing import Any

import tomlkit
from tomlkit.exceptions import TOMLKitError

from glasslog_host.text_files import TextError, decode_text, parse_table

type Table = MutableMapping[str, Any]

_BY_HAND = "make the change by hand"


def edit_toml(data: bytes, change: Callable[[Table], object]) -> bytes:
    """Return a document after ``change`` has been applied to its top-level table.

    Raises:
        TextError: it is not TOML, or the result would differ in anything else.
    """
    wanted = parse_table(data)
    change(wanted)
    try:
        document = tomlkit.parse(decode_text(data))
        change(document)
    except (TOMLKitError, ValueError) as error:
        raise TextError(f"cannot be edited as TOML: {error}", _BY_HAND) from error
    edited = tomlkit.dumps(document).encode()
    # The file decides who may use a node, and a node reads it with another parser.
    if parse_table(edited) != wanted:
        raise TextError("cannot be edited without changing other settings", _BY_HAND)
    return edited


def open_table(table: Table, *names: str) -> Table:
    """Return the table at a path of keys, and add it if it is missing."""
    for name in names:
        if name not in table:
            table[name] = {}
        table = table[name]
    return table
