"""A node's one link to the outside, whose bandwidth its busy connections share equally, as under TCP."""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable, Hashable
from dataclasses import dataclass
from functools import partial

Action = Callable[[], object]


@dataclass
class _Transfer:
    remaining: float  # bytes
    deliver: Action


class SharedLink:
    """Carries each connection's messages in order. ``rate`` is in bytes per millisecond."""

    def __init__(self, rate: float, now: Callable[[], int], later: Callable[[int, Action], None]) -> None:
        self.rate = rate
        self._now = now
        self._later = later
        self._queues: dict[Hashable, deque[_Transfer]] = {}
        self._advanced_at = now()
        self._timer = 0  # only the latest timer counts

    def send(self, connection: Hashable, size: int, deliver: Action) -> None:
        self._advance()
        self._queues.setdefault(connection, deque()).append(_Transfer(size, deliver))
        self._set_timer()

    def close(self, connection: Hashable) -> None:
        """Drop all that waits on a connection, including a message that has partly arrived."""
        self._advance()
        self._queues.pop(connection, None)
        self._set_timer()

    def _advance(self) -> None:
        """Spend the bandwidth of the time since the last call."""
        available = (self._now() - self._advanced_at) * self.rate
        self._advanced_at = self._now()
        while self._queues and available > 0:
            share = min(available / len(self._queues), *(queue[0].remaining for queue in self._queues.values()))
            available = round(available - share * len(self._queues), 6)
            for connection, queue in list(self._queues.items()):
                queue[0].remaining -= share
                if queue[0].remaining <= 0:
                    self._later(0, queue.popleft().deliver)
                if not queue:
                    del self._queues[connection]

    def _set_timer(self) -> None:
        self._timer += 1
        if self._queues:
            nearest = min(queue[0].remaining for queue in self._queues.values())
            self._later(math.ceil(nearest * len(self._queues) / self.rate), partial(self._expire, self._timer))

    def _expire(self, timer: int) -> None:
        if timer == self._timer:
            self._advance()
            self._set_timer()
