"""The `publish` command that `record` suggests at the end of a run."""

from pathlib import Path

import pytest

from glasslog_lab.recorder import Recorder
from glasslog_lab.recorder.exit_report import NOTES, note, note_run, open_notes, report


@pytest.mark.parametrize(
    ("folders", "project", "expected"),
    [
        (["out"], "", "out --name NAME@VERSION --license SPDX"),
        (["out"], '[model]\nlicense = "MIT"', "out --name NAME@VERSION"),
        (["out", "out/checkpoint-2"], "[", "out --name NAME@VERSION --license SPDX --to out-release"),
        (["out/checkpoint-2"], "", "out/checkpoint-2 --name NAME@VERSION --license SPDX --to out-release"),
        (["out", "out/checkpoint-2", "out-release"], "", "out --name NAME@VERSION --license SPDX --to out-release-2"),
    ],
)
def test_the_suggestion_has_all_that_publish_needs(tmp_path, monkeypatch, capfd, folders, project, expected):
    for folder in folders:
        (tmp_path / folder).mkdir(parents=True)
    Path(tmp_path, "glasslog.toml").write_text(project)
    notes = open_notes(tmp_path / "glasslog-records")
    monkeypatch.setenv(NOTES, str(notes))
    note("recorded", str(tmp_path / "glasslog-records"))
    note("committed")
    note("output", str(tmp_path / folders[0]))
    report(notes, ["python"], tmp_path, has_journal=True)
    assert capfd.readouterr().err.endswith(f" publish {expected}\n")


def test_a_python_that_starts_after_the_report_leaves_no_notes(notes, tmp_path, capfd):
    report(notes, ["python"], tmp_path, has_journal=True)
    assert "The recorded steps are kept" in capfd.readouterr().err
    note("python")
    assert not notes.exists()


@pytest.fixture
def notes(tmp_path, monkeypatch):
    """The notes of a command that has recorded a step, and has not closed its run."""
    folder = open_notes(tmp_path / "glasslog-records")
    monkeypatch.setenv(NOTES, str(folder))
    note_run(tmp_path / "glasslog-records" / "run.journal", is_finished=False)
    return folder


@pytest.mark.parametrize(
    ("written", "output", "expected"),
    [
        ("out/model.safetensors", "out/model.safetensors", "out"),
        ("out/last.pt", "out/last.pt", "out/last.pt"),
        ("model.safetensors", "model.safetensors", "model.safetensors"),
        ("model.safetensors", ".", "model.safetensors"),  # not the project's code, data and private records
        ("out/net.onnx out/net.onnx.data", "out/net.onnx", "out"),
        ("net.onnx net.onnx.data", "net.onnx", "FOLDER"),
        ("other.pt", "deleted.pt", "FOLDER"),
    ],
)
def test_the_suggestion_names_the_saved_model_and_nothing_else(tmp_path, notes, capfd, written, output, expected):
    for name in written.split():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).touch()
    note("committed")
    note("output", str(tmp_path / output))
    note_run(tmp_path / "glasslog-records" / "run.journal", is_finished=True)
    report(notes, ["python"], tmp_path, has_journal=True)
    assert capfd.readouterr().err.endswith(f" publish {expected} --name NAME@VERSION --license SPDX\n")


@pytest.mark.parametrize(("params", "ending"), [(None, "SPDX --no-run\n"), (bytes(32), "SPDX\n")])
def test_a_run_without_its_final_weights_is_not_suggested(tmp_path, monkeypatch, capfd, params, ending):
    notes = open_notes(tmp_path / "glasslog-records")
    monkeypatch.setenv(NOTES, str(notes))
    with Recorder(tmp_path / "glasslog-records", level=0).begin() as recorder:
        recorder.step(params)
    report(notes, ["python"], tmp_path, has_journal=True)
    assert capfd.readouterr().err.endswith(ending)


@pytest.mark.parametrize(("exception", "cause"), [("", "was killed"), ("OutOfMemoryError", "with OutOfMemoryError")])
def test_an_interrupted_training_is_not_followed_by_the_advice_to_publish(tmp_path, notes, capfd, exception, cause):
    if exception:
        note("exception", exception)
        note_run(tmp_path / "glasslog-records" / "run.journal", is_finished=True)
    report(notes, ["sh"], tmp_path, has_journal=True)
    printed = capfd.readouterr().err
    assert cause in printed
    assert "run the same command again" in printed
    assert "publish" not in printed
