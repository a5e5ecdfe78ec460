"""A table gives the same keys, notes and refusals wherever it is cut into pieces."""

from __future__ import annotations

import pickle
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any
from unittest.mock import patch

import pytest
from hypothesis import given, reject, seed, settings
from hypothesis import strategies as st

from glasslog_artifacts.datasets.chunks import Chunk, DigestOptions
from glasslog_artifacts.datasets.options import CsvOptions, ReaderNotes, ReadOptions
from glasslog_artifacts.datasets.readers import csv_reader
from glasslog_artifacts.datasets.readers.source_files import ByteStream
from glasslog_host.errors import OperatingError, refuse
from support.chunk_digests import KEYINGS, PLAIN, TEXTS, key_all
from support.example_counts import few

LOOKED_AT = 48  # bytes of a table that tell how it is written: few, so that odd rows stand behind them
NAMES = ("id", "text", "", "Unnamed: 0", "te xt", "te  xt", "e\u0301", "\xe9", "\U0001f600", "\uff5e", '"', "1.0", "1")
FIELDS = st.one_of(TEXTS, st.sampled_from(["", "", "7", "1,5", "1.234,50", "Total", "a b"]), st.text("a,;\t\"' \n\r\\"))
DAMAGE = (
    b"\0",
    b"\xff",
    b"\xc3",
    b"\xed\xa0\x80",
    b'"',
    b"'",
    b",",
    b";",
    b"\n",
    b"\r",
    b"\r\n",
    b', "x',
    b",,\n",
    b" ",
)


@st.composite
def odd_tables(draw: st.DrawFn) -> tuple[bytes, ReadOptions]:
    """Draw a table as some program writes it, often damaged, and what somebody says of it."""
    between, mark = draw(st.sampled_from(",,,;\t|\xa7")), draw(st.sampled_from(['"', '"', '"', "'", ""]))
    end, always = draw(st.sampled_from(["\n", "\n", "\r\n", "\r", "\r\r\n"])), draw(st.booleans())
    names = draw(st.lists(st.sampled_from(NAMES), min_size=1, max_size=4, unique=True))
    void = draw(st.sampled_from([0, 0, 0, 1]))

    def write(row: Sequence[str]) -> str:
        if not mark:
            row = ["".join(one for one in text if one not in f"{between}\r\n") for text in row]
        marked = [mark and (always or any(one in text for one in f"{between}{mark}\r\n")) for text in row]
        cells = [
            mark + text.replace(mark, 2 * mark) + mark if on else text for text, on in zip(row, marked, strict=True)
        ]
        return between.join([*cells, *[""] * void]) + end

    figures = [draw(st.sampled_from(["3", "3", "3,25"])) if at else "3" for at in range(len(names))]
    head = (draw(st.sampled_from(["", "", "", "", f"Title{end}"])) + write(names) + write(figures) * 12).encode()
    rows = draw(st.lists(st.lists(FIELDS, min_size=len(names), max_size=len(names)), min_size=1, max_size=8))
    data = "".join(map(write, rows)).encode()
    for at, damage in draw(st.lists(st.tuples(st.integers(0, len(data)), st.sampled_from(DAMAGE)), max_size=1)):
        data = data[:at] + damage + data[at:]
    table = CsvOptions(
        separator=between if between == "\xa7" else draw(st.sampled_from([None, between])),
        quote=draw(st.sampled_from([None, '"'])) if mark == '"' else mark or "none",
        header=draw(st.sampled_from([True, True, True, None, False])),
    )
    options = ReadOptions(
        table=table,
        reading=draw(st.sampled_from([2, 2, 2, 2, 2, 1])),
        field=draw(st.sampled_from([None, None, None, names[-1] or None])),
        above=draw(st.sampled_from([(), (), (("year", " 2024"), ("text", None))])),
    )
    return head + (data[: -len(end)] if draw(st.booleans()) else data), options


def cut(data: bytes, options: ReadOptions, notes: ReaderNotes, chunk_bytes: int) -> Iterator[Chunk]:
    """Yield a table's pieces as they arrive in another process; with no bytes for a chunk, each row is a piece."""
    chunks = iter([data[at : at + 61] for at in range(0, len(data), 61)])
    with patch.multiple(csv_reader, _CHUNK_BYTES=chunk_bytes, TEXT_HEAD_BYTES=LOOKED_AT):
        for piece in csv_reader.read_table("t.csv", ByteStream(chunks), ",", options, notes):
            yield pickle.loads(pickle.dumps(piece))


def measure(data: bytes, options: ReadOptions, keying: DigestOptions, chunk_bytes: int) -> object:
    notes = ReaderNotes()
    found = key_all(cut(data, replace(options, normal_fields=keying.normal_fields), notes, chunk_bytes), keying)
    return found, notes.lines()


@pytest.mark.extended
@seed(1)
@settings(max_examples=few(150), deadline=None)
@given(odd_tables(), KEYINGS, st.integers(1, 120))
def test_pieces_give_what_reading_row_by_row_gives(
    table: tuple[bytes, ReadOptions], keying: DigestOptions, size: int
) -> None:
    expected = measure(*table, keying, 0)
    if "DATA-27" in str(expected):
        reject()  # a syntax error later in the same piece comes before a missing normal field
    assert measure(*table, keying, size) == expected
    assert measure(*table, keying, 1 << 20) == expected


QUOTED = b"id,text\n" + b"1,a\n" * 12 + b'2,"x, y"\r\n\n3,"one\n""two""\n4,four\n"\n5,5" disk\n"6",""\n'


@pytest.mark.extended
@pytest.mark.parametrize(
    ("tail", "told"),
    [
        (b"", "16 records"),
        (b"Total,\n\n", "its last row looks like totals, but is taken as a record"),
        (b",\n7,b\n", "rows that contain only separators are left out"),
        (b"7,b,c\n", "line 22: 3 fields under 2 columns"),
        (b'7,"b\n\xff"\n', "line 23 is not UTF-8 at byte 0"),
        (b"7,\0\n", "line 22 holds a NUL"),
        (b'7, "b"\n', "line 22 has a space before a quotation mark"),
        (b'7,"b\nc\n', "the row from line 22 to 23 cannot be read"),
    ],
)
def test_a_table_is_the_same_wherever_it_is_cut(tail: bytes, told: str) -> None:
    data = QUOTED + tail
    expected = measure(data, ReadOptions(), PLAIN, 0)
    assert told in str(expected)
    for size in range(1, len(data) + 1):
        assert measure(data, ReadOptions(), PLAIN, size) == expected


@pytest.mark.parametrize(
    ("head", "row", "said"),
    [
        ("id,text\n", '1,"a, b\nc"\n', {}),
        ("id,text\r\r\n", "1,a\r\r\n", {}),
        ("id,text\r", '1,"a\nb"\r', {}),
        ("id;text\n", "1;a\n", {}),
        ("Title\n\nid,text,\n", "1,a,\n", {}),
        ("id,text\n", "1,'a, b'\n", {"quote": "'"}),
        ("id,text\n", '1,5" disk\n', {"quote": "none"}),
    ],
)
def test_every_row_of_a_long_table_is_a_record(head: str, row: str, said: dict[str, Any]) -> None:
    stream = ByteStream(iter([(head + row * 1_500).encode()]))
    pieces = list(csv_reader.read_table("t.csv", stream, ",", ReadOptions(table=CsvOptions(**said)), ReaderNotes()))
    assert sum(len(piece.records()) for piece in pieces) == 1_500


@pytest.mark.parametrize(("row", "code"), [(b"1,a\n", "DATA-20"), (b"1,a,b\n", "DATA-18")])
def test_a_fault_in_a_row_comes_before_one_of_the_stream_behind_it(row: bytes, code: str) -> None:
    def chunks() -> Iterator[bytes]:
        yield b"id,text\n" + (b"1," + b"a" * 1_000 + b"\n") * 100
        yield row
        refuse("DATA-20", "it is cut off")

    with pytest.raises(OperatingError, match=code):
        list(csv_reader.read_table("t.csv", ByteStream(chunks()), ",", ReadOptions(), ReaderNotes()))


def test_a_row_whose_record_is_too_long_is_refused_by_its_line() -> None:
    stream = ByteStream(iter([b"id,text\n1,a\n2," + b"\x02" * 3_000_000 + b"\n"]))
    with pytest.raises(OperatingError, match=r"DATA-16 .* line 3 is in a row whose record has 18000020 bytes"):
        list(csv_reader.read_table("t.csv", stream, ",", ReadOptions(), ReaderNotes()))


def test_a_line_without_an_end_is_refused_by_its_number(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(csv_reader, "RECORD_BYTES_MAX", 2_000)
    refusal = measure(b"id,text\n" + b"1,a\n" * 20 + b"2," + b"a" * 3_000, ReadOptions(), PLAIN, 0)
    assert "line 22 is in a row longer than 2000 bytes" in str(refusal)
