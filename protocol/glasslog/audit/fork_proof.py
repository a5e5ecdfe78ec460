"""Prove that two signed checkpoints are a fork, and name who signed both (auditing.md, AUDIT-22; T1, L10).

A cosignature irrevocably states that the signer stores every leaf below a size under this root (L9). So a validator
that signed two inconsistent roots misbehaved, or its key was stolen. Names come only from the auditor's trust policy,
because a forged genesis could name anybody. Either cosignature (0x04 or 0x06) convicts its signer, although a quorum
needs both. Log signatures (0x01) do not.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from glasslog.audit.log_source import Source
from glasslog.crypto import merkle
from glasslog.crypto.checkpoint import Checkpoint, check_line
from glasslog.crypto.identity import TYPE_ED25519, VerifierKey
from glasslog.crypto.merkle import HASH_BYTES, SubtreeHash
from glasslog.crypto.signed_note import Note, NoteLine
from glasslog.crypto.tiles import Edge, HashReader, split_entries
from glasslog.errors import ProofError, ProtocolError
from glasslog.ledger.stub import hash_stored_leaves
from glasslog.trust.policy import Bft, PolicyMember

TWO_ROOTS = "two-roots"


@dataclass(frozen=True, slots=True)
class SignedLine:
    """A verified cosignature: its key and its signature line."""

    key: VerifierKey
    line: NoteLine

    def to_value(self) -> dict[str, object]:
        """Return the cosignature as JSON for a report; ``time`` is in seconds since 1970."""
        time = None if self.key.type == TYPE_ED25519 else self.line.time
        return {"key": self.key.format(), "line": self.line.format().rstrip("\n"), "time": time}


@dataclass(frozen=True, slots=True)
class SignedCheckpoint:
    """A checkpoint with its verified cosignatures, by validator name."""

    note: Note
    checkpoint: Checkpoint
    signers: Mapping[str, tuple[SignedLine, ...]]
    quorum: int

    @property
    def counted(self) -> list[str]:
        """The signers that count towards a quorum: those with both cosignatures, of the same time (VF1)."""
        return [
            name for name, lines in self.signers.items() if len(lines) == 2 and lines[0].line.time == lines[1].line.time
        ]

    @property
    def has_quorum(self) -> bool:
        """Whether as many validators count as the policy asks for."""
        return len(self.counted) >= self.quorum


@dataclass(frozen=True, slots=True)
class Fork:
    """A proof of a fork: two signed checkpoints, of which ``larger`` does not extend ``smaller``.

    ``prefix_root`` is the root of the larger log at the smaller size. ``proof`` is the RFC 9162 consistency proof from
    it to the larger root, and is empty if the sizes are equal.
    """

    smaller: bytes
    larger: bytes
    prefix_root: bytes
    proof: tuple[bytes, ...] = ()


@dataclass(frozen=True, slots=True)
class Culprit:
    """A member whose key signed two conflicting messages.

    ``offence`` is ``two-roots``, with the two cosignatures in ``first`` and ``second``, or the name of a fault (A14),
    with the two votes in hexadecimal. ``place`` is the log size or the view.
    """

    name: str
    jurisdiction: str
    offence: str
    place: str
    key: str
    first: Mapping[str, object]
    second: Mapping[str, object]
    evidence: bytes = b""

    def to_value(self) -> dict[str, object]:
        """Return the offender and its two signed messages as JSON for a report."""
        value: dict[str, object] = {"name": self.name, "jurisdiction": self.jurisdiction, "offence": self.offence}
        value |= {"place": self.place, "key": self.key, "first": dict(self.first), "second": dict(self.second)}
        return value | ({"evidence": self.evidence.hex()} if self.evidence else {})


def read_signed(data: bytes, bft: Bft) -> SignedCheckpoint:
    """Parse a signed checkpoint and find its cosigners, ignoring invalid and unknown signatures.

    Raises:
        DecodeError: NOTE-nn or CHECKPOINT-nn.
        ProofError: CONFLICT-01 if the trust policy is for another log.
    """
    note = Note.parse(data)
    checkpoint = Checkpoint.parse(note.text)
    if checkpoint.origin != bft.origin:
        raise ProofError(
            "CONFLICT-01",
            f"the checkpoint is for the log {checkpoint.origin}, but the trust policy is for {bft.origin}",
        )
    owners = {(key.name, key.key_id): (member.name, key) for member, key in _cosigning_keys(bft)}
    signers: dict[str, dict[VerifierKey, SignedLine]] = {}
    for line in note.lines:
        name, key = owners.get((line.name, line.key_id), (None, None))
        if name is None or key is None or key in signers.get(name, {}):
            continue
        if check_line(key, note.text, line.signature):
            signers.setdefault(name, {})[key] = SignedLine(key, line)
    verified = {name: tuple(lines.values()) for name, lines in signers.items()}
    return SignedCheckpoint(note, checkpoint, verified, bft.quorum)


def _cosigning_keys(bft: Bft) -> list[tuple[PolicyMember, VerifierKey]]:
    pairs = zip(bft.members, bft.cosigners, strict=True)
    return [(member, key) for member, cosigner in pairs for key in (cosigner.ed25519, cosigner.mldsa44)]


def check_fork(fork: Fork, bft: Bft) -> tuple[SignedCheckpoint, SignedCheckpoint]:
    """Verify a proof of a fork, and return its smaller and its larger checkpoint.

    Raises:
        ProtocolError: NOTE-nn or CHECKPOINT-nn; CONFLICT-01 for another log; CONFLICT-02 if the checkpoints may be
            consistent; PROOF-01 to PROOF-03 if the consistency proof is invalid.
    """
    smaller, larger = read_signed(fork.smaller, bft), read_signed(fork.larger, bft)
    low, high = smaller.checkpoint, larger.checkpoint
    if low.size == 0 or fork.prefix_root == low.root:
        raise ProofError("CONFLICT-02", f"the checkpoints may be consistent: they agree at size {low.size}")
    merkle.verify_consistency(low.size, high.size, fork.proof, fork.prefix_root, high.root)
    return smaller, larger


def find_equivocators(fork: Fork, bft: Bft) -> tuple[Culprit, ...]:
    """Return every validator that cosigned both checkpoints of a fork, in the policy's order. This works offline.

    If both checkpoints have a quorum, there are at least 2q - n >= f + 1 (A15). Raises as ``check_fork``.
    """
    smaller, larger = check_fork(fork, bft)
    culprits: list[Culprit] = []
    for member in bft.members:
        in_smaller, in_larger = smaller.signers.get(member.name), larger.signers.get(member.name)
        if in_smaller and in_larger:
            first, second = _best_pair(in_smaller, in_larger)
            sizes = {smaller.checkpoint.size, larger.checkpoint.size}
            place = "size " + " and ".join(map(str, sorted(sizes)))
            lines = (first.to_value(), second.to_value())
            culprits.append(Culprit(member.name, member.jurisdiction, TWO_ROOTS, place, first.key.format(), *lines))
    return tuple(culprits)


def _best_pair(in_smaller: Sequence[SignedLine], in_larger: Sequence[SignedLine]) -> tuple[SignedLine, SignedLine]:
    """Choose one cosignature from each checkpoint, preferably by the same key, which is stronger evidence."""
    same = [(first, second) for first in in_smaller for second in in_larger if first.key == second.key]
    return same[0] if same else (in_smaller[0], in_larger[0])


def read_tiles(source: Source) -> HashReader:
    """Return a reader of subtree hashes from a copy's tiles.

    A missing tile raises the same error as a truncated one.
    """
    return HashReader(source.size, lambda level, index, width: source.tile(level, index, width) or b"")


def prove_prefix(source: Source, size: int, whole: int, root: bytes) -> tuple[bytes, tuple[bytes, ...]]:
    """Return the root of the first ``size`` >= 1 leaves, and its consistency proof to ``root`` at ``whole``.

    The proof is built from stored tiles or, if they do not lead to ``root``, by hashing the leaves.

    Raises:
        ProtocolError: TILE-nn or PROOF-nn if neither the tiles nor the leaves give that root.
    """
    try:
        return _prove(read_tiles(source).subtree_hash, size, whole, root)
    except ProtocolError, ValueError:  # ValueError: the copy is shorter than it has to be
        return _prove(_hash_subtrees(source, size, whole), size, whole, root)


def _prove(subtree: SubtreeHash, size: int, whole: int, root: bytes) -> tuple[bytes, tuple[bytes, ...]]:
    prefix, proof = subtree(0, size), tuple(merkle.consistency_proof(size, whole, subtree))
    merkle.verify_consistency(size, whole, proof, prefix, root)
    return prefix, proof


def _hash_subtrees(source: Source, size: int, whole: int) -> SubtreeHash:
    """Hash, in one pass over the leaves, the subtrees that a consistency proof from ``size`` to ``whole`` needs."""
    asked: list[tuple[int, int]] = [(0, size)]

    def ask(start: int, end: int) -> bytes:
        asked.append((start, end))
        return merkle.EMPTY_ROOT

    merkle.consistency_proof(size, whole, ask)
    edges = dict.fromkeys(asked, Edge.empty())
    for run in source.runs():
        if run.first_index >= whole:
            break
        hashes = hash_stored_leaves(split_entries(run.bundle))
        end = run.first_index + len(hashes) // HASH_BYTES
        for low, high in asked:
            first, last = max(low, run.first_index), min(high, end)
            if first < last:
                part = hashes[(first - run.first_index) * HASH_BYTES : (last - run.first_index) * HASH_BYTES]
                edges[low, high] = edges[low, high].extend(part)[0]
    return lambda start, end: edges[start, end].root()


def first_difference(ours: SubtreeHash, theirs: SubtreeHash, size: int) -> int | None:
    """Return the first of ``size`` leaves at which two trees differ, or None; reads about log2(size) hashes of each."""
    if size == 0 or ours(0, size) == theirs(0, size):
        return None
    low, high = 0, size
    while high - low > 1:
        middle = low + (1 << (high - low - 1).bit_length() - 1)
        if ours(low, middle) != theirs(low, middle):
            high = middle
        else:
            low = middle
    return low


def find_difference(ours: Source, theirs: Source) -> int | None:
    """Return the first leaf at which two copies' tiles differ; None if they agree or cannot be read."""
    try:
        readers = read_tiles(ours).subtree_hash, read_tiles(theirs).subtree_hash
        return first_difference(*readers, min(ours.size, theirs.size))
    except ProtocolError, ValueError:  # that copy's own audit reports its broken tiles
        return None
