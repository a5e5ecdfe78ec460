"""Members of older software, and two processes that use one member's keys, over real connections."""

from __future__ import annotations

import os
import signal
import time
from dataclasses import replace

import pytest

from glasslog_host.install_command_hints import read_version
from glasslog_node.network.libp2p import Libp2pTransport
from glasslog_node.network.transport import DuplicateReported, Endpoint, MessageReceived, PeerConnected, PeerLost
from node.network_rig import GENESIS, QUICK, Town, next_event, run, running, seed_of, until

pytestmark = pytest.mark.processes


def second_process(town: Town, name: str) -> Libp2pTransport:
    """Another process of a member, as far as anybody can tell: its keys, its own run, another port."""
    members = town.members()
    return Libp2pTransport(name, seed_of(name), Endpoint("127.0.0.1", 0), members, genesis_hash=GENESIS, waits=QUICK)


async def echo(transport: Libp2pTransport, peer: str) -> MessageReceived:
    transport.send([peer], b"echo")
    return await next_event(transport, MessageReceived, peer=peer)


@pytest.mark.parametrize("dials", ["old", "new"])
def test_members_that_know_only_link_1_link_in_it_whoever_dials(dials: str) -> None:
    async def test() -> None:
        town = Town("a", "old")
        a = town.transport("a", unknown=("old",) if dials == "old" else ())
        with town.child("old", unknown=("a",) if dials == "new" else (), newest_link=1) as old:
            async with running(a):
                await next_event(a, PeerConnected, peer="old")
                await old.wait_for(event="connected", peer="a")
                assert (await echo(a, "old")).link == 1
                assert a.links == {"old": 1}
                state = a.peers()["old"]
                assert (state.link, state.software, state.rules) == (1, None, (1, 1))
                assert state.last_error is None

    run(test)


def test_second_process_is_refused_and_told_while_the_first_one_answers() -> None:
    async def test() -> None:
        town = Town("a", "b")
        # Only b dials: of two simultaneous connections one is replaced, which is reported as a lost peer.
        a, second = town.transport("a", unknown=("b",)), second_process(town, "b")
        async with running(a):
            async with running(first := town.transport("b")):
                await next_event(a, PeerConnected, peer="b")
                await next_event(first, PeerConnected, peer="a")
                begun = time.time()
                async with running(second):
                    for _ in range(2):  # it is told again at each attempt
                        await next_event(second, DuplicateReported, peer="a")
                    told = second.peers()["a"]
                    assert (told.connected, second.links) == (False, {})
                    assert "TWIN-01 a has a link with another process" in (told.last_error or "")
                    state = a.peers()["b"]
                    assert (state.connected, state.last_error) == (True, None)
                    assert begun <= (state.twin_refused_at or 0) <= time.time()
                    assert (state.software, state.rules) == (f"glasslog {read_version()}", (1, 4))
                    first.send(["a"], b"still here")
                    assert (await next_event(a, MessageReceived)).data == b"still here"
            async with running(third := second_process(town, "b")):  # the first one is gone: nothing is in the way
                await next_event(third, PeerConnected, peer="a")
                assert third.peers()["a"].last_error is None

    run(test)


def test_second_process_takes_over_by_itself_once_the_first_one_ends() -> None:
    async def test() -> None:
        town = Town("a", "b")
        a, second = town.transport("a", unknown=("b",)), second_process(town, "b")
        async with running(a):
            with town.child("b") as first:
                await next_event(a, PeerConnected, peer="b")
                await first.wait_for(event="connected", peer="a")
                async with running(second):
                    await next_event(second, DuplicateReported, peer="a")
                    first.process.kill()
                    await next_event(second, PeerConnected, peer="a")
                    assert second.peers()["a"].last_error is None

    run(test)


def test_member_that_lost_its_power_comes_back_within_seconds() -> None:
    """A frozen process stands for it: its connection lasts, and nobody answers on it."""

    async def test() -> None:
        town = Town("a", "b")
        a = town.transport("a", waits=replace(QUICK, twin=1.0), unknown=("b",))
        with town.child("b") as before:
            async with running(a):
                await next_event(a, PeerConnected, peer="b")
                await before.wait_for(event="connected", peer="a")
                os.kill(before.process.pid, signal.SIGSTOP)
                async with running(again := second_process(town, "b")):
                    assert (await next_event(a, PeerLost, peer="b")).reason == "replaced by a newer connection"
                    await next_event(a, PeerConnected, peer="b")
                    await next_event(again, PeerConnected, peer="a")
                    assert a.peers()["b"].twin_refused_at is None

    run(test)


def test_second_process_of_older_software_does_not_displace_the_first() -> None:
    async def test() -> None:
        town = Town("a", "b")
        a, first = town.transport("a", unknown=("b",)), second_process(town, "b")
        async with running(a, first):
            await next_event(a, PeerConnected, peer="b")
            await next_event(first, PeerConnected, peer="a")
            with town.child("b", newest_link=1) as second:
                lost = await second.wait_for(event="lost", peer="a")
                # TCP says the latter where something of the second was still on its way.
                assert lost["reason"] in {"closed by the peer", "connection broken"}
                await until(lambda: a.peers()["b"].twin_refused_at is not None, "the refusal is noted")
                first.send(["a"], b"still here")
                assert (await next_event(a, MessageReceived)).data == b"still here"

    run(test)
