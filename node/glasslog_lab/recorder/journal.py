"""Read and write the recorder's journal, one crash-safe append-only file per run (specs/protocol/custody.md, C7).

The file is a magic line, then big-endian frames of ``uint32 length || uint32 CRC-32 || tag || content``: the start,
records and segment boundaries. A torn last frame is dropped. A crash cannot damage earlier frames, so that is an error.
"""

from __future__ import annotations

import contextlib
import errno
import os
from collections.abc import Generator, Iterator
from contextvars import ContextVar
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple
from zlib import crc32

from glasslog.custody import Chain, Counts, EventKind, RunEnd, RunStart, Segment, count_event, end_of
from glasslog.errors import ProtocolError
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.locks import lock_file

MAGIC = b"glasslog journal v1\n"
FRAME_BYTES_MAX = 65_535
START, RECORD, BOUNDARY = b"S", b"R", b"B"
_HEAD_BYTES = 8
FRAME_OVERHEAD = _HEAD_BYTES + 1  # with the tag
_shared = ContextVar["dict[Path, Journal] | None"]("shared_journals", default=None)


class WeightCommitment(NamedTuple):
    """The ``root`` of the parameters after a ``step``, and the indices of its segment and of its record in that."""

    step: int
    root: bytes
    segment: int
    record: int


@dataclass(slots=True)
class Journal:
    """A parsed journal: its hash chain, its segments, and the number of ``torn`` bytes dropped at the end."""

    chain: Chain
    segments: list[tuple[Segment, list[bytes]]] = field(default_factory=list[tuple[Segment, list[bytes]]])
    open_records: list[bytes] = field(default_factory=list[bytes])
    counts: Counts = field(default_factory=Counts)
    unrecorded: dict[str, int] = field(default_factory=dict[str, int])  # reason -> the step before the gap
    size: int = 0
    torn: int = 0
    commitments: list[WeightCommitment] = field(default_factory=list[WeightCommitment])

    @property
    def end(self) -> RunEnd:
        """The summary of the run up to the journal's last record."""
        return end_of(self.chain, self.counts)


def read_journal(path: Path) -> Journal:
    """Read and verify a complete journal.

    Raises:
        OperatingError: FILE-01 unreadable, RECORD-02 not a journal, RECORD-03 damaged, RECORD-04 broken hash chain.
    """
    shared = _shared.get()
    if shared is not None and path in shared:
        return shared[path]
    journal = parse_journal(read_range(path, 0), path.name)
    if shared is not None:
        shared[path] = journal
    return journal


@contextlib.contextmanager
def sharing_journals() -> Generator[None]:
    """Let ``read_journal`` read each path once in this context, whose callers must not change a journal."""
    token = _shared.set({})
    try:
        yield
    finally:
        _shared.reset(token)


def continue_journal(journal: Journal, path: Path) -> None:
    """Verify and add the frames that follow the first ``journal.size`` bytes of a file; raises as ``read_journal``."""
    _parse_frames(journal, read_range(path, journal.size), path.name)


def read_start(path: Path) -> RunStart:
    """Return a journal's start record without reading the later records; raises as ``read_journal``."""
    head = read_range(path, 0, len(MAGIC) + _HEAD_BYTES + FRAME_BYTES_MAX)
    length = int.from_bytes(head[len(MAGIC) : len(MAGIC) + 4], "big")
    return parse_journal(head[: len(MAGIC) + _HEAD_BYTES + length], path.name).chain.start


def list_journals(path: Path) -> list[Path]:
    """Return a folder's journals in numeric order, or ``path`` itself if it is a file; RECORD-01 if there are none."""
    if not path.is_dir():
        return [path]
    found = sorted(path.glob("*.journal"), key=lambda journal: (len(journal.stem), journal.stem))
    if not found:
        raise OperatingError("RECORD-01", f"no journal is in {path}")
    return found


def parse_journal(data: bytes, name: str) -> Journal:
    """Read and verify a journal's bytes; raises as ``read_journal``."""
    journal = _parse_frames(None, data, name)
    if journal is None:
        raise OperatingError("RECORD-02", f"{name} ends before the run's start record")
    return journal


class JournalTail:
    """An incremental reader for a journal that is still being written. It does not retain returned records."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self.journal: Journal | None = None

    def poll(self) -> list[tuple[Segment, list[bytes]]]:
        """Return the segments completed since the last poll, each with its records; raises as ``read_journal``.

        A journal that does not exist or has no start record yet is not an error.
        """
        if self.journal is None and not self._path.exists():
            return []
        data = read_range(self._path, self.journal.size if self.journal else 0)
        if self.journal is None and len(data) <= len(MAGIC) and MAGIC.startswith(data):
            return []
        self.journal = _parse_frames(self.journal, data, self._path.name)
        if self.journal is None:
            return []
        ended, self.journal.segments = self.journal.segments, []
        self.journal.commitments.clear()
        return ended


def read_range(path: Path, at: int, size: int = -1) -> bytes:
    """Return ``size`` bytes of a file from offset ``at``, by default all the rest; raises FILE-01."""
    try:
        with path.open("rb") as stream:
            stream.seek(at)
            return stream.read(size)
    except OSError as error:
        raise OperatingError("FILE-01", f"cannot read {path}: {(error.strerror or str(error)).lower()}") from error


def _parse_frames(journal: Journal | None, data: bytes, name: str) -> Journal | None:
    """Parse newly read bytes into ``journal``; return None until the start record is complete."""
    base = journal.size if journal else 0
    at = 0
    if journal is None:
        if not data.startswith(MAGIC):
            raise OperatingError("RECORD-02", f"{name} is not a journal")
        at = len(MAGIC)
    try:
        for tag, content, end in read_frames(data, at, base, name):
            if journal is None:
                if tag != START:
                    refuse("RECORD-03", f"{name} does not begin with a run's start record")
                journal = Journal(Chain(RunStart.decode(content)))
            else:
                _apply_frame(journal, tag, content, name)
            journal.size = base + end
    except ProtocolError as error:
        raise OperatingError("RECORD-04", f"{name}: {error}") from error
    if journal is not None:
        journal.torn = base + len(data) - journal.size
    return journal


def _apply_frame(journal: Journal, tag: bytes, content: bytes, name: str) -> None:
    chain = journal.chain
    if tag == RECORD:
        event = chain.verify(content).event
        journal.open_records.append(content)
        journal.counts += count_event(event)
        if event.params is not None:
            place = chain.segment, chain.pending - 1
            journal.commitments.append(WeightCommitment(event.params_step, event.params, *place))
        if event.reason and event.kind in (EventKind.GAP, EventKind.CLOSE):
            journal.unrecorded.setdefault(event.reason, event.step - (event.kind is EventKind.GAP))
    elif (
        tag == BOUNDARY
        and chain.pending
        and (boundary := Segment.decode(content)) == chain.open_segment(boundary.ended)
    ):
        journal.segments.append((chain.end_segment(boundary.ended), journal.open_records))
        journal.open_records = []
    else:
        refuse("RECORD-03", f"{name} has an unexpected frame after record {chain.number - 1}")


def read_frames(data: bytes, at: int, base: int, name: str) -> Iterator[tuple[bytes, bytes, int]]:
    """Yield the tag, content and end of each complete frame from ``at``; ``base`` is the file offset of ``data``."""
    while at + _HEAD_BYTES <= len(data):
        length = int.from_bytes(data[at : at + 4], "big")
        start, end = at + _HEAD_BYTES, at + _HEAD_BYTES + length
        if not 1 <= length <= FRAME_BYTES_MAX:
            if not any(data[at:]):  # a power failure left the file extended but not yet written
                return
            refuse("RECORD-03", f"{name} has an invalid frame of {length} bytes at byte {base + at}")
        if end > len(data):
            return
        if crc32(data[start:end]) != int.from_bytes(data[at + 4 : at + 8], "big"):
            if end == len(data) or not any(data[end:]):
                return
            refuse("RECORD-03", f"{name} is damaged at byte {base + at}, before its end")
        yield data[start : start + 1], data[start + 1 : end], end
        at = end


def frame(tag: bytes, content: bytes) -> bytes:
    """Encode a journal frame with its length and checksum."""
    body = tag + content
    return len(body).to_bytes(4, "big") + crc32(body).to_bytes(4, "big") + body


class JournalFile:
    """A journal open for appending. After any failure the file ends with the last complete frame."""

    def __init__(self, path: Path, size: int = 0) -> None:
        self.path = path
        self._size = size
        self._torn = True  # bytes after ``size`` may be truncated: no process wrote since they were read
        self._descriptor: int | None = None

    def open(self, start: RunStart) -> None:
        """Open and lock the file, truncate a torn tail, and write the start record if the file is new.

        Raises:
            OSError: The file cannot be opened or written; BlockingIOError if another process has locked it.
        """
        head = MAGIC + frame(START, start.encode())  # first, so that an invalid start creates no file
        descriptor = os.open(self.path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW, 0o600)
        try:
            if not lock_file(descriptor):
                raise BlockingIOError(errno.EAGAIN, "another process is writing it", str(self.path))
            found = os.fstat(descriptor).st_size
            if (self._size == 0 and found > 0) or (not self._torn and found != self._size):
                raise FileExistsError(17, "it holds another run", str(self.path))
            os.ftruncate(descriptor, self._size)
            self._descriptor = descriptor
            if self._size == 0:
                self._write(head)
            self._torn = False
        except OSError:
            os.close(descriptor)
            self._descriptor = None
            raise

    @property
    def size(self) -> int:
        """The number of bytes up to the end of the last complete frame."""
        return self._size

    @property
    def is_open(self) -> bool:
        """Whether frames can be appended."""
        return self._descriptor is not None

    def append(self, tag: bytes, content: bytes) -> None:
        """Append one frame, or raise OSError and append nothing."""
        self._write(frame(tag, content))

    def sync(self) -> None:
        """Flush the journal to disk; raises OSError."""
        if self._descriptor is not None:
            os.fsync(self._descriptor)

    def close(self) -> None:
        """Close the file; never raises."""
        if self._descriptor is not None:
            with contextlib.suppress(OSError):
                os.close(self._descriptor)
            self._descriptor = None

    def _write(self, data: bytes) -> None:
        if self._descriptor is None:
            raise OSError(9, "the journal is not open", str(self.path))
        try:
            written = 0
            while written < len(data):
                written += os.pwrite(self._descriptor, data[written:], self._size + written)
        except OSError:
            with contextlib.suppress(OSError):
                os.ftruncate(self._descriptor, self._size)
            raise
        self._size += len(data)
