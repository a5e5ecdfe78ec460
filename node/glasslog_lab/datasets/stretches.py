"""What is found in a stretch of a data set, and the tasks that find it: whole files, or a piece of one (D24)."""

from __future__ import annotations

from collections.abc import Generator, Iterable
from dataclasses import dataclass, field
from itertools import takewhile
from pathlib import Path
from typing import NamedTuple, TypeAlias

from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote
from glasslog_lab.datasets.contents import Files
from glasslog_lab.datasets.options import Notes, Planned, RecordFormat
from glasslog_lab.datasets.pieces import Job, Keyed, Piece
from glasslog_lab.datasets.reading import read_pieces
from glasslog_lab.datasets.shapes import SeenShapes
from glasslog_lab.datasets.sources import FoundFile, OnRead, open_source, preload_objects, read_source
from glasslog_lab.datasets.whole_files import describe_small_files, read_small_files
from glasslog_lab.walking import Place

BATCH_KEYS_BYTES_MAX = 128 << 20  # that one task holds: a small file may expand to very many records


Listed: TypeAlias = list[tuple[str, Place, RecordFormat | None]]  # name, place and form: cheap to send
FileEnd: TypeAlias = tuple[int, int, bytes, bytes | None]
"""A file that was read to its end: behind how many records of a stretch, its size, its SHA-256, its MD5 if wanted.

It is a plain tuple, since a named one takes six times as long from one process to another.
"""


class Mark(NamedTuple):
    """A place in a file: behind ``pieces`` pieces, which were cut from its first ``size`` bytes.

    That is none of them where a library seeks in the file. ``state`` is the file's, as ``Reading.state`` gives it.
    """

    pieces: int
    size: int
    sha256: bytes
    state: tuple[int, int]


@dataclass(slots=True)
class Stretch:
    """What was found in some records that follow one another. It ends at ``mark``, or else with a file.

    Its keys are those of records, of normal forms and of word sequences, each in their order.
    """

    keys: tuple[list[bytes], list[bytes], list[bytes]] = field(default_factory=lambda: ([], [], []))
    records: int = 0
    sequences: int = 0
    without_text: int = 0
    shapes: SeenShapes = field(default_factory=SeenShapes)
    notes: Notes = field(default_factory=Notes)
    ends: list[FileEnd] = field(default_factory=list[FileEnd])
    mark: Mark | None = None
    fault: OperatingError | None = None  # in the file behind the last that ended

    def add(self, keyed: Keyed) -> int:
        """Take the next piece, and return how many bytes its keys are."""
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


def read_batch(job: Job, files: Planned) -> Stretch:
    """Read whole files. It stops early at a fault, and at a mark once it holds too many keys."""
    found, held = Stretch(), 0
    options, keying, notes = job.options, job.keying, found.notes
    try:
        if len(files) > 1 and not isinstance(files[0][0].place, str | Path):
            sources = preload_objects([source for source, _ in files])
            files = [(source, form) for source, (_, form) in zip(sources, files, strict=True)]
        while len(found.ends) < len(files):
            if _read_small(job, files, found):
                continue
            source, form = files[len(found.ends)]
            with read_source(source, with_md5=source.name in job.wants_md5) as reading:
                if form is not None:
                    for pieces, piece in enumerate(read_pieces(source, form, reading, options, notes), 1):
                        held += found.add(piece.keys(keying))
                        if held > BATCH_KEYS_BYTES_MAX:
                            found.mark = Mark(pieces, 0, b"", reading.state)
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


def read_listed(job: Job, files: Listed) -> Stretch:
    """Do what ``read_batch`` does, for files as they are sent."""
    return read_batch(job, [(FoundFile(name, place), form) for name, place, form in files])


def _read_small(job: Job, files: Planned, found: Stretch) -> bool:
    """Read the next files as one piece, as far as they are small and a record each; return whether any were."""
    rest = (files[at] for at in range(len(found.ends), len(files)))
    whole = takewhile(lambda one: one[1] == "files" and one[0].name not in job.wants_md5, rest)
    if not (contents := read_small_files(source for source, _ in whole)):
        return False
    names = [source.name for source, _ in files[len(found.ends) : len(found.ends) + len(contents)]]
    digests, first = describe_small_files(names, contents, job.options, found.notes), found.records + 1
    found.add(Files(names[0], contents, job.options.texts).keys(job.keying))
    found.ends += [(first + at, len(data), digests[at], None) for at, data in enumerate(contents)]
    return True


def cut_file(
    job: Job, source: FoundFile, form: RecordFormat | None, behind: Mark | None, on_read: OnRead
) -> Generator[tuple[Piece | None, Stretch]]:
    """Yield a file's pieces, each with a stretch that lacks only its keys, and at last the stretch that ends the file.

    Pieces up to ``behind`` are passed over. Their bytes are read all the same, for the digest of the file.

    Raises:
        OperatingError: as ``read_source`` and ``read_pieces``; DATA-12 it is not the file that was marked.
    """
    notes, is_same = Notes(), behind is None
    with read_source(source, on_read, with_md5=source.name in job.wants_md5) as reading:
        state = reading.state
        pieces: Iterable[Piece] = () if form is None else read_pieces(source, form, reading, job.options, notes)
        for count, piece in enumerate(pieces, 1):
            mark = Mark(count, reading.size, reading.digests()["sha256"], state)
            if behind is None or count > behind.pieces:
                yield piece, Stretch(notes=notes.take(), mark=mark)
            elif count == behind.pieces:
                is_same = mark[:3] == behind[:3]
    digests = reading.digests()
    if not is_same and behind is not None and digests["sha256"] != behind.sha256:
        refuse("DATA-12", f"{quote(source.name)} changed while it was read")
    yield None, Stretch(notes=notes, ends=[(0, reading.size, digests["sha256"], digests.get("md5"))])


def key_piece(job: Job, piece: Piece) -> Keyed:
    """Return the keys of a piece."""
    return piece.keys(job.keying)


def digest_file(source: FoundFile, most: int | None = None, on_read: OnRead = lambda _count: None) -> Mark | None:
    """Return a mark before any piece that has the digest of a file, or of its first bytes; None: it cannot be read."""
    try:
        with open_source(source, on_read) as reading:
            while reading.size != most and reading.read(1 << 20 if most is None else min(1 << 20, most - reading.size)):
                pass
            return Mark(0, reading.size, reading.digests()["sha256"], reading.state)
    except OperatingError:
        return None


def digest_files(files: Planned, on_read: OnRead = lambda _count: None) -> list[bytes | None]:
    """Return the SHA-256 of each file, None for one that cannot be read."""
    return [None if (found := digest_file(source, None, on_read)) is None else found.sha256 for source, _ in files]
