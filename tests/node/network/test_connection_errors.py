"""A failed connection is reported in words that an operator can act on."""

from __future__ import annotations

from dataclasses import replace

import trio

from glasslog_node.network.libp2p import Libp2pTransport
from glasslog_node.network.transport import Endpoint
from node.network_rig import GENESIS, QUICK, Town, run, running, seed_of
from support.waiting import PATIENCE


async def last_error(transport: Libp2pTransport, peer: str) -> str:
    with trio.fail_after(PATIENCE):
        while (error := transport.peers()[peer].last_error) is None or error.endswith("connection refused"):
            await trio.sleep(0.01)
    return error


def test_a_peer_that_never_answers_has_timed_out() -> None:
    async def test() -> None:
        town = Town("a", "b")
        [listener] = await trio.open_tcp_listeners(town.ports["b"], host="127.0.0.1")
        a = town.transport("a", waits=replace(QUICK, handshake=0.1))
        async with listener, running(a):
            assert await last_error(a, "b") == f"handshake with 127.0.0.1:{town.ports['b']} failed: timed out"

    run(test)


def test_both_sides_name_a_rotated_key_as_a_possible_cause() -> None:
    async def test() -> None:
        town = Town("a", "b")
        listen = Endpoint("127.0.0.1", town.ports["b"])
        a = town.transport("a")
        b = Libp2pTransport("b", seed_of("b rotated"), listen, town.members(), genesis_hash=GENESIS, waits=QUICK)
        async with running(a, b):
            assert "it may have rotated its keys" in await last_error(a, "b")
            assert "may not know this node's network key" in await last_error(b, "a")

    run(test)
