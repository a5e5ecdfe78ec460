"""The policy of the next epoch, out of the change alone: after a repair no hand-over leads readers to it."""

from __future__ import annotations

from pathlib import Path

from glasslog.trust.policy import Policy
from glasslog_cli.__main__ import run
from glasslog_host.files.reconfiguration_file import write_change
from support.change_files import EMPTY, PRESENT, decide
from support.reconfigurations import candidate_of


def test_decided_change_gives_the_next_policy(tmp_path: Path) -> None:
    file, policy = tmp_path / "repair.change", tmp_path / "policy"
    words = ["network", "change", "show", str(file), "--new-policy", str(policy)]
    write_change(file, EMPTY)  # nobody has closed: who the next members are is open
    assert run(words) == 2
    assert not policy.exists()
    write_change(file, decide(candidate_of("v9", PRESENT, jurisdiction="ZA"), lost=["v0", "v1"]))
    assert run(words) == 0
    assert [member.name for member in Policy.parse(policy.read_bytes()).bft().members] == ["v0", "v1", "v2", "v3", "v9"]
