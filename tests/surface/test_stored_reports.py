"""A report that a release signed still verifies, and its replay compares what it concluded (report.md, G6)."""

import json
from pathlib import Path

import pytest

from glasslog.report.document import FORMAT
from support.command_line import run_cli
from surface.stored import COMMITS, find_releases, make_cases, unpack_sample


@pytest.mark.parametrize("release", make_cases(find_releases("signed_report")))
def test_a_signed_report_verifies_until_it_is_altered(release: str, tmp_path: Path) -> None:
    report = unpack_sample(release, "signed_report", tmp_path) / "report.json"
    assert run_cli("log", "report", "--verify", report).returncode == 0
    report.write_text(report.read_text().replace("intact", "broken"))
    assert run_cli("log", "report", "--verify", report).returncode == 1


def test_a_replay_does_not_conclude_otherwise_because_it_has_no_headline(tmp_path: Path) -> None:
    """0.8.0 wrote it with `log report --model --sign-key --bundle`, on a model for which a replay accounts."""
    unpack_sample(COMMITS["0.8.0"], "signed_report", tmp_path)
    replayed = run_cli("log", "report", "--replay", tmp_path / "report.zip", "-o", tmp_path / "again.json", "--json")
    before, again = (json.loads((tmp_path / name).read_text()) for name in ("report.json", "again.json"))
    assert (before["format"], before["summary"]["headline"]["kind"]) == ("glasslog-report/2", "accounted")
    assert (again["format"], {"headline", "model"} & again["summary"].keys()) == (FORMAT, set())
    assert again["summary"]["answer"] == before["summary"]["answer"]
    assert (replayed.returncode, replayed.json["identical"], replayed.json["concludes_otherwise"]) == (3, False, False)
