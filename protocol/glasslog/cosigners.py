"""Verify validators' cosignatures, and write and read them as signed checkpoints (specs/protocol/log.md, L9 and L10).

``Cosigners`` is the ``consensus.config.NoteScheme`` of a real node. Readers use it without a replica.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property

from glasslog.consensus.cosigning import WHOLE_MAX
from glasslog.consensus.messages import Cosignature
from glasslog.crypto.checkpoint import Checkpoint, Cosigner, check_line, cosignature_lines, format_checkpoint
from glasslog.crypto.signed_note import TIME_BYTES, Note, NoteLine
from glasslog.errors import ProofError
from glasslog.ledger.entry import Member
from glasslog.ledger.membership import Membership, quorum_size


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

    def of_epoch(self, members: Membership) -> Cosigners:
        """Return the keys of another epoch's validators."""
        return Cosigners(self.origin, self.network, members.validators)

    def verify(self, cosignature: Cosignature) -> bool:
        """Return whether all three signatures are this validator's on this checkpoint."""
        text = Checkpoint(self.origin, cosignature.size, cosignature.root).text
        pairs = list(zip(self.keys[cosignature.voter], self._lines(cosignature), strict=True))
        if self._omits_log_signatures and not cosignature.log:
            del pairs[0]
        return all(check_line(key, text, line.signature) for key, line in pairs)

    @property
    def _omits_log_signatures(self) -> bool:
        """Whether a quorum is so large that a checkpoint has room for only one validator's log signature."""
        return quorum_size(len(self.validators)) > WHOLE_MAX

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
        places = {cosignature.voter: place for place, cosignature in enumerate(cosignatures) if cosignature.log}
        own = min(places.values(), default=0) if self.own is None or self.own not in places else places[self.own]
        groups = [[line for line in self._lines(cosignature) if line.signature] for cosignature in cosignatures]
        return format_checkpoint(Checkpoint(self.origin, size, root), groups, own=own)

    def read_note(self, data: bytes) -> list[Cosignature]:
        """Return a signed checkpoint's cosignatures that have all three of a validator's signatures, unverified.

        In a network whose checkpoints omit log signatures, ``log`` can be empty.

        Raises:
            DecodeError: The data is not a signed checkpoint.
            ProofError: The checkpoint belongs to another log.
        """
        note = Note.parse(data)
        checkpoint = Checkpoint.parse(note.text)
        if checkpoint.origin != self.origin:
            raise ProofError(
                "CHECKPOINT-05", f"the checkpoint belongs to the log {checkpoint.origin!r}, not to {self.origin!r}"
            )
        by_key = {(line.name, line.key_id): line.signature for line in note.lines}
        found: list[Cosignature] = []
        for voter, keys in enumerate(self.keys):
            log, ed25519, mldsa44 = (by_key.get((key.name, key.key_id)) for key in keys)
            if log is None and self._omits_log_signatures:
                log = b""
            if log is None or ed25519 is None or mldsa44 is None or ed25519[:TIME_BYTES] != mldsa44[:TIME_BYTES]:
                continue
            time = int.from_bytes(ed25519[:TIME_BYTES], "big")
            found.append(
                Cosignature(
                    checkpoint.size, checkpoint.root, time, log, ed25519[TIME_BYTES:], mldsa44[TIME_BYTES:], voter
                )
            )
        return found
