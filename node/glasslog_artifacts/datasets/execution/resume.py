"""Save the progress of a dataset run, so that the same command resumes after an interruption (D25).

The folder INDEX.partial holds an append-only file for each kind of key, and a journal. Each journal line is a checksum
and a JSON object with the valid length of the key files and what was found since the previous line. Each checksum
covers all earlier lines, the options, the secret and the software. So no fsync is needed: a torn write fails its
checksum, and work resumes from the last valid line.
"""

from __future__ import annotations

import json
import os
import stat
import time
import zlib
from collections.abc import Callable, Generator, Iterator
from contextlib import ExitStack, contextmanager, suppress
from hashlib import sha256
from pathlib import Path
from typing import Any, BinaryIO, Protocol

from glasslog_artifacts.datasets.chunks import Job, digest_job
from glasslog_artifacts.datasets.execution.run_summary import RunSummary
from glasslog_artifacts.datasets.execution.scheduler import FilePosition, TaskResult, digest_file
from glasslog_artifacts.datasets.index.index_file import KEPT_NAMES, LEVELS, DatasetFile, find_work_folder
from glasslog_artifacts.datasets.options import ReaderNotes, ReadPlan
from glasslog_artifacts.datasets.readers.source_files import OnRead
from glasslog_artifacts.datasets.record_schema import ShapeCollector
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import HAS_MODES, NOFOLLOW, PLAIN, cannot_write, replace_file
from glasslog_host.files.locks import NoLocksError, hold_lock
from glasslog_host.files.output_files import check_output
from glasslog_host.text_files import quote

SAVE_SECONDS = 1.0  # between two journal lines
_CHUNK_BYTES = 1 << 20

type _Line = dict[str, Any]


class FileDigester(Protocol):
    """A source of file digests, to check that saved work is still valid."""

    def digest(self, count: int, on_read: OnRead) -> Iterator[bytes | None]:
        """Yield the SHA-256 of the first ``count`` files; None for an unreadable file."""
        ...


class WorkFolder:
    """The open work folder of a dataset run. ``keys`` has one file for each kind of record key (digest)."""

    def __init__(self, index: Path, job: Job, planned: ReadPlan, stack: ExitStack) -> None:
        self._index, self._job, self._planned, self._stack = index, job, planned, stack
        self.keys = [self._open(name) for name in LEVELS]
        self._journal = self._open("journal")
        self._sums = [0] * len(LEVELS)
        self._check = b""  # the last line's checksum
        self.found = RunSummary()
        self._saved = RunSummary()  # the shapes already saved, and the notes not yet saved
        self._saved_files, self._saved_at = 0, time.monotonic()
        self._whole: tuple[int, FilePosition | None] = (-1, None)  # index and digest of a file that is read by seeking

    def resume(self, digests: FileDigester | None, on_read: OnRead) -> str | None:
        """Restore the valid part of an interrupted run and return a status line. Without ``digests``, start over."""
        with self.writing():
            has_left = digests is not None and self._journal.seek(0, os.SEEK_END) > 0
            lines = self._read_journal() if has_left else []
            why = "its options, secret or software differ, or its journal is damaged" if not lines else None
            if (whole := self._count_whole(lines)) < len(lines):
                lines, why = lines[:whole], "its saved keys are damaged"
            if digests is not None and (same := self._count_same(lines, digests, on_read)) is not None:
                lines, why = lines[: same[0]], f"{quote(same[1])} has changed"
            for line in lines:
                self._take_line(line)
            last: _Line = lines[-1] if lines else {"end": 0, "keys": [(0, 0)] * len(LEVELS), "check": b""}
            for file, size in zip(
                (self._journal, *self.keys), (last["end"], *(state[0] for state in last["keys"])), strict=True
            ):
                if file.seek(0, os.SEEK_END) != size:  # ext4 flushes to disk on any truncation
                    file.truncate(file.seek(size))
        self._check, self._sums = last["check"], [state[1] for state in last["keys"]]
        self._saved_files, self._saved_at = len(self.found.files), time.monotonic()
        if not lines:
            return f"starting over instead of resuming an earlier run: {why}" if has_left else None
        message = f"resuming an earlier run, which digested {self.found.records} records"
        return message if why is None else f"{message}; the rest of that run's work is repeated: {why}"

    def take(self, result: TaskResult) -> None:
        """Append the next task's result; raises OperatingError FILE-08."""
        found = self.found
        with self.writing():
            for level, parts in enumerate(result.keys):
                for part in parts:
                    self.keys[level].write(part)
                    self._sums[level] = zlib.crc32(part, self._sums[level])
        found.add(result, self._planned)
        self._saved.notes.merge(result.notes)
        is_last = len(found.files) == len(self._planned)
        if time.monotonic() - self._saved_at >= SAVE_SECONDS or (is_last and self._check):
            self._save()

    @contextmanager
    def write_index(self) -> Generator[BinaryIO]:
        """Open the index for writing; it gets its name only when complete. Raises OperatingError FILE-08."""
        partial = find_work_folder(self._index) / "index"
        with self.writing():
            with open(os.open(partial, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | NOFOLLOW | PLAIN, 0o666), "wb") as file:  # noqa: PTH123  opens a descriptor
                yield file
                file.flush()
                os.fsync(file.fileno())
            check_output(self._index)
            replace_file(partial, self._index)

    @contextmanager
    def writing(self) -> Generator[None]:
        """Convert OSError to OperatingError FILE-08."""
        try:
            yield
        except OSError as error:
            raise cannot_write(find_work_folder(self._index), error) from error

    def _open(self, name: str) -> BinaryIO:
        descriptor = os.open(find_work_folder(self._index) / name, os.O_RDWR | os.O_CREAT | NOFOLLOW | PLAIN, 0o600)
        file = open(descriptor, "r+b")  # noqa: PTH123, SIM115  a descriptor, which the stack closes
        self._stack.callback(_close, file)
        return file

    def _save(self) -> None:
        found, mark, at = self.found, self.found.mark, len(self.found.files)
        if mark is not None and not mark.size:
            if self._whole[0] != at:
                self._whole = at, digest_file(self._planned[at][0])
            if (whole := self._whole[1]) is None or whole.state != mark.state:
                return  # the file changed, and will be refused
            mark = whole._replace(chunks=mark.chunks)
        new = zip(found.files[self._saved_files :], self._planned[self._saved_files : at], strict=True)
        line: _Line = {
            "files": [
                (entry.name, form, entry.size, entry.sha256.hex(), entry.records, found.md5.get(entry.name, b"").hex())
                for entry, (_, form) in new
            ],
            "mark": mark and (*self._name(at), mark.chunks, mark.size, mark.sha256.hex(), mark.state),
            "counts": (found.records, found.in_files, found.sequences, found.without_text, found.urls),
            "keys": [(file.tell(), checksum) for file, checksum in zip(self.keys, self._sums, strict=True)],
            "notes": self._saved.notes.take().as_plain(),
        }
        if found.shapes.as_plain() != self._saved.shapes.as_plain():
            line["shapes"] = found.shapes.as_plain()
            self._saved.shapes.merge(found.shapes)
        text = json.dumps(line, separators=(",", ":")).encode() + b"\n"
        self._check = _chain(self._check or digest_job(self._job), text)
        with self.writing():
            for file in self.keys:
                file.flush()
            self._journal.write(self._check + b" " + text)
            self._journal.flush()
        self._saved_files, self._saved_at = at, time.monotonic()

    def _name(self, at: int) -> list[object]:
        """Return the name and format of file number ``at``; an empty list if there is no such file."""
        return [part for source, form in self._planned[at : at + 1] for part in (source.name, form)]

    def _read_journal(self) -> list[_Line]:
        """Return the journal's lines up to the first whose checksum fails."""
        lines, check, end = list[_Line](), digest_job(self._job), self._journal.seek(0)
        for written in self._journal:
            checksum, _, text = written.partition(b" ")
            if checksum != (check := _chain(check, text)):
                break
            end += len(written)
            lines.append(json.loads(text) | {"check": check, "end": end})
        return lines

    def _count_whole(self, lines: list[_Line]) -> int:
        """Return the number of journal lines for which the key files are intact."""
        sums = [0] * len(LEVELS)
        for count, line in enumerate(lines):
            for level, (file, (size, checksum)) in enumerate(zip(self.keys, line["keys"], strict=True)):
                while data := file.read(min(_CHUNK_BYTES, size - file.tell())):
                    sums[level] = zlib.crc32(data, sums[level])
                if (file.tell(), sums[level]) != (size, checksum):
                    return count
        return len(lines)

    def _count_same(self, lines: list[_Line], digests: FileDigester, on_read: OnRead) -> tuple[int, str] | None:
        """Hash the dataset's files again. If one changed, return how many journal lines precede it, and its name."""
        files = [file for line in lines for file in line["files"]]
        named = next((at for at, file in enumerate(files) if file[:2] != self._name(at)), len(files))
        now = zip(digests.digest(named, on_read), files, strict=False)
        same = next((at for at, (digest, file) in enumerate(now) if digest != bytes.fromhex(file[3])), named)
        if same < len(files):
            name: str = files[same][0]
        elif not lines or (mark := lines[-1]["mark"]) is None or self._is_marked(same, mark, on_read):
            return None
        else:
            name = mark[0]
        count = ended = 0
        for line in lines:
            ended += len(line["files"])
            if ended + (line["mark"] is not None) > same:
                break
            count += 1
        return count, name

    def _is_marked(self, at: int, written: list[Any], on_read: OnRead) -> bool:
        if written[:2] != self._name(at):
            return False
        mark = _read_mark(written)
        return digest_file(self._planned[at][0], mark.size, on_read) == mark._replace(chunks=0)

    def _take_line(self, line: _Line) -> None:
        found = self.found
        for name, _, size, digest, records, md5 in line["files"]:
            found.files.append(DatasetFile(name, size, bytes.fromhex(digest), records))
            if md5:
                found.md5[name] = bytes.fromhex(md5)
        found.mark = None if line["mark"] is None else _read_mark(line["mark"])
        found.records, found.in_files, found.sequences, found.without_text, found.urls = line["counts"]
        found.notes.merge(ReaderNotes.from_plain(line["notes"]))
        if "shapes" in line:
            found.shapes = ShapeCollector.from_plain(line["shapes"])


def _read_mark(written: list[Any]) -> FilePosition:
    chunks, size, digest, (length, modified) = written[2:]
    return FilePosition(chunks, size, bytes.fromhex(digest), (length, modified))


def _chain(before: bytes, text: bytes) -> bytes:
    return sha256(before + text).hexdigest().encode()


def _close(file: BinaryIO) -> None:
    with suppress(OSError):  # a full disk fails here again
        file.close()


@contextmanager
def open_work_folder(
    index: Path, job: Job, planned: ReadPlan, report: Callable[[str], object]
) -> Generator[WorkFolder]:
    """Open and lock the work folder. It is kept only if work was saved and the failure was not in the data.

    Raises:
        OperatingError: FILE-08 it cannot be written, or another run has locked it.
    """
    folder = find_work_folder(index)
    if index.exists() and not index.is_file():
        refuse("FILE-08", f"cannot write {index}: it is not a regular file, and the index would replace it")
    with ExitStack() as stack:
        try:
            _lock_folder(folder, stack)
        except OSError as error:
            raise cannot_write(folder, error) from error
        is_kept = False
        try:
            with ExitStack() as files:
                try:
                    work = WorkFolder(index, job, planned, files)
                except OSError as error:
                    raise cannot_write(folder, error) from error
                yield work
        except BaseException as error:
            is_refused = isinstance(error, OperatingError) and error.code.startswith(("DATA", "OVERLAP"))
            with suppress(OSError):
                is_kept = not is_refused and (folder / "journal").stat().st_size > 0
            if is_kept:
                report(f"progress is saved in {folder}: run the same command to resume")
            raise
        finally:
            _remove(folder, ("index",) if is_kept else KEPT_NAMES[:-1])
            if not is_kept:
                stack.close()  # Windows cannot remove an open file
                _remove(folder, KEPT_NAMES[-1:])
                with suppress(OSError):
                    folder.rmdir()


def _lock_folder(folder: Path, stack: ExitStack) -> None:
    """Create or reuse the folder and lock it. Discard its contents if other users could have written them."""
    if folder.is_symlink() or folder.is_file():  # a link could lead the secret keys elsewhere
        folder.unlink()
    folder.mkdir(mode=0o700, exist_ok=True)
    try:
        stack.enter_context(hold_lock(folder / "lock", wait=False))
    except BlockingIOError:
        refuse(
            "FILE-08",
            f"cannot write {folder}: another command is using it",
            "wait for that command to finish, or name another --index",
        )
    except NoLocksError:  # as on some Lustre and NFS mounts
        pass
    found = folder.stat()
    if HAS_MODES and (found.st_uid != os.geteuid() or found.st_mode & (stat.S_IRWXG | stat.S_IRWXO)):
        with suppress(PermissionError):  # a file system without modes
            folder.chmod(0o700)
        for name in KEPT_NAMES[:-1]:
            (folder / name).unlink(missing_ok=True)


def _remove(folder: Path, names: tuple[str, ...]) -> None:
    for name in names:
        with suppress(OSError):
            (folder / name).unlink()
