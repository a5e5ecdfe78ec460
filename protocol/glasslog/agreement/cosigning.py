"""Collect validators' cosignatures and assemble them into signed checkpoints (specs/log.md, L9 and L10)."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property

from glasslog.agreement.messages import Cosignature
from glasslog.checkpoint import Checkpoint, Cosigner, check_line, cosignature_lines, format_checkpoint
from glasslog.entry import Member
from glasslog.errors import ProofError
from glasslog.note import TIME_BYTES, Note, NoteLine


def cosigner_of(member: Member, origin: str, network: str) -> Cosigner:
    """Return a validator's verifier keys: its log key under the origin's name, the others under its own."""
    assert member.log_key is not None
    assert member.cosign_ed25519 is not None
    assert member.cosign_mldsa44 is not None
    return Cosigner.build(
        origin,
        f"{member.name}/{network}",
        log=member.log_key,
        ed25519=member.cosign_ed25519,
        mldsa44=member.cosign_mldsa44,
    )


@dataclass(frozen=True)
class Cosigners:
    """The validators' checkpoint keys for one log; ``own`` is the local validator's index, if any."""

    origin: str
    network: str
    validators: tuple[Member, ...]
    own: int | None = None

    @cached_property
    def keys(self) -> tuple[Cosigner, ...]:
        """Each validator's three verifier keys, by index."""
        return tuple(cosigner_of(member, self.origin, self.network) for member in self.validators)

    def verify(self, cosignature: Cosignature) -> bool:
        """Return whether all three signatures are this validator's on this checkpoint."""
        text = Checkpoint(self.origin, cosignature.size, cosignature.root).text
        lines = zip(self.keys[cosignature.voter], self._lines(cosignature), strict=True)
        return all(check_line(key, text, line.signature) for key, line in lines)

    def _lines(self, cosignature: Cosignature) -> tuple[NoteLine, ...]:
        return cosignature_lines(
            self.keys[cosignature.voter],
            time=cosignature.time,
            log=cosignature.log,
            ed25519=cosignature.ed25519,
            mldsa44=cosignature.mldsa44,
        )

    def make_note(self, size: int, root: bytes, cosignatures: Sequence[Cosignature]) -> bytes:
        """Return the signed checkpoint with these cosignatures, in the order given."""
        voters = [cosignature.voter for cosignature in cosignatures]
        own = voters.index(self.own) if self.own in voters else 0
        return format_checkpoint(Checkpoint(self.origin, size, root), list(map(self._lines, cosignatures)), own=own)

    def read_note(self, data: bytes) -> list[Cosignature]:
        """Return a signed checkpoint's cosignatures that have all three lines, without verifying them.

        Raises:
            DecodeError: The data is not a signed checkpoint.
            ProofError: The checkpoint belongs to another log.
        """
        note = Note.parse(data)
        checkpoint = Checkpoint.parse(note.text)
        if checkpoint.origin != self.origin:
            raise ProofError("CHECKPOINT-05", f"a checkpoint of {checkpoint.origin!r}, not of {self.origin!r}")
        by_key = {(line.name, line.key_id): line.signature for line in note.lines}
        found: list[Cosignature] = []
        for voter, keys in enumerate(self.keys):
            log, ed25519, mldsa44 = (by_key.get((key.name, key.key_id)) for key in keys)
            if log is None or ed25519 is None or mldsa44 is None or ed25519[:TIME_BYTES] != mldsa44[:TIME_BYTES]:
                continue
            time = int.from_bytes(ed25519[:TIME_BYTES], "big")
            found.append(
                Cosignature(
                    checkpoint.size, checkpoint.root, time, log, ed25519[TIME_BYTES:], mldsa44[TIME_BYTES:], voter
                )
            )
        return found
