"""Parse JSON strictly, refusing what has no canonical form (specs/protocol/datasets.md, D3 and D11).

The parser is the standard library's. Faster libraries cannot parse one value of a stream, or they refuse a lone
surrogate even in a field that ``--field`` leaves out, which would change what a dataset may hold.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from math import inf

from glasslog_artifacts.datasets.json_scalars import Json, JsonError, write_numbers

DEPTH_MAX = 128
ITEMS_MAX = 1_000_000
LARGE_BYTES = 1 << 20  # a shorter text cannot exceed ITEMS_MAX

_WHITE_SPACE = " \t\r\n"
_NESTING = frozenset((dict, list))


def parse(data: bytes) -> Json:
    """Parse a JSON text. Its objects keep their fields in the order given.

    Raises:
        JsonError: DATA-14 not JSON, or a duplicate field; DATA-15 a number that would change; DATA-16 too deep or too
            many items; DATA-17 not UTF-8.
    """
    try:
        text = data.decode()
    except UnicodeDecodeError as error:
        raise JsonError("DATA-17", f"is not UTF-8 at byte {error.start}") from None
    if len(data) > LARGE_BYTES:
        _check_items(text, 0, len(text))
    size = len(text)
    try:
        # ``JSONDecoder.decode`` does the same with two regular expressions, which cost as much as a short record.
        value, end = _decode_next(text, size - len(text.lstrip(_WHITE_SPACE)))
    except (json.JSONDecodeError, RecursionError) as error:
        raise _explain(error, where=True) from None
    if end < size and (extra := text[end:].lstrip(_WHITE_SPACE)):
        raise _explain(json.JSONDecodeError("Extra data", text, size - len(extra)), where=True)
    if size > 2 * DEPTH_MAX:
        _check_depth(value, 0)
    return value


def parse_next(text: str, at: int) -> tuple[Json, int]:
    """Parse the JSON value at position ``at`` and return it with its end; raises as ``parse``."""
    try:
        value, end = _decode_next(text, at)
    except (json.JSONDecodeError, RecursionError) as error:
        if isinstance(error, json.JSONDecodeError) and error.pos - at > LARGE_BYTES:
            _check_items(text, at, error.pos)  # the text may only be incomplete, but more of it would not help
        raise _explain(error, where=False) from None
    if end - at > LARGE_BYTES:
        _check_items(text, at, end)
    if end - at > 2 * DEPTH_MAX:
        _check_depth(value, 0)
    return value, end


def make_object(pairs: Sequence[tuple[str, Json]]) -> dict[str, Json]:
    """Return the object with these fields; raises JsonError DATA-14 for a duplicate field."""
    fields = dict(pairs)
    if len(fields) < len(pairs):
        name = find_duplicate([name for name, _ in pairs])
        raise JsonError("DATA-14", f"has the field {ascii(name)[:60]} twice")
    return fields


def find_duplicate(names: Sequence[str]) -> str | None:
    """Return the first name that is repeated."""
    seen = set[str]()
    for name in names:
        if name in seen:
            return name
        seen.add(name)
    return None


def _check_items(text: str, start: int, end: int) -> None:
    if sum(text.count(character, start, end) for character in ",[{") > ITEMS_MAX:
        raise JsonError("DATA-16", f"holds more than {ITEMS_MAX} items")


def _check_depth(value: Json, depth: int) -> None:
    if not isinstance(value, (dict, list)):
        return
    if depth >= DEPTH_MAX:
        raise JsonError("DATA-16", f"is nested deeper than {DEPTH_MAX}")
    items = value.values() if isinstance(value, dict) else value
    if not _NESTING.isdisjoint(map(type, items)):
        for item in items:
            _check_depth(item, depth + 1)


def _explain(error: json.JSONDecodeError | RecursionError, *, where: bool) -> JsonError:
    if isinstance(error, RecursionError):
        return JsonError("DATA-16", f"is nested deeper than {DEPTH_MAX}")
    place = f" at character {error.pos}" if where else ""
    return JsonError("DATA-14", f"is not JSON: {error.msg.lower().removesuffix(' at')}{place}", error.pos)


def _read_integer(text: str) -> int:
    if len(text) < 19:  # so it fits in 64 bits
        return int(text)
    if len(text) < 40:
        number = int(text)
        if -(1 << 63) <= number < 1 << 64:
            return number
        # A double below 1e21 is written without an exponent, and whatever is written must parse again.
        if write_numbers([float(number)]) == [text.encode()]:
            return number
    raise JsonError("DATA-15", f"holds the integer {text[:24]}, which does not fit in 64 bits")


def _read_float(text: str) -> float:
    number = float(text)
    if 0.0 < abs(number) < inf:
        return number
    significant_digits = text.lower().partition("e")[0].strip("-0.")
    if significant_digits:
        raise JsonError("DATA-15", f"holds the number {text[:24]}, which is outside the range of a double")
    return number


def _refuse_constant(word: str) -> Json:
    raise JsonError("DATA-15", f"holds {word}, which is not valid JSON")


_decode_next: Callable[[str, int], tuple[Json, int]] = json.JSONDecoder(
    object_pairs_hook=make_object, parse_float=_read_float, parse_int=_read_integer, parse_constant=_refuse_constant
).raw_decode
