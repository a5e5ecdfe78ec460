"""Checkpoints (C2SP tlog-checkpoint, without extension lines) and the validators' signatures on them.

Each validator adds three lines, in this order (C2SP tlog-cosignature): its log signature (0x01, under the origin's
name), its Ed25519 ``cosignature/v1`` (0x04) and its ML-DSA-44 ``subtree/v1`` (0x06). The last one protects against
quantum attacks on the others (T7), so a validator counts only with both cosignatures. A cosignature is irrevocable and
is never a vote; consensus decides when a validator may cosign. Times are seconds since 1970.
"""

from __future__ import annotations

import re
from base64 import b64encode
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

from glasslog.crypto.identity import (
    KEY_NAME_BYTES_MAX,
    TYPE_COSIGNATURE_V1,
    TYPE_ED25519,
    TYPE_SUBTREE_V1,
    Ed25519Key,
    MlDsa44Key,
    VerifierKey,
    decode_base64,
    verify_ed25519,
    verify_mldsa44,
)
from glasslog.crypto.merkle import EMPTY_ROOT, HASH_BYTES, SIZE_MAX, hash_leaf, verify_inclusion
from glasslog.crypto.signed_note import NOTE_LINES_MAX, TIME_BYTES, Note, NoteLine, check_ed25519
from glasslog.errors import DecodeError
from glasslog.limits import VALIDATORS_MAX

if TYPE_CHECKING:
    from collections.abc import Sequence

TIME_MAX = (1 << 63) - 1
_DECIMAL = re.compile("0|[1-9][0-9]{0,18}", re.ASCII)

assert 1 + 2 * (VALIDATORS_MAX - (VALIDATORS_MAX - 1) // 3) <= NOTE_LINES_MAX, "a quorum must fit a note"


@dataclass(frozen=True, slots=True)
class Checkpoint:
    """A log's origin, its size in leaves, and its Merkle root at that size."""

    origin: str
    size: int
    root: bytes

    @property
    def text(self) -> str:
        """The note text: origin, size and root, a line each (C2SP tlog-checkpoint)."""
        return f"{self.origin}\n{self.size}\n{b64encode(self.root).decode()}\n"

    @classmethod
    def parse(cls, text: str) -> Checkpoint:
        """Parse the text of a checkpoint.

        Args:
            text: The origin, size and root lines, without signatures.

        Returns:
            The checkpoint.

        Raises:
            DecodeError: CHECKPOINT-01 (lines), CHECKPOINT-02 (origin), CHECKPOINT-03 (size) or CHECKPOINT-04 (root).
        """
        lines = text.split("\n")
        if len(lines) != 4 or lines[3]:
            raise DecodeError("CHECKPOINT-01", f"the checkpoint has {len(lines) - 1} lines, not origin, size and root")
        origin, size, root = lines[0], lines[1], decode_base64(lines[2])
        if not origin or len(origin.encode()) > KEY_NAME_BYTES_MAX:
            raise DecodeError("CHECKPOINT-02", "the checkpoint's origin is empty or longer than 255 bytes")
        if not _DECIMAL.fullmatch(size) or int(size) > SIZE_MAX:
            raise DecodeError("CHECKPOINT-03", "the checkpoint's size is not a plain decimal below 2**63")
        if root is None or len(root) != HASH_BYTES:
            raise DecodeError("CHECKPOINT-04", "the checkpoint's root is not canonical base64 of 32 bytes")
        if size == "0" and root != EMPTY_ROOT:
            raise DecodeError(
                "CHECKPOINT-04", "the checkpoint has size 0, but its root is not the SHA-256 of the empty string"
            )
        return cls(origin, int(size), root)

    def verify_leaf(self, index: int, leaf: bytes, path: Sequence[bytes]) -> None:
        """Verify a leaf's inclusion proof against this checkpoint.

        Args:
            index: The leaf's index in the log.
            leaf: The leaf's bytes.
            path: The sibling hashes, starting at the leaf.

        Raises:
            ProofError: PROOF-01 to PROOF-03 if the proof does not lead to the root.
        """
        verify_inclusion(index, self.size, hash_leaf(leaf), path, self.root)


def cosignature_v1_message(time: int, text: str) -> bytes:
    """Return the message that a 0x04 cosignature signs (C2SP tlog-cosignature, "Ed25519 signed message")."""
    return f"cosignature/v1\ntime {time}\n{text}".encode()


def subtree_v1_message(cosigner: str, time: int, checkpoint: Checkpoint) -> bytes:
    """Return the message that a 0x06 cosignature signs (C2SP tlog-cosignature, "ML-DSA-44 signed message").

    A checkpoint is the subtree ``[0, size)``.
    """
    name, log = cosigner.encode(), checkpoint.origin.encode()
    return b"".join(
        (
            b"subtree/v1\n\x00",
            len(name).to_bytes(1, "big") + name,
            time.to_bytes(TIME_BYTES, "big"),
            len(log).to_bytes(1, "big") + log,
            bytes(8),  # the subtree's start
            checkpoint.size.to_bytes(8, "big"),
            checkpoint.root,
        )
    )


def check_line(key: VerifierKey, text: str, signature: bytes) -> bool:
    """Return whether a checkpoint signature of type 0x01, 0x04 or 0x06 is valid.

    A 0x06 cosignature with time 0 says nothing about the largest tree seen, so it is rejected.
    """
    if key.type == TYPE_ED25519:
        return check_ed25519(key, text, signature)
    time, raw = int.from_bytes(signature[:TIME_BYTES], "big"), signature[TIME_BYTES:]
    if len(signature) <= TIME_BYTES or time > TIME_MAX:
        return False
    if key.type == TYPE_COSIGNATURE_V1:
        return verify_ed25519(key.key, cosignature_v1_message(time, text), raw)
    if key.type == TYPE_SUBTREE_V1 and time:
        try:
            checkpoint = Checkpoint.parse(text)
        except DecodeError:
            return False
        return verify_mldsa44(key.key, subtree_v1_message(key.name, time, checkpoint), raw)
    return False


def find_cosigning_time(note: Note, keys: Sequence[VerifierKey]) -> int | None:
    """Return the latest time with which each of a validator's cosigning keys has a line, or None. Nothing is verified.

    The times must be equal, or whoever can forge one kind of signature could redate a genuine checkpoint.
    """
    times = [{line.time for line in note.lines if (line.name, line.key_id) == (key.name, key.key_id)} for key in keys]
    return max(times[0].intersection(*times[1:]), default=None)


class Cosigner(NamedTuple):
    """A validator's three public keys as verifier keys, in the order of its checkpoint signature lines."""

    log: VerifierKey
    ed25519: VerifierKey
    mldsa44: VerifierKey

    @classmethod
    def build(cls, origin: str, name: str, *, log: bytes, ed25519: bytes, mldsa44: bytes) -> Cosigner:
        """Return the cosigner ``name`` (``<member>/<network>``) of a log; raise ``ValueError`` for invalid keys."""
        return cls(
            VerifierKey.build(origin, TYPE_ED25519, log),
            VerifierKey.build(name, TYPE_COSIGNATURE_V1, ed25519),
            VerifierKey.build(name, TYPE_SUBTREE_V1, mldsa44),
        )


@dataclass(frozen=True, slots=True)
class CosignerKeys:
    """A validator's three private keys. ML-DSA signing uses randomness, so only the I/O layer calls ``sign``."""

    name: str
    log: Ed25519Key
    ed25519: Ed25519Key
    mldsa44: MlDsa44Key

    def sign(self, checkpoint: Checkpoint, time: int) -> tuple[bytes, bytes, bytes]:
        """Return the raw 0x01, 0x04 and 0x06 signatures (64, 64 and 2,420 bytes) at ``time``, in seconds, > 0."""
        if not 0 < time <= TIME_MAX:
            raise ValueError(f"cosignature time {time}")
        text = checkpoint.text
        return (
            self.log.sign(text.encode()),
            self.ed25519.sign(cosignature_v1_message(time, text)),
            self.mldsa44.sign(subtree_v1_message(self.name, time, checkpoint)),
        )


def cosignature_lines(
    cosigner: Cosigner, *, time: int, log: bytes, ed25519: bytes, mldsa44: bytes
) -> tuple[NoteLine, ...]:
    """Return a validator's 0x01, 0x04 and 0x06 note lines from its raw signatures; nothing is verified."""
    stamp = time.to_bytes(TIME_BYTES, "big")
    signatures = log, stamp + ed25519, stamp + mldsa44
    return tuple(
        [NoteLine(key.name, key.key_id, signature) for key, signature in zip(cosigner, signatures, strict=True)]
    )


def format_checkpoint(checkpoint: Checkpoint, cosigned: Sequence[Sequence[NoteLine]], *, own: int = 0) -> bytes:
    """Return the signed checkpoint with each validator's signature lines, given in validator order.

    Standard clients read at most 100 lines. Above that, only the validator at ``own`` keeps its log signature (one
    suffices), and then the last validators are dropped. A quorum of the largest network still fits.
    """
    groups = [tuple(lines) for lines in cosigned]
    if sum(map(len, groups)) > NOTE_LINES_MAX:
        groups = [
            tuple([line for line in lines if place == own or line.name != checkpoint.origin])
            for place, lines in enumerate(groups)
        ]
    lines: list[NoteLine] = []
    for group in groups:
        if len(lines) + len(group) > NOTE_LINES_MAX:
            break
        lines.extend(group)
    if not lines:
        raise ValueError("a signed checkpoint needs at least one signature")
    return Note(checkpoint.text, tuple(lines)).format()
