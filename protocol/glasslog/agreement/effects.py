"""What goes into ``Replica.step`` and what comes out (specs/agreement.md, section "The seam").

Contract for the shell: carry out the effects of all steps in the order in which they were returned, through
ONE queue. Nothing that comes after a ``Persist`` may become visible outside the process, by message, HTTP
answer or signature, before that ``Persist`` is on stable storage (A8). If persisting fails, stop: carry out
no later effect. Several ``Persist`` may be made durable by one sync. Losing any suffix of the queue in a
crash is safe.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum
from typing import TypeAlias

from glasslog.agreement.closing import ClosingStatement
from glasslog.agreement.messages import (
    BlockRequest,
    Certificate,
    ChainRequest,
    Cosignature,
    Decision,
    Message,
    Proposal,
    RunRequest,
    SignedProposal,
    Vote,
)
from glasslog.block import Block, Ref
from glasslog.ledger import Tip
from glasslog.membership import Membership
from glasslog.tiles import Edge, Tile

# --- time -----------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Now:
    """The shell's clocks at a step, in milliseconds: one that only goes forward, and the wall clock."""

    mono: int
    wall: int


# --- events ---------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Received:
    """A decoded message from an authenticated member; the replica's own name for its own author's blocks."""

    peer: str
    message: Message


@dataclass(frozen=True, slots=True)
class OwnBlock:
    """A block that this member's author has just built and made durable."""

    block: Block


@dataclass(frozen=True, slots=True)
class PeerUp:
    """A connection to this member now works."""

    peer: str


@dataclass(frozen=True, slots=True)
class PeerDown:
    """The connection to this member is gone."""

    peer: str


@dataclass(frozen=True, slots=True)
class Tick:
    """``Replica.deadline`` has passed. Early or spurious ticks are harmless."""


@dataclass(frozen=True, slots=True)
class Cosigned:
    """The shell carried out a ``Cosign``."""

    cosignature: Cosignature


@dataclass(frozen=True, slots=True)
class RefusedAsTwin:
    """The member is linked to another process with our keys, and so refuses a link to this one (A19)."""

    peer: str


# What a person asks for (specs/epochs.md). None of it outlives a crash before it is done: the shell keeps the wish, and
# steps with it again after each start. What cannot be done comes back as ``Refused``.


@dataclass(frozen=True, slots=True)
class Drain:
    """End the epoch here: append nothing more (Y4), and close once the log rests (Y5).

    ``token`` is the hash of what the shell keeps beside the mark (Y10).
    """

    token: bytes


@dataclass(frozen=True, slots=True)
class Undrain:
    """Take ``Drain`` back, as long as this validator has not closed."""


@dataclass(frozen=True, slots=True)
class CloseNow:
    """Close at once, for a repair: refused while a quorum that votes is heard (Y5)."""

    token: bytes


@dataclass(frozen=True, slots=True)
class ApplyChange:
    """Apply a decided change; it waits until the tip is reached here (Y9).

    ``leaves`` are the next members', ``run`` the proposals up to the tip where it has no finalize certificate.
    ``token`` is the kept token itself, where there is one: whoever lost its state votes again by it (Y10).
    """

    decision: Decision
    leaves: tuple[bytes, ...]
    run: tuple[Proposal, ...] = ()
    token: bytes | None = None


Wish: TypeAlias = Drain | Undrain | CloseNow | ApplyChange
Event: TypeAlias = Received | OwnBlock | PeerUp | PeerDown | Tick | Cosigned | RefusedAsTwin | Wish

# --- durable records (each is one fact; a Persist is all-or-nothing) --------------------------------


@dataclass(frozen=True, slots=True)
class HeldBlock:
    """An author's block, admitted: header leaf and entry bundle, kept whole under ``ref``."""

    ref: Ref
    header: bytes
    entries: bytes


@dataclass(frozen=True, slots=True)
class DroppedBlocks:
    """Held blocks that can never be finalized any more: fork siblings of finalized ones."""

    refs: tuple[Ref, ...]


@dataclass(frozen=True, slots=True)
class OwnVote:
    """A vote of this validator's own. Kept until its view is at or below the floor, and never rewritten."""

    vote: Vote


@dataclass(frozen=True, slots=True)
class SavedProposal:
    """A proposal this replica voted for, made, or needs for a certificate."""

    signed: SignedProposal


@dataclass(frozen=True, slots=True)
class SavedCertificate:
    """A certificate formed or received. Archived for good: forensics need all of an epoch's."""

    certificate: Certificate


@dataclass(frozen=True, slots=True)
class FinalHeight:
    """One height became final: everything that moves with it, in one transaction (A8).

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


@dataclass(frozen=True, slots=True)
class CosignIntent:
    """(size, root, time in seconds) that this validator is about to cosign: durable first, never smaller later."""

    size: int
    root: bytes
    time: int


@dataclass(frozen=True, slots=True)
class PublishedNote:
    """The published checkpoint: a signed note with q distinct validators' lines. Never replaced by a smaller one."""

    size: int
    note: bytes


@dataclass(frozen=True, slots=True)
class EvidenceFound:
    """Two signed statements that no honest key makes both (A14), as canonical evidence bytes."""

    evidence: bytes


@dataclass(frozen=True, slots=True)
class StateLost:
    """The validator was shown a vote of its own in this view that its store does not have (A20)."""

    epoch: int
    view: int


@dataclass(frozen=True, slots=True)
class StateRecovered:
    """A member that had lost state votes again, above ``view``: what it can have signed lies up to there (A10)."""

    view: int


@dataclass(frozen=True, slots=True)
class OwnClosing:
    """The validator has closed its epoch, for good: it signs no vote and no proposal of it any more (Y5)."""

    statement: ClosingStatement


@dataclass(frozen=True, slots=True)
class EpochBegun:
    """An epoch ended and the next one began: everything that moves with it, in one transaction (Y9).

    First the heights in ``made_final`` become final, in order: those up to the tip that were not. Then the log grows
    from ``first_index`` by ``leaves``: the change, the members' of the next epoch, and the seal. ``proposal`` is that
    height's, which nobody signed, and ``digest`` its digest: the next epoch's floor is its view 0 with this digest.
    All own votes and proposals, all pending blocks, and the own closing statement are deleted with it; the ended
    epoch's certificates stay in the archive alone. ``is_state_found`` says that lost state is lost no more (Y10).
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


@dataclass(frozen=True, slots=True)
class HandoverNote:
    """A note over the size at which the present epoch began, by a quorum of epoch ``by`` (Y11).

    ``by`` is the present epoch or the one before. A later one of the same side takes in more lines and replaces it.
    """

    by: int
    note: bytes


Record: TypeAlias = (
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
    """Make these records durable, atomically, before carrying out any later effect."""

    records: tuple[Record, ...]


@dataclass(frozen=True, slots=True)
class Send:
    """Send to one member; may be lost."""

    peer: str
    message: Message


class Audience(Enum):
    """Who a broadcast is for, always without the sender."""

    VALIDATORS = "validators"
    MEMBERS = "members"


@dataclass(frozen=True, slots=True)
class Broadcast:
    """Send to every connected member of the audience; may be lost to any of them."""

    audience: Audience
    message: Message


@dataclass(frozen=True, slots=True)
class Gossip:
    """Announce to the whole network; best effort, for members not connected directly."""

    message: Message


@dataclass(frozen=True, slots=True)
class Serve:
    """Send ``peer`` what it asks for out of the store, if it is there: blocks and heights oldest first."""

    peer: str
    request: BlockRequest | RunRequest | ChainRequest


@dataclass(frozen=True, slots=True)
class Cosign:
    """Sign this checkpoint with the 0x01, 0x04 and 0x06 keys of this epoch and step with ``Cosigned``."""

    size: int
    root: bytes
    time: int
    epoch: int = 1


@dataclass(frozen=True, slots=True)
class Finalized:
    """Tell readers: this height is final and durable here. Indices below ``size`` may be shown from now on."""

    height: int
    size: int
    root: bytes
    time: int
    blocks: tuple[Ref, ...]


@dataclass(frozen=True, slots=True)
class CheckpointPublished:
    """Tell readers: this checkpoint is published and durable here."""

    size: int
    root: bytes


@dataclass(frozen=True, slots=True)
class Report:
    """Evidence against a member, durable by now, to be entered into the ledger (A14)."""

    evidence: bytes


@dataclass(frozen=True, slots=True)
class AuthorRecovered:
    """n-f validators have said where this author's chain ends: sealing may go on after ``tip`` (A10)."""

    tip: Tip


@dataclass(frozen=True, slots=True)
class Misbehaved:
    """A peer's message broke a rule. Nothing of it was used."""

    peer: str
    code: str
    fact: str


@dataclass(frozen=True, slots=True)
class Halt:
    """A contradiction that no correct network can produce. Stop voting, keep the state, tell a person."""

    code: str
    fact: str


@dataclass(frozen=True, slots=True)
class Closed:
    """Tell people: this validator has closed its epoch, with this statement. Said again at every start."""

    statement: ClosingStatement


@dataclass(frozen=True, slots=True)
class Refused:
    """What a person asked for is not done, and why."""

    code: str
    fact: str


@dataclass(frozen=True, slots=True)
class EpochEnded:
    """The replica is finished: make the next one from what is durable, as after a crash (Y9). Its last effect."""

    epoch: int


@dataclass(frozen=True, slots=True)
class Forgot:
    """The replica is finished, for its store lacks an own vote of this view: make the next one from it (A20)."""

    epoch: int
    view: int


Effect: TypeAlias = (
    Persist
    | Send
    | Broadcast
    | Gossip
    | Serve
    | Cosign
    | Finalized
    | CheckpointPublished
    | Report
    | AuthorRecovered
    | Misbehaved
    | Halt
    | Closed
    | Refused
    | EpochEnded
    | Forgot
)


def find_last_line(effects: Sequence[Effect]) -> Cosign | None:
    """Return what a step that ends an epoch cosigns for the hand-over, if it does (Y11).

    The shell keeps that line before the step's record: afterwards nothing says any more that it was to be made.
    """
    last = effects[-2] if len(effects) > 1 and isinstance(effects[-1], EpochEnded) else None
    return last if isinstance(last, Cosign) else None
