"""The last checkpoint of a single validator, kept beside its store so that an older store is recognised (S17)."""

from __future__ import annotations

import os
from pathlib import Path

from glasslog.checkpoint import Checkpoint
from glasslog.errors import ProtocolError
from glasslog.signed_note import NOTE_BYTES_MAX, Note
from glasslog_host.file_io import read_small


def locate_last_checkpoint(data: Path) -> Path:
    """Return the path of the file that belongs to this store."""
    return data.with_name(f"{data.name}.checkpoint")


def read_last_size(data: Path) -> int:
    """Return the log size that the node is known to have published; 0 if the file is missing or damaged.

    Raises:
        OperatingError: FILE-nn, the file cannot be read.
    """
    path = locate_last_checkpoint(data)
    if not os.path.isfile(path):  # noqa: PTH113  raises nothing
        return 0
    try:
        return Checkpoint.parse(Note.parse(read_small(path, NOTE_BYTES_MAX)).text).size
    except ProtocolError:
        return 0
