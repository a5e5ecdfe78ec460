"""Small data sets that are measured as large ones are: in many pieces, batches and runs."""

from __future__ import annotations

import gzip
import json
from functools import cache
from pathlib import Path
from random import Random
from typing import Any

import pytest

from glasslog.records import Blinding
from glasslog_artifacts.datasets.dataset_digests import measure_dataset
from glasslog_artifacts.datasets.execution import resume, scheduler
from glasslog_artifacts.datasets.execution.execution_options import ExecutionOptions
from glasslog_artifacts.datasets.ngrams.ngram_index import IndexMaker
from glasslog_artifacts.datasets.options import ReadOptions
from glasslog_artifacts.datasets.readers import source_files
from glasslog_host.errors import OperatingError

_WORDS = ["the", "quick", "brown", "fox", "jumps", "over", "a", "lazy", "dog", "while", "größer", "東京", "sleeps"]
PIECE_BYTES = 4_096


@cache
def blind(number: int = 0) -> Blinding:
    return Blinding(bytes([number]) * 32)


def shrink(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make pieces and batches a few kilobytes, any data set worth all processors, and each stretch a line."""
    read = source_files.HashingReader.read
    monkeypatch.setattr(
        source_files.HashingReader, "read", lambda self, size=PIECE_BYTES: read(self, min(size, PIECE_BYTES))
    )
    monkeypatch.setattr(scheduler, "WORTH_BYTES", 1)
    monkeypatch.setattr(scheduler, "BATCH_BYTES", 16_000)
    monkeypatch.setattr("os.fsync", lambda _file: None)  # which waits for all that other tests write
    monkeypatch.setattr(resume, "SAVE_SECONDS", 0)


def make_lines(count: int, seed: int = 0) -> list[bytes]:
    """Return lines of JSON of about 250 bytes, some of them twice."""
    chance = Random(seed)
    rows = [{"id": at, "text": " ".join(chance.choices(_WORDS, k=45))} for at in range(count)]
    return [json.dumps(rows[at - at % 50 // 49], ensure_ascii=False).encode() + b"\n" for at in range(count)]


def write_folder(folder: Path) -> Path:
    """Write small files, large ones, packed ones, one without records, and some about which there are notes."""
    folder.mkdir()
    (folder / "README.md").write_text("about")
    for at in range(12):
        (folder / f"a{at:02}.jsonl").write_bytes(b"".join(make_lines(at, at)))
    (folder / "b.jsonl").write_bytes(b"".join(make_lines(500, 20)).rstrip())
    (folder / "c.csv").write_text("id,text\n" + "".join(f'{at},"one, two and {at:0300}"\n' for at in range(300)))
    (folder / "d.jsonl.gz").write_bytes(gzip.compress(b"".join(make_lines(300, 21)), mtime=0))
    (folder / "e.jsonl").write_bytes(b"".join(make_lines(100, 22)).replace(b"\n", b",\n"))
    (folder / "f.jsonl").write_bytes(b"".join(make_lines(3, 23)).decode().encode("utf-16-le"))
    return folder


def measure_all(
    path: Path, means: ExecutionOptions, *, secret: int | None = 0, overlap: bool = False, **options: Any
) -> object:
    """Return all that comes of a data set: what is measured and its indexes, or the refusal."""
    index, blinding = path.parent / "index", None if secret is None else blind(secret)
    beside = path.parent / "index.overlap"
    maker = IndexMaker(beside, bytes(32), 5, blinding, lambda _root: None) if overlap else None
    try:
        measured = measure_dataset(
            path, index, options=ReadOptions(**options), blinding=blinding, sequences=maker, execution=means
        )
    except OperatingError as error:
        return str(error)
    found = measured, index.read_bytes(), maker and (maker.made, beside.read_bytes())
    index.unlink()
    beside.unlink(missing_ok=True)
    return found
