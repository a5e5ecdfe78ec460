"""What happened, in words that a person can follow: names instead of digests, one line for each thing."""

from __future__ import annotations

from dataclasses import dataclass, field

from glasslog.consensus.effects import (
    Broadcast,
    Cosign,
    CosignatureMade,
    CosignIntent,
    DroppedBlocks,
    Effect,
    EpochBegun,
    Event,
    EvidenceFound,
    FinalHeight,
    Gossip,
    Halt,
    HandoverNote,
    HeightFinalized,
    HeldBlock,
    OwnBlock,
    OwnClosing,
    OwnVote,
    PeerDown,
    PeerMessage,
    PeerMisbehaved,
    PeerUp,
    Persist,
    PublishedNote,
    Record,
    RefusedAsDuplicate,
    SavedCertificate,
    SavedProposal,
    Send,
    Serve,
    StateLost,
    StateRecovered,
    Tick,
)
from glasslog.consensus.messages import (
    Announcement,
    ApprovedChange,
    BlockBody,
    BlockRequest,
    Certificate,
    CertificateRequest,
    Chain,
    ChainRequest,
    CheckpointMessage,
    Cosignature,
    EndingRun,
    FinalizedRun,
    Have,
    Message,
    NextMembers,
    NoteRequest,
    Proposal,
    Readiness,
    RecoveryReply,
    RecoveryRequest,
    RunRequest,
    SignedProposal,
    Status,
    StoredTransitions,
    TransitionCheckpoint,
    TransitionRequest,
    Vote,
)
from glasslog.ledger.block import Ref, decode_header_leaf, ref_of


@dataclass
class Transcript:
    """Lines of a run. Digests become ``P1``, ``P2`` ... in the order in which they are first seen."""

    lines: list[str] = field(default_factory=list[str])
    _names: dict[bytes, str] = field(default_factory=dict[bytes, str])
    _blocks: dict[bytes, str] = field(default_factory=dict[bytes, str])

    def note(self, now: int, name: str, text: str) -> None:
        self.lines.append(f"{now:>6} {name:<7} ** {text}")

    def event(self, now: int, name: str, event: Event) -> None:
        self.lines.append(f"{now:>6} {name:<7} <- {self.say_event(event)}")

    def effect(self, now: int, name: str, effect: Effect) -> None:
        self.lines.append(f"{now:>6} {name:<7} -> {self.say_effect(effect)}")

    # --- words ------------------------------------------------------------------------------------

    def digest(self, digest: bytes) -> str:
        return self._names.setdefault(digest, f"P{len(self._names) + 1}") if digest else ""

    def ref(self, ref: Ref) -> str:
        """A block's author and number, with primes for the second and later sides of a fork."""
        if ref.hash not in self._blocks:
            plain = f"{ref.author}#{ref.seq}"
            self._blocks[ref.hash] = plain + "'" * sum(name.rstrip("'") == plain for name in self._blocks.values())
        return self._blocks[ref.hash]

    def refs(self, refs: tuple[Ref, ...]) -> str:
        return " ".join(map(self.ref, refs)) or "nothing"

    def proposal(self, proposal: Proposal) -> str:
        on = f"view {proposal.parent_view}"
        name = self.digest(proposal.digest)
        content = self.refs(proposal.advance) if proposal.change is None else "reconfiguration"
        return f"{name} (view {proposal.view}, height {proposal.height} on {on}: {content})"

    def say_event(self, event: Event) -> str:
        match event:
            case PeerMessage(peer, message):
                return f"{peer}: {self.say(message)}"
            case OwnBlock(block):
                return f"own block {self.ref(block.ref)}"
            case PeerUp(peer):
                return f"{peer} is connected"
            case PeerDown(peer):
                return f"{peer} is gone"
            case CosignatureMade(line):
                return f"cosigned size {line.size}"
            case RefusedAsDuplicate(peer):
                return f"{peer} is linked to another process with this key"
            case Tick():
                return "tick"
            case _:
                return f"is asked to {type(event).__name__}"

    def say(self, message: Message) -> str:  # noqa: C901, PLR0911, PLR0912 - one arm for each message type
        match message:
            case SignedProposal(proposal):
                return f"proposal {self.proposal(proposal)}"
            case Vote():
                return f"{message.kind.name.lower()} view {message.view} {self.digest(message.digest)}".rstrip()
            case Certificate():
                who = ",".join(f"v{signer}" for signer in message.signers)
                kind = message.kind.name.lower()
                return f"certificate {kind} view {message.view} {self.digest(message.digest)} by {who}".replace(
                    "  ", " "
                )
            case Have(refs):
                return f"have {self.refs(refs)}"
            case BlockBody(header, _):
                return f"block {self.ref(ref_of(decode_header_leaf(header)[0], header))}"
            case BlockRequest():
                return f"wants {message.author}#{message.first_seq}..{message.last_seq}"
            case CertificateRequest(_, views):
                return f"wants certificates of views {', '.join(map(str, views))}"
            case RunRequest(height):
                return f"wants heights from {height}"
            case FinalizedRun(proposals, certificate):
                run = " ".join(self.digest(proposal.digest) for proposal in proposals)
                return f"run {run}, finalized in view {certificate.view}"
            case ChainRequest():
                return f"wants heights up to {self.digest(message.digest)}"
            case Chain(proposals):
                return f"chain {' '.join(self.digest(proposal.digest) for proposal in proposals)}"
            case EndingRun(proposals, decision):
                run = " ".join(self.digest(proposal.digest) for proposal in proposals)
                return f"run {run}, with which epoch {decision.change.ends} ends"
            case ApprovedChange(terms):
                return f"approved terms {terms.digest.hex()[:6]} for the end of epoch {terms.ends}"
            case Readiness():
                return f"{message.name} is ready for terms {message.terms.hex()[:6]}"
            case NextMembers(epoch):
                return f"members of epoch {epoch}"
            case Cosignature():
                return f"v{message.voter} cosigns size {message.size}"
            case Status():
                at = f"view {message.view}, height {message.height}, size {message.size}"
                return f"status {at}, published {message.published}"
            case RecoveryRequest():
                return "asks what it may have forgotten"
            case RecoveryReply(_, certificate, _, published, _):
                view = 0 if certificate is None else certificate.view
                return f"answers: view {view} is certified, size {published} published"
            case CheckpointMessage():
                return "published checkpoint"
            case StoredTransitions(bits):
                return f"stores the transition checkpoints {bits.hex()}"
            case TransitionRequest(number):
                return f"request for transition checkpoint {number}"
            case TransitionCheckpoint(number):
                return f"transition checkpoint {number}"
            case NoteRequest(size):
                return f"wants a checkpoint above size {size}"
            case Announcement(headers):
                refs = tuple(ref_of(decode_header_leaf(header)[0], header) for header in headers)
                return f"announces {self.refs(refs)}"

    def say_record(self, record: Record) -> str:  # noqa: C901, PLR0911, PLR0912 - one arm for each record
        match record:
            case HeldBlock(ref):
                return f"block {self.ref(ref)}"
            case DroppedBlocks(refs):
                return f"drop {self.refs(refs)}"
            case OwnVote(vote):
                return f"own {self.say(vote)}"
            case SavedProposal(signed):
                return f"proposal {self.digest(signed.proposal.digest)}"
            case SavedCertificate(certificate):
                return self.say(certificate)
            case FinalHeight():
                return f"height {record.proposal.height} = {self.digest(record.digest)}: {self.refs(record.blocks)}"
            case CosignIntent(size):
                return f"about to cosign size {size}"
            case PublishedNote(size):
                return f"note of size {size}"
            case EvidenceFound():
                return "evidence"
            case StateLost(_, view):
                return f"state lost: an own vote of view {view} is not here"
            case StateRecovered(view):
                return f"state recovered at view {view}"
            case OwnClosing(statement):
                return f"epoch {statement.epoch} is closed"
            case EpochBegun():
                return f"epoch {record.members.epoch} begins after height {record.proposal.height}"
            case HandoverNote(by):
                return f"note of epoch {by} over the hand-over"

    def say_effect(self, effect: Effect) -> str:  # noqa: PLR0911 - one arm for each effect
        match effect:
            case Persist(records):
                return "persist " + "; ".join(map(self.say_record, records))
            case Send(peer, message):
                return f"to {peer}: {self.say(message)}"
            case Broadcast(audience, message):
                return f"to all {audience.value}: {self.say(message)}"
            case Gossip(message):
                return f"gossip: {self.say(message)}"
            case Serve(peer, BlockRequest(author, first_seq, last_seq)):
                return f"to {peer}: stored {author}#{first_seq}..{last_seq}"
            case Serve(peer, RunRequest(height)):
                return f"to {peer}: stored heights from {height}"
            case Serve(peer, ChainRequest(_, _, digest)):
                return f"to {peer}: stored heights up to {self.digest(digest)}"
            case Cosign(size):
                return f"cosign size {size}"
            case HeightFinalized():
                return f"final: height {effect.height}, size {effect.size}"
            case PeerMisbehaved(peer, code, fact):
                return f"{peer} misbehaved: {code} {fact}"
            case Halt(code, fact):
                return f"HALT {code} {fact}"
            case _:
                return type(effect).__name__
