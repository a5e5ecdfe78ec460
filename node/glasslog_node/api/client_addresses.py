"""Find the address of an HTTP request's client, which a reverse proxy reports in ``X-Forwarded-For``."""

from __future__ import annotations

import re
from collections.abc import Sequence
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network

import structlog
from starlette.requests import Request

type Address = IPv4Address | IPv6Address

_WITH_PORT = re.compile(r"\[(?P<v6>[^]]+)\](?::\d+)?|(?P<v4>[\d.]+):\d+")  # as Azure's gateway writes addresses


def list_forwarded(request: Request) -> list[Address | None]:
    """Return the addresses in all ``X-Forwarded-For`` lines, the nearest hop last. None is an unreadable value."""
    lines = request.headers.getlist("x-forwarded-for")
    return [_read_address(value) for line in lines for value in line.split(",")]


def _read_address(text: str) -> Address | None:
    found = _WITH_PORT.fullmatch(text := text.strip())
    try:
        address = ip_address((text if found is None else found["v6"] or found["v4"]).partition("%")[0])
    except ValueError:
        return None
    return getattr(address, "ipv4_mapped", None) or address


class TrustedProxies:
    """The proxies whose ``X-Forwarded-For`` is believed: these networks, and whatever connects to a Unix socket."""

    def __init__(self, networks: Sequence[str]) -> None:
        self._networks = [ip_network(network, strict=False) for network in networks]
        self._has_warned = False

    def identify(self, request: Request) -> tuple[str, str]:
        """Return who connected, and the client: each an IPv4 address, or an IPv6 network of 64 bits.

        The client is the nearest hop that is not a trusted proxy. Earlier values are only that client's claims.
        """
        client = peer = _read_address(str(request.scope.get("peer", {}).get("peer")))
        forwarded = list_forwarded(request)
        if forwarded and peer is not None and not peer.is_global and not self._trusts(peer):
            self._warn(peer)
        while forwarded and self._trusts(client) and (hop := forwarded.pop()) is not None:
            client = hop
        return _name(peer), _name(client)

    def _trusts(self, address: Address | None) -> bool:
        return address is None or any(address in network for network in self._networks)

    def _warn(self, peer: Address) -> None:
        if not self._has_warned:
            self._has_warned = True
            structlog.get_logger("relay").warning(
                "X-Forwarded-For from a private address is ignored, so all clients behind it share one rate limit",
                address=str(peer),
                next="if this is your reverse proxy, add its address to http.trusted_proxies",
            )


def _name(address: Address | None) -> str:
    if isinstance(address, IPv6Address):
        return str(ip_network((address, 64), strict=False))
    return "unix" if address is None else str(address)
