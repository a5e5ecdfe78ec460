"""Run readers over the team's log that ``make_0_5.py`` stored, with the states that its readers had saved."""

from __future__ import annotations

import json
import tarfile
from pathlib import Path
from typing import Any

from tar_archives import extract_archive

from surface.outputs import split_lines
from surface.outputs_0_4 import ALLOWLIST, ANY_AGE, MIRROR, OPERATOR, POLICY, describe_verdict, run_as_operator
from surface.stored import FOLDER

ADDED_IN_0_5 = "added_0_5"
ALICE, BOB, CI = (f"{name}@{OPERATOR}" for name in ("alice", "bob", "ci"))
MONITOR = f"monitor --state monitor-state {ALLOWLIST} {ANY_AGE} --once --json"
OLD_MIRROR = f"--pinned-by {BOB} --log old-mirror {POLICY} {ANY_AGE}"
EITHER_APPROVER = f"--pinned-by {ALICE} --pinned-by {BOB} --strict {MIRROR} {ANY_AGE}"

# `make_0_5.py` says what happened to each model. The old mirror is read first, when only the stored state shows
# that it lacks a veto.
VERDICTS = f"""
    verify models/vetoed-late {OLD_MIRROR}
    verify models/approved {OLD_MIRROR}

    audit {MIRROR} --against old-mirror
    audit --log log/data {POLICY}
    log list {ALLOWLIST}

    verify models/approved {ALLOWLIST}
    verify models/half-approved {ALLOWLIST}
    verify models/vetoed {ALLOWLIST}
    verify models/vetoed-tuned {ALLOWLIST}
    verify models/vetoed-late {ALLOWLIST}
    verify models/lifted {ALLOWLIST}
    verify models/good-template {ALLOWLIST}
    verify models/bad-template {ALLOWLIST}
    verify models/good-template {EITHER_APPROVER}
    verify models/bad-template {EITHER_APPROVER}
    verify models/renamed-tuned {ALLOWLIST}
    verify models/two-variants {ALLOWLIST}
    verify models/noncommercial-tuned {ALLOWLIST}
    verify models/released {ALLOWLIST}
    verify models/released-on-vetoed {ALLOWLIST}
"""


def unpack_team(release: str, folder: Path) -> Path:
    """Unpack what ``vectors/released/make_0_5.py`` stored, and return the team's working folder."""
    with tarfile.open(FOLDER / release / "team.tar.xz") as archive:
        extract_archive(archive, folder)
    return folder / ADDED_IN_0_5


def describe_alerts(folder: Path) -> dict[str, Any]:
    """Resume the monitor, and return its exit code and the kind and model of each new alert."""
    outcome = run_as_operator(folder, MONITOR, context="none", status=None)
    alerts = [json.loads(line) for line in outcome.stdout.splitlines()]
    subjects = [[alert["kind"], alert["details"].get("model")] for alert in alerts]
    return {"exit code": outcome.returncode, "alerts": subjects}


def describe_team(folder: Path) -> dict[str, dict[str, Any]]:
    """Return the result of each reader, by its command."""
    verdicts = {command: describe_verdict(folder, command) for command in split_lines(VERDICTS)}
    return verdicts | {MONITOR: describe_alerts(folder)}


def load_team_verdicts(release: str) -> dict[str, dict[str, Any]]:
    """Return what ``describe_team`` gave with a release's own code."""
    verdicts: dict[str, dict[str, Any]] = json.loads((FOLDER / release / "team_verdicts.json").read_text())
    return verdicts
