"""Fetch files from one server ahead of their use, in parallel (specs/protocol/auditing.md, Over HTTP)."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterable, Mapping
from contextlib import suppress
from threading import Condition, Thread
from time import monotonic

from glasslog_host.http.http_client import TRIES, ConnectionPool
from glasslog_host.http.http_messages import HttpResponse, NoResponseError
from glasslog_host.http.retries import RETRY_AFTER_SECONDS_MAX

type File = tuple[str, int]
"""A path below the server's address, and the file's size limit."""

CONNECTIONS_MAX = 32
CACHED_BYTES_MAX = 64 << 20
_CONNECTIONS_NEARBY = 4  # more only slow a nearby server down, and overflow the listen queue of a simple one
_SECONDS_PER_CONNECTION = 0.002  # of the fastest response
_RECOVERY_RESPONSES = 64  # after a failure, this many good responses allow one more connection
_OVERHEAD_BYTES = 512  # of a cached response
_DEFINITE = (200, 403, 404, 410)


class Prefetcher:
    """A response cache that background threads fill. One thread may call its methods.

    A prefetch is a single attempt. If it fails, one connection fewer is used, and ``get`` makes the ordinary request,
    so that a reader sees the same responses and errors as without prefetching. ``ends`` is a monotonic deadline.
    """

    def __init__(self, pool: ConnectionPool, headers: Mapping[str, str], ends: float | None, connections: int) -> None:
        self._pool, self._headers, self._ends = pool, headers, ends
        self._allowed, self._most = float(connections), connections
        self._fastest = float("inf")
        self._changed = Condition()
        self._queue: dict[File, None] = {}
        self._running: set[File] = set()
        self._cache: OrderedDict[File, HttpResponse | None] = OrderedDict()  # None: the prefetch failed
        self._cached_bytes = self._largest = self._threads = 0

    @property
    def depth(self) -> int:
        """How many files of one sequence to request ahead: enough to keep the connections busy, few enough to cache."""
        return max(1, min(2 * self._connections, CACHED_BYTES_MAX // 4 // (self._largest + 1)))

    @property
    def _connections(self) -> int:
        useful = max(_CONNECTIONS_NEARBY, self._fastest / _SECONDS_PER_CONNECTION)
        return int(min(self._allowed, useful))

    def get(self, file: File) -> HttpResponse:
        """Return the response for a file, from the cache or the server. Errors are those of ``ConnectionPool.ask``."""
        with self._changed:
            self._queue.pop(file, None)
            self._changed.wait_for(lambda: file not in self._running)
            if (cached := self._cache.get(file)) is not None:
                self._cache.move_to_end(file)
                return cached
        return self._fetch(file, TRIES)

    def prefetch(self, files: Iterable[File]) -> None:
        """Request these files in the background, in order, unless they are cached or requested already."""
        with self._changed:
            self._queue.update({file: None for file in files if file not in self._cache and file not in self._running})
            while len(self._queue) > 8 * CONNECTIONS_MAX:  # the reader has moved on
                del self._queue[next(iter(self._queue))]
            with suppress(RuntimeError):  # the system allows no more threads
                while self._threads < min(len(self._queue) + len(self._running), self._threads_max):
                    Thread(target=self._work, name="prefetch", daemon=True).start()
                    self._threads += 1

    def cancel(self) -> None:
        """Drop the prefetches that have not started."""
        with self._changed:
            self._queue.clear()

    @property
    def _threads_max(self) -> int:
        return min(self._connections - 1, self.depth)  # one connection stays free for ``get``

    def _work(self) -> None:
        while True:
            with self._changed:
                if not self._queue or self._threads > self._threads_max:
                    self._threads -= 1
                    return
                file = next(iter(self._queue))
                del self._queue[file]
                self._running.add(file)
            response = None
            try:
                with suppress(NoResponseError):
                    response = self._fetch(file, 1)
            finally:
                with self._changed:
                    if response is None or response.status not in _DEFINITE:
                        is_banned = response is not None and (response.retry_after or 0) > RETRY_AFTER_SECONDS_MAX
                        self._allowed = 1 if is_banned else max(1, min(self._allowed, self._connections) - 1)
                        self._keep(file, None)
                    self._running.remove(file)
                    self._changed.notify_all()

    def _fetch(self, file: File, tries: int) -> HttpResponse:
        began = monotonic()
        response = self._pool.ask(file[0], size_max=file[1], headers=self._headers, ends=self._ends, tries=tries)
        if response.status in _DEFINITE:
            with self._changed:
                self._fastest = min(self._fastest, monotonic() - began)
                self._allowed = min(self._most, self._allowed + 1 / _RECOVERY_RESPONSES)
                self._largest = max(len(response.body), self._largest - self._largest // 64)
                self._keep(file, response)
        return response

    def _keep(self, file: File, response: HttpResponse | None) -> None:
        if file in self._cache:
            self._cached_bytes -= _count_bytes(self._cache.pop(file))
        self._cache[file] = response
        self._cached_bytes += _count_bytes(response)
        while self._cached_bytes > CACHED_BYTES_MAX:
            self._cached_bytes -= _count_bytes(self._cache.popitem(last=False)[1])


def _count_bytes(response: HttpResponse | None) -> int:
    return _OVERHEAD_BYTES + (0 if response is None else len(response.body))
