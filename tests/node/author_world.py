"""An author's node without its network: a real store, the real pipeline, and a ledger that finalizes on demand."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import trio

from glasslog.consensus.effects import HeldBlock, PublishedNote
from glasslog.crypto.identity import Ed25519Key, Verify, verify_ed25519
from glasslog.ledger.block_body import Block
from glasslog.ledger.ledger import Tip
from glasslog.rule_versions import FIRST_TERM, EpochRules
from glasslog_node.operations.telemetry import Metrics
from glasslog_node.submission.budget_pacing import BudgetPacer, BudgetReading
from glasslog_node.submission.service import Author, AuthorLimits, Signer
from glasslog_store import Store, create_guard, default_guard_path
from node.store_world import World
from support.complete_blocks import verify_block

AUTHOR = "lab-a"
KEY = Ed25519Key(b"\x07" * 32)
LIMITS = AuthorLimits(quota_entries=65_536, quota_bytes=16 << 20)


@dataclass
class Office:
    """``offered`` are the blocks that the pipeline handed to the replica; ``finalize`` makes them final."""

    path: Path
    world: World
    store: Store
    author: Author
    offered: list[HeldBlock] = field(default_factory=list[HeldBlock])
    verify: Verify = verify_ed25519
    term: EpochRules = FIRST_TERM

    @classmethod
    def new(cls, path: Path, limits: AuthorLimits = LIMITS, term: EpochRules = FIRST_TERM) -> Office:
        world = World()
        create_guard(default_guard_path(path), world.genesis_hash)
        return cls.open(path, world, limits, term)

    @classmethod
    def open(cls, path: Path, world: World, limits: AuthorLimits = LIMITS, term: EpochRules = FIRST_TERM) -> Office:
        store = Store.open(path, create=True, genesis=world.genesis)
        offered: list[HeldBlock] = []

        def offer(block: Block | HeldBlock) -> None:
            offered.append(HeldBlock(block.ref, block.leaf, block.entries) if isinstance(block, Block) else block)

        def read_budget() -> BudgetReading:
            state = world.state
            tip = state.frontier.get(AUTHOR)
            return BudgetReading(state.paid_until.get(AUTHOR, 0), tip.seq if tip else 0, world.clock_ms + state.height)

        author = Author(
            Signer(AUTHOR, world.genesis_hash, KEY.sign, term),
            store,
            limits,
            offer=offer,
            wall_ms=lambda: 5_000,
            metrics=Metrics(),
            lost=store.state_lost,
            budget=BudgetPacer(limits.quota_bytes, read_budget) if world.membership.has_budgets else None,
        )
        return cls(path, world, store, author, offered, term=term)

    async def run_author(self) -> None:
        """Run the author, which an earlier event loop may have cancelled while its block was being written."""
        self.store._submit(lambda _txn: None).result()  # a node, too, commits before it starts another author
        await self.author.run()

    def check(self, held: HeldBlock) -> Block:
        """Check an offered block as every validator would."""
        return verify_block(
            held.header,
            held.entries,
            genesis_hash=self.world.genesis_hash,
            author_key=lambda name: KEY.public if name == AUTHOR else None,
            verify=self.verify,
            term=self.term,
        )

    def finalize(self, count: int | None = None) -> None:
        """Make a height of the blocks that are sealed and not final: all, or the first `count`."""
        blocks = [self.check(held) for held in self.store.unfinal_blocks()[:count]]
        for block in blocks:
            self.world.blocks[block.ref] = block
            self.world.tips[AUTHOR] = Tip(block.header.seq, block.hash, block.next_entry)
        self.store.commit(self.world.height(*blocks))
        self.author.on_progress(0)

    def publish(self) -> int:
        """Publish the ledger as it is; return its size."""
        size = self.world.state.size
        self.store.commit([PublishedNote(size, f"note of {size}\n".encode())])
        self.author.on_progress(size)
        return size

    def statements(self) -> list[bytes]:
        """Return every final entry of the author, in the order of the log."""
        return [leaf for leaf in self.world.leaves if leaf[:2] == b"\x84\x00"]

    def close(self) -> None:
        self.store.close()


async def until(condition: Callable[[], bool]) -> None:
    """Return once the condition holds; the test's own deadline ends it if it never does."""
    while not condition():
        await trio.sleep(0.002)


def numbers(entries: Sequence[bytes]) -> list[int]:
    """Return the entries' own numbers."""
    from glasslog.ledger.entry import read_prefix

    return [read_prefix(entry)[2] for entry in entries]
