"""A network key that a change replaced may be in other hands: it keeps nobody out, and is forgotten in time (Y13)."""

from __future__ import annotations

import threading
from dataclasses import replace
from pathlib import Path

import pytest

from glasslog.consensus.durable_state import Epoch
from glasslog.ledger.membership import Membership
from glasslog_host.errors import OperatingError
from glasslog_host.keys.key_files import Purpose, create_key, key_path
from glasslog_host.keys.membership_requests import signing_key
from glasslog_node.network.libp2p import Libp2pTransport
from glasslog_node.network.transport import Endpoint, MessageReceived, PeerConnected, PeerLost
from glasslog_node.startup import find_member, list_peer_keys, make_transport
from glasslog_trials.testnet import new_testnet
from node.network_rig import GENESIS, QUICK, Town, next_event, public_key_of, run, running, seed_of


@pytest.mark.processes
def test_link_by_the_present_key_takes_the_place_of_one_by_the_key_before() -> None:
    async def test() -> None:
        town = Town("a", "b")
        members = town.members(unknown=("b",))
        members["b"] = replace(members["b"], other_keys=(public_key_of("b before"),))

        def make(name: str, seed: str, port: int) -> Libp2pTransport:
            listen = Endpoint("127.0.0.1", port)
            return Libp2pTransport(name, seed_of(seed), listen, members, genesis_hash=GENESIS, waits=QUICK)

        a, before, present = make("a", "a", town.ports["a"]), make("b", "b before", 0), make("b", "b", 0)
        async with running(a, before):
            await next_event(a, PeerConnected, peer="b")
            async with running(present):
                await next_event(a, PeerLost, peer="b")
                await next_event(present, PeerConnected, peer="a")
                present.send(["a"], b"it is me")
                assert (await next_event(a, MessageReceived)).data == b"it is me"

    run(test)


@pytest.mark.processes
def test_retired_key_is_recorded_off_the_event_loop() -> None:
    async def test() -> None:
        town, old = Town("a", "b"), public_key_of("b before")
        members, recorded = town.members(unknown=("b",)), list[tuple[bytes, int]]()
        members["b"] = replace(members["b"], other_keys=(old,), former_key=old)

        def record(key: bytes) -> None:
            recorded.append((key, threading.get_ident()))

        def make(name: str, port: int) -> Libp2pTransport:
            listen = Endpoint("127.0.0.1", port)
            return Libp2pTransport(
                name, seed_of(name), listen, members, genesis_hash=GENESIS, waits=QUICK, keep_retired=record
            )

        a = make("a", town.ports["a"])
        async with running(a, make("b", 0)):
            await next_event(a, PeerConnected, peer="b")
        [(key, thread)] = recorded
        assert key == old
        assert thread != threading.get_ident()

    run(test)


def test_key_that_stayed_in_the_configuration_is_forgotten_like_any_other(tmp_path: Path) -> None:
    net = new_testnet(tmp_path / "net", validators=4, labs=0, time_ms=1_000)
    first, config = net.genesis.membership, net.validators[1].config
    member, new = first.members[0], public_key_of("renewed")
    assert member.network_key is not None
    config.network.keys[member.name] = member.network_key.hex()  # from the days when it was a newcomer
    renewed = (replace(member, network_key=new), *first.members[1:])
    epochs = [Epoch(first), *[Epoch(Membership(number, first.genesis_hash, renewed), 2) for number in (2, 3)]]
    assert list_peer_keys(config, epochs[:2])[member.name] == [new, member.network_key]
    assert list_peer_keys(config, epochs)[member.name] == [new]


def test_who_left_and_destroyed_its_keys_follows_again_with_new_ones(tmp_path: Path) -> None:
    net = new_testnet(tmp_path / "net", validators=5, labs=0, time_ms=1_000)
    first, config = net.genesis.membership, net.validators[0].config.model_copy(update={"newcomer": True})
    epochs = [Epoch(first), Epoch(Membership(2, first.genesis_hash, first.members[1:]), 2)]
    assert find_member(config, epochs).network_key == first.members[0].network_key
    key_path(config.keys, Purpose.NETWORK).unlink()
    new = signing_key(create_key(config.keys, Purpose.NETWORK, config.name)).public
    assert find_member(config, epochs).network_key == new


def test_a_node_that_missed_a_join_starts_with_the_newcomers_address(tmp_path):
    net = new_testnet(tmp_path / "net", validators=4, labs=0, time_ms=1_000)
    first, config = net.genesis.membership, net.validators[0].config
    member = first.member(config.name)
    config.network.peers["newcomer.example"] = "127.0.0.1:9"
    backup = [Epoch(first), Epoch(Membership(2, first.genesis_hash, first.members), 2)]
    assert "newcomer.example" not in make_transport(config, member, net.genesis, backup).peers()

    with pytest.raises(OperatingError, match="CONFIG-20"):  # a typing error in a new node's configuration
        make_transport(config, member, net.genesis)
    alone = [Epoch(first), Epoch(Membership(2, first.genesis_hash, (replace(member, waives=True),)), 2)]
    with pytest.raises(OperatingError, match="CONFIG-20"):  # the only validator would fork the log
        make_transport(config, member, net.genesis, alone)
