"""A faulty member: a real replica that follows the log, behind filters and timers that carry out a plan's faults."""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Sequence
from functools import partial
from random import Random

from glasslog.consensus.effects import OwnBlock
from glasslog.consensus.messages import (
    BlockBody,
    BlockRequest,
    Message,
    RunRequest,
    SignedProposal,
    Status,
    Vote,
    VoteKind,
)
from glasslog.ledger.block_body import Block
from system.simulation.persistent.generator import Generator, body_of
from system.simulation.persistent.mutation import inflate, mutate, truncate
from system.simulation.persistent.network import SimulatedNetwork
from system.simulation.persistent.plan import (
    Abstention,
    Authoring,
    Content,
    Delivery,
    Plan,
    Tampering,
    Unsolicited,
    WrongResponse,
)

SIGNED_BLOCKS_MAX = 64  # chains have one block in the first round and after this many, which limits a seed's cost


class FaultyMember:
    """Behaves honestly until ``begin``, and is faulty from then on."""

    def __init__(self, network: SimulatedNetwork, plan: Plan, name: str) -> None:
        self.name = name
        self.sent: Counter[str] = Counter()  # altered and generated messages that the decoder accepted, by type
        self._network = network
        self._random = Random(f"faulty {plan.validators} {plan.seed} {name}")
        self.generator = Generator(network, name, self._random)
        self._faults = [fault for fault in plan.faults if fault.member == name]
        self._tampering: dict[type, Tampering] = {}
        self._responses: dict[type, WrongResponse] = {}
        self._authoring: Authoring | None = None
        self._withheld_votes: set[VoteKind] = set()
        self._queues: dict[tuple[type, str], deque[Message]] = {}
        self._undelivered: list[tuple[list[str], deque[Block]]] = []  # each chain, with the validators that lack it
        self._signed_blocks = 0
        network.send_filters[name] = self._filter_outgoing
        network.receive_filters[name] = self._filter_incoming

    def begin(self) -> None:
        for fault in self._faults:
            match fault:
                case Tampering():
                    self._tampering[fault.kind] = fault
                case WrongResponse():
                    self._responses[fault.request] = fault
                case Unsolicited():
                    self._network.every(fault.period, partial(self.generate, fault.peers, fault.kind, fault.content))
                case Abstention():
                    self._network.later(fault.after, partial(self._withheld_votes.update, fault.kinds))
                case Authoring():
                    self._authoring = fault
                    if fault.drip is not None:
                        self._network.every(fault.drip, self._drip_blocks)
                    if fault.repeat is not None:
                        self._network.every(fault.repeat, self._repeat_block)

    # --- messages ---------------------------------------------------------------------------------

    def generate(self, peers: Sequence[str], kind: type, content: Content) -> None:
        """Send a generated message of this type."""
        self._send(peers, self.generator.build(kind), content)

    def _send(self, peers: Sequence[str], message: Message, content: Content) -> None:
        running = [peer for peer in peers if peer in self._network.replicas and peer != self.name]
        if running and self._network.send(self.name, running, self._alter(message, content)):
            self.sent[type(message).__name__] += len(running)

    def _alter(self, message: Message, content: Content) -> Message:
        generator, names = self.generator, self._network.genesis.names
        match content:
            case Content.UNCHANGED:
                return message
            case Content.REPLAYED:
                return generator.recall(type(message))
            case Content.REBUILT:
                return generator.build(type(message))
            case Content.TRUNCATED:
                altered: Message = truncate(message, self._random)
            case Content.MUTATED:
                altered = mutate(message, self._random, names)
            case Content.INFLATED:
                altered = inflate(message, self._random, names)
        return generator.sign(altered) if self._random.random() < 0.8 else altered

    def _filter_incoming(self, peer: str, message: Message) -> bool:
        self.generator.record(message)
        if isinstance(message, Status) and message.height < self._network.height(self.name):
            self._respond_early(peer, RunRequest(message.height + 1))
        fault = self._responses.get(type(message))
        if fault is None and isinstance(message, BlockRequest):
            for body in self._network.serve(self.name, message):
                self._send_block([peer], body)
            return False
        if fault is None or peer in self._network.faulty:
            return True
        for _ in range(fault.pieces):
            self.generate([peer], fault.kind, fault.content)
        return False

    def _respond_early(self, peer: str, request: Message) -> None:
        """Answer a request that the peer is about to send to somebody."""
        fault = self._responses.get(type(request))
        if fault is not None and fault.is_early:
            self._filter_incoming(peer, request)

    def _filter_outgoing(self, peer: str, message: Message) -> bool:
        self.generator.record(message)
        if isinstance(message, BlockBody):
            return False  # this class deals out and serves blocks, or the replica would broadcast every fork
        if isinstance(message, Vote) and message.kind in self._withheld_votes:
            return False
        if isinstance(message, SignedProposal) and VoteKind.NOTARIZE in self._withheld_votes:
            return False
        return self._tamper(peer, message)

    def _tamper(self, peer: str, message: Message) -> bool:
        """Apply the fault for this type and peer. Return True if there is none, so that the caller sends as usual."""
        fault = self._tampering.get(type(message))
        if fault is None or peer not in fault.peers:
            return True
        if fault.delivery in (Delivery.PROMPT, Delivery.REPEATED):
            self._send([peer], message, fault.content)
        if fault.delivery is Delivery.LATE:
            self._network.later(fault.period, partial(self._send, [peer], message, fault.content))
        if fault.delivery in (Delivery.DRIPPED, Delivery.REPEATED):
            self._enqueue(fault, peer, message)
        return False

    def _enqueue(self, fault: Tampering, peer: str, message: Message) -> None:
        if (fault.kind, peer) not in self._queues:
            self._queues[fault.kind, peer] = deque()
            self._network.every(fault.period, partial(self._send_queued, fault, peer))
        self._queues[fault.kind, peer].append(message)

    def _send_queued(self, fault: Tampering, peer: str) -> None:
        if queue := self._queues[fault.kind, peer]:
            self._send([peer], queue.popleft() if fault.delivery is Delivery.DRIPPED else queue[-1], fault.content)

    # --- blocks -----------------------------------------------------------------------------------

    def author_blocks(self) -> None:
        """Sign the next chains and deal them out. They pass through the member's other faults."""
        fault, network = self._authoring, self._network
        if fault is None or (fault.in_own_view and network.leader(self.name) != self.name):
            return
        replica = self.generator.replica
        length = fault.length if 0 < self._signed_blocks < SIGNED_BLOCKS_MAX else 1
        self._signed_blocks += length * fault.forks
        chains = [network.make_chain(self.name, length, salt=salt) for salt in range(fault.forks)]
        validators = [member.name for member in replica.membership.validators if member.name != self.name]
        leader = network.leader(self.name)
        self._undelivered = [(peers, blocks) for peers, blocks in self._undelivered[-fault.forks :] if blocks]
        for number, chain in enumerate(chains):
            holders = [name for name in validators[number :: fault.forks] if name == leader or not fault.leader_only]
            ordered = chain[::-1] if fault.newest_first else chain
            for block in ordered:
                self._send_block(holders, body_of(block))
            self._undelivered.append(([name for name in validators if name not in holders], deque(ordered)))
        if replica.membership.author_key(self.name) is not None:
            for block in chains[-1]:
                network.step(self.name, OwnBlock(block))

    def _send_block(self, peers: Sequence[str], body: Message) -> None:
        self.generator.record(body)
        self._network.send(self.name, [peer for peer in peers if self._tamper(peer, body)], body)

    def _repeat_block(self) -> None:
        block = self._network.blocks.get(self.generator.replica.branches.tip(self.name).hash)
        if block is not None:
            self._send(self._network.validators, body_of(block), Content.UNCHANGED)

    def _drip_blocks(self) -> None:
        for peers, blocks in self._undelivered:
            if blocks:
                self._send(peers, body_of(blocks.popleft()), Content.UNCHANGED)
        if self._authoring is not None and self._authoring.repeat is not None:
            self._repeat_block()
