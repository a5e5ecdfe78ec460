"""When each mirror of a node's store was last exported, so that the node's metrics reveal a frozen export (P17)."""

from __future__ import annotations

import json
import os
import time
from collections.abc import Generator
from contextlib import contextmanager, suppress
from hashlib import sha256
from itertools import islice
from pathlib import Path

from glasslog_host.files.file_io import write_durably
from glasslog_host.files.node_owner import make_folder

MIRRORS_MAX = 64
_RECORD_BYTES_MAX = 1 << 15


@contextmanager
def record_export(source: str, mirror: Path) -> Generator[None]:
    """Record the time at which the enclosed export succeeds, if its source is a node's own store.

    A mirror is recorded from its second export on, even if that fails, so that a one-off copy raises no alert.
    """
    store, mirror = Path(source).absolute(), Path(os.path.realpath(mirror))
    record = _locate(store) / f"{sha256(bytes(mirror)).hexdigest()[:16]}.json"
    with suppress(OSError):  # the mirror is new, or this user may only read the node's folder
        if Path(f"{store}.mark").exists() and not record.exists():  # a backup has no rollback guard
            _write(record, mirror, (mirror / "checkpoint").stat().st_mtime)
    yield
    with suppress(OSError):
        if record.exists():
            _write(record, mirror, time.time())


def read_export_times(store: Path) -> dict[str, float]:
    """Return each mirror's folder, and its last successful export in seconds since 1970. Skip damaged records."""
    times: dict[str, float] = {}
    with suppress(OSError):
        for record in islice(_locate(store).glob("*.json"), MIRRORS_MAX):
            with suppress(OSError, ValueError, KeyError, TypeError), record.open("rb") as file:
                fields = json.loads(file.read(_RECORD_BYTES_MAX))
                times[str(fields["mirror"]).encode(errors="backslashreplace").decode()] = float(fields["time"])
    return times


def _locate(store: Path) -> Path:
    return Path(f"{store}.exports")


def _write(record: Path, mirror: Path, seconds: float) -> None:
    make_folder(record.parent)
    write_durably(record, json.dumps({"mirror": str(mirror), "time": seconds}).encode())
