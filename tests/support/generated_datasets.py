"""Seeded datasets of every format, with ordinary and awkward records, and the results that vectors freeze for them.

Release 0.8.0 computed tests/artifacts/datasets/vectors.json from this module, which therefore runs on Python 3.11 too:

    PYTHONPATH=tests PYTHON-WITH-0.8.0 -m support.generated_datasets > tests/artifacts/datasets/vectors.json

A change to what is drawn here, or in `unusual_json`, needs new vectors from that release.
"""

from __future__ import annotations

import csv
import io
import json
import re
import sys
import tarfile
import tempfile
import zipfile
from collections.abc import Callable, Iterator
from decimal import Decimal
from hashlib import sha256
from itertools import islice
from pathlib import Path
from random import Random
from typing import Any

from glasslog.records import Blinding
from glasslog_artifacts.datasets.chunks import DigestOptions
from glasslog_artifacts.datasets.dataset_digests import measure_dataset
from glasslog_artifacts.datasets.execution.execution_options import ExecutionOptions
from glasslog_artifacts.datasets.index.index_file import RecordsIndex
from glasslog_artifacts.datasets.ngrams.ngram_index import IndexMaker
from glasslog_artifacts.datasets.options import CsvOptions, ReaderNotes, ReadOptions
from glasslog_artifacts.datasets.readers.json_reader import read_json
from glasslog_artifacts.datasets.readers.source_files import ByteStream
from glasslog_host.errors import OperatingError
from support import record_oracle
from support.unusual_json import draw_line, draw_number

BLINDING = Blinding(bytes(range(32)))
_PARTS = (
    "the", "Quick", "FOX", " ", " ", " ", "  ", "\n", "\r\n", "\t", "\xa0", "\u2000", "\u3000", "\ufeff", "\x1f",
    "\x85", "\x01", '"', "\\", "%", "%b", "\x7f", ",", "-0", "1.50", "1e21", "007", "1e999", "1e-999", "TRUE", "fAlse",
    "9" * 20, "1.234,5", "gr\xf6\xdfer", "e\u0301", "\u0323", "\u212b", "\u1100\u1161", "\u6771\u4eac", "\ufb01",
    "\U0001f600", "\U000e0041", "\U00011f41", "\U000105d2\u0307", "one two three four five six seven eight nine ",
)  # fmt: skip
_FLOATS = (0.0, -0.0, 1.0, 0.1, 1e15, 1e16, 1e21, 1e-5, 1e-7, 5e-324, -2.5e300)
_NOT_FINITE = (float("nan"), float("inf"), float("-inf"))


def draw_text(random: Random) -> str:
    if random.random() < 0.15:
        return draw_number(random)
    return "".join(random.choices(_PARTS, k=random.choice([0, 1, 1, 2, 3, 12])))


def draw_valid_lines(random: Random) -> Iterator[bytes]:
    while True:
        line = draw_line(random)
        if record_oracle.is_record(line):
            yield line


def _draw_rows(random: Random, count: int) -> list[dict[str, Any]]:
    def maybe(value: Any) -> Any:
        return None if random.random() < 0.1 else value

    def number() -> float:
        return random.choice([random.choice(_FLOATS), random.random(), round(random.uniform(-99, 99), 2)])

    def turn() -> dict[str, Any]:
        return {"role": maybe(draw_text(random)), " role": maybe("x"), "n": maybe(number())}

    return [
        {
            "text": maybe(draw_text(random)),
            "id": maybe(random.getrandbits(random.choice([4, 63]))),
            "score": maybe(number()),
            "$flag": maybe(random.random() < 0.5),
            "\U00010000": maybe([maybe(random.randrange(-9, 9)) for _ in range(random.randrange(3))]),
            "\uffff": maybe([turn() for _ in range(random.randrange(3))]),
        }
        for _ in range(count)
    ]


def _write_values(path: Path, random: Random, count: int) -> None:
    path.write_bytes(b"\n".join([b"{}", *islice(draw_valid_lines(random), count)]))


def _write_array(path: Path, random: Random, count: int) -> None:
    path.write_bytes(b"[\n" + b",\n".join(islice(draw_valid_lines(random), count)) + b"\n]")


def _write_rows(path: Path, random: Random, count: int) -> None:
    lines = [json.dumps(row, ensure_ascii=random.random() < 0.5) for row in _draw_rows(random, count)]
    path.write_bytes("\r\n\n".join(lines).encode())


def _write_indented(path: Path, random: Random, count: int) -> None:
    path.write_bytes("\n".join(json.dumps(row, indent=1) for row in _draw_rows(random, count)).encode())


def _write_table(path: Path, rows: list[list[Any]], separator: str) -> None:
    with path.open("w", encoding="utf-8", newline="") as file:
        csv.writer(file, delimiter=separator).writerows(rows)


def _write_csv(path: Path, random: Random, count: int) -> None:
    rows = [[draw_text(random), at, draw_number(random), draw_text(random)] for at in range(count)]
    _write_table(path, [["text", "id", "1.0", "text "], *rows], "\t" if path.suffix == ".tsv" else ",")


def _write_spreadsheet(path: Path, random: Random, count: int) -> None:
    """A table with a row index, decimal commas and an empty column."""
    rows = [[at, draw_text(random), f"{random.randrange(9999)},{random.randrange(99)}0", ""] for at in range(count)]
    _write_table(path, [["", "text", "id", ""], *rows], ";")


def _write_columns(path: Path, table: Any) -> None:
    import pyarrow as pa
    import pyarrow.parquet as pq

    if path.suffix == ".parquet":
        pq.write_table(table, path)
        return
    with pa.ipc.new_file(str(path), table.schema) as writer:
        writer.write_table(table, max_chunksize=700)


def _write_plain_columns(path: Path, random: Random, count: int) -> None:
    import pyarrow as pa

    _write_columns(path, pa.Table.from_pylist(_draw_rows(random, count)))


def _write_typed_columns(path: Path, random: Random, count: int) -> None:
    """Columns whose values JSON lacks. About half of the rows have no such value."""
    import pyarrow as pa

    is_typed = [random.random() < 0.5 for _ in range(count)]

    def column(kind: Any, draw: Callable[[], Any]) -> Any:
        return pa.array([draw() if typed and random.random() < 0.5 else None for typed in is_typed], kind)

    values = [line.decode() for line in islice(draw_valid_lines(random), count)]
    columns = {
        "text": pa.array([draw_text(random) for _ in range(count)]).dictionary_encode(),
        "id": column(pa.float32(), lambda: random.choice([*_NOT_FINITE, 0.1, 2.0])),
        "$day": column(pa.date32(), lambda: random.randrange(-(10**6), 10**6)),
        "at": column(pa.timestamp("us", "UTC"), lambda: random.getrandbits(52)),
        "took": column(pa.list_(pa.duration("ms")), lambda: [random.randrange(99)] * random.randrange(3)),
        "price": column(pa.decimal128(9, 3), lambda: Decimal(random.randrange(-999, 999)) / 10),
        "blob": column(pa.binary(), lambda: random.choice([random.randbytes(3), draw_text(random).encode()])),
        "by": column(pa.map_(pa.float64(), pa.uint64()), lambda: [(random.choice(_FLOATS), random.getrandbits(64))]),
        "value": pa.array(values).cast(pa.json_()),
    }
    if path.suffix == ".parquet":
        columns["__index_level_0__"] = pa.array(range(count))
    _write_columns(path, pa.table(columns))


def _write_partitions(path: Path, random: Random, count: int) -> None:
    writers = {"a.jsonl": _write_rows, "b.csv": _write_csv, "c.parquet": _write_plain_columns}
    folder = path / "year=2024" / "id=%20x"
    folder.mkdir(parents=True)
    for name, write in writers.items():
        write(folder / name, random, count // len(writers))


def _draw_content(random: Random) -> bytes:
    if random.random() < 0.1:
        return random.choice([random.randbytes(9).replace(b"\0", b""), b"a\0b", b"caf\xe9 " * 9])
    return draw_text(random).encode()


def _write_lines(path: Path, random: Random, count: int) -> None:
    path.write_bytes(b"first\n" * 3 + b"\n".join(_draw_content(random) for _ in range(count)))


def _write_folder(path: Path, random: Random, count: int) -> None:
    path.mkdir()
    for at in range(count):
        (path / f"{at:07}.txt").write_bytes(_draw_content(random))


def _write_zip(path: Path, random: Random, count: int) -> None:
    with zipfile.ZipFile(path, "w") as archive:
        for at in range(count):
            archive.writestr(f"{at:07}.txt", _draw_content(random))


def _write_tar(path: Path, random: Random, count: int) -> None:
    with tarfile.open(path, "w") as archive:
        for at in range(count):
            for part in ["text", *random.sample(["id", "a.b"], random.randrange(2))]:
                content = _draw_content(random)
                member = tarfile.TarInfo(f"{at:07}.{part}")
                member.size = len(content)
                archive.addfile(member, io.BytesIO(content))


_ONE_FIELD = {"normal_fields": ("text",)}
_OF_ROWS = ({}, {"field": "text"}, {"field": "id"}, _ONE_FIELD, {"normal_fields": ("id", "text", "absent")})
_QUOTED = CsvOptions(quote='"', header=True)
# For each dataset's name: its writer, the options that it always needs, and the other options to try.
DATASETS: dict[str, tuple[Callable[[Path, Random, int], None], dict[str, Any], tuple[dict[str, Any], ...]]] = {
    "values.jsonl": (_write_values, {}, ({}, {"normal": False}, {"field": "text"}, _ONE_FIELD)),
    "array.json": (_write_array, {}, ({}, {"field": "text"})),
    "rows.jsonl": (_write_rows, {}, (*_OF_ROWS, {"field": "\uffff"})),
    "indented.json": (_write_indented, {}, _OF_ROWS),
    "rows.csv": (_write_csv, {"table": _QUOTED}, (*_OF_ROWS, {"field": "text", **_ONE_FIELD})),
    "rows.tsv": (_write_csv, {"table": _QUOTED}, ({},)),
    "spreadsheet.csv": (_write_spreadsheet, {"table": CsvOptions(separator=";", decimal=",")}, _OF_ROWS),
    "plain.parquet": (_write_plain_columns, {}, _OF_ROWS),
    "typed.parquet": (_write_typed_columns, {}, (*_OF_ROWS, {"field": "blob"}, {"field": "value"})),
    "typed.arrow": (_write_typed_columns, {}, ({}, {"field": "at"})),
    "partitions": (_write_partitions, {"table": _QUOTED}, ({}, {"normal_fields": ("year",)})),
    "lines.txt": (_write_lines, {"format": "lines"}, ({}, _ONE_FIELD)),
    "files": (_write_folder, {"format": "files"}, ({},)),
    "files.zip": (_write_zip, {}, ({},)),
    "samples.tar": (_write_tar, {}, ({}, _ONE_FIELD, {"format": "members"})),
}


def write_dataset(folder: Path, name: str, count: int, seed: int = 0) -> Path:
    DATASETS[name][0](folder / name, Random(f"{name} {seed}"), count)
    return folder / name


def measure(path: Path, *, blinded: bool = False, ngrams: bool = False, **options: Any) -> str:
    """Return a dataset's record count and a digest of its roots and record shapes, or its refusal."""
    index = path.parent / "index"
    blinding = BLINDING if blinded else None
    ngram_roots: list[bytes] = []
    maker = IndexMaker(path.parent / "ngrams", bytes(32), 2, blinding, lambda _root: None) if ngrams else None
    try:
        measured = measure_dataset(
            path,
            index,
            options=ReadOptions(**{**DATASETS[path.name][1], **options}),
            blinding=blinding,
            sequences=maker,
            execution=ExecutionOptions(jobs=1),
        )
    except OperatingError as error:
        return describe_refusal(error)
    if maker is not None:
        ngram_roots.append(sha256((path.parent / "ngrams").read_bytes()).digest())
        (path.parent / "ngrams").unlink()
    with RecordsIndex(index) as opened:
        shapes = list(opened.about.shapes.seen)
    index.unlink()
    found = measured.records_root, measured.order_root, measured.normal_root, ngram_roots, shapes, measured.contents
    return f"{measured.records} records {sha256(ascii(found).encode()).hexdigest()[:16]}"


def describe_refusal(error: OperatingError) -> str:
    """Return a refusal without the words of Python's JSON parser, which differ between its versions."""
    return f"{error.code} {re.sub(r'is not JSON: (?!it begins).*', 'is not JSON', error.fact)}"


def measure_each_way(folder: Path, name: str) -> dict[str, str]:
    """Return the results for a small dataset under each of its options, and under each reading version."""
    path = write_dataset(folder, name, 90)
    ways = [*DATASETS[name][2], {"reading": 1}, {"reading": 2}, {"ngrams": True}, {"blinded": True}]
    if path.suffix in {".arrow", ".zip"}:
        ways.remove({"reading": 1})  # which hashes the file's bytes, and those depend on the library that wrote them
    return {ascii(way): measure(path, **way) for way in ways}


def judge_line(line: bytes, **options: Any) -> str:
    """Return the keys of a JSON line that follows a valid one, or its refusal."""
    stream = ByteStream(iter([b'{"text":0}\n' + line + b"\n"]))
    keying = DigestOptions(blinding=None, normal=True, normal_fields=())
    try:
        [chunk] = read_json("a.jsonl", stream, ReadOptions(**options), ReaderNotes())
        keys = chunk.keys(keying)
    except OperatingError as error:
        return describe_refusal(error)
    return f"{keys.exact[32:40].hex()} {keys.normal[32:40].hex()}"


AWKWARD_LINES = (
    b'{"a":1,"a":2}', b'{"a":1,"\\u0061":2}', b"18446744073709551615", b"18446744073709551616", b"-9223372036854775809",
    b"100000000000000000000", b"100000000000000000001", b"1" * 5000, b"1e999", b"1e-999", b"0e-999", b"-0", b"-0.0",
    b"1.0", b"1e16", b"1e21", b"1e-6", b"1e-7", b"0.10000000000000000001", b"NaN", b"-Infinity", b'"\\ud800"',
    b'{"\\udc00":1}', b'"\\ud83d\\ude00"', b'"\xed\xa0\x80"', b'{"text":"a","other":"\\ud800"}',
    b'{"text":1,"b":1e999}',
    b'{"\\uffff":1,"\\ud83d\\ude00":2}', b'{" a":1,"a":2}', b'{" b":1,"b":"","a":2}', b'{"%b":"%s","%":[]}',
    b'{"a":{"b":{"c":null}}}', b"[" * 128 + b"]" * 128, b"[" * 129 + b"]" * 129, b"[" * 100_000, b"1,", b"1,,", b"1 2",
    b" 1\t\r", b"\x0c1", b"hello", b'{"text":1,"b":' + b"[" * 128 + b"]" * 128 + b"}",
)  # fmt: skip
LINE_WAYS: dict[str, dict[str, Any]] = {"whole": {}, "reading 1": {"reading": 1}, "field": {"field": "text"}}


def judge_awkward_lines() -> dict[str, list[str]]:
    return {
        f"{line[:40]!a} ({len(line)})": [judge_line(line), judge_line(line, field="text")] for line in AWKWARD_LINES
    }


def judge_mutated_lines(way: str, count: int = 1_000, seed: int = 0) -> str:
    """Return how many of some random lines are refused, and a digest of all their keys and refusals."""
    random = Random(f"{way} {seed}")
    verdicts = [judge_line(draw_line(random), **LINE_WAYS[way]) for _ in range(count)]
    refused = sum(verdict.startswith("DATA") for verdict in verdicts)
    return f"{refused} refused {sha256(ascii(verdicts).encode()).hexdigest()[:16]}"


def _print_vectors() -> None:
    with tempfile.TemporaryDirectory() as folder:
        datasets = {name: measure_each_way(Path(folder), name) for name in DATASETS}
    mutated = {way: judge_mutated_lines(way) for way in LINE_WAYS}
    vectors = {"datasets": datasets, "awkward lines": judge_awkward_lines(), "mutated lines": mutated}
    sys.stdout.write(json.dumps(vectors, indent=1) + "\n")


if __name__ == "__main__":
    _print_vectors()
