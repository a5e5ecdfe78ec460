"""Changes by their files alone: asked for at home, joined, shown, and approved where the governance key lies."""

from __future__ import annotations

import json
from base64 import b64encode
from dataclasses import replace
from pathlib import Path

import pytest

from glasslog.consensus.durable_state import Epoch
from glasslog.ledger.membership import Membership
from glasslog.reconfiguration.approvals import Stopped, check_approvals
from glasslog_cli.__main__ import run
from glasslog_cli.network.check_change import _find_open_ends, _list_old_keys, _LocalState
from glasslog_cli.network.review_change import format_fingerprint
from glasslog_host.errors import OperatingError
from glasslog_host.files.reconfiguration_file import load_change, write_change
from glasslog_host.keys.governance_approval import approve_change
from glasslog_host.keys.key_files import Purpose, SecretKey, encode_key, key_path
from glasslog_host.keys.membership_requests import find_key
from glasslog_store import Store
from glasslog_trials.testnet import new_testnet
from support.change_files import PRESENT, TIP, close, decide
from support.reconfigurations import candidate_of, make_governed, seed_of

CHANGE = ["network", "change"]
SAID = ["--validator", "closed", "--nothing-above"]


def keep_governance_key(folder: Path, name: str) -> Path:
    """Write a validator's governance key as its institute has it, away from any node."""
    folder.mkdir(mode=0o700)
    key = SecretKey(Purpose.GOVERNANCE, name, seed_of(name, "governance"))
    key_path(folder, Purpose.GOVERNANCE).write_text(encode_key(key))
    key_path(folder, Purpose.GOVERNANCE).chmod(0o600)
    return folder


def test_quorum_approves_offline(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file, decided = tmp_path / "spring change", decide(candidate_of("v9", PRESENT, jurisdiction="ZA"))
    write_change(file, decided)
    assert run([*CHANGE, "show", str(file)]) == 0
    said = capsys.readouterr().out
    fingerprint = format_fingerprint(decided.decided().digest)
    assert "5 validators in 5 jurisdictions, a quorum of 4, still one fault tolerated" in said
    assert "v9 (ZA) joins as a validator" in said
    assert fingerprint in said
    joined = decided
    for name in ("v0", "v1", "v2"):
        keys, approval = keep_governance_key(tmp_path / name, name), tmp_path / f"{name}.approval"
        words = [*CHANGE, "approve", str(file), "--fingerprint", fingerprint, "--governance", str(keys)]
        assert run([*words, *SAID, "-o", str(approval)]) == 0
        joined = joined.join(load_change(approval))
    check_approvals(joined.decided(), joined.approvals, PRESENT)


def test_key_approves_one_change_of_an_epoch(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    keys = keep_governance_key(tmp_path / "keys", "v0")

    def approve(*more: str, newcomer: str = "v9", fingerprint: str = "") -> int:
        decided = decide(candidate_of(newcomer, PRESENT, jurisdiction="ZA"))
        write_change(tmp_path / newcomer, decided)
        typed = ["--fingerprint", fingerprint or decided.decided().digest.hex(), "--governance", str(keys)]
        return run([*CHANGE, "approve", str(tmp_path / newcomer), *typed, *more, "-o", str(tmp_path / "approval")])

    for words, code in (
        (SAID, "CHANGE-10"),
        (["--nothing-above"], "CHANGE-11"),  # nobody is there to be asked
        (["--validator", "off"], "CHANGE-11"),
    ):
        assert approve(*words, fingerprint="00" * 32 if code == "CHANGE-10" else "") == 2
        assert code in capsys.readouterr().err
    assert not (tmp_path / "approval").exists()
    assert approve(*SAID) == approve(*SAID) == 0  # the same one again
    capsys.readouterr()
    assert approve(*SAID, newcomer="v8") == 2
    assert "CHANGE-09" in capsys.readouterr().err


def test_key_of_a_later_epoch_finds_what_it_approved_by_either_path(tmp_path: Path) -> None:
    keys = keep_governance_key(tmp_path / "keys", "v0")
    later = keep_governance_key(keys / "epoch-2", "v0")
    approve_change(decide(), keys, Stopped.CLOSED)
    with pytest.raises(OperatingError, match="CHANGE-09"):
        approve_change(decide(candidate_of("v9", PRESENT, jurisdiction="ZA")), later, Stopped.CLOSED)


def test_check_finds_what_was_certified_after_the_own_statement_was_sent() -> None:
    """Y6: the statement that a node makes anew has the same token."""
    for view, problems in ((TIP.view, 0), (TIP.view + 1, 1)):
        closing = b64encode(close("v0", replace(TIP, view=view)).encode()).decode()
        here = _LocalState(
            {"name": "v0"}, {"closing": closing}, Epoch(PRESENT), frozenset(), size=TIP.size, handover={}
        )
        assert len([*_find_open_ends(decide(), here)]) == problems


def test_member_asks_for_new_keys_and_a_newcomer_for_a_place(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    net = new_testnet(tmp_path / "net", validators=4, labs=1, time_ms=1_000)
    member, other = net.validators[0], net.validators[1]
    monkeypatch.chdir(member.folder)
    assert run([*CHANGE, "propose", "--self", "-o", "../b.candidate"]) == 0
    newcomer = tmp_path / "e.toml"
    newcomer.write_text(member.config_path.read_text().replace(member.name, "e.example", 1).replace('"../', '"net/'))
    assert run([*CHANGE, "propose", "-o", "current"]) == 0  # the newcomer has no copy of the log
    place = [
        "current",
        "--self",
        "--jurisdiction",
        "ZA",
        "--governance",
        str(tmp_path / "offline"),
        "--node",
        str(newcomer),
    ]
    assert run([*CHANGE, "propose", *place, "-o", "../e.candidate"]) == 0
    monkeypatch.chdir(other.folder)
    parts = ["--put", "../b.candidate", "--put", "../e.candidate", "--quota", "lab-1.example=5,70000"]
    assert run([*CHANGE, "propose", *parts, "-o", "../spring.change"]) == 0
    capsys.readouterr()
    assert run([*CHANGE, "show", "../spring.change", "--json"]) == 0
    said = json.loads(capsys.readouterr().out)
    assert said["joins"] == ["e.example"]
    assert said["changes"] == sorted([member.name, "lab-1.example"])
    assert (said["validators"], said["quorum"], said["faults"]) == (5, 4, 1)
    renewed = load_change(net.folder / "b.candidate").following.member(member.name)
    assert renewed is not None
    assert find_key(member.folder / "keys", Purpose.VOTE, member.name, renewed.vote_key) is not None
    assert renewed.governance_key == net.genesis.member(member.name).governance_key


def test_newcomer_is_new_also_at_its_second_try(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    net = new_testnet(tmp_path / "net", validators=4, labs=0, time_ms=1_000)
    text = net.validators[0].config_path.read_text().replace(net.validators[0].name, "e.example", 1)
    home = tmp_path / "e"
    home.mkdir()
    (home / "config.toml").write_text(text.replace('"../', '"../net/'))
    (tmp_path / "e.example.governance").write_text("in the way")
    monkeypatch.chdir(home)
    words = [*CHANGE, "propose", "--self", "--jurisdiction", "ZA", "-o", "../e.candidate"]
    assert run(words) == 2
    assert run([*words, "--governance", "../offline"]) == 0
    with Store.open(home / "data", create=True, genesis=net.genesis.leaves) as store:
        assert not store.state_lost


def test_old_keys_are_named_and_a_newcomer_s_are_not(tmp_path: Path) -> None:
    net = new_testnet(tmp_path / "net", validators=4, labs=0, time_ms=1_000)
    node = net.validators[0]
    epoch = Epoch(Membership(2, bytes(32), make_governed(4).members), 2)
    here = _LocalState({}, {}, epoch, frozenset(), size=0, handover={})
    assert _list_old_keys(node.config, here) == []
    left = replace(here, logged=frozenset([net.genesis.membership.vote_key(0)]))  # its other keys are new ones
    assert _list_old_keys(node.config, left) == [key_path(node.config.keys, Purpose.VOTE)]
