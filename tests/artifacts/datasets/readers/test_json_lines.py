"""Lines that are read together are the records that they are one by one, and an error names its line (D3)."""

from __future__ import annotations

import pickle
from collections.abc import Callable
from dataclasses import replace
from itertools import islice, product
from random import Random

import pytest

from glasslog_artifacts.datasets.options import ReaderNotes, ReadOptions
from glasslog_artifacts.datasets.readers.json_reader import _JsonReader, read_json
from glasslog_artifacts.datasets.readers.lines import LineReader, LinesChunk, _TextReader, read_text_lines
from glasslog_artifacts.datasets.readers.source_files import ByteStream
from glasslog_artifacts.datasets.record_digests import (
    COLUMN_RECORDS,
    RECORD_BYTES_MAX,
    TEXT_BYTES_MAX,
    digest_normal,
    gather_records,
    read_bytes,
)
from glasslog_artifacts.datasets.record_schema import ShapeCollector
from support.chunk_digests import PLAIN, key_all
from support.generated_datasets import draw_valid_lines

JSON = _JsonReader(None, (), strict=False)
TEXT = _TextReader(texts=True)
EXACT = replace(PLAIN, normal=False)


def make_chunk(lines: list[bytes], reader: LineReader = JSON) -> LinesChunk:
    return LinesChunk("a.jsonl", 7, b"".join(line + b"\n" for line in lines), reader)


@pytest.mark.parametrize("reader", [JSON, _JsonReader("text", (("text", "of a folder"),), strict=True), TEXT])
def test_lines_are_read_together_as_each_alone(reader: LineReader) -> None:
    lines = list(islice((line for line in draw_valid_lines(Random(1)) if line.startswith(b"{")), 300))
    alone = [record for line in lines for record in make_chunk([line], reader).records()]
    chunk = make_chunk(lines, reader)
    assert repr(chunk.records()) == repr(alone)  # to Python, 1 and true are equal
    assert chunk.keys(PLAIN).exact == b"".join(record.digest for record in alone)
    assert chunk.keys(PLAIN).normal == b"".join(digest_normal(record.meaning) for record in alone)


def test_a_line_is_the_record_that_a_file_with_its_bytes_is() -> None:
    lines = [b"a" * TEXT_BYTES_MAX, b"a" * (TEXT_BYTES_MAX + 1), b"a\0", b"\xff", b"b"]
    records = make_chunk(lines, TEXT).records()
    assert records == [read_bytes([line], texts=True) for line in lines]
    assert [isinstance(record.meaning, str) for record in records] == [True, False, False, False, True]


def test_the_first_faulty_line_is_reported_whichever_stage_finds_it() -> None:
    lines = [b"1"] * COLUMN_RECORDS + [b"", b"2", b'"\\ud800"', b"{"]
    assert f"line {COLUMN_RECORDS + 9} holds half of a surrogate pair" in str(key_all([make_chunk(lines)], PLAIN))
    array = ByteStream(iter([b'[\n1,\n"\\ud800",\n{']))
    refusal = key_all(read_json("a.json", array, ReadOptions(), ReaderNotes()), PLAIN)
    assert "the record in line 3 holds half of a surrogate pair" in str(refusal)


def test_a_line_that_is_not_json_is_reported_before_a_missing_normal_field() -> None:
    chunk = make_chunk([b"{}"] * COLUMN_RECORDS + [b"{"])
    assert str(key_all([chunk], replace(PLAIN, normal_fields=("text",)))).startswith("DATA-14")


@pytest.mark.parametrize(
    ("line", "refusal"),
    [
        (lambda: b"[" * 128 + b"]" * 128, None),
        (lambda: b"[" * 129 + b"]" * 129, "is nested deeper than 128"),
        (lambda: b"[" * 100_000, "is nested deeper than 128"),
        (lambda: b'"' + b"," * 1_000_000 + b" " * 50_000 + b'"', None),
        (lambda: b'"' + b"," * 1_000_001 + b" " * 50_000 + b'"', "holds more than 1000000 items"),
        (lambda: b'"' + b"a" * (RECORD_BYTES_MAX - 2) + b'"\r', None),
        (lambda: b'"' + b"a" * (RECORD_BYTES_MAX - 2) + b'" ', "is longer than 16777216 bytes"),
        (lambda: b'["' + b"a" * (RECORD_BYTES_MAX - 12) + b'",1e20]', "at most 16777216 allowed"),
    ],
)
def test_limits_are_exact(line: Callable[[], bytes], refusal: str | None) -> None:
    made = str(key_all([make_chunk([b"", b"1", line()])], EXACT))
    if refusal is None:
        assert made.startswith("('2 records'")
    else:
        assert "line 9 " in made
        assert refusal in made


@pytest.mark.parametrize("count", [127, 128, 129, 300])
def test_shapes_are_kept_up_to_their_limit(count: int) -> None:
    lines = [b'{"%d":%s}' % (n, number) for n in range(count) for number in (b"1", b"1.5", b"1e30")]
    assert bool(make_chunk(lines).keys(PLAIN).shapes.result().seen) == (count <= 128)


def test_shapes_are_the_same_wherever_a_file_is_cut() -> None:
    records = make_chunk([b"{}", b"1", b'{"a":1}']).records() + make_chunk([b"text"], TEXT).records()
    for some, cut in product(product(records, repeat=3), range(4)):
        whole, first, second = ShapeCollector(), ShapeCollector(), ShapeCollector()
        whole.add(gather_records(some))
        first.add(gather_records(some[:cut]))
        second.add(gather_records(some[cut:]))
        first.merge(second)
        assert first.result() == whole.result()
        assert not any(whole.result().why_never(one, normal=normal) for one in some for normal in (False, True))


@pytest.mark.parametrize("end", [b"", b"\n", b",\r\n", b", \x0c\n", b"\n\n \r\n", b"\n,", b"\n]"])
@pytest.mark.parametrize("options", [ReadOptions(), ReadOptions(reading=1), ReadOptions(format="lines")])
def test_keys_and_notes_are_the_same_wherever_a_file_is_cut(end: bytes, options: ReadOptions) -> None:
    data = b'{"a":"%s,"}\r\n\n' % (b"a" * 1000) * 70 + b'{"b":2}' + end

    def measure(size: int) -> object:
        notes = ReaderNotes()
        stream = ByteStream(data[at : at + size] for at in range(0, len(data), size))
        chunks = (read_text_lines if options.format == "lines" else read_json)("a.jsonl", stream, options, notes)
        return key_all((pickle.loads(pickle.dumps(chunk)) for chunk in chunks), EXACT), notes.lines()

    assert measure(777) == measure(1 << 20)
