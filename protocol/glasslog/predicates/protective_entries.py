"""Find the waiting items that protect readers, and the earlier ones that they must not pass (storage.md, S12).

Each item has *names*, by which a later one can need it, and *needs*. An item that passes others takes along every
earlier one whose name it needs. Only hashes of names are kept, 16 bytes each with the position, so that a queue of a
million items fits in memory. A collision merely takes one more item along.
"""

from __future__ import annotations

import re
from array import array
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator
from enum import Enum
from hashlib import sha256
from typing import Any, NamedTuple, cast

import cbor2

from glasslog.predicates.base import TYPE_PREFIX
from glasslog.predicates.field_types import HEAD, PUBLISHER, RECORDS

_RELEASES = ("release", "model", "pin")
_CONTENT = {"dataset": RECORDS, "training-run": HEAD, "training-segment": HEAD}
_SOURCES_OF_DATASET = ("derivedFrom", "generatedBy")
_OF_PUBLISHERS = ("publisher", "publisher-keys", "relayed")
_KINDS = "|".join(("withdrawal", "compromise-notice", *_RELEASES, *_CONTENT, *_OF_PUBLISHERS))
_TYPE = re.compile(f"{re.escape(TYPE_PREFIX)}({_KINDS}):".encode())
_PROTECTIVE_TYPE = re.compile(f"{re.escape(TYPE_PREFIX)}(withdrawal|compromise-notice|publisher)".encode())
_HEXADECIMAL = re.compile("[0-9A-Fa-f]{64}")
_MAP = 5  # the CBOR major type of a statement
_DIGEST_BYTES = 32

_BEFORE_WITHDRAWALS = b"before withdrawals"
_WITHDRAWS = b"withdraws "
_PUBLISHER = b"publisher "


class Protection(Enum):
    """The kinds of item that protect readers. The first begin, because a member's withdrawal may need many items."""

    NOTICE = b"notice"  # a compromise notice; a publisher's key set, suspension or withdrawal
    WITHDRAWAL = b"withdrawal"


class _Parsed(NamedTuple):
    """A statement and the name of its type, which is empty unless the type matters here."""

    kind: str
    statement: dict[str, Any]


class DependencyIndex:
    """The names of waiting items, which are added in the order of their positions. Several may share a position."""

    def __init__(self) -> None:
        self._names = array("q")
        self._positions = array("Q")

    def add(self, position: int, item: bytes) -> Protection | None:
        """Add a valid item, and return its kind if it protects readers."""
        names = [sha256(item).digest()]
        protection = None
        if _TYPE.search(item):
            parsed = _parse(item)
            names += _list_names(parsed)
            protection = _classify(parsed)
        if protection is not None:
            names.append(protection.value)
        self._names.extend(map(hash, names))
        self._positions.extend([position] * len(names))
        return protection

    def forget_before(self, position: int) -> None:
        """Drop the items before a position."""
        count = bisect_left(self._positions, position)
        del self._names[:count]
        del self._positions[:count]

    def select(self, protection: Protection, read: Callable[[int], Iterable[bytes]]) -> list[int]:
        """Return the positions of this kind's items and of all that they need, in order.

        ``read`` returns the items at a position.
        """
        wanted = {hash(protection.value)}
        selected: list[int] = []
        for name, position in zip(reversed(self._names), reversed(self._positions), strict=True):
            if name in wanted and position not in selected[-1:]:
                selected.append(position)
                for item in read(position):
                    wanted.update(map(hash, _list_needs(_parse(item))))
        return selected[::-1]


def may_be_protective(data: bytes) -> bool:
    """Return whether any bytes mention a type that can protect readers, without decoding them."""
    return _PROTECTIVE_TYPE.search(data) is not None


def is_protective(item: bytes) -> bool:
    """Return whether an item in canonical CBOR protects readers."""
    return may_be_protective(item) and _classify(_parse(item)) is not None


def _parse(item: bytes) -> _Parsed:
    if item[0] >> 5 != _MAP:  # a sealed item or a Signed Statement, in which readers follow nothing
        return _Parsed("", {})
    statement = cbor2.loads(item)
    return _Parsed(_read_kind(statement), statement)


def _read_kind(fields: object) -> str:
    match = _TYPE.match(str(_get(fields, "predicateType")).encode())
    return "" if match is None else match[1].decode()


def _classify(parsed: _Parsed) -> Protection | None:
    predicate = parsed.statement.get("predicate")
    if parsed.kind == "withdrawal":
        return Protection.WITHDRAWAL
    is_suspension = parsed.kind == "publisher" and _get(predicate, "status") == "suspended"
    is_relayed_withdrawal = parsed.kind == "relayed" and _read_kind(predicate) == "withdrawal"
    if parsed.kind in ("compromise-notice", "publisher-keys") or is_suspension or is_relayed_withdrawal:
        return Protection.NOTICE
    return None


def _list_names(parsed: _Parsed) -> Iterator[bytes]:
    """Yield an item's names, apart from its ID."""
    if parsed.kind in _RELEASES or _has_sources(parsed):
        yield _BEFORE_WITHDRAWALS
    if parsed.kind in _CONTENT:
        yield from _list_subject_digests(parsed, _CONTENT[parsed.kind])
    if parsed.kind == "withdrawal":
        yield from (_WITHDRAWS + digest for digest in _list_digests(parsed.statement))
    yield from _list_publishers(parsed)


def _has_sources(parsed: _Parsed) -> bool:
    """Return whether readers may blame an item for following a withdrawal, which can name its source by another ID."""
    if parsed.kind == "dataset":
        return any(_get(parsed.statement, "predicate", field) for field in _SOURCES_OF_DATASET)
    return parsed.kind == "training-run"


def _list_needs(parsed: _Parsed) -> Iterator[bytes]:
    """Yield the names of the items that must stay before this one."""
    # Whatever it cites, which includes a withdrawal's target. A result must follow its threshold, for example.
    yield from _list_digests(parsed.statement)
    if parsed.kind == "withdrawal":
        yield _BEFORE_WITHDRAWALS  # its effect on them depends on the order (Q14, VD2)
    elif parsed.kind in _RELEASES or parsed.kind in _CONTENT:
        # If it passed the withdrawal of the same digest, that would withdraw this correction too (Q14).
        yield from (_WITHDRAWS + digest for digest in _list_digests(parsed.statement["subject"]))
    yield from _list_publishers(parsed)  # readers credit a publisher's entries only in their order (PB6)


def _list_publishers(parsed: _Parsed) -> list[bytes]:
    if parsed.kind not in _OF_PUBLISHERS:
        return []
    if parsed.kind == "relayed":
        identifiers = _list_digests(_get(parsed.statement, "predicate", "publisher", "digest", PUBLISHER))
    else:
        identifiers = _list_subject_digests(parsed, PUBLISHER)
    return [_PUBLISHER + identifier for identifier in identifiers]


def _list_subject_digests(parsed: _Parsed, algorithm: str) -> Iterator[bytes]:
    return _list_digests([_get(subject, "digest", algorithm) for subject in parsed.statement["subject"]])


def _list_digests(value: object) -> Iterator[bytes]:
    """Yield every digest in a value. No schema is applied, so this also covers later versions of a type."""
    if isinstance(value, bytes) and len(value) == _DIGEST_BYTES:
        yield value
    elif isinstance(value, str) and _HEXADECIMAL.fullmatch(value):
        yield bytes.fromhex(value)
    elif isinstance(value, dict):
        yield from _list_digests(list(cast("dict[object, object]", value).values()))
    elif isinstance(value, list):
        for element in cast("list[object]", value):
            yield from _list_digests(element)


def _get(value: object, *path: str) -> object:
    """Return a nested field; None if it is missing, as it may be in a predicate that skipped the checks."""
    for field in path:
        value = cast("dict[str, object]", value).get(field) if isinstance(value, dict) else None
    return value
