"""Bind a node's TCP ports, for peers and for HTTP alike, with the same explicit options (W1)."""

from __future__ import annotations

import errno
import socket
from contextlib import ExitStack

BACKLOG = 4_096  # connections that wait to be accepted; the kernel may allow fewer


def bind_tcp(host: str, port: int, *, addresses_max: int | None = None) -> list[socket.socket]:
    """Return a bound socket for each address of ``host`` that this system supports, and at least one.

    Raises:
        OSError: the name is unknown, or an address is in use or not this machine's.
    """
    found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    bound: list[socket.socket] = []
    with ExitStack() as stack:
        for family, kind, protocol, _, address in dict.fromkeys(found):  # /etc/hosts may list an address twice
            try:
                listener = stack.enter_context(socket.socket(family, kind, protocol))
            except OSError as error:
                if error.errno == errno.EAFNOSUPPORT:  # a kernel without IPv6
                    continue
                raise
            # A restarted node gets its port at once. SO_REUSEPORT stays off, so that a second node never shares it.
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if family == socket.AF_INET6:
                listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)  # [::] accepts IPv4 too
            listener.bind(address)
            bound.append(listener)
            if len(bound) == addresses_max:
                break
        if not bound:
            raise OSError(errno.EAFNOSUPPORT, "this system does not support the address family")
        stack.pop_all()
    return bound
