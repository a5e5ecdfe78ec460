"""A team's released log, with its vetoes, its mirrors and its readers' states, gives the same verdicts today."""

from __future__ import annotations

import json
import shutil
from pathlib import Path
from typing import Any

import pytest

from surface.stored import find_releases, make_cases, read_results, unpack_sample
from surface.stored_operator import (
    ALLOWLIST,
    ANY_AGE,
    MIRROR,
    OPERATOR,
    POLICY,
    describe_verdict,
    raise_levels,
    run_as_operator,
)

Verdicts = dict[str, dict[str, Any]]
RELEASES = find_releases("team")
# Their order matters. The old mirror is read first, when only the stored state shows that it lacks a veto.
COMMANDS = list(read_results(RELEASES[-1], "team_verdicts"))
ALICE, BOB = (f"{name}@{OPERATOR}" for name in ("alice", "bob"))
MONITOR = f"monitor --state monitor-state {ALLOWLIST} {ANY_AGE} --once --json"
EITHER_APPROVER = f"--pinned-by {ALICE} --pinned-by {BOB} --strict {MIRROR} {ANY_AGE}"
FROM_OLD_MIRROR = f"verify models/vetoed-late --pinned-by {BOB} --log old-mirror {POLICY} {ANY_AGE}"
# In 0.5.0, pinning the good commit again also lifted the veto of the commit with the bad chat template.
VETOED = {"exit code": 1, "reasons[0].code": "other-publisher-withdrew"}
CORRECTED_REASONS = {
    f"log list {ALLOWLIST}": {"models[6].reasons[0]": "other-publisher-withdrew"},
    f"verify models/bad-template {ALLOWLIST}": VETOED | {"length of objections": 1},
}
CORRECTED_VERDICTS = {f"verify models/bad-template {EITHER_APPROVER}": VETOED}


def unpack_team(release: str, folder: Path) -> Path:
    return unpack_sample(release, "team", folder) / "added_0_5"


def describe_alerts(folder: Path) -> dict[str, Any]:
    """Resume the monitor, and return its exit code and the kind and model of each new alert."""
    outcome = run_as_operator(folder, MONITOR, status=None)
    alerts = [json.loads(line) for line in outcome.stdout.splitlines()]
    subjects = [[alert["kind"], alert["details"].get("model")] for alert in alerts]
    return {"exit code": outcome.returncode, "alerts": subjects}


@pytest.fixture(scope="module", params=make_cases(RELEASES))
def release(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture(scope="module")
def folder(release: str, tmp_path_factory: pytest.TempPathFactory) -> Path:
    return unpack_team(release, tmp_path_factory.mktemp("team"))


@pytest.fixture(scope="module")
def released(release: str) -> Verdicts:
    return read_results(release, "team_verdicts")


@pytest.fixture(scope="module")
def today(folder: Path) -> Verdicts:
    verdicts = {command: describe_verdict(folder, command) for command in COMMANDS if command != MONITOR}
    return verdicts | {MONITOR: describe_alerts(folder)}


@pytest.mark.parametrize("command", COMMANDS)
def test_verdict_is_the_released_one_unless_it_was_corrected(released: Verdicts, today: Verdicts, command: str) -> None:
    expected = CORRECTED_VERDICTS.get(command) or raise_levels(released[command]) | CORRECTED_REASONS.get(command, {})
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
