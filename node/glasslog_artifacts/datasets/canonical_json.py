"""Parse JSON and write it in canonical form: RFC 8785, but with exact 64-bit integers (specs/protocol/datasets.md, D3).

Two serialisations of the same value are the same record. RFC 8785 would round long integers, so two records that differ
only in a long identifier would collide.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from decimal import Decimal
from math import isinf
from operator import itemgetter

DEPTH_MAX = 128
ITEMS_MAX = 1_000_000
LARGE_BYTES = 1 << 20  # a shorter text cannot exceed ITEMS_MAX

type Json = bool | int | float | str | Literal | list[Json] | dict[str, Json] | None


class JsonError(ValueError):
    """JSON that cannot be a record: ``code`` is the DATA error code, and ``at`` the position of the error."""

    def __init__(self, code: str, fact: str, at: int = 0) -> None:
        super().__init__(fact)
        self.code = code
        self.fact = fact
        self.at = at


@dataclass(frozen=True, slots=True)
class Literal:
    """A number's canonical text, for numbers that Python would format differently."""

    text: str


def canonicalize(data: bytes) -> bytes:
    """Return the canonical bytes of a JSON text.

    Raises:
        JsonError: DATA-14 not JSON, a duplicate field or a lone surrogate; DATA-15 a number that would change; DATA-16
            too deep or too many items; DATA-17 not UTF-8.
    """
    return write(parse(data))


def parse(data: bytes) -> Json:
    """Parse a JSON text into a value that ``write`` accepts; raises as ``canonicalize``."""
    try:
        text = data.decode()
    except UnicodeDecodeError as error:
        raise JsonError("DATA-17", f"is not UTF-8 at byte {error.start}") from None
    if len(data) > LARGE_BYTES:
        _check_items(text, 0, len(text))
    try:
        value: Json = _DECODER.decode(text)
    except (json.JSONDecodeError, RecursionError) as error:
        raise _explain(error, where=True) from None
    if len(text) > 2 * DEPTH_MAX:
        _check_depth(value, 0)
    return value


def parse_usual(texts: Sequence[bytes]) -> Sequence[Json] | None:
    """Parse many texts faster than ``parse``; return None if any is large, invalid or padded with white space."""
    if max(map(len, texts), default=LARGE_BYTES) >= LARGE_BYTES:
        return None
    try:
        decoded = [*map(bytes.decode, texts)]
        values, ends = zip(*map(_DECODER.raw_decode, decoded), strict=True)
        for value, end in zip(values, ends, strict=True):
            if end > 2 * DEPTH_MAX:
                _check_depth(value, 0)
    except ValueError, RecursionError:
        return None
    return values if ends == tuple(map(len, decoded)) else None


def parse_next(text: str, at: int) -> tuple[Json, int]:
    """Parse the JSON value at position ``at`` and return it with its end; raises as ``parse``."""
    try:
        value, end = _DECODER.raw_decode(text, at)
    except (json.JSONDecodeError, RecursionError) as error:
        raise _explain(error, where=False) from None
    if end - at > LARGE_BYTES:
        _check_items(text, at, end)
    if end - at > DEPTH_MAX:
        _check_depth(value, 0)
    return value, end


def _check_items(text: str, start: int, end: int) -> None:
    if sum(text.count(character, start, end) for character in ",[{") > ITEMS_MAX:
        raise JsonError("DATA-16", f"holds more than {ITEMS_MAX} items")


def _explain(error: json.JSONDecodeError | RecursionError, *, where: bool) -> JsonError:
    if isinstance(error, RecursionError):
        return JsonError("DATA-16", f"is nested deeper than {DEPTH_MAX}")
    place = f" at character {error.pos}" if where else ""
    return JsonError("DATA-14", f"is not JSON: {error.msg.lower()}{place}", error.pos)


def write(value: Json) -> bytes:
    """Return the canonical bytes of a value whose objects come from ``parse`` or ``order_members``.

    Raises:
        JsonError: DATA-14 a lone surrogate; DATA-15 a number that JSON cannot express.
    """
    try:
        try:
            text = "".join(_encode_in_parts(value, 0))
        except TypeError:  # the value contains a Literal
            text = _write(value)
        return text.encode()
    except UnicodeEncodeError:
        raise JsonError("DATA-14", "holds half of a surrogate pair") from None


def plain_float(number: float) -> int | float | Literal:
    """Convert a finite float to a value that is written as RFC 8785 requires."""
    if 1e-4 <= abs(number) < 1e16 or not number:  # where Python writes no exponent
        return int(repr(number)[:-2]) if number.is_integer() else number
    return Literal(_format(repr(number)))


def plain_integer(number: int) -> int:
    """Return the integer unchanged; raises JsonError DATA-15 if it needs more than 64 bits."""
    if not -(1 << 63) <= number < 1 << 64:
        raise JsonError("DATA-15", f"holds the integer {str(number)[:24]}, which does not fit in 64 bits")
    return number


def _format(text: str) -> str:
    """Format a float's shortest digits as ECMAScript does (ECMA-262, Number::toString)."""
    sign, digits_of, exponent = Decimal(text).as_tuple()
    digits = "".join(map(str, digits_of)).rstrip("0")
    point = len(digits_of) + int(exponent)  # the value is 0.digits times ten to this
    minus = "-" if sign else ""
    if len(digits) <= point <= 21:
        return minus + digits.ljust(point, "0")
    if 0 < point <= 21:
        return f"{minus}{digits[:point]}.{digits[point:]}"
    if -6 < point <= 0:
        return f"{minus}0.{'0' * -point}{digits}"
    fraction = f".{digits[1:]}" if len(digits) > 1 else ""
    return f"{minus}{digits[0]}{fraction}e{point - 1:+d}"


_NESTING = (dict, list)
_NESTING_TYPES = frozenset(_NESTING)


def _check_depth(value: Json, depth: int) -> None:
    if isinstance(value, _NESTING):
        if depth >= DEPTH_MAX:
            raise JsonError("DATA-16", f"is nested deeper than {DEPTH_MAX}")
        items = value.values() if isinstance(value, dict) else value
        if not _NESTING_TYPES.isdisjoint(map(type, items)):
            for item in items:
                _check_depth(item, depth + 1)


_BEYOND = re.compile("[\U00010000-\U0010ffff]")  # with these, UTF-16 order can differ from code point order
_NAME = itemgetter(0)


def order_members(pairs: Iterable[tuple[str, Json]]) -> dict[str, Json]:
    """Return an object with its fields in RFC 8785 order, by UTF-16 code units.

    Raises:
        JsonError: DATA-14 a duplicate field.
    """
    listed = list(pairs)
    members = dict(sorted(listed, key=_NAME))
    if len(members) != len(listed):
        seen = set[str]()
        for name, _ in listed:
            if name in seen:
                raise JsonError("DATA-14", f"has the field {ascii(name)[:60]} twice")
            seen.add(name)
    names = "".join(members)
    if not names.isascii() and _BEYOND.search(names):
        return dict(sorted(listed, key=lambda pair: pair[0].encode("utf-16-be", "surrogatepass")))
    return members


def _read_integer(text: str) -> int | Literal:
    if len(text) < 16:
        return int(text)
    number = int(text) if len(text) < 40 else 1 << 100
    if not -(1 << 63) <= number < 1 << 64:
        if abs(number) < 1 << 70 and _format(repr(float(number))) == text:
            return Literal(text)  # the canonical text of a double: ``parse`` must accept whatever ``write`` produces
        raise JsonError("DATA-15", f"holds the integer {text[:24]}, which does not fit in 64 bits")
    return number


def _read_float(text: str) -> int | float | Literal:
    number = float(text)
    if isinf(number) or (not number and text.lower().partition("e")[0].strip("-0.")):
        raise JsonError("DATA-15", f"holds the number {text[:24]}, which is outside the range of a double")
    return plain_float(number)


def _refuse_constant(word: str) -> Json:
    raise JsonError("DATA-15", f"holds {word}, which is not valid JSON")


_DECODER = json.JSONDecoder(
    object_pairs_hook=order_members, parse_float=_read_float, parse_int=_read_integer, parse_constant=_refuse_constant
)


_ENCODER = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"), allow_nan=False, check_circular=False)
_encode = _ENCODER.encode


def _make_encoder() -> Callable[[Json, int], Iterable[str]]:
    """Build the C encoder once. ``JSONEncoder`` builds it for each value, which doubles the cost of a short value."""
    try:
        encoder: Callable[[Json, int], Iterable[str]] = vars(json.encoder)["c_make_encoder"](
            None, _ENCODER.default, json.encoder.encode_basestring, None, ":", ",", False, False, False
        )
    except KeyError, TypeError:  # it is undocumented
        return lambda value, _: [_encode(value)]
    return encoder


_encode_in_parts = _make_encoder()


def _write(value: Json) -> str:
    """Encode a value that contains ``Literal`` numbers."""
    if isinstance(value, Literal):
        return value.text
    if isinstance(value, dict):
        return "{" + ",".join(f"{_encode(name)}:{_write(item)}" for name, item in value.items()) + "}"
    if isinstance(value, list):
        return f"[{','.join(map(_write, value))}]"
    return _encode(value)
