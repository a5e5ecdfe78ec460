"""Parse JSON into the values of a statement, refusing whatever canonical CBOR could not hold without loss (L4)."""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Callable

from glasslog.encoding import codec
from glasslog.encoding.codec import INT_MIN, Key, Map, Value
from glasslog.errors import DecodeError
from glasslog.limits import CBOR_DEPTH_MAX

_TOO_DEEP = f"nested deeper than {CBOR_DEPTH_MAX - 1}"  # a statement is one array deep inside its entry
_SURROGATE = re.compile("[\ud800-\udfff]")
_INTEGER_DIGITS_MAX = 20  # of 2**64 - 1; longer ones need not be converted to be refused
_FLOAT_DIGITS_MAX = 17  # enough to identify any double (RFC 8259 section 6)

type ReadDigest = Callable[[str], Value]


def parse_json(text: str | bytes, read_digest: ReadDigest) -> Value:
    """Return the value of a JSON text, with ``read_digest`` applied to each string in a map named ``digest``.

    Raises:
        DecodeError: STMT-02 to STMT-06.
    """
    try:
        source = text.decode() if isinstance(text, bytes) else text
        raw = json.loads(
            source,
            object_pairs_hook=_read_fields,
            parse_int=_read_integer,
            parse_float=_read_float,
            parse_constant=_refuse_constant,
        )
    except UnicodeDecodeError as error:
        raise DecodeError("STMT-02", f"not UTF-8 at byte {error.start}") from None
    except json.JSONDecodeError as error:
        if "\0" in error.doc:
            raise DecodeError("STMT-02", "not JSON in UTF-8: it has NUL bytes, as UTF-16 and UTF-32 have") from None
        is_one_line = "\n" not in error.doc.strip()  # as in JSON Lines, whose own line numbers would be confused
        place = f"character {error.pos}" if is_one_line else f"line {error.lineno}"
        raise DecodeError("STMT-02", f"not JSON: {error.msg.lower().removesuffix(' at')} at {place}") from None
    except RecursionError:
        raise DecodeError("STMT-05", _TOO_DEEP) from None
    return _convert(raw, "", read_digest, 0)


def _read_fields(pairs: list[tuple[str, Value]]) -> Map:
    fields: Map = dict(pairs)
    if len(fields) != len(pairs):
        twice = Counter(name for name, _ in pairs).most_common(1)[0][0]
        raise DecodeError("STMT-03", f"field {twice!r} appears twice in one object")
    return fields


def _read_integer(digits: str) -> int | float:
    if digits == "-0":
        return -0.0  # the only float that JSON can write as an integer
    value = int(digits) if len(digits) <= _INTEGER_DIGITS_MAX else None
    if value is None or not INT_MIN <= value <= codec.INT_MAX:
        raise DecodeError("STMT-04", f"the integer {digits[:24]} does not fit 64 bits: write it as a string")
    return value


def _read_float(digits: str) -> float:
    value = float(digits)
    mantissa = re.sub(r"[eE].*|[-.]", "", digits).strip("0")
    if value - value != 0 or len(mantissa) > _FLOAT_DIGITS_MAX or (value == 0 and mantissa):
        raise DecodeError("STMT-04", f"the number {digits[:24]} does not fit a double without loss: write a string")
    return value


def _refuse_constant(word: str) -> Value:
    raise DecodeError("STMT-04", f"{word} is not a JSON number: write null or a string")


def _check_text(text: str) -> str:
    if not text.isascii() and _SURROGATE.search(text):
        raise DecodeError("STMT-06", "a string holds half of a surrogate pair")
    return text


def _convert(value: Value, name: Key, read_digest: ReadDigest, depth: int) -> Value:
    """Return the value of the field ``name`` with its digests converted, after checking its strings."""
    if isinstance(value, str):
        return _check_text(value)
    if depth > CBOR_DEPTH_MAX:
        raise DecodeError("STMT-05", _TOO_DEEP)
    if isinstance(value, dict):
        fields: Map = {}
        for key, item in value.items():
            _check_text(str(key))
            if name == "digest" and isinstance(item, str):
                fields[key] = read_digest(_check_text(item))
            else:
                fields[key] = _convert(item, key, read_digest, depth + 1)
        return fields
    if isinstance(value, list):
        return [_convert(item, "", read_digest, depth + 1) for item in value]
    return value
