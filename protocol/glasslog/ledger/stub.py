"""Encode the stub that replaces a withheld entry in a copy of the log (specs/protocol/withholding.md, WH1).

A stub states its entry's leaf hash, so the tree verifies without the entry. Nothing proves the rest of it, and any
leaf can be passed off in this way. So only readers that go on to ask who confirms a stub use ``hash_stored_leaves``.
Blocks from peers and proof bundles are hashed as they are, and a stub in one fails like any other altered leaf.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from hashlib import sha256
from struct import Struct
from zlib import crc32

from glasslog.crypto import merkle
from glasslog.encoding import codec
from glasslog.encoding.codec import ArrayReader, Value
from glasslog.errors import DecodeError
from glasslog.limits import LEAF_BYTES_MAX
from glasslog.publishers.withheld_envelope import WithheldEnvelope

STUB_START = b"\xff"  # no CBOR item begins with this byte
DIGESTS_MAX = 16
TERM_BYTES = 7  # a search key and its role
TERMS_MAX = 8_192
_HEAD = Struct(">c32sH")
_CHECKSUM_BYTES = 4


@dataclass(frozen=True, slots=True)
class Stub:
    """What remains of a withheld attestation. It has no text that the entry's author chose.

    Attributes:
        leaf_hash: The entry's hash in the tree.
        length: The entry's length in bytes, which counts against its author's quota.
        id: The attestation's ID.
        type: Its predicate type; None for a third party's type.
        structure: The digest of all but its free text, which a restatement must match; None if it is malformed.
        digests: The first digests of its subjects, each with its algorithm.
        terms: Its hashed search terms, sorted and concatenated; None if it has too many.
        envelope: Set if it is a publisher's envelope.
    """

    leaf_hash: bytes
    length: int
    id: bytes
    type: str | None
    structure: bytes | None
    digests: tuple[tuple[str, bytes], ...]
    terms: bytes | None
    envelope: WithheldEnvelope | None

    def encode(self) -> bytes:
        """Return the bytes that take the entry's place."""
        digests: list[Value] = [list(pair) for pair in self.digests]
        envelope: Value = None if self.envelope is None else list(self.envelope)
        description = codec.encode([self.id, self.type, self.structure, digests, self.terms, envelope])
        content = _HEAD.pack(STUB_START, self.leaf_hash, self.length) + description
        return content + crc32(content).to_bytes(_CHECKSUM_BYTES)

    @property
    def digest(self) -> bytes:
        """The SHA-256 by which a notice vouches for the whole stub."""
        return sha256(self.encode()).digest()

    def list_terms(self) -> list[bytes]:
        """Return the hashed search terms one by one."""
        terms = self.terms or b""
        return [terms[at : at + TERM_BYTES] for at in range(0, len(terms), TERM_BYTES)]


def read_stub(leaf: bytes) -> Stub | None:
    """Return the stub that a leaf is. A damaged stub is none, and then does not match the tree."""
    content = leaf[:-_CHECKSUM_BYTES]
    if not leaf.startswith(STUB_START) or len(content) < _HEAD.size:
        return None
    if crc32(content) != int.from_bytes(leaf[-_CHECKSUM_BYTES:]):
        return None
    _, leaf_hash, length = _HEAD.unpack_from(content)
    try:
        reader = ArrayReader.parse(content[_HEAD.size :], "stub", size_max=LEAF_BYTES_MAX)
        stub = Stub(
            leaf_hash,
            length,
            reader.bytes("id", exactly=32),
            _read_type(reader),
            None if reader.skip_null() else reader.bytes("structure", exactly=32),
            _read_digests(reader.array("digests", most=DIGESTS_MAX)),
            None if reader.skip_null() else reader.bytes("terms", most=TERMS_MAX * TERM_BYTES),
            None if reader.skip_null() else _read_envelope(reader.array("envelope")),
        )
        reader.end()
    except DecodeError:
        return None
    return None if len(stub.terms or b"") % TERM_BYTES else stub


def _read_type(reader: ArrayReader) -> str | None:
    return None if reader.skip_null() else reader.text("type", most=80)


def _read_digests(reader: ArrayReader) -> tuple[tuple[str, bytes], ...]:
    digests: list[tuple[str, bytes]] = []
    while reader.left:
        pair = reader.array("digest")
        digests.append((pair.text("algorithm", most=32), pair.bytes("value", most=64)))
        pair.end()
    return tuple(digests)


def _read_envelope(reader: ArrayReader) -> WithheldEnvelope:
    envelope = WithheldEnvelope(
        reader.bytes("publisher", exactly=32),
        reader.bytes("key", exactly=32),
        reader.uint("seq"),
        reader.bytes("name-hash", exactly=32),
        reader.bytes("id", exactly=32),
        _read_type(reader),
    )
    reader.end()
    return envelope


def find_stubs(leaves: Sequence[bytes], start: int = 0) -> dict[int, Stub]:
    """Return the stubs among some leaves by their positions, which count from ``start``."""
    if max(leaves, default=b"") < STUB_START:  # the usual case, decided without a loop in Python
        return {}
    return {at: stub for at, leaf in enumerate(leaves, start) if (stub := read_stub(leaf)) is not None}


def hash_stored_leaves(leaves: Sequence[bytes]) -> bytes:
    """Return the concatenated leaf hashes of a copy's leaves. A stub counts as the entry that it claims to replace."""
    stubs = find_stubs(leaves)
    if not stubs:
        return merkle.hash_leaves(leaves)
    return b"".join(stubs[at].leaf_hash if at in stubs else merkle.hash_leaf(leaf) for at, leaf in enumerate(leaves))


def measure_entries(entries: Sequence[bytes]) -> int:
    """Return the size that entries had as an entry bundle when they were logged."""
    size = sum(map(len, entries)) + 2 * len(entries)
    for at, stub in find_stubs(entries).items():
        size += stub.length - len(entries[at])
    return size
