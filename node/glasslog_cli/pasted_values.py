"""Clean the digests, addresses and authors' names on a command line, which people copy from mails and chats."""

from __future__ import annotations

import os
import re
from typing import Any, cast

from glasslog.text.pasted_text import clean_name, clean_value

# Parameters are recognised by their placeholders in the help, or else by their names. Free text is never among them.
_PLACEHOLDERS = re.compile(
    r"\b(?:ADDRESS|COPY|DESTINATION|DIGEST|ENTRY|HEX|ID|KIT_DIGEST|LOCATION|LOG|MODEL|RESOURCE|SHA256|URI|URL|WHAT)\b"
)
_OPTIONS = frozenset(("--beacon", "--dataset", "--derived-from", "--digest", "--entry", "--fingerprint", "--node"))
# These take no paths and no free text, so every value is cleaned.
_IDENTIFIERS = frozenset(("--base-publisher", "--me", "--pinned-by", "--publisher", "--revoke", "--trust", "--waive"))
_DIGEST_OR_URL = re.compile(r"(?:[a-z0-9-]+:)?[0-9a-f]{64}|[a-z0-9]+://\S+")


def clean_parameter(parameter: Any, value: object) -> object:  # noqa: ANN401 - a private type of Typer
    """Return a parameter's unconverted value, or its values, without what pasting added."""
    if isinstance(value, list | tuple):
        values = cast("list[object] | tuple[object, ...]", value)
        return type(values)(clean_parameter(parameter, item) for item in values)
    if not isinstance(value, str):
        return value
    if parameter.opts[0] in _IDENTIFIERS:
        return clean_name(value)
    if parameter.opts[0] in _OPTIONS or _PLACEHOLDERS.search(parameter.metavar or ""):
        cleaned = clean_value(value)
        if cleaned != value and _DIGEST_OR_URL.fullmatch(cleaned) and not os.path.lexists(value):
            return cleaned
    return value
