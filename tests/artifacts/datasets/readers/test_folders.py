"""Folders as programs, hubs and people leave them: which files hold records, which do not, and what is asked."""

from __future__ import annotations

import json
from collections.abc import Mapping
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest

from glasslog_artifacts.datasets.dataset_digests import DatasetMeasurement, measure_dataset
from glasslog_artifacts.datasets.options import ReadOptions
from glasslog_artifacts.datasets.readers.file_roles import FileRole, classify_files, read_partition
from glasslog_host.errors import OperatingError

# The library has no types.
arrow: Any = import_module("pyarrow")
library: Any = import_module("pyarrow.parquet")

ROWS = [{"id": number, "text": f"row {number} é"} for number in range(5)]
LINES = "".join(json.dumps(row) + "\n" for row in ROWS).encode()
PICTURE = b"\x89PNG\r\n\x1a\n\x00"


def fill(folder: Path, files: Mapping[str, bytes | str]) -> Path:
    for name, content in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(content.encode() if isinstance(content, str) else content)
    return folder


def parquet(rows: list[dict[str, Any]] = ROWS) -> bytes:
    stream = arrow.BufferOutputStream()
    library.write_table(arrow.Table.from_pylist(rows), stream)
    return bytes(stream.getvalue())


def stream_of(rows: list[dict[str, Any]]) -> bytes:
    table = arrow.Table.from_pylist(rows)
    out = arrow.BufferOutputStream()
    with arrow.ipc.new_stream(out, table.schema) as writer:
        writer.write_table(table)
    return bytes(out.getvalue())


def measure(folder: Path, **options: Any) -> DatasetMeasurement:
    index = folder.parent / "x.index"
    try:
        return measure_dataset(folder, index, options=ReadOptions(**options))
    finally:
        index.unlink(missing_ok=True)


def refuse(folder: Path, **options: Any) -> str:
    with pytest.raises(OperatingError) as caught:
        measure(folder, **options)
    return str(caught.value)


def counted(measured: DatasetMeasurement) -> dict[str, int | None]:
    return {file.name: file.records for file in measured.files}


@pytest.mark.parametrize(
    "name",
    [
        ".DS_Store",
        "cat/Thumbs.db",
        "desktop.ini",
        "cat/._1.png",
        "__MACOSX/cat/._1.png",
        "~$labels.xlsx",
        ".~lock.a.csv#",
        ".ipynb_checkpoints/a-checkpoint.csv",
        ".git/objects/aa/bb",
        "part/.git",
        "_SUCCESS",
        ".part-0.parquet.crc",
        "_metadata",
        "_common_metadata",
        "Icon\r",
        "a/.nfs00000000a1",
        ".cache/huggingface/download/a.lock",
        "cache-0123456789abcdef.arrow",
    ],
)
def test_what_programs_leave_is_no_part_of_a_data_set(name: str) -> None:
    assert classify_files([name, "cat/2.png", "dog/3.png"]) == [FileRole.LEFT, FileRole.DATA, FileRole.DATA]


@pytest.mark.parametrize(
    "name",
    [
        "notice_0001.txt",
        "changes.csv",
        "security.jsonl",
        "authors.parquet",
        "cat/README.md",
        "licenses.txt",
        "a.parts",
        "._",
        "metadata",
        "git/config",
        "cache-a.arrow",
        "x~$y.txt",
        "datasheet.tsv.gz",
    ],
)
def test_names_that_data_may_have_are_data(name: str) -> None:
    part = classify_files([name, "cat/2.png", "dog/3.png"])[0]
    assert part is (FileRole.LEFT if name == "._" else FileRole.DATA)


def test_picture_folder_has_pictures_for_records(tmp_path: Path) -> None:
    pictures = {
        "train/cat/1.png": PICTURE,
        "train/dog/2.png": PICTURE + b"2",
        "test/cat/e\u0301\u202f3.png": PICTURE + b"3",
    }
    plain = measure(fill(tmp_path / "a", pictures))
    left = measure(
        fill(tmp_path / "b", {**pictures, ".DS_Store": "x", "train/Thumbs.db": "x", "README.md": "# Pictures"})
    )
    assert plain.records == left.records == 3
    assert plain.records_root == left.records_root
    assert counted(left) == dict.fromkeys(pictures, 1) | {"README.md": None}
    assert any("'.DS_Store' and 1 more: left there by a tool" in note for note in left.notes)
    assert measure(tmp_path / "b", reading=1).records == 6
    assert measure(tmp_path / "b", format="files").records == 4


def test_table_that_describes_pictures_is_no_record_and_any_other_is_asked_about(tmp_path: Path) -> None:
    pictures: dict[str, bytes | str] = {"train/1.png": PICTURE, "train/2.png": PICTURE + b"2"}
    about = "file_name,text\n1.png,a cat\n"
    measured = measure(fill(tmp_path / "a", {**pictures, "train/metadata.csv": about}))
    assert counted(measured) == {"train/1.png": 1, "train/2.png": 1, "train/metadata.csv": None}
    assert any("--format csv" in note for note in measured.notes)
    assert measure(tmp_path / "a", format="csv").records == 1
    said = refuse(fill(tmp_path / "b", {**pictures, "labels.csv": about}))
    assert said.startswith(
        "DATA-13 'train/1.png' is not in a record format, and other files hold rows, such as 'labels.csv'"
    )
    assert "--format csv" in said
    assert "--format files" in said


def test_repository_of_a_hub_is_its_rows(tmp_path: Path) -> None:
    files: dict[str, bytes | str] = {
        "data/train-00000-of-00001.parquet": parquet(),
        "README.md": "---\n---\n",
        "LICENSE": "MIT",
        ".gitattributes": "*.parquet filter=lfs",
        "dataset_infos.json": "{}",
        "rows.py": "import datasets",
        ".cache/huggingface/download/data/train-00000-of-00001.parquet.metadata": "x",
    }
    measured = measure(fill(tmp_path / "a", files))
    assert (measured.records, measured.record_form) == (5, "parquet:json")
    assert measured.records_root == measure(fill(tmp_path / "b", {"a.jsonl": LINES})).records_root
    assert counted(measured)["README.md"] is None
    assert not any(name.startswith(".cache") for name in counted(measured))
    fill(tmp_path / "a", {".cache/huggingface/download/x.incomplete": "half"})
    assert "DATA-10 '.cache/huggingface/download/x.incomplete' is named like an unfinished download" in refuse(
        tmp_path / "a"
    )


@pytest.mark.parametrize("suffix", ["part", "crdownload", "parquet.tmp"])
def test_half_a_download_is_refused_unless_files_are_meant(tmp_path: Path, suffix: str) -> None:
    folder = fill(tmp_path / "a", {"a.jsonl": LINES, f"b.{suffix}": "{"})
    assert refuse(folder).startswith(f"DATA-10 'b.{suffix}' is named like an unfinished")
    assert measure(folder, format="files").records == 2


def test_saved_folders_of_datasets_are_their_rows(tmp_path: Path) -> None:
    def save(split: str, *shards: list[dict[str, Any]]) -> dict[str, bytes | str]:
        names = [f"data-{at:05}-of-{len(shards):05}.arrow" for at in range(len(shards))]
        state = json.dumps({"_data_files": [{"filename": name} for name in names], "_split": split})
        return {
            f"{split}/state.json": state,
            f"{split}/dataset_info.json": "{}",
            **{f"{split}/{name}": stream_of(rows) for name, rows in zip(names, shards, strict=True)},
        }

    files = {**save("train", ROWS[:2], ROWS[2:3]), **save("test", ROWS[3:]), "dataset_dict.json": "{}"}
    measured = measure(fill(tmp_path / "a", files))
    assert (measured.records, measured.record_form) == (5, "arrow:json")
    assert measured.records_root == measure(fill(tmp_path / "b", {"a.jsonl": LINES})).records_root
    fill(tmp_path / "a", {"train/data-00000-of-00001.arrow": stream_of(ROWS), "test/cache-0123456789abcdef.arrow": "x"})
    again = measure(tmp_path / "a")
    assert again.records_root == measured.records_root, "files of an earlier save, and results that were kept"
    assert any("not listed in the state.json" in note for note in again.notes)
    (tmp_path / "a" / "test" / "data-00000-of-00001.arrow").unlink()
    assert "DATA-10 'test/data-00000-of-00001.arrow' is missing" in refuse(tmp_path / "a")


@pytest.mark.parametrize(
    ("name", "content"), [("part-0.parquet", parquet()), ("part-0.jsonl", LINES), ("part-0.csv", "id\n1\n")]
)
def test_partitions_of_hive_are_members_of_their_rows(tmp_path: Path, name: str, content: bytes | str) -> None:
    folder = fill(tmp_path / "a", {f"year=2024/at=a%2Fb/{name}": content})
    rows = [{"id": "1"}] if name.endswith(".csv") else ROWS
    lines = "".join(json.dumps({**row, "year": "2024", "at": "a/b"}) + "\n" for row in rows)
    measured = measure(folder)
    assert measured.records_root == measure(fill(tmp_path / "b", {"a.jsonl": lines})).records_root
    assert measure(folder, reading=1).records_root == measure(fill(tmp_path / "c", {name: content})).records_root
    fill(folder, {"_SUCCESS": "", f".{name}.crc": "x"})
    assert measure(folder).records_root == measured.records_root


def test_links_that_programs_left_are_in_nobodys_way(tmp_path: Path) -> None:
    folder = fill(tmp_path / "a", {"a.jsonl": LINES})
    (folder / ".#a.jsonl").symlink_to("somebody@host.1:2")
    assert measure(folder).records == 5
    (folder / "b.jsonl").symlink_to("gone")
    assert refuse(folder).startswith("FILE-01 ")


def test_snapshot_in_the_cache_of_a_hub_is_read_and_all_of_them_are_not(tmp_path: Path) -> None:
    snapshot = "snapshots/" + "0a" * 20
    cache = fill(
        tmp_path / "datasets--a--b", {"blobs/1f": parquet(), "refs/main": "0a" * 20, f"{snapshot}/LICENSE": "MIT"}
    )
    (cache / snapshot / "a.parquet").symlink_to("../../blobs/1f")
    assert measure(cache / snapshot).records == 5
    said = refuse(cache)
    assert "DATA-13 the folder is a cache of the Hugging Face Hub" in said
    assert said.endswith(f"such as {snapshot}")
    (tmp_path / "secret").write_text("x")
    (cache / snapshot / "b.parquet").symlink_to("../../../secret")
    assert refuse(cache / snapshot).startswith("DATA-11 ")


def test_rows_that_name_pictures_by_path_are_said_to(tmp_path: Path) -> None:
    held, named = {"bytes": b"x", "path": "1.png"}, {"bytes": None, "path": "/data/1.png"}
    assert measure(fill(tmp_path / "a", {"a.parquet": parquet([{"image": held}, {"image": None}])})).notes == ()
    notes = measure(fill(tmp_path / "b", {"a.arrow": stream_of([{"image": held}, {"image": named}])})).notes
    assert "so the paths are the records" in notes[0]


def test_partition_is_read_as_hive_writes_it() -> None:
    assert read_partition("x/a=1/b=__HIVE_DEFAULT_PARTITION__/c=/=d/e=f.csv") == {"a": "1", "b": None, "c": ""}


def test_table_with_a_history_is_not_taken_for_its_files(tmp_path: Path) -> None:
    folder = fill(tmp_path / "a", {"a.parquet": parquet(), "b.parquet": parquet(), "_delta_log/0.json": "{}"})
    assert "DATA-13 the folder is a Delta table" in refuse(folder)
    assert measure(folder, format="parquet").records == 10


def test_files_of_json_are_records_or_documents_by_what_they_hold(tmp_path: Path) -> None:
    documents = fill(tmp_path / "a", {"1.json": '{"a":1}', "2.json": '{"a":2}'})
    assert measure(documents).record_form == "file:bytes"
    assert measure(documents).records_root == measure(documents, reading=1).records_root
    assert measure(fill(tmp_path / "b", {"1.json": json.dumps(ROWS), "2.json": "[]"})).records == 5
    assert measure(fill(tmp_path / "c", {"1.png": PICTURE, "boxes.json": json.dumps(ROWS)})).records == 2


@pytest.mark.parametrize(
    "files", [{}, {".DS_Store": "x"}, {"a.txt": ""}, {"a.csv": "a,b\n"}, {"a.jsonl": "\n"}, {"a.csv": ""}]
)
def test_nothing_is_attested_only_where_it_is_meant(tmp_path: Path, files: dict[str, bytes | str]) -> None:
    folder = tmp_path / "a"
    folder.mkdir()
    said = refuse(fill(folder, files))
    assert said.startswith("DATA-35 ")
    assert "--empty" in said
    measured = measure(folder, empty=True)
    assert (measured.records, measured.record_form != "") == (0, True)


@pytest.mark.parametrize(
    ("options", "code"),
    [({"field": "a"}, "DATA-27"), ({"normal_fields": ("a",)}, "DATA-27"), ({"encoding": "cp1252"}, "DATA-13")],
)
def test_options_that_cannot_apply_are_refused_before_anything_is_read(
    tmp_path: Path, options: dict[str, Any], code: str
) -> None:
    folder = fill(tmp_path / "a", {"1.png": PICTURE})
    read = list[int]()
    with pytest.raises(OperatingError, match=rf"^{code} "):
        measure_dataset(folder, tmp_path / "i", options=ReadOptions(**options), on_read=read.append)
    assert read == []
