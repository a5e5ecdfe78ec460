"""Text is wrapped and coloured on a terminal, and stays one plain line in a pipe."""

from __future__ import annotations

import io
from contextlib import redirect_stderr, redirect_stdout

import pytest

from glasslog_cli.output import fold, print_error, print_json, print_line

PROSE = "the quick brown fox " * 7 + "jumps"
COMMAND = "glasslog log prove my-model/0 -o 'my, proof' --node " + "long/" * 20 + "config.toml"


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


def capture(stream: io.StringIO) -> str:
    with redirect_stdout(stream), redirect_stderr(stream):
        print_line("Verified: SHA-256 matches", verdict="pass")
        print_error(f"FILE-01 {PROSE}. Next: check it")
        print_json({"text": PROSE})
    return stream.getvalue()


def test_pipe_gets_one_plain_line_a_message() -> None:
    expected = f'Verified: SHA-256 matches\nFILE-01 {PROSE}. Next: check it\n{{"text": "{PROSE}"}}\n'
    assert capture(io.StringIO()) == expected


def test_terminal_gets_colour_and_wrapped_prose_but_plain_json(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.delenv("NO_COLOR", raising=False)
    verdict, error, *_ = capture(Terminal()).splitlines()
    assert verdict == "\x1b[1;32mVerified\x1b[0m: SHA-256 matches"
    assert error.startswith("\x1b[1;31mFILE-01\x1b[0m the quick")
    monkeypatch.setenv("NO_COLOR", "1")
    *text, data = capture(Terminal()).splitlines()
    assert (len(text), max(map(len, text)) <= 100, text[-1]) == (4, True, "Next: check it")
    assert "\x1b" not in "".join(text)
    assert data == f'{{"text": "{PROSE}"}}'


@pytest.mark.parametrize(
    "piece",
    [
        COMMAND,
        "/bin/python3.12 -m http.server " + "-d a " * 20 + "80",
        f"`{COMMAND}`",
        "ab" * 64,
        "/a-b/" * 30,
        "'a path with " + "b " * 60 + "'",
    ],
)
def test_text_to_copy_is_never_split(piece: str) -> None:
    line = f"{PROSE}: {piece}; {PROSE}"
    lines = fold(line, 100)
    assert [each for each in lines if len(each) > 100] == [f"  {piece};"]
    assert " ".join(each.strip() for each in lines) == line


def test_prose_about_glasslog_is_not_mistaken_for_a_command() -> None:
    assert max(map(len, fold(f"No attestation that glasslog can read {PROSE}", 100))) <= 100


def test_table_row_continues_below_its_last_column() -> None:
    first, second = fold(f"  12  model  {PROSE}", 100)
    assert first.index("the") == len(second) - len(second.lstrip())
