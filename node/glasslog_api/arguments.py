"""Argument types, callbacks and error translation shared by the API functions."""

from __future__ import annotations

import os
from collections.abc import Callable, Generator, Iterable
from contextlib import contextmanager
from pathlib import Path

from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import describe_os_error

type StrPath = str | os.PathLike[str]
"""A path, or a location such as ``hf://ORG/NAME`` where the argument allows one."""

type OneOrMany = StrPath | Iterable[StrPath]
"""A repeatable argument. A single string is one value, not a sequence of characters."""

type OnProgress = Callable[[str, int, int], None]
"""A callback for the name of a stage, the units done and the total number of units."""

type OnNote = Callable[[str], None]
"""A callback for each line that the command would print on standard error."""
type Ask = Callable[[str, Callable[[str], str | None]], str]
"""A prompt callback. It takes a question and a validator (answer to error or None), and returns a valid answer."""


def ignore_progress(_stage: str, _done: int, _total: int) -> None:
    """Discard a progress report."""


def ignore_note(_line: str) -> None:
    """Discard a note for the user; the default ``on_note`` callback."""


class NoteCollector:
    """A callback that collects notes for a result and forwards each to the caller's callback."""

    def __init__(self, on_note: OnNote | None) -> None:
        self.lines: list[str] = []
        self._on_note = on_note or ignore_note

    def __call__(self, line: str) -> None:
        """Record a note for the user, and forward it to the caller's callback."""
        self.lines.append(line)
        self._on_note(line)


def optional_path(value: StrPath | None) -> Path | None:
    """Return an optional argument as a path."""
    return None if value is None else Path(value)


def require_positive(**numbers: int | None) -> None:
    """Raise OperatingError ARGUMENT-01 if an argument is below 1. None means the default."""
    for name, number in numbers.items():
        if number is not None and number < 1:
            raise OperatingError("ARGUMENT-01", f"{name} is {number}", "pass at least 1, or leave it out")


def list_values(values: OneOrMany | None) -> list[str]:
    """Return a repeatable argument as a list of strings."""
    if values is None:
        return []
    if isinstance(values, str | os.PathLike):
        return [os.fspath(values)]
    return [os.fspath(value) for value in values]


@contextmanager
def translate_errors() -> Generator[None]:
    """Convert a failed file operation to the error FILE-01, which has a code, a cause and a next step."""
    try:
        yield
    except OSError as error:
        if error.filename is None:
            raise
        step = "check the path, its permissions and the disk"
        raise OperatingError("FILE-01", f"{error.filename}: {describe_os_error(error)}", step) from error


def is_text(text: str) -> bool:
    """Return False for an argument whose bytes were not valid UTF-8, which Python keeps as surrogates."""
    return not any("\ud800" <= character <= "\udfff" for character in text)
