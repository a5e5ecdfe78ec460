"""Time the baselines of the dataset benchmarks: single-threaded reading with pyarrow, or plain SHA-256.

Run as a program with a baseline's name and paths, it prints the CPU seconds for the last path. Earlier paths warm up
the reader, so start-up is excluded.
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
    for entry in sorted(path.iterdir()) if path.is_dir() else [path]:
        with entry.open("rb", buffering=0) as file:
            hashlib.file_digest(file, "sha256")


def _prepare(baseline: str, path: Path) -> Callable[[], object]:
    """Import the baseline's reader and return the function to time."""
    if baseline == "sha256":
        return lambda: _hash(path)
    reader: Any = import_module(f"pyarrow.{'json' if baseline == 'jsonl' else baseline}")  # pyarrow has no type hints
    if baseline == "parquet":
        return lambda: reader.ParquetFile(path).read(use_threads=False)
    options = reader.ReadOptions(use_threads=False, block_size=_BLOCK_BYTES)
    if baseline == "csv":
        return lambda: reader.read_csv(path, options, reader.ParseOptions(newlines_in_values=True))
    return lambda: reader.read_json(path, options)


if __name__ == "__main__":
    *rehearsals, work = (_prepare(sys.argv[1], Path(name)) for name in sys.argv[2:])
    for rehearsal in rehearsals:
        rehearsal()
    begun = time.process_time()
    work()
    sys.stdout.write(f"{time.process_time() - begun}\n")
