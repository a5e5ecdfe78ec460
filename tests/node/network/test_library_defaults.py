"""Defaults of trio, libp2p and the operating system that a node must not inherit (W1, W6)."""

import socket
import threading

import pytest
import trio

from glasslog_node.api.app import open_listener
from glasslog_node.network.libp2p import Libp2pTransport
from glasslog_node.network.transport import Endpoint, GossipReceived, PeerConnected, PeerLost
from node.network.test_transport import until_gossip_flows
from node.network_rig import GENESIS, QUICK, Town, next_event, run, running, seed_of
from support.ports import free_ports


def has_ipv6():
    try:
        socket.socket(socket.AF_INET6).close()
    except OSError:
        return False
    return True


@pytest.mark.skipif(not has_ipv6(), reason="this system has no IPv6")
def test_every_port_on_any_ipv6_address_accepts_ipv4():
    with open_listener(f"[::]:{free_ports(1)[0]}") as listener:
        listener.listen()
        socket.create_connection(("127.0.0.1", listener.getsockname()[1])).close()

    async def test():
        town = Town("a", "b")
        listen, members = Endpoint("::", town.ports["b"]), town.members(unknown=("a",))
        b = Libp2pTransport("b", seed_of("b"), listen, members, genesis_hash=GENESIS, waits=QUICK)
        async with running(b, town.transport("a")):
            assert (await next_event(b, PeerConnected)).peer == "a"

    run(test)


def test_announcements_arrive_after_a_restart_whatever_the_clock_shows(monkeypatch):
    class StoppedClock:
        time = staticmethod(lambda: 1e9)

    monkeypatch.setattr("libp2p.pubsub.pubsub.time", StoppedClock)

    async def test():
        town = Town("a", "b")
        async with running(b := town.transport("b", unknown=("a",))):
            async with running(a := town.transport("a")):
                await until_gossip_flows(a, b)
                for number in range(8):
                    a.gossip(b"before %d" % number)
                    while (await next_event(b, GossipReceived)).data != b"before %d" % number:
                        pass
            await next_event(b, PeerLost)
            async with running(a := town.transport("a")), trio.open_nursery() as nursery:

                async def announce():
                    for number in range(1_000):
                        a.gossip(b"after %d" % number)
                        await trio.sleep(0.5)

                await next_event(a, PeerConnected)
                nursery.start_soon(announce)
                while not (first := (await next_event(b, GossipReceived)).data).startswith(b"after"):
                    pass
                assert int(first.split()[1]) < 8  # those from before the mesh formed may be lost
                nursery.cancel_scope.cancel()

    run(test)


def test_a_stopped_transport_leaves_no_thread_of_the_library():
    def list_cleaners():
        return {thread for thread in threading.enumerate() if "_background_cleanup" in thread.name}

    async def test():
        town, before = Town("a", "b"), list_cleaners()
        async with running(a := town.transport("a"), b := town.transport("b", unknown=("a",))):
            await until_gossip_flows(a, b)
            assert len(list_cleaners() - before) == 2
        assert list_cleaners() <= before

    run(test)


def test_a_message_is_validated_although_one_with_its_number_passed():
    from libp2p.exceptions import ValidationError
    from libp2p.pubsub.pb import rpc_pb2

    from glasslog_node.network.gossip import SafeGossipSub, SafePubsub
    from glasslog_node.network.libp2p_host import MemberHost

    async def test():
        host = MemberHost(seed_of("a"), lambda _: True, QUICK)
        pubsub = SafePubsub(host, SafeGossipSub(), "topic")
        pubsub.seen_messages.stop()
        pubsub.set_topic_validator("topic", lambda _, message: message.data == b"valid", False)
        header = {"from_id": b"origin", "seqno": bytes(8), "topicIDs": ["topic"]}
        await pubsub.validate_msg(host.peer_id, rpc_pb2.Message(data=b"valid", **header))
        with pytest.raises(ValidationError):
            await pubsub.validate_msg(host.peer_id, rpc_pb2.Message(data=b"other", **header))

    run(test)
