"""What must hold after every event, restated with arithmetic of its own: no production predicate judges here.

Only ``codec.encode``, ``Member`` fields and the records themselves are production code; quorums, digests, chains,
roots and signing discipline are worked out again from specs/protocol/consensus.md and specs/protocol/log.md.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from hashlib import sha256

from glasslog.consensus.effects import (
    CheckpointPublished,
    Cosign,
    CosignIntent,
    Effect,
    EvidenceFound,
    FinalHeight,
    HeightFinalized,
    HeldBlock,
    OwnVote,
    PeerMisbehaved,
    PublishedNote,
    Record,
    SavedCertificate,
    SavedProposal,
    StateLost,
    StateRecovered,
)
from glasslog.consensus.effects import Halt as HaltEffect
from glasslog.consensus.messages import (
    Certificate,
    Chain,
    Cosignature,
    FinalizedRun,
    Have,
    Message,
    Proposal,
    SignedProposal,
    Vote,
    VoteKind,
)
from glasslog.ledger.block_body import Block
from system.simulation.oracles.certificates import Certificates
from system.simulation.oracles.dates import Dates
from system.simulation.oracles.evidence import convicts, read_accusations, read_members
from system.simulation.oracles.heights import Heights, Start, Tip, Worked, root_of, tree_root
from system.simulation.oracles.publication import Publication, judge_intent
from system.simulation.oracles.violation import Violation
from system.simulation.oracles.witness import Ballot, Witness, digest_of
from system.simulation.suite import Network, verify
from system.simulation.swarm import Swarm

FALSE = "none: a false accusation"

__all__ = ["Height", "Oracle", "Violation", "Witness", "digest_of", "tree_root"]


@dataclass(frozen=True)
class Height:
    """One height of the one chain there may be."""

    proposal: Proposal
    digest: bytes
    size: int
    root: bytes


@dataclass(frozen=True)
class Place:
    """Where the last final height stands."""

    height: int
    view: int
    time: int
    digest: bytes


class Oracle:
    """Watches every record that honest members make durable and every message that leaves them."""

    def __init__(
        self,
        swarm: Swarm,
        network: Network,
        honest: set[str],
        blocks: Mapping[bytes, Block],
        start: Start | None = None,
    ) -> None:
        self._swarm = swarm
        self.network = network
        self._honest = honest
        self._blocks = blocks  # every block any author ever sealed, by hash
        self.witnesses = {
            name: Witness(name, network.validators.index(name) if name in network.validators else None)
            for name in network.names
        }
        self._by_index = [self.witnesses[name] for name in network.validators]
        self.chain: list[Height] = []
        self.proposals: dict[bytes, Proposal] = {}
        self._genesis_hash = sha256(network.genesis[0]).digest()
        self.start = start or Start.of_log(network)
        renewed = {member.name: member.vote_key for member in network.membership.validators if member.vote_key}
        self._ballot = Ballot(self._genesis_hash, self.start.epoch, renewed)
        self._members = read_members(self.start.worked.leaves)
        self._heights = Heights(self._genesis_hash, self.start, blocks)
        self._certificates = Certificates(self._ballot, swarm.quorum, self._by_index, honest)
        self.dates = Dates(swarm.timing, swarm.faults - swarm.liars, swarm.clock_skew)
        self.leaves = list(self.start.worked.leaves)  # of every final height
        self.tips: Mapping[str, Tip] = self.start.worked.tips
        self._final_blocks = set[bytes]()
        self._roots = dict[int, bytes]()  # of the final sizes
        if start is not None:
            self._roots[start.size] = root_of(start.worked.subtrees)
        self._publication = Publication(swarm.quorum, self._by_index, honest, self._roots)
        self._judged_runs = dict[int, FinalizedRun]()

    @property
    def size(self) -> int:
        """Size of the log at the last final height."""
        return self.chain[-1].size if self.chain else self.start.size

    @property
    def last(self) -> Place:
        """The last final height, or the one that the epoch began on."""
        if not self.chain:
            return Place(self.start.worked.height, 0, self.start.worked.time, self.start.digest)
        proposal = self.chain[-1].proposal
        return Place(proposal.height, proposal.view, proposal.time, self.chain[-1].digest)

    @property
    def worked(self) -> Worked:
        """The log's tree and the authors' budgets at the last final height."""
        last = self.chain[-1] if self.chain else None
        return self.start.worked if last is None else self._heights.work_out(last.digest, last.proposal)

    @property
    def height(self) -> int:
        """The last final height."""
        return self.start.worked.height + len(self.chain)

    def is_final(self, block_hash: bytes) -> bool:
        """Whether some honest member has this block in a final height."""
        return block_hash in self._final_blocks

    def expect_faulty(self, name: str) -> None:
        """From now on this member may be accused."""
        self._honest.discard(name)

    # --- records ----------------------------------------------------------------------------------

    def on_record(self, name: str, record: Record) -> None:
        """Judge one record of an honest member at the moment it becomes durable."""
        witness = self.witnesses[name]
        match record:
            case OwnVote(vote):
                self._own_vote(witness, vote)
            case SavedProposal(signed):
                self._proposal(witness, signed)
            case SavedCertificate(certificate):
                self._certificates.judge(certificate)
                witness.keep(certificate)
            case HeldBlock():
                witness.held.add(record.ref.hash)
            case FinalHeight():
                self._final_height(witness, record)
            case CosignIntent():
                judge_intent(witness, record)
            case PublishedNote():
                self._publication.judge(witness, record)
            case EvidenceFound(evidence):
                self._evidence(witness, evidence)
            case StateLost():
                self._found_lost(witness)
            case StateRecovered(view):
                self._recovered(witness, view)
            case _:
                pass

    def _proposal(self, witness: Witness, signed: SignedProposal) -> None:
        """A17: what is kept as a leader's proposal carries that leader's own notarize vote."""
        digest = digest_of(signed.proposal)
        witness.proposals.add(digest)
        if digest in self.proposals:
            return
        view = signed.proposal.view
        leader = self.network.validators[view % self._swarm.validators]
        if not self._ballot.is_signed(leader, (view, VoteKind.NOTARIZE, digest), signed.signature):
            raise Violation(f"A17 {witness.name} keeps a proposal of view {view} that {leader} did not sign")
        self.proposals[digest] = signed.proposal

    def _own_vote(self, witness: Witness, vote: Vote) -> None:
        """A1 to A6 and O3, over the key's whole life."""
        self._may_sign(witness, vote)
        view, kind, digest = vote.view, vote.kind, vote.digest
        name = witness.name
        others = witness.by_view.setdefault(view, {})
        if kind in others:
            raise Violation(f"A1 {name} signs two {kind.name} in view {view}")
        if kind is VoteKind.FINALIZE and VoteKind.NULLIFY in others:
            raise Violation(f"A3 {name} finalizes view {view} after it nullified it")
        if kind is VoteKind.NULLIFY and VoteKind.FINALIZE in others:
            raise Violation(f"A4 {name} nullifies view {view} after it finalized it")
        if kind is VoteKind.FINALIZE and (view, VoteKind.NOTARIZE, digest) not in witness.certificates:
            raise Violation(f"A3 {name} finalizes view {view} without a certificate")
        if kind is VoteKind.NOTARIZE:
            if VoteKind.NULLIFY in others:
                raise Violation(f"A2 {name} notarizes in view {view} after it nullified it")
            self._justified(witness, view, digest)
        if kind is not VoteKind.FINALIZE and view > 1 and view - 1 not in witness.left | {witness.finalized_view}:
            raise Violation(f"A6 {name} votes in view {view} without having left view {view - 1}")
        if kind is VoteKind.NOTARIZE:
            self._check_time(witness, vote)
        witness.votes.add((view, kind, digest))
        others[kind] = digest

    def _check_time(self, witness: Witness, vote: Vote) -> None:
        self.dates.judge(witness.name, vote.signature, self.proposals[vote.digest], witness.finalized_view)

    def _may_sign(self, witness: Witness, vote: Vote) -> None:
        """A5, A8, A10 and A16: where and when anything may be signed."""
        name, view, signed = witness.name, vote.view, (vote.view, vote.kind, vote.digest)
        if witness.recovering_from is not None:
            raise Violation(f"A10 {name} signs in view {view} before it has recovered its state")
        if signed in witness.votes:
            raise Violation(f"A8 {name} signed anew what it had signed in view {view}")
        if view <= witness.closed:
            raise Violation(f"A10 {name} signs in view {view}, having recovered at view {witness.closed}")
        if view <= witness.finalized_view or vote.epoch != self.start.epoch:
            raise Violation(
                f"A5 {name} signs in view {view} of epoch {vote.epoch}, its floor is {witness.finalized_view}"
            )
        if not self._ballot.is_signed(name, signed, vote.signature):
            raise Violation(f"A16 what {name} signs in view {view} is not the vote with its place")

    def _justified(self, witness: Witness, view: int, digest: bytes) -> None:
        """A2 and A8: parent certified, skipped views nullified, every block durable, all before this vote."""
        name, proposal = witness.name, self.proposals.get(digest)
        if proposal is None or proposal.view != view or digest not in witness.proposals:
            raise Violation(f"A8 {name} notarizes view {view} without its proposal durable")
        parent = proposal.parent_view
        certified = {self._certificates.digest(parent, kind) for kind in (VoteKind.NOTARIZE, VoteKind.FINALIZE)}
        if parent and proposal.parent_digest not in certified:
            raise Violation(f"A2 {name} notarizes view {view} on the uncertified view {parent}")
        if not parent and proposal.parent_digest != self.start.digest:
            raise Violation(f"A2 {name} notarizes view {view} on no parent")
        for skipped in range(parent + 1, view):
            if self._certificates.digest(skipped, VoteKind.NULLIFY) is None:
                raise Violation(f"A2 {name} notarizes view {view}, but view {skipped} is not nullified")
        self._justified_durably(witness, proposal)
        for block in self._heights.work_out(digest, proposal).blocks:
            if block.hash not in witness.held:
                raise Violation(f"A8 {name} notarizes view {view} without {block.header.author} {block.header.seq}")

    def _justified_durably(self, witness: Witness, proposal: Proposal) -> None:
        """A8: the certificates that justify a vote are on the voter's own disk before it, or its floor is there."""
        view, parent = proposal.view, proposal.parent_view
        kept = {(parent, kind, proposal.parent_digest) for kind in (VoteKind.NOTARIZE, VoteKind.FINALIZE)}
        is_floor = not parent or (
            parent == witness.finalized_view and proposal.parent_digest == witness.finalized_digest
        )
        if not is_floor and not kept & witness.certificates:
            raise Violation(f"A8 {witness.name} notarizes view {view}, the certificate of view {parent} is not durable")
        for skipped in range(max(parent, witness.finalized_view) + 1, view):
            if (skipped, VoteKind.NULLIFY, b"") not in witness.certificates:
                raise Violation(f"A8 {witness.name} notarizes view {view}: nullified {skipped} is not durable")

    # --- the ledger -------------------------------------------------------------------------------

    def _final_height(self, witness: Witness, record: FinalHeight) -> None:
        proposal = record.proposal
        below = self.start.worked.height
        if proposal.height != witness.height + 1 or proposal.height > self.height + 1:
            raise Violation(f"A8 {witness.name} finalizes height {proposal.height} after {witness.height}")
        if witness.final_view < proposal.view:
            raise Violation(f"A8 {witness.name} finalizes view {proposal.view}: no such certificate is durable")
        if proposal.height == self.height + 1:
            self._grow(record)
        known = self.chain[proposal.height - below - 1]
        if (record.digest, record.proposal) != (known.digest, known.proposal):
            raise Violation(f"A3 {witness.name} finalizes another height {proposal.height} than was final before")
        before = self.chain[proposal.height - below - 2].size if proposal.height > below + 1 else self.start.size
        if (record.first_index, record.edge.size, record.edge.root()) != (before, known.size, known.root):
            raise Violation(f"L8 {witness.name}: size or root of height {proposal.height} do not recompute")
        if not set(record.paid_until) <= self._heights.work_out(record.digest, proposal).paid_until.items():
            raise Violation(f"L18 {witness.name}: the budgets after height {proposal.height} do not recompute")
        for ref in record.blocks:
            if ref.hash not in witness.held:
                raise Violation(f"A8 {witness.name} finalizes {ref.author} block {ref.seq} without holding it")
        if proposal.view <= witness.finalized_view:
            raise Violation(f"A5 {witness.name}: the floor goes from {witness.finalized_view} to {proposal.view}")
        witness.height, witness.finalized_view, witness.finalized_digest = proposal.height, proposal.view, record.digest
        witness.sizes[known.size] = known.root

    def _grow(self, record: FinalHeight) -> None:
        """The first to finalize a height: work its leaves out again from what authors sealed (L6 to L8, I5)."""
        proposal, height = record.proposal, record.proposal.height
        if digest_of(proposal) != record.digest:
            raise Violation(f"A17 the digest of height {height} does not recompute")
        if proposal.parent_digest != (self.chain[-1].digest if self.chain else self.start.digest):
            raise Violation(f"A2 height {height} does not stand on height {height - 1}")
        worked = self._heights.work_out(record.digest, proposal)
        if [ref.hash for ref in record.blocks] != [block.hash for block in worked.blocks]:
            raise Violation(f"L7 height {height} does not append what its proposal names")
        if record.ending != worked.leaves[-1]:
            raise Violation(f"L7 the seal of height {height} does not recompute")
        for block in worked.blocks:
            holders = sum(block.hash in voter.held for voter in self._by_index if voter.name in self._honest)
            if block.hash in self._final_blocks:
                raise Violation(f"I5 {block.header.author} block {block.header.seq} is final twice")
            if holders <= self._swarm.faults:
                raise Violation(f"I5 {block.header.author} block {block.header.seq} is final and held by {holders}")
            self._final_blocks.add(block.hash)
        self.tips = worked.tips
        self.leaves += worked.leaves
        self._roots[proposal.size] = proposal.root
        self.chain.append(Height(proposal, record.digest, proposal.size, proposal.root))

    # --- evidence, lost state, the end ----------------------------------------------------------------

    def _evidence(self, witness: Witness, evidence: bytes) -> None:
        """A14: it convicts, never an honest key, and never the same key of the same fault again."""
        found = convicts(self._members, evidence, verify)
        if found is None:
            raise Violation(f"A14 {witness.name} keeps evidence that convicts nobody")
        accused, fault = found
        if accused in self._honest:
            raise Violation(f"A14 {witness.name} accuses the honest {accused} of {fault}")
        if found in witness.accused:
            raise Violation(f"A14 {witness.name} keeps the same evidence twice")
        witness.accused.add(found)

    def _found_lost(self, witness: Witness) -> None:
        """A20: nothing that anybody says makes a validator with its whole disk stop voting."""
        if not witness.is_image:
            raise Violation(f"A20 {witness.name} takes its state for lost, and has kept it")
        witness.is_image, witness.recovering_from = False, max(witness.by_view, default=0)

    def _recovered(self, witness: Witness, view: int) -> None:
        """A10: it has seen a view end that lies no lower than any that it can have signed in."""
        lost = witness.recovering_from
        if lost is None or view < lost:
            raise Violation(f"A10 {witness.name} recovers at view {view}, but had signed in view {lost}")
        if view not in witness.left and witness.index is not None:
            raise Violation(f"A10 {witness.name} recovers at view {view}, of which it has no certificate")
        witness.recovering_from, witness.closed = None, max(witness.closed, view)
        witness.last_recovery = view
        if not self.dates.are_bound:  # then it may have stated a time of the future, and nobody can tell it (O7)
            witness.intents = {size: (root, 0) for size, (root, _) in witness.intents.items()}

    def judge_end(self) -> Counter[str]:
        """When the run is over: all that was certified is one chain, and what the leaves alone convict."""
        final = {height.proposal.view: height.digest for height in self.chain}
        last = max(final, default=0)
        for view, digest in self._certificates.finals():
            if view <= last and final.get(view) != digest:
                raise Violation(f"A15 a finalize certificate of view {view} is not on the chain")
        found: Counter[str] = Counter()
        for accusation in read_accusations(self.leaves, verify):
            if accusation.convicts and accusation.accused in self._honest:
                raise Violation(f"A14 leaf {accusation.index} convicts the honest {accusation.accused}")
            if not accusation.convicts and accusation.by in self._honest:
                raise Violation(f"A14 leaf {accusation.index} by the honest {accusation.by} convicts nobody")
            found[accusation.fault if accusation.convicts else FALSE] += 1
        return found

    # --- effects ----------------------------------------------------------------------------------

    def on_send(self, name: str, message: Message) -> None:
        """A8: whatever leaves an honest member with its own signature in it was durable before."""
        witness = self.witnesses[name]
        match message:
            case Vote():
                self._durable(witness, message.voter, message.view, message.kind, message.digest)
            case SignedProposal(proposal, _):
                leader = proposal.view % self._swarm.validators
                if leader == witness.index:
                    self._durable(witness, leader, proposal.view, VoteKind.NOTARIZE, digest_of(proposal))
            case Certificate():
                self._certificates.judge(message)
            case FinalizedRun(proposals, certificate):
                if id(message) not in self._judged_runs:
                    self._judged_runs[id(message)] = message
                    self._certificates.judge(certificate)
                    self._served(name, proposals, certificate.digest)
            case Chain(proposals):
                self._served(name, proposals, digest_of(proposals[-1]))
            case Have(refs):
                for ref in refs:
                    self._held_without_gap(witness, ref.author, ref.hash)
            case Cosignature():
                if message.voter == witness.index and witness.intents.get(message.size, (b"",))[0] != message.root:
                    raise Violation(f"L9 {name} sends a cosignature of size {message.size}: its intent is not durable")
            case _:
                pass

    def _served(self, name: str, proposals: Sequence[Proposal], last: bytes) -> None:
        """A18: heights that are served are a piece of the one chain, which ends in what proves them."""
        first = proposals[0].height - self.start.worked.height - 1
        served = self.chain[first : first + len(proposals)]
        if [height.proposal for height in served] != list(proposals) or served[-1].digest != last:
            raise Violation(f"A18 {name} serves heights from {first + 1} on, which are not final so")

    def _held_without_gap(self, witness: Witness, author: str, block_hash: bytes) -> None:
        """A9: a Have is for what is durable here, and for everything that leads up to it."""
        path = list[bytes]()
        while block_hash != self._genesis_hash and block_hash not in witness.gapless:
            if block_hash not in witness.held:
                raise Violation(f"A9 {witness.name} says it holds what {author} sealed, and does not")
            path.append(block_hash)
            block_hash = self._blocks[block_hash].header.prev
        witness.gapless.update(path)

    def _durable(self, witness: Witness, voter: int, view: int, kind: VoteKind, digest: bytes) -> None:
        if voter == witness.index and (view, kind, digest) not in witness.votes:
            raise Violation(f"A8 {witness.name} sends its {kind.name} of view {view} before it is durable")

    def on_effect(self, name: str, effect: Effect) -> None:
        """An honest member never halts, and never takes another honest one for faulty."""
        match effect:
            case HaltEffect(code, fact):
                raise Violation(f"{code} {name} halts: {fact}")
            case PeerMisbehaved(peer, code, fact):
                if peer in self._honest and peer in self.network.names:
                    raise Violation(f"{code} {name} takes the honest {peer} for faulty: {fact}")
            case HeightFinalized(height):
                if height > self.witnesses[name].height:
                    raise Violation(f"A8 {name} shows height {height} before it is durable")
            case CheckpointPublished(size):
                if size > self.witnesses[name].published:
                    raise Violation(f"L10 {name} shows checkpoint {size} before it is durable")
            case Cosign(size):
                if size not in self.witnesses[name].intents:
                    raise Violation(f"L9 {name} cosigns size {size} before the intent is durable")
            case _:
                pass
