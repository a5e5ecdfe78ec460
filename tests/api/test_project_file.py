"""`publish` saves its answers in `glasslog.toml`, however the user wrote the dataset's table."""

import pytest

from glasslog_api.publish.project_file import Project


@pytest.mark.parametrize(
    "text",
    [
        '[datasets."rows.jsonl"]   # relative to this file\nsource = "synthetic"\n',
        "[datasets.'./rows.jsonl']\r\nsource = 'synthetic'   # relative to this file\r\n",
        '\ufeffdatasets = { "rows.jsonl" = { source = "synthetic" } }   # relative to this file\n',
        '[datasets]   # relative to this file\n"rows.jsonl".source = "synthetic"\n\n[model]\nname = "m"\n',
    ],
)
def test_an_answer_is_added_to_the_datasets_table(text, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "glasslog.toml").write_bytes(text.encode())
    location = str(tmp_path / "rows.jsonl")
    assert Project.find().remember_dataset(location, {"source": "other", "license": "MIT", "answerable": "false"})
    assert Project.find().describe_dataset(location) == {"source": "synthetic", "license": "MIT", "answerable": "false"}
    assert "# relative to this file" in (tmp_path / "glasslog.toml").read_text()
