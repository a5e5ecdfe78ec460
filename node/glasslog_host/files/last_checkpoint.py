"""The last checkpoint of a single validator, kept beside its store so that an older store is recognised (S17)."""

from __future__ import annotations

import os
from pathlib import Path

from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.signed_note import NOTE_BYTES_MAX, Note
from glasslog.errors import ProtocolError
from glasslog_host.files.file_io import read_small


def locate_last_checkpoint(data: Path) -> Path:
    """Return the path of the file that belongs to this store."""
    return data.with_name(f"{data.name}.checkpoint")


def read_last_size(data: Path) -> int:
    """Return the log size that the node is known to have published; 0 if the file is missing or damaged.

    Raises:
        OperatingError: FILE-nn, the file cannot be read.
    """
    note = _read_note(data)
    return 0 if note is None else Checkpoint.parse(note.text).size


def read_last_time(data: Path) -> int:
    """Return when the node last signed, in seconds since 1970; 0 if that is unknown. Raises as ``read_last_size``."""
    note = _read_note(data)
    return 0 if note is None else find_signing_time(note)


def find_signing_time(note: Note) -> int:
    """Return the latest cosignature's unverified time. The log's own signature, under the origin's name, has none."""
    origin = Checkpoint.parse(note.text).origin
    return max((line.time for line in note.lines if line.name != origin), default=0)


def _read_note(data: Path) -> Note | None:
    path = locate_last_checkpoint(data)
    if not os.path.isfile(path):  # noqa: PTH113  raises nothing
        return None
    try:
        note = Note.parse(read_small(path, NOTE_BYTES_MAX))
        Checkpoint.parse(note.text)
    except ProtocolError:
        return None
    return note
