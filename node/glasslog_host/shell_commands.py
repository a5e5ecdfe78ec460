"""Format shell commands for error messages, so that a suggested next step works when it is pasted."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import cast

CALLED_AS = "GLASSLOG_COMMAND"
"""The environment variable in which ``deploy/run`` passes the command that starts an uninstalled glasslog."""

_PLAIN_ON_WINDOWS = re.compile(r"[\w+./:=\\-][\w+./:=\\@~-]*")  # PowerShell gives a meaning to a leading @ or ~
_WORD_ON_WINDOWS = re.compile(r"""\s*((?:"[^"]*"|[^\s"])+)\s*""")

_PROGRAMS = r"glasslog|deploy/run|pip3?|pipx|uv|python[\d.]*|hf|openssl|cosign|cyclonedx|pkcs11-tool|git"
_PROSE = r"adds|and|can|cannot|could|did|does|is|knows|needs|reads|runs|that|to|uses|with|writes|wrote"
COMMAND_START = rf"(?<![\w.-])(?:{_PROGRAMS})'? (?!(?:{_PROSE})\b)"
"""The pattern of a program's name in a message, where it begins a command and is not the subject of a sentence."""


def quote_word(word: str) -> str:
    """Quote one argument for this system's shell. On Windows that is both cmd.exe and PowerShell, where possible."""
    if os.name != "nt":
        return shlex.quote(word)
    if _PLAIN_ON_WINDOWS.fullmatch(word):
        return word
    if re.search(r'[$`"]', word):  # PowerShell reads these inside double quotes; no spelling suits both shells
        return "'" + word.replace("'", "''") + "'"
    final_backslashes = word[len(word.rstrip("\\")) :]  # doubled, or the last one would escape the closing quote
    return f'"{word}{final_backslashes}"'


def join_words(words: Iterable[str]) -> str:
    """Return a command line for this system's shell."""
    return " ".join(map(quote_word, words))


def split_words(line: str) -> list[str]:
    """Split a command line. On Windows, only double quotes group words, and a backslash is an ordinary character.

    Raises:
        ValueError: a quotation mark is not closed.
    """
    if os.name != "nt":
        return shlex.split(line)
    if line.count('"') % 2:
        raise ValueError("No closing quotation")
    return [word.replace('"', "") for word in _WORD_ON_WINDOWS.findall(line)]


def format_command(*words: object, **options: object) -> str:
    """Return a shell-quoted ``glasslog`` command with the given words and options.

    True gives a flag, False and None omit the option, and a tuple repeats it. Write placeholders in capitals.
    """
    named = [part for name, value in options.items() for part in _format_option(name, value)]
    program = os.environ.get(CALLED_AS) or "glasslog"
    return join_words([program, *map(_plain, [*words, *named])])


def format_serve_command(folder: Path) -> tuple[str, str]:
    """Return a command that serves a folder on loopback, and its URL."""
    python = "python3" if os.name == "posix" and shutil.which("python3") else sys.executable
    words = [python, "-m", "http.server", "--bind", "127.0.0.1", "--directory", _plain(folder), "8000"]
    return join_words(words), "http://127.0.0.1:8000/"


def _format_option(name: str, value: object) -> list[object]:
    option = f"--{name.replace('_', '-')}"
    if value is None or isinstance(value, bool):
        return [option] if value else []
    if isinstance(value, tuple):
        return [part for item in cast("tuple[object, ...]", value) for part in (option, item)]
    return [option, value]


def _plain(word: object) -> str:
    """Convert an argument to text, prefixing ``./`` to a path that would look like an option."""
    text = str(word)
    return f"./{text}" if isinstance(word, Path) and text.startswith("-") else text
