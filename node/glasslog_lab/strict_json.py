"""Parse untrusted JSON strictly, with one-line errors (specs/protocol/formats.md, M2).

JSON must be RFC 8259 without duplicate keys, and is limited in depth and number range.
"""

from __future__ import annotations

import json
import math
import re
from collections import Counter

from glasslog_host.errors import OperatingError
from glasslog_host.text_files import in_utf8

type Json = dict[str, Json] | list[Json] | str | int | float | bool | None
DEPTH_MAX = 64
_DIGITS_MAX = 40
EXACT_MAX = 2**53  # doubles above this cannot represent every integer
_SURROGATE = re.compile("[\ud800-\udfff]")
_FACT_CHARACTERS = 400


def refusal(code: str, where: str, fact: str, next_step: str | None = None) -> OperatingError:
    """Build the error for invalid input, formatted as ``CODE where: fact. Next: step``."""
    return OperatingError(code, f"{where[:_FACT_CHARACTERS]}: {fact[:_FACT_CHARACTERS]}", next_step)


def decode_utf8(data: bytes, where: str) -> str:
    """Decode UTF-8, or raise OperatingError IMPORT-02."""
    try:
        return data.decode("utf-8")
    except UnicodeDecodeError as error:
        raise refusal("IMPORT-02", where, f"is not UTF-8 at byte {error.start}", "save it as UTF-8") from error


def load_json(data: bytes, where: str) -> Json:
    """Parse JSON strictly.

    Raises:
        OperatingError: IMPORT-02 for invalid JSON, a duplicate key, a lone surrogate or an out-of-range number;
            IMPORT-03 for nesting deeper than 64.
    """
    try:
        value: Json = json.loads(
            decode_utf8(in_utf8(data), where),
            object_pairs_hook=_read_fields,
            parse_int=read_number,
            parse_float=read_number,
            parse_constant=_refuse_constant,
        )
    except json.JSONDecodeError as error:
        if not error.doc[error.pos :].strip() or error.msg.startswith("Unterminated string"):
            fact = f"is truncated: it ends at line {error.lineno}, in the middle of its JSON"
            raise refusal("IMPORT-02", where, fact, "fetch it again: the end is missing") from error
        fault = error.msg.lower().removesuffix(" at")
        raise refusal("IMPORT-02", where, f"is not JSON: {fault} at line {error.lineno}") from error
    except RecursionError as error:
        raise refusal("IMPORT-03", where, f"is nested deeper than {DEPTH_MAX}") from error
    except ValueError as error:
        raise refusal("IMPORT-02", where, f"is ambiguous JSON: {error}") from error
    check_tree(value, where)
    return value


def read_number(digits: str) -> int | float:
    """Parse a JSON or YAML number; raise ValueError for an integer of over 40 digits or a float overflow."""
    if digits.lstrip("+-").isdecimal():
        if len(digits) > _DIGITS_MAX:
            raise ValueError(f"the number {digits[:24]} has over {_DIGITS_MAX} digits")
        return int(digits)
    value = float(digits)
    if not math.isfinite(value):
        raise ValueError(f"the number {digits[:24]} overflows a double")
    return value


def check_tree(value: Json, where: str) -> None:
    """Raise OperatingError IMPORT-02 for a lone surrogate, or IMPORT-03 for nesting deeper than 64."""
    level: list[Json] = [value]
    for _ in range(DEPTH_MAX + 1):
        below: list[Json] = []
        for item in level:
            if isinstance(item, dict):
                below += item.values()
                below += item.keys()
            elif isinstance(item, list):
                below += item
            elif isinstance(item, str) and _SURROGATE.search(item):
                raise refusal("IMPORT-02", where, "contains half of a surrogate pair")
        if not below:
            return
        level = below
    raise refusal("IMPORT-03", where, f"is nested deeper than {DEPTH_MAX}")


def _read_fields(pairs: list[tuple[str, Json]]) -> dict[str, Json]:
    fields = dict(pairs)
    if len(fields) != len(pairs):
        twice = Counter(name for name, _ in pairs).most_common(1)[0][0]
        raise ValueError(f"field {twice[:60]!r} occurs twice in one object")
    return fields


def _refuse_constant(word: str) -> Json:
    raise ValueError(f"{word} is not a number")
