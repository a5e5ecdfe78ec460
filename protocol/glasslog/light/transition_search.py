"""Find the epoch transition proofs that a copy of the log serves, and follow a trust policy through them (U5)."""

from __future__ import annotations

from typing import Protocol

from glasslog.errors import ProtocolError
from glasslog.light.epoch_transitions import (
    EPOCHS_MAX,
    Epoch,
    EpochTransitionProof,
    TransitionChain,
    describe_repair,
    find_epoch_number,
    follow_transitions,
    verify_checkpoint,
)
from glasslog.light.errors import LightError
from glasslog.reconfiguration.approvals import decode_decision
from glasslog.trust.policy import Policy


class EpochFiles(Protocol):
    """An untrusted source of a log's transition proofs and approved reconfigurations, by epoch number."""

    def hand_over(self, epoch: int) -> bytes | None:
        """Return the transition proof from an epoch to the next."""
        ...

    def approved(self, epoch: int) -> bytes | None:
        """Return the reconfiguration that ended an epoch, with its approvals."""
        ...


def find_transitions(epoch: Epoch | None, files: EpochFiles, present: int) -> TransitionChain:
    """Collect the unverified transition proofs from an epoch, or from the first, up to epoch ``present``.

    If the epoch's number is unknown, it is found from its trust policy.

    Raises:
        LightError: LIGHT-09 for a malformed proof; LIGHT-14 if a repair ended an epoch without its validators'
            signatures.
    """
    ended = epoch.policy.earlier[-1].number if epoch is not None and epoch.policy.earlier else 0
    first = 1 if epoch is None else epoch.number or ended + 1
    listed = {number: files.hand_over(number) for number in range(first, min(present, EPOCHS_MAX) + 1)}
    if epoch is not None and epoch.number == 0:
        proofs = [EpochTransitionProof.decode(data) for data in listed.values() if data is not None]
        # The keys of a policy from after a repair may have signed before it too, from where no proof leads on.
        gap = max((number for number, data in listed.items() if data is None and number < present), default=0)
        recent = [proof for proof in proofs if proof.ends > gap] if gap else []
        first = find_epoch_number(epoch.policy, recent) or find_epoch_number(epoch.policy, proofs) or first
    found: list[bytes] = []
    while (data := listed.get(first + len(found))) is not None:
        found.append(data)
    missing = first + len(found)
    if missing < present and (decided := files.approved(missing)) is not None:
        _require_signed(missing, decided)
    return TransitionChain(first, found)


def _require_signed(ended: int, decided: bytes) -> None:
    """Raise LIGHT-14 if the epoch was ended by a repair, for which no transition proof can exist."""
    try:
        by_copies = decode_decision(decided).change.by_copies
    except ProtocolError:
        return  # malformed or from newer software, so it shows nothing
    if by_copies:
        raise LightError("LIGHT-14", describe_repair(ended))


def follow_policy(
    policy: Policy, files: EpochFiles, present: int, published: bytes | None = None
) -> tuple[list[Epoch], int]:
    """Return a trust policy's epoch with the verified epochs after it, and the time at which the first ended.

    If no transition proof leads on, the first epoch's number and the time (seconds since 1970) are 0. If the policy
    already verifies ``published``, the log's current checkpoint, invalid proofs are ignored.

    Raises:
        LightError: LIGHT-09 for an invalid transition proof; LIGHT-14 if none can exist.
        ProofError: POLICY-10 to POLICY-12 if the policy is not in the layout that glasslog writes.
    """
    try:
        return follow_transitions(policy, find_transitions(Epoch(0, policy), files, present))
    except LightError:
        if published is None or not _is_finalized(published, policy):
            raise
        return [Epoch(0, policy)], 0


def _is_finalized(note: bytes, policy: Policy) -> bool:
    try:
        verify_checkpoint(note, policy)
    except LightError:
        return False
    return True
