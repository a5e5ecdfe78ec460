"""The recorder's background thread, which chains events, writes them to the journal and ends segments.

A write failure never stops the thread. The event is lost, and the next record that can be written is preceded by a
declared gap (specs/protocol/custody.md, C5).
"""

from __future__ import annotations

import queue
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial

from glasslog.custody import Chain, Counts, Event, EventKind, RunEnd, count_event, end_of
from glasslog.errors import ProtocolError
from glasslog_lab.recorder._exit_report import note
from glasslog_lab.recorder._journal import BOUNDARY, RECORD, JournalFile

QUEUE_MAX = 4_096
SYNC_SECONDS = 1.0
_LAST = EventKind.CHECKPOINT, EventKind.CLOSE  # these join their step's segment even if it is full


class Writer:
    """The background writer that owns the hash chain. ``put`` never blocks; ``finish`` has a timeout."""

    def __init__(self, chain: Chain, file: JournalFile, *, every: int, seconds: float) -> None:
        self.counts = Counts()
        self.faults: list[str] = []
        self._chain, self._file = chain, file
        self._every, self._seconds = every, seconds
        self._queue = queue.Queue[Event | Callable[[], None] | None](QUEUE_MAX)
        self._stepped = False
        self._lost = 0  # events that found the queue full
        self._finished = False
        self._at_checkpoint = False  # the last record is a checkpoint, which ends the segment
        self._synced = self._ended = time.monotonic()
        self._thread = self._start()

    @property
    def end(self) -> RunEnd:
        """The summary of the run up to the last written record."""
        return end_of(self._chain, self.counts)

    def put(self, event: Event) -> None:
        """Queue an event. If the queue is full, the event becomes part of a gap."""
        if self._finished:
            self._finished, self._thread = False, self._start()
        try:
            self._queue.put_nowait(event)
        except queue.Full:
            self._lost += 1
            self._note("the queue of events is full")

    def submit(self, task: Callable[[], None]) -> None:
        """Run ``task`` after the queued events. A full queue drops it, which does not affect the hash chain."""
        if self._finished:
            self._finished, self._thread = False, self._start()
        with suppress(queue.Full):
            self._queue.put_nowait(task)

    def flush(self, timeout: float) -> None:
        """Wait at most ``timeout`` seconds until everything queued is written."""
        done = threading.Event()
        self.submit(done.set)
        done.wait(timeout)

    def finish(self, timeout: float) -> bool:
        """Write what is queued, end the segment and stop until the next event.

        Returns whether that was done within ``timeout`` seconds.
        """
        if self._finished:
            return True
        deadline = time.monotonic() + timeout
        try:
            self._queue.put(None, timeout=timeout)
        except queue.Full:
            return False
        self._thread.join(max(0.0, deadline - time.monotonic()))
        self._finished = not self._thread.is_alive()
        return self._finished

    def _start(self) -> threading.Thread:
        thread = threading.Thread(target=self._run, name="glasslog-recorder", daemon=True)
        thread.start()
        return thread

    def _run(self) -> None:
        running = True
        while running:
            try:
                event = self._queue.get(timeout=SYNC_SECONDS)
            except queue.Empty:
                self._guarded(self._do_due)
                continue
            running = event is not None
            self._guarded(event if callable(event) else partial(self._take, event))
            self._queue.task_done()
        self._file.close()

    def _guarded(self, act: Callable[[], None]) -> None:
        try:
            act()
        except OSError as error:  # without the file's path: this becomes the reason of a gap, which is published
            self._note(str(OSError(*error.args)))
        except ProtocolError as error:
            self._note(str(error))
        except Exception as error:  # noqa: BLE001  our own bug is a gap in the chain, never an end of the training
            self._note(f"{type(error).__name__}: {error}")

    def _take(self, event: Event | None) -> None:
        if event is None:
            self._end_segment()
        else:
            if self._chain.pending >= self._every and event.kind not in _LAST:
                self._end_segment()
            try:
                self._record(event)
            except Exception:
                self._lost += event.kind not in (
                    EventKind.STEP,
                    EventKind.CLOSE,
                )  # missing steps show in the step numbers
                raise
        self._do_due()

    def _record(self, event: Event) -> None:
        if not self._file.is_open:
            self._file.open(self._chain.start)
        for link in self._with_gaps(event):
            data = self._chain.make(link)
            self._file.append(RECORD, data)
            self._chain.accept(link, data)
            self.counts += count_event(link)
            self._at_checkpoint = link.kind is EventKind.CHECKPOINT
        if event.kind is EventKind.STEP and not self._stepped:
            self._stepped = True
            note("recorded", str(self._file.path.absolute().parent))

    def _with_gaps(self, event: Event) -> Iterator[Event]:
        """Yield the event, preceded by any resume, rollback or gap needed to keep the chain consistent."""
        chain = self._chain
        due = event.step - (
            event.kind in (EventKind.STEP, EventKind.SKIP, EventKind.GAP, EventKind.RESUME, EventKind.ROLLBACK)
        )
        if chain.closed and event.kind is not EventKind.RESUME:
            yield Event(kind=EventKind.RESUME, step=chain.step + 1, reason="the run went on after its close")
        if due < chain.step and event.kind not in (EventKind.RESUME, EventKind.ROLLBACK):
            reason = "the record of an earlier rollback was lost"
            yield Event(kind=EventKind.ROLLBACK, step=due + 1, count=chain.step - due, reason=reason)
        if due > chain.step or self._lost:
            lost, missing = self._lost, max(0, due - chain.step)
            why = self.faults[-1] if self.faults else "not recorded"
            yield Event(kind=EventKind.GAP, step=chain.step + 1, count=missing, reason=f"events lost: {why}"[:200])
            self._lost -= lost
        yield event

    def _do_due(self) -> None:
        now, chain = time.monotonic(), self._chain
        if self._at_checkpoint or chain.closed or (chain.pending and now - self._ended >= self._seconds):
            self._end_segment()
        if now - self._synced >= SYNC_SECONDS:
            self._synced = now
            self._file.sync()

    def _end_segment(self) -> None:
        if self._chain.pending:
            now = int(time.time())
            self._file.append(BOUNDARY, self._chain.open_segment(now).encode())
            self._chain.end_segment(now)
        self._at_checkpoint = False
        self._ended = time.monotonic()
        self._file.sync()

    def _note(self, fact: str) -> None:
        if not self.faults or self.faults[-1] != fact:
            self.faults = [*self.faults[-9:], fact]
