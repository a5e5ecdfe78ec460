"""A network under rules version 3 completes its waiting change, and its audit state and report stay readable."""

from __future__ import annotations

import json
import sqlite3
from contextlib import closing
from pathlib import Path
from typing import Any
from zipfile import ZipFile

import pytest

from glasslog_lab.recorder.artifact_locations import read_inputs
from support.consortium import Consortium
from surface.stored import find_releases, make_cases, move_ports, read_results, read_store_version, unpack_sample
from surface.stored_operator import (
    ALLOWLIST,
    ANY_AGE,
    LAB,
    LAB_NODE,
    NETWORK_POLICY,
    PUBLISH,
    ask,
    check_verdict,
    run_as_operator,
)

Verdicts = dict[str, dict[str, Any]]
RELEASES = find_releases("consortium")
AUDIT = f"audit --log network-mirror {NETWORK_POLICY}"
STORED_EPOCH = 3
AUDIT_WITH_STATE = f"{AUDIT} --state audit.state"


def unpack_consortium(release: str, folder: Path) -> Path:
    return unpack_sample(release, "consortium", folder) / "added_0_6"


@pytest.fixture(scope="module", params=make_cases(RELEASES))
def release(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture
def folder(release: str, tmp_path: Path) -> Path:
    return unpack_consortium(release, tmp_path)


@pytest.fixture(scope="module")
def released(release: str) -> Verdicts:
    return read_results(release, "consortium_verdicts")


@pytest.mark.parametrize("command", list(read_results(RELEASES[-1], "consortium_verdicts")))
def test_verdict_is_the_released_one(folder: Path, released: Verdicts, command: str) -> None:
    check_verdict(folder, command, released[command])


def test_recording_has_the_intended_verdicts(released: Verdicts) -> None:
    """A mistake in the script could record errors, which later code would repeat."""
    failures = {
        command: verdict.get("reasons[0].code") for command, verdict in released.items() if verdict["exit code"]
    }
    assert failures == {f"verify models/vetoed {ALLOWLIST}": "withdrawn"}
    listed = list(released[f"log list {ALLOWLIST}"].values())
    assert listed.count("outside-reference") == 1


def test_stored_network_has_store_version_4(folder: Path) -> None:
    assert read_store_version(folder / "network" / LAB / "data") == 4


def test_audit_with_saved_results_agrees_with_a_new_audit(folder: Path) -> None:
    """The first audit reads the whole log, because other software saved the state. The second one resumes."""
    expected = ask(folder, AUDIT)
    with closing(sqlite3.connect(folder / "audit.state")) as state:
        (saved_size,) = state.execute("SELECT size FROM checked").fetchone()
        (saved_results,) = state.execute("SELECT count(*) FROM result").fetchone()
    assert saved_size < expected["size"]
    assert saved_results > 0

    first = ask(folder, AUDIT_WITH_STATE)
    second = ask(folder, AUDIT_WITH_STATE)
    for field in ("verdict", "size", "root", "judgement"):
        assert first[field] == second[field] == expected[field]
    assert any("not read again" in notice for notice in second["notices"])


@pytest.mark.processes
def test_waiting_change_completes_and_the_log_continues(folder: Path) -> None:
    """Nobody applies the change again, so the nodes can know it only from ``data.approved/`` (RC2)."""
    before = ask(folder, AUDIT_WITH_STATE)
    assert before["epoch"] == STORED_EPOCH
    store = f"--log network/{LAB}/data"
    move_ports(folder)
    with Consortium(folder / "network") as network:
        for name in (*network.validators, network.lab):
            network.start(name)
        network.wait_for_epoch(STORED_EPOCH + 1)
        assert ask(folder, f"network change status --wait {LAB_NODE}")["approved"] == []
        # The stored trust policy lacks the rotated keys.
        run_as_operator(folder, f"log policy update {store} {NETWORK_POLICY} -o updated.policy")
        (folder / "updated.policy").replace(folder / "network/policy")
        options = f"--no-run --no-fingerprint {PUBLISH} {LAB_NODE} {NETWORK_POLICY}"
        ask(folder, f"publish models/next --name next@1 {options}")
        ask(folder, f"log mirror export network-mirror {store} {NETWORK_POLICY}")

    after = ask(folder, AUDIT_WITH_STATE)
    assert (after["verdict"], after["epoch"]) == ("intact", STORED_EPOCH + 1)
    assert after["epochs"][-1]["renewed"] == [network.validators[-1]]
    assert after["judgement"] == ask(folder, AUDIT)["judgement"]
    for model in ("tuned", "next"):
        ask(folder, f"verify models/{model} --publisher {LAB} --log network-mirror {NETWORK_POLICY} {ANY_AGE}")


def test_report_with_cosignatures_replays_to_the_same_conclusion(folder: Path) -> None:
    with ZipFile(folder / "report.zip") as bundle:
        assert "cosignatures" in bundle.namelist()
    # The status is 3, because a report names the software that made it.
    replayed = run_as_operator(folder, "log report --replay report.zip -o again.json --json", status=3).json
    before = json.loads((folder / "report.json").read_text())
    again = json.loads((folder / "again.json").read_text())
    assert again["verdicts"] == before["verdicts"]
    assert (replayed["concludes_otherwise"], "headline" in before["summary"]) == (False, True)
    assert again["summary"]["unexamined"] == before["summary"]["unexamined"]


def test_run_lists_its_late_input(folder: Path) -> None:
    assert read_inputs(folder / "glasslog-records/tune.journal").late == (str(folder.parent / "validation.jsonl"),)
