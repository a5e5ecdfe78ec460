"""What commands print: one JSON object, or lines for people; and how an error becomes one line and a status."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Mapping
from typing import cast

from glasslog.errors import MissingError, ProtocolError, UnconfirmedError
from glasslog_host.errors import ForkedError, OperatingError
from glasslog_host.files import give_reason
from glasslog_host.installation import advise_import

EXIT_BROKEN = 1  # somebody's bytes broke a rule
EXIT_UNABLE = 2  # something is missing, or has to be mended first
EXIT_UNCONFIRMED = 3  # nothing is wrong, and nobody who is trusted vouches for it
EXIT_BUG = 70  # EX_SOFTWARE of sysexits.h
EXIT_AGAIN = 75  # EX_TEMPFAIL: `glasslog node` only, where starting it again may help (node/run.py)
EXIT_INTERRUPTED = 130
EXIT_UNREAD = 141  # whoever read our output has closed it, as ``| head`` does: what a shell makes of SIGPIPE

_COLUMNS = 100
_UNIX_MODULES = ("fcntl", "grp", "pwd", "resource", "termios")


def print_json(value: Mapping[str, object]) -> None:
    """Print one object on one line: all that a command prints with ``--json``."""
    print_text(json.dumps(value, ensure_ascii=True) + "\n")


def print_line(text: str = "") -> None:
    """Print a line for people."""
    print_text(printable(text) + "\n")


def wrap(text: str, first: str, rest: str | None = None) -> list[str]:
    """Wrap text to 100 columns. ``first`` begins the first line; ``rest``, or as many spaces, the others."""
    import textwrap  # lazy, for start-up

    indent = " " * len(first) if rest is None else rest
    return textwrap.wrap(
        text, _COLUMNS, initial_indent=first, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False
    )


def print_text(text: str) -> None:
    """Print text as it is.

    Raises:
        SystemExit: nobody reads it. Typer would end with status 1, by which an audit says that a log is broken.
    """
    try:
        sys.stdout.write(text)
        sys.stdout.flush()
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # Python flushes once more as it ends
        raise SystemExit(EXIT_UNREAD) from None


def print_document(text: str) -> None:
    """Print what a program reads: in UTF-8 and with its own line ends, whatever is usual on this machine."""
    if reconfigure := getattr(sys.stdout, "reconfigure", None):
        reconfigure(encoding="utf-8", newline="")
    print_text(text)


def print_error(line: str) -> None:
    """Print a line on standard error."""
    sys.stderr.write(printable(line) + "\n")
    sys.stderr.flush()


def _judge(error: OperatingError | ProtocolError) -> int:
    """Return the status, on the scale that audits have (specs/auditing.md)."""
    match error:
        case MissingError():
            return EXIT_UNABLE
        case UnconfirmedError():
            return EXIT_UNCONFIRMED
        case ForkedError():
            return EXIT_BROKEN if error.proven else EXIT_UNCONFIRMED
        case OperatingError():
            return EXIT_UNABLE
        case ProtocolError():
            return EXIT_BROKEN


def explain(error: BaseException) -> tuple[list[str], int] | None:
    """Return the lines and the exit status of an error that says what to do next; None for a bug of ours."""
    if problems := getattr(error, "problems", ()):  # all that is wrong with a configuration
        return [*map(str, problems), f"Next: {getattr(error, 'next_step', '')}"], EXIT_UNABLE
    if isinstance(error, ProtocolError | OperatingError):
        return [f"{error.code} {error.fact}. Next: {error.next_step}"], _judge(error)
    if all(isinstance(getattr(error, name, None), str) for name in ("code", "fact", "next_step")):
        return [str(error)], EXIT_UNABLE  # of another package's command, which this one knows by its form only
    if isinstance(error, OSError) and error.filename is not None:  # a person's path, wherever it was come upon
        step = "check the path, its permissions and the disk"
        return [str(OperatingError("FILE-01", f"{error.filename}: {give_reason(error)}", step))], EXIT_UNABLE
    if (missing := _lacks_unix(error)) is not None:
        fact = f"this command needs Linux or another Unix: there is no {missing} here"
        return [str(OperatingError("UNIX-01", fact))], EXIT_UNABLE
    if isinstance(error, ModuleNotFoundError) and not (error.name or "").startswith("glasslog"):
        return [str(OperatingError("EXTRA-01", f"this command needs {error.name}", advise_import(error)))], EXIT_UNABLE
    return None


def _lacks_unix(error: BaseException) -> str | None:
    """Return what only a Unix has, where an error says that this system has none."""
    if isinstance(error, ModuleNotFoundError):
        return error.name if error.name in _UNIX_MODULES else None
    module = getattr(error.obj, "__name__", None) if isinstance(error, AttributeError) else None
    return f"{module}.{getattr(error, 'name', '')}" if module in ("os", "signal", "socket") else None


def single(error: BaseException) -> BaseException:
    """Return the one error that a nursery wrapped; of several, the first that is a bug, or the first."""
    while isinstance(error, BaseExceptionGroup):
        parts = cast("BaseExceptionGroup[BaseException]", error).exceptions
        known = KeyboardInterrupt | SystemExit | OperatingError | BaseExceptionGroup
        bugs = [part for part in parts if not isinstance(part, known)]
        error = (bugs or list(parts))[0]
    return error


def printable(text: str) -> str:
    """Return text without what a terminal would act on: facts may quote a stranger's bytes."""
    clean = "".join(c if c.isprintable() else ascii(c)[1:-1] for c in text)
    encoding = sys.stdout.encoding or "utf-8"
    return clean.encode(encoding, "backslashreplace").decode(encoding)
