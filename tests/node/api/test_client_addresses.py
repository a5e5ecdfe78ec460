"""Which client a request is counted for, behind the reverse proxies that people use."""

import pytest
import trio
import trio.testing
from starlette.requests import Request

from glasslog_host.errors import RequestError
from glasslog_node.api import relay_routes
from glasslog_node.api.client_addresses import TrustedProxies


def make_request(peer, *lines):
    headers = [(b"x-forwarded-for", line.encode()) for line in lines]
    return Request({"type": "http", "method": "GET", "peer": {"peer": peer}, "headers": headers})


@pytest.mark.parametrize(
    ("peer", "lines", "client"),
    [
        ("10.0.0.2", ["9.9.9.9, 8.8.8.8"], "8.8.8.8"),
        ("10.0.0.2", ["9.9.9.9", "8.8.8.8"], "8.8.8.8"),  # HAProxy adds a line
        ("10.0.0.2", ["8.8.8.8:54321"], "8.8.8.8"),  # Azure's gateway adds the port
        ("10.0.0.2", ["[2600::1]:54321"], "2600::/64"),
        ("::ffff:10.0.0.2", ["8.8.8.8"], "8.8.8.8"),
        ("100.96.1.5", ["9.9.9.9, 8.8.8.8, 10.0.0.3"], "8.8.8.8"),  # an ingress behind a load balancer
        ("10.0.0.2", ["8.8.8.8, 192.168.1.7"], "192.168.1.7"),  # a client in the company's network
        ("10.0.0.2", ["8.8.8.8, unknown"], "10.0.0.2"),
        ("10.0.0.2", [], "10.0.0.2"),
        ("192.168.1.7", ["8.8.8.8"], "192.168.1.7"),
        ("unix", ["8.8.8.8"], "8.8.8.8"),
    ],
)
def test_the_client_is_the_nearest_hop_that_is_not_a_trusted_proxy(peer, lines, client):
    assert TrustedProxies(["10.0.0.0/24", "100.64.0.0/10"]).identify(make_request(peer, *lines))[1] == client


def test_a_process_that_poses_as_a_proxy_cannot_hold_every_slot():
    refused = []

    async def never_answer(_request):
        await trio.sleep_forever()

    async def main():
        guarded = relay_routes.ClientLimits().guard(never_answer)

        async def hold(peer, *lines):
            try:
                await guarded(make_request(peer, *lines))
            except RequestError:
                refused.append(peer)

        async with trio.open_nursery() as nursery:
            for number in range(relay_routes.REQUESTS_AT_ONCE):
                nursery.start_soon(hold, "127.0.0.1", f"10.1.0.{number // 8}")
            await trio.testing.wait_all_tasks_blocked()
            nursery.start_soon(hold, "8.8.8.8")
            await trio.testing.wait_all_tasks_blocked()
            nursery.cancel_scope.cancel()

    trio.run(main)
    assert set(refused) == {"127.0.0.1"}
