"""The load generator against a node that cannot keep up."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
import trio
import trio.testing

from glasslog_trials.bench.load_generator import RECENT, Driver, Load, Traffic
from glasslog_trials.testnet import new_testnet
from support.waiting import PATIENCE


@pytest.mark.trio
async def test_connections_are_bounded_when_the_node_does_not_answer(tmp_path: Path) -> None:
    lab = new_testnet(tmp_path / "net", validators=4, labs=1, time_ms=1_000).labs[0]
    [listener] = await trio.open_tcp_listeners(0, host="127.0.0.1")
    http = lab.config.http.model_copy(update={"bind": f"127.0.0.1:{listener.socket.getsockname()[1]}"})
    driver = Driver(replace(lab, config=lab.config.model_copy(update={"http": http})), Load(256, 1e6, 0), Traffic())
    accepted = list[trio.SocketStream]()
    async with listener, trio.open_nursery() as nursery:
        nursery.start_soon(driver.run, nursery, 1e6)
        while len(accepted) <= RECENT:
            with trio.move_on_after(PATIENCE if len(accepted) < RECENT else 0.3) as waiting:
                accepted.append(await listener.accept())
            if waiting.cancelled_caught:
                break
        nursery.cancel_scope.cancel()
    for stream in accepted:
        await stream.aclose()
    assert len(accepted) == RECENT
