"""Validate an encoded statement in one pass that the caller can suspend (specs/protocol/log.md, L4).

``scan_statement`` accepts exactly the bytes that ``statement.decode_statement`` accepts, which a differential test
checks. It does not build the predicate. If a statement breaks several rules, the two may report different ones.

Work is counted in units of about 0.25 microseconds, which depend only on the data.
"""

from __future__ import annotations

from collections.abc import Iterator

from glasslog.encoding import codec
from glasslog.encoding.codec import Map, Value
from glasslog.encoding.statement import STATEMENT_DEPTH_MAX, check_digest, check_fields
from glasslog.errors import DecodeError
from glasslog.limits import STATEMENT_BYTES_MAX
from glasslog.rule_versions import Rules

YIELD_WORK = 1_000

# The items left, the last encoded key (None in an array), whether it is a digest map, and its value if that is built.
type _Container = tuple[int, bytes | None, bool, Map | list[Value] | None]


def scan_statement(data: bytes, rules: Rules) -> Iterator[int]:
    """Validate a statement as the iterator is consumed. Each value is the work done since the previous one.

    Raises:
        DecodeError: CBOR-nn or STMT-nn.
    """
    if len(data) > STATEMENT_BYTES_MAX:
        raise DecodeError("CBOR-01", f"{len(data)} bytes, at most {STATEMENT_BYTES_MAX} allowed")
    outline: list[Value] = []
    try:
        yield from _scan(data, outline)
    except IndexError:
        raise DecodeError("CBOR-02", f"the data ends inside an item, at byte {len(data)}") from None
    except UnicodeDecodeError:
        raise DecodeError("CBOR-10", "text is not UTF-8") from None
    check_fields(outline[0], rules)


def _scan(data: bytes, built: Map | list[Value] | None) -> Iterator[int]:  # noqa: C901, PLR0912 - a call for each item would double the time
    """Check every item, and append the statement to ``built``. Containers that no rule reads stay empty."""
    outer: list[_Container] = []
    last: bytes | None = None
    inner: Map | list[Value] | None = None
    value: Value
    left, in_digest, key, at, work = 1, False, "", 0, 20 + len(data) // 64
    while left or outer:
        if not left:
            left, last, in_digest, built = outer.pop()
            continue
        if work >= YIELD_WORK:
            yield work
            work = 0
        left -= 1
        if last is not None:
            start, size = at, data[at] - 0x60
            if not 0 <= size < 32:
                raise DecodeError("CBOR-04", f"map key is not text at byte {at}")
            size, at = (size, at + 1) if size < 24 else codec.read_argument(data, at, size)
            key, at, work = data[at : at + size].decode(), at + size, work + 3
            if last >= (last := data[start:at]):
                raise DecodeError("CBOR-03", f"duplicate map key, or keys out of order, at byte {start}")
        initial = data[at]
        major, size = initial >> 5, initial & 0x1F
        if major == 7:
            value, at = codec.read_simple(data, at, size)
            work += 2 if size < 24 else 10
        elif size < 24:
            value, at, work = size, at + 1, work + 1
        else:
            size, at = codec.read_argument(data, at, size)
            value, work = size, work + 4
        if major in {4, 5}:
            if len(outer) >= STATEMENT_DEPTH_MAX:
                raise DecodeError("CBOR-12", f"nested deeper than {STATEMENT_DEPTH_MAX} before byte {at}")
            value = inner = None if built is None else [] if major == 4 else {}
        elif major == 3 or (major == 2 and in_digest):
            value = data[at : at + size].decode() if major == 3 else data[at : at + size]
            at, work = at + size, work + 1
            if in_digest:
                check_digest(value, ((None, "digest"), key))
                work += 2 + size // 8
        elif major in {2, 6} or (major == 1 and size >> 63):
            code, fact = _FORBIDDEN[major]
            raise DecodeError(code, f"{fact} before byte {at}")
        if built is not None:
            work += 1
            if isinstance(built, list):
                built.append(value)
            else:
                built[key] = value
        if size and major in {4, 5}:
            outer.append((left, last, in_digest, built))
            in_digest = major == 5 and last is not None and key == "digest"
            built = inner if inner is not None and _is_read(len(outer), major, key) else None
            left, last, work = size, b"" if major == 5 else None, work + 2
    if at != len(data):
        raise DecodeError("CBOR-05" if at < len(data) else "CBOR-02", f"an item of {at} bytes in {len(data)} bytes")
    yield work


def _is_read(depth: int, major: int, key: str) -> bool:
    """Return whether ``check_fields`` reads the items of a container whose parent it reads."""
    return (major == 5 and depth in {1, 3}) or (depth, major, key) in {(2, 4, "subject"), (4, 5, "digest")}


_FORBIDDEN = {  # by major type
    1: ("CBOR-09", "integer below -2^63"),
    2: ("STMT-13", "bytes outside a digest"),
    6: ("CBOR-11", "a tag is not allowed"),
}
