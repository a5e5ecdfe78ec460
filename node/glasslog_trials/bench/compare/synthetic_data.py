"""Generate seeded benchmark data: web-like text records in every format, and a model of random bytes."""

from __future__ import annotations

import csv
import io
import json
import tarfile
from collections.abc import Callable, Iterator
from functools import cache
from importlib import import_module
from itertools import islice, repeat
from json.encoder import encode_basestring
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

SHORT = range(40, 120)  # characters of text; about 170 bytes per record
LONG = range(400, 4_700)  # about 2.6 kB
_SYLLABLES = "ka to mi re lo sun ver an del is or qu en tra pi ca ro mo ne li sta ing ed er the of and in"
_ODD = ("größer", "été", "naïve", "東京", "мир", '"so"', "a\\b", "line\nbreak", "tab\t")
_GROUP_ROWS = 1 << 17
_FOLDER_FILES = 1_000
_SHARDS = 8
_TENSOR_BYTES = 16 << 20
_ROW_BYTES = 1 << 13


class Record(NamedTuple):
    """One benchmark record. Its fields are the columns of the tabular formats."""

    text: str
    id: int
    url: str
    score: float
    lang: str

    def to_json(self) -> str:
        """Return the record as a JSON line whose fields are not in canonical order."""
        text = encode_basestring(self.text)
        return f'{{"text":{text},"id":{self.id},"url":"{self.url}","score":{self.score},"lang":"{self.lang}"}}\n'


@cache
def _make_corpus() -> str:
    """Return the long text that records are sliced from. One word in 75 is not ASCII or needs escaping."""
    random, syllables = Random(7), _SYLLABLES.split()  # noqa: S311 - no secret
    words = ["".join(random.choices(syllables, k=random.randint(1, 4))) for _ in range(20_000)]
    return " ".join(random.choices([*words, *_ODD * 30], k=1_000_000))


def list_records(count: int, letters: range) -> Iterator[Record]:
    """Yield a deterministic sequence of distinct records."""
    corpus, draw = _make_corpus(), Random(3).random  # noqa: S311 - no secret
    places, least, spread = len(corpus) - letters.stop, letters.start, len(letters)
    for number in range(count):
        at = int(draw() * places)
        text = corpus[at : at + least + int(draw() * spread)]
        yield Record(text, number, f"https://example.org/{number % 9973}/{number}", int(draw() * 1e6) / 1e6, "en")


def write_jsonl(path: Path, records: Iterator[Record]) -> None:
    """Write records as JSON Lines."""
    with path.open("w", encoding="utf-8", newline="", buffering=1 << 20) as file:
        file.writelines(map(Record.to_json, records))


def write_csv(path: Path, records: Iterator[Record]) -> None:
    """Write records as CSV with a header. Some fields are quoted and contain line breaks."""
    with path.open("w", encoding="utf-8", newline="", buffering=1 << 20) as file:
        writer = csv.writer(file, lineterminator="\n")
        writer.writerow(Record._fields)
        writer.writerows(records)


def write_parquet(path: Path, records: Iterator[Record]) -> None:
    """Write records as Parquet with pyarrow's defaults."""
    arrow: Any = import_module("pyarrow")  # pyarrow has no type hints
    parquet: Any = import_module("pyarrow.parquet")
    kinds = (arrow.string(), arrow.int64(), arrow.string(), arrow.float64(), arrow.string())
    schema = arrow.schema(zip(Record._fields, kinds, strict=True))
    with parquet.ParquetWriter(path, schema) as writer:
        while group := [*islice(records, _GROUP_ROWS)]:
            writer.write_table(arrow.table([*map(list, zip(*group, strict=True))], schema=schema))


def write_tar(path: Path, records: Iterator[Record]) -> None:
    """Write records as WebDataset samples: a text file and a small JSON file each."""
    with tarfile.open(path, "w", format=tarfile.USTAR_FORMAT) as archive:
        for record in records:
            for suffix, text in (("json", json.dumps({"id": record.id, "url": record.url})), ("txt", record.text)):
                member, content = tarfile.TarInfo(f"{record.id:09}.{suffix}"), text.encode()
                member.size = len(content)
                archive.addfile(member, io.BytesIO(content))


def write_folder(path: Path, records: Iterator[Record]) -> None:
    """Write one text file per record, in folders of a thousand files."""
    for record in records:
        folder = path / f"{record.id // _FOLDER_FILES:05}"
        if record.id % _FOLDER_FILES == 0:
            folder.mkdir(parents=True)
        (folder / f"{record.id:09}.txt").write_bytes(record.text.encode())


WRITERS: dict[str, Callable[[Path, Iterator[Record]], None]] = {
    "jsonl": write_jsonl,
    "csv": write_csv,
    "parquet": write_parquet,
    "tar": write_tar,
    "folder": write_folder,
}


def make_dataset(folder: Path, form: str, count: int, letters: range) -> Path:
    """Write a dataset in one of the formats of ``WRITERS`` unless it already exists, and return its path."""
    path = folder / f"{count}-of-{letters.start}.{form}"
    if not path.exists():
        partial = path.with_name(f"partial-{path.name}")
        WRITERS[form](partial, list_records(count, letters))
        partial.rename(path)
    return path


def make_model(folder: Path, size: int) -> Path:
    """Write a model of about ``size`` bytes as eight safetensors shards with an index, and return its folder."""
    tensor = min(_TENSOR_BYTES, max(1, size // _SHARDS // _ROW_BYTES) * _ROW_BYTES)
    block = Random(5).randbytes(tensor)  # noqa: S311 - no secret
    shape = (tensor // _ROW_BYTES, _ROW_BYTES // 2)
    return _write_shards(folder, _SHARDS, max(1, size // _SHARDS // tensor), "BF16", shape, repeat(block))


def make_matrices(folder: Path, size: int, files: int, width: int) -> Path:
    """Write a model of about ``size`` bytes that has a fingerprint: its square matrices are finite, and all differ."""
    finite = bytes(value & 0xBF for value in range(256))  # clears the highest bit of the exponent
    block = Random(width).randbytes(2 * width * width).translate(finite)  # noqa: S311 - no secret
    per_file = max(1, size // files // len(block))
    rotated = (block[2 * number :] + block[: 2 * number] for number in range(files * per_file))
    return _write_shards(folder, files, per_file, "F16", (width, width), rotated)


def _write_shards(
    folder: Path, files: int, per_file: int, dtype: str, shape: tuple[int, int], tensors: Iterator[bytes]
) -> Path:
    size, places = 2 * shape[0] * shape[1], dict[str, str]()
    folder.mkdir()
    for shard in range(files):
        name = f"model-{shard + 1:05}-of-{files:05}.safetensors"
        header = {
            f"layers.{shard}.{number}.weight": {
                "dtype": dtype,
                "shape": shape,
                "data_offsets": [number * size, (number + 1) * size],
            }
            for number in range(per_file)
        }
        places |= dict.fromkeys(header, name)
        text = json.dumps(header).encode()
        with (folder / name).open("wb") as file:
            file.write(len(text).to_bytes(8, "little") + text)
            file.writelines(islice(tensors, per_file))
    (folder / "model.safetensors.index.json").write_text(json.dumps({"weight_map": places}))
    (folder / "config.json").write_text("{}")
    return folder
