"""An unverified, expired or replaced network key never speaks as a member (Y13, RC2)."""

import time
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from glasslog.consensus.messages import ApprovedChange, Status
from glasslog.consensus.wire import encode_message
from glasslog.reconfiguration.approvals import ChangeTerms
from glasslog_host.keys.key_files import Purpose
from glasslog_host.node_address import split_address
from glasslog_node.network.libp2p import Libp2pTransport
from glasslog_node.network.transport import Endpoint, MessageReceived, PeerAddress, PeerConnected, PeerLost
from glasslog_node.operations.telemetry import Metrics
from glasslog_node.startup import assemble, make_transport, read_seed
from glasslog_store.store import Store
from glasslog_trials.testnet import new_testnet
from node.network_rig import GENESIS, QUICK, Town, next_event, public_key_of, run, running, seed_of, until
from support.older_rules import with_rules

pytestmark = pytest.mark.processes
ANY_PORT = Endpoint("127.0.0.1", 0)


class Scene:
    """A validator with stored reconfigurations, and transports that use the keys in them."""

    def __init__(self, folder):
        self.net = with_rules(new_testnet(folder, validators=4, labs=0, time_ms=1_000), 1)  # so it stays in epoch 1
        self.node, self.other = self.net.validators[:2]
        self.present = self.net.genesis.membership

    def make_change(self, ends, name, key, expires=1 << 50):
        """Return a reconfiguration without approvals, which gives a name this network key."""
        member = replace(self.present.member(self.other.name), name=name, network_key=public_key_of(key))
        members = tuple(member if each.name == self.other.name else each for each in self.present.members)
        following = replace(self.present, epoch=ends + 1, members=members)
        hashes = self.present.membership_hash, following.membership_hash
        return ApprovedChange(ChangeTerms(self.net.genesis.hash, ends, *hashes, 3, expires), (), following.leaves())

    @asynccontextmanager
    async def start(self, *changes):
        config, genesis = self.node.config, self.net.genesis
        with Store.open(config.data, create=True, genesis=genesis.leaves) as store:
            transport = make_transport(config, self.present.member(config.name), genesis)
            runtime = assemble(config, genesis, store, transport, Metrics())
            runtime.approved_changes = changes
            async with running(runtime):
                yield runtime

    def make_peer(self, name, seed, *, dials=True):
        own, target = (Endpoint(*split_address(node.config.network.listen)) for node in (self.other, self.node))
        key = self.present.member(self.node.name).network_key
        peers = {self.node.name: PeerAddress(key, target if dials else None)}
        listen = ANY_PORT if dials else own
        return Libp2pTransport(name, seed, listen, peers, genesis_hash=self.net.genesis.hash, waits=QUICK)

    async def identify(self, runtime, peer, height):
        """Return the name under which the replica hears a peer."""
        await next_event(peer, PeerConnected)
        peer.send(
            [self.node.name], encode_message(status := Status(2, 1, 1, height, 1, 1, clock=time.time_ns() // 1_000_000))
        )
        heard = runtime.replica.peers.statuses
        await until(lambda: status in heard.values(), "the status arrives")
        return next(name for name in heard if heard[name] == status)


@pytest.fixture
def scene(tmp_path):
    return Scene(tmp_path / "net")


@pytest.fixture
def approved(monkeypatch):
    monkeypatch.setattr("glasslog_node.runtime.check_approved", lambda *_: None)


@pytest.mark.parametrize("ends", [1, 99], ids=["its epoch has come", "later epoch"])
@pytest.mark.parametrize("name", ["institute-de.example", "institute-df.example"], ids=["member", "newcomer"])
def test_key_from_an_unverified_file_cannot_connect(scene, ends, name):
    async def test():
        peer = scene.make_peer(name, seed_of("next"))
        async with scene.start(scene.make_change(ends, name, "next")), running(peer):
            await until(lambda: peer.links or peer.peers()[scene.node.name].last_error, "it has dialled")
            assert not peer.links

    run(test)


def test_node_that_is_epochs_behind_reaches_a_rotated_key_under_an_alias(scene):
    async def test():
        peer = scene.make_peer(scene.other.name, seed_of("next"), dials=False)
        async with running(peer), scene.start(scene.make_change(3, peer.name, "next")) as runtime:
            assert scene.present.member(await scene.identify(runtime, peer, 7)) is None
            while (await next_event(peer, MessageReceived)).data != b"\x82\x08\x01":  # a run request
                pass

    run(test)


@pytest.mark.usefixtures("approved")
@pytest.mark.parametrize("expires", [1, 1 << 50], ids=["expired", "pending"])
def test_approved_next_key_speaks_as_the_member_only_while_pending_and_never_keeps_it_out(scene, expires):
    async def test():
        name = scene.other.name
        seed = read_seed(scene.other.config, Purpose.NETWORK, scene.present.member(name).network_key)
        holder = scene.make_peer(name, seed_of("next"))
        async with scene.start(scene.make_change(1, name, "next", expires)) as runtime, running(holder):
            assert (await scene.identify(runtime, holder, 7) == name) == (expires > 1)
            async with running(member := scene.make_peer(name, seed)):
                assert await scene.identify(runtime, member, 8) == name

    run(test)


@pytest.mark.usefixtures("approved")
def test_key_of_an_abandoned_reconfiguration_does_not_keep_a_newcomer_out(scene):
    async def test():
        name = "institute-df.example"
        changes = scene.make_change(1, name, "abandoned", expires=1 << 49), scene.make_change(1, name, "next")
        async with scene.start(*changes) as runtime, running(old := scene.make_peer(name, seed_of("abandoned"))):
            await next_event(old, PeerConnected)
            async with running(new := scene.make_peer(name, seed_of("next"))):
                await until(lambda: new.links or new.peers()[scene.node.name].last_error, "it has dialled")
                assert new.links
                assert await scene.identify(runtime, new, 7) == name

    run(test)


@pytest.mark.usefixtures("approved")
def test_link_loses_the_members_name_when_its_reconfiguration_expires(scene, monkeypatch):
    monkeypatch.setattr("glasslog_node.runtime.EXPIRY_SECONDS", 0.05)

    async def test():
        holder = scene.make_peer(scene.other.name, seed_of("next"))
        async with scene.start(scene.make_change(1, holder.name, "next")) as runtime, running(holder):
            assert await scene.identify(runtime, holder, 7) == holder.name
            monkeypatch.setattr("glasslog.consensus.peer_state.Clocks.common", lambda *_: 1 << 50)
            await next_event(holder, PeerLost)
            assert await scene.identify(runtime, holder, 8) != holder.name

    run(test)


def test_replaced_key_is_served_under_an_alias_until_the_new_key_connects():
    async def test():
        town, old = Town("a", "b"), public_key_of("b before")
        members = town.members(unknown=("b",))
        members["b"] = replace(members["b"], other_keys=(old,), former_key=old)
        a = Libp2pTransport("a", seed_of("a"), members["a"].endpoint, members, genesis_hash=GENESIS, waits=QUICK)
        before = Libp2pTransport("b", seed_of("b before"), ANY_PORT, members, genesis_hash=GENESIS, waits=QUICK)
        async with running(a, before):
            alias = (await next_event(a, PeerConnected)).peer
            assert alias != "b"
            a.send([alias], b"the epoch has ended")
            await next_event(before, MessageReceived)
            async with running(town.transport("b")):
                await until(lambda: {*a.links} == {*a.peers()} == {"b"}, "only the new key is connected")

    run(test)
