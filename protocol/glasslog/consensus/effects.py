"""The events that ``Replica.step`` consumes and the effects that it returns (consensus.md, "The step function").

Contract for the I/O layer: carry out the effects of all steps in the order in which they were returned, through ONE
queue. Nothing that comes after a ``Persist`` may become visible outside the process, by message, HTTP response or
signature, before that ``Persist`` is on stable storage (A8). If persisting fails, stop: carry out no later effect. One
sync may make several ``Persist`` durable. Losing any suffix of the queue in a crash is safe.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from enum import Enum

from glasslog.consensus.closing_statement import ClosingStatement
from glasslog.consensus.messages import (
    ApprovedChange,
    BlockRequest,
    Certificate,
    ChainRequest,
    Cosignature,
    Message,
    Proposal,
    Readiness,
    RunRequest,
    SignedProposal,
    Vote,
)
from glasslog.crypto.tiles import Edge, Tile
from glasslog.ledger.block import Ref
from glasslog.ledger.block_body import Block
from glasslog.ledger.entry import Member
from glasslog.ledger.ledger import Tip
from glasslog.ledger.lookup_keys import LookupKeys
from glasslog.ledger.membership import Membership
from glasslog.reconfiguration.approvals import Decision

# --- time -----------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Now:
    """The monotonic clock and the wall clock at a step, in milliseconds."""

    mono: int
    wall: int


# --- events ---------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class PeerMessage:
    """A decoded message from an authenticated member. For local messages, ``peer`` is the replica's own name."""

    peer: str
    message: Message


@dataclass(frozen=True, slots=True)
class OwnBlock:
    """An event: this member has just built and persisted a block of its own entries."""

    block: Block


@dataclass(frozen=True, slots=True)
class PeerUp:
    """A connection to this member was established."""

    peer: str


@dataclass(frozen=True, slots=True)
class PeerDown:
    """The connection to this member was lost."""

    peer: str


@dataclass(frozen=True, slots=True)
class Tick:
    """``Replica.deadline`` has passed. Early or spurious ticks are harmless."""


@dataclass(frozen=True, slots=True)
class CosignatureMade:
    """The result of a ``Cosign`` effect."""

    cosignature: Cosignature


@dataclass(frozen=True, slots=True)
class RefusedAsDuplicate:
    """A peer refused the connection because it is connected to another process with this node's keys (A19)."""

    peer: str


# Operator requests (epochs.md). The replica does not persist them: the I/O layer stores each one and repeats it
# after every start. A request that cannot be carried out returns a ``RequestRefused`` effect.


@dataclass(frozen=True, slots=True)
class Drain:
    """A request to stop appending blocks (Y4), and to close the epoch once the log is idle (Y5).

    ``token`` is the hash of a secret, stored beside the rollback guard, that lets the validator vote again after state
    loss (Y10).
    """

    token: bytes


@dataclass(frozen=True, slots=True)
class Undrain:
    """A request to cancel ``Drain``, which is possible until this validator has closed the epoch."""


@dataclass(frozen=True, slots=True)
class CloseNow:
    """A request to close the epoch at once for a repair; refused while a quorum is still voting (Y5)."""

    token: bytes


@dataclass(frozen=True, slots=True)
class ApplyChange:
    """A request to apply an approved reconfiguration once the replica has reached the epoch's tip (Y9).

    ``leaves`` are the next epoch's membership leaves. ``run`` holds the proposals up to the tip if the tip has no
    finalize certificate. ``token`` is the stored secret, if any, which lets a validator that lost state vote again
    (Y10).
    """

    decision: Decision
    leaves: tuple[bytes, ...]
    run: tuple[Proposal, ...] = ()
    token: bytes | None = None


type OperatorRequest = Drain | Undrain | CloseNow | ApplyChange
type Event = PeerMessage | OwnBlock | PeerUp | PeerDown | Tick | CosignatureMade | RefusedAsDuplicate | OperatorRequest

# --- durable records (each is one fact; a Persist is all-or-nothing) --------------------------------


@dataclass(frozen=True, slots=True)
class HeldBlock:
    """A verified, unfinalized block: its header leaf and entry bundle.

    A block that was just validated comes with its entries' ``lookup_keys``, which are not stored.
    """

    ref: Ref
    header: bytes
    entries: bytes
    lookup_keys: Sequence[LookupKeys] = field(default=(), compare=False, repr=False)


@dataclass(frozen=True, slots=True)
class DroppedBlocks:
    """Stored blocks that can never be finalized, because a conflicting block was."""

    refs: tuple[Ref, ...]


@dataclass(frozen=True, slots=True)
class OwnVote:
    """A vote that this validator signed. It is kept unchanged until its view is finalized."""

    vote: Vote


@dataclass(frozen=True, slots=True)
class SavedProposal:
    """A stored proposal: one that this replica voted for, made, or needs for a certificate."""

    signed: SignedProposal


@dataclass(frozen=True, slots=True)
class SavedCertificate:
    """A certificate that was formed or received. It is archived permanently, for forensics."""

    certificate: Certificate


@dataclass(frozen=True, slots=True)
class FinalHeight:
    """A finalized height, with all of its state changes, to be written in one transaction (A8).

    The log grows from ``first_index`` by the leaves of ``blocks`` in order (each its entries, then its
    header) and then ``ending``. ``tips`` are the frontier entries that changed. ``tiles`` are the full tiles
    this height completed; ``edge`` the partial ones after it. Own votes and proposals at views up to
    ``proposal.view`` are deleted with it.
    """

    proposal: Proposal
    digest: bytes
    first_index: int
    blocks: tuple[Ref, ...]
    block_leaves: tuple[int, ...]  # number of leaves of each block, header included
    ending: bytes
    tips: tuple[tuple[str, Tip], ...]
    tiles: tuple[Tile, ...]
    edge: Edge
    paid_until: tuple[tuple[str, int], ...] = ()  # the budgets that changed (L18)


@dataclass(frozen=True, slots=True)
class CosignIntent:
    """A checkpoint that this validator is about to cosign, with the time in seconds. Persisted before signing."""

    size: int
    root: bytes
    time: int


@dataclass(frozen=True, slots=True)
class PublishedNote:
    """The published checkpoint, signed by a quorum of validators. It is never replaced by a smaller one."""

    size: int
    note: bytes


@dataclass(frozen=True, slots=True)
class EvidenceFound:
    """Encoded evidence of equivocation: two conflicting messages signed by one key (A14)."""

    evidence: bytes


@dataclass(frozen=True, slots=True)
class StateLost:
    """A record that a peer showed this validator a vote of its own that its store lacks (A20)."""

    epoch: int
    view: int


@dataclass(frozen=True, slots=True)
class StateRecovered:
    """A record that a member has recovered from state loss, and may vote again above ``view`` (A10)."""

    view: int


@dataclass(frozen=True, slots=True)
class OwnClosing:
    """A record that this validator has closed its epoch, and signs no more votes or proposals in it (Y5)."""

    statement: ClosingStatement


@dataclass(frozen=True, slots=True)
class EpochBegun:
    """An epoch transition, with all of its state changes, to be written in one transaction (Y9).

    First the heights in ``made_final`` are finalized, in order, up to the tip. Then ``leaves`` are appended from
    ``first_index``: the reconfiguration, the next members and the height-end leaf. ``proposal`` is that height's
    unsigned proposal, and its ``digest`` becomes view 0 of the next epoch. All own votes, proposals, pending blocks and
    the closing statement are deleted; the ended epoch's certificates remain only in the archive. ``is_state_found``
    ends a recovery from state loss (Y10), and ``is_state_lost`` begins one (RC8).
    """

    made_final: tuple[FinalHeight, ...]
    decision: Decision
    members: Membership
    proposal: Proposal
    digest: bytes
    first_index: int
    leaves: tuple[bytes, ...]
    tiles: tuple[Tile, ...]
    edge: Edge
    is_state_found: bool
    is_state_lost: bool = False


@dataclass(frozen=True, slots=True)
class HandoverNote:
    """The checkpoint at the start of the current epoch, signed by a quorum of epoch ``by`` (Y11).

    ``by`` is the current or the previous epoch. A later record with more signatures replaces this one. For an earlier
    transition, ``ended`` is the epoch that it ended, and ``by`` is that epoch or the next.
    """

    by: int
    note: bytes
    ended: int | None = None


type Record = (
    HeldBlock
    | DroppedBlocks
    | OwnVote
    | SavedProposal
    | SavedCertificate
    | FinalHeight
    | CosignIntent
    | PublishedNote
    | EvidenceFound
    | StateLost
    | StateRecovered
    | OwnClosing
    | EpochBegun
    | HandoverNote
)

# --- effects --------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Persist:
    """An instruction to persist these records atomically before any later effect is carried out."""

    records: tuple[Record, ...]


@dataclass(frozen=True, slots=True)
class Send:
    """An instruction to send a message to one member. Delivery is not guaranteed."""

    peer: str
    message: Message


class Audience(Enum):
    """The recipients of a broadcast, always excluding the sender."""

    VALIDATORS = "validators"
    MEMBERS = "members"


@dataclass(frozen=True, slots=True)
class Broadcast:
    """An instruction to send a message to every connected member of the audience. Delivery is not guaranteed."""

    audience: Audience
    message: Message


@dataclass(frozen=True, slots=True)
class Gossip:
    """An instruction to gossip a message, best effort, so that it reaches members without a direct connection."""

    message: Message


@dataclass(frozen=True, slots=True)
class Serve:
    """An instruction to answer ``peer``'s request for blocks or heights from the store, oldest first."""

    peer: str
    request: BlockRequest | RunRequest | ChainRequest


@dataclass(frozen=True, slots=True)
class Cosign:
    """An instruction to sign a checkpoint with this epoch's three keys and return the result as an event."""

    size: int
    root: bytes
    time: int
    epoch: int = 1


@dataclass(frozen=True, slots=True)
class KeepChange:
    """An instruction to store an approved reconfiguration, and to accept links from its network keys (RC2).

    The I/O layer gives it to the replica again, as a local message, after every start in this epoch.
    """

    approved: ApprovedChange


@dataclass(frozen=True, slots=True)
class SignReadiness:
    """An instruction to sign a statement and return it as a local message, if this node has ``member``'s keys (RC3)."""

    member: Member
    statement: Readiness


@dataclass(frozen=True, slots=True)
class HeightFinalized:
    """A notice that a height is final and durable locally, so leaves below ``size`` may be served."""

    height: int
    size: int
    root: bytes
    time: int
    blocks: tuple[Ref, ...]


@dataclass(frozen=True, slots=True)
class CheckpointPublished:
    """A notice that a checkpoint is published and durable locally."""

    size: int
    root: bytes


@dataclass(frozen=True, slots=True)
class Report:
    """An instruction to submit already persisted evidence of misbehaviour to the log (A14)."""

    evidence: bytes


@dataclass(frozen=True, slots=True)
class AuthorRecovered:
    """A notice that n - f validators have reported this recovering author's last block, ``tip`` (A10).

    The author may now sign blocks after it.
    """

    tip: Tip


@dataclass(frozen=True, slots=True)
class PeerMisbehaved:
    """A notice that a peer's message broke a rule and was discarded."""

    peer: str
    code: str
    fact: str


@dataclass(frozen=True, slots=True)
class Halt:
    """A safety violation that a correct network cannot produce: stop voting, keep the state, alert the operator."""

    code: str
    fact: str


@dataclass(frozen=True, slots=True)
class EpochClosed:
    """A notice that this validator has closed its epoch. It is repeated at every start."""

    statement: ClosingStatement


@dataclass(frozen=True, slots=True)
class RequestRefused:
    """A notice that an operator request was refused, with the reason."""

    code: str
    fact: str


@dataclass(frozen=True, slots=True)
class EpochEnded:
    """A replica's last effect at the end of an epoch: start a new replica from the durable state (Y9)."""

    epoch: int


@dataclass(frozen=True, slots=True)
class RollbackDetected:
    """A replica's last effect when its store lacks a vote that it signed: start a new replica, to recover (A20)."""

    epoch: int
    view: int


type Effect = (
    Persist
    | Send
    | Broadcast
    | Gossip
    | Serve
    | Cosign
    | KeepChange
    | SignReadiness
    | HeightFinalized
    | CheckpointPublished
    | Report
    | AuthorRecovered
    | PeerMisbehaved
    | Halt
    | EpochClosed
    | RequestRefused
    | EpochEnded
    | RollbackDetected
)


def find_transition_cosign(effects: Sequence[Effect]) -> Cosign | None:
    """Return the ``Cosign`` effect for the epoch's last checkpoint, if this step ends an epoch with one (Y11).

    The I/O layer stores that cosignature before the step's record, because afterwards nothing shows that it was due.
    """
    last = effects[-2] if len(effects) > 1 and isinstance(effects[-1], EpochEnded) else None
    return last if isinstance(last, Cosign) else None
