"""A team's released log, with its vetoes, its mirrors and its readers' states, gives the same verdicts today."""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Any

import pytest

from surface.outputs import split_lines
from surface.outputs_0_4 import ALLOWLIST, describe_verdict
from surface.outputs_0_5 import (
    EITHER_APPROVER,
    MONITOR,
    VERDICTS,
    describe_alerts,
    describe_team,
    load_team_verdicts,
    unpack_team,
)
from surface.stored import SINCE_0_5

Verdicts = dict[str, dict[str, Any]]
FROM_OLD_MIRROR = split_lines(VERDICTS)[0]
# In 0.5.0, pinning the good commit again also lifted the veto of the commit with the bad chat template.
VETOED = {"exit code": 1, "reasons[0].code": "other-publisher-withdrew"}
CORRECTED_REASONS = {
    f"log list {ALLOWLIST}": {"models[6].reasons[0]": "other-publisher-withdrew"},
    f"verify models/bad-template {ALLOWLIST}": VETOED | {"length of objections": 1},
}
CORRECTED_VERDICTS = {f"verify models/bad-template {EITHER_APPROVER}": VETOED}


@pytest.fixture(scope="module", params=SINCE_0_5)
def release(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture(scope="module")
def folder(release: str, tmp_path_factory: pytest.TempPathFactory) -> Path:
    return unpack_team(release, tmp_path_factory.mktemp("team"))


@pytest.fixture(scope="module")
def released(release: str) -> Verdicts:
    return load_team_verdicts(release)


@pytest.fixture(scope="module")
def today(folder: Path) -> Verdicts:
    return describe_team(folder)


@pytest.mark.parametrize("command", [*split_lines(VERDICTS), MONITOR])
def test_verdict_is_the_released_one_unless_it_was_corrected(released: Verdicts, today: Verdicts, command: str) -> None:
    expected = CORRECTED_VERDICTS.get(command) or released[command] | CORRECTED_REASONS.get(command, {})
    assert {path: today[command].get(path, "absent") for path in expected} == expected


@pytest.mark.parametrize(
    ("model", "status", "code"),
    [
        ("approved", 0, None),
        ("half-approved", 1, "too-few-pins"),
        ("vetoed-tuned", 1, "source-withdrawn"),
        ("lifted", 0, None),
        ("good-template", 0, None),
        ("renamed-tuned", 1, "source-withdrawn"),
        ("noncommercial-tuned", 1, "ancestor-license"),
        ("released", 0, None),
        ("released-on-vetoed", 1, "source-withdrawn"),
    ],
)
def test_recording_has_the_intended_cases(released: Verdicts, model: str, status: int, code: str | None) -> None:
    """A mistake in the script could record one and the same error for every model, which later code would repeat."""
    verdict = released[f"verify models/{model} {ALLOWLIST}"]
    assert (verdict["exit code"], verdict.get("reasons[0].code")) == (status, code)


def test_only_the_stored_state_of_verify_stops_the_old_mirror(release: str, today: Verdicts, tmp_path: Path) -> None:
    verdict = today[FROM_OLD_MIRROR]
    assert (verdict["exit code"], verdict["reasons[0].code"]) == (2, "LIGHT-05")
    folder = unpack_team(release, tmp_path)
    shutil.rmtree(tmp_path / "state")
    assert describe_verdict(folder, FROM_OLD_MIRROR)["exit code"] == 0


def test_the_resumed_monitor_reports_the_new_veto_once(folder: Path, today: Verdicts) -> None:
    refused = [model for kind, model in today[MONITOR]["alerts"] if kind == "refused"]
    assert sum(model.startswith("hf://org/vetoed-late@") for model in refused) == 1
    assert describe_alerts(folder) == {"exit code": 0, "alerts": []}
