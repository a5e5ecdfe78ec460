"""Small texts that people type: read whatever an editor made of them, or refused with the line and the cause."""

from __future__ import annotations

from pathlib import Path

import pytest

from glasslog_host.errors import OperatingError
from glasslog_host.keys.key_files import read_private_file
from glasslog_host.keys.passphrases import read_passphrase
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
        ("a = 1\nb = 2\n".encode("utf-16")[:-1], "is not UTF-16-LE in line 2"),
        ("a = 1\n".encode("utf-16-le"), "has NUL characters"),
        ("a = 1\n".encode("utf-32"), "has NUL characters"),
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
    assert plain_lines(b"a\0b\r\n", 99) == b"a\0b\n", "a passphrase with NUL still opens its keys"


@pytest.mark.parametrize("encoding", ["utf-32", "utf-16-le"])
def test_a_secret_in_another_encoding_is_refused_and_not_misread(tmp_path: Path, encoding: str) -> None:
    path = tmp_path / "token"
    path.touch(0o600)
    path.write_bytes("123456\n".encode(encoding))
    with pytest.raises(OperatingError, match="has NUL characters"):
        read_private_file(path)


def test_a_passphrase_in_utf32_is_refused_and_not_misread(tmp_path: Path) -> None:
    path = tmp_path / "pin"
    path.write_bytes("123456\n".encode("utf-32"))
    with pytest.raises(OperatingError, match="is UTF-32"):
        read_passphrase(path)
