"""Small texts that people type: read whatever an editor made of them, or refused with the line and the cause."""

from __future__ import annotations

import pytest

from glasslog_host.text_files import TextError, decode_text, parse_table, plain_lines

TABLE = 'name = "Grüße"\nlanguages = ["de"]\n'


@pytest.mark.parametrize(
    "data",
    [
        TABLE.encode(),
        ("\ufeff" + TABLE).encode(),
        TABLE.encode("utf-16"),
        ("\ufeff" + TABLE).encode("utf-16-be"),
        TABLE.replace("\n", "\r\n").encode(),
        TABLE.replace("\n", "\r").encode(),
        b'{"name": "Gr\\u00fc\\u00dfe", "languages": ["de"]}',
    ],
)
def test_a_table_is_read_however_it_was_saved(data: bytes) -> None:
    assert parse_table(data) == {"name": "Grüße", "languages": ["de"]}


@pytest.mark.parametrize(
    ("text", "fact"),
    [
        ("a = 1\nname = “x”\n", "is not TOML: line 2 has typographic quotation marks"),
        ('name = "x”\n', "is not TOML: line 1 has typographic quotation marks"),
        ("a = 1\nname: x\n", "is not TOML: line 2 looks like YAML"),
        ("name\u00a0= 1\n", "is not TOML: line 1 has a no-break or invisible space"),
        ('```toml\nname = "x"\n```\n', "is not TOML: line 1 is a code fence"),
        ("name = x\n", "is not TOML: Invalid value (at line 1, column 8)"),
        ('{"name": “x”}', "is not JSON: line 1 has typographic quotation marks"),
        ("a = 1\nb = '\xfc'\n".encode("latin-1"), "is not UTF-8 in line 2"),
        ("a = " + "[" * 5_000, "is not TOML"),
    ],
)
def test_what_cannot_be_read_is_named_with_its_line(text: str | bytes, fact: str) -> None:
    with pytest.raises(TextError) as caught:
        parse_table(text if isinstance(text, bytes) else text.encode())
    assert caught.value.fact.startswith(fact)
    assert caught.value.next_step


def test_marks_and_line_ends_are_no_part_of_a_text() -> None:
    assert decode_text("a\r\nb\rc".encode("utf-16")) == "a\nb\nc"
    assert plain_lines("one\r\ntwo\r\n".encode("utf-16"), 99) == b"one\ntwo\n"
    assert plain_lines(b"\xff\r\n", 99) == b"\xff\r\n", "no text: whoever parses it says so"
