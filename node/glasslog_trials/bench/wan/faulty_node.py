"""Run the ``glasslog`` command as a member that misbehaves towards peers that are catching up.

The first argument is the fault. ``silent`` drops every answer to a sync request, and ``garbage`` flips one bit in each,
so that most still decode and only verification finds the error. The node is otherwise honest, and it votes.
"""

from __future__ import annotations

import random
import sys
from collections.abc import Iterable
from typing import Any

from glasslog_node.network.sync_server import SyncServer
from glasslog_node.network.transport import Lane, Transport

MARKER = "fault injected into a sync answer"  # one line of output for each, which the benchmark counts


class _FaultyTransport:
    """The sync server's view of the transport, which spoils what the server sends."""

    def __init__(self, transport: Transport, fault: str) -> None:
        self._transport, self._fault = transport, fault

    def __getattr__(self, name: str) -> Any:  # noqa: ANN401 - any other member of the transport
        return getattr(self._transport, name)

    def queue(self, peers: Iterable[str], data: bytes, lane: Lane) -> None:
        """Drop or corrupt a message."""
        sys.stdout.write(f"{MARKER}\n")
        if self._fault == "garbage":
            corrupt = bytearray(data)
            corrupt[random.randrange(len(data) // 2, len(data))] ^= 1  # noqa: S311 - not a secret
            self._transport.queue(peers, bytes(corrupt), lane)


def _inject(fault: str) -> None:
    initialise = SyncServer.__init__

    def with_fault(server: SyncServer, store: Any, transport: Transport, *more: Any, **named: Any) -> None:  # noqa: ANN401 - passed through
        faulty: Any = _FaultyTransport(transport, fault)
        initialise(server, store, faulty, *more, **named)

    setattr(SyncServer, "__init__", with_fault)  # noqa: B010 - type checkers reject an assignment to a method


if __name__ == "__main__":
    import runpy

    _inject(sys.argv.pop(1))
    runpy.run_module("glasslog_cli", run_name="__main__")
