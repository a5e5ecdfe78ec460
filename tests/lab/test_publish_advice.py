"""The `publish` command that `record` suggests at the end of a run."""

from pathlib import Path

import pytest

from glasslog_lab.recorder._exit_report import NOTES, note, open_notes, report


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
    note("output", str(tmp_path / folders[0]))
    report(notes, ["python"], tmp_path, orderly=True)
    assert capfd.readouterr().err.endswith(f" publish {expected}\n")
