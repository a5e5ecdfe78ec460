"""Forward IP packets between tun devices, with delay, loss and limited bandwidth. It runs as its own process.

This replaces the kernel's netem, which many kernels for virtual machines lack. Packets have the usual 1,500 bytes, so
slow start, loss and interface counters behave as on a real link. The process exits when its standard input closes.
"""

from __future__ import annotations

import json
import os
import random
import select
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from heapq import heappop, heappush
from typing import NamedTuple

MTU = 1_500
QUEUE_SECONDS = 0.2  # a link's buffer, about one round trip; packets that would wait longer are dropped
_BUSY_PACKETS = 64  # with more in flight, packets are handled in batches, which saves most wake-ups
_BATCH_SECONDS = 0.001
_DESTINATION = 19  # the offset of an IPv4 destination's last byte, which is the host's index plus one


class Links(NamedTuple):
    """The round-trip time for each pair of hosts, each host's bandwidth in each direction, and the loss rate."""

    round_trips_ms: Sequence[Sequence[float]]
    mbit: float
    loss_percent: float


class Shaper:
    """The packets in flight, ordered by their time of arrival."""

    def __init__(self, links: Links) -> None:
        self._delays = [[round_trip / 2_000 for round_trip in row] for row in links.round_trips_ms]
        self._byte_seconds, self._loss = 8 / (links.mbit * 1e6), links.loss_percent / 100
        self._uplinks = [0.0] * len(self._delays)  # when each host's link is free again
        self._downlinks = [0.0] * len(self._delays)
        self.in_flight: list[tuple[float, int, bytes]] = []  # a heap: arrival, destination, packet

    def send(self, source: int, packet: bytes, now: float) -> None:
        """Schedule a packet, unless it is for no host, is lost, or finds a buffer full."""
        target = packet[_DESTINATION] - 1
        if packet[0] >> 4 != 4 or not 0 <= target < len(self._delays):
            return
        seconds = len(packet) * self._byte_seconds
        up, down = max(now, self._uplinks[source]) + seconds, max(now, self._downlinks[target]) + seconds
        leaves = max(up, down)
        if leaves - seconds - now > QUEUE_SECONDS or random.random() < self._loss:  # noqa: S311 - not a secret
            return
        self._uplinks[source], self._downlinks[target] = up, down
        heappush(self.in_flight, (leaves + self._delays[source][target], target, packet))


def forward(devices: Sequence[int], links: Links) -> None:
    """Forward packets between these non-blocking tun descriptors until standard input closes."""
    shaper, watched = Shaper(links), [*devices, sys.stdin.fileno()]
    in_flight = shaper.in_flight
    while True:
        if len(in_flight) > _BUSY_PACKETS:
            time.sleep(_BATCH_SECONDS)
        timeout = max(0.0, in_flight[0][0] - time.monotonic()) if in_flight else None
        for device in select.select(watched, [], [], timeout)[0]:
            if device not in devices:
                return
            source, now = devices.index(device), time.monotonic()
            with suppress(BlockingIOError):
                while True:
                    shaper.send(source, os.read(device, MTU), now)
        now = time.monotonic()
        while in_flight and in_flight[0][0] <= now:
            _, target, packet = heappop(in_flight)
            os.write(devices[target], packet)


if __name__ == "__main__":
    forward(json.loads(sys.argv[1]), Links(*json.loads(sys.argv[2])))
