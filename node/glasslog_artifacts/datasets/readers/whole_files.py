"""Read whole files as records: batch small files or samples into chunks, and note what they hold (D2, D3, D18)."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from hashlib import sha256
from mimetypes import guess_type

from glasslog_artifacts.datasets.chunks import DigestOptions, RecordDigests, key_columns
from glasslog_artifacts.datasets.options import ReaderNotes, ReadOptions
from glasslog_artifacts.datasets.readers.content_kinds import classify_file
from glasslog_artifacts.datasets.readers.magic_bytes import (
    HEAD_BYTES,
    identify_error_page,
    identify_format,
    is_text,
)
from glasslog_artifacts.datasets.readers.source_files import split_compression
from glasslog_artifacts.datasets.record_digests import (
    TEXT_BYTES_MAX,
    Record,
    gather_records,
    read_bytes,
    read_contents,
    read_sample,
)
from glasslog_artifacts.files.file_listing import Place, read_small_file
from glasslog_artifacts.files.placeholder_files import recognise_pointer

CONTENT_BYTES_MAX = TEXT_BYTES_MAX  # per file: up to this size no content causes an error


@dataclass(frozen=True, slots=True)
class FilesChunk:
    """A chunk of whole files from the archive or folder ``name``, one record each; ``texts`` as in ``ReadOptions``."""

    name: str
    contents: list[bytes]
    texts: bool

    def records(self, limit: int | None = None) -> list[Record]:
        """Return the records."""
        return read_contents(self.contents[:limit], texts=self.texts).list_records()

    def keys(self, keying: DigestOptions) -> RecordDigests:
        """Return the records' index keys; raises as ``key_columns``."""
        return key_columns(self.name, [read_contents(self.contents, texts=self.texts)], keying)


@dataclass(frozen=True, slots=True)
class SamplesChunk:
    """A chunk of WebDataset samples from the archive ``name``; each maps part names to file contents."""

    name: str
    samples: list[dict[str, bytes]]
    texts: bool

    def records(self, limit: int | None = None) -> list[Record]:
        """Return the records."""
        return list(map(self._read, self.samples[:limit]))

    def keys(self, keying: DigestOptions) -> RecordDigests:
        """Return the records' index keys; raises as ``key_columns``."""
        return key_columns(self.name, [gather_records(self.records())], keying)

    def _read(self, sample: dict[str, bytes]) -> Record:
        return read_sample({part: read_bytes((data,), texts=self.texts) for part, data in sample.items()})


def read_small_record(place: Place) -> bytes | None:
    """Return a file's content; None if the file is large or may have to be refused."""
    read = read_small_file(place, at_place=False)  # the same checks as `read_source`
    return None if read is None or recognise_pointer(read[1]) is not None else read[1]


def describe_small_files(
    names: Sequence[str], contents: Sequence[bytes], options: ReadOptions, notes: ReaderNotes
) -> list[bytes]:
    """Classify small files, add the notes of ``note_whole``, and return the SHA-256 of each."""
    for name, data in zip(names, contents, strict=True):
        head = data[:HEAD_BYTES]
        notes.contents |= classify_file(name, head, len(data))
        note_whole(name, head, options, notes)
    return [sha256(data).digest() for data in contents]


def note_whole(name: str, head: bytes, options: ReadOptions, notes: ReaderNotes) -> None:
    """Add a note for the user that a whole file was taken as one record by default."""
    if options.format == "auto" and options.reading != 1:
        notes.add(_describe_whole(name, head), name)


def _describe_whole(name: str, head: bytes) -> str:
    if not head:
        return "empty, and one record"
    stem, dot, suffixes = name.rpartition("/")[2].partition(".")
    is_compressed, is_page_suspect, is_image = _classify_name(f"x{dot}{suffixes}" if stem and ":" not in name else name)
    if is_compressed:
        return "compressed, and taken as one record; --format lines reads the lines in it"
    found = identify_format(name, head)
    if found is not None and found.holds_rows:
        return f"{found.what}, taken as one record; to read the records in it, {found.step}"
    if is_page_suspect and (page := identify_error_page(name, head)) is not None:
        return f"{page.what}; it is one record all the same"
    if not is_image and is_text(head):
        return "the whole file is one record; --format lines makes each of its lines one"
    return "the whole file is one record"


@lru_cache(1_024)
def _classify_name(name: str) -> tuple[bool, bool, bool]:
    """Return, from a file's suffixes: whether it is compressed, not text, or an image."""
    kind = guess_type(name)[0] or "text/"
    is_compressed = split_compression(name)[1] != ""
    return is_compressed, not kind.startswith("text/"), kind.startswith("image/")
