"""Authors that use their full quota: an honest one that waits for its budget, and a faulty one that does not."""

from __future__ import annotations

from functools import cache, partial

from glasslog.consensus.effects import OwnBlock
from glasslog.encoding.statement import STATEMENT_TYPE, encode_statement
from glasslog.ledger import budget
from glasslog.ledger.block_body import Block
from glasslog.ledger.entry import number_entry
from system.simulation.persistent.generator import body_of
from system.simulation.persistent.network import SimulatedNetwork, Submission, tip_of
from system.simulation.persistent.plan import Flooding

PERIOD = 60  # ms between two attempts, which is less than a height takes
PENDING_MAX = 4  # of the honest author's blocks
HEADER_BYTES = 300
ENTRY_OVERHEAD_BYTES = 220
ENTRY_BYTES_MAX = 59_000


@cache
def _make_statement(size: int) -> bytes:
    return encode_statement(
        {
            "_type": STATEMENT_TYPE,
            "subject": [{"name": "bulk", "digest": {"sha256": bytes(32)}}],
            "predicateType": "urn:glasslog:simulation",
            "predicate": {"padding": "x" * size},
        }
    )


def fill_block(size: int, author: str, first: int) -> list[bytes]:
    """Return entries for a block of nearly this many bytes, and no more."""
    count = size // ENTRY_BYTES_MAX + 1
    statement = _make_statement((size - HEADER_BYTES) // count - ENTRY_OVERHEAD_BYTES)
    return [number_entry(author, number, statement) for number in range(first, first + count)]


def _list_pending(network: SimulatedNetwork, author: str, blocks: list[Block]) -> list[Block]:
    """Return those of an author's blocks that its node has not finalized, and that are of its node's epoch."""
    durable = network.disks[author].durable
    tip = durable.frontier.get(author)
    final_seq = 0 if tip is None else tip.seq
    return [block for block in blocks if block.header.seq > final_seq and block.header.epoch == network.epoch(author)]


class PacedAuthor:
    """Submits a full block whenever it can pay for one, as a node with a long queue does."""

    def __init__(self, network: SimulatedNetwork, name: str) -> None:
        self.name = name
        self.last: Submission | None = None
        self._network = network
        self._pending: list[Block] = []

    def act(self) -> None:
        network = self._network
        durable = network.disks[self.name].durable
        members = durable.epoch.members
        quota = members.author(self.name).quota_bytes
        self._pending = _list_pending(network, self.name, self._pending)
        if len(self._pending) >= PENDING_MAX:
            return
        if members.has_budgets:
            cost = budget.compute_cost(quota, [quota, *(block.body_bytes for block in self._pending)])
            earliest = budget.find_earliest_time(durable.paid_until.get(self.name, 0), cost)
            if earliest is None or earliest > network.clock.wall:
                return
        self.last = network.submit(self.name, entries=partial(fill_block, quota))
        self._pending.append(self.last.block)


class Flooder:
    """Carries out a ``Flooding``: keeps some valid blocks waiting at the validators, whatever its budget."""

    def __init__(self, network: SimulatedNetwork, fault: Flooding) -> None:
        self._network = network
        self._fault = fault
        self._pending: list[Block] = []

    def act(self) -> None:
        network = self._network
        name = self._fault.member
        self._pending = _list_pending(network, name, self._pending)
        if len(self._pending) >= self._fault.ahead:
            return
        durable = network.disks[name].durable
        size = durable.epoch.members.author(name).quota_bytes // self._fault.blocks_per_quota
        after = tip_of(self._pending[-1]) if self._pending else None
        block = network.make_block(name, after, entries=partial(fill_block, size))
        self._pending.append(block)
        network.send(name, self._fault.peers, body_of(block))
        network.step(name, OwnBlock(block))
