"""A peer is reached by name despite a slow resolver, or a stale address beside the right one (wire.md, W1)."""

import socket
from dataclasses import replace

import pytest
import trio

from node.network_rig import QUICK, Town, public_key_of, run, seed_of

STALE, CLOSED, RIGHT = "127.0.0.2", "127.0.0.3", "127.0.0.1"


class Resolver:
    def __init__(self, *addresses, seconds=0):
        self._addresses, self._seconds = addresses, seconds

    async def getaddrinfo(self, _host, port, *_options):
        await trio.sleep(self._seconds)
        if not self._addresses:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (each, port or 0)) for each in self._addresses]


def dial(resolver, **timeouts):
    """Dial a member by name, and return the error, or "connected". Another service listens at the stale address."""
    from glasslog_node.network.libp2p_host import MemberHost
    from glasslog_node.network.noise import RefusedError, peer_id_of
    from glasslog_node.network.transport import Endpoint

    town, outcomes = Town("a", "b"), []

    async def leave(_connection):
        outcomes.append("connected")

    async def test():
        trio.socket.set_custom_hostname_resolver(resolver)
        host = MemberHost(seed_of("a"), lambda _: True, replace(QUICK, **timeouts))
        async with trio.open_nursery() as nursery:
            await nursery.start(town.transport("b", unknown=("a",)).run)
            listeners = await trio.open_tcp_listeners(town.ports["b"], host=STALE)
            await nursery.start(trio.serve_listeners, trio.aclose_forcefully, listeners)
            try:
                await host.dial(Endpoint("b.example", town.ports["b"]), peer_id_of(public_key_of("b")), leave)
            except RefusedError as error:
                outcomes.append(str(error))
            nursery.cancel_scope.cancel()

    run(test)
    [outcome] = outcomes
    return outcome


def test_resolving_may_take_longer_than_connecting():
    assert dial(Resolver(RIGHT, seconds=3.1), dial=3) == "connected"


def test_each_address_is_tried_through_the_handshake():
    assert dial(Resolver(STALE, CLOSED, RIGHT)) == "connected"


def test_a_closed_port_does_not_hide_a_failed_handshake():
    assert "cannot reach" not in dial(Resolver(STALE, CLOSED))


@pytest.mark.parametrize("resolver", [Resolver(), Resolver(RIGHT, seconds=float("inf"))])
def test_a_failure_of_dns_is_reported_as_that(resolver):
    assert "its name cannot be resolved" in dial(resolver, resolve=0.1)
