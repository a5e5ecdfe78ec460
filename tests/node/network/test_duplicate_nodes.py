"""Members without a common link protocol, and two processes that use one member's keys, over real connections."""

from __future__ import annotations

import os
import signal
import time
from dataclasses import replace

import pytest

from glasslog_host.version import read_version
from glasslog_node.network.libp2p import Libp2pTransport
from glasslog_node.network.transport import DuplicateReported, Endpoint, MessageReceived, PeerConnected, PeerLost
from node.network_rig import GENESIS, QUICK, Town, next_event, run, running, seed_of, until

pytestmark = [pytest.mark.journey, pytest.mark.processes]


def second_process(town: Town, name: str) -> Libp2pTransport:
    """Another process of a member, as far as anybody can tell: its keys, its own run, another port."""
    members = town.members()
    return Libp2pTransport(name, seed_of(name), Endpoint("127.0.0.1", 0), members, genesis_hash=GENESIS, waits=QUICK)


@pytest.mark.parametrize("dials", ["a", "b"])
def test_member_with_another_link_protocol_is_refused_with_a_reason(dials: str) -> None:
    async def test() -> None:
        town = Town("a", "b")
        a = town.transport("a", unknown=("b",) if dials == "b" else (), waits=replace(QUICK, hello=1.0))
        with town.child("b", unknown=("a",) if dials == "a" else (), link_protocol="/glasslog/link/2"):
            async with running(a):
                await until(lambda: "/glasslog/link/3" in (a.peers()["b"].last_error or ""), "a reason for b")
                assert not a.links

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
                    assert (told.connected, second.links) == (False, set())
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
