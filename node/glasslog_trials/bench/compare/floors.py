"""The least that reading data takes, in one thread.

As a program it takes a floor's name and paths, and prints the processor seconds of the last: neither its start nor
what a reader sets up at its first call is among them.
"""

from __future__ import annotations

import hashlib
import sys
import time
from collections.abc import Callable
from importlib import import_module
from pathlib import Path
from typing import Any

_BLOCK_BYTES = 16 << 20


def _hash(path: Path) -> None:
    for one in sorted(path.iterdir()) if path.is_dir() else [path]:
        with one.open("rb", buffering=0) as file:
            hashlib.file_digest(file, "sha256")


def _prepare(floor: str, path: Path) -> Callable[[], object]:
    """Return the work, with all that it needs imported."""
    if floor == "sha256":
        return lambda: _hash(path)
    reader: Any = import_module(f"pyarrow.{'json' if floor == 'jsonl' else floor}")  # not typed there
    if floor == "parquet":
        return lambda: reader.ParquetFile(path).read(use_threads=False)
    options = reader.ReadOptions(use_threads=False, block_size=_BLOCK_BYTES)
    if floor == "csv":
        return lambda: reader.read_csv(path, options, reader.ParseOptions(newlines_in_values=True))
    return lambda: reader.read_json(path, options)


if __name__ == "__main__":
    *rehearsals, work = (_prepare(sys.argv[1], Path(one)) for one in sys.argv[2:])
    for rehearsal in rehearsals:
        rehearsal()
    begun = time.process_time()
    work()
    sys.stdout.write(f"{time.process_time() - begun}\n")
