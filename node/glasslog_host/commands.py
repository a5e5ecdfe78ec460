"""Commands as they can be typed: the next step that a person is told works when it is pasted into a shell."""

from __future__ import annotations

import os
import shlex
import shutil
import sys
from pathlib import Path
from typing import cast

CALLED_AS = "GLASSLOG_COMMAND"
"""The environment variable by which ``deploy/run`` says how ``glasslog`` is called where nothing is installed."""


def spell_command(*words: object, **options: object) -> str:
    """Return a ``glasslog`` command: its words, then its options with their values, those left out that are None.

    True is an option without a value, False none; a tuple is the option once for each. ``log`` is ``--in``. What only
    the reader can know is a word in capitals, which the sentence around it explains.
    """
    named = [part for name, value in options.items() for part in _spell_option(name, value)]
    program = os.environ.get(CALLED_AS) or "glasslog"
    return shlex.join([program, *map(_plain, [*words, *named])])


def spell_serving(folder: Path) -> tuple[str, str]:
    """Return a command that serves a folder to this machine alone, and the address at which it does."""
    python = "python3" if os.name == "posix" and shutil.which("python3") else sys.executable
    words = [python, "-m", "http.server", "--bind", "127.0.0.1", "--directory", _plain(folder), "8000"]
    return shlex.join(words), "http://127.0.0.1:8000/"


def _spell_option(name: str, value: object) -> list[object]:
    option = f"--{name.replace('_', '-')}"
    if value is None or isinstance(value, bool):
        return [option] if value else []
    if isinstance(value, tuple):
        return [part for one in cast("tuple[object, ...]", value) for part in (option, one)]
    return [option, value]


def _plain(word: object) -> str:
    """Return a word; a path that begins with a dash is no option."""
    text = str(word)
    return f"./{text}" if isinstance(word, Path) and text.startswith("-") else text
