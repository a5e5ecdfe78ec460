"""Format shell commands for error messages, so that a suggested next step works when it is pasted."""

from __future__ import annotations

import os
import shlex
import shutil
import sys
from pathlib import Path
from typing import cast

CALLED_AS = "GLASSLOG_COMMAND"
"""The environment variable in which ``deploy/run`` passes the command that starts an uninstalled glasslog."""


def format_command(*words: object, **options: object) -> str:
    """Return a shell-quoted ``glasslog`` command with the given words and options.

    True gives a flag, False and None omit the option, and a tuple repeats it. Write placeholders in capitals.
    """
    named = [part for name, value in options.items() for part in _format_option(name, value)]
    program = os.environ.get(CALLED_AS) or "glasslog"
    return shlex.join([program, *map(_plain, [*words, *named])])


def format_serve_command(folder: Path) -> tuple[str, str]:
    """Return a command that serves a folder on loopback, and its URL."""
    python = "python3" if os.name == "posix" and shutil.which("python3") else sys.executable
    words = [python, "-m", "http.server", "--bind", "127.0.0.1", "--directory", _plain(folder), "8000"]
    return shlex.join(words), "http://127.0.0.1:8000/"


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
