"""Find a long base64 value, such as a publisher's request, in a text that may have wrapped it."""

from __future__ import annotations

import re
from collections.abc import Callable
from contextlib import suppress
from itertools import islice

from glasslog.errors import DecodeError

_ENCODED = re.compile(r"\s*([A-Za-z0-9+/_=-]+)")
_PIECES_MAX = 2_000  # lines of one wrapped value
_VALUES_MAX = 16  # in one text


def find_encoded[T](text: str, prefix: str, decode: Callable[[str], T]) -> list[T]:
    """Return the distinct values in a text that are written as ``prefix`` and base64, perhaps across lines.

    Nothing marks a value's end, so it ends at the first white space where ``decode`` raises no ValueError or
    DecodeError. The encoding must therefore make a truncated value invalid.
    """
    found = list[T]()
    for start in islice(re.finditer(r"\s*".join(map(re.escape, prefix)), text), _VALUES_MAX):
        body, position = "", start.end()
        for _ in range(_PIECES_MAX):
            if (piece := _ENCODED.match(text, position)) is None:
                break
            body, position = body + piece[1], piece.end()
            with suppress(ValueError, DecodeError):
                if (value := decode(body)) not in found:
                    found.append(value)
                break
    return found
