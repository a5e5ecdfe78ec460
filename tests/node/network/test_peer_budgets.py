"""One peer's links, gossip and requests take a bounded share of a node's time, memory and log (W3, W5 to W7)."""

import os
import time
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest
import structlog.testing
import trio
import trio.testing

from glasslog.consensus.effects import Serve
from glasslog.consensus.messages import Announcement, BlockBody, BlockRequest, Status
from glasslog.consensus.wire import encode_message
from glasslog_node.network.frames import frame_header, join_payloads
from glasslog_node.network.sync_server import SyncServer
from glasslog_node.network.transport import Endpoint, GossipReceived, Lane, MessageReceived, PeerConnected
from glasslog_node.network.yamux import HEADER, WINDOW_UPDATE
from glasslog_trials.testnet import new_testnet
from node import test_runtime
from node.memory_transport import MemoryHub
from node.network.test_hostile_peers import announcement, joined, rpc
from node.network_rig import QUICK, Town, next_event, public_key_of, run, running, seed_of, until

STATUS = Status(1, 1, 0, 7, 9, 0, clock=0)
BODY = BlockBody(bytes(300), bytes(1 << 20))
LAB = "lab-1.example"


def run_as_member(act, times=1):
    """Connect to a transport in this process, call `act` on each link, and return the seconds that it all took."""
    from glasslog_node.network.libp2p_host import MemberHost
    from glasslog_node.network.noise import peer_id_of

    async def test():
        town = Town("honest", "mallory", "victim")
        node = town.transport("victim", unknown=("honest", "mallory"))
        host = MemberHost(seed_of("mallory"), lambda _: True, QUICK)

        async def serve(connection):
            await act(node, connection, await joined(connection))
            finished.append(connection)

        async with running(node):
            for _ in range(times):
                await host.dial(Endpoint("127.0.0.1", town.ports["victim"]), peer_id_of(public_key_of("victim")), serve)

    started, finished = time.monotonic(), []
    run(test)
    assert len(finished) == times
    return time.monotonic() - started


@pytest.mark.processes
@pytest.mark.parametrize("layer", ["link", "yamux", "noise"])
def test_tiny_frames_are_read_at_a_limited_rate(layer):
    async def act(node, connection, stream):
        wire = connection.yamux._wire
        for _ in range(30):
            if layer == "link":
                await stream.send_all((frame_header(1, Lane.BULK, last=False) + b"x") * 5_000)
            elif layer == "yamux":
                await connection.yamux._write(HEADER.pack(0, WINDOW_UPDATE, 0, stream.stream_id, 0) * 5_000)
            else:
                async with connection.yamux._writing:
                    await wire._stream.send_all(b"".join(b"\0\x10" + wire._encrypt(None, b"") for _ in range(5_000)))
        await stream.send_all(frame_header(1, Lane.CONTROL, last=True) + b"x")
        await next_event(node, MessageReceived)

    assert run_as_member(act) > 4


@pytest.mark.processes
def test_peer_that_keeps_reconnecting_gets_one_link_a_second():
    async def act(node, *_):
        while not isinstance(await node.events.receive(), PeerConnected):
            pass

    assert run_as_member(act, times=20) > 3


def send_gossip(monkeypatch, *rpcs):
    """Return the receiver's pubsub, the payloads that it delivered, and the RPCs that it answered with."""
    from glasslog_node.network.gossip import SafeGossipSub

    seen = SimpleNamespace(payloads=[], sent=[])
    monkeypatch.setattr(SafeGossipSub, "send_rpc", lambda _, __, sent, **___: seen.sent.append(sent))

    async def act(node, connection, _):
        stream, _ = await connection.negotiate(["/meshsub/1.1.0"])
        await stream.send_all(b"".join(rpcs) + rpc(publish=[announcement("honest")]))
        while (event := await next_event(node, GossipReceived)).origin != "honest":
            seen.payloads.append(event.data)
        seen.pubsub = node._host._multiselect.handlers["/meshsub/1.1.0"].__self__

    seen.seconds = run_as_member(act)
    return seen


@pytest.mark.processes
class TestGossip:
    def test_origin_is_held_to_its_budget(self, monkeypatch):
        messages = [announcement("mallory", data=join_payloads([b"x"] * 800)) for _ in range(20)]
        seen = send_gossip(monkeypatch, rpc(publish=messages))
        assert 0 < len(seen.payloads) <= 8 * (256 + 32 * seen.seconds)

    def test_forwarder_pays_for_each_message_of_an_rpc(self, monkeypatch):
        forged = announcement("honest", signer="mallory")
        assert send_gossip(monkeypatch, rpc(publish=[forged] * 2_500)).seconds > 3

    def test_long_sequence_number_is_not_remembered(self, monkeypatch):
        with monkeypatch.context() as patch:
            patch.setattr(os, "urandom", lambda _: bytes(100_000))
            message = announcement("mallory")
        seen = send_gossip(monkeypatch, rpc(publish=[message]))
        assert not seen.pubsub._is_msg_seen(message)

    def test_control_messages_about_other_topics_leave_nothing(self, monkeypatch):
        topics = [{"topicID": f"other {number}"} for number in range(50)]
        seen = send_gossip(monkeypatch, rpc(control={"prune": topics, "graft": topics}))
        assert not seen.pubsub.router.back_off

    def test_message_that_is_requested_many_times_is_sent_once(self, monkeypatch):
        from libp2p.pubsub.pubsub import get_peer_and_seqno_msg_id

        message = announcement("mallory")
        wanted = {"messageIDs": [get_peer_and_seqno_msg_id(message)] * 100}
        seen = send_gossip(monkeypatch, rpc(publish=[message]), rpc(control={"iwant": [wanted] * 3}))
        assert sum(each == message for sent in seen.sent for each in sent.publish) == 1

    def test_queue_of_a_peer_that_does_not_read_is_bounded_in_bytes(self):
        from libp2p.pubsub import pubsub
        from libp2p.pubsub.pb import rpc_pb2

        from glasslog_node.network.gossip import patch_library

        patch_library()
        queue, large = pubsub.RpcQueue(), rpc_pb2.RPC(publish=[{"data": bytes(1_000_000)}])
        assert sum(queue.push(large) for _ in range(100)) == 4
        trio.run(queue.pop)
        assert queue.push(large)


def count_served(links, seconds):
    """Return how many blocks of 1 MiB are read in this simulated time for a peer that requests 4,096."""
    read = []

    def blocks(*_):
        for _ in range(64):
            read.append(None)
            yield BODY

    async def test():
        transport = SimpleNamespace(links=links, queue=lambda *_: None, flush=bool, peers=dict)
        async with running(server := SyncServer(SimpleNamespace(archived=None, blocks=blocks), transport)):
            for _ in range(64):
                server.put(Serve("peer", BlockRequest(LAB, 1, 64, bytes(32))))
            await trio.sleep(seconds)

    trio.run(test, clock=trio.testing.MockClock(autojump_threshold=0))
    return len(read)


def test_nothing_is_read_for_a_peer_that_has_disconnected():
    assert count_served({}, 1) == 0


def test_serving_one_peer_takes_a_limited_share_of_the_time():
    assert 64 < count_served({"peer": 2}, 1) < 1_500


@asynccontextmanager
async def validator_and_lab(folder):
    net, hub = new_testnet(folder / "net", validators=4, labs=1, time_ms=1_000), MemoryHub()
    name = net.validators[0].name
    async with test_runtime.running(net, [name], hub) as nodes, running(lab := hub.transport(LAB)):
        await next_event(lab, PeerConnected)
        yield nodes[name], lab


def count(counter):
    return sum(sample.value for sample in counter.collect()[0].samples if sample.name.endswith("_total"))


@pytest.mark.trio
async def test_repeated_violation_is_counted_but_logged_once(tmp_path):
    with structlog.testing.capture_logs() as lines:
        async with validator_and_lab(tmp_path) as (node, lab):
            for _ in range(50):
                lab.send([node.name], b"\x81\x18\x63")
            await until(lambda: count(node.metrics.misbehaved) == 50, "all are counted")
    assert sum(line["event"] == "peer violated the protocol" for line in lines) == 1


@pytest.mark.trio
async def test_arrays_disguised_as_a_block_are_not_decoded_at_the_price_of_a_block(tmp_path):
    data = b"\x83\x05\x99\x01\x00" + b"\x80" * 256 + b"\x5a\x00\x10\x00\x00" + bytes(1 << 20)
    async with validator_and_lab(tmp_path) as (node, lab):
        for _ in range(40):
            lab.send([node.name], data)
        await until(lambda: count(node.metrics.misbehaved) + count(node.metrics.dropped) == 40, "all have arrived")
        assert count(node.metrics.misbehaved) < 20


@pytest.mark.trio
async def test_gossip_carries_only_announcements(tmp_path):
    async with validator_and_lab(tmp_path) as (node, lab):
        lab.gossip(encode_message(STATUS))
        await until(lambda: node.replica.peers.statuses or count(node.metrics.misbehaved), "it has arrived")
        assert not node.replica.peers.statuses


@pytest.mark.trio
async def test_replayed_gossip_does_not_use_up_the_link_of_its_signer(tmp_path):
    async with validator_and_lab(tmp_path) as (node, lab):
        for _ in range(100):
            lab.gossip(encode_message(Announcement((bytes(1_000),) * 64)))
        await until(lambda: count(node.metrics.misbehaved) + count(node.metrics.dropped) == 100, "all have arrived")
        dropped = count(node.metrics.dropped)
        for data in [encode_message(STATUS)] * 1_000 + [b"\xff"]:
            lab.send([node.name], data)
        await until(lambda: count(node.metrics.misbehaved) + count(node.metrics.dropped) > 100, "these have arrived")
        assert count(node.metrics.dropped) == dropped
