"""The event loop keeps running while a commit waits for the disk (S4)."""

from __future__ import annotations

from concurrent.futures import Future

import pytest
import trio

from glasslog_node import store_io
from glasslog_node.store_io import await_commit


@pytest.mark.parametrize("fails", [False, True])
def test_the_node_goes_on_beside_a_commit_that_waits_and_hears_how_it_ended(fails: bool) -> None:
    commit, heard = Future[int](), list[object]()

    async def wait() -> None:
        try:
            generation = await await_commit(commit)
            heard.append(generation)
        except OSError as error:
            heard.append(error.args)

    async def main() -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(wait)
            await trio.sleep(0.02)
            assert heard == []
            await trio.to_thread.run_sync(lambda: commit.set_exception(OSError(5)) if fails else commit.set_result(7))

    trio.run(main)
    assert heard == [(5,) if fails else 7]


@pytest.mark.parametrize(("leaves", "pauses"), [(1, 3), (500, 0)])
def test_indexing_pauses_only_after_expensive_leaves(leaves, pauses, monkeypatch):
    slept, pacer = [], store_io.IndexPacer()
    monkeypatch.setattr(store_io, "thread_time", iter([0, 0.01, 0.02, 0.03]).__next__)
    monkeypatch.setattr(store_io, "sleep", slept.append)
    trio.run(trio.to_thread.run_sync, lambda: [pacer.pace(leaves) for _ in range(4)])
    assert len(slept) == pauses
