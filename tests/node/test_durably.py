"""Waiting for a commit holds the node up only for a moment, and only while it has time to spare (S4)."""

from __future__ import annotations

import time
from concurrent.futures import Future

import pytest
import trio

from glasslog_node.durably import IN_PLACE_SECONDS, Leisure, durably


class Slow(Future[int]):
    """A commit that counts how often somebody stood still for it."""

    waits = 0

    def exception(self, timeout: float | None = None) -> BaseException | None:
        assert timeout == IN_PLACE_SECONDS
        self.waits += 1
        return super().exception(timeout)


@pytest.mark.parametrize("fails", [False, True])
def test_the_node_goes_on_beside_a_slow_commit_and_hears_how_it_ended(fails: bool) -> None:
    commit, heard = Slow(), list[object]()

    async def wait() -> None:
        try:
            generation = await durably(commit)
            heard.append(generation)
        except OSError as error:
            heard.append(error.args)

    async def main() -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(wait)
            await trio.sleep(0.02)
            assert (commit.waits, heard) == (1, [])
            await trio.to_thread.run_sync(lambda: commit.set_exception(OSError(5)) if fails else commit.set_result(7))

    trio.run(main)
    assert heard == [(5,) if fails else 7]


def test_who_does_little_but_wait_stops_waiting_in_place_until_there_is_time_again() -> None:
    """Else clients that submit side by side would each get a commit of their own, one after the other."""
    leisure, commit, calls = Leisure(), Slow(), 0
    while commit.waits == calls:
        assert calls < 2_000
        leisure.wait(commit)
        calls += 1
    assert commit.waits > 0
    before = commit.waits
    time.sleep(0.15)
    leisure.wait(commit)
    assert commit.waits == before + 1
