"""Tables as spreadsheets, databases and Windows save them: read as they were meant, or refused with the question."""

from __future__ import annotations

import csv
import io
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from glasslog_artifacts.datasets.options import CsvOptions, ReaderNotes, ReadOptions
from glasslog_artifacts.datasets.readers.csv_reader import read_table
from glasslog_artifacts.datasets.readers.source_files import ByteStream
from glasslog_artifacts.datasets.record_digests import Record
from glasslog_host.errors import OperatingError
from support.example_counts import few

MEANT = [{"id": "1", "text": "Grüße, alle"}, {"id": "2", "text": "ok"}]
TABLE = ("separator", "quote", "header", "skip", "decimal")
MANY = 700  # rows that are more than what is looked at before reading


def read(data: str | bytes, **said: Any) -> tuple[list[Record], ReaderNotes]:
    notes, usual = ReaderNotes(), said.pop("usual", ",")
    table = CsvOptions(**{name: said.pop(name) for name in TABLE if name in said})
    whole = data.encode() if isinstance(data, str) else data
    chunks = iter([whole[at : at + 999] for at in range(0, len(whole), 999)])
    found = read_table("t.csv", ByteStream(chunks), usual, ReadOptions(table=table, **said), notes)
    return [record for piece in found for record in piece.records()], notes


def rows(data: str | bytes, **said: Any) -> list[Any]:
    """Return the exact records: what a row says, as it stands."""
    return [record.meaning if record.row is None else record.row for record in read(data, **said)[0]]


def refuse(data: str | bytes, **said: Any) -> str:
    with pytest.raises(OperatingError) as caught:
        read(data, **said)
    return str(caught.value)


@pytest.mark.parametrize(
    "data",
    [
        'id,text\n1,"Grüße, alle"\n2,ok\n',
        "id;text\n1;Grüße, alle\n2;ok\n",
        "id|text\n1|Grüße, alle\n2|ok\n",
        "id\ttext\r\n1\tGrüße, alle\r\n2\tok\r\n".encode("utf-16"),
        "id\ttext\n1\tGrüße, alle\n2\tok\n".encode("utf-16-be"),
        "id;text\n1;Grüße, alle\n2;ok\n".encode("utf-32"),
        "\ufeffsep=;\r\nid;text\r\n1;Grüße, alle\r\n2;ok\r\n",
        'id,text\r1,"Grüße, alle"\r2,ok\r',
        "id,text\n1,'Grüße, alle'\n2,'ok'\n",
        'id,text\n1, "Grüße, alle"\n2, "ok"\n',
        'Sales 2024\n\nid,text\n1,"Grüße, alle"\n2,ok\n',
        'Sales 2024,\n,\nid,text\n1,"Grüße, alle"\n2,ok\n',
        '# Exported: today\n# By: me\nid,text\n1,"Grüße, alle"\n2,ok\n',
        'id,text,\n1,"Grüße, alle",\n2,ok,\n',
        'id,text\n1,"Grüße, alle",,\n2,ok,,\n',
        'id,text\n1,"Grüße, alle"\n,\n2,ok\n,\n,\n',
        'id,text\n\n1,"Grüße, alle"\n   \n2,ok\n\n',
    ],
)
def test_one_table_gives_the_same_records_however_it_was_saved(data: str | bytes) -> None:
    assert rows(data) == MEANT


@pytest.mark.parametrize(
    ("data", "said", "expected"),
    [
        ('id\ttext\n1\t"left\n2\tshut"\n', {"quote": "none", "usual": "\t"}, [("1", '"left'), ("2", 'shut"')]),
        ('id,text\n1,"say \\"hi\\""\n2,\\N\n', {}, [("1", 'say "hi"'), ("2", "\\N")]),
        ("id,text\n1,Gr\xfc\xdfe\n".encode("latin-1"), {"encoding": "cp1252"}, [("1", "Grüße")]),
        ("id,text\n1,日本\n".encode("cp932"), {"encoding": "cp932"}, [("1", "日本")]),
        ("Title\nid,text\na,b\n", {"skip": 1}, [("a", "b")]),
        ("id;text\n1;a,b\n", {"separator": "semicolon"}, [("1", "a,b")]),
    ],
)
def test_what_is_said_about_a_table_is_kept(data: str | bytes, said: dict[str, Any], expected: list[Any]) -> None:
    assert rows(data, **said) == [{"id": one, "text": other} for one, other in expected]


@pytest.mark.parametrize(
    ("data", "said"),
    [
        ("1,hello\n2,world\n", "begins with '1, hello', which could be column names or data. Next: use --header"),
        ("good film,pos\nbad film,neg\nso so,pos\n", "could be column names or data"),
        ("a;b,c\n1;2,3\n", "use --separator comma or --separator semicolon"),
        ("id:text\n1:a\n2:b\n", "use --separator colon or --separator comma"),
        ('id\ttext\tn\n1\t"left\t0\n2\tshut"\t1\n', "--quote none if quotation marks are text"),
        ("id,text\n1,'a'\n2,'b'\n", "has text between apostrophes"),
        ("Title\nquestion,answer\nwho,me\n", "use --skip-lines 1 if line 2 names the columns"),
        ('"id" "text"\n"1" "a"\n', "use --separator space"),
        ("id,text\n1,\xfcber\n".encode("latin-1"), "'über' in cp1252"),
        ("id,text\n1,привет\n".encode("cp1251"), "'привет' in cp1251"),
        ("id,text\n1,\x1b$B;d\x1b(B\n", "use --encoding iso-2022-jp"),
    ],
)
def test_what_cannot_be_known_is_asked_for(data: str | bytes, said: str) -> None:
    assert said in refuse(data)


@pytest.mark.parametrize(
    ("last", "fact"),
    [
        ("2,b, c\n", "3 fields under 2 columns. Next: put text that holds a comma between quotation marks"),
        ("2", "1 field under 2 columns. Next: fetch the file again: it seems to end within a row"),
        ("```\n", "1 field under 2 columns: '```'"),
        ('2, "b"\n', "has a space before a quotation mark, unlike earlier lines"),
        ('2,"say \\"hi\\""\n', "use --quote '\\\"' if quotes in the text are escaped"),
        ('2,"b\n', "unexpected end of data"),
        ("2,\x00\n", "holds a NUL"),
    ],
)
def test_table_that_proves_later_to_be_otherwise_is_refused_with_its_line(last: str, fact: str) -> None:
    said = refuse("id,text\n" + f"1,{'a' * 98}\n" * MANY + last)
    assert fact in said
    assert str(MANY + 2) in said


def test_index_of_rows_is_in_the_exact_record_and_says_nothing() -> None:
    found, _ = read(",text\n7,a\n8,b\n")
    assert [(record.row, record.meaning) for record in found] == [
        ({"column 1": "7", "text": "a"}, {"text": "a"}),
        ({"column 1": "8", "text": "b"}, {"text": "b"}),
    ]


def test_decimal_comma_is_text_that_means_a_number() -> None:
    found, _ = read("id;n;when\n1;0,5;31.12.2024\n2;1.234,75;1.1.2025\n3;7;x, y\n")
    stored: list[Any] = [record.row or record.meaning for record in found]
    assert [row["n"] for row in stored] == ["0,5", "1.234,75", "7"]
    assert [record.meaning["n"] for record in found if isinstance(record.meaning, dict)] == ["0.5", "1234.75", "7"]


def test_name_of_a_column_may_have_several_lines() -> None:
    assert rows('"first\nname",n\na,1\n') == [{"first\nname": "a", "n": "1"}]


def test_columns_without_names_of_their_own_get_one() -> None:
    assert rows("a,a,,b\n1,2,3,4\n") == [{"a": "1", "a (column 2)": "2", "column 3": "3", "b": "4"}]
    assert rows("1,hello\n2,world\n", header=False) == [{"1": "1", "2": "hello"}, {"1": "2", "2": "world"}]


FIELDS = st.sampled_from(
    ["a", "b c", "x, y", "x; y", 'say "hi"', '"left', "", "1", "2.5", "0,5", "line\nend", "a|b", "né"]
)


@settings(max_examples=few(100))
@given(
    st.lists(st.lists(FIELDS, min_size=3, max_size=3), min_size=1, max_size=6),
    st.sampled_from(",;\t|"),
    st.sampled_from([csv.QUOTE_MINIMAL, csv.QUOTE_ALL]),
    st.sampled_from(["\n", "\r\n"]),
    st.sampled_from(["utf-8", "utf-8-sig", "utf-16"]),
)
def test_what_a_library_writes_is_read_or_asked_about(
    table: list[list[str]], separator: str, quoting: Any, end: str, encoding: str
) -> None:
    stream = io.StringIO(newline="")
    writer = csv.writer(stream, delimiter=separator, quoting=quoting, lineterminator=end)
    writer.writerows([["id", "text", "note"], *table])
    meant = [dict(zip(["id", "text", "note"], row, strict=True)) for row in table if any(row)]
    try:
        assert rows(stream.getvalue().encode(encoding)) == meant
    except OperatingError as error:
        assert "use --" in error.next_step  # noqa: PT017  either is fine: read as it was meant, or asked about
