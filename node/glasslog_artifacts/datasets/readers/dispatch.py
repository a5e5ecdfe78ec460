"""Pass each dataset file to the reader for its format, and classify a sample of its content."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace

from glasslog_artifacts.datasets.chunks import Chunk, ParsedChunk
from glasslog_artifacts.datasets.options import ReaderNotes, ReadOptions, RecordFormat
from glasslog_artifacts.datasets.readers import format_detection
from glasslog_artifacts.datasets.readers.content_kinds import (
    SAMPLE_RECORDS,
    choose_field,
    classify_file,
    classify_later_lines,
    classify_lines,
    classify_values,
)
from glasslog_artifacts.datasets.readers.file_roles import read_partition
from glasslog_artifacts.datasets.readers.format_detection import plan_members
from glasslog_artifacts.datasets.readers.json_reader import read_json
from glasslog_artifacts.datasets.readers.lines import LinesChunk, read_text_lines
from glasslog_artifacts.datasets.readers.magic_bytes import identify_error_page, identify_format
from glasslog_artifacts.datasets.readers.source_files import (
    ByteSource,
    HashingReader,
    InputFile,
    SourceFile,
    expand,
    find_compression,
    refuse_bomb_early,
    refuse_pointer,
)
from glasslog_artifacts.datasets.readers.whole_files import note_whole
from glasslog_artifacts.datasets.record_digests import COLUMN_RECORDS, Meaning, Record, gather_records, read_file
from glasslog_host.errors import OperatingError
from glasslog_host.text_files import quote

_WHOLE = {"files", "unzipped"}
_WHOLE_BYTES = 1 << 20  # of a chunk of whole archive members
_TEXT = {"json", "lines", "csv", "tsv"}  # whose readers always read to the end
_IN_COLUMNS = {"json", "csv", "tsv", "parquet", "arrow"}


def read_records(
    source: SourceFile, form: RecordFormat, reading: HashingReader, options: ReadOptions, notes: ReaderNotes
) -> Iterator[list[Record]]:
    """Yield a file's records in batches; raises as ``read_chunks``."""
    return (chunk.records() for chunk in read_chunks(source, form, reading, options, notes))


def read_chunks(
    source: SourceFile, form: RecordFormat, reading: HashingReader, options: ReadOptions, notes: ReaderNotes
) -> Iterator[Chunk]:
    """Yield a file's chunks in order; raises OperatingError DATA-nn or EXTRA-01."""
    if options.reading != 1 and form != "files" and source.name.lower().endswith(".zip"):
        return _read_archive(source.name, reading, options, notes)
    return _read(source.name, form, reading, options, notes)


def _read_archive(name: str, reading: HashingReader, options: ReadOptions, notes: ReaderNotes) -> Iterator[Chunk]:
    from glasslog_artifacts.datasets.readers.zip_archive import open_archive

    whole, size = list[Record](), 0  # members that are one record each share a chunk, because many are small
    with reading.borrow() as stream, open_archive(name, stream, options) as archive:
        for source, form in plan_members(archive, options, ReaderNotes()):  # format detection took the notes
            if form is None:
                continue
            if whole and (form not in _WHOLE or size >= _WHOLE_BYTES or len(whole) == COLUMN_RECORDS):
                yield ParsedChunk(name, gather_records(whole))
                whole, size = [], 0
            with archive.open(source) as member:
                refuse_pointer(source.name, member.head)
                if form in _WHOLE:
                    whole.append(_read_whole(source.name, member, options, notes))
                    size += member.size
                else:
                    yield from _read(source.name, form, member, options, notes)
    if whole:
        yield ParsedChunk(name, gather_records(whole))


def _read_whole(name: str, reading: InputFile, options: ReadOptions, notes: ReaderNotes) -> Record:
    head = reading.head
    note_whole(name, head, options, notes)
    record = read_file(name, iter(reading.read, b""), texts=options.texts)
    notes.contents |= classify_file(name, head, reading.size)
    return record


def _read(
    name: str, form: RecordFormat, reading: InputFile, options: ReadOptions, notes: ReaderNotes
) -> Iterator[Chunk]:
    if form in _WHOLE:
        record = _read_whole(name, reading, options, notes)
        return iter([ParsedChunk(name, gather_records([record]))])
    chunks = _read_container(name, form, reading, options, notes)
    if form == "lines" or options.field is not None or len(options.normal_fields) == 1:
        return _classify_first(name, form, chunks, options, notes)
    if form not in {"members", "warc"}:  # whose readers classify every record
        notes.contents.add("structured")
    return chunks


def _classify_first(
    name: str, form: RecordFormat, chunks: Iterator[Chunk], options: ReadOptions, notes: ReaderNotes
) -> Iterator[Chunk]:
    """Yield the chunks, and classify the first lines or the first values of the chosen field (D29)."""
    values = list[Meaning]()
    for chunk in chunks:
        if (missing := SAMPLE_RECORDS - len(values)) > 0:
            with suppress(OperatingError):  # reported when the chunk is digested
                values += [choose_field(record.meaning, options.normal_fields) for record in chunk.records(missing)]
            if len(values) == SAMPLE_RECORDS:
                notes.contents |= classify_lines(name, values) if form == "lines" else classify_values(values)
        if form == "lines" and isinstance(chunk, LinesChunk):
            notes.contents |= classify_later_lines(chunk.data)
        yield chunk
    notes.contents |= classify_lines(name, values) if form == "lines" else classify_values(values)


def _read_container(
    name: str, form: RecordFormat, reading: InputFile, options: ReadOptions, notes: ReaderNotes
) -> Iterator[Chunk]:
    """Pass a file to the reader for its format, importing that reader on first use."""
    if options.reading != 1 and form in _IN_COLUMNS and (above := read_partition(name)):
        options = replace(options, above=tuple(above.items()))
        notes.add(f"its partition folders add these columns to its rows: {', '.join(above)}", name)
    compression = find_compression(name, reading.head, options.reading)
    if options.reading == 1:
        compression = format_detection.find_compression_v1(name)
    source: ByteSource = reading
    if compression and form in _TEXT:
        source = refuse_bomb_early(name, compression, reading, options.expansion_max)
    stream = expand(name, compression, source, options.expansion_max, options.tmp)
    if form in {"parquet", "arrow"}:
        from glasslog_artifacts.datasets.readers.arrow import read_arrow, read_parquet

        read = read_arrow if form == "arrow" else read_parquet
        return read(name, stream if compression and options.reading != 1 else reading, options, notes)
    if options.reading != 1:
        _check_content(name, form, stream.head)
        if not stream.head and form not in {"samples", "members"}:
            notes.add("empty, so there are no records in it", name)
            return iter(())
    if form in {"csv", "tsv"}:
        from glasslog_artifacts.datasets.readers.csv_reader import read_table

        return read_table(name, stream, "," if form == "csv" else "\t", options, notes)
    if form in {"json", "lines"}:
        return (read_json if form == "json" else read_text_lines)(name, stream, options, notes)
    if form == "warc":
        from glasslog_artifacts.datasets.readers.warc import read_warc

        return read_warc(name, stream, options, notes)
    from glasslog_artifacts.datasets.readers.tar import read_members, read_samples

    return (read_samples if form == "samples" else read_members)(name, stream, options, notes)


def _check_content(name: str, form: RecordFormat, head: bytes) -> None:
    """Raise OperatingError DATA-13 if a file's magic bytes contradict its format, before it is read as text."""
    found = identify_format(name, head) or (None if form == "lines" else identify_error_page(name, head))
    if found is not None and not (form in {"samples", "members"} and found.what == "a tar archive"):
        raise OperatingError("DATA-13", f"{quote(name)} cannot be read as {form}: it is {found.what}", found.step)
