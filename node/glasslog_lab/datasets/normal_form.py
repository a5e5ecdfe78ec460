from __future__ import annotations

import re
from collections.abc import Callable
from functools import lru_cache, partial
from typing import TypeAlias
from unicodedata import normalize

from glasslog.records import record_digest, unicode
from glasslog_lab.datasets.canonical_json import Json, JsonError, Literal, order_members, plain_float, write
from glasslog_lab.datasets.record import Meaning

NORMAL_FORM = 1

_NUMBER = re.compile(r"-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?(?:[eE][+-]?[0-9]+)?")
_NUMBER_CHARACTERS_MAX = 40
_FLAGS = {"true", "false"}
_FIRST = frozenset("-0123456789tTfF")  # the first characters of numbers and booleans

_Compose: TypeAlias = Callable[[str], str]
_compose_unpinned: _Compose = partial(normalize, "NFC")


def digest_normal(meaning: Meaning, fields: tuple[str, ...] = (), reading: int = unicode.PINNED_READING) -> bytes:
    """Return the digest of a record's normal form, restricted to ``fields`` if any are given.

    A single chosen field counts as a record by itself, so its text is found whatever the other columns hold.

    Raises:
        JsonError: DATA-27 the record has none of the fields.
    """
    if isinstance(meaning, bytes):
        return record_digest("normal", b"\x00" + meaning)  # no JSON text begins with NUL
    if fields:
        meaning = _choose(meaning, fields)
    compose = unicode.compose if reading >= unicode.PINNED_READING else _compose_unpinned
    return record_digest("normal", write(_normalise(meaning, compose)))


def digest_asked(meaning: Meaning, fields: tuple[str, ...], reading: int) -> bytes:
    """Return the normal-form digest of a query, a row or the value of the chosen field; raises as ``digest_normal``."""
    return digest_normal(meaning, fields if isinstance(meaning, dict) else (), reading)


def _choose(value: Json, fields: tuple[str, ...]) -> Json:
    chosen = {name: value[name] for name in fields if name in value} if isinstance(value, dict) else {}
    if not chosen:
        raise JsonError("DATA-27", f"has no field {ascii(', '.join(fields))[:60]}")
    return chosen.get(fields[0]) if len(fields) == 1 else order_members(chosen.items())


def _normalise(value: Json, compose: _Compose) -> Json:
    if isinstance(value, str):
        return _normalise_text(value, compose)
    if isinstance(value, dict):
        fields: dict[str, Json] = {name: item for name, given in value.items() if (item := _normalise(given, compose))}
        names = [_normalise_name(name, compose) for name in fields]
        if names == [*fields] or len(set(names)) != len(names):
            return fields  # still in canonical order
        return order_members(zip(names, fields.values(), strict=True))
    if isinstance(value, list):
        return [_normalise(item, compose) for item in value]
    if value is None:
        return ""
    if isinstance(value, bool):
        return "true" if value else "false"
    return str(value) if isinstance(value, int) else _write_number(value)


def _normalise_text(text: str, compose: _Compose = unicode.compose) -> str:
    if not text.isascii():
        text = compose(text.replace("\ufeff", ""))
    if not text.isprintable() or "  " in text:  # U+0020 is the only printable white space
        text = " ".join(text.split())
    text = text.strip(" ")
    if text[:1] in _FIRST and len(text) <= _NUMBER_CHARACTERS_MAX:
        if _NUMBER.fullmatch(text):
            return _read_number(text)
        if (lower := text.lower()) in _FLAGS:
            return lower
    return text


_normalise_name = lru_cache(4096)(_normalise_text)  # the same few names recur in every row


def _read_number(text: str) -> str:
    """Return the shortest text of a number as a double; an integer of up to 20 characters keeps its digits."""
    if text.lstrip("-").isdigit() and len(text) <= 20:
        return "0" if text == "-0" else text
    number = float(text)
    return _write_number(plain_float(number)) if number - number == 0 else text


def _write_number(value: float | Literal) -> str:
    return "0" if value == 0 else write(value).decode()
