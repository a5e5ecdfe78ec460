"""Find the waiting items that protect readers, and the earlier ones that they must not pass (storage.md, S12).

Each item has *names*, by which a later one can need it, and *needs*. An item that passes others takes along every
earlier one whose name it needs. Only hashes of names are kept, 16 bytes each with the position, so that a queue of a
million items fits in memory. A collision merely takes one more item along.

A *work* is a release, a model, a pin, a dataset or a run: what a withdrawal can reach without naming it.
"""

from __future__ import annotations

import re
from array import array
from bisect import bisect_left, bisect_right
from collections import OrderedDict
from collections.abc import Callable, Collection, Iterable, Iterator
from enum import Enum, auto
from hashlib import sha256
from itertools import compress
from typing import Any, NamedTuple, cast

import cbor2

from glasslog.predicates.base import TYPE_PREFIX
from glasslog.predicates.field_types import HEAD, PUBLISHER, RECORDS, SOURCE, STATEMENT, TENSORS

_RELEASES = ("release", "model", "pin")
_CONTENT = {"dataset": RECORDS, "training-run": HEAD, "training-segment": HEAD}
_WORKS = (*_RELEASES, "dataset", "training-run")
_OF_PUBLISHERS = ("publisher", "publisher-keys", "relayed")
_KINDS = "|".join(("withdrawal", "compromise-notice", *_RELEASES, *_CONTENT, *_OF_PUBLISHERS))
_TYPE = re.compile(f"{re.escape(TYPE_PREFIX)}({_KINDS}):".encode())
_PROTECTIVE_TYPE = re.compile(f"{re.escape(TYPE_PREFIX)}(withdrawal|compromise-notice|publisher)".encode())
_WORK_TYPE = re.compile(f"{re.escape(TYPE_PREFIX)}({'|'.join(_WORKS)}):".encode())
_HEXADECIMAL = re.compile("[0-9A-Fa-f]{64}")
_DIGEST = re.compile(rb"\x58\x20(?=(.{32}))", re.DOTALL)  # in CBOR; matches may overlap, so none can hide another
_DIGEST_TEXT = re.compile(rb"\x78\x40([0-9A-Fa-f]{64})")
_MAP = 5  # the CBOR major type of a statement
_DIGEST_BYTES = 32
_MODEL_NAMES_MAX = 4_096  # a release seldom comes long after its model attestation

_IS_WORK = b"work"
_IS_WITHDRAWAL = b"withdrawal"
_MENTIONS = b"mentions "
_PUBLISHER = b"publisher "


class Protection(Enum):
    """The kinds of item that protect readers. The first begin, because a member's withdrawal may need many items."""

    NOTICE = auto()  # a compromise notice; a publisher's key set, suspension or withdrawal
    WITHDRAWAL = auto()


class _Parsed(NamedTuple):
    """A statement and the name of its type, which is empty unless the type matters here."""

    kind: str
    statement: dict[str, Any]


class DependencyIndex:
    """The names of waiting items, which are added in the order of their positions. Several may share a position.

    ``reaches`` has, by a withdrawal's position, the digests of all that it may concern. A withdrawal that is not in
    it may concern any release, model, pin, dataset or run.
    """

    def __init__(self) -> None:
        self.reaches: dict[int, frozenset[bytes]] = {}
        self._names = array("q")
        self._positions = array("Q")
        self._model_names = OrderedDict[object, object]()  # of the latest model attestations, by ID
        self._rivals = array("q")  # the names that releases need, because they may have the same name and version
        self._rival_positions = array("Q")

    def add(self, position: int, item: bytes) -> Protection | None:
        """Add a valid item, and return its kind if it protects readers."""
        names = [sha256(item).digest()]
        protection = None
        if _TYPE.search(item):
            parsed = _parse(item)
            if parsed.kind == "model":
                self._note_model(names[0], parsed)
            if parsed.kind == "release":
                names += self._add_release(position, parsed)
            names += _list_names(parsed, item)
            protection = _classify(parsed)
        if protection is Protection.WITHDRAWAL:
            names.append(_IS_WITHDRAWAL)
        self._names.extend(map(hash, names))
        self._positions.extend([position] * len(names))
        return protection

    def _note_model(self, identifier: bytes, parsed: _Parsed) -> None:
        self._model_names[identifier] = _get(parsed.statement, "predicate", "name")
        if len(self._model_names) > _MODEL_NAMES_MAX:
            self._model_names.popitem(last=False)

    def _add_release(self, position: int, parsed: _Parsed) -> list[bytes]:
        """Note which releases must stay before this one, and return its names for that.

        Of two releases of one name and version, the later is refused (VD5). The name is the model attestation's, and a
        release need not repeat it. One whose name is unknown may be the rival of any release of its version.
        """
        predicate = parsed.statement.get("predicate")
        cited = next(_list_digests(_get(predicate, "model", "digest", STATEMENT)), None)
        name = self._model_names.get(cited) or _get(predicate, "model", "name")
        version = _get(predicate, "version")
        of_version = f"version {version}".encode()
        unnamed = f"unnamed {version}".encode()
        title = unnamed if name is None else f"release {name}@{version}".encode()
        rivals = [of_version] if name is None else [title, unnamed]
        self._rivals.extend(map(hash, rivals))
        self._rival_positions.extend([position] * len(rivals))
        return [of_version, title]

    def _list_rivals(self, position: int) -> Iterable[int]:
        positions = self._rival_positions
        return self._rivals[bisect_left(positions, position) : bisect_right(positions, position)]

    def forget_before(self, position: int) -> None:
        """Drop the items before a position."""
        count = bisect_left(self._positions, position)
        del self._names[:count]
        del self._positions[:count]
        count = bisect_left(self._rival_positions, position)
        del self._rivals[:count]
        del self._rival_positions[:count]
        self.reaches = {at: reach for at, reach in self.reaches.items() if at >= position}

    def find(self, digests: Iterable[bytes]) -> list[int]:
        """Return the positions of the items with one of these IDs, and of the works that mention one of the digests."""
        wanted = {hash(name) for digest in digests for name in (digest, _MENTIONS + digest)}
        return list(dict.fromkeys(compress(self._positions, map(wanted.__contains__, self._names))))

    def select(self, positions: Collection[int], read: Callable[[int], Iterable[bytes]]) -> list[int]:
        """Return these positions and those of all that their items need, in order.

        ``read`` returns the items at a position.
        """
        wanted = {hash(_IS_WITHDRAWAL)}
        concerned = set[bytes]()  # the digests of the selected works
        chosen = set(positions)
        selected: list[int] = []
        for name, position in zip(reversed(self._names), reversed(self._positions), strict=True):
            if (name not in wanted and position not in chosen) or position in selected[-1:]:
                continue
            if name == hash(_IS_WITHDRAWAL) and position not in chosen and not self._concerns(position, concerned):
                continue
            selected.append(position)
            wanted.update(self._list_rivals(position))
            for item in read(position):
                parsed = _parse(item)
                wanted.update(map(hash, _list_needs(parsed, self.reaches.get(position))))
                if parsed.kind in _RELEASES or parsed.kind in _CONTENT:
                    concerned.update([sha256(item).digest(), *_list_digests(parsed.statement)])
        return selected[::-1]

    def _concerns(self, withdrawal: int, digests: set[bytes]) -> bool:
        """Return whether a later work must not pass a withdrawal, which would then reach it too (Q14, VD2)."""
        reach = self.reaches.get(withdrawal)
        return bool(digests) if reach is None else not reach.isdisjoint(digests)


def may_be_protective(data: bytes) -> bool:
    """Return whether any bytes mention a type that can protect readers, without decoding them."""
    return _PROTECTIVE_TYPE.search(data) is not None


def may_be_work(data: bytes) -> bool:
    """Return whether any bytes mention the type of a work, without decoding them."""
    return _WORK_TYPE.search(data) is not None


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


def _list_names(parsed: _Parsed, item: bytes) -> Iterator[bytes]:
    """Yield an item's names, apart from its ID."""
    if parsed.kind in _WORKS:
        yield _IS_WORK
        # Searching the bytes is much faster than walking a long list of files, and can only find more.
        mentioned = {*_DIGEST.findall(item), *(bytes.fromhex(text.decode()) for text in _DIGEST_TEXT.findall(item))}
        yield from (_MENTIONS + digest for digest in mentioned)
    if parsed.kind in _RELEASES:
        yield from _list_subject_digests(parsed, TENSORS, SOURCE)
    if parsed.kind in _CONTENT:
        yield from _list_subject_digests(parsed, _CONTENT[parsed.kind])
    yield from _list_publishers(parsed)


def _list_needs(parsed: _Parsed, reach: frozenset[bytes] | None) -> Iterator[bytes]:
    """Yield the names of the items that must stay before this one. ``reach`` matters only for a withdrawal."""
    # Whatever it cites, which includes a withdrawal's target. A result must follow its threshold, for example.
    yield from _list_digests(parsed.statement)
    # A withdrawal's effect on a work depends on their order (Q14, VD2), and a run must not seem to have ignored it.
    if parsed.kind == "withdrawal" and reach is None:
        yield _IS_WORK
    elif parsed.kind == "withdrawal":
        yield from (name for digest in reach or () for name in (digest, _MENTIONS + digest))
    yield from _list_publishers(parsed)  # readers credit a publisher's entries only in their order (PB6)


def _list_publishers(parsed: _Parsed) -> list[bytes]:
    if parsed.kind not in _OF_PUBLISHERS:
        return []
    if parsed.kind == "relayed":
        identifiers = _list_digests(_get(parsed.statement, "predicate", "publisher", "digest", PUBLISHER))
    else:
        identifiers = _list_subject_digests(parsed, PUBLISHER)
    return [_PUBLISHER + identifier for identifier in identifiers]


def _list_subject_digests(parsed: _Parsed, *algorithms: str) -> Iterator[bytes]:
    digests = [subject["digest"] for subject in parsed.statement["subject"]]
    return _list_digests([each[algorithm] for each in digests for algorithm in algorithms if algorithm in each])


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
