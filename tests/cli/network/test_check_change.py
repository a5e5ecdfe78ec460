"""What ``network change`` says before anything is closed: of a place that needs others, and of who could not follow."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from glasslog.consensus.durable_state import Epoch
from glasslog.ledger.entry import Member, Role
from glasslog_cli.__main__ import run
from glasslog_cli.network.check_change import _find_missing, _find_old_rules, _LocalState, _warn_of_old_followers
from glasslog_trials.testnet import new_testnet
from support.change_files import EMPTY, PRESENT
from support.reconfigurations import candidate_of

CHANGE = ["network", "change"]


def test_newcomer_in_a_member_s_country_can_ask_and_only_the_whole_change_is_judged(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    net = new_testnet(tmp_path / "net", validators=4, labs=0, time_ms=1_000)
    member, heir = net.validators[0], tmp_path / "net" / "heir" / "config.toml"
    heir.parent.mkdir()
    heir.write_text(member.config_path.read_text().replace(member.name, "heir.example", 1))
    monkeypatch.chdir(member.folder)
    assert run([*CHANGE, "propose", "-o", "current"]) == 0  # the newcomer has no copy of the log
    capsys.readouterr()
    place = ["current", "--self", "--jurisdiction", member.jurisdiction, "--node", str(heir)]
    reason = f"{member.jurisdiction} holds 2 of 5 validators and could halt the network"
    for words in (["propose", *place, "-o", "candidate"], ["show", "candidate"]):
        assert run([*CHANGE, *words]) == 0
        said = capsys.readouterr().out
        assert reason in said
        assert "its network key: " in said
    assert run([*CHANGE, "show", "candidate", "--json"]) == 0
    value = json.loads(capsys.readouterr().out)
    assert (value["joins"], value["quorum"]) == (["heir.example"], None)
    assert run([*CHANGE, "propose", "--put", "candidate", "-o", "change"]) == 2
    assert reason in capsys.readouterr().err
    assert not Path("change").exists()
    assert run([*CHANGE, "propose", "--put", "candidate", "--drop", member.name, "-o", "change"]) == 0


def seen_by(name: str, peers: dict[str, dict[str, Any]], standing: str = "votes") -> _LocalState:
    """Return what a node knows whose peers are all linked and at its height, but for what is said of them."""
    usual = {"connected": True, "height": 3, "standing": "votes", "rules": [1, 2]}
    names = {member.name for member in PRESENT.members} | {*peers}
    status = {"name": name, "height": 3, "peers": [{"name": each, **usual, **peers.get(each, {})} for each in names]}
    return _LocalState(status, {"standing": standing}, Epoch(PRESENT), frozenset(), size=0, handover={})


def test_newcomers_that_still_recover_from_their_copies_do_not_count_as_there() -> None:
    """They cross as lost (Y10). Three of seven would leave four who vote, and five have to answer them."""
    places = {"v7": "ZA", "v8": "NZ", "v9": "CL"}
    change = EMPTY.ask(*[candidate_of(name, PRESENT, jurisdiction=place) for name, place in places.items()])
    lost = {"standing": "lost"}
    assert [*_find_missing(change, seen_by("v0", {"v7": {}, "v8": lost, "v9": lost}))] == []
    for here in (seen_by("v0", dict.fromkeys(places, lost)), seen_by("v7", {"v8": lost, "v9": lost}, "lost")):
        (problem,) = _find_missing(change, here)
        assert problem.startswith("v7, v8, v9 would not vote")


def test_validators_without_their_state_do_not_hold_up_their_own_repair() -> None:
    lost = {"standing": "lost"}
    assert [*_find_missing(EMPTY, seen_by("v0", {"v1": lost, "v2": lost}))] == []


def test_lab_with_old_software_is_named_and_holds_nothing_up() -> None:
    lab = Member("lab", Role.AUTHOR, "SE", b"n" * 32, None, None, None, None, b"a" * 32, None, 10, 100_000)
    change = replace(EMPTY, present=replace(PRESENT, members=(lab, *PRESENT.members)))
    assert [*_warn_of_old_followers(change, seen_by("v0", {"lab": {}}))] == []
    here = seen_by("v0", {"lab": {"rules": [1, 1]}})
    (warning,) = _warn_of_old_followers(change, here)
    assert "software of lab does not support rules version 2" in warning
    assert [*_find_old_rules(change, here)] == []


@pytest.mark.parametrize(
    ("seen", "problem"),
    [({"connected": False}, "v7 is new and not connected"), ({"height": 3}, "v7 is new and at height 3")],
)
def test_a_new_validator_has_to_follow_first(seen: dict[str, Any], problem: str) -> None:
    """Y3."""
    change = EMPTY.ask(candidate_of("v7", PRESENT, jurisdiction="ZA"))
    here = seen_by("v0", {member.name: {"height": 100} for member in PRESENT.members} | {"v7": seen})
    (found,) = _find_missing(change, replace(here, status={**here.status, "height": 100}))
    assert found.startswith(problem)


def test_a_validator_with_old_software_holds_up_newer_rules() -> None:
    """Y3."""
    assert [*_find_old_rules(EMPTY, seen_by("v0", {}))] == []
    (problem,) = _find_old_rules(EMPTY, seen_by("v0", {"v2": {"rules": [1, 1]}}))
    assert problem.startswith("the software of v2 does not support rules version 2")
