"""Choose free ports on loopback for new nodes."""

from __future__ import annotations

import random
import socket
from contextlib import ExitStack

from glasslog_host.errors import OperatingError

PORTS = range(16_000, 32_000)  # below Linux's ephemeral ports, which start at 32,768


def find_free_ports(needed: int, base: int | None = None) -> list[int]:
    """Return free ports: consecutive ones from ``base``, or else random ones.

    Random ports are below the ephemeral range, or an outgoing connection could take the port of a restarting node.
    """
    if base is not None and not 1024 <= base <= 65_536 - needed:
        raise OperatingError(
            "TESTNET-03", f"{needed} ports from {base} do not fit in the range 1024 to 65535", "use --base-port 20000"
        )
    candidates = random.sample(PORTS, len(PORTS)) if base is None else range(base, base + needed)
    ports: list[int] = []
    with ExitStack() as open_sockets:
        for port in candidates:
            probe = open_sockets.enter_context(socket.socket(socket.AF_INET, socket.SOCK_STREAM))
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                if base is None:
                    continue
                raise OperatingError("TESTNET-03", f"port {port} is in use") from None
            ports.append(port)
            if len(ports) == needed:
                return ports
    raise OperatingError("TESTNET-03", f"fewer than {needed} ports are free", "stop other testnets and nodes")
