"""Find which of a trust policy's epochs signed the checkpoint of an offline proof (specs/protocol/epochs.md, Y18)."""

from __future__ import annotations

from dataclasses import dataclass

from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.signed_note import Note
from glasslog.errors import ProtocolError, UndecidedError
from glasslog.trust.policy import INCOMPLETE_STEP, Bft, EarlierEpoch, Policy

UPDATE_POLICY = (
    "if the log's validators have changed, run `glasslog log policy update`, with `--earlier-epochs all` for a proof "
    "that is older than your policy"
)
_OF_ANOTHER_EPOCH = ("NOTE-04", "POLICY-02")  # an unknown signer, or too few known ones


@dataclass(frozen=True, slots=True)
class Signers:
    """The validators of whom a quorum signed a checkpoint. ``earlier`` is their epoch, unless they still validate."""

    bft: Bft
    earlier: EarlierEpoch | None = None

    @property
    def note(self) -> str:
        """The sentence with which a verdict says that it rests on an earlier epoch's keys; empty if it does not."""
        if self.earlier is None:
            return ""
        return (
            f"The proof was verified with the keys of epoch {self.earlier.number}, which ended at log size "
            f"{self.earlier.final_size:,}. Whoever obtained a quorum of those keys could have forged it; only the log "
            "can rule that out."
        )


def find_signers(note: Note, policy: Policy) -> Signers:
    """Verify a checkpoint with the earlier epoch that its size belongs to, or else with the current validators.

    Raises:
        UndecidedError: NOTE-04 or POLICY-02 if validators that the policy does not have may have signed it.
        ProtocolError: NOTE-nn, CHECKPOINT-nn or POLICY-nn if it is damaged, forged or of another log.
    """
    current, checkpoint = policy.bft(), Checkpoint.parse(note.text)
    covering = [epoch for epoch in policy.earlier if checkpoint.size <= epoch.final_size]
    is_boundary = bool(covering) and covering[0].final_size == checkpoint.size  # the next epoch signs that size too
    candidates: list[tuple[Policy, EarlierEpoch | None]] = [
        (policy.of_epoch(epoch), None if epoch.members == current.members else epoch)
        for epoch in covering[: 2 if is_boundary else 1]
    ]
    is_ours = checkpoint.origin == current.origin and all(current.may_name_validator(line.name) for line in note.lines)
    refusals: list[ProtocolError] = []
    for rules, earlier in (*candidates, (policy, None)):
        try:
            rules.check(note, strict=True)
        except ProtocolError as error:
            if error.code not in _OF_ANOTHER_EPOCH or not is_ours:
                raise
            rules.evaluate(note)  # the strict check stops at an unknown key, and a later signature may be invalid
            refusals.append(error)
        else:
            return Signers(rules.bft(), earlier)
    for refusal in refusals:
        if refusal.next_step == INCOMPLETE_STEP:  # the signers are known, so no other policy would help
            raise UndecidedError(refusal.code, refusal.fact, refusal.next_step)
    raise UndecidedError(refusals[0].code, refusals[0].fact, UPDATE_POLICY)
