"""A long history by construction, because simulating 100,000 views would take minutes for each seed.

The heights are spread evenly over the views, and all other views were nullified. Every certificate of this history is
genuine, so a faulty member may replay any of them.
"""

from __future__ import annotations

from glasslog.consensus import effects as fx
from glasslog.consensus.messages import NO_DIGEST, Certificate, Proposal, VoteKind, vote_bytes
from glasslog.ledger.block_body import Block
from glasslog.ledger.ledger import BlockSummary, HeightPosition, LedgerState, extend
from system.simulation import suite
from system.simulation.cluster import WALL_AT_START
from system.simulation.persistent.generator import digest_of
from system.simulation.persistent.network import SimulatedNetwork

VIEW_MS = 125
HEIGHTS_PER_BLOCK = 32  # the other heights are empty, which keeps the cost of a seed low
HEIGHTS_PER_CERTIFICATE = 8  # the other heights were finalized by their descendants


class History:
    """The first views of a network's log. Creating it gives them to all nodes but ``absent``; none may be running."""

    def __init__(self, network: SimulatedNetwork, absent: str, *, views: int, heights: int) -> None:
        self.views = views
        self.proposals: dict[int, Proposal] = {}  # by view
        self._network = network
        self._membership = network.genesis.membership
        present = [name for name in network.validators if name != absent]
        self._signers = present[: self._membership.quorum]
        self._disk = network.empty_disk()
        for height in range(1, heights + 1):
            is_certified = height % HEIGHTS_PER_CERTIFICATE == 0 or height == heights
            self._append(height * views // heights, is_certified=is_certified)
        network.disks.update({name: self._disk.copy() for name in network.disks if name != absent})

    def certify(self, view: int, kind: VoteKind) -> Certificate:
        """Return a view's certificate. The kind must be what happened in that view."""
        assert (kind is VoteKind.NULLIFY) == (view not in self.proposals)
        digest = NO_DIGEST if kind is VoteKind.NULLIFY else digest_of(self.proposals[view])
        signed = vote_bytes(self._network.genesis_hash, 1, view, kind, digest)
        indices = tuple(map(self._network.validators.index, self._signers))
        signatures = tuple(suite.signer(name, "vote")(signed) for name in self._signers)
        return Certificate(1, view, kind, digest, indices, signatures)

    def _append(self, view: int, *, is_certified: bool) -> None:
        durable = self._disk.durable
        last = durable.last_final
        state = LedgerState(last.height, last.time, durable.edge, durable.frontier, durable.paid_until)
        place = HeightPosition(last.height + 1, view, 1, WALL_AT_START - (self.views - view) * VIEW_MS)
        blocks = [self._store_block(state)] if place.height % HEIGHTS_PER_BLOCK == 0 else []
        refs = tuple(block.ref for block in blocks)
        plan = extend(state, self._membership, place, refs, lambda tip, ref: [BlockSummary.of(blocks[0])])
        assert plan is not None
        after = plan.state
        proposal = Proposal(1, view, place.height, last.view, last.digest, place.time, refs, after.size, after.root)
        self.proposals[view] = proposal
        if is_certified:
            self._disk.apply(fx.SavedCertificate(self.certify(view, VoteKind.FINALIZE)))
        leaves = tuple(block.header.count + 1 for block in blocks)
        appended = state.size, refs, leaves, plan.ending, plan.tips, plan.tiles, after.edge, plan.paid_until
        self._disk.apply(fx.FinalHeight(proposal, digest_of(proposal), *appended))

    def _store_block(self, state: LedgerState) -> Block:
        network = self._network
        tip = state.tip("lab", network.genesis_hash)
        term = self._membership.term
        block = suite.make_block(network.genesis_hash, "lab", tip.seq + 1, tip.hash, tip.next_entry, 1, term=term)
        network.blocks[block.hash] = block
        self._disk.apply(fx.HeldBlock(block.ref, block.leaf, block.entries))
        return block
