"""Read whole files as records: batch small files or samples into chunks, and note what they hold (D2, D3, D18)."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from hashlib import sha256
from mimetypes import guess_type

from glasslog.records.unicode import is_newer
from glasslog_artifacts.datasets.chunks import DigestOptions, RecordDigests, insert_digests, key_records
from glasslog_artifacts.datasets.options import ReaderNotes, ReadOptions
from glasslog_artifacts.datasets.readers.content_kinds import classify_file
from glasslog_artifacts.datasets.readers.magic_bytes import (
    HEAD_BYTES,
    DetectedFormat,
    identify_error_page,
    identify_format,
    is_text,
)
from glasslog_artifacts.datasets.readers.source_files import split_compression
from glasslog_artifacts.datasets.record_digests import TEXT_BYTES_MAX, Record, read_bytes, read_sample
from glasslog_artifacts.datasets.record_schema import SHAPES_MAX, ShapeCollector
from glasslog_artifacts.files.file_listing import Place, read_small_file
from glasslog_artifacts.files.placeholder_files import recognise_pointer
from glasslog_host.native_extension import has_native_extension

CONTENT_BYTES_MAX = TEXT_BYTES_MAX  # per file: up to this size no content causes an error


@dataclass(frozen=True, slots=True)
class FilesChunk:
    """A chunk of whole files from the archive or folder ``name``, one record each; ``texts`` as in ``ReadOptions``."""

    name: str
    contents: list[bytes]
    texts: bool

    def records(self, limit: int | None = None) -> list[Record]:
        """Return the records."""
        return [self.record(at) for at in range(len(self.contents))[:limit]]

    def keys(self, keying: DigestOptions) -> RecordDigests:
        """Return the records' index keys."""
        return _key(self, self.contents, None, keying)

    def record(self, at: int) -> Record:
        """Return the record at an index."""
        return read_bytes((self.contents[at],), texts=self.texts)


@dataclass(frozen=True, slots=True)
class SamplesChunk:
    """A chunk of WebDataset samples from the archive ``name``; each maps part names to file contents."""

    name: str
    samples: list[dict[str, bytes]]
    texts: bool

    def records(self, limit: int | None = None) -> list[Record]:
        """Return the records."""
        return [self.record(at) for at in range(len(self.samples))[:limit]]

    def keys(self, keying: DigestOptions) -> RecordDigests:
        """Return the records' index keys; raises as ``key_records``."""
        return _key(self, [data for sample in self.samples for data in sample.values()], self.samples, keying)

    def record(self, at: int) -> Record:
        """Return the record at an index."""
        return read_sample({part: read_bytes((data,), texts=self.texts) for part, data in self.samples[at].items()})


def _key(
    chunk: FilesChunk | SamplesChunk, contents: list[bytes], parts: list[dict[str, bytes]] | None, keying: DigestOptions
) -> RecordDigests:
    """Return a chunk's index keys, from the native extension if available; Python handles skipped records."""
    if keying.sequences is not None or not has_native_extension():
        return key_records(chunk.name, chunk.records(), keying)
    from glasslog_kernel.file_records import key_contents

    secret = b"" if keying.blinding is None else keying.blinding.secret
    fields = keying.normal_fields if keying.normal else None
    native = key_contents(contents, parts, secret, fields, SHAPES_MAX + 1, is_newer)
    left, shapes = key_records(chunk.name, [chunk.record(at) for at in native.left], keying), ShapeCollector()
    shapes.add(chunk.record(at) for at in native.unlike)
    places = [at - before for before, at in enumerate(native.left)]
    return insert_digests(RecordDigests(native.exact, native.normal, shapes), places, left)


def read_small_record(place: Place) -> bytes | None:
    """Return a file's content; None if the file is large or may have to be refused."""
    read = read_small_file(place, at_place=False)  # the same checks as `read_source`
    return None if read is None or recognise_pointer(read[1]) is not None else read[1]


def describe_small_files(
    names: Sequence[str], contents: Sequence[bytes], options: ReadOptions, notes: ReaderNotes
) -> list[bytes]:
    """Classify small files, add the notes of ``note_whole``, and return the SHA-256 of each."""
    if has_native_extension():
        from glasslog_kernel.file_hashing import describe_files

        digests, texts = describe_files(contents, HEAD_BYTES)
    else:
        digests, texts = [sha256(data).digest() for data in contents], bytes(len(contents))
    is_noted = _is_noted(options)
    for name, data, is_sure_text in zip(names, contents, map(bool, texts), strict=True):
        head = data[:HEAD_BYTES]
        notes.contents |= classify_file(name, head, len(data), is_sure_text=is_sure_text)
        if is_noted:
            notes.add(_describe_whole(name, head, is_sure_text=is_sure_text), name)
    return digests


def note_whole(name: str, head: bytes, options: ReadOptions, notes: ReaderNotes) -> None:
    """Add a note for the user that a whole file was taken as one record by default."""
    if _is_noted(options):
        notes.add(_describe_whole(name, head), name)


def _is_noted(options: ReadOptions) -> bool:
    return options.format == "auto" and options.reading != 1


def _describe_whole(name: str, head: bytes, *, is_sure_text: bool = False) -> str:
    if not head:
        return "empty, and one record"
    stem, dot, suffixes = name.rpartition("/")[2].partition(".")
    is_compressed, found, is_page_suspect, is_image = _classify_name(
        f"x{dot}{suffixes}" if stem and ":" not in name else name
    )
    if is_compressed:
        return "compressed, and taken as one record; --format lines reads the lines in it"
    if not is_sure_text:  # text has no magic bytes
        found = identify_format(name, head)
    if found is not None and found.holds_rows:
        return f"{found.what}, taken as one record; to read the records in it, {found.step}"
    if is_page_suspect and (page := identify_error_page(name, head)) is not None:
        return f"{page.what}; it is one record all the same"
    if not is_image and (is_sure_text or is_text(head)):
        return "the whole file is one record; --format lines makes each of its lines one"
    return "the whole file is one record"


@lru_cache(1_024)
def _classify_name(name: str) -> tuple[bool, DetectedFormat | None, bool, bool]:
    """Return, from a file's suffixes: whether it is compressed, its format, whether it is non-text or an image."""
    kind = guess_type(name)[0] or "text/"
    is_compressed = split_compression(name)[1] != ""
    return is_compressed, identify_format(name, b""), not kind.startswith("text/"), kind.startswith("image/")
