"""Data sets in archives and compressed files, and files that are not what their names say."""

from __future__ import annotations

import bz2
import gzip
import io
import json
import lzma
import tarfile
import zipfile
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from glasslog_artifacts.datasets.dataset_digests import DatasetMeasurement, measure_dataset
from glasslog_artifacts.datasets.options import ReadOptions
from glasslog_artifacts.datasets.readers import source_files, zip_archive
from glasslog_host.errors import OperatingError
from support.example_counts import few

# The library has no types.
arrow: Any = import_module("pyarrow")
library: Any = import_module("pyarrow.parquet")

ROWS = [{"id": number, "text": f"row {number} é"} for number in range(300)]
LINES = "".join(json.dumps(row) + "\n" for row in ROWS).encode()
PAGE = b"<!DOCTYPE html><html><head><title>Sign in</title></head></html>"
POINTER = b"version https://git-lfs.github.com/spec/v1\noid sha256:" + b"0" * 64 + b"\nsize 5\n"


def parquet() -> bytes:
    stream = arrow.BufferOutputStream()
    library.write_table(arrow.Table.from_pylist(ROWS), stream)
    return bytes(stream.getvalue())


def zipped(*members: tuple[str | zipfile.ZipInfo, bytes], method: int = zipfile.ZIP_DEFLATED) -> bytes:
    stream = io.BytesIO()
    with zipfile.ZipFile(stream, "w", method) as file:
        for name, data in members:
            info = name if isinstance(name, zipfile.ZipInfo) else zipfile.ZipInfo(name)  # without the time of day
            file.writestr(info, data, compress_type=method)
    return stream.getvalue()


def measure(path: Path, data: bytes, **options: Any) -> DatasetMeasurement:
    path.write_bytes(data)
    index = path.parent / "x.index"
    try:
        return measure_dataset(path, index, options=ReadOptions(**options))
    finally:
        index.unlink(missing_ok=True)


def refuse(path: Path, data: bytes, **options: Any) -> str:
    with pytest.raises(OperatingError) as caught:
        measure(path, data, **options)
    said = str(caught.value)
    assert "\n" not in said
    assert ". Next: " in said
    assert not list(path.parent.glob("x.index*")), "a refusal leaves no index"
    return said


@pytest.mark.parametrize(
    ("name", "data"),
    [
        ("a.jsonl.gz", gzip.compress(LINES, mtime=0)),
        ("a.jsonl.bz2", bz2.compress(LINES[:1000]) + bz2.compress(LINES[1000:])),
        ("a.jsonl.xz", lzma.compress(LINES[:1000]) + bytes(4) + lzma.compress(LINES[1000:])),
        ("a.jsonl.lzma", lzma.compress(LINES, format=lzma.FORMAT_ALONE)),
        ("a.zip", zipped(("a.jsonl", LINES))),
        ("a.zip", zipped(("x/b.jsonl", LINES[5000:]), ("x/a.jsonl", LINES[:5000]), method=zipfile.ZIP_BZIP2)),
        ("a.zip", zipped(("x\\a.jsonl.gz", gzip.compress(LINES, mtime=0)), method=zipfile.ZIP_LZMA)),
        ("a.zip", zipped(("x/a.parquet", parquet()), ("x/README.md", b"# Rows"), ("__MACOSX/x/._a.parquet", b"x"))),
        ("a.parquet.gz", gzip.compress(parquet(), mtime=0)),
        ("a.json.xz", lzma.compress(json.dumps(ROWS).encode())),
    ],
)
def test_packed_rows_are_those_that_were_packed(tmp_path: Path, name: str, data: bytes) -> None:
    at = LINES.rindex(b"\n", 0, 5000) + 1
    data = zipped(("x/b.jsonl", LINES[at:]), ("x/a.jsonl", LINES[:at])) if b"x/b.jsonl" in data else data
    plain, packed = measure(tmp_path / "a.jsonl", LINES), measure(tmp_path / name, data)
    assert (packed.records_root, packed.order_root) == (plain.records_root, plain.order_root)
    assert [file.size for file in packed.files] == [len(data)]


def test_pictures_in_an_archive_are_the_records_that_they_are_in_its_folder(tmp_path: Path) -> None:
    pictures = {"cat/1.png": b"\x89PNG\x00", "dog/2.png": b"\x89PNG\x01"}
    for name, data in pictures.items():
        (tmp_path / "folder" / name).parent.mkdir(parents=True)
        (tmp_path / "folder" / name).write_bytes(data)
    folder = measure_dataset(tmp_path / "folder", tmp_path / "i")
    archive = measure(tmp_path / "a.zip", zipped(*reversed(pictures.items()), (".DS_Store", b"x")))
    assert (archive.records_root, archive.order_root) == (folder.records_root, folder.order_root)
    assert archive.record_form == "zip:bytes"
    one = measure(tmp_path / "a.zip", zipped(*pictures.items()), reading=1)
    assert (one.records, one.record_form) == (1, "file:bytes")


def link(name: str) -> zipfile.ZipInfo:
    info = zipfile.ZipInfo(name)
    info.create_system, info.external_attr = 3, 0o120777 << 16
    return info


def mark(data: bytes, at: int, value: int) -> bytes:
    """Change a field that stands in an archive's list of files, and two bytes earlier before the file itself."""
    marked = bytearray(data)
    marked[data.index(b"PK\x03\x04") + at - 2] = value
    marked[data.index(b"PK\x01\x02") + at] = value
    return bytes(marked)


ROW = ("a.jsonl", b"{}\n")
WHOLE = zipped(ROW)


@pytest.mark.parametrize(
    ("data", "fact"),
    [
        (zipped(("../a.jsonl", b"{}")), "leads out of the archive"),
        (zipped(("/a.jsonl", b"{}")), "leads out of the archive"),
        (zipped(("C:\\a.jsonl", b"{}")), "leads out of the archive"),
        (zipped(("a/..\\..\\b.jsonl", b"{}")), "leads out of the archive"),
        (zipped((link("a.jsonl"), b"/etc/passwd")), "a symbolic link"),
        (zipped(("./a.jsonl", b"{}"), ROW), "'a.jsonl' twice"),
        (zipped(("b.zip", WHOLE)), "an archive in an archive"),
        (zipped(ROW, ("b.csv", b"a\n1\n")), "holds csv and json"),
        (zipped(("a.parquet", POINTER)), "a Git LFS pointer"),
        (mark(WHOLE, 8, 1), "'a.zip/a.jsonl' is encrypted"),
        (mark(WHOLE, 10, 93), "'a.zip/a.jsonl' is packed with zstd, which is not supported"),
        (WHOLE[:-30], "is cut off or damaged"),
        (WHOLE[:36] + b"!" + WHOLE[37:], "differ"),
        (PAGE, "is not a ZIP archive but a web page"),
        (b"", "is empty"),
        (zipped(), "holds no records"),
    ],
)
def test_archives_that_are_not_whole_or_lead_out_are_refused(tmp_path: Path, data: bytes, fact: str) -> None:
    assert fact in refuse(tmp_path / "a.zip", data)


def arrows() -> bytes:
    table = arrow.Table.from_pylist(ROWS[:9])
    stream = arrow.BufferOutputStream()
    with arrow.ipc.new_file(stream, table.schema) as file:
        file.write_table(table)
    return bytes(stream.getvalue())


@pytest.mark.extended
@settings(max_examples=few(80), suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(
    whole=st.sampled_from([("a.zip", WHOLE), ("a.arrow", arrows()), ("a.jsonl.bz2", bz2.compress(LINES[:99]))]),
    at=st.integers(0, 1 << 32),
    change=st.integers(1, 255),
    cut=st.booleans(),
)
def test_damaged_files_are_refused_by_code_or_read(
    tmp_path: Path, whole: tuple[str, bytes], at: int, change: int, *, cut: bool
) -> None:
    name, data = whole
    damaged = bytearray(data)
    damaged[at % len(data)] ^= change
    try:
        measured = measure(tmp_path / name, data[: at % len(data)] if cut else bytes(damaged))
        assert measured.records
    except OperatingError as error:
        assert error.code.startswith("DATA-")  # noqa: PT017  either is fine: refused by its code, or read


def test_archive_that_expands_too_much_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(zip_archive, "EXPANSION_FREE_BYTES", 1 << 14)
    monkeypatch.setattr(source_files, "EXPANSION_FREE_BYTES", 1 << 14)
    rows = b"{}\n" * 20_000
    assert refuse(tmp_path / "a.zip", zipped(("a.jsonl", rows))).startswith("DATA-21 'a.zip' expands to more than 200")
    assert measure(tmp_path / "a.zip", zipped(("a.jsonl", rows)), expansion_max=2_000).records == 20_000
    assert refuse(tmp_path / "a.jsonl.bz2", bz2.compress(rows)).startswith("DATA-21")
    assert refuse(tmp_path / "a.jsonl.xz", lzma.compress(rows)).startswith("DATA-21")


@pytest.mark.parametrize(
    ("name", "data", "fact"),
    [
        (
            "a.csv",
            zipped(("[Content_Types].xml", b""), ("xl/workbook.xml", b"")),
            "is an Office file, such as an Excel",
        ),
        ("a.csv", zipped(ROW), "is a ZIP archive"),
        ("a.csv", gzip.compress(b"a\n1\n", mtime=0), "is compressed with gzip. Next: give it a name that ends in .gz"),
        ("a.jsonl", PAGE, "is a web page (HTML)"),
        ("a.parquet", PAGE, "is not Parquet but a web page (HTML)"),
        ("a.arrow", PAGE, "is not Arrow but a web page (HTML)"),
        ("a.tar", gzip.compress(bytes(1024), mtime=0), "is compressed with gzip"),
        ("a.csv", b"SQLite format 3\x00" + bytes(90), "is an SQLite database"),
        ("a.tsv", parquet(), "is a Parquet file. Next: add --format parquet"),
        ("a.csv.gz", b"a,b\n1,\xc3\xa9\n", "is not gzip: it begins as plain text"),
        ("a.csv.gz", PAGE, "is not gzip but a web page"),
        ("a.csv.bz2", gzip.compress(b"a\n1\n", mtime=0), "is not bzip2 but compressed with gzip"),
        ("a.csv.xz", lzma.compress(b"a\n1\n" * 99)[:-40], "ends inside its compressed data"),
        ("a.parquet", POINTER, "is a Git LFS pointer"),
        ("a.parquet", b"PARE" + bytes(90) + b"PARE", "encrypted"),
    ],
)
def test_file_that_is_not_what_its_name_says_is_named(tmp_path: Path, name: str, data: bytes, fact: str) -> None:
    assert fact in refuse(tmp_path / name, data, reading=2)
    if "gzip" not in fact or data == PAGE:  # since reading version 3 the content tells the compression
        assert fact in refuse(tmp_path / name, data)


@pytest.mark.parametrize("text", [b"ORCID,PAR1\n1,2\n", b"BZhours\n1\n", b"PARE\nx\n", b"Object,\xc3\xa9\n1,2\n"])
def test_text_that_begins_like_another_format_is_text(tmp_path: Path, text: bytes) -> None:
    assert measure(tmp_path / "a.csv", text).records == 1


@pytest.mark.parametrize(
    ("name", "data", "fact"),
    [
        (
            "a.xlsx",
            zipped(("xl/workbook.xml", b"")),
            "an Excel workbook, taken as one record; to read the records in it, save",
        ),
        ("a.tfrecord", bytes(20), "a TFRecord file"),
        ("rows", parquet(), "a Parquet file, taken as one record; to read the records in it, add --format parquet"),
        ("a.txt", b"one\ntwo\n", "the whole file is one record; --format lines makes each of its lines one"),
        ("a.png", b"\x89PNG\x00", "the whole file is one record"),
        ("a.png", PAGE, "a web page (HTML)"),
        ("a.txt.gz", gzip.compress(b"x", mtime=0), "compressed, and taken as one record; --format lines"),
    ],
)
def test_file_taken_whole_is_said_to_be(tmp_path: Path, name: str, data: bytes, fact: str) -> None:
    measured = measure(tmp_path / name, data, reading=2 if name == "rows" else 3)  # 3 reads Parquet by its content
    assert measured.records == 1
    assert [fact in note for note in measured.notes] == [True]
    assert measure(tmp_path / name, data, format="files").notes == ()


def pack(*names: str, data: bytes = b"x") -> bytes:
    stream = io.BytesIO()
    with tarfile.open(fileobj=stream, mode="w") as archive:
        for name in names:
            info = tarfile.TarInfo(name)
            info.size = len(data)
            archive.addfile(info, io.BytesIO(data))
    return stream.getvalue()


def test_tar_archive_of_pointers_is_refused(tmp_path: Path) -> None:
    assert "'1.jpg' is a Git LFS pointer" in refuse(tmp_path / "a.tar", pack("1.jpg", data=POINTER))
    assert measure(tmp_path / "a.tar", pack("1.jpg", data=POINTER), reading=1).records == 1


def test_what_the_loader_of_webdataset_passes_over_is_no_sample(tmp_path: Path) -> None:
    samples = ("1.txt", "1.cls", "a.b/2.txt", "d/.x.txt")
    passed = ("__index__", "__meta__/1.json", "README", ".x.txt", "a.b/.x.txt", "a.b/c", "./._1.txt", ".DS_Store")
    plain = measure(tmp_path / "a.tar", pack(*samples))
    more = measure(tmp_path / "a.tar", pack(*passed[:5], *samples, *passed[5:]))
    assert (plain.records, plain.records_root) == (3, more.records_root)
    assert plain.notes == ()
    assert "that WebDataset skips: they are not records" in more.notes[-1]
    assert measure(tmp_path / "a.tar", pack(*passed, *samples), reading=1).records > 3
    assert measure(tmp_path / "a.tar", pack(*passed, *samples), format="members").records == 10
