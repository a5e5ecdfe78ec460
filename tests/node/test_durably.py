"""A node commits in place only while it has time to spare, the disk is quick, and nobody is overtaken (S4)."""

from __future__ import annotations

import time
from collections.abc import Iterator
from concurrent.futures import Future
from pathlib import Path
from threading import Event, current_thread

import pytest
import trio

from glasslog_node.durably import SPAN_SECONDS, Leisure, durably
from glasslog_node.store import Store, create_mark, default_mark_path, writer
from node.store_world import World


@pytest.fixture
def store(tmp_path: Path) -> Iterator[Store]:
    world = World()
    create_mark(default_mark_path(tmp_path / "s"), world.genesis_hash)
    with Store.open(tmp_path / "s", create=True, genesis=world.genesis) as opened:
        yield opened


def is_in_place(store: Store, *, may_block: bool = True) -> bool:
    return store._submit(lambda _txn: current_thread(), may_block=may_block).result() is current_thread()


def test_only_who_may_block_commits_in_place_and_not_after_a_slow_commit(
    store: Store, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(writer, "QUICK_SECONDS", 60)
    before = store.generation
    assert [is_in_place(store), is_in_place(store, may_block=False), is_in_place(store)] == [True, False, True]
    monkeypatch.setattr(writer, "QUICK_SECONDS", 0)
    assert [is_in_place(store), is_in_place(store)] == [True, False]
    monkeypatch.setattr(writer, "QUICK_SECONDS", 60)
    assert [is_in_place(store), is_in_place(store)] == [False, True]
    assert store.generation == before + 7


def test_a_commit_in_place_overtakes_none_that_waits(store: Store) -> None:
    go, order = Event(), list[str]()
    store._submit(lambda _txn: go.wait(3))
    store._submit(lambda _txn: order.append("earlier"))
    later = store._submit(lambda _txn: order.append("later"), may_block=True)
    assert not later.done()
    go.set()
    later.result()
    assert order == ["earlier", "later"]


@pytest.mark.parametrize("fails", [False, True])
def test_the_node_goes_on_beside_a_commit_that_waits_and_hears_how_it_ended(fails: bool) -> None:
    commit, heard = Future[int](), list[object]()

    async def wait() -> None:
        try:
            generation = await durably(lambda _what, *, may_block: commit, ())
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


def test_who_does_little_but_wait_for_the_disk_stops_blocking_until_there_is_time_again() -> None:
    """Else clients that submit side by side would each get a commit of their own, one after the other."""
    leisure, blocked = Leisure(), list[bool]()

    def submit(seconds: float, *, may_block: bool) -> Future[None]:
        blocked.append(may_block)
        time.sleep(seconds * may_block)
        return Future()

    while all(blocked):
        assert len(blocked) < 200
        leisure.submit(submit, SPAN_SECONDS / 4)
    assert blocked[0]
    time.sleep(2 * SPAN_SECONDS)
    leisure.submit(submit, 0.0)
    assert blocked[-1]
