"""Search journals for the run that trained some weights, so that a later run can be linked to it (publishing.md)."""

from __future__ import annotations

import mmap
import os
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from glasslog.custody import EventKind, Record, RunStart
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import cannot_write
from glasslog_host.files.locks import NoLocksError, lock_file
from glasslog_lab.derivation.run_states import Run
from glasslog_lab.recorder.environment import SAME_RUN
from glasslog_lab.recorder.journal import BOUNDARY, frame, read_start


@dataclass(frozen=True, slots=True)
class TrainedWeights:
    """The weights with the content root ``root``, which ``run`` had after ``step``."""

    run: Run
    step: int
    root: bytes

    @property
    def ends_segment(self) -> bool:
        """Whether a segment's attestation names the weights. Otherwise only its steps root commits to them."""
        return any(segment.params == self.root for segment, _ in self.run.journal.segments)

    @property
    def is_visible(self) -> bool:
        """Whether readers can place the weights: a segment names them, or its range of steps includes theirs."""
        ranges = (range(segment.first_step, segment.last_step) for segment, _ in self.run.journal.segments)
        return self.ends_segment or any(self.step in steps for steps in ranges)


class RunCatalog:
    """The journals that one command may need. Each is parsed on first use, and at most once.

    Attributes:
        unreadable: The journals whose start record cannot be read, with the reason.
    """

    def __init__(self, paths: Iterable[Path]) -> None:
        self._starts, self._runs = dict[Path, RunStart](), dict[Path, Run]()
        self.unreadable = dict[Path, OperatingError]()
        for path in {path.resolve(): path for path in paths}.values():
            try:
                self._starts[path] = read_start(path)
            except OperatingError as error:
                self.unreadable[path] = error

    def open(self, path: Path) -> Run:
        """Return the run of a journal; raises as ``read_journal``."""
        if (key := path.resolve()) not in self._runs:
            self._runs[key] = Run(path)
        return self._runs[key]

    def list_primary(self) -> list[Path]:
        """Return the journals in the order in which their runs started, without ranks that duplicate another."""
        primary = (path for path, start in self._starts.items() if SAME_RUN not in start.environment)
        return sorted(primary, key=lambda path: self._starts[path].started)

    def list_before(self, later: Run, excluded: Collection[bytes] = ()) -> list[Path]:
        """Return the journals of the runs that ``later`` may continue, the most likely first.

        Start times only set the order, because the clocks of two clusters can differ. ``excluded`` are run IDs.
        """
        folder = later.path.resolve().parent

        def rank(path: Path) -> tuple[bool, bool, int]:
            age = later.start.started - self._starts[path].started
            return age < 0, path.resolve().parent != folder, abs(age)

        others = (path for path in self.list_primary() if self._starts[path].run not in (later.start.run, *excluded))
        return sorted(others, key=rank)

    def find_trainer(self, root: bytes | None, paths: Sequence[Path]) -> TrainedWeights | None:
        """Return the first of these runs that trained the weights. A run that only loaded them does not count.

        Raises:
            OperatingError: as ``read_journal``, if a journal that has the root is damaged.
        """
        for path in paths:
            if root is not None and self._starts[path].initial_params != root and _contains(path, root):
                run = self.open(path)
                if (step := _find_step(run, root)) is not None:
                    return TrainedWeights(run, step, root)
        return None


def _contains(path: Path, root: bytes) -> bool:
    """Return whether a journal may have a root. This is much faster than parsing, and a sweep leaves many journals."""
    with (
        suppress(OSError, ValueError),
        path.open("rb") as file,
        mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as data,
    ):
        return data.find(root) >= 0
    return True


def _find_step(run: Run, root: bytes) -> int | None:
    """Return the step that first gave a run these weights; None if it never had them, or loaded them."""
    for records in (*(records for _, records in run.journal.segments), run.journal.open_records):
        for event in (Record.decode(data).event for data in records if root in data):
            if event.params == root:
                is_loaded = event.kind in (EventKind.RESUME, EventKind.ROLLBACK) or event.params_step == 0
                return None if is_loaded else event.params_step
    return None


def ensure_segment(run: Run, root: bytes, *, dry_run: bool) -> bool:
    """Return whether an ended segment has these weights, after ending the segment that a killed job left open.

    The boundary is appended to the journal, so that a replay, the follower and a later resume all see the segment
    that is attested. Its time is that of the journal's last write, so a dry run gives the same attestation.
    The result is False if the weights are in the open segment of a job that is still running.

    Raises:
        OperatingError: FILE-08 without locks, a job that is still running cannot be told from a killed one.
    """
    journal = run.journal
    if not journal.open_records or any(root in data for _, records in journal.segments for data in records):
        return True
    is_written = not dry_run and os.access(run.path, os.W_OK)  # nothing can resume a read-only journal
    with run.path.open("r+b" if is_written else "rb") as file:
        try:
            if not lock_file(file, shared=not is_written):
                return False
        except NoLocksError as error:
            step = "when the job has ended, copy the records folder to a local disk, and give the copy with --run"
            raise cannot_write(run.path, error, step) from error
        status = os.fstat(file.fileno())
        if status.st_size != journal.size + journal.torn:
            return False
        ended = int(status.st_mtime)
        if is_written:
            boundary = frame(BOUNDARY, journal.chain.open_segment(ended).encode())
            file.truncate(journal.size)
            file.seek(journal.size)
            file.write(boundary)
            file.flush()
            os.fsync(file.fileno())
            journal.size, journal.torn = journal.size + len(boundary), 0
    journal.segments.append((journal.chain.end_segment(ended), journal.open_records))
    journal.open_records = []
    return True
