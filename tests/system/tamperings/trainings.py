"""What a lab keeps of a training: its journal on disk, and the segments with their records (custody.md)."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import cache

from glasslog.custody import Chain, Event, EventKind, Level, RunStart, Segment, verify_run, verify_segments
from glasslog_lab.recorder import journal as _journal
from system.tamperings.row import Found, Original, Tampering, refusal

Segments = list[tuple[Segment, list[bytes]]]
RUN = RunStart(
    name="run", level=Level.L2, commits=("parameters",), salt=bytes(32), started=5, initial_params=b"\7" * 32
)


def params(step: int) -> bytes:
    return step.to_bytes(32, "big")


def make_step(number: int) -> Event:
    return Event(kind=EventKind.STEP, step=number, params=params(number), tokens=2, flop=1 << 70)


def make_run(story: Sequence[Event], cuts: int = 3) -> tuple[Chain, Segments]:
    """Record these events, and end a segment after every ``cuts`` of them."""
    chain, segments, records = Chain(RUN), Segments(), list[bytes]()
    for number, event in enumerate(story, 1):
        records.append(chain.extend(event))
        if number % cuts == 0 or number == len(story):
            segments.append((chain.end_segment(7), records))
            records = []
    return chain, segments


EVENTS = [
    make_step(1),
    make_step(2),
    Event(kind=EventKind.SKIP, step=3, reason="overflow"),
    make_step(3),
    Event(kind=EventKind.CHECKPOINT, step=3, params=params(3)),
    make_step(4),
    make_step(5),
    Event(kind=EventKind.RESUME, step=4, count=2, params=params(3)),
    make_step(4),
    make_step(5),
    Event(kind=EventKind.ROLLBACK, step=5, count=1, params=params(4)),
    make_step(5),
    Event(kind=EventKind.GAP, step=6, count=3),
    make_step(9),
    Event(kind=EventKind.CLOSE, step=9),
]
"""A run with everything that happens to one: an overflow, a checkpoint, a resume, a rollback, a gap."""

# --- the journal ----------------------------------------------------------------------------------------


@cache
def frames() -> tuple[bytes, ...]:
    """The journal's frames: the start, then each segment's records and its boundary."""
    made = [_journal.frame(_journal.START, RUN.encode())]
    for segment, records in make_run(EVENTS)[1]:
        made += [_journal.frame(_journal.RECORD, record) for record in records]
        made.append(_journal.frame(_journal.BOUNDARY, segment.encode()))
    return tuple(made)


def edit_frames(edit: Callable[[list[bytes]], object]) -> Callable[[list[bytes]], list[bytes]]:
    def alter(made: list[bytes]) -> list[bytes]:
        edit(made)
        return made

    return alter


def other_tokens(record: bytes, *, reframe: bool) -> bytes:
    """State another number of tokens in a record's frame; ``reframe`` mends the checksum."""
    changed = record.replace(b"\x02\x49\x40", b"\x03\x49\x40", 1)
    assert changed != record
    return _journal.frame(changed[8:9], changed[9:]) if reframe else changed


JournalRow = Tampering[list[bytes]]
JOURNALS = (
    JournalRow(
        "a number in a record is changed",
        "RECORD-03",
        "damaged at byte 124",
        edit_frames(lambda made: made.__setitem__(1, other_tokens(made[1], reframe=False))),
    ),
    JournalRow(
        "a number in a record is changed and its checksum recomputed",
        "RECORD-04",
        "record 1",
        edit_frames(lambda made: made.__setitem__(1, other_tokens(made[1], reframe=True))),
    ),
    JournalRow(
        "a record is removed",
        "RECORD-04",
        "record 1 where record 0 was expected",
        edit_frames(lambda made: made.pop(1)),
    ),
    JournalRow(
        "a record is duplicated",
        "RECORD-04",
        "record 0 where record 1 was expected",
        edit_frames(lambda made: made.insert(1, made[1])),
    ),
    JournalRow("the end of a segment is removed", "RECORD-03", "after record 5", edit_frames(lambda made: made.pop(4))),
    JournalRow(
        "the start of the run is removed", "RECORD-03", "a run's start record", edit_frames(lambda made: made.pop(0))
    ),
)


def judge_journal(made: Sequence[bytes]) -> list[Found]:
    return refusal(lambda: _journal.parse_journal(_journal.MAGIC + b"".join(made), "run.journal"))


# --- segments and records -------------------------------------------------------------------------------


def edit_segments(edit: Callable[[Segments], object]) -> Callable[[Segments], Segments]:
    def alter(segments: Segments) -> Segments:
        edit(segments)
        return segments

    return alter


def swap(segments: Segments) -> None:
    segments[1], segments[2] = segments[2], segments[1]


def overstate(segments: Segments) -> None:
    first, records = segments[0]
    segments[0] = replace(first, counts=replace(first.counts, steps=99)), records


def other_run(segments: Segments) -> None:
    """The same events, recorded under another salt."""
    chain, records = Chain(replace(RUN, salt=b"\1" * 32)), list[bytes]()
    for event in EVENTS[:3]:
        records.append(chain.extend(event))
    segments[0] = chain.end_segment(7), records


SegmentsRow = Tampering[Segments]
SEGMENTS = (
    SegmentsRow(
        "a segment is removed",
        "STEP-03",
        "record 6 where record 3 was expected",
        edit_segments(lambda one: one.pop(1)),
        ("STEP-11",),
    ),
    SegmentsRow(
        "two segments are swapped", "STEP-03", "record 6 where record 3 was expected", edit_segments(swap), ("STEP-11",)
    ),
    SegmentsRow(
        "a segment is duplicated",
        "STEP-03",
        "record 3 where record 6 was expected",
        edit_segments(lambda one: one.insert(1, one[1])),
        ("STEP-11",),
    ),
    SegmentsRow("a segment claims more steps than its records have", "STEP-10", "segment 0", edit_segments(overstate)),
    SegmentsRow("a segment belongs to another run", "STEP-02", "record 0 and segment 0", edit_segments(other_run)),
)


def judge_segments(segments: Segments) -> list[Found]:
    """As who has the records judges them, and as who has the logged segments alone."""
    stated = [segment for segment, _ in segments]
    return [*refusal(lambda: verify_run(RUN, segments)), *refusal(lambda: verify_segments(RUN, stated))]


TRAININGS = (
    Original(
        "The journal of a training run",
        "The recorder writes the journal during training, step by step.",
        lambda: list(frames()),
        judge_journal,
        JOURNALS,
    ),
    Original(
        "The segments of a training run",
        "The logged segments, with the records that a lab gives to an auditor.",
        lambda: make_run(EVENTS)[1],
        judge_segments,
        SEGMENTS,
    ),
)
