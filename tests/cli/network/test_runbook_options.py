"""The options with which the runbooks wait for a reconfiguration, destroy old keys and report stolen ones."""

from __future__ import annotations

from dataclasses import replace
from hashlib import sha256
from pathlib import Path

import pytest

from glasslog.consensus.durable_state import Epoch
from glasslog.ledger.membership import Membership
from glasslog_cli.network import check_change
from glasslog_host.http.client_errors import ClientError
from glasslog_host.keys.key_files import Purpose, read_key
from glasslog_host.keys.membership_requests import signing_key
from glasslog_node.operations.reconfiguration import skip_founding
from glasslog_trials.testnet import Testnet as Network
from glasslog_trials.testnet import new_testnet
from support.command_line import run_cli

CHANGE = "network", "change"
NOTICE = "attest", "compromise-notice", "--cause", "theft", "--since", "2026-11-24T05:00:00Z", "--dry-run", "--json"
State = check_change._LocalState


@pytest.fixture
def net(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Network:
    """A stopped network. The current folder is that of its first validator, which has requested a new vote key."""
    made = new_testnet(tmp_path / "net", validators=4, labs=0, time_ms=1_000)
    monkeypatch.chdir(made.validators[0].folder)
    monkeypatch.setattr(check_change, "_POLL_SECONDS", 0)
    assert run_cli(*CHANGE, "propose", "--self", "--new-key", "vote", "-o", "keys.change").returncode == 0
    return made


def list_first_members(net: Network) -> Membership:
    return skip_founding(net.validators[0].config, net.genesis.membership)


def make_state(net: Network, *, connected: bool = True) -> State:
    own, *others = net.validators
    usual = {"role": "validator", "connected": connected, "height": 0, "standing": "votes", "last_error": None}
    peers = [{"name": node.name, "jurisdiction": node.jurisdiction, **usual} for node in others]
    status = {"name": own.name, "height": 0, "peers": peers, "why": []}
    ending = {"standing": "votes", "closing": None, "change": None, "approved": []}
    return State(status, ending, Epoch(list_first_members(net)), frozenset(), size=0, handover={0: b"", 1: b""})


def make_rotated(net: Network) -> State:
    """Return the state in the next epoch, in which the new vote key counts."""
    name, members = net.validators[0].name, list_first_members(net)
    key = signing_key(read_key(Path("keys/epoch-3"), Purpose.VOTE, name)).public
    renewed = tuple(replace(each, vote_key=key) if each.name == name else each for each in members.members)
    return replace(make_state(net), epoch=Epoch(replace(members, epoch=3, members=renewed)), handover={0: b"", 1: b""})


def answer(monkeypatch: pytest.MonkeyPatch, *states: State | None) -> list[State | None]:
    """Let the node report these states in turn, where None is no answer. Return those that are not yet reported."""
    left = list(states)

    def read(*_: object) -> State:
        if (state := left.pop(0)) is None:
            raise ClientError("CLIENT-01", "no answer", status=0)
        return state

    monkeypatch.setattr(check_change, "read_local_state", read)
    return left


def test_check_waits_for_absent_validators_but_not_for_a_lasting_problem(
    net: Network, monkeypatch: pytest.MonkeyPatch
) -> None:
    absent = make_state(net, connected=False)
    left = answer(monkeypatch, absent, None, absent, make_state(net), make_rotated(net))
    done = run_cli(*CHANGE, "check", "keys.change", "--wait")
    assert (done.returncode, done.stderr.count("would not vote"), len(left)) == (0, 1, 1), done.stderr
    done = run_cli(*CHANGE, "check", "keys.change", "--wait")
    assert (done.returncode, "another epoch" in done.stderr) == (2, True), done.stderr


def test_old_keys_are_destroyed_only_after_the_transition(net: Network, monkeypatch: pytest.MonkeyPatch) -> None:
    complete, before = make_rotated(net), set(Path("keys").rglob("*.key"))
    incomplete = replace(complete, handover={})
    pending = replace(complete, ending={**complete.ending, "change": "00" * 32})
    for state in (incomplete, pending):
        answer(monkeypatch, state)
        assert "CHANGE-17" in run_cli(*CHANGE, "status", "--destroy-old-keys").stderr
    left = answer(monkeypatch, pending, None, incomplete, complete)
    assert len(run_cli(*CHANGE, "status", "--wait", "--json").json["destroy"]) == 1
    assert (left, set(Path("keys").rglob("*.key"))) == ([], before)
    answer(monkeypatch, incomplete)
    done = run_cli(*CHANGE, "status", "--after-repair", "--destroy-old-keys", "--node", "config.toml")
    assert f"Destroyed {Path('keys/vote.key').absolute()}\n" in done.stdout
    assert before - set(Path("keys").rglob("*.key")) == {Path("keys/vote.key")}


def test_own_key_gives_the_notice_that_its_digest_gives(net: Network) -> None:
    name = net.validators[0].name
    digests = {
        "blocks": sha256(net.genesis.member(name).author_key or b"").hexdigest(),
        "receipts": run_cli("node", "keys", "receipt", "--node", "config.toml", "--json").json["kid"],
    }
    for use, digest in digests.items():
        by_hand = run_cli(*NOTICE, "--use", use, "--subject", f"{name}=sha256:{digest}", "--key", f"sha256:{digest}")
        assert run_cli(*NOTICE, "--use", use, "--own-key", "--node", "config.toml").json == by_hand.json
    for words, code in {
        "--use votes --node config.toml": "ATTEST-02",
        f"--use blocks --key sha256:{'0' * 64} --node config.toml": "ATTEST-02",
        "--use blocks --node unix:none": "CLIENT-03",
    }.items():
        assert run_cli(*NOTICE, "--own-key", *words.split()).stderr.startswith(code)
