"""The recorder's background thread, which chains events, writes them to the journal and ends segments.

A write failure never stops the thread. The event is lost, and the next record that can be written is preceded by a
declared gap (specs/protocol/custody.md, C5).
"""

from __future__ import annotations

import queue
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial

from glasslog.custody import Chain, Counts, Event, EventKind, RunEnd, count_event, end_of
from glasslog.custody.run_records import FROZEN_READ
from glasslog.errors import ProtocolError
from glasslog_lab.recorder._journal_cache import JournalCache
from glasslog_lab.recorder.digests import (
    Deferred,
    Form,
    Later,
    State,
    Tensors,
    batch_digest,
    hash_tensors,
    resolve,
    root_of,
)
from glasslog_lab.recorder.exit_report import note, note_run
from glasslog_lab.recorder.journal import BOUNDARY, RECORD, JournalFile

QUEUE_MAX = 4_096
SYNC_SECONDS = 1.0
_LAST = EventKind.CHECKPOINT, EventKind.CLOSE  # these join their step's segment even if it is full
OVERFLOW = "the gradients overflowed"
_OTHER_TENSORS = "the tensors are not those of the step before, so updates of some are not recorded"

Values = Mapping[str, float | Callable[[], float | None]]  # a deferred value of None is left out
MergeHeads = Callable[[bytes], bytes | None] | None


@dataclass(frozen=True, slots=True)
class Draft:
    """An event with the parts that the writer's thread completes.

    Its step number counts the steps that ``overflowed``, because the training does not wait to learn of them.
    """

    event: Event
    params: Deferred[Tensors] | State | bytes | None = None
    batch: Later[Tensors] = None
    values: Values = field(default_factory=dict[str, float])
    overflowed: Deferred[bool] | None = None
    heads: MergeHeads = None

    @property
    def is_ready(self) -> bool:
        """Whether the parameters and the overflow can be read without waiting."""
        return all(part.done for part in (self.params, self.overflowed) if isinstance(part, Deferred))

    def read_overflow(self) -> bool:
        """Return whether the step overflowed; this may wait for a device."""
        return self.overflowed is not None and self.overflowed()

    def read_params(self) -> State | bytes | None:
        """Return the hashed parameters; this may wait for the hashing."""
        return hash_tensors(self.params() if isinstance(self.params, Deferred) else self.params)


class Writer:
    """The background writer that owns the hash chain. ``put`` never blocks; ``finish`` has a timeout.

    It reports its processor time to ``charge``, and gaps that it finds in the parameters to ``warn``.
    """

    def __init__(
        self,
        chain: Chain,
        file: JournalFile,
        cache: JournalCache,
        every: int,
        seconds: float,
        *,
        charge: Callable[[float], None],
        warn: Callable[[str], None],
    ) -> None:
        self.counts = Counts()
        self.faults: list[str] = []
        self.form: Form | None = None  # of the last parameters written
        self._chain, self._file, self._path = chain, file, file.path.absolute()
        self._cache = cache
        self._every, self._seconds, self._charge = every, seconds, charge
        self._queue = queue.Queue[Callable[[], None] | None](QUEUE_MAX)
        self._warn, self._overflows = warn, 0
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

    @property
    def head(self) -> bytes:
        """The chain's head after the last written record."""
        return self._chain.head

    def put(self, draft: Draft) -> None:
        """Queue an event. If the queue is full, the event becomes part of a gap."""
        if self._finished:
            self._finished, self._thread = False, self._start()
        try:
            self._queue.put_nowait(partial(self._take, draft))
        except queue.Full:
            self._lost += 1
            self._note("the queue of events is full")

    def put_later(self, make: Callable[[], Draft | None]) -> None:
        """Queue a function that makes an event on the writer's thread, or finds that there is none."""

        def take() -> None:
            if (draft := make()) is not None:
                self._take(draft)

        self.submit(take)

    @property
    def is_congested(self) -> bool:
        """Whether events will soon be lost unless the writer's current task ends."""
        return 4 * self._queue.qsize() > 3 * QUEUE_MAX

    def accepts(self, root: bytes) -> bool:
        """Return whether the next record may state this root for the last step's parameters."""
        return self._chain.params in (None, root)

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
        running, charged = True, 0.0
        while running:
            try:
                task = self._queue.get(timeout=SYNC_SECONDS)
            except queue.Empty:
                self._guarded(self._do_due)
                continue
            running = task is not None
            self._guarded(task or self._end_segment)
            used = time.thread_time()
            self._charge(used - charged)
            charged = used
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

    def _take(self, draft: Draft) -> None:
        kind = draft.event.kind
        try:
            for event in self._complete(draft):
                if self._chain.pending >= self._every and event.kind not in _LAST:
                    self._end_segment()
                self._record(event)
        except Exception:
            self._lost += kind not in (EventKind.STEP, EventKind.CLOSE)  # missing steps show in the step numbers
            raise
        self._do_due()

    def _complete(self, draft: Draft) -> list[Event]:
        """Return the event with its deferred parts, and the gaps that its parameters reveal."""
        event = replace(draft.event, step=draft.event.step - self._overflows)
        overflowed = draft.read_overflow()
        self._overflows += overflowed
        params = draft.read_params()
        batch = draft.heads(self.head) if draft.heads else root_of(resolve(draft.batch), batch_digest)
        found = {name: value() if callable(value) else value for name, value in draft.values.items()}
        values = {name: float(value) for name, value in found.items() if value is not None}
        reasons = list[str]()
        if isinstance(params, State):
            reasons = [*filter(None, [params.gap]), *[_OTHER_TENSORS] * (self.form not in (None, params.form))]
            self.form = params.form
            if params.frozen_read is not None and not overflowed:
                values[FROZEN_READ] = float(params.frozen_read)
        elif event.kind is EventKind.GAP:
            self.form = None  # this gap covers a change of the tensors
        if overflowed:
            event = Event(kind=EventKind.SKIP, step=event.step, epoch=event.epoch, reason=OVERFLOW)
        event = replace(event, params=None if overflowed else root_of(params), batch=batch, values=values)
        for reason in reasons:
            self._warn(reason)
        step = event.step + (event.kind in _LAST)
        gaps = [Event(kind=EventKind.GAP, step=step, reason=reason[:200]) for reason in reasons]
        return [event, *gaps] if event.kind is EventKind.ROLLBACK else [*gaps, event]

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
            note_run(self._path, is_finished=False)
        elif event.kind is EventKind.CHECKPOINT and event.params is not None:
            note("checkpoint")
        elif event.kind is EventKind.CLOSE:
            if self.end.params is not None:
                note("committed")
            self._stepped = False
            note_run(self._path, is_finished=True)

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
            self._sync()

    def _end_segment(self) -> None:
        if self._chain.pending:
            now = int(time.time())
            self._file.append(BOUNDARY, self._chain.open_segment(now).encode())
            self._chain.end_segment(now)
        self._at_checkpoint = False
        self._ended = time.monotonic()
        self._sync()

    def _sync(self) -> None:
        self._file.sync()
        if self._file.is_open:  # after the sync, so that a power failure leaves no snapshot ahead of the journal
            self._cache.save(self._chain, self.counts, self._file.size)

    def _note(self, fact: str) -> None:
        if not self.faults or self.faults[-1] != fact:
            self.faults = [*self.faults[-9:], fact]
