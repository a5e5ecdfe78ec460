"""The RFC 9162 SHA-256 Merkle tree: hashes, roots, and inclusion and consistency proofs.

Hashes are passed concatenated, 32 bytes each, because a Python object per leaf would cost more than the hashing. A
*subtree* is ``[start, end)`` with ``start`` a multiple of the smallest power of two that is >= ``end - start``
(draft-ietf-plants-merkle-tree-certs 4.1, C2SP mtc-tlog). Every proof is a subtree consistency proof: inclusion is that
of ``[index, index + 1)``, and tree consistency that of ``[0, size1)``. The caller supplies the stored hashes
(``glasslog.crypto.tiles.HashReader``).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from hashlib import sha256
from struct import iter_unpack

from glasslog.errors import ProofError

HASH_BYTES = 32
SIZE_MAX = (1 << 63) - 1
EMPTY_ROOT = sha256(b"").digest()

type SubtreeHash = Callable[[int, int], bytes]
"""A function from a subtree's ``(start, end)`` to its root hash."""

# The side of the sibling `[lo, hi)` at one step of a proof, from the root down.
_RIGHT = 0  # right of both
_LEFT = 1  # left of the subtree, so a part of the larger tree only
_LEFT_OF_BOTH = 2  # the subtree itself reaches over it
type _Step = tuple[int, int, int]

# Copying a hash state that has consumed the prefix is a quarter cheaper than a new constructor and a concatenation,
# because OpenSSL looks up the algorithm on each construction.
_leaf = sha256(b"\x00").copy
_node = sha256(b"\x01").copy


def hash_leaf(entry: bytes) -> bytes:
    """Return SHA-256(0x00 || entry) (RFC 9162 2.1.1)."""
    return sha256(b"\x00" + entry).digest()


def hash_leaves(entries: Iterable[bytes]) -> bytes:
    """Return the leaf hashes of ``entries``, concatenated."""
    hashes: list[bytes] = []
    append = hashes.append
    for entry in entries:
        state = _leaf()
        state.update(entry)
        append(state.digest())
    return b"".join(hashes)


def hash_children(left: bytes, right: bytes) -> bytes:
    """Return SHA-256(0x01 || left || right) (RFC 9162 2.1.1)."""
    return sha256(b"\x01" + left + right).digest()


def hash_pairs(hashes: bytes) -> bytes:
    """Return the concatenated Merkle parents of adjacent pairs in ``hashes``, which has an even number of hashes."""
    parents: list[bytes] = []
    append = parents.append
    for (pair,) in iter_unpack("64s", hashes):
        state = _node()
        state.update(pair)
        append(state.digest())
    return b"".join(parents)


def root(leaf_hashes: bytes) -> bytes:
    """Return the root over concatenated 32-byte leaf hashes (RFC 9162 2.1.1), ``EMPTY_ROOT`` over none."""
    if len(leaf_hashes) % HASH_BYTES:
        raise ValueError("the leaf hashes' length is not a multiple of 32 bytes")
    if not leaf_hashes:
        return EMPTY_ROOT
    level = leaf_hashes
    while len(level) > HASH_BYTES:
        level = _hash_level(level)
    return level


def _hash_level(level: bytes) -> bytes:
    # An odd last node is promoted unhashed, which is what splitting at powers of two comes to.
    is_odd = len(level) % 64
    return hash_pairs(level[:-HASH_BYTES]) + level[-HASH_BYTES:] if is_odd else hash_pairs(level)


def list_levels(leaf_hashes: bytes) -> tuple[bytes, ...]:
    """Return the concatenated hashes of each level of the tree over at least one leaf hash, the leaves first."""
    levels = [leaf_hashes]
    while len(levels[-1]) > HASH_BYTES:
        levels.append(_hash_level(levels[-1]))
    return tuple(levels)


def read_path(index: int, levels: Sequence[bytes]) -> list[bytes]:
    """Return the path of leaf ``index`` in a tree from ``list_levels``, the leaf's sibling first."""
    if not 0 <= index < len(levels[0]) // HASH_BYTES:
        raise ValueError(f"the tree has no leaf {index}")
    path: list[bytes] = []
    for height, level in enumerate(levels):
        start = ((index >> height) ^ 1) * HASH_BYTES
        if start < len(level):  # a promoted node has no sibling
            path.append(level[start : start + HASH_BYTES])
    return path


def is_subtree(start: int, end: int) -> bool:
    """Return whether ``[start, end)`` is a subtree (draft-ietf-plants-merkle-tree-certs 4.1)."""
    return 0 <= start < end and start % (1 << (end - start - 1).bit_length()) == 0


def compact_range(start: int, end: int) -> list[tuple[int, int]]:
    """Cut the subtree ``[start, end)`` into the fewest complete subtrees, as ``(level, index)``, left to right.

    ``(level, index)`` covers the leaves ``[index << level, (index + 1) << level)``.
    """
    nodes: list[tuple[int, int]] = []
    while start < end:
        level = (end - start).bit_length() - 1
        nodes.append((level, start >> level))
        start += 1 << level
    return nodes


def fold_compact_range(hashes: Sequence[bytes]) -> bytes:
    """Return the Merkle root over the hashes of adjacent complete subtrees, in ``compact_range`` order."""
    if not hashes:
        return EMPTY_ROOT
    result = hashes[-1]
    for left in reversed(hashes[:-1]):
        result = hash_children(left, result)
    return result


def inclusion_proof(index: int, size: int, subtree_hash: SubtreeHash) -> list[bytes]:
    """Return the path of leaf ``index`` in the tree of ``size`` leaves, leaf's sibling first (RFC 9162 2.1.3.1)."""
    return subtree_consistency_proof(index, index + 1, size, subtree_hash)


def prove_leaf(index: int, leaf_hashes: bytes) -> list[bytes]:
    """Return the path of leaf ``index`` in the tree over these concatenated leaf hashes."""
    return read_path(index, list_levels(leaf_hashes))


def split_path(path: bytes) -> list[bytes]:
    """Split a concatenated Merkle path into its hashes."""
    return [path[at : at + HASH_BYTES] for at in range(0, len(path), HASH_BYTES)]


def verify_inclusion(index: int, size: int, leaf_hash: bytes, proof: Sequence[bytes], root: bytes) -> None:
    """Check that ``leaf_hash`` is leaf ``index`` under ``root`` (RFC 9162 2.1.3.2).

    Raises ``ProofError``: ``PROOF-01`` numbers, ``PROOF-02`` shape of the proof, ``PROOF-03`` root.
    """
    if not 0 <= index < size <= SIZE_MAX:
        raise ProofError("PROOF-01", f"leaf {index} is outside a tree of {size} leaves")
    _check_hashes(proof, leaf_hash, root)
    _, whole = _climb(_steps(index, index + 1, size), leaf_hash, proof)
    if whole != root:
        raise ProofError("PROOF-03", f"the inclusion proof of leaf {index} does not lead to the root")


def root_up_to(index: int, size: int, leaf_hash: bytes, proof: Sequence[bytes]) -> bytes:
    """Return the root of the tree whose last leaf is ``index``, from that leaf's path in ``size`` leaves.

    Verify the path with ``verify_inclusion`` first.
    """
    found = leaf_hash
    for (_, low, _), sibling in zip(reversed(_steps(index, index + 1, size)), proof, strict=True):
        if low < index:  # only left siblings existed at that size
            found = hash_children(sibling, found)
    return found


def consistency_proof(size1: int, size2: int, subtree_hash: SubtreeHash) -> list[bytes]:
    """Return the proof that the tree of ``size2`` leaves extends that of ``size1`` (RFC 9162 2.1.4.1)."""
    return subtree_consistency_proof(0, size1, size2, subtree_hash)


def verify_consistency(size1: int, size2: int, proof: Sequence[bytes], root1: bytes, root2: bytes) -> None:
    """Check that the tree of ``size2`` leaves extends that of ``size1`` (RFC 9162 2.1.4.2).

    From an empty tree nothing is provable but itself. Raises ``ProofError`` like ``verify_inclusion``.
    """
    if size1 == 0 and (size2 != 0 or root2 != EMPTY_ROOT):
        raise ProofError("PROOF-01", f"an empty tree proves nothing about a tree of {size2} leaves")
    verify_subtree_consistency(0, size1, size2, proof, root1, root2)


def subtree_consistency_proof(start: int, end: int, size: int, subtree_hash: SubtreeHash) -> list[bytes]:
    """Return the proof that ``[start, end)`` is a subtree of the tree of ``size`` leaves."""
    if not (is_subtree(start, end) and end <= size <= SIZE_MAX):
        raise ValueError(f"[{start}, {end}) is not a subtree of {size} leaves")
    steps = _steps(start, end, size)
    proof = [subtree_hash(low, high) for _, low, high in reversed(steps)]
    base = _base(end, steps)
    return proof if base is None else [subtree_hash(*base), *proof]


def verify_subtree_consistency(
    start: int, end: int, size: int, proof: Sequence[bytes], subtree_root: bytes, root: bytes
) -> None:
    """Check that ``subtree_root`` is that of ``[start, end)`` under ``root``; raises like ``verify_inclusion``.

    An empty subtree has ``EMPTY_ROOT`` and an empty proof, and says nothing about ``root``.
    """
    if start == end and 0 <= start <= size <= SIZE_MAX:
        if proof or subtree_root != EMPTY_ROOT:
            raise ProofError("PROOF-03", "the empty subtree has a proof, or a root other than the empty root")
        return
    if not (is_subtree(start, end) and end <= size <= SIZE_MAX):
        raise ProofError("PROOF-01", f"[{start}, {end}) is not a subtree of a tree of {size} leaves")
    if proof:  # without one the two roots are compared as they are
        _check_hashes(proof, subtree_root, root)
    steps = _steps(start, end, size)
    if _base(end, steps) is None:
        part, whole = _climb(steps, subtree_root, proof)
    elif proof:
        part, whole = _climb(steps, proof[0], proof[1:])
    else:
        raise ProofError("PROOF-02", "the consistency proof is empty, but needs hashes")
    if part != subtree_root:
        raise ProofError("PROOF-03", f"the consistency proof does not lead to the root of [{start}, {end})")
    if whole != root:
        raise ProofError("PROOF-03", f"the consistency proof does not lead to the root at {size}")


def _steps(start: int, end: int, size: int) -> list[_Step]:
    """Walk from the root of ``size`` leaves down to the last complete part of ``[start, end)``."""
    steps: list[_Step] = []
    low, high = 0, size
    while not (start <= low and high == end):
        middle = low + (1 << (high - low - 1).bit_length() - 1)
        if end <= middle:
            steps.append((_RIGHT, middle, high))
            high = middle
        elif middle <= start:
            steps.append((_LEFT, low, middle))
            low = middle
        else:
            steps.append((_LEFT_OF_BOTH, low, middle))
            low = middle
    return steps


def _base(end: int, steps: Sequence[_Step]) -> tuple[int, int] | None:
    """Return the subtree's last complete part, whose hash the proof includes; None if the subtree is complete."""
    crossed = [high for side, _, high in steps if side == _LEFT_OF_BOTH]
    return (max(crossed), end) if crossed else None


def _climb(steps: Sequence[_Step], base: bytes, siblings: Sequence[bytes]) -> tuple[bytes, bytes]:
    """Return the subtree root and the tree root that ``siblings`` lead to from ``base``."""
    if len(siblings) != len(steps):
        raise ProofError("PROOF-02", f"the proof has {len(siblings)} sibling hashes, but needs {len(steps)}")
    part = whole = base
    for (side, _, _), sibling in zip(reversed(steps), siblings, strict=True):
        if side == _RIGHT:
            whole = hash_children(whole, sibling)
        else:
            whole = hash_children(sibling, whole)
            if side == _LEFT_OF_BOTH:
                part = hash_children(sibling, part)
    return part, whole


def _check_hashes(proof: Sequence[bytes], *roots: bytes) -> None:
    if any(len(value) != HASH_BYTES for value in (*roots, *proof)):
        raise ProofError("PROOF-02", "a hash in the proof is not 32 bytes")


class InclusionVerifier:
    """A verifier of many inclusion proofs in one tree, which computes each inner node once.

    It accepts exactly the proofs that ``verify_inclusion`` accepts.
    """

    def __init__(self, size: int, root: bytes) -> None:
        self._size, self._root = size, root
        self._proved = dict[tuple[int, int], bytes]()  # by level and index: a node's hash, followed by its path

    def verify(self, index: int, leaf: bytes, path: bytes) -> None:
        """Check that the concatenated hashes of ``path`` prove ``leaf``; raises as ``verify_inclusion``."""
        leaf_hash = hash_leaf(leaf)
        if not (0 <= index < self._size <= SIZE_MAX and self._reaches_root(index, leaf_hash, path)):
            verify_inclusion(index, self._size, leaf_hash, split_path(path), self._root)  # which says what is wrong

    def _reaches_root(self, index: int, node: bytes, path: bytes) -> bool:
        passed, level, last = dict[tuple[int, int], bytes](), 0, self._size - 1
        while last and self._proved.get((level, index)) != node + path:
            passed[level, index] = node + path
            if index % 2 or index < last:  # otherwise the node has no sibling, and is promoted
                if len(path) < HASH_BYTES:
                    return False
                sibling, path = path[:HASH_BYTES], path[HASH_BYTES:]
                node = hash_children(sibling, node) if index % 2 else hash_children(node, sibling)
            level, index, last = level + 1, index // 2, last // 2
        if not last and (path or node != self._root):
            return False
        self._proved |= passed
        return True
