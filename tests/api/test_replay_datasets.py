"""C10: a replay names the run's datasets only if all of its data is in them."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pyarrow.parquet
import pytest

from glasslog.predicates.field_types import RECORDS
from glasslog_api.attest.run_input_hashing import measure_inputs
from glasslog_api.replay.datasets import match_datasets
from glasslog_lab.recorder import Recorder
from glasslog_lab.recorder.artifact_locations import add_inputs, read_inputs
from glasslog_lab.recorder.checkpoint_files import hash_file
from glasslog_lab.recorder.kit import Kit
from glasslog_lab.recorder.replay.kit_staging import find_inputs, list_data_files
from lab.recorder.test_replay_processes import BEACON, honest, state
from support.command_line import run_cli

FILES = {
    "train.jsonl": '{"a": 1}\n',
    "more/a.jsonl": '{"a": 2}\n',
    "more/b.jsonl": '{"a": 3}\n',
    "more/README.md": "Hi",
}
replay = honest


@pytest.fixture
def journal(tmp_path: Path) -> Path:
    """The examiner's copy of a lab's folder, with a run that declares two datasets. The original is gone."""
    lab = tmp_path / "lab"
    for name, text in FILES.items():
        (lab / name).parent.mkdir(parents=True, exist_ok=True)
        (lab / name).write_text(text)
    inputs = measure_inputs(
        None, [str(lab / "train.jsonl"), str(lab / "more")], lab / "records", lambda *_: None, print
    )
    with Recorder(lab / "records", strict=True).begin(state(0)) as recorder:
        recorder.step(state(1))
    add_inputs(lab / "records" / "run.journal", inputs)
    return lab.rename(tmp_path / "copy") / "records" / "run.journal"


def match(journal: Path, *names: str, files: list[str] | None = None) -> tuple[tuple[bytes, ...], str]:
    notes, folder = [], journal.parents[1]
    read = None if files is None else {folder / name for name in files}
    return match_datasets(journal, [folder / name for name in names], notes.append, read), "".join(notes)


def test_copies_of_the_datasets_give_their_roots_under_any_name_and_in_any_order(journal: Path) -> None:
    first, second = (dataset.root for dataset in read_inputs(journal).datasets)
    (journal.parents[1] / "more").rename(journal.parents[1] / "renamed")
    assert match(journal, "renamed", "train.jsonl")[0] == (second, first)
    assert match(journal, "renamed", "train.jsonl", files=["renamed/a.jsonl", "renamed/README.md"])[0] == (second,)


@pytest.mark.parametrize(
    ("names", "files", "fact"),
    [
        (["train.jsonl", "more/a.jsonl"], None, "a.jsonl is none of the run's datasets"),
        (["train.jsonl", "more/a.jsonl"], ["train.jsonl", "more/a.jsonl"], "a.jsonl', outside the run's datasets"),
        (["train.jsonl"], ["train.jsonl", "cached.jsonl"], "cached.jsonl', outside the run's datasets"),
        (["train.jsonl"], [], "it was given no data"),
    ],
)
def test_any_other_data_gives_no_root(journal: Path, names: list[str], files: list[str] | None, fact: str) -> None:
    roots, note = match(journal, *names, files=files)
    assert (roots, note.startswith("REPLAY-11"), fact in note) == ((), True, True), note


def test_an_added_record_gives_no_root(journal: Path) -> None:
    (journal.parents[1] / "more" / "c.jsonl").write_text('{"a": 4}\n')
    assert match(journal, "more", files=["more/a.jsonl", "more/c.jsonl"])[0] == ()


def test_a_secret_is_never_created_or_read_outside_the_records_folder(journal: Path, tmp_path: Path) -> None:
    stored, secret = journal.with_suffix(".inputs"), read_inputs(journal).datasets[0].secret
    shutil.move(secret, tmp_path / "outside")
    assert ("lacks the secret" in match(journal, "train.jsonl")[1], secret.exists()) == (True, False)
    value = json.loads(stored.read_text())
    value["datasets"][0]["secret"] = "../../outside"
    stored.write_text(json.dumps(value))
    assert "lacks the secret" in match(journal, "train.jsonl")[1]
    stored.unlink()
    assert "names no dataset" in match(journal, "train.jsonl")[1]


@pytest.mark.parametrize("kind", ["parquet", "hub"])
def test_parquet_files_and_hub_snapshots_give_their_roots(tmp_path: Path, kind: str) -> None:
    repository = tmp_path / "datasets--a--b"
    place, stored = repository / "snapshots" / ("0" * 40), repository / "blobs" / ("1" * 64)
    (place / "data").mkdir(parents=True)
    stored.parent.mkdir()
    pyarrow.parquet.write_table(pyarrow.table({"text": ["one", "two"]}), stored)
    if kind == "hub":
        (place / "data" / "train.parquet").symlink_to(f"../../../blobs/{stored.name}")
    else:
        place = stored = stored.rename(tmp_path / "train.parquet")
    inputs = measure_inputs(None, [str(place)], tmp_path / "records", lambda *_: None, print)
    with Recorder(tmp_path / "records", strict=True).begin(state(0)) as recorder:
        recorder.step(state(1))
    add_inputs(path := tmp_path / "records" / "run.journal", inputs)
    assert match_datasets(path, [place], print, {stored}) == (inputs.datasets[0].root,)
    pyarrow.parquet.write_table(pyarrow.table({"text": ["one", "other"]}), stored)
    assert match_datasets(path, [place], print, {stored}) == ()


def test_the_examiner_decides_what_is_not_data_and_not_the_names_in_the_kit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HF_HUB_CACHE", str(tmp_path / "cache"))
    hub = f"/cache/%s--a--b/snapshots/{'0' * 40}/%s"
    cached = hub % ("models", "config.json"), hub % ("datasets", "rows.csv")
    names = {
        "base/model.safetensors": "/lab/base/model.safetensors",
        "given/rows.py": "/lab/rows.py",
        "given/hidden.json": hub % ("models", "hidden.json"),
        "given/other.safetensors": "/lab/other.safetensors",
        **{name[1:]: name for name in cached},
    }
    for name in names:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(name)
    inputs = {theirs: hash_file(tmp_path / name) for name, theirs in names.items()}
    kit = Kit("00", ("python",), "/lab", "/lab/python", (), {}, inputs, {}, {}, (1, 1))
    models, data = [tmp_path / "base"], [tmp_path / "given"]
    found = list_data_files(find_inputs(kit, [*models, *data]).items(), models, data)
    assert sorted(path.name for path in found) == ["hidden.json", "other.safetensors", "rows.csv", "rows.py"]


def test_a_replay_with_a_function_attests_the_data_that_the_examiner_names(journal: Path) -> None:
    words = "replay", journal, f"{__name__}:replay", *BEACON
    assert "dataRoots" not in run_cli(*words).json["predicate"]
    (found,) = run_cli(*words, "--data", journal.parents[1] / "train.jsonl").json["predicate"]["dataRoots"]
    assert found["digest"] == {RECORDS: read_inputs(journal).datasets[0].root.hex()}


@pytest.mark.parametrize("options", [(), ("--plain",), ("--format", "lines")], ids=["blinded", "plain", "format"])
def test_a_dataset_that_was_attested_beforehand_is_confirmed_with_its_index(
    tmp_path: Path, options: tuple[str]
) -> None:
    (rows := tmp_path / "rows.jsonl").write_text('{"a": 1}\n')
    (indexes := tmp_path / "indexes").mkdir()
    done = run_cli("attest", "dataset", rows, "--index", indexes / "rows.records", "--source", "synthetic", *options)
    root = bytes.fromhex(done.json["predicate"]["recordsRoot"]["digest"][RECORDS])
    with Recorder(tmp_path / "records", strict=True, dataset=root).begin(state(0)) as recorder:
        recorder.step(state(1))
    journal = tmp_path / "records/run.journal"
    roots, note = match(journal, "rows.jsonl")
    assert (roots, f"into the folder {journal.parent / 'datasets'}" in note) == ((), True)
    indexes.rename(journal.parent / "datasets")
    assert match(journal, "rows.jsonl")[0] == (root,)
    rows.write_text('{"a": 2}\n')
    assert match(journal, "rows.jsonl")[0] == ()
