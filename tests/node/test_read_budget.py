"""However many clients read, the event loop's other tasks wait for one read at most, and get half of its time."""

import pytest
import trio
import trio.testing

from glasslog_node import store_io

READ_SECONDS, CLIENTS, READS_EACH = 0.01, 16, 5


@pytest.mark.parametrize("is_limited", [False, True])
def test_reads_take_turns_with_other_tasks(is_limited, monkeypatch):
    clock, gaps = trio.testing.MockClock(autojump_threshold=0), []
    monkeypatch.setattr(store_io, "perf_counter", trio.current_time)

    async def client():
        for _ in range(READS_EACH):
            await store_io.read_without_blocking(lambda: clock.jump(READ_SECONDS), is_archived=False)
            await trio.lowlevel.checkpoint()

    async def vote():
        while True:
            before = trio.current_time()
            await trio.sleep(READ_SECONDS / 10)
            gaps.append(trio.current_time() - before)

    async def main():
        if is_limited:
            store_io.limit_client_reads()
        async with trio.open_nursery() as voting:
            voting.start_soon(vote)
            await trio.sleep(READ_SECONDS)
            async with trio.open_nursery() as reading:
                for _ in range(CLIENTS):
                    reading.start_soon(client)
            voting.cancel_scope.cancel()
        return trio.current_time()

    seconds = trio.run(main, clock=clock)
    assert (max(gaps) < 2 * READ_SECONDS) == is_limited
    assert seconds == pytest.approx((2 if is_limited else 1) * CLIENTS * READS_EACH * READ_SECONDS, rel=0.05)
