"""Time the baselines of the dataset benchmarks, each on one thread.

Run as a program with a baseline's name and paths, it prints the CPU seconds for the last path. Earlier paths warm up
the baseline, so start-up is excluded. It imports nothing of glasslog, because datatrove has an environment of its own.
"""

import csv
import hashlib
import json
import sys
import tempfile
import time
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path
from typing import Any


def _hash_files(path: Path) -> None:
    for entry in sorted(path.iterdir()) if path.is_dir() else [path]:
        with entry.open("rb", buffering=0) as file:
            hashlib.file_digest(file, "sha256")


def _read_records(path: Path) -> Iterator[object]:
    if path.suffix == ".parquet":
        parquet: Any = import_module("pyarrow.parquet")  # pyarrow has no type hints
        for batch in parquet.ParquetFile(path).iter_batches(use_threads=False):
            yield from batch.to_pylist()
        return
    with path.open(encoding="utf-8", newline="") as file:
        yield from csv.DictReader(file) if path.suffix == ".csv" else map(json.loads, file)


def _run_plain_pass(path: Path) -> None:
    """Parse each record, write it as sorted JSON, and hash it."""
    for record in _read_records(path):
        hashlib.sha256(json.dumps(record, sort_keys=True, ensure_ascii=False).encode()).digest()


def _get_text(document: Any) -> str:  # noqa: ANN401 - datatrove's Document
    text: str = document.text
    return text


def _run_datatrove(path: Path) -> None:
    """Run the first stage of datatrove's exact deduplication, which reads records, and hashes and sorts their texts."""
    readers: Any = import_module("datatrove.pipeline.readers")
    dedup: Any = import_module("datatrove.pipeline.dedup.exact_dedup")
    documents = readers.JsonlReader(str(path.parent), glob_pattern=path.name, recursive=False).run()
    with tempfile.TemporaryDirectory() as folder:
        dedup.ExactDedupSignature(folder, dedup.ExactDedupConfig(_get_text)).run(documents)


if __name__ == "__main__":
    baseline = {"sha256": _hash_files, "plain": _run_plain_pass, "datatrove": _run_datatrove}[sys.argv[1]]
    *rehearsals, measured = map(Path, sys.argv[2:])
    for rehearsal in rehearsals:
        baseline(rehearsal)
    begun = time.process_time()
    baseline(measured)
    sys.stdout.write(f"{time.process_time() - begun}\n")
