"""Resolve a peer's name and connect to its addresses, each step with its own deadline (wire.md, W1)."""

from __future__ import annotations

import os
import socket
from collections.abc import Sequence
from typing import cast

import trio

UNRESOLVED = "its name cannot be resolved"
DNS_ADVICE = "check this machine's name servers, and the host names in network.peers"
ADDRESSES_MAX = 16  # of one name
_ATTEMPT_DELAY = 0.25  # before the next address is tried beside one that has not answered (RFC 8305)


class UnreachableError(Exception):
    """A name cannot be resolved, or no address accepts a connection. The message gives the reason."""


async def resolve_name(host: str, seconds: float) -> list[str]:
    """Return a host's IP addresses in the order of preference. Raises UnreachableError."""
    try:
        with trio.fail_after(seconds):
            found = await trio.socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except trio.TooSlowError as error:
        raise UnreachableError(f"{UNRESOLVED}: DNS gave no answer in {seconds:g} s") from error
    except (OSError, UnicodeError) as error:  # UnicodeError: a name such as "a..b"
        raise UnreachableError(f"{UNRESOLVED}: {getattr(error, 'strerror', error)}") from error
    numeric = socket.NI_NUMERICHOST | socket.NI_NUMERICSERV  # this keeps the zone of an IPv6 address
    addresses = (socket.getnameinfo(cast("tuple[str, int]", each[-1]), numeric)[0] for each in found)
    return list(dict.fromkeys(addresses))[:ADDRESSES_MAX]


async def connect_first(addresses: Sequence[str], port: int, seconds: float) -> tuple[str, trio.SocketStream]:
    """Return the first address that accepts a connection, and that connection. Raises UnreachableError."""
    connected, reasons = list[tuple[str, trio.SocketStream]](), list[str]()

    async def attempt(address: str, failed: trio.Event, race: trio.CancelScope) -> None:
        try:
            with trio.fail_after(seconds):
                connected.append((address, await trio.open_tcp_stream(address, port)))
            race.cancel()
        except (OSError, trio.TooSlowError) as error:
            reasons.append(_describe(error))
            failed.set()

    try:
        async with trio.open_nursery() as nursery:
            for address in addresses:
                failed = trio.Event()
                nursery.start_soon(attempt, address, failed, nursery.cancel_scope)
                with trio.move_on_after(_ATTEMPT_DELAY):
                    await failed.wait()
        if not connected:
            raise UnreachableError(reasons[-1])  # an address family that this machine lacks fails first
        return connected.pop(0)
    finally:
        for _, stream in connected:
            stream.socket.close()


def _describe(error: Exception) -> str:
    """Return the operating system's reason for a failed connection; trio's message only repeats the address."""
    if isinstance(error, trio.TooSlowError):
        return "timed out"
    cause: BaseException | None = error.__cause__
    while isinstance(cause, BaseExceptionGroup):
        cause = cast("BaseException", cause.exceptions[0])
    number = cause.errno if isinstance(cause, OSError) else None
    return str(error) if number is None else os.strerror(number).lower()
