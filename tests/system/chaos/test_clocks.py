"""No clock moves a date: real nodes with clocks that are wrong by a month and an hour.

specs/protocol/times.md: O1 to O5 and O7.
"""

from __future__ import annotations

import json
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from secrets import token_hex

import pytest

from glasslog.ledger.timestamps import DATE_WITHIN_SECONDS, format_timestamp
from glasslog_store.store import Store
from glasslog_trials import testnet as testnets
from glasslog_trials.testnet_runner import Fleet
from support.paths import ROOT
from support.waiting import PATIENCE
from system.chaos.rig import Node, found, glasslog, report, run, until, until_declared
from system.chaos.world import CLOCK_FILE, MixedFleet, copy_sources, faketime, set_clock

DAY, HOUR = 86_400, 3_600
BOUND_SECONDS = 13.0  # O3, for these views' first timers: 10 s, the timer, and what honest clocks differ by here


@pytest.mark.processes
def test_a_clock_that_is_wrong_moves_no_date_and_is_named(tmp_path: Path) -> None:
    if faketime() is None:
        pytest.skip("libfaketime is not installed")

    async def test() -> None:
        testnet = found(tmp_path / "net")
        slow, fast = testnet.validators[:2]
        for node, seconds in ((slow, -30 * DAY), (fast, 0)):
            (node.folder / CLOCK_FILE).write_text(f"{seconds:+d}")
        async with running(MixedFleet(testnet, copy_sources(ROOT, tmp_path / "sources"))):
            await until_declared(testnet)
            await check_named(slow, "2592000 s behind")
            await check_dates(testnet, slow, tmp_path)
            set_clock(slow, 0)
            set_clock(fast, HOUR)
            await check_named(fast, "3600 s ahead of")
            await check_dates(testnet, fast, tmp_path)

    run(test)


@asynccontextmanager
async def running(fleet: Fleet) -> AsyncIterator[Fleet]:
    """The fleet's nodes, connected, while the block lasts; none of them may end by itself."""
    try:
        for node in fleet.testnet.nodes:
            await fleet.start(node)
        await fleet.wait_until_connected(PATIENCE)
        yield fleet
        assert fleet.ended() == {}
    finally:
        await fleet.stop()


async def submit(testnet: testnets.Testnet, folder: Path, what: str) -> int:
    """Submit a new statement and return its log index. A repeated one would get the first one's index and date."""
    statement = folder / "statement.json"
    statement.write_text(
        json.dumps(
            {
                "_type": "https://in-toto.io/Statement/v1",
                "subject": [{"name": what, "digest": {"sha256": token_hex(32)}}],
                "predicateType": "https://example.org/test",
                "predicate": {},
            }
        )
    )
    sent = await glasslog("log", "submit", statement, "--wait", "--json", "--node", testnet.labs[0].config_path)
    assert sent.status == 0, sent.err
    return int(json.loads(sent.out)["runs"][0]["index"])


async def date_of(testnet: testnets.Testnet, index: int, folder: Path) -> tuple[str, str]:
    """Return the date of an entry and what it rests on, as `verify` says of its bundle."""
    bundle = folder / f"{index}.bundle"
    proved = await glasslog("log", "prove", index, "-o", bundle, "--node", testnet.labs[0].config_path)
    assert proved.status == 0, proved.err
    verified = await glasslog("verify", bundle, "--policy", testnet.folder / "policy", "--json")
    assert verified.status == 0, verified.err
    value = json.loads(verified.out)
    return value["date"], value["date_basis"]


async def check_named(node: Node, how: str) -> None:
    async def is_named() -> bool:
        told = await glasslog("node", "status", "--why", "--node", node.config_path)
        return "CLOCK-01" in told.out and how in told.out

    await until(f"status of {node.name} names its clock", is_named)


async def check_dates(testnet: testnets.Testnet, wrong: Node, folder: Path) -> None:
    """Enter statements until the one whose clock is wrong has led twice; each date is right within the bound."""
    led, most, index, at = 0, 0.0, 0, 0.0
    while led < 2:
        begun = time.time()
        index = await submit(testnet, folder, wrong.name)
        ended = time.time()
        with Store.open(testnet.labs[0].config.data, readonly=True) as store:
            height = store.finalized_height(store.height_of_index(index) or 0)
        assert height is not None
        at = height.proposal.time / 1000
        most = max(most, begun - at, at - ended)
        assert begun - BOUND_SECONDS <= at <= ended + BOUND_SECONDS, f"dated {at}, entered {begun} to {ended}"
        led += testnet.validators[height.proposal.view % len(testnet.validators)] is wrong
    assert await date_of(testnet, index, folder) == (
        format_timestamp(int(at * 1000)),
        f"within {DATE_WITHIN_SECONDS} s",
    )
    report(f"the farthest date lies {most:.1f} s outside the time of its submission")
