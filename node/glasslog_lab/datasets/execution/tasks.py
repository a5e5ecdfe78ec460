from __future__ import annotations

from collections.abc import Generator, Iterable
from dataclasses import dataclass, field
from itertools import takewhile
from pathlib import Path
from typing import NamedTuple, TypeAlias

from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote
from glasslog_lab.datasets.chunks import Chunk, Job, RecordDigests
from glasslog_lab.datasets.options import ReaderNotes, ReadPlan, RecordFormat
from glasslog_lab.datasets.readers.dispatch import read_chunks
from glasslog_lab.datasets.readers.source_files import OnRead, SourceFile, open_source, preload_objects, read_source
from glasslog_lab.datasets.readers.whole_files import FilesChunk, describe_small_files, read_small_files
from glasslog_lab.datasets.record_schema import ShapeCollector
from glasslog_lab.walking import Place

BATCH_KEYS_BYTES_MAX = 128 << 20  # per task: a small file can expand to very many records


PlainReadPlan: TypeAlias = list[
    tuple[str, Place, RecordFormat | None]
]  # name, location and format as plain tuples, which pickle fast
FileEnd: TypeAlias = tuple[int, int, bytes, bytes | None]
"""A finished file: the result's record count at the file's end, its size, its SHA-256, and its MD5 if needed.

A named tuple would take six times as long to send between processes.
"""


class FilePosition(NamedTuple):
    """A position in a file: after ``pieces`` chunks, split from its first ``size`` bytes, which hash to ``sha256``.

    ``size`` is 0 if a library seeks in the file. ``state`` is the file's ``Reading.state``.
    """

    pieces: int
    size: int
    sha256: bytes
    state: tuple[int, int]


@dataclass(slots=True)
class TaskResult:
    """The result for a range of consecutive records, which ends at ``mark`` or else at the end of a file.

    ``keys`` holds the keys of the records, of their normal forms and of their n-grams, each in order.
    """

    keys: tuple[list[bytes], list[bytes], list[bytes]] = field(default_factory=lambda: ([], [], []))
    records: int = 0
    sequences: int = 0
    without_text: int = 0
    shapes: ShapeCollector = field(default_factory=ShapeCollector)
    notes: ReaderNotes = field(default_factory=ReaderNotes)
    ends: list[FileEnd] = field(default_factory=list[FileEnd])
    mark: FilePosition | None = None
    fault: OperatingError | None = None  # in the file after the last finished one

    def add(self, keyed: RecordDigests) -> int:
        """Append a chunk's digests, and return the size of its keys in bytes."""
        self.keys[0].append(keyed.exact)
        self.keys[1].append(keyed.normal)
        self.records += len(keyed.exact) // 32
        self.shapes.merge(keyed.shapes)
        if keyed.sequences is None:
            return len(keyed.exact) + len(keyed.normal)
        self.keys[2].append(keyed.sequences.keys)
        self.sequences += keyed.sequences.seen
        self.without_text += keyed.sequences.without_text
        return len(keyed.exact) + len(keyed.normal) + len(keyed.sequences.keys)


def read_batch(job: Job, files: ReadPlan) -> TaskResult:
    """Digest whole files. Stop early at an error, or in the middle of a file once the keys take too much memory."""
    found, key_bytes = TaskResult(), 0
    options, keying, notes = job.options, job.keying, found.notes
    try:
        if len(files) > 1 and not isinstance(files[0][0].place, str | Path):
            sources = preload_objects([source for source, _ in files])
            files = [(source, form) for source, (_, form) in zip(sources, files, strict=True)]
        while len(found.ends) < len(files):
            if files[len(found.ends)][1] == "files" and _read_small(job, files, found):
                continue
            source, form = files[len(found.ends)]
            with read_source(source, with_md5=source.name in job.wants_md5) as reading:
                if form is not None:
                    for pieces, piece in enumerate(read_chunks(source, form, reading, options, notes), 1):
                        key_bytes += found.add(piece.keys(keying))
                        if key_bytes > BATCH_KEYS_BYTES_MAX:
                            found.mark = FilePosition(pieces, 0, b"", reading.state)
                            break
            digests = reading.digests()
            if found.mark is not None:
                found.mark = found.mark._replace(size=reading.size, sha256=digests["sha256"])
                break
            found.ends.append((found.records, reading.size, digests["sha256"], digests.get("md5")))
    except OperatingError as error:
        found.fault = error
    if len(files) > 1:
        found.keys = ([b"".join(found.keys[0])], [b"".join(found.keys[1])], [b"".join(found.keys[2])])
    return found


def read_listed(job: Job, files: PlainReadPlan) -> TaskResult:
    """Run ``read_batch`` on files given as plain tuples."""
    return read_batch(job, [(SourceFile(name, place), form) for name, place, form in files])


def _read_small(job: Job, files: ReadPlan, found: TaskResult) -> bool:
    """Digest the next small whole-file records as one chunk; return whether there were any."""
    rest = (files[at] for at in range(len(found.ends), len(files)))
    whole = takewhile(lambda file: file[1] == "files" and file[0].name not in job.wants_md5, rest)
    if not (contents := read_small_files(source for source, _ in whole)):
        return False
    names = [source.name for source, _ in files[len(found.ends) : len(found.ends) + len(contents)]]
    digests, first = describe_small_files(names, contents, job.options, found.notes), found.records + 1
    found.add(FilesChunk(names[0], contents, job.options.texts).keys(job.keying))
    found.ends += [(first + at, len(data), digests[at], None) for at, data in enumerate(contents)]
    return True


def split_file(
    job: Job, source: SourceFile, form: RecordFormat | None, behind: FilePosition | None, on_read: OnRead
) -> Generator[tuple[Chunk | None, TaskResult]]:
    """Yield a file's chunks, each with a result that lacks only its keys, and then the result that ends the file.

    Chunks up to ``behind`` are skipped, but their bytes are still read for the file's digest.

    Raises:
        OperatingError: as ``read_source`` and ``read_chunks``; DATA-12 the file changed since ``behind`` was recorded.
    """
    notes, is_same = ReaderNotes(), behind is None
    with read_source(source, on_read, with_md5=source.name in job.wants_md5) as reading:
        state = reading.state
        pieces: Iterable[Chunk] = () if form is None else read_chunks(source, form, reading, job.options, notes)
        for count, piece in enumerate(pieces, 1):
            mark = FilePosition(count, reading.size, reading.digests()["sha256"], state)
            if behind is None or count > behind.pieces:
                yield piece, TaskResult(notes=notes.take(), mark=mark)
            elif count == behind.pieces:
                is_same = mark[:3] == behind[:3]
    digests = reading.digests()
    if not is_same and behind is not None and digests["sha256"] != behind.sha256:
        refuse("DATA-12", f"{quote(source.name)} changed while it was read")
    yield None, TaskResult(notes=notes, ends=[(0, reading.size, digests["sha256"], digests.get("md5"))])


def digest_chunk(job: Job, piece: Chunk) -> RecordDigests:
    """Return a chunk's keys."""
    return piece.keys(job.keying)


def digest_file(
    source: SourceFile, most: int | None = None, on_read: OnRead = lambda _count: None
) -> FilePosition | None:
    """Hash a file, or its first ``most`` bytes, into a position before any chunk; None if it is unreadable."""
    try:
        with open_source(source, on_read) as reading:
            while reading.size != most and reading.read(1 << 20 if most is None else min(1 << 20, most - reading.size)):
                pass
            return FilePosition(0, reading.size, reading.digests()["sha256"], reading.state)
    except OperatingError:
        return None


def digest_files(files: ReadPlan, on_read: OnRead = lambda _count: None) -> list[bytes | None]:
    """Return the SHA-256 of each file; None for an unreadable file."""
    return [None if (found := digest_file(source, None, on_read)) is None else found.sha256 for source, _ in files]
