"""Print command results as JSON or text, and map errors to messages and exit statuses.

Text is wrapped and coloured on a terminal only. In a pipe or a file each message stays on one line, for grep and logs.
Commands therefore pass each message or table row as one line, and only this module breaks it, when it prints.
"""

from __future__ import annotations

import errno
import json
import os
import re
import sys
from collections.abc import Iterable, Mapping
from typing import Literal, TextIO, cast

from glasslog.errors import MissingError, ProtocolError, UnconfirmedError
from glasslog_host.errors import ForkedError, OperatingError, TemporaryError
from glasslog_host.files.file_io import describe_os_error
from glasslog_host.install_hints import advise_import
from glasslog_host.shell_commands import COMMAND_START

EXIT_BROKEN = 1  # a check failed
EXIT_UNABLE = 2  # something is missing or needs repair
EXIT_UNCONFIRMED = 3  # nothing is wrong, but no trusted signature confirms the result
EXIT_BUG = 70  # EX_SOFTWARE of sysexits.h
EXIT_AGAIN = 75  # EX_TEMPFAIL: running the same command again may help
EXIT_INTERRUPTED = 130
EXIT_UNREAD = 141  # the reader closed the pipe, as ``| head`` does; a shell reports SIGPIPE this way

type Verdict = Literal["pass", "fail", "warn"]

_COLUMNS_MIN, _COLUMNS_DEFAULT = 40, 100
_STYLES = {"pass": "1;32", "fail": "1;31", "warn": "1;33", "bold": "1"}
_ERROR_CODE = r"\b(?!SHA-|UTF-)[A-Z][A-Z0-9]+-\d\d(?= )"
_COMMAND = rf"\S*{COMMAND_START}[a-z-](?:'[^']*'|\"[^\"]*\"|[^,;`]|[,;](?! ))*\S*"
# A word with its leading spaces. Quoted text and a log index count as one word, and so does a command up to the end of
# its clause.
_WORD = rf" *(?:{_COMMAND}|(?:`[^`]*`|(?<!\w)'[^']*'|\(log index \d+\)|\S)+)"
_UNIX_MODULES = ("fcntl", "grp", "pwd", "resource", "termios")


def print_json(value: Mapping[str, object]) -> None:
    """Print one JSON object on one line. With ``--json``, a command prints nothing else."""
    print_text(json.dumps(value, ensure_ascii=True) + "\n")


def print_result(value: Mapping[str, object], lines: Iterable[str], *, json: bool) -> None:
    """Print ``value`` as JSON if ``json`` is set, and ``lines`` otherwise."""
    if json:
        print_json(value)
    else:
        print_lines(lines)


def print_lines(lines: Iterable[str]) -> None:
    """Print lines of text for people."""
    for line in lines:
        print_line(line)


def print_line(text: str = "", *, verdict: Verdict | None = None) -> None:
    """Print a line of text for people. With ``verdict``, the text before the first colon is coloured."""
    print_text(_render(text, sys.stdout, verdict))


def colour(text: str, style: Verdict | Literal["bold"], stream: TextIO) -> str:
    """Return text with ANSI colour if ``stream`` is a terminal that shows it and NO_COLOR is not set."""
    is_plain = os.environ.get("NO_COLOR") or os.environ.get("TERM") == "dumb" or not stream.isatty()
    if is_plain or (os.name == "nt" and "WT_SESSION" not in os.environ):  # the old Windows console prints escapes
        return text
    return f"\x1b[{_STYLES[style]}m{text}\x1b[0m"


def count_columns(stream: TextIO) -> int:
    """Return the width to wrap to, which is the terminal's if it reports one."""
    try:
        return max(_COLUMNS_MIN, os.get_terminal_size(stream.fileno()).columns or _COLUMNS_DEFAULT)
    except OSError, ValueError:
        return _COLUMNS_DEFAULT


def _render(text: str, stream: TextIO, verdict: Verdict | None = None) -> str:
    text = printable(text)
    if not stream.isatty():
        return text + "\n"
    text = "\n".join(fold(text, count_columns(stream)))
    if verdict is not None:
        head, colon, rest = text.partition(": ")
        return f"{colour(head, verdict, stream)}{colon}{rest}\n"
    for pattern, style in ((_ERROR_CODE, "fail"), ("^warning:", "warn"), (r"\bNext:", "bold")):
        text = re.sub(pattern, colour(r"\g<0>", cast("Verdict", style), stream), text)
    return text + "\n"


def fold(line: str, width: int) -> list[str]:
    """Break a line between words, but never inside a path, a digest, a command, JSON or a Markdown table row."""
    if len(line) <= width or line.lstrip().startswith(("{", "[", "|")):
        return [line]
    if " Next: " in line:
        fact, _, step = line.partition(" Next: ")
        return [*fold(fact, width), *fold(f"{' ' * (len(fact) - len(fact.lstrip()))}Next: {step}", width)]
    columns = line[: 2 * width // 5].rfind("  ")  # continue below the last aligned column
    indent, lines = " " * (max(columns, 0) + 2), [""]
    for word in re.findall(_WORD, line):
        # A long first word stays beside its label, because it would begin in the same column on the next line.
        has_text = lines[-1][len(indent) if columns >= 0 else 0 :].strip() not in ("", "Next:")
        if has_text and len(lines[-1] + word) > width:
            lines.append(indent + word.lstrip())
        else:
            lines[-1] += word
    return lines


def format_row(label: str, text: str, width: int) -> str:
    """Return an indented table row whose label has ``width`` columns. ``fold`` continues it below its text."""
    return f"  {label:<{width}}  {text}"


def print_text(text: str) -> None:
    """Print text unchanged.

    Raises:
        SystemExit: the pipe is closed. Typer would exit with status 1, which an audit uses for a broken log.
        OSError: it cannot be written for another reason.
    """
    try:
        sys.stdout.write(text)
        sys.stdout.flush()
    except OSError as error:
        if isinstance(error, BrokenPipeError) or (os.name == "nt" and error.errno == errno.EINVAL):
            _discard_output()
            raise SystemExit(EXIT_UNREAD) from None
        error.filename = "standard output"
        raise


def _discard_output() -> None:
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # Python flushes again at exit


def end_output() -> None:
    """Drop the output that a failed write left in the buffer. Python would otherwise exit with 120."""
    try:
        sys.stdout.flush()
    except OSError:
        _discard_output()


def print_document(text: str) -> None:
    """Print machine-readable text in UTF-8 and with unchanged line endings, on every platform."""
    if reconfigure := getattr(sys.stdout, "reconfigure", None):
        reconfigure(encoding="utf-8", newline="")
    print_text(text)


def print_error(line: str, *, verdict: Verdict | None = None) -> None:
    """Print a line on standard error. ``verdict`` is as in ``print_line``."""
    sys.stderr.write(_render(line, sys.stderr, verdict))
    sys.stderr.flush()


def print_prompt(question: str) -> None:
    """Print a question on standard error, and leave the cursor after it."""
    sys.stderr.write(_render(question, sys.stderr).removesuffix("\n") + " ")
    sys.stderr.flush()


def is_output_separate() -> bool:
    """Return whether standard output goes elsewhere than standard error, as when a program reads it."""
    try:
        return not os.path.sameopenfile(sys.stdout.fileno(), sys.stderr.fileno())
    except OSError, ValueError:  # the streams are objects in memory
        return sys.stdout is not sys.stderr


def _exit_status(error: OperatingError | ProtocolError) -> int:
    """Return an error's exit status, on the scale that audits use (specs/protocol/auditing.md)."""
    match error:
        case MissingError():
            return EXIT_UNABLE
        case UnconfirmedError():
            return EXIT_UNCONFIRMED
        case ForkedError():
            return EXIT_BROKEN if error.proven else EXIT_UNCONFIRMED
        case TemporaryError():
            return EXIT_AGAIN
        case OperatingError():
            return EXIT_UNABLE
        case ProtocolError():
            return EXIT_BROKEN


def explain(error: BaseException) -> tuple[list[str], int] | None:
    """Return the message lines and exit status for an expected error, or None for a bug."""
    if problems := getattr(error, "problems", ()):  # a configuration error lists every problem
        return [*map(str, problems), f"Next: {getattr(error, 'next_step', '')}"], EXIT_UNABLE
    if isinstance(error, ProtocolError | OperatingError):
        return [f"{error.code} {error.fact}. Next: {error.next_step}"], _exit_status(error)
    if all(isinstance(getattr(error, name, None), str) for name in ("code", "fact", "next_step")):
        return [str(error)], EXIT_UNABLE  # a plug-in's error, recognised by its attributes
    if isinstance(error, OSError) and error.filename is not None:  # a file error that no command handled
        step = "check the path, its permissions and the disk"
        return [str(OperatingError("FILE-01", f"{error.filename}: {describe_os_error(error)}", step))], EXIT_UNABLE
    if (missing := _lacks_unix(error)) is not None:
        fact = f"this command needs Linux: there is no {missing} here"
        return [str(OperatingError("UNIX-01", fact))], EXIT_UNABLE
    if isinstance(error, ModuleNotFoundError) and not (error.name or "").startswith("glasslog"):
        return [str(OperatingError("EXTRA-01", f"this command needs {error.name}", advise_import(error)))], EXIT_UNABLE
    return None


def _lacks_unix(error: BaseException) -> str | None:
    """Return the Unix-only module or function that an error reports as missing, if any."""
    if isinstance(error, ModuleNotFoundError):
        return error.name if error.name in _UNIX_MODULES else None
    module = getattr(error.obj, "__name__", None) if isinstance(error, AttributeError) else None
    return f"{module}.{getattr(error, 'name', '')}" if module in ("os", "signal", "socket") else None


def unwrap_group(error: BaseException) -> BaseException:
    """Unwrap an exception group: return its first unexpected error, or else its first error."""
    while isinstance(error, BaseExceptionGroup):
        parts = cast("BaseExceptionGroup[BaseException]", error).exceptions
        known = KeyboardInterrupt | SystemExit | OperatingError | BaseExceptionGroup
        bugs = [part for part in parts if not isinstance(part, known)]
        error = (bugs or list(parts))[0]
    return error


def printable(text: str) -> str:
    """Escape control characters, because messages may quote untrusted bytes."""
    clean = "".join(c if c.isprintable() else ascii(c)[1:-1] for c in text)
    encoding = sys.stdout.encoding or "utf-8"
    return clean.encode(encoding, "backslashreplace").decode(encoding)
