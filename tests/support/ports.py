"""Choose ports for servers that start later, without colliding with tests on other workers."""

from __future__ import annotations

from glasslog_host.free_ports import find_free_ports


def free_ports(count: int) -> list[int]:
    """Return distinct free ports from this worker's own range.

    A port that the kernel chose would not do: once it is released, any outgoing connection on the machine can take it.
    """
    return find_free_ports(count)
