"""A plain oracle of canonical and normal forms (D3, D15), which handles one value at a time."""

from __future__ import annotations

import json
import re
from decimal import Decimal
from math import isinf
from typing import Any

from glasslog.records.unicode import compose

_NUMBER = re.compile(r"-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][+-]?[0-9]+)?")
_WHITE_SPACE = re.compile("[\t-\r\x1c-\x20\x85\xa0\u1680\u2000-\u200a\u2028\u2029\u202f\u205f\u3000]+")


def parse(data: bytes) -> Any:
    """Return the value of a JSON text; raises ValueError if it cannot be a record."""
    value = json.loads(
        data.decode(), object_pairs_hook=_object, parse_int=_integer, parse_float=_float, parse_constant=_refuse
    )
    if _depth(value) > 128:
        raise ValueError("too deep")
    canonical(value)  # refuses lone surrogates
    return value


def is_record(data: bytes) -> bool:
    try:
        parse(data)
    except ValueError:
        return False
    return True


def _refuse(text: str) -> None:
    raise ValueError(text)


def _object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    if len(dict(pairs)) < len(pairs):
        raise ValueError("a duplicate field")
    return dict(pairs)


def _integer(text: str) -> int:
    if not -(2**63) <= int(text) < 2**64 and (len(text) > 22 or write_double(float(text)) != text):
        raise ValueError(text)
    return int(text)


def _float(text: str) -> float:
    has_digits = re.match(r"[^eE]*[1-9]", text) is not None
    if isinf(float(text)) or (float(text) == 0 and has_digits):
        raise ValueError(text)
    return float(text)


def _depth(value: Any) -> int:
    if isinstance(value, dict):
        value = list(value.values())
    if not isinstance(value, list):
        return 0
    return 1 + max([_depth(item) for item in value], default=0)


def write_double(number: float) -> str:
    """ECMAScript's Number::toString."""
    if number == 0:
        return "0"
    shortest = Decimal(repr(number)).normalize()
    if 1e-6 <= abs(number) < 1e21:
        return format(shortest, "f")
    return format(shortest, "e")


def canonical(value: Any) -> bytes:
    if isinstance(value, dict):
        names = sorted(value, key=lambda name: name.encode("utf-16-be"))
        return b"{" + b",".join([canonical(name) + b":" + canonical(value[name]) for name in names]) + b"}"
    if isinstance(value, list):
        return b"[" + b",".join([canonical(item) for item in value]) + b"]"
    if isinstance(value, float):
        return write_double(value).encode()
    return json.dumps(value, ensure_ascii=False).encode()


def normalise(value: Any) -> Any:
    if isinstance(value, dict):
        fields = {name: normalise(item) for name, item in value.items()}
        kept = {name: item for name, item in fields.items() if item not in ("", [], {})}
        renamed = {normalise(name): item for name, item in kept.items()}
        return renamed if len(renamed) == len(kept) else kept
    if isinstance(value, list):
        return [normalise(item) for item in value]
    if value is None:
        return ""
    if isinstance(value, str):
        return _normalise_text(value)
    return canonical(value).decode()


def _normalise_text(text: str) -> str:
    text = _WHITE_SPACE.sub(" ", compose(text.replace("\ufeff", ""))).strip(" ")
    if text.lower() in {"true", "false"}:
        return text.lower()
    if len(text) > 40 or not _NUMBER.fullmatch(text) or isinf(float(text)):
        return text
    if len(text) <= 20 and text.lstrip("-").isdigit():
        return str(int(text))
    return write_double(float(text))
