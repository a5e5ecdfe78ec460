"""Trim the digests, addresses and authors' names on a command line, and write digests in lower case."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Any, cast

# Parameters are recognised by their placeholders in the help, or else by their names. Free text is never among them.
_PLACEHOLDERS = re.compile(
    r"\b(?:ADDRESS|COPY|DESTINATION|DIGEST|ENTRY|HEX|ID|KIT_DIGEST|LOCATION|LOG|MODEL|RESOURCE|SHA256|URI|URL|WHAT)\b"
)
_OPTIONS = {"--beacon", "--dataset", "--derived-from", "--digest", "--entry", "--fingerprint", "--node"}
_OPTIONS |= {"--base-publisher", "--me", "--publisher", "--revoke"}
_DIGEST = re.compile(r"(?:[a-z0-9-]+:)?[0-9a-f]{64}", re.ASCII | re.IGNORECASE)


def clean_parameter(parameter: Any, value: object) -> object:  # noqa: ANN401 - a private type of Typer
    """Return a parameter's value, or its values, trimmed. The name of an existing file is unchanged."""
    if isinstance(value, list | tuple):
        values = cast("list[object] | tuple[object, ...]", value)
        return type(values)(clean_parameter(parameter, item) for item in values)
    if isinstance(value, Path):
        return Path(str(clean_parameter(parameter, str(value))))
    if not isinstance(value, str) or os.path.lexists(value):
        return value
    if parameter.opts[0] not in _OPTIONS and not _PLACEHOLDERS.search(parameter.metavar or ""):
        return value

    trimmed = value.strip()
    if _DIGEST.fullmatch(trimmed):
        return trimmed.lower()  # PowerShell prints digests in upper case
    return trimmed or value
