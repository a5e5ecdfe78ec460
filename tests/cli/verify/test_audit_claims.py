"""``glasslog audit``: four verdicts and the rules behind them, as the command line shows them to an auditor."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from glasslog.claims import CUSTODY_RULES
from support.audit_ledger import write_tiles_folder
from support.claims_ledger import Story
from support.command_line import run_cli
from system.tamperings.clocks import gone_back
from system.tamperings.clocks import honest as honest_clocks


def write_story(folder: Path, story: Story) -> list[str]:
    """Write the ledger and its policy, and return the arguments of an audit."""
    (folder / "log").mkdir(parents=True)
    write_tiles_folder(story.grow(), folder / "log")
    (folder / "policy").write_bytes(story.world.policy.format())
    return ["--log", str(folder / "log"), "--policy", str(folder / "policy")]


@pytest.fixture(scope="module")
def honest(tmp_path_factory: pytest.TempPathFactory) -> list[str]:
    return write_story(tmp_path_factory.mktemp("honest"), Story())


@pytest.fixture(scope="module")
def dishonest(tmp_path_factory: pytest.TempPathFactory) -> tuple[list[str], Story]:
    story = Story().drop("opening").change("summary", compute="1500").change("tune-2", closed="continues")
    return write_story(tmp_path_factory.mktemp("dishonest"), story), story


def test_honest_ledger_shows_four_verdicts(honest: list[str]) -> None:
    result = run_cli("audit", *honest, "--verbose")
    assert result.returncode == 0, result.stderr
    for line in (
        "  log          intact",
        "  signer       known",
        "  claims       consistent:",
        "  truth        No log can show that its attestations are true.",
    ):
        assert line in result.stdout


def test_dishonest_claims_in_an_intact_ledger_are_named_and_leave_the_status_alone(
    dishonest: tuple[list[str], Story],
) -> None:
    arguments, story = dishonest
    result = run_cli("audit", *arguments)
    assert result.returncode == 0, result.stderr
    assert "  claims       contradictory:" in result.stdout
    assert "  fail   compute-mismatch (major)" in result.stdout
    assert f"(log index {story.indices['summary']}, " in result.stdout
    value = json.loads(run_cli("audit", *arguments, "--json").stdout)
    assert value["status"] == 0
    assert value["judgement"]["verdicts"] == {
        "ledger": "intact",
        "signer": "known",
        "claims": "inconsistent",
        "world": "not assessed",
    }
    rules = {one["rule"]: one["result"] for one in value["judgement"]["rules"]}
    assert rules.keys() == CUSTODY_RULES.keys() - {"relay-rejected"}  # the log has no publishers
    assert (rules["compute-mismatch"], value["judgement"]["result"]) == ("fail", "contradictory")
    assert {rules[name] for name in ("step-gap", "file-drawer", "split-view", "unopened-seals")} == {"unable"}


def test_dates_and_clocks_are_shown_and_leave_the_status_alone(tmp_path: Path) -> None:
    """A withdrawal and an hour later: what is noted is in words and in JSON, and the log is intact."""
    timed = gone_back(honest_clocks())
    write_tiles_folder(timed.world, tmp_path)
    (tmp_path / "policy").write_bytes(timed.world.policy.format())
    arguments = "--log", str(tmp_path), "--policy", str(tmp_path / "policy")
    result, value = run_cli("audit", *arguments, "--verbose"), run_cli("audit", *arguments, "--json").json
    assert "  clocks       CLOCK-02 " in run_cli("audit", *arguments).stdout
    assert (result.returncode, value["status"], value["verdict"]) == (0, 0, "intact")
    assert (value["date"], value["date_basis"]) == ("2027-01-15T08:00:00Z", "claimed by the leader")
    assert f"  newest       height {value['height']}, 2027-01-15T08:00:00Z, claimed by the leader" in result.stdout
    assert [one["code"] for one in value["clock_findings"]] == ["CLOCK-02", "CLOCK-04"]
    for one in value["clock_findings"]:
        assert f"  clocks       {one['code']} {one['where']}: {one['fact']}" in result.stdout


def test_ledger_alone_says_nothing_of_claims(dishonest: tuple[list[str], Story]) -> None:
    arguments, _ = dishonest
    result = run_cli("audit", *arguments, "--log-only", "--verbose")
    assert (result.returncode, "verdicts" in result.stdout) == (0, False)
    assert "  claims " not in run_cli("audit", *arguments, "--log-only").stdout
    assert "judgement" not in json.loads(run_cli("audit", *arguments, "--log-only", "--json").stdout)
