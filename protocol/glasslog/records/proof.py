"""Hash the Merkle tree over a dataset's records, and verify and encode its proofs (D5, D6, D7, D13, D14).

A proof shows a record's inclusion, exclusion or position. Every field is bound to the root, so changing any byte makes
it fail. The tree is a compressed binary trie on the keys of the distinct records.

A leaf is SHA-256(0x00 || key || count), with an 8-byte count. A node is SHA-256(0x01 || depth || left || right), where
the byte ``depth`` is the first bit in which the keys below it differ; keys with a 0 there go left, so the leaves are
sorted. A key's path is fixed by its bits and the nodes' depths, so under one root it ends at one leaf, however the tree
was built: a record can be proved present or absent, never both.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from hashlib import sha256
from typing import NamedTuple

from glasslog.crypto import merkle
from glasslog.crypto.merkle import HASH_BYTES
from glasslog.encoding import codec
from glasslog.encoding.codec import ArrayReader, Value
from glasslog.errors import DecodeError, ProofError
from glasslog.records.digests import DIGEST_BYTES, BucketOpening

KEY_BYTES = 32
KEY_BITS = 256
EMPTY_TREE = sha256(b"").digest()

type Subtree = tuple[bytes, bytes]
"""A subtree of the records tree, represented by any one of its keys and its hash."""

_leaf = sha256(b"\x00").copy
_NODES = tuple(sha256(bytes((1, depth))) for depth in range(KEY_BITS))
PROOF_DOMAIN = "glasslog/record-proof/v1"
PROOF_BYTES_MAX = 16_384
COUNT_MAX = (1 << 63) - 1
_BRANCH_BYTES = 1 + HASH_BYTES
_RECORDS_DOMAIN = "glasslog/records/v1"
_ORDER_DOMAIN = "glasslog/record-order/v1"
_INCLUSION, _EXCLUSION, _PLACEMENT = 0, 1, 2


class Branch(NamedTuple):
    """One step of a path from the root: the node's depth, and the hash of the sibling subtree."""

    depth: int
    sibling: bytes


def hash_entry(key: bytes, count: int) -> bytes:
    """Return the hash of a leaf: a key and its record count."""
    state = _leaf()
    state.update(key + count.to_bytes(8, "big"))
    return state.digest()


def hash_node(depth: int, left: bytes, right: bytes) -> bytes:
    """Return the hash of a node whose keys first differ at bit ``depth``."""
    state = _NODES[depth].copy()
    state.update(left + right)
    return state.digest()


def bit_of(key: bytes, depth: int) -> int:
    """Return bit ``depth`` of a key, counting from the most significant bit of its first byte."""
    return key[depth >> 3] >> (7 - (depth & 7)) & 1


def first_difference(left: bytes, right: bytes) -> int:
    """Return the first bit in which two keys differ; 256 if they are equal."""
    return KEY_BITS - (int.from_bytes(left, "big") ^ int.from_bytes(right, "big")).bit_length()


def fold(subtrees: Iterable[Subtree]) -> bytes:
    """Return the root hash over disjoint subtrees in ascending key order; ``EMPTY_TREE`` for none.

    Only one hash per level is held in memory, so the tree can have any size.

    Raises:
        ValueError: the keys do not ascend.
    """
    hashes: list[bytes] = []
    depths: list[int] = []  # the depth at which each hash's keys differ from the next one's
    last = 0
    for key, subtree in subtrees:
        number = int.from_bytes(key, "big")
        if hashes:
            if number <= last:
                raise ValueError("the keys are not in ascending order")
            depth = KEY_BITS - (number ^ last).bit_length()
            while depths and depths[-1] > depth:
                right = hashes.pop()
                hashes[-1] = hash_node(depths.pop(), hashes[-1], right)
            depths.append(depth)
        hashes.append(subtree)
        last = number
    while depths:
        right = hashes.pop()
        hashes[-1] = hash_node(depths.pop(), hashes[-1], right)
    return hashes[0] if hashes else EMPTY_TREE


def walk(subtrees: Sequence[Subtree], key: bytes) -> tuple[int, list[Branch]]:
    """Return the index of the sorted subtree at which the path of ``key`` ends, and the branches along that path.

    Raises:
        ValueError: there are no subtrees, or the keys do not ascend.
    """
    if not subtrees:
        raise ValueError("an empty tree has no path to a key")
    low, high = 0, len(subtrees)
    branches: list[Branch] = []
    while high - low > 1:
        first = subtrees[low][0]
        depth = first_difference(first, subtrees[high - 1][0])
        if depth == KEY_BITS:
            raise ValueError("the keys are not in ascending order")
        number = int.from_bytes(first, "big") >> (KEY_BITS - depth - 1) | 1
        split = (number << (KEY_BITS - depth - 1)).to_bytes(KEY_BYTES, "big")
        middle = bisect_left(subtrees, split, low, high, key=lambda subtree: subtree[0])
        if not low < middle < high:
            raise ValueError("the keys are not in ascending order")
        if bit_of(key, depth):
            branches.append(Branch(depth, fold(subtrees[low:middle])))
            low = middle
        else:
            branches.append(Branch(depth, fold(subtrees[middle:high])))
            high = middle
    return low, branches


def climb(key: bytes, leaf: bytes, branches: Sequence[Branch]) -> bytes:
    """Return the root hash that a leaf and the branches along the path of ``key`` imply."""
    node = leaf
    for depth, sibling in reversed(branches):
        node = hash_node(depth, sibling, node) if bit_of(key, depth) else hash_node(depth, node, sibling)
    return node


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


type RecordProof = Inclusion | Exclusion | Placement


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
        raise ProofError("DATA-02", "the record's digest or the root is not 32 bytes")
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
            raise ProofError("DATA-02", "the proof claims an empty tree, but has a path")
        return EMPTY_TREE
    other, count = proof.neighbour
    if other == key:
        raise ProofError("DATA-04", "the record is in the dataset: its exclusion proof ends at the record itself")
    return _lead(proof, key, other, count)


def _lead(proof: Inclusion | Exclusion, key: bytes, found: bytes, count: int) -> bytes:
    """Return the root of the tree in which the path of ``key`` ends at the leaf of ``found``."""
    # Every other leaf holds at least one record.
    if not (len(found) == KEY_BYTES and 1 <= count <= proof.total - proof.distinct + 1):
        raise ProofError(
            "DATA-02",
            f"a record cannot occur {count} times among {proof.total} records, {proof.distinct} of them distinct",
        )
    if len(proof.branches) >= proof.distinct:
        raise ProofError(
            "DATA-02", f"{len(proof.branches)} branches are too many for a tree of {proof.distinct} leaves"
        )
    last = -1
    for depth, sibling in proof.branches:
        if not last < depth < KEY_BITS or len(sibling) != HASH_BYTES:
            raise ProofError("DATA-02", "the branch depths of a path do not increase, or a branch hash is not 32 bytes")
        if bit_of(key, depth) != bit_of(found, depth):
            raise ProofError("DATA-05", "the tree has a misplaced leaf: it was built wrongly or dishonestly")
        last = depth
    return climb(key, hash_entry(found, count), proof.branches)


def _check_place(proof: Placement, key: bytes) -> None:
    if not 0 <= proof.place < proof.total <= COUNT_MAX:
        raise ProofError("DATA-02", f"record {proof.place} of {proof.total}")
    if len(proof.path) % HASH_BYTES:
        raise ProofError("DATA-02", "the path's length is not a multiple of 32 bytes")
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
