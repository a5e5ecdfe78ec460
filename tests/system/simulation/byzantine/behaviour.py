"""What every faulty validator has: a real replica, so that it knows what is going on, and a will of its own."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from glasslog.consensus.effects import PeerMessage
from glasslog.consensus.messages import BlockBody, Message, SignedProposal, Vote, VoteKind, vote_bytes
from glasslog.consensus.wire import decode_message, encode_message
from glasslog.errors import DecodeError
from glasslog.ledger.block_body import Block
from system.simulation.suite import seal_block

if TYPE_CHECKING:
    from system.simulation.cluster import Cluster
    from system.simulation.node import Node


class Byzantine:
    """Behaves like an honest validator; subclasses add what is wrong. What they do is counted in ``cluster.deeds``."""

    def __init__(self, cluster: Cluster, node: Node) -> None:
        self.cluster = cluster
        self.node = node
        self.genesis_hash = cluster.network.membership.genesis_hash
        self.others = [name for name in cluster.network.names if name not in (node.member, "forker")]
        self.term = cluster.network.membership.term
        self._tip = (0, self.genesis_hash, 0)

    @property
    def index(self) -> int:
        """Its place among the validators of the epoch that it is in; -1 where it is none any more."""
        return -1 if self.node.index is None else self.node.index

    # --- what subclasses change -------------------------------------------------------------------

    def start(self) -> None:
        """Begin: for what comes with time."""

    def reaches(self, peer: str) -> bool:
        """Tell whether anything passes between this seat and a member now, either way."""
        return True

    def recipients(self, message: Message, peers: Sequence[str]) -> Iterable[str]:
        """Judge a message of the replica's before it leaves; return who gets it."""
        return peers

    def received(self, message: Message) -> None:
        """See a message before the replica does."""

    # --- what they do it with ---------------------------------------------------------------------

    def did(self, what: str) -> None:
        self.cluster.deeds[what] += 1

    def chance(self, share: float) -> bool:
        return self.cluster.random.random() < share

    def again(self, least: int, most: int) -> None:
        """Come back to ``act`` after a while, as long as the run lasts."""
        self.cluster.later(self.cluster.random.randint(least, most), self.act)

    def act(self) -> None:
        """Do what comes with time."""

    def leads(self, view: int) -> bool:
        return view % len(self.node.network.validators) == self.index

    def is_own_proposal(self, message: Message) -> bool:
        return isinstance(message, SignedProposal) and self.leads(message.proposal.view)

    def vote(self, view: int, kind: VoteKind, digest: bytes) -> Vote:
        """Sign whatever it likes."""
        epoch = self.node.replica.membership.epoch
        signature = self.node.sign_vote(vote_bytes(self.genesis_hash, epoch, view, kind, digest))
        return Vote(epoch, view, kind, digest, self.index, signature)

    def tell(self, peer: str, message: Message) -> None:
        self.cluster.send(self.node.name, peer, message)

    def tell_some(self, message: Message, share: float) -> None:
        """Send to a random part of the network."""
        for name in self.others:
            if self.chance(share):
                self.tell(name, message)

    def tell_bytes(self, message: Message, what: str, share: float) -> None:
        """Send what may be no message at all: a receiver's decoder sees it first, as on the wire."""
        try:
            decoded = decode_message(encode_message(message))
        except DecodeError:
            self.did(f"{what}, refused unread")
            return
        self.did(what)
        self.tell_some(decoded, share)

    def close_block(self, entries: Sequence[bytes]) -> Block:
        """Seal a block of its own and give it to its own replica, which passes it on."""
        seq, prev, first = self._tip
        block = seal_block(self.genesis_hash, self.node.member, seq + 1, prev, first, entries, term=self.term)
        self._tip = (seq + 1, block.hash, block.next_entry)
        self.cluster.blocks[block.hash] = block
        if self.node.alive:
            self.cluster.step(self.node.name, PeerMessage(self.node.member, BlockBody(block.leaf, block.entries)))
        return block

    @property
    def next_entry(self) -> int:
        return self._tip[2]
