"""Compute a record's digest, and its key in the tree: the digest itself, or the digest blinded with a secret.

Blinding (D4) stops a third party from testing guesses against a published root or proof. The secret
derives one key for each of 65,536 buckets of digests, and the root commits to all of them. So a lab cannot change a key
later, and reveals only one key to prove one record.
"""

from __future__ import annotations

import hmac
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from hashlib import sha256
from struct import Struct
from typing import TYPE_CHECKING

from glasslog.crypto import merkle
from glasslog.crypto.merkle import HASH_BYTES
from glasslog.encoding import codec
from glasslog.errors import ProofError

if TYPE_CHECKING:
    from _hashlib import HASH

DIGEST_BYTES = 32
SECRET_BYTES = 32
BUCKETS = 1 << 16
KINDS = ("bytes", "json", "typed", "sample", "normal")

_RECORD_DOMAIN = b"glasslog/record/v1\x00"
_BUCKET_DOMAIN = b"glasslog/record-bucket/v1\x00"
_BUCKET_PATH_HASHES = 16
_REST_OF_BLOCK = bytes(64 - SECRET_BYTES)
_INNER, _OUTER = (bytes(byte ^ pad for byte in range(256)) for pad in (0x36, 0x5C))  # HMAC's pads
_STARTED = {kind: sha256(_RECORD_DOMAIN + kind.encode() + b"\x00") for kind in KINDS}  # copying a state is cheaper


def start_record(kind: str) -> HASH:
    """Return a SHA-256 state that needs only a record's content (D2); raises ValueError for an unknown kind."""
    if kind not in _STARTED:
        raise ValueError(f"unknown kind of record: {kind}")
    return _STARTED[kind].copy()


def record_digest(kind: str, content: bytes) -> bytes:
    """Return SHA-256 of the domain, the kind and the canonical bytes of one record (D2)."""
    return digest_records([kind], [content])[0]


def digest_records(kinds: Sequence[str], contents: Sequence[bytes]) -> list[bytes]:
    """Return the digests of many records, given the kind and the canonical bytes of each (D2)."""
    starts = {kind: start_record(kind) for kind in set(kinds)}
    digests = list[bytes]()
    for kind, content in zip(kinds, contents, strict=True):
        state = starts[kind].copy()
        state.update(content)
        digests.append(state.digest())
    return digests


def sample_content(members: Mapping[str, bytes]) -> bytes:
    """Return a multi-file sample's canonical bytes: its part names, each with the part's record digest (D2)."""
    return codec.encode([[name, members[name]] for name in sorted(members, key=str.encode)])


@dataclass(frozen=True, slots=True)
class BucketOpening:
    """One bucket's 32-byte blinding key, and its Merkle path of 16 hashes to the root over all bucket keys."""

    key: bytes
    path: bytes

    def blind(self, digest: bytes) -> bytes:
        """Blind a record's digest with this bucket's key, and return the record's key in the Merkle tree."""
        return hmac.digest(self.key, digest, "sha256")

    def root_for(self, digest: bytes) -> bytes:
        """Return the Merkle root over all blinding keys, computed from this key as that of ``digest``'s bucket.

        Raises:
            ProofError: DATA-02 the key is not 32 bytes, or the path is not 16 hashes.
        """
        if len(self.key) != SECRET_BYTES or len(self.path) != _BUCKET_PATH_HASHES * HASH_BYTES:
            raise ProofError("DATA-02", "the revealed blinding key is not 32 bytes with a Merkle path of 16 hashes")
        place = _bucket_of(digest)
        node = merkle.hash_leaf(self.key)
        for level in range(_BUCKET_PATH_HASHES):
            sibling = self.path[level * HASH_BYTES : (level + 1) * HASH_BYTES]
            right = place >> level & 1
            node = merkle.hash_children(sibling, node) if right else merkle.hash_children(node, sibling)
        return node


@dataclass(frozen=True, slots=True)
class Blinding:
    """A dataset's blinding secret, which only the lab holds, and the bucket keys derived from it."""

    secret: bytes = field(repr=False)
    _keys: list[bytes] = field(default_factory=list[bytes], init=False, repr=False, compare=False)
    _levels: list[bytes] = field(default_factory=list[bytes], init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        if len(self.secret) != SECRET_BYTES:
            raise ValueError("a blinding secret is 32 bytes")

    @property
    def keys(self) -> Sequence[bytes]:
        """The blinding key of every bucket of digests, derived on first use."""
        if not self._keys:
            self._keys[:] = _make_bucket_keys(self.secret)
        return self._keys

    def blind(self, digest: bytes) -> bytes:
        """Return a record's tree key: HMAC-SHA-256 of its digest under its bucket's key."""
        return self.blind_all([digest])

    def blind_all(self, digests: Sequence[bytes]) -> bytes:
        """Return the concatenated tree keys of many digests."""
        if not digests:
            return b""
        # The keys are far apart in memory. In one loop of the library, the processor fetches several at once.
        buckets = Struct(">" + "H30x" * len(digests)).unpack(b"".join(digests))
        blocks = _REST_OF_BLOCK.join([*map(self.keys.__getitem__, buckets), b""])
        # RFC 2104, written out because ``hmac.digest`` takes twice as long.
        split_blocks = Struct("64s" * len(digests)).unpack
        inners = split_blocks(blocks.translate(_INNER))
        outers = split_blocks(blocks.translate(_OUTER))
        parts = zip(inners, outers, digests, strict=True)
        return b"".join([sha256(outer + sha256(inner + digest).digest()).digest() for inner, outer, digest in parts])

    def keys_root(self) -> bytes:
        """Return the RFC 9162 root over the buckets' keys."""
        return self._hash_levels()[-1]

    def open_bucket(self, digest: bytes) -> BucketOpening:
        """Return the key of a digest's bucket, with the proof that the root commits to it."""
        place = _bucket_of(digest)
        siblings = [(place >> height ^ 1) * HASH_BYTES for height in range(_BUCKET_PATH_HASHES)]
        path = [level[at : at + HASH_BYTES] for level, at in zip(self._hash_levels(), siblings, strict=False)]
        return BucketOpening(self.keys[place], b"".join(path))

    def _hash_levels(self) -> list[bytes]:
        """Return the levels of the tree over the bucket keys, from the leaves up; they are computed once."""
        if not self._levels:
            level = merkle.hash_leaves(self.keys)
            self._levels.append(level)
            while len(level) > HASH_BYTES:
                level = merkle.hash_pairs(level)
                self._levels.append(level)
        return self._levels


def _make_bucket_keys(secret: bytes) -> list[bytes]:
    """Derive each bucket's key: HMAC-SHA-256 (RFC 2104) of its number, hashing the padded secret only once."""
    inner, outer = (sha256((secret + _REST_OF_BLOCK).translate(pad)) for pad in (_INNER, _OUTER))
    inner.update(_BUCKET_DOMAIN)
    keys: list[bytes] = []
    for bucket in range(BUCKETS):
        first, second = inner.copy(), outer.copy()
        first.update(bucket.to_bytes(2, "big"))
        second.update(first.digest())
        keys.append(second.digest())
    return keys


def _bucket_of(digest: bytes) -> int:
    return int.from_bytes(digest[:2], "big")
