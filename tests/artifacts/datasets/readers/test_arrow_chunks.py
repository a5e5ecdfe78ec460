"""Parquet and Arrow give the same keys and refusals in any pieces and columns, and in another process."""

from __future__ import annotations

import io
import pickle
from collections.abc import Iterator
from dataclasses import replace
from decimal import Decimal
from importlib import import_module
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import pytest
from hypothesis import given, reject, seed, settings
from hypothesis import strategies as st

from glasslog_artifacts.datasets.chunks import Chunk
from glasslog_artifacts.datasets.options import ReaderNotes, ReadOptions
from glasslog_artifacts.datasets.readers import arrow as reader
from glasslog_artifacts.datasets.readers import arrow_rows
from glasslog_artifacts.datasets.readers.arrow_sizes import measure_rows
from glasslog_host.errors import OperatingError
from support.chunk_digests import KEYINGS, PLAIN, TEXTS, key_all
from support.example_counts import few
from support.record_oracle import canonical

arrow: Any = import_module("pyarrow")
parquet: Any = import_module("pyarrow.parquet")

Column = tuple[Any, st.SearchStrategy[Any]]  # a type, and its values

NAMES = st.sampled_from(
    ["id", "text", "a", "b", "te xt", "te  xt", "e\u0301", "\U0001f600", "\uff5e", '"', "", "$a", "__index_level_0__"]
)
LONG = st.one_of(st.integers(-(1 << 63), (1 << 63) - 1), st.integers(-(10**11), 10**12))
TIES = st.builds(lambda odd, shift: (2 * odd + 1) / 2**shift, st.integers(1 << 48, 1 << 52), st.integers(1, 8))
BYTES = st.one_of(st.binary(), TEXTS.map(str.encode), TEXTS.map(lambda text: text.encode("utf-16")))
SCALARS: list[Column] = [
    *((kind(), TEXTS) for kind in (arrow.string, arrow.string, arrow.large_string, arrow.string_view)),
    (arrow.float64(), st.one_of(st.floats(), TIES)),
    (arrow.float32(), st.floats(width=32)),
    (arrow.null(), st.none()),
    (arrow.bool_(), st.booleans()),
    *((arrow.type_for_alias(f"int{n}"), st.integers(-(1 << n - 1), (1 << n - 1) - 1)) for n in (8, 16, 32, 64)),
    *((arrow.type_for_alias(f"uint{n}"), st.integers(0, (1 << n) - 1)) for n in (8, 16, 32, 64)),
    *((kind(), BYTES) for kind in (arrow.binary, arrow.large_binary, arrow.binary_view)),
    (arrow.binary(2), st.binary(min_size=2, max_size=2)),
    (arrow.dictionary(arrow.int32(), arrow.string()), TEXTS),
    (arrow.dictionary(arrow.uint8(), arrow.binary()), BYTES),
    (arrow.date32(), st.integers(-720_000, 2_940_000)),
    (arrow.date64(), st.integers(-720_000, 2_940_000).map(lambda days: days * 86_400_000)),
    (arrow.time32("ms"), st.integers(0, 86_399_999)),
    (arrow.time64("ns"), st.integers(0, 86_400 * 10**9 - 1)),
    *((arrow.timestamp(unit, zone), LONG) for unit, zone in (("s", None), ("us", "UTC"), ("ns", None))),
    *((arrow.duration(unit), LONG) for unit in ("ms", "ns")),
    (arrow.decimal128(9, 2), st.integers(-999, 999).map(lambda cents: Decimal(cents) / 100)),
    (arrow.map_(arrow.string(), arrow.int8()), st.lists(st.tuples(NAMES, st.integers(0, 9)), max_size=2)),
]


def or_null(values: st.SearchStrategy[Any]) -> st.SearchStrategy[Any]:
    return st.tuples(st.integers(0, 4), values).map(lambda drawn: None if drawn[0] == 4 else drawn[1])


def nest(inner: st.SearchStrategy[Column]) -> st.SearchStrategy[Column]:
    def of_members(members: dict[str, Column]) -> Column:
        values = st.fixed_dictionaries({name: or_null(one) for name, (_, one) in members.items()})
        return arrow.struct([(name, kind) for name, (kind, _) in members.items()]), values

    return st.one_of(
        inner.map(lambda one: (arrow.list_(one[0]), st.lists(or_null(one[1]), max_size=3))),
        inner.map(lambda one: (arrow.large_list(one[0]), st.lists(or_null(one[1]), max_size=3))),
        inner.map(lambda one: (arrow.list_(one[0], 2), st.lists(or_null(one[1]), min_size=2, max_size=2))),
        st.dictionaries(NAMES, inner, max_size=3).map(of_members),
    )


COLUMNS = st.recursive(st.sampled_from(SCALARS), nest, max_leaves=3)


def write(table: Any, what: str, rows: int | None = None) -> bytes:
    stream = io.BytesIO()
    if what == "parquet":
        parquet.write_table(table, stream, row_group_size=rows)
    else:
        with arrow.ipc.new_stream(stream, table.schema) as writer:
            writer.write_table(table, rows)
    return stream.getvalue()


def cut(data: bytes, options: ReadOptions | None = None) -> Iterator[Chunk]:
    file: Any = SimpleNamespace(head=data[:4096], borrow=lambda: io.BytesIO(data))
    read = reader.read_parquet if data.startswith(b"PAR1") else reader.read_arrow
    return read("t", file, options or ReadOptions(), ReaderNotes())


@st.composite
def odd_files(draw: st.DrawFn) -> tuple[bytes, ReadOptions]:
    """Draw a file of Parquet or Arrow, in several groups or batches, and what somebody says of it."""
    count, columns = draw(st.integers(1, 11)), draw(st.dictionaries(NAMES, COLUMNS, min_size=1, max_size=3))
    values = {name: draw(st.lists(or_null(one), min_size=count, max_size=count)) for name, (_, one) in columns.items()}
    what, rows = draw(st.sampled_from(["arrow", "parquet"])), draw(st.integers(1, 11))
    try:
        data = write(arrow.table({name: arrow.array(values[name], columns[name][0]) for name in columns}), what, rows)
    except arrow.ArrowException:  # the library does not write every table
        reject()
    field = draw(st.sampled_from([None, None, None, None, "year", *columns]))
    above = (("text", None), ("year", " 2024")) if field == "year" or draw(st.booleans()) else ()
    return data, ReadOptions(field=field, above=above, texts=True)


@pytest.mark.extended
@seed(1)
@settings(max_examples=few(120))
@given(odd_files(), KEYINGS, st.sampled_from([3, 1_024]), st.sampled_from([1, 1 << 20]))
def test_pieces_give_the_same_anywhere(file: tuple[bytes, ReadOptions], keying: Any, rows: int, size: int) -> None:
    with patch.object(reader, "_BATCH_ROWS", rows):  # slices that begin within a byte of flags
        expected = key_all(cut(*file), keying)
        with patch.object(reader, "_PIECE_BYTES", size), patch.object(arrow_rows, "_COLUMN_BYTES", size):
            assert key_all(cut(*file), keying) == expected
            assert key_all((pickle.loads(pickle.dumps(piece)) for piece in cut(*file)), keying) == expected


@pytest.mark.extended
@seed(1)
@settings(max_examples=few(120))
@given(odd_files())
def test_the_size_of_a_row_is_never_overestimated(file: tuple[bytes, ReadOptions]) -> None:
    """Otherwise a valid row could be refused."""
    try:
        for piece in cut(file[0]):
            assert isinstance(piece, reader.ArrowChunk)
            for row in (batch.slice(at, 1) for batch in piece.batches for at in range(batch.num_rows)):
                [column] = piece.rows.read(row)
                assert measure_rows(row, 1 << 30) <= len(column.contents[0])
    except OperatingError:
        reject()


@pytest.mark.parametrize("kind", [arrow.string(), arrow.large_string(), arrow.string_view()])
def test_encoded_values_are_measured_exactly_in_any_slice(kind: Any) -> None:
    texts = arrow.array(["skipped", "a", None, "a text of more than twelve bytes", ""], kind).slice(1)
    runs = arrow.RunEndEncodedArray.from_arrays([2, 3, 5], arrow.array([1.5, None, -1e-7])).slice(1)
    entries = arrow.DictionaryArray.from_arrays([3, None, 1, 2], texts)
    views = arrow.ListViewArray.from_arrays([1, 0, 0, 2], [3, 0, 4, 1], runs)
    pairs = arrow.FixedSizeListArray.from_arrays(arrow.array(range(95, 105)), 2).slice(1)
    members = arrow.StructArray.from_arrays([views, texts], ["v", "t"], mask=arrow.array([False, False, False, True]))
    for column in (texts, runs, entries, views, pairs, members):
        batch = arrow.record_batch({"a": column})
        sizes = [measure_rows(batch.slice(at, 1), 1 << 30) for at in range(4)]
        assert sizes == [len(canonical(value)) for value in column.to_pylist()]


@pytest.mark.parametrize("normal", [False, True])
@pytest.mark.parametrize("days", [[3_000_000, *range(20)], [*range(20), 3_000_000], [*range(20), -800_000]])
@pytest.mark.parametrize("kind", ["date32", "timestamp[s]"])
def test_times_in_and_outside_of_the_calendar_both_have_their_shapes(kind: str, days: list[int], normal: bool) -> None:
    """Their records look alike, but one means a text and the other an object (D1)."""
    column = arrow.array([day * (1 if kind == "date32" else 86_400) for day in days], arrow.type_for_alias(kind))
    [piece] = cut(write(arrow.table({"at": column}), "arrow"), ReadOptions(field="at"))
    keying = replace(PLAIN, normal=normal)
    shapes = piece.keys(keying).shapes.result()
    assert [shapes.why_never(record, normal=True) for record in piece.records()] == [None] * len(days)


@pytest.mark.parametrize("item", [arrow.null(), arrow.string()])
def test_maps_are_measured_in_a_slice_that_does_not_begin_the_array(item: Any) -> None:
    maps = arrow.array([[("k", None)], None] * 550, arrow.map_(arrow.string(), item))
    records = [record for piece in cut(write(arrow.table({"m": maps}), "arrow")) for record in piece.records()]
    assert [record.meaning for record in records] == [{"m": {"k": None}}, {"m": None}] * 550


def test_a_slice_travels_without_what_it_was_cut_from() -> None:
    data = write(arrow.table({"text": ["x" * 1_000] * 8_192}), "arrow")
    sizes = [len(pickle.dumps(piece)) for piece in cut(data)]
    assert len(sizes) == 4
    assert sum(sizes) < 1.01 * len(data)


@pytest.mark.parametrize("bad", [b"\xff", b"\xc3", b"\xed\xa0\x80"])
@pytest.mark.parametrize("as_dictionary", [False, True])
def test_text_that_is_not_utf8_is_refused(bad: bytes, *, as_dictionary: bool) -> None:
    texts = arrow.array([b"good"] * 2_000 + [b"b" + bad, b"\xa9"]).view(arrow.string())
    data = write(arrow.table({"text": texts.dictionary_encode() if as_dictionary else texts}), "parquet")
    assert str(key_all(cut(data), PLAIN)).startswith("DATA-23 ")


def test_a_fault_in_a_row_comes_before_one_of_the_file_behind_it() -> None:
    twice = arrow.array([[("a", 1), ("a", 2)], [("a", 1)]], arrow.map_(arrow.string(), arrow.int8()))
    assert "has the field 'a' twice" in str(key_all(cut(write(arrow.table({"m": twice}), "arrow", 1)[:-20]), PLAIN))
