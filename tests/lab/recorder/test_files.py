"""The tensor lists and inputs that the recorder stores beside a journal (specs/protocol/custody.md, C11, C12)."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from glasslog.weights.tensors import content_root
from glasslog_host.errors import OperatingError
from glasslog_lab.dataset_input import DatasetInput
from glasslog_lab.recorder import Memory, Recorder, tensor_lists
from glasslog_lab.recorder.artifact_locations import BaseInput, OtherModel, RunInputs, read_inputs
from glasslog_lab.recorder.journal import list_journals, read_journal
from glasslog_lab.recorder.tensor_lists import read_states
from support.waiting import PATIENCE


def weights(value: int) -> list[Memory]:
    return [Memory("w", "F32", (2,), bytes([value]) * 8), Memory("count", "I64", (), bytes(8))]


def train(folder: Path, steps: int, *, every: int = 2, first: int = 0, dataset: bytes | None = None) -> Path:
    with Recorder(folder, strict=True, dataset=dataset).begin(weights(first)) as recorder:
        for step in range(1, steps + 1):
            recorder.step(weights(first + step))
            if step % every == 0:
                recorder.checkpoint()
    assert recorder.path is not None
    return recorder.path


def test_start_checkpoints_and_close_have_their_tensor_lists(tmp_path: Path) -> None:
    journal = train(tmp_path, 5)
    saved, known = read_states(journal), read_journal(journal).chain.known
    assert [state.step for state in saved] == [0, 2, 4, 5]
    assert all(content_root(state.tensors) == state.root == known[state.step] for state in saved)
    assert [(tensor.name, tensor.dtype, tensor.shape) for tensor in saved[0].tensors] == [
        ("count", "I64", ()),
        ("w", "F32", (2,)),
    ]
    assert list_journals(tmp_path) == [journal]


@pytest.mark.parametrize("limit", ["STATES_MAX", "STATES_BYTES_MAX"])
def test_the_start_and_the_latest_lists_stay_within_the_limits(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, limit: str
) -> None:
    size = next(tensor_lists.states_folder(train(tmp_path / "sample", 0)).iterdir()).stat().st_size
    monkeypatch.setattr(tensor_lists, limit, 3 if limit == "STATES_MAX" else 3 * size)
    assert [state.step for state in read_states(train(tmp_path, 12, every=1))] == [0, 11, 12]


def test_files_of_a_deleted_journal_and_unfinished_writes_are_ignored(tmp_path: Path) -> None:
    with Recorder(tmp_path, strict=True).begin(weights(50)) as recorder:
        recorder.add_inputs(RunInputs(BaseInput("/models/old")))
    (tmp_path / "run.journal").unlink()
    journal = train(tmp_path, 1)
    (tmp_path / "run.states" / f".1-{'0' * 64}.cbor.0123").write_bytes(b"cut")
    assert [state.root for state in read_states(journal)] == [read_journal(journal).chain.known[n] for n in (0, 1)]
    assert read_inputs(journal) == RunInputs()


@pytest.mark.parametrize("damage", ["cut", "flipped", "version"])
def test_a_damaged_list_is_refused(tmp_path: Path, damage: str) -> None:
    journal = train(tmp_path, 1)
    (path,) = (tmp_path / "run.states").glob("1-*")
    data = path.read_bytes()
    flipped = data[:-2] + bytes([data[-2] ^ 1]) + data[-1:]
    path.write_bytes({"cut": data[:-9], "flipped": flipped, "version": data.replace(b"state/v1", b"state/v2")}[damage])
    with pytest.raises(OperatingError, match="RECORD-14"):
        read_states(journal)


def test_a_list_that_cannot_be_written_is_a_warning_and_no_gap(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "run.states").write_text("in the way")
    journal = train(tmp_path, 4)
    assert read_journal(journal).end.every_update_committed
    assert read_states(journal) == ()
    assert capsys.readouterr().err.count("RECORD-05") == 1


def test_a_resumed_run_keeps_its_inputs_and_the_folder_can_move(tmp_path: Path) -> None:
    folder = tmp_path / "records"
    dataset = DatasetInput("/data/rows.jsonl", b"d" * 32, folder / "datasets" / "index", folder / "datasets" / "secret")
    base = BaseInput("hf://org/base@" + "0" * 40, b"b" * 32)
    with Recorder(folder, strict=True).begin(weights(0)) as recorder:
        recorder.add_inputs(RunInputs(base, (dataset,), ("/out/a", "/out/b")))
        recorder.step(weights(1))
    with Recorder(folder, strict=True).begin(weights(1)) as recorder:
        recorder.add_inputs(RunInputs(BaseInput("/out/b"), outputs=("/out/a",)))
    assert read_inputs(folder / "run.journal") == RunInputs(base, (dataset,), ("/out/b", "/out/a"))
    assert b"/out/" not in (folder / "run.journal").read_bytes()
    moved = folder.rename(tmp_path / "moved")
    assert read_inputs(moved / "run.journal").datasets[0].secret == moved / "datasets" / "secret"

    value = json.loads((moved / "run.inputs").read_text())
    for broken in ({**value, "format": "glasslog/run-inputs/v2"}, {**value, "datasets": [{}]}, [1]):
        (moved / "run.inputs").write_text(json.dumps(broken))
        with pytest.raises(OperatingError, match="RECORD-14"):
            read_inputs(moved / "run.journal")


@pytest.mark.parametrize("first", [None, ()], ids=["released", "current"])
def test_a_later_job_adds_its_models_unless_a_released_version_began_the_run(tmp_path: Path, first: tuple | None):
    loaded = (OtherModel("/models/reward"),)
    for step, models in enumerate([first, loaded]):
        with Recorder(tmp_path, strict=True).begin(weights(step)) as recorder:
            recorder.add_inputs(RunInputs(models=models))
            recorder.step(weights(step + 1))
    assert read_inputs(tmp_path / "run.journal").models == (None if first is None else loaded)


def test_training_on_with_another_dataset_is_another_run(tmp_path: Path) -> None:
    first = train(tmp_path, 2, dataset=b"a" * 32)
    assert train(tmp_path, 2, first=2, dataset=b"a" * 32) == first
    second = train(tmp_path, 2, first=4, dataset=b"b" * 32)
    assert read_journal(second).chain.start.dataset == b"b" * 32
    assert read_journal(first).end.last_step == 4


def test_the_reason_of_a_gap_names_no_local_path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("glasslog_lab.recorder._recording.FLUSH_SECONDS", PATIENCE)
    folder = tmp_path / "records"
    folder.write_text("in the way")
    with Recorder(folder).begin(weights(0)) as recorder:
        recorder.step(weights(1))
        recorder.flush()
        folder.unlink()
        folder.mkdir()
        recorder.step(weights(2))
    (reason,) = read_journal(folder / "run.journal").unrecorded
    assert "Not a directory" in reason
    assert str(tmp_path) not in reason
