"""`publish --dry-run`, which needs no node (specs/reference/publishing.md)."""

from pathlib import Path

import glasslog
from support.published_models import save_model


def test_a_missing_run_is_noted_unless_none_was_asked_for(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    folder = save_model(Path("unrecorded"), "unrecorded")
    options = {"name": "unrecorded@1", "license": "MIT", "dry_run": True}
    notes = glasslog.publish(folder, **options).notes
    assert any(note.endswith("unrecorded has no recorded run nearby. Give one with --run.") for note in notes)
    assert not any("recorded run" in note for note in glasslog.publish(folder, run=False, **options).notes)
