"""The kernel makes of lines what Python makes of them (D3, D15), and leaves to it no more than it has to."""

from __future__ import annotations

import json
import pickle
from collections.abc import Iterator, Sequence
from dataclasses import replace
from math import nextafter
from random import Random
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from glasslog.records import Blinding
from glasslog_artifacts.datasets.chunks import Chunk, DigestOptions
from glasslog_artifacts.datasets.options import ReaderNotes, ReadOptions
from glasslog_artifacts.datasets.readers.json_reader import _JsonReader, read_json
from glasslog_artifacts.datasets.readers.lines import LineReader, LinesChunk, _TextReader, _want, read_text_lines
from glasslog_artifacts.datasets.readers.source_files import ByteStream
from glasslog_artifacts.datasets.record_digests import RECORD_BYTES_MAX, TEXT_BYTES_MAX
from support.chunk_digests import KEYINGS, PLAIN, TEXTS, key_all
from support.native_switch import needs_kernel, without_kernel
from support.unusual_json import draw_line, draw_number

pytestmark = needs_kernel

EXACT = replace(PLAIN, normal=False)
JSON = _JsonReader(None, (), strict=False)
ABOVE = (("year", "2024"), ("\U00010000", None), ('a"', 'e\u0301 "'))
WAYS: dict[str, tuple[LineReader, DigestOptions]] = {
    "whole": (JSON, replace(PLAIN, blinding=Blinding(bytes(32)))),
    "release 0.1.0": (replace(JSON, strict=True), EXACT),
    "field": (replace(JSON, field="text"), PLAIN),
    "field of folders": (replace(JSON, field="year", above=ABOVE), PLAIN),
    "folders": (replace(JSON, above=ABOVE), PLAIN),
    "normal field": (JSON, replace(PLAIN, normal_fields=("text",))),
    "normal fields": (JSON, replace(PLAIN, normal_fields=("text", "a", " a", "a", "\ud800"))),
    "text": (_TextReader(texts=False), PLAIN),
    "bytes": (_TextReader(texts=False), EXACT),
}


def make_piece(lines: Sequence[bytes], reader: LineReader = JSON) -> LinesChunk:
    return LinesChunk("a.jsonl", 7, b"".join(line + b"\n" for line in lines), reader)


def compare(piece: LinesChunk, keying: DigestOptions = PLAIN) -> Any:
    """What Python makes of a piece, which the kernel has to make too."""
    with without_kernel():
        plain = key_all([piece], keying)
    assert key_all([piece], keying) == plain, piece.data[:500]
    return plain


def count_left(piece: LinesChunk, keying: DigestOptions = PLAIN) -> int:
    made = piece.reader.key_natively(piece.data, _want(keying))
    assert made is not None
    return len(made.left)


@pytest.mark.extended
@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("count", [500, pytest.param(100_000, marks=pytest.mark.soak)])
def test_odd_lines_alone_and_together(way: str, count: int) -> None:
    (reader, keying), random = WAYS[way], Random(f"{way} {count}")
    all_taken = 0
    for _ in range(count // 500):
        lines = [draw_line(random) for _ in range(500)]
        taken = [line for line in lines if not isinstance(compare(make_piece([line], reader), keying), str)]
        all_taken += len(taken)
        assert count_left(make_piece(taken, reader), keying) < len(taken) / 3
        for some in (taken, taken[:30], lines):
            compare(make_piece(some, reader), keying)
    assert all_taken > count / 10


VALUES = st.recursive(
    st.none() | st.booleans() | st.integers(-(1 << 64), 1 << 65) | st.floats() | TEXTS,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(TEXTS | st.just("text"), inner, max_size=4),
    max_leaves=8,
)


@pytest.mark.extended
@settings(max_examples=100)
@given(st.lists(VALUES, max_size=4), st.booleans(), st.sampled_from([reader for reader, _ in WAYS.values()]), KEYINGS)
def test_any_values_under_any_keying(
    values: list[Any], escaped: bool, reader: LineReader, keying: DigestOptions
) -> None:
    compare(make_piece([json.dumps(value, ensure_ascii=escaped).encode() for value in values], reader), keying)


@pytest.mark.parametrize("count", [10_000, pytest.param(3_000_000, marks=pytest.mark.soak)])
def test_numbers_are_written_as_ecmascript_does(count: int) -> None:
    """Rust itself rounds a tie in the last digit up; and below a power of two, doubles lie closer than above it."""
    random = Random(count)
    powers = [repr(nextafter(2.0**n, to)) for n in range(-1073, 1024) for to in (0, 2.0**n, float("inf"))]
    drawn = (draw_number(random) for _ in range(count))
    numbers = [*powers, *(one for one in drawn if len(one) < 19 or 1e-300 < abs(float(one)) < 9e18)]
    piece = make_piece([one.encode() for one in numbers if one not in {"2e-324", "1.8e308"}])
    assert count_left(piece) == 0
    assert not isinstance(compare(piece, EXACT), str)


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
def test_limits_are_where_python_has_them(line: Any, refusal: str | None) -> None:
    piece = make_piece([b"", b"1", line()])
    made = compare(piece, EXACT)
    assert made[0] == "2 records" if refusal is None else "line 9 " in made and refusal in made
    assert count_left(piece, EXACT) == (refusal is not None)


def test_line_says_its_text_up_to_a_size() -> None:
    piece = make_piece([b"a" * TEXT_BYTES_MAX, b"a" * (TEXT_BYTES_MAX + 1), b"a\0", b"\xff", b"b"], WAYS["text"][0])
    assert compare(piece)[0] == "5 records"
    assert (count_left(piece), count_left(piece, EXACT)) == (3, 0)


@pytest.mark.parametrize("count", [127, 128, 129, 300])
def test_shapes_are_known_up_to_as_many_as_python_knows(count: int) -> None:
    lines = [b'{"%d":%s}' % (n, number) for n in range(count) for number in (b"1", b"1.5", b"1e30")]
    assert bool(compare(make_piece(lines))[3].seen) == (count <= 128)


@pytest.mark.parametrize("lines", [[b"{}", b"1"], [b"1", b"{}"], [b"1" + b"0" * 20, b"{}"], [b"{}", b"1" + b"0" * 20]])
def test_shapes_of_lines_that_are_left_count_too(lines: list[bytes]) -> None:
    compare(make_piece(lines))


def cut(data: bytes, size: int, options: ReadOptions, notes: ReaderNotes) -> Iterator[Chunk]:
    """The pieces of a file as another process gets them."""
    chunks = ByteStream(data[at : at + size] for at in range(0, len(data), size))
    pieces = (read_text_lines if options.format == "lines" else read_json)("a.jsonl", chunks, options, notes)
    return (pickle.loads(pickle.dumps(piece)) for piece in pieces)


@pytest.mark.parametrize("end", [b"", b"\n", b",\r\n", b", \x0c\n", b"\n\n \r\n", b"\n,", b"\n]"])
@pytest.mark.parametrize("options", [ReadOptions(), ReadOptions(reading=1), ReadOptions(format="lines")])
def test_file_is_cut_alike(end: bytes, options: ReadOptions) -> None:
    data = b'{"a":"%s,"}\r\n\n' % (b"a" * 1000) * 70 + b'{"b":2}' + end
    notes, plain_notes = ReaderNotes(), ReaderNotes()
    made = key_all(cut(data, 777, options, notes), EXACT)
    with without_kernel():
        assert made == key_all(cut(data, 1 << 20, options, plain_notes), EXACT)
    assert notes.lines() == plain_notes.lines()
