"""`publish --dry-run`, which needs no node (specs/reference/publishing.md)."""

import subprocess
import sys
from pathlib import Path

import glasslog
from support.published_models import save_model
from support.waiting import PATIENCE


def test_a_missing_run_is_noted_unless_none_was_asked_for(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    folder = save_model(Path("unrecorded"), "unrecorded")
    options = {"name": "unrecorded@1", "license": "MIT", "dry_run": True}
    notes = glasslog.publish(folder, **options).notes
    assert any(note.endswith("unrecorded has no recorded run nearby. Give one with --run.") for note in notes)
    assert not any("recorded run" in note for note in glasslog.publish(folder, run=False, **options).notes)


def test_the_custody_rules_run_in_a_process_that_has_imported_nothing_else(tmp_path):
    save_model(tmp_path / "fresh", "fresh")
    program = "import glasslog; print(glasslog.publish('fresh', name='m@1', license='MIT', dry_run=True).gaps)"
    done = subprocess.run(
        [sys.executable, "-c", program], cwd=tmp_path, capture_output=True, text=True, timeout=PATIENCE, check=True
    )
    assert "release-unevaluated" in done.stdout
