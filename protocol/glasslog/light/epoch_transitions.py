"""Follow a log's validator set from epoch to epoch with epoch transition proofs (U5).

An epoch's last height ends with the hash of the next epoch's members, and both validator sets cosign that size. A
transition proof consists of that leaf, those members and the two signed checkpoints (Y11 and Y12).
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import NamedTuple

from glasslog.bundle.verifier import Finalizer, read_finalizers
from glasslog.crypto import merkle
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.signed_note import NOTE_BYTES_MAX, Note
from glasslog.encoding import codec
from glasslog.encoding.codec import ArrayReader
from glasslog.errors import DecodeError, ProtocolError
from glasslog.ledger.entry import HeightEnd, decode_leaf
from glasslog.ledger.independence import Independence
from glasslog.ledger.membership import Membership, read_members
from glasslog.light.errors import LightError
from glasslog.limits import LEAF_BYTES_MAX, MEMBERS_MAX
from glasslog.trust.policy import EarlierEpoch, Policy, make_policy, replace_validators

_RECENT_SECONDS = 366 * 86_400
HANDOVER_DOMAIN = "glasslog/handover/v1"
EPOCHS_MAX = 4_096
HANDOVER_BYTES_MAX = 2 * NOTE_BYTES_MAX + MEMBERS_MAX * 2_048


def hand_over_path(epoch: int) -> str:
    """Return the mirror path of the transition proof that ends an epoch."""
    return f"handover/{epoch}"


def change_path(epoch: int) -> str:
    """Return the mirror path of the approved reconfiguration that ended an epoch."""
    return f"change/{epoch}"


@dataclass(frozen=True, slots=True)
class Epoch:
    """An epoch as a light client knows it.

    ``number`` is 0 and ``membership_hash`` empty while only a trust policy is known. ``begins`` is the log size at
    which the previous epoch ended; this epoch signs the larger checkpoints.
    """

    number: int
    policy: Policy
    membership_hash: bytes = b""
    begins: int = 0


@dataclass(frozen=True, slots=True)
class Head:
    """A checkpoint that the light client trusts.

    Attributes:
        note: The signed checkpoint; only its three lines if the user pinned it without valid signatures.
        checkpoint: Its origin, size and root.
        time: A time, in seconds since 1970, at or after which an honest validator cosigned it; 0 if it is only pinned.
        finalized_by: The validators whose cosignatures were verified.
        caution: A warning if retired keys could have forged it; otherwise empty.
    """

    note: bytes
    checkpoint: Checkpoint
    time: int = 0
    finalized_by: tuple[Finalizer, ...] = ()
    caution: str = ""


def has_retired_keys(before: Epoch, after: Epoch) -> bool:
    """Return whether other keys sign in a later epoch. The founding reconfiguration, for one, retires none."""
    return before.policy.bft() != after.policy.bft()


def warn_of_retired_keys(seen: int, now: int) -> str:
    """Return a warning if a reconfiguration was followed from a checkpoint over a year old, else an empty string.

    ``seen`` and ``now`` are seconds since 1970, with 0 for never. Retired keys can leak, which allows a long-range
    attack on a client that starts far back (specs/protocol/epochs.md, Y12).
    """
    if now - seen <= _RECENT_SECONDS:
        return ""
    return "retired keys could have forged this: compare the newest trust policy with those that two members publish"


def verify_checkpoint(data: bytes, policy: Policy) -> Head:
    """Verify that a quorum of the trust policy cosigned a checkpoint, and return the checkpoint.

    Raises:
        LightError: LIGHT-04.
    """
    try:
        note, bft = Note.parse(data), policy.bft()
        policy.check(note, strict=True)
        checkpoint, finalizers = Checkpoint.parse(note.text), read_finalizers(note, bft)
    except ProtocolError as error:
        fact = f"the checkpoint is not one that a trusted quorum finalized: {error.fact} ({error.code})"
        raise LightError("LIGHT-04", fact, error.next_step if error.code == "POLICY-10" else None) from error
    # Of the f + 1 latest times at least one is an honest validator's, and it is no earlier than the earliest of them.
    faults = len(bft.members) - bft.quorum
    return Head(
        data, checkpoint, sorted((finalizer.time for finalizer in finalizers), reverse=True)[faults], finalizers
    )


def read_ending(leaf: bytes) -> HeightEnd:
    """Decode a checkpoint's last leaf, which must be a height-end leaf (L7, L9).

    Raises:
        LightError: LIGHT-07 if it is not.
    """
    try:
        ending = decode_leaf(leaf)
    except ProtocolError as error:
        raise LightError("LIGHT-07", f"the checkpoint's last leaf is malformed: {error}") from error
    if not isinstance(ending, HeightEnd):
        raise LightError("LIGHT-07", "the checkpoint does not end at the end of a height")
    return ending


def describe_repair(ended: int) -> str:
    """Say why no transition proof leads beyond an epoch that a repair ended."""
    return f"epoch {ended} was ended by a repair, and no quorum of its validators signed the transition"


@dataclass(frozen=True, slots=True)
class EpochTransitionProof:
    """A proof that one epoch's validators handed over to the next epoch's.

    ``closing`` and ``opening`` are the checkpoint at the boundary, signed by a quorum of the old and of the new
    validators; ``closing`` is empty if too few old ones had kept their state. ``ending`` is that checkpoint's last
    leaf, with its ``path``. ``members`` are the next epoch's membership leaves, sorted by name.
    """

    closing: bytes
    opening: bytes
    ending: bytes
    path: tuple[bytes, ...]
    members: tuple[bytes, ...]

    def encode(self) -> bytes:
        """Return the proof's canonical bytes."""
        return codec.encode(
            [HANDOVER_DOMAIN, self.closing, self.opening, self.ending, b"".join(self.path), list(self.members)]
        )

    @classmethod
    def decode(cls, data: bytes) -> EpochTransitionProof:
        """Decode a transition proof, without verifying it.

        Raises:
            LightError: LIGHT-09.
        """
        try:
            r = ArrayReader.parse(data, "epoch transition proof", size_max=HANDOVER_BYTES_MAX, domain=HANDOVER_DOMAIN)
            closing, opening = (
                r.bytes(name, most=NOTE_BYTES_MAX) for name in ("closing checkpoint", "opening checkpoint")
            )
            ending, path = r.bytes("ending", most=LEAF_BYTES_MAX), tuple(merkle.split_path(r.path()))
            members = r.array("members", most=MEMBERS_MAX)
            leaves = tuple([members.bytes("leaf", most=LEAF_BYTES_MAX) for _ in range(members.left)])
            r.end()
        except DecodeError as error:
            raise LightError("LIGHT-09", f"not an epoch transition proof: {error}") from error
        return cls(closing, opening, ending, path, leaves)

    @property
    def ends(self) -> int:
        """The number of the epoch that ends. Raises ``LightError`` LIGHT-09 if the height-end leaf is malformed."""
        try:
            return read_ending(self.ending).epoch
        except LightError as error:
            raise LightError("LIGHT-09", f"not an epoch transition proof: {error.fact}") from error

    def follow(self, epoch: Epoch, genesis_hash: bytes) -> tuple[Head, Epoch]:
        """Verify the proof, and return the checkpoint at which ``epoch`` ends and the next epoch.

        Raises:
            LightError: LIGHT-09 if the proof is invalid; LIGHT-14 if it has no closing checkpoint.
        """
        if not self.closing:
            raise LightError("LIGHT-14", describe_repair(self.ends))
        try:
            return self._follow(epoch, genesis_hash)
        except LightError as error:
            raise LightError("LIGHT-09", f"the epoch transition proof is invalid: {error.fact}") from error
        except ProtocolError as error:
            fact = f"the epoch transition proof is invalid: {error.fact} ({error.code})"
            raise LightError("LIGHT-09", fact) from error

    def make_policy(self, before: Policy) -> Policy:
        """Return the next epoch's unverified trust policy; ``before`` is any earlier policy of the log.

        Raises:
            ProtocolError: The membership leaves are invalid.
        """
        bft, epoch = before.bft(), self.ends + 1
        return make_policy(bft.origin, bft.network, Membership(epoch, b"", read_members(self.members, epoch)))

    def _follow(self, epoch: Epoch, genesis_hash: bytes) -> tuple[Head, Epoch]:
        closing = verify_checkpoint(self.closing, epoch.policy)
        closing.checkpoint.verify_leaf(closing.checkpoint.size - 1, self.ending, self.path)
        ending = read_ending(self.ending)
        if epoch.number not in (0, ending.epoch):
            raise LightError("LIGHT-09", f"it ends epoch {ending.epoch}, not the last known epoch, {epoch.number}")
        membership = Membership(ending.epoch + 1, genesis_hash, read_members(self.members, ending.epoch + 1))
        if membership.membership_hash != ending.membership_hash:
            raise LightError("LIGHT-09", "the members are not those that the height-end leaf commits to")
        if (loss := Independence.of(epoch.policy.bft().members).describe_loss(membership.independence)) is not None:
            raise LightError("LIGHT-09", f"it {loss}")
        policy = self.make_policy(epoch.policy)
        if verify_checkpoint(self.opening, policy).checkpoint != closing.checkpoint:
            raise LightError("LIGHT-09", "the next epoch's validators cosigned another checkpoint")
        return closing, Epoch(ending.epoch + 1, policy, membership.membership_hash, closing.checkpoint.size)


class TransitionChain(NamedTuple):
    """A starting epoch's number, and the consecutive transition proofs from that epoch on."""

    number: int
    hand_overs: list[bytes]


def find_epoch_number(policy: Policy, proofs: Sequence[EpochTransitionProof]) -> int:
    """Guess a trust policy's epoch: the last with its validators, else the first whose end they signed, else 0."""
    for proof in reversed(proofs):
        with suppress(ProtocolError):
            if proof.make_policy(policy).bft().keys == policy.bft().keys:
                return proof.ends + 1
    for proof in proofs:
        with suppress(ProtocolError):
            verify_checkpoint(proof.closing, policy)
            return proof.ends
    return 0


def follow_carried(policy: Policy, carried: Sequence[bytes]) -> tuple[list[Epoch], int]:
    """Return what ``follow_policy`` does, from the consecutive transition proofs that a proof file carries.

    Only the policy's current validators can begin the chain. Retired keys would otherwise gain successors that have no
    size limit.

    Raises:
        LightError: LIGHT-09 or LIGHT-14 if a transition after the policy's epoch is invalid.
    """
    ended = policy.earlier[-1].number if policy.earlier else 0
    proofs = {data: proof for data in carried if (proof := EpochTransitionProof.decode(data)).ends > ended}
    first = find_epoch_number(policy, list(proofs.values()))
    chain = [data for data, proof in proofs.items() if proof.ends >= first] if first else []
    return follow_transitions(policy, TransitionChain(first, chain))


def advance_policy(policy: Policy, epochs: Sequence[Epoch]) -> Policy:
    """Return the policy with the validators of the last of these verified epochs, and the others as earlier epochs."""
    ended = [EarlierEpoch(old.number, new.begins, old.policy.bft().members) for old, new in pairwise(epochs)]
    if not ended:
        return policy
    before = [epoch for epoch in policy.earlier if epoch.number < ended[0].number]
    return replace(replace_validators(policy, epochs[-1].policy), earlier=(*before, *ended))


def follow_transitions(policy: Policy, chain: TransitionChain) -> tuple[list[Epoch], int]:
    """Verify a chain of transition proofs; return its epochs, and when the first keys were retired (0 if none were)."""
    epochs, ended = [Epoch(chain.number if chain.hand_overs else 0, policy)], 0
    for data in chain.hand_overs:
        closing, following = EpochTransitionProof.decode(data).follow(epochs[-1], b"")
        if not ended and has_retired_keys(epochs[-1], following):
            ended = closing.time
        epochs.append(following)
    return epochs, ended
