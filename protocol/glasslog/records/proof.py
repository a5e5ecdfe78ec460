"""Verify, encode and decode inclusion, exclusion and position proofs for a dataset record (D6, D7, D13, D14).

Every field of a proof is bound to the root, so changing any byte makes it fail.
"""

from __future__ import annotations

from dataclasses import dataclass
from hashlib import sha256
from typing import TypeAlias

from glasslog import codec, merkle
from glasslog.codec import ArrayReader, Value
from glasslog.errors import DecodeError, ProofError
from glasslog.merkle import HASH_BYTES
from glasslog.records.digests import DIGEST_BYTES, BucketOpening
from glasslog.records.tree import EMPTY_TREE, KEY_BITS, KEY_BYTES, Branch, bit_of, climb, hash_entry

PROOF_DOMAIN = "glasslog/record-proof/v1"
PROOF_BYTES_MAX = 16_384
COUNT_MAX = (1 << 63) - 1
_BRANCH_BYTES = 1 + HASH_BYTES
_RECORDS_DOMAIN = "glasslog/records/v1"
_ORDER_DOMAIN = "glasslog/record-order/v1"
_INCLUSION, _EXCLUSION, _PLACEMENT = 0, 1, 2


@dataclass(frozen=True, slots=True)
class Inclusion:
    """A proof that a record occurs ``count`` times in a dataset of ``total`` records, ``distinct`` of them distinct."""

    opening: BucketOpening | None
    distinct: int
    total: int
    count: int
    branches: tuple[Branch, ...]


@dataclass(frozen=True, slots=True)
class Exclusion:
    """A proof that a record is absent: its path ends at ``neighbour``, another key and count, or the tree is empty."""

    opening: BucketOpening | None
    distinct: int
    total: int
    neighbour: tuple[bytes, int] | None
    branches: tuple[Branch, ...]


@dataclass(frozen=True, slots=True)
class Placement:
    """A proof that a record is at position ``place`` (from 0) of ``total``, in dataset order.

    ``tree`` is the RFC 9162 root over all keys in that order, and ``path`` the concatenated inclusion path.
    """

    opening: BucketOpening | None
    total: int
    place: int
    tree: bytes
    path: bytes


RecordProof: TypeAlias = Inclusion | Exclusion | Placement


def records_root(keys_root: bytes | None, distinct: int, total: int, tree: bytes) -> bytes:
    """Return a dataset's records root, over its blinding (None if plain), its counts and its tree (D6)."""
    return sha256(codec.encode([_RECORDS_DOMAIN, keys_root, distinct, total, tree])).digest()


def order_root(keys_root: bytes | None, total: int, root: bytes) -> bytes:
    """Return a dataset's order root; ``root`` is the RFC 9162 root over its keys in dataset order (D7)."""
    return sha256(codec.encode([_ORDER_DOMAIN, keys_root, total, root])).digest()


def verify_proof(proof: RecordProof, digest: bytes, root: bytes) -> None:
    """Verify a proof about the record with this digest against a records root, or an order root for a placement.

    A proof covers only these exact bytes (D1). An inclusion and an exclusion of one record cannot both verify (D13).

    Raises:
        ProofError: DATA-02 impossible counts or sizes; DATA-03 the proof does not lead to the root; DATA-04 an
            exclusion ends at the record itself; DATA-05 the tree has a misplaced leaf.
    """
    if len(digest) != DIGEST_BYTES or len(root) != HASH_BYTES:
        raise ProofError("DATA-02", "a record's digest and a root are 32 bytes each")
    key = digest if proof.opening is None else proof.opening.blind(digest)
    keys_root = None if proof.opening is None else proof.opening.root_for(digest)
    match proof:
        case Inclusion():
            leads = _records_root_of(proof, keys_root, _lead(proof, key, key, proof.count))
        case Exclusion():
            leads = _records_root_of(proof, keys_root, _miss(proof, key))
        case Placement():
            _check_place(proof, key)
            leads = order_root(keys_root, proof.total, proof.tree)
    if leads != root:
        raise ProofError("DATA-03", "the proof does not lead to this root with this record")


def _records_root_of(proof: Inclusion | Exclusion, keys_root: bytes | None, tree: bytes) -> bytes:
    empty = isinstance(proof, Exclusion) and proof.neighbour is None
    if not (proof.distinct == proof.total == 0 if empty else 1 <= proof.distinct <= proof.total <= COUNT_MAX):
        raise ProofError("DATA-02", f"{proof.distinct} distinct records of {proof.total} is impossible")
    return records_root(keys_root, proof.distinct, proof.total, tree)


def _miss(proof: Exclusion, key: bytes) -> bytes:
    """Return the tree root that an exclusion proof for ``key`` implies."""
    if proof.neighbour is None:
        if proof.branches:
            raise ProofError("DATA-02", "a path through an empty tree")
        return EMPTY_TREE
    other, count = proof.neighbour
    if other == key:
        raise ProofError("DATA-04", "the record is in the dataset: the proof of its absence ends at itself")
    return _lead(proof, key, other, count)


def _lead(proof: Inclusion | Exclusion, key: bytes, found: bytes, count: int) -> bytes:
    """Return the root of the tree in which the path of ``key`` ends at the leaf of ``found``."""
    # Every other leaf holds at least one record.
    if not (len(found) == KEY_BYTES and 1 <= count <= proof.total - proof.distinct + 1):
        raise ProofError("DATA-02", f"a leaf of {count} records in {proof.total}, {proof.distinct} of them distinct")
    if len(proof.branches) >= proof.distinct:
        raise ProofError("DATA-02", f"{len(proof.branches)} branches in a tree of {proof.distinct} leaves")
    last = -1
    for depth, sibling in proof.branches:
        if not last < depth < KEY_BITS or len(sibling) != HASH_BYTES:
            raise ProofError("DATA-02", "the branches of a path do not go down, or one has no hash of 32 bytes")
        if bit_of(key, depth) != bit_of(found, depth):
            raise ProofError("DATA-05", "the tree has a misplaced leaf: it was built wrongly or dishonestly")
        last = depth
    return climb(key, hash_entry(found, count), proof.branches)


def _check_place(proof: Placement, key: bytes) -> None:
    if not 0 <= proof.place < proof.total <= COUNT_MAX:
        raise ProofError("DATA-02", f"record {proof.place} of {proof.total}")
    if len(proof.path) % HASH_BYTES:
        raise ProofError("DATA-02", "a path that is not whole 32-byte hashes")
    path = [proof.path[at : at + HASH_BYTES] for at in range(0, len(proof.path), HASH_BYTES)]
    try:
        merkle.verify_inclusion(proof.place, proof.total, merkle.hash_leaf(key), path, proof.tree)
    except ProofError as error:
        code = "DATA-03" if error.code == "PROOF-03" else "DATA-02"
        raise ProofError(code, f"the path of record {proof.place}: {error.fact}") from error


# --- the file -------------------------------------------------------------------------------------


def encode_proof(proof: RecordProof) -> bytes:
    """Return a proof's canonical encoding (D14)."""
    opening: Value = None if proof.opening is None else [proof.opening.key, proof.opening.path]
    head: list[Value] = [PROOF_DOMAIN, opening]
    match proof:
        case Inclusion():
            body: list[Value] = [_INCLUSION, proof.distinct, proof.total, proof.count, _join(proof.branches)]
        case Exclusion():
            neighbour: Value = None if proof.neighbour is None else [*proof.neighbour]
            body = [_EXCLUSION, proof.distinct, proof.total, neighbour, _join(proof.branches)]
        case Placement():
            body = [_PLACEMENT, proof.total, proof.place, proof.tree, proof.path]
    return codec.encode([*head, *body])


def decode_proof(data: bytes) -> RecordProof:
    """Decode a proof without verifying it; raises DecodeError DATA-01 unless it is canonically encoded."""
    try:
        return _read_proof(ArrayReader.parse(data, "record proof", size_max=PROOF_BYTES_MAX))
    except DecodeError as error:
        raise DecodeError("DATA-01", f"not a record proof: {error}") from error


def _read_proof(r: ArrayReader) -> RecordProof:
    if (domain := r.text("domain", most=64)) != PROOF_DOMAIN:
        raise DecodeError("WIRE-01", f"it does not begin with {PROOF_DOMAIN} but {domain!r}")
    opening = None
    if not r.skip_null():
        inner = r.array("opening")
        opening = BucketOpening(inner.bytes("key", exactly=32), inner.bytes("path", exactly=16 * HASH_BYTES))
        inner.end()
    kind = r.uint("kind")
    proof: RecordProof
    if kind == _INCLUSION:
        proof = Inclusion(opening, r.uint("distinct"), r.uint("total"), r.uint("count"), _read_branches(r))
    elif kind == _EXCLUSION:
        proof = Exclusion(opening, r.uint("distinct"), r.uint("total"), _read_neighbour(r), _read_branches(r))
    elif kind == _PLACEMENT:
        total, place, tree = r.uint("total"), r.uint("place"), r.bytes("tree", exactly=HASH_BYTES)
        proof = Placement(opening, total, place, tree, r.bytes("path", most=63 * HASH_BYTES))
    else:
        raise DecodeError("WIRE-01", f"a proof of unknown kind {kind}")
    r.end()
    return proof


def _read_neighbour(r: ArrayReader) -> tuple[bytes, int] | None:
    if r.skip_null():
        return None
    inner = r.array("neighbour")
    neighbour = inner.bytes("key", exactly=KEY_BYTES), inner.uint("count")
    inner.end()
    return neighbour


def _join(branches: tuple[Branch, ...]) -> bytes:
    return b"".join(bytes((depth,)) + sibling for depth, sibling in branches)


def _read_branches(r: ArrayReader) -> tuple[Branch, ...]:
    data = r.bytes("branches", most=KEY_BITS * _BRANCH_BYTES)
    if len(data) % _BRANCH_BYTES:
        raise DecodeError("WIRE-01", "the branches are not a multiple of 33 bytes")
    return tuple(Branch(data[at], data[at + 1 : at + _BRANCH_BYTES]) for at in range(0, len(data), _BRANCH_BYTES))
