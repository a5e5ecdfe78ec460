"""Seeded data to measure with: records as a web corpus has them, in every form, and a model of random bytes."""

from __future__ import annotations

import csv
import io
import json
import tarfile
from collections.abc import Callable, Iterator
from functools import cache
from importlib import import_module
from itertools import islice
from json.encoder import encode_basestring
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

SHORT = range(40, 120)  # letters of a record's text: about 170 bytes a record
LONG = range(400, 4_700)  # about 2.6 kB
_SYLLABLES = "ka to mi re lo sun ver an del is or qu en tra pi ca ro mo ne li sta ing ed er the of and in"
_ODD = ("größer", "été", "naïve", "東京", "мир", '"so"', "a\\b", "line\nbreak", "tab\t")
_GROUP_ROWS = 1 << 17
_FOLDER_FILES = 1_000
_SHARDS = 8
_TENSOR_BYTES = 16 << 20
_ROW_BYTES = 1 << 13


class Record(NamedTuple):
    """One record; its fields are the columns of a table."""

    text: str
    id: int
    url: str
    score: float
    lang: str

    def to_json(self) -> str:
        """Return it as a line of JSON whose members are not in canonical order."""
        text = encode_basestring(self.text)
        return f'{{"text":{text},"id":{self.id},"url":"{self.url}","score":{self.score},"lang":"{self.lang}"}}\n'


@cache
def _make_river() -> str:
    """Return the one long text of which records take slices. One word in 75 is not ASCII, or has to be escaped."""
    random, syllables = Random(7), _SYLLABLES.split()  # noqa: S311 - no secret
    words = ["".join(random.choices(syllables, k=random.randint(1, 4))) for _ in range(20_000)]
    return " ".join(random.choices([*words, *_ODD * 30], k=1_000_000))


def list_records(count: int, letters: range) -> Iterator[Record]:
    """Yield the same distinct records each time."""
    river, draw = _make_river(), Random(3).random  # noqa: S311 - no secret
    places, least, spread = len(river) - letters.stop, letters.start, len(letters)
    for number in range(count):
        at = int(draw() * places)
        text = river[at : at + least + int(draw() * spread)]
        yield Record(text, number, f"https://example.org/{number % 9973}/{number}", int(draw() * 1e6) / 1e6, "en")


def write_jsonl(path: Path, records: Iterator[Record]) -> None:
    """Write a record a line."""
    with path.open("w", encoding="utf-8", newline="", buffering=1 << 20) as file:
        file.writelines(map(Record.to_json, records))


def write_csv(path: Path, records: Iterator[Record]) -> None:
    """Write a table with a header; some fields are quoted, and hold line ends."""
    with path.open("w", encoding="utf-8", newline="", buffering=1 << 20) as file:
        writer = csv.writer(file, lineterminator="\n")
        writer.writerow(Record._fields)
        writer.writerows(records)


def write_parquet(path: Path, records: Iterator[Record]) -> None:
    """Write a table as pyarrow does by default."""
    arrow: Any = import_module("pyarrow")  # not typed there
    parquet: Any = import_module("pyarrow.parquet")
    kinds = (arrow.string(), arrow.int64(), arrow.string(), arrow.float64(), arrow.string())
    schema = arrow.schema(zip(Record._fields, kinds, strict=True))
    with parquet.ParquetWriter(path, schema) as writer:
        while group := [*islice(records, _GROUP_ROWS)]:
            writer.write_table(arrow.table([*map(list, zip(*group, strict=True))], schema=schema))


def write_tar(path: Path, records: Iterator[Record]) -> None:
    """Write samples as WebDataset has them: a text, and a small JSON file beside it."""
    with tarfile.open(path, "w", format=tarfile.USTAR_FORMAT) as archive:
        for record in records:
            for suffix, text in (("json", json.dumps({"id": record.id, "url": record.url})), ("txt", record.text)):
                member, content = tarfile.TarInfo(f"{record.id:09}.{suffix}"), text.encode()
                member.size = len(content)
                archive.addfile(member, io.BytesIO(content))


def write_folder(path: Path, records: Iterator[Record]) -> None:
    """Write a text a file, in folders of a thousand."""
    for record in records:
        folder = path / f"{record.id // _FOLDER_FILES:05}"
        if record.id % _FOLDER_FILES == 0:
            folder.mkdir(parents=True)
        (folder / f"{record.id:09}.txt").write_bytes(record.text.encode())


WRITERS: dict[str, Callable[[Path, Iterator[Record]], None]] = {
    "jsonl": write_jsonl, "csv": write_csv, "parquet": write_parquet, "tar": write_tar, "folder": write_folder,
}  # fmt: skip


def make_dataset(folder: Path, form: str, count: int, letters: range) -> Path:
    """Return a data set in one of the forms of ``WRITERS``, written unless it is in the folder already."""
    path = folder / f"{count}-of-{letters.start}.{form}"
    if not path.exists():
        partial = path.with_name(f"partial-{path.name}")
        WRITERS[form](partial, list_records(count, letters))
        partial.rename(path)
    return path


def make_model(folder: Path, size: int) -> Path:
    """Return a new folder with about ``size`` bytes of tensors in eight safetensors shards, and an index of them."""
    tensor = min(_TENSOR_BYTES, max(1, size // _SHARDS // _ROW_BYTES) * _ROW_BYTES)
    block, places = Random(5).randbytes(tensor), dict[str, str]()  # noqa: S311 - no secret
    folder.mkdir()
    for shard in range(_SHARDS):
        name = f"model-{shard + 1:05}-of-{_SHARDS:05}.safetensors"
        header = {
            f"layers.{shard}.{number}.weight": {
                "dtype": "BF16",
                "shape": [tensor // _ROW_BYTES, _ROW_BYTES // 2],
                "data_offsets": [number * tensor, (number + 1) * tensor],
            }
            for number in range(max(1, size // _SHARDS // tensor))
        }
        places |= dict.fromkeys(header, name)
        text = json.dumps(header).encode()
        with (folder / name).open("wb") as file:
            file.writelines([len(text).to_bytes(8, "little"), text, *[block] * len(header)])
    (folder / "model.safetensors.index.json").write_text(json.dumps({"weight_map": places}))
    (folder / "config.json").write_text("{}")
    return folder
