"""Read and write reconfiguration files, tolerating the encodings that mail programs and editors produce."""

from __future__ import annotations

import time
from pathlib import Path

from glasslog.errors import ProtocolError
from glasslog.ledger.timestamps import format_timestamp
from glasslog.reconfiguration_file import FILE_BYTES_MAX, ChangeFile
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import read_small
from glasslog_host.files.output_files import write_output
from glasslog_host.text_files import TextError, decode_text

_TEXT_BYTES_MAX = 2 * FILE_BYTES_MAX
_AGAIN = "ask the sender to send the file again, as an attachment"
_REQUEST_AGAIN = (
    "that epoch has ended. Send the member a current change file, from `glasslog network change propose -o FILE`; it "
    "repeats its request with that file as an argument"
)


def load_change(path: Path) -> ChangeFile:
    """Read a reconfiguration file.

    Raises:
        OperatingError: FILE-nn it is unreadable, CHANGE-07 it is not such a file, or the code of the rule it violates.
    """
    try:
        return ChangeFile.parse(decode_text(read_small(path, _TEXT_BYTES_MAX)))
    except TextError as error:
        raise OperatingError("CHANGE-07", f"{path} {error.fact}", _AGAIN) from error
    except ProtocolError as error:
        raise OperatingError(error.code, f"{path}: {error.fact}", _AGAIN) from error


def join_file(file: ChangeFile, path: Path) -> ChangeFile:
    """Merge another change file into a change. Errors are those of ``load_change`` and ``ChangeFile.join``."""
    part = load_change(path)
    try:
        return file.join(part)
    except ProtocolError as error:
        is_outdated = part.genesis == file.genesis and part.present.epoch < file.present.epoch
        step = _REQUEST_AGAIN if is_outdated and part.candidates and not part.approvals else error.next_step
        raise OperatingError(error.code, f"{path}: {error.fact}", step) from error


def write_change(path: Path, change: ChangeFile) -> None:
    """Write a reconfiguration file atomically.

    Raises:
        OperatingError: FILE-08.
    """
    write_output(path, change.print().encode("ascii"))


def is_expired(expires: int, now: int | None = None) -> bool:
    """Return whether an expiry has passed. Times are in milliseconds, and ``now`` defaults to this machine's clock."""
    return expires <= (time.time_ns() // 1_000_000 if now is None else now)


def require_unexpired(expires: int | None, now: int | None = None) -> None:
    """Raise ``OperatingError`` CHANGE-19 if a reconfiguration has an expiry, and it has passed."""
    if expires is not None and is_expired(expires, now):
        raise OperatingError("CHANGE-19", f"the reconfiguration expired at {format_timestamp(expires)}")
