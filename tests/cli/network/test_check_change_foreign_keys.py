"""Anybody can ask for new keys in a member's name. The member's own node has to say that they are not its own."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from glasslog.consensus.durable_state import Epoch
from glasslog_cli.__main__ import run
from glasslog_cli.network import check_change
from glasslog_node.operations.reconfiguration import skip_founding
from glasslog_trials.testnet import new_testnet

CHANGE = ["network", "change"]


def test_check_refuses_new_keys_in_the_own_name_that_do_not_lie_here(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    net = new_testnet(tmp_path / "net", validators=4, labs=0, time_ms=1_000)
    own, *others = net.validators
    shutil.copytree(own.folder, net.folder / "thief")
    for who in (own.name, "thief"):
        monkeypatch.chdir(net.folder / who)
        assert run([*CHANGE, "propose", "--self", "-o", f"../{who}.change"]) == 0
    peers = [{"name": node.name, "connected": True, "height": 0, "standing": "votes"} for node in others]
    status, epoch = (
        {"name": own.name, "height": 0, "peers": peers},
        Epoch(skip_founding(own.config, net.genesis.membership)),
    )
    here = check_change._LocalState(
        status, {"standing": "votes"}, epoch, frozenset(), size=0, handover={0: b"", 1: b""}
    )
    monkeypatch.setattr(check_change, "read_local_state", lambda *_: here)  # what the node answers
    monkeypatch.chdir(own.folder)
    assert run([*CHANGE, "check", f"../{own.name}.change"]) == 0
    assert run([*CHANGE, "check", "../thief.change"]) == 2
    assert f"gives {own.name} keys that are not in " in capsys.readouterr().err
