"""The search index's range lists, validators' attestations of them, and its head file (J7 to J9)."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

from glasslog.crypto import merkle
from glasslog.encoding import codec
from glasslog.encoding.codec import ArrayReader, Value
from glasslog.errors import DecodeError
from glasslog.ledger.entry import MEMBERSHIP_START, STATEMENT_START, MembershipLeaf, Role, decode_leaf, read_entry
from glasslog.limits import VALIDATORS_MAX
from glasslog.predicates.network_members import SearchIndex
from glasslog.search_index.shards import SMALL, TAIL_FOLDER, Range, cut_tail

HEAD_PATH = "index/head"
HEAD_BYTES_MAX = 1 << 15

_LIST, _HEAD = "glasslog/search-list/v1", "glasslog/search-head/v1"
_TYPE = SearchIndex.type_uri()
_TYPE_BYTES = _TYPE.encode()
_TAIL_NAME = re.compile(f"{TAIL_FOLDER}/([0-9]{{1,19}})")


@dataclass(frozen=True, slots=True)
class RangeSummary:
    """The search index's summary of one log range: its shards' Merkle root, and its sealed and third-party counts."""

    root: bytes
    sealed: int
    signed: int


class TailRoot(NamedTuple):
    """A tail range (J22), and the Merkle root of its shards."""

    span: Range
    root: bytes


def list_path(size: int) -> str:
    """Return the path of the search index's range list for this log size."""
    return f"index/list/{size}"


def encode_list(size: int, ranges: Iterable[RangeSummary]) -> bytes:
    """Build the range list for a log size from its ranges, given in log order."""
    return codec.encode([_LIST, size, [[summary.root, summary.sealed, summary.signed] for summary in ranges]])


@dataclass(frozen=True, slots=True)
class IndexAttestation:
    """A validator's attestation, at leaf ``index``, of the SHA-256 of the range list for ``size`` leaves."""

    author: str
    index: int
    size: int
    digest: bytes

    @property
    def is_possible(self) -> bool:
        """Whether the attested log size is a range boundary that the log had reached before this attestation."""
        return self.size % SMALL == 0 and self.size <= self.index


@dataclass(slots=True)
class IndexHead:
    """The search index's state after ``read`` leaves: the validators, and the last range list that each attested."""

    read: int = 0
    last_hash: bytes = bytes(merkle.HASH_BYTES)
    epoch: int = 0
    validators: list[str] = field(default_factory=list[str])
    last: dict[str, IndexAttestation] = field(default_factory=dict[str, IndexAttestation])

    @property
    def size(self) -> int:
        """The number of log leaves that the newest range list covers."""
        return self.read - self.read % SMALL

    @property
    def stated(self) -> list[IndexAttestation]:
        """Each current validator's latest attestation of the search index."""
        return [self.last[name] for name in self.validators if name in self.last]

    def take(self, leaves: Iterable[bytes]) -> list[IndexAttestation]:
        """Process the next leaves, and return the validators' index attestations among them."""
        found: list[IndexAttestation] = []
        leaf = None
        for leaf in leaves:
            if leaf.startswith(MEMBERSHIP_START) and isinstance(admitted := decode_leaf(leaf), MembershipLeaf):
                self._admit(admitted)
            elif (
                _TYPE_BYTES in leaf
                and (stated := read_index_attestation(self.read, leaf))
                and stated.author in self.validators
            ):
                found.append(stated)
                if stated.is_possible:
                    self.last[stated.author] = stated
            self.read += 1
        if leaf is not None:
            self.last_hash = merkle.hash_leaf(leaf)
        return found

    def _admit(self, admitted: MembershipLeaf) -> None:
        if admitted.epoch != self.epoch:
            self.epoch, self.validators, self.last = (
                admitted.epoch,
                [],
                {attestation.author: attestation for attestation in self.stated},
            )
        if admitted.member.role is Role.VALIDATOR:
            self.validators.append(admitted.member.name)

    def encode(self) -> bytes:
        """Return the head file's bytes."""
        last: list[Value] = [
            [name, attestation.index, attestation.size, attestation.digest]
            for name, attestation in sorted(self.last.items())
        ]
        return codec.encode([_HEAD, self.read, self.last_hash, self.epoch, [*self.validators], last])

    @classmethod
    def parse(cls, data: bytes) -> IndexHead:
        """Parse a head file.

        Raises:
            DecodeError: CBOR-nn or WIRE-01 if it is malformed.
        """
        r = ArrayReader.parse(data, "head of a search index", size_max=HEAD_BYTES_MAX, domain=_HEAD)
        head = cls(r.uint("read"), r.bytes("last-hash", exactly=merkle.HASH_BYTES), r.uint("epoch"))
        validators, last = r.array("validators", most=VALIDATORS_MAX), r.array("statements", most=2 * VALIDATORS_MAX)
        r.end()
        while validators.left:
            head.validators.append(validators.name("name"))
        while last.left:
            r = last.array("statement")
            stated = IndexAttestation(r.name("author"), r.uint("index"), r.uint("size"), r.bytes("digest", exactly=32))
            r.end()
            if not stated.is_possible or stated.index >= head.read:
                raise DecodeError(
                    "WIRE-01", f"the search index's head file lists an impossible attestation by {stated.author}"
                )
            head.last[stated.author] = stated
        return head


def read_index_attestation(index: int, leaf: bytes) -> IndexAttestation | None:
    """Return the index attestation in a leaf, by any author, or None for any other leaf."""
    match read_entry(leaf) if leaf.startswith(STATEMENT_START) else None:
        case (
            author,
            {
                "predicateType": kind,
                "subject": [{"digest": {"sha256": bytes() as digest}}, *_],
                "predicate": {"size": size},
            },
            _,
        ) if kind == _TYPE and type(size) is int and size >= 0 and len(digest) == merkle.HASH_BYTES:
            return IndexAttestation(author, index, size, digest)
        case _:
            return None


def read_attested_tail(index: int, leaf: bytes) -> TailRoot | None:
    """Return the tail range that an index attestation also vouches for; None if it names no possible one (J22)."""
    if (stated := read_index_attestation(index, leaf)) is None:
        return None
    match read_entry(leaf):
        case (_, {"subject": [_, *_, {"name": str() as name, "digest": {"sha256": bytes() as root}}]}, _):
            named = _TAIL_NAME.fullmatch(name)
            span = None if named is None else cut_tail(int(named[1]))
            if span is not None and span.folder == name and span.start == stated.size and span.end <= index:
                return TailRoot(span, root)
        case _:
            pass
    return None
