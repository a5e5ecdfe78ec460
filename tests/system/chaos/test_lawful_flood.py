"""A validator logs all that its quota allows and then stops, while another one has a link of 10 Mbit/s.

The quorum then needs the slow validator, so the log pauses until that one has caught up. The byte budget bounds how
far behind it can be (L18). This test compares times, because the promise is one: the link is the bottleneck, and not
the processor.
"""

from __future__ import annotations

import secrets
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import trio

from glasslog.encoding.statement import STATEMENT_TYPE, encode_statement
from glasslog_host.keys.key_files import read_token
from glasslog_store.store import Store
from glasslog_trials.testnet import load_testnet
from glasslog_trials.testnet_runner import open_client
from support.paths import ROOT
from support.waiting import PATIENCE
from system.chaos.hosts import Hosts, open_hosts
from system.chaos.rig import Node, found, kill, report, run, settle, statement_of, status_of, until, until_declared
from system.chaos.test_chaos_namespaces import check_hosts
from system.chaos.world import HostFleet, settle_in

SWITCH = "10.78.0"
LINK_BITS_PER_SECOND = 10_000_000
QUOTA_BYTES = 1 << 20  # a validator's default
BURST_BYTES = 32 * QUOTA_BYTES
BURST_SECONDS = 8 * BURST_BYTES / LINK_BITS_PER_SECOND
PERIOD_SECONDS = 30
DATING_GAIN_SECONDS = 35
STATEMENT_BYTES = 58_000
STATEMENTS_PER_REQUEST = 17  # nearly a full block
WAITING_BYTES = 8 * QUOTA_BYTES  # the flood's client stays this far ahead of the log


class LoggedBytes:
    """Counts the bytes of an author's blocks in a running node's log."""

    def __init__(self, node: Node, author: str) -> None:
        self._node = node
        self._author = author
        self._size = 0
        self._total = 0

    def read(self) -> int:
        with Store.open(self._node.config.data, readonly=True) as store:
            size = store.size
            for span in store.spans(self._size, size):
                if span.ref is not None and span.ref.author == self._author:
                    self._total += len(span.bundle)
        self._size = size
        return self._total


def measure_store(node: Node) -> int:
    """Return the bytes that a node's store occupies on disk."""
    return sum(path.stat().st_blocks * 512 for path in node.config.data.rglob("*") if path.is_file())


def make_bulk() -> bytes:
    return encode_statement(
        {
            "_type": STATEMENT_TYPE,
            "subject": [{"name": "bulk", "digest": {"sha256": secrets.token_bytes(32)}}],
            "predicateType": "urn:glasslog:chaos",
            "predicate": {"noise": secrets.token_hex(STATEMENT_BYTES // 2)},
        }
    )


async def submit(node: Node, body: bytes) -> bool:
    """Return whether a node accepts these statements now."""
    headers = {"authorization": f"Bearer {read_token(node.config.token_path)}", "content-type": "application/cbor"}
    async with open_client(node.config, timeout=PATIENCE) as client:
        response = await client.post("/v1/submissions", content=body, headers=headers)
    assert response.status_code in {202, 429, 503}, response.text
    return response.status_code == 202


async def flood(flooder: Node, logged: LoggedBytes, seconds: int) -> None:
    """Keep the flooder's queue full until it has logged its burst, and for at least this long."""
    began = trio.current_time()
    grew_at = began
    total = 0
    sent = 0
    while True:
        now = trio.current_time()
        if logged.read() > total:
            total = logged.read()
            grew_at = now
        has_burst_ended = total >= BURST_BYTES or (total >= BURST_BYTES * 3 // 4 and now > grew_at + 1)
        if has_burst_ended and now >= began + seconds:
            return
        body = b"".join(make_bulk() for _ in range(STATEMENTS_PER_REQUEST)) if sent < total + WAITING_BYTES else b""
        if body and await submit(flooder, body):
            sent += len(body)
        else:
            await trio.sleep(0.2)


async def measure_pause(fleet: HostFleet, lab: Node) -> float:
    """Return the seconds from a lab's submission until its node has a published checkpoint with it."""
    logged = LoggedBytes(lab, lab.name)
    before = logged.read()
    began = trio.current_time()
    assert await submit(lab, statement_of(secrets.token_bytes(32)))

    async def is_published() -> bool:
        if logged.read() == before:
            return False
        status = await status_of(fleet, lab)
        return bool(status["published"] == status["size"])

    await until("the lab's entry is published", is_published)
    return trio.current_time() - began


@asynccontextmanager
async def open_network(folder: Path) -> AsyncIterator[tuple[HostFleet, Hosts]]:
    """Run four validators and a lab, each on its own host. The first validator has the slow link."""
    testnet = found(folder)
    host_of = {node.name: index for index, node in enumerate(testnet.nodes)}
    with tempfile.TemporaryDirectory(prefix="glc-") as sockets, open_hosts(len(host_of)) as hosts:
        hosts.join(SWITCH)
        hosts.limit(host_of[testnet.validators[0].name], LINK_BITS_PER_SECOND)
        for node in testnet.nodes:
            settle_in(node, host_of[node.name], host_of, Path(sockets), SWITCH)
        fleet = HostFleet(load_testnet(folder), hosts, host_of, ROOT)
        try:
            for node in fleet.testnet.nodes:
                await fleet.start(node)
            await fleet.wait_until_connected(PATIENCE)
            await until_declared(fleet.testnet)
            await settle(fleet)
            yield fleet, hosts
        finally:
            await fleet.stop()


@pytest.mark.processes
@pytest.mark.parametrize("seconds", [0, pytest.param(300, marks=pytest.mark.soak)])
def test_pause_after_a_flood_is_no_longer_than_a_burst_on_the_slow_link(tmp_path: Path, seconds: int) -> None:
    check_hosts()

    async def test() -> None:
        async with open_network(tmp_path / "net") as (fleet, hosts):
            slow, fast, _, flooder = fleet.testnet.validators
            assert fleet.testnet.genesis.member(flooder.name).quota_bytes == QUOTA_BYTES
            slow_host = fleet.testnet.nodes.index(slow)
            logged = LoggedBytes(fast, flooder.name)
            stored_before = {node.name: measure_store(node) for node in (slow, fast)}
            began = trio.current_time()

            await flood(flooder, logged, seconds)
            await kill(fleet, flooder)
            flooded = trio.current_time() - began
            behind = (await status_of(fleet, fast))["height"] - (await status_of(fleet, slow))["height"]
            received = hosts.count_received(slow_host)
            pause = await measure_pause(fleet, fleet.testnet.labs[0])

            elapsed = trio.current_time() - began
            allowed = BURST_BYTES + int(QUOTA_BYTES * (elapsed + DATING_GAIN_SECONDS) / PERIOD_SECONDS)
            grown = max(measure_store(node) - stored_before[node.name] for node in (slow, fast))
            report(f"a flood of {flooded:.0f} s logged {logged.read()} bytes, and a store grew by {grown}")
            report(f"the budget allows {allowed} bytes")
            report(f"the slow link carried {received} bytes in the flood, and {hosts.count_received(slow_host)} in all")
            report(f"{behind} heights behind, a pause of {pause:.1f} s; a burst takes {BURST_SECONDS:.1f} s")
            assert behind > 0 or seconds > 0, "the slow validator kept up with the burst, so nothing was tested"
            assert pause <= BURST_SECONDS
            assert logged.read() <= allowed
            assert grown <= allowed

    run(test)
