"""Work out from a journal which steps a replay of a segment must run, and from which state (C10, C18)."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator
from dataclasses import dataclass, field, replace

from glasslog.custody import Event, EventKind, Record
from glasslog_lab.recorder.environment import KIT
from glasslog_lab.recorder.journal import Journal

_BACK = EventKind.RESUME, EventKind.ROLLBACK
_SEAMS = EventKind.GAP, *_BACK
_SAME_WEIGHTS_MAX = 8  # saves of one state that are considered, such as a latest and a best checkpoint

Saves = dict[tuple[int, bytes | None], list[Event]]


class UnableError(Exception):
    """A segment cannot be replayed or compared. The ``reason`` is published; the ``detail`` is only printed."""

    def __init__(self, reason: str, detail: str = "") -> None:
        super().__init__(reason)
        self.reason, self.detail = reason, detail


@dataclass(frozen=True, slots=True)
class Job:
    """The steps of one process, from the run's start or a resume to the next resume.

    Attributes:
        number: Its place in the run, from 1.
        first_record: The number of its first record.
        kit: The digest of its kit in hexadecimal, or None.
        has_own_kit: False if its resume commits to no kit, as in earlier releases; ``kit`` is then the previous job's.
        saved: The checkpoints with committed files that have the weights from which it resumed, the latest first.
        checkpoints: Its own checkpoints with committed files, by step and weights. A script may save one state twice.
    """

    number: int
    first_record: int
    kit: str | None
    has_own_kit: bool = True
    saved: tuple[Event, ...] = field(default=(), compare=False)
    checkpoints: Saves = field(default_factory=Saves, compare=False)


class Starts:
    """Decides where a route may start. By default, that is any checkpoint whose files are committed."""

    def can_resume(self, job: Job, checkpoint: Event) -> bool:  # noqa: ARG002  subclasses use them
        """Return whether a job's command can be told to start from a checkpoint."""
        return True

    def find_start(self, job: Job) -> Event | None:  # noqa: ARG002  subclasses use it
        """Return the checkpoint from which a job resumed, if a route may start there as the job did."""
        return None


@dataclass(slots=True)
class Span:
    """Steps without a gap, resume or rollback between them. The maps are by step, and may cover further steps."""

    first: int = 0
    last: int = 0
    roots: dict[int, bytes] = field(default_factory=dict[int, bytes])
    batches: dict[int, bytes] = field(default_factory=dict[int, bytes])
    records: dict[int, int] = field(default_factory=dict[int, int])  # the number of each step's record
    checkpoints: dict[int, Event] = field(default_factory=dict[int, Event])
    redone_from: int | None = None  # the first step that a following resume or rollback discards


@dataclass(frozen=True, slots=True)
class Route:
    """The steps that one process must take from the checkpoint ``origin``, or from the start, to the end of ``span``.

    ``steps`` is keyed by how many steps the process has then taken: step numbers repeat after a rollback. From
    ``seam`` on, the original process did something that a replay may not repeat. ``job`` took the first of the
    steps, so its command is run. With ``starts_job``, the route begins where that job began.
    """

    origin: Event | None
    steps: dict[int, Event]
    seam: int | None
    span: Span
    job: Job
    starts_job: bool


class History:
    """The events of a run's completed segments, and the ``jobs`` that recorded them."""

    def __init__(self, journal: Journal) -> None:
        self._segments = [segment for segment, _ in journal.segments]
        self._events = [Record.decode(data).event for _, records in journal.segments for data in records]
        self.jobs = _list_jobs(journal.chain.start.environment.get(KIT), self._events)
        initial = journal.chain.start.initial_params
        self._spans = [Span(roots={} if initial is None else {0: initial})]
        for number, event in enumerate(self._events):
            if event.kind in _SEAMS:
                self._spans[-1].redone_from = event.step if event.kind in _BACK else None
                self._spans.append(Span())
            span = self._spans[-1]
            if event.params is not None and event.kind not in (EventKind.GAP, EventKind.SKIP):
                span.roots[event.params_step] = event.params
            if event.kind is EventKind.CHECKPOINT and event.averaged_copy is None:
                span.checkpoints[event.step] = event
            elif event.kind is EventKind.STEP:
                span.records[event.step] = number
                if event.batch is not None:
                    span.batches[event.step] = event.batch

    def list_spans(self, index: int) -> Iterator[Span]:
        """Yield a segment's steps, each span widened to the weight commitments before and after it.

        Raises:
            UnableError: No commitment follows some steps that the run kept, or the segment has no others.
        """
        segment, found = self._segments[index], False
        for span in self._spans:
            own = [step for step, at in span.records.items() if segment.first_record <= at <= segment.last_record]
            if not own:
                continue
            first = max((step for step in span.roots if step < own[0]), default=own[0] - 1) + 1
            last = min((step for step in span.roots if step >= own[-1]), default=max(span.roots, default=0))
            if last >= own[0]:
                found = True
                yield replace(span, first=first, last=last)
            unbound = max(last + 1, own[0])
            if unbound <= own[-1] and (span.redone_from is None or span.redone_from > unbound):
                raise UnableError(f"no weight commitment follows step {unbound}")
        if not found:
            raise UnableError("no weight commitment follows the segment's steps")

    def list_routes(
        self, index: int, starts: Starts | None = None, *, from_start: bool, to_checkpoint: bool
    ) -> Iterator[Route]:
        """Yield the routes that cover a segment, on to the next checkpoint if asked. Raises as ``list_spans``."""
        route = None
        for span in self.list_spans(index):
            if to_checkpoint:
                span.last = min((step for step in span.checkpoints if step >= span.last), default=span.last)
            following = self.trace(span, starts or Starts(), before=0 if from_start else None)
            if route is not None and following.steps.get(max(route.steps)) is not route.steps[max(route.steps)]:
                yield route  # the following route does not pass through it
            route = following
        if route is not None:
            yield route

    def trace(self, span: Span, starts: Starts, *, before: int | None) -> Route:
        """Walk back from a span's end to the nearest place at which it can start, leaving out what a resume discarded.

        That is a checkpoint, or the beginning of a job. If ``before`` is given, a checkpoint inside a job must be of an
        earlier step than that.
        """
        kept, path = None, list[Event]()
        job = self._find_job(span.records[span.last])
        for number in range(span.records[span.last], -1, -1):
            event = self._events[number]
            if kept is not None and event.step > kept:
                continue
            kept = event.step - 1 if event.kind is EventKind.RESUME else None
            is_early = number < span.records[span.first] and (before is None or event.step < before)
            if event.checkpoint_files is not None and is_early and starts.can_resume(job, event):
                return _make_route(event, path, span, job, starts_job=False)
            path.append(event)
            if event.kind is EventKind.STEP:
                job = self._find_job(number)
            elif number == job.first_record and job.saved and (origin := starts.find_start(job)) is not None:
                return _make_route(origin, path, span, job, starts_job=True)
        return _make_route(None, path, span, job, starts_job=True)

    def _find_job(self, record: int) -> Job:
        return self.jobs[bisect_right(self.jobs, record, key=lambda job: job.first_record) - 1]


def _list_jobs(first_kit: str | None, events: list[Event]) -> list[Job]:
    jobs, saved = [Job(1, 0, first_kit)], Saves()
    for number, event in enumerate(events):
        if event.checkpoint_files is not None and event.params is not None:
            for saves in (saved, jobs[-1].checkpoints):
                saves.setdefault((event.step, event.params), []).append(event)
        elif event.kind is EventKind.RESUME and event.kit is None:
            jobs.append(Job(len(jobs) + 1, number, jobs[-1].kit, has_own_kit=False))
        elif event.kit is not None:
            same = saved.get((event.params_step, event.params), [])[-_SAME_WEIGHTS_MAX:]
            jobs.append(Job(len(jobs) + 1, number, event.kit.hex(), saved=tuple(reversed(same))))
    return jobs


def _make_route(origin: Event | None, path: list[Event], span: Span, job: Job, *, starts_job: bool) -> Route:
    """Return the route with the events of ``path``, which are in reverse order."""
    steps, seam, taken = dict[int, Event](), None, 0
    for event in reversed(path):
        if event.kind is EventKind.STEP:
            taken += 1
            steps[taken] = event
        elif event.kind in _SEAMS:
            is_replayed = event.kind is EventKind.RESUME and event.params is not None and not taken
            seam = seam or (None if is_replayed else taken + 1)
            taken += event.count if event.kind is EventKind.GAP else 0
    return Route(origin, steps, seam, span, job, starts_job)
