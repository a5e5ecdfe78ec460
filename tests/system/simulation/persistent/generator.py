"""Build a plausible message of every type from what a faulty member has seen, and sign with that member's keys only."""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Callable
from dataclasses import replace
from hashlib import sha256
from random import Random

from glasslog.consensus import messages as m
from glasslog.consensus.replica import Replica
from glasslog.encoding.codec import INT_MAX
from glasslog.ledger.block import Ref
from glasslog.ledger.block_body import Block
from glasslog.ledger.ledger import Tip
from glasslog.limits import RUN_HEIGHTS_MAX
from glasslog.reconfiguration.approvals import Decision
from glasslog.reconfiguration.messages import Change
from system.simulation import suite
from system.simulation.node import Disk
from system.simulation.online.operators import DAY, approve
from system.simulation.persistent.mutation import draw_distance
from system.simulation.persistent.network import SimulatedNetwork

PIECE_CHOICES = 6  # a run ends at one of the next few certificates, so that a long log comes in pieces
RECORDED_MAX = 64  # messages of each type


def body_of(block: Block) -> m.BlockBody:
    return m.BlockBody(block.leaf, block.entries)


def digest_of(proposal: m.Proposal) -> bytes:
    """Hash a proposal without the product's caches, whose contents count as the honest replicas' memory."""
    return sha256(m.PROPOSAL_DOMAIN + proposal.encode()).digest()


class Generator:
    """One faulty member's knowledge and keys."""

    def __init__(self, network: SimulatedNetwork, name: str, random: Random) -> None:
        self.network = network
        self.name = name
        self.random = random
        self.requested_height = 1  # where the next run begins: as last requested, or after the previous run
        self.nonce = bytes(16)  # of the last recovery request
        self._recorded = defaultdict[type, deque[m.Message]](lambda: deque(maxlen=RECORDED_MAX))
        self._proposals: dict[bytes, m.Proposal] = {}
        self._certificates: dict[tuple[int, int, m.VoteKind], m.Certificate] = {}

    @property
    def replica(self) -> Replica:
        return self.network.replicas[self.name]

    @property
    def disk(self) -> Disk:
        return self.network.disks[self.name]

    @property
    def epoch(self) -> int:
        return self.replica.membership.epoch

    def record(self, message: m.Message) -> None:
        """Remember a genuine message, and the certificates that the member's replica has formed by now."""
        recorded = self._recorded[type(message)]
        if recorded and recorded[-1] is message:
            return
        recorded.append(message)
        if isinstance(message, m.SignedProposal) and message.support is None:
            self._proposals[digest_of(message.proposal)] = message.proposal
        elif isinstance(message, m.RunRequest):
            self.requested_height = message.height
        elif isinstance(message, m.RecoveryRequest):
            self.nonce = message.nonce
        durable = self.disk.durable
        for certificate in (*durable.certificates.values(), durable.finalize_certificate):
            if certificate is not None:
                self._certificates[certificate.epoch, certificate.view, certificate.kind] = certificate

    def build(self, kind: type) -> m.Message:
        """Return a new message of this type, as valid as the member can make it."""
        return self.sign(BUILDERS[kind](self))

    def recall(self, kind: type) -> m.Message:
        """Return a genuine earlier message of this type, if the member has seen one."""
        recorded = self._recorded[kind]
        return self.random.choice(recorded) if recorded else self.build(kind)

    def sign(self, message: m.Message) -> m.Message:
        """Replace the signature of a signed message with this member's signature."""
        sign, genesis_hash = suite.signer(self.name, "vote"), self.network.genesis_hash
        match message:
            case m.Vote(epoch, view, kind, digest):
                return replace(message, signature=sign(m.vote_bytes(genesis_hash, epoch, view, kind, digest)))
            case m.SignedProposal(proposal):
                place = genesis_hash, proposal.epoch, proposal.view
                return replace(message, signature=sign(m.vote_bytes(*place, m.VoteKind.NOTARIZE, digest_of(proposal))))
            case m.Readiness():
                return replace(message, signature=sign(message.signed_bytes()))
            case m.Cosignature(size, root, time):
                signed = suite.CheapNotes([self.name], message.epoch).cosign(0, size, root, time)
                return replace(signed, voter=message.voter)
            case _:
                return message

    # --- blocks -----------------------------------------------------------------------------------

    def fork(self) -> Block:
        """Sign a new block of this member: the next one, or one further ahead whose parent does not exist."""
        tip = self.replica.branches.tip(self.name)
        gap = self.random.choice((1, 1, 40, 40, 40, 63, 64, INT_MAX // 2))
        if self.random.random() < 0.97:  # otherwise the block can be finalized, and heights are costly to simulate
            tip = Tip(tip.seq + gap, self.random.randbytes(32), tip.next_entry + gap)
        return self.network.make_block(self.name, tip, salt=self.random.getrandbits(30))

    def ref(self) -> Ref:
        """Return a reference to a stored block, to a block that nobody was sent, or to one that does not exist."""
        choice = self.random.randrange(3)
        if choice == 0 and self.disk.bodies:
            return self.random.choice(list(self.disk.bodies.values())[-8:]).ref
        if choice == 1:
            return self.fork().ref
        author = self.random.choice(self.network.genesis.authors)
        return Ref(author, self.replica.branches.tip(author).seq + self.random.randint(1, 3), self.random.randbytes(32))

    def block_request(self) -> m.BlockRequest:
        ref = self.ref()
        return m.BlockRequest(ref.author, max(ref.seq - self.random.randrange(4), 1), ref.seq, ref.hash)

    # --- views ------------------------------------------------------------------------------------

    def view(self) -> int:
        return self.replica.view + self.random.choice((0, draw_distance(self.random)))

    def proposal(self) -> m.SignedProposal:
        """Return a proposal on the last finalized height, for a view that this member leads if it is a validator."""
        last, state, view = self.disk.durable.last_final, self.replica.branches.state, self.view()
        view += self.random.choice((0, self.random.randrange(64)))
        view += ((self.replica.index or 0) - view) % len(self.replica.membership.validators)
        place = self.epoch, view, last.height + 1, last.view, last.digest
        return m.SignedProposal(
            m.Proposal(*place, self.network.clock.wall, (self.ref(),), state.size + 3, state.root), b""
        )

    def vote(self) -> m.Vote:
        kind = self.random.choice(list(m.VoteKind))
        digest = m.NO_DIGEST if kind is m.VoteKind.NULLIFY else self.random.randbytes(32)
        return m.Vote(self.epoch, self.view(), kind, digest, self.replica.index or 0, b"")

    def certificate(self) -> m.Certificate:
        if self._certificates:
            return self.random.choice(list(self._certificates.values()))
        return m.Certificate(self.epoch, self.view(), m.VoteKind.NULLIFY, m.NO_DIGEST, (0,), (bytes(64),))

    def status(self) -> m.Status:
        """Claim progress that is sometimes ahead of the truth and sometimes behind it."""
        last, offset = self.disk.durable.last_final, self.random.choice((-1_000, -1, 0, 1, 20, 100_000))
        size = self.replica.branches.state.size
        view, final_view, height, size = (max(n + offset, 0) for n in (self.replica.view, last.view, last.height, size))
        epoch = self.epoch + self.random.choice((0, 0, 0, 1))
        return m.Status(epoch, view, final_view, height, size, size, self.network.clock.wall)

    # --- catching up ------------------------------------------------------------------------------

    def run(self) -> m.FinalizedRun:
        """Return the proposals from the requested height up to any genuine certificate, of any kind or branch."""
        later = {digest: each for digest, each in self._proposals.items() if each.height >= self.requested_height}
        certificates = [each for each in self._certificates.values() if each.digest in later]
        if not certificates:
            return m.FinalizedRun(self.heights(), self.certificate())
        nearest = certificates[:PIECE_CHOICES]
        rare = [each for each in nearest if each.digest not in self.disk.finals]  # skipped, or finalized indirectly
        certificate = self.random.choice(nearest + 3 * rare)
        run = [later[certificate.digest]]
        while run[-1].parent_digest in later and len(run) < RUN_HEIGHTS_MAX:
            run.append(later[run[-1].parent_digest])
        self.requested_height = run[0].height + 1
        return m.FinalizedRun(tuple(reversed(run)), certificate)

    def heights(self) -> tuple[m.Proposal, ...]:
        """Return a few consecutive finalized heights."""
        if not self.disk.heights:
            return (self.proposal().proposal,)
        first = self.random.randrange(len(self.disk.heights))
        return tuple(self.disk.heights[first : first + self.random.randint(1, 4)])

    def chain_request(self) -> m.ChainRequest:
        proposal = self.heights()[-1]
        return m.ChainRequest(proposal.epoch, proposal.view, digest_of(proposal))

    def ending(self) -> m.EndingRun:
        """Return the true end of any epoch or, if none has ended, one that nobody approved."""
        if self.disk.endings:
            tip, record = self.random.choice(list(self.disk.endings.items()))
            return m.EndingRun(tuple(self.disk.heights[:tip][-1:]), record.decision)
        members, heights = self.replica.membership.membership_hash, self.heights()
        rules = self.replica.membership.version
        change = Change(self.network.genesis_hash, self.epoch, members, members, rules, digest_of(heights[-1]))
        return m.EndingRun(heights, Decision(change, ()))

    def next_members(self) -> m.NextMembers:
        members = self.random.choice(self.disk.durable.epochs).members
        return m.NextMembers(members.epoch, members.leaves())

    def recovery_reply(self) -> m.RecoveryReply:
        final, size = self.disk.durable.finalize_certificate, self.network.published_size(self.name)
        return m.RecoveryReply(self.nonce, self.certificate(), final, size, self.fork().leaf, self.epoch)

    # --- checkpoints and reconfigurations ---------------------------------------------------------

    def cosignature(self) -> m.Cosignature:
        state = self.replica.branches.state
        size = state.size + self.random.choice((0, 3, self.random.randrange(100_000)))
        time = self.network.clock.wall // 1_000
        return m.Cosignature(size, state.root, time, b"", b"", b"", self.replica.index or 0, self.epoch)

    def checkpoint(self) -> m.CheckpointMessage:
        """Return the published checkpoint, or one that only this member signed."""
        published = self.disk.durable.published
        if published is not None and self.random.random() < 0.5:
            return m.CheckpointMessage(published.note)
        own = self.sign(self.cosignature())
        assert isinstance(own, m.Cosignature)
        return m.CheckpointMessage(suite.CheapNotes([], self.epoch).make_note(own.size, own.root, [own]))

    def transition_number(self) -> int:
        return self.random.randrange(2 * self.epoch)

    def transition_checkpoint(self) -> m.TransitionCheckpoint:
        """Return a checkpoint of the last transition, or another checkpoint, under any number."""
        notes = [*self.disk.durable.handover.values(), self.checkpoint().note]
        return m.TransitionCheckpoint(self.transition_number(), self.random.choice(notes))

    def approved_change(self) -> m.ApprovedChange:
        """Return new terms, with this member's signature in every approval."""
        present = self.replica.membership
        approved = approve(present, replace(present, epoch=self.epoch + 1), self.network.clock.wall + DAY)
        signature = suite.signer(self.name, "governance")(approved.terms.encode())
        return replace(approved, approvals=tuple(replace(each, signature=signature) for each in approved.approvals))

    def readiness(self) -> m.Readiness:
        terms = self.random.choice([*self.disk.approved, self.random.randbytes(32)])
        return m.Readiness(terms, self.name, self.network.height(self.name), self.network.clock.wall)


# A test checks that every type in ``Message`` has an entry.
BUILDERS: dict[type, Callable[[Generator], m.Message]] = {
    m.SignedProposal: Generator.proposal,
    m.Vote: Generator.vote,
    m.Certificate: Generator.certificate,
    m.Have: lambda source: m.Have((source.ref(),)),
    m.BlockBody: lambda source: body_of(source.fork()),
    m.BlockRequest: Generator.block_request,
    m.CertificateRequest: lambda source: m.CertificateRequest(source.epoch, (source.certificate().view, source.view())),
    m.RunRequest: lambda source: m.RunRequest(source.heights()[0].height),
    m.FinalizedRun: Generator.run,
    m.EndingRun: Generator.ending,
    m.ChainRequest: Generator.chain_request,
    m.Chain: lambda source: m.Chain(source.heights()),
    m.NextMembers: Generator.next_members,
    m.Cosignature: Generator.cosignature,
    m.Status: Generator.status,
    m.RecoveryRequest: lambda source: m.RecoveryRequest(
        source.random.randbytes(16), source.name, source.epoch, source.view()
    ),
    m.RecoveryReply: Generator.recovery_reply,
    m.CheckpointMessage: Generator.checkpoint,
    m.NoteRequest: lambda source: m.NoteRequest(source.heights()[0].size),
    m.Announcement: lambda source: m.Announcement((source.fork().leaf,)),
    m.ApprovedChange: Generator.approved_change,
    m.Readiness: Generator.readiness,
    m.StoredTransitions: lambda source: m.StoredTransitions(
        source.random.choice((b"\xff", source.random.randbytes(2)))
    ),
    m.TransitionRequest: lambda source: m.TransitionRequest(source.transition_number()),
    m.TransitionCheckpoint: Generator.transition_checkpoint,
}

# The types with which a faulty member may answer each request. A test checks that every request has an entry.
RESPONSES: dict[type, tuple[type, ...]] = {
    m.BlockRequest: (m.BlockBody,),
    m.CertificateRequest: (m.Certificate, m.SignedProposal),
    m.RunRequest: (m.FinalizedRun, m.EndingRun, m.NextMembers, m.Chain),
    m.ChainRequest: (m.Chain, m.FinalizedRun),
    m.RecoveryRequest: (m.RecoveryReply,),
    m.NoteRequest: (m.CheckpointMessage, m.Cosignature),
    m.TransitionRequest: (m.TransitionCheckpoint, m.StoredTransitions),
}
