"""Pass messages between ranks through the process group's key-value store (specs/protocol/custody.md, C8).

A store needs no collective call, so no rank can block another's training. Each rank other than 0 keeps one key with
its status, from which rank 0 learns whether a message is still to come.
"""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Callable, Iterable
from contextlib import suppress
from datetime import timedelta
from functools import cached_property
from typing import Any, NamedTuple

from glasslog.encoding import codec

START, STEP, SAVE, CHANGE, CLOSE = "start", "step", "checkpoint", "change", "close"  # occasions for hashing
WAIT_SECONDS = 5.0
_JOIN_SECONDS = 2.0  # a rank that has no status by then probably runs without the recorder
_KEPT = 32  # a rank's newest messages and heads; rank 0 cannot use older ones
_WRITE_BYTES = 1 << 22  # the store refuses writes above 8 MiB


class LostError(Exception):
    """A commitment cannot be completed, for the reason given."""


class Status(NamedTuple):
    """What a rank has done: its steps, messages sent, promised tags, chain heads by step, and whether it has closed."""

    steps: int
    sent: int
    promised: list[str]
    heads: dict[int, bytes]
    closed: bool


class Mailbox:
    """One run's keys in the store. ``wake``, ``promise`` and ``offer_head`` leave the store to a background thread.

    Attributes:
        steps: The optimizer steps that this process took since the run began.
        notice: On rank 0, what to tell all ranks; elsewhere, what was last heard.
        on_turn: Called on the background thread after each exchange of status and notice.
    """

    def __init__(self, store: Any, prefix: str, rank: int, world_size: int, *, listens: bool) -> None:
        self.steps, self.notice = 0, list[int]()
        self.on_turn: Callable[[], None] = lambda: None
        self._shared, self._prefix, self._rank, self._listens = store, prefix, rank, listens
        self._others = range(1, world_size)
        self._promised, self._sent = deque[str](maxlen=_KEPT), deque[str]()
        self._heads = deque[tuple[int, bytes]](maxlen=_KEPT)
        self._count, self._closed, self._opened = 0, False, time.monotonic()
        self._late = dict[tuple[str, int], object]()  # by what was awaited and rank: its progress at that time
        self._ignored = set[tuple[str, int]]()
        self._wake = threading.Event()
        self._thread = threading.Thread(target=self._run, name="glasslog-ranks", daemon=True)
        self._thread.start()
        self.wake()

    @cached_property
    def _store(self) -> Any:
        if not hasattr(self._shared, "clone"):  # older torch; no call below waits on the shared connection
            return self._shared
        store = self._shared.clone()
        store.set_timeout(timedelta(seconds=WAIT_SECONDS))
        return store

    def wake(self) -> None:
        """Make the background thread exchange status and notice."""
        self._wake.set()

    def promise(self, tag: str) -> None:
        """Tell rank 0 that a message with this tag will follow."""
        self._promised.append(tag)
        self.wake()

    def offer_head(self, steps: int, head: bytes) -> None:
        """Tell rank 0 this rank's chain head after a number of steps."""
        self._heads.append((steps, head))
        self.wake()

    def send(self, tag: str, message: Any) -> None:
        """Store a message, and delete this rank's oldest, in case that nobody read it."""
        key, data = f"{self._prefix}{self._rank}/{tag}", codec.encode(message)
        data = len(data).to_bytes(8) + data
        self._sent.append(key)
        self._store.set(key, data[:_WRITE_BYTES])
        for start in range(_WRITE_BYTES, len(data), _WRITE_BYTES):
            self._store.append(key, data[start : start + _WRITE_BYTES])
        self._count += 1
        if len(self._sent) > _KEPT:
            self._store.delete_key(self._sent.popleft())
        self.wake()

    def has(self, rank: int, tag: str) -> bool:
        """Return whether a rank has begun to store a message."""
        return bool(self._store.check([f"{self._prefix}{rank}/{tag}"]))

    def read(self, rank: int, tag: str, *, delete: bool = False) -> Any:
        """Return a rank's message; None if it is not there, or not yet complete."""
        key = f"{self._prefix}{rank}/{tag}"
        data: bytes = self._store.get(key) if self.has(rank, tag) else b""
        if int.from_bytes(data[:8]) != len(data) - 8:
            return None
        if delete:
            self._store.delete_key(key)
        return codec.decode(data[8:], size_max=len(data))

    def receive(self, tag: str, steps: int, occasion: str, deadline: float) -> list[Any]:
        """Return the message that each other rank sends after ``steps`` steps; raises ``LostError``.

        A rank that once ignored an occasion, such as a save on rank 0 alone, is awaited again only if it has promised.
        """

        def look(rank: int, status: Status | None) -> Any:
            message = self.read(rank, tag, delete=True)
            if message is None and status and tag not in status.promised:
                if time.monotonic() > deadline and occasion != STEP:
                    self._ignored.add((occasion, rank))
                if status.closed or status.steps > steps or (occasion, rank) in self._ignored:
                    raise LostError(f"rank {rank} did not hash its share at a {occasion}")
            return message

        return self._collect("share", look, lambda status: status.sent, deadline, patient=occasion == START)

    def receive_heads(self, steps: int, deadline: float) -> list[bytes]:
        """Return each other rank's chain head after ``steps`` steps; raises ``LostError``."""

        def look(rank: int, status: Status | None) -> bytes | None:
            if status and steps not in status.heads and (status.closed or max(status.heads, default=0) > steps):
                raise LostError(f"rank {rank} has no head for this step")
            return status.heads.get(steps) if status else None

        return self._collect("head", look, lambda status: max(status.heads, default=0), deadline)

    def close(self) -> None:
        """Stop the thread. Rank 0, which may host the store, waits briefly for the others and deletes all keys."""
        if self._closed:
            return
        self._closed = True
        self.wake()
        self._thread.join(WAIT_SECONDS)
        if self._rank or self._thread.is_alive():
            return
        with suppress(LostError, RuntimeError):
            deadline = time.monotonic() + _JOIN_SECONDS
            self._collect("close", lambda _, status: status if status and status.closed else None, bool, deadline)
        with suppress(RuntimeError):
            keys = [*self._sent, f"{self._prefix}0/notice"]
            for rank in self._others:
                status = self._read_status(rank)
                keys += [f"{self._prefix}{rank}/{tag}" for tag in ([*status.promised, "status"] if status else ())]
            for key in keys:
                self._store.delete_key(key)

    def _collect[T](
        self,
        what: str,
        look: Callable[[int, Status | None], T | None],
        progress: Callable[[Status], object],
        deadline: float,
        *,
        patient: bool = False,
    ) -> list[T]:
        """Wait until ``look`` finds something for each rank, but not for one that has stood still since it was late."""
        found = list[T]()
        for rank in self._others:
            for _ in pause():
                now, status = time.monotonic(), self._read_status(rank)
                if (result := look(rank, status)) is not None:
                    found.append(result)
                    break
                done = None if status is None else progress(status)
                if status is None and not patient and now > self._opened + _JOIN_SECONDS:
                    raise LostError(f"rank {rank} does not record this model")
                if now > deadline or self._late.get((what, rank), self) == done:
                    self._late[what, rank] = done
                    raise LostError(f"rank {rank} was late")
        return found

    def _read_status(self, rank: int) -> Status | None:
        status = self.read(rank, "status")
        return None if status is None else Status(*status)

    def _write(self, tag: str, value: Any) -> None:
        data = codec.encode(value)
        self._store.set(f"{self._prefix}{self._rank}/{tag}", len(data).to_bytes(8) + data)

    def _run(self) -> None:
        closed, told = False, list[int]()
        while not closed:
            self._wake.wait()
            self._wake.clear()
            closed, steps = self._closed, self.steps  # read first: each promise made before them is then listed
            try:
                if self._rank:
                    self._write(
                        "status", [steps, self._count, [*self._promised.copy()], dict(self._heads.copy()), closed]
                    )
                    if self._listens and not closed:
                        self.notice = self.read(0, "notice") or list[int]()
                elif told != self.notice:
                    self._write("notice", told := self.notice)
                self.on_turn()
            except RuntimeError:  # the store is gone; rank 0 reports each commitment that this costs
                return


def pause() -> Iterable[None]:
    """Yield forever, with growing sleeps between."""
    seconds = 0.001
    while True:
        yield
        time.sleep(seconds)
        seconds = min(2 * seconds, 0.05)
