"""When a node works on its search index (S13), with a real store and index and a simulated clock."""

import math
from contextlib import asynccontextmanager, closing

import pytest
import trio
import trio.lowlevel
import trio.testing

from glasslog_node.runtime import INDEX_SECONDS, Runtime
from glasslog_store import SearchIndex, Store, create_guard, default_guard_path
from node.store_world import World

pytestmark = pytest.mark.trio
BURST = 12_000  # leaves in one period of two seconds: more than 5,000 a second


class IndexingNode:
    """The parts of a runtime that its indexing task uses. The test finalizes the heights, so no consensus runs."""

    def __init__(self, store, index, world, clock):
        self.store, self.index, self.world, self.clock = store, index, world, clock
        self.is_idle = False
        self._grown = trio.Event()

    def _is_idle(self):
        return self.is_idle

    async def run_period(self, attestations):
        """Finalize this many attestations, let one period pass, and return the number of leaves indexed in it."""
        before = self.index.size
        for first in range(0, attestations, 1_000):
            self.store.commit(self.world.height(self.world.block(count=min(1_000, attestations - first))))
            self._grown.set()
        await trio.testing.wait_all_tasks_blocked()
        self.clock.jump(INDEX_SECONDS)
        await trio.testing.wait_all_tasks_blocked()
        while self._is_indexing():
            await trio.testing.wait_all_threads_completed()
            await trio.testing.wait_all_tasks_blocked()
        return self.index.size - before

    def _is_indexing(self):
        is_asleep = trio.lowlevel.current_statistics().seconds_to_next_deadline < math.inf
        return not is_asleep and not self._grown.statistics().tasks_waiting


@asynccontextmanager
async def indexing(folder, clock):
    world = World()
    create_guard(default_guard_path(folder / "store"), world.genesis_hash)
    with (
        Store.open(folder / "store", create=True, genesis=world.genesis) as store,
        closing(SearchIndex(folder / "index")) as index,
    ):
        index.catch_up(store)
        node = IndexingNode(store, index, world, clock)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(Runtime._keep_index, node, index)
            await trio.testing.wait_all_tasks_blocked()
            yield node
            nursery.cancel_scope.cancel()


async def test_a_node_that_is_never_idle_indexes_the_backlog_of_a_burst_at_the_stated_rate(tmp_path, mock_clock):
    async with indexing(tmp_path, mock_clock) as node:
        assert await node.run_period(BURST) < BURST / 4
        assert await node.run_period(1) == pytest.approx(5_000 * INDEX_SECONDS, rel=0.1)
        await node.run_period(1)
        assert node.index.size == node.store.size


async def test_an_idle_node_indexes_its_whole_backlog_at_once(tmp_path, mock_clock):
    async with indexing(tmp_path, mock_clock) as node:
        for _ in range(2):
            await node.run_period(BURST)
        assert node.store.size - node.index.size > BURST
        node.is_idle = True
        await node.run_period(0)
        assert node.index.size == node.store.size
