"""``log policy update``: a policy follows its log over changes, and stops where no proof leads on."""

from __future__ import annotations

import json
from dataclasses import replace
from functools import cache
from pathlib import Path

import pytest
from typer.testing import Result

from glasslog.crypto.identity import TYPE_COSIGNATURE_V1, Ed25519Key, VerifierKey
from glasslog.light.epoch_transitions import EpochTransitionProof
from glasslog.trust.policy import Policy, select_validators, write_addresses
from support.audit_ledger import LAB, World, make_validator, seed, write_tiles_folder
from support.command_line import invoke


@cache
def world() -> World:
    """Three epochs, published in the last one. Nobody changes it."""
    made = World(governs=True)
    made.add_height(made.make_blocks(LAB, (2,)))
    made.change([make_validator(4, governs=True)], ["institute-1.example"])
    made.change(renew=["institute-0.example"])
    made.add_height(made.make_blocks(LAB, (2,)))
    made.publish()
    return made


def write_mirror(folder: Path, hand_overs: dict[int, EpochTransitionProof]) -> Path:
    folder.mkdir()
    write_tiles_folder(world(), folder)
    (folder / "handover").mkdir()
    for epoch, given in hand_overs.items():
        (folder / "handover" / str(epoch)).write_bytes(given.encode())
    return folder


@pytest.fixture
def mirror(tmp_path: Path) -> Path:
    return write_mirror(tmp_path / "mirror", world().hand_overs)


def write_policy(folder: Path, epoch: int) -> Path:
    path = folder / "my policy"
    path.write_bytes(world().policies[epoch].format())
    return path


def read_current(path: Path) -> Policy:
    return replace(Policy.parse(path.read_bytes()), earlier=())


def run(policy: Path, log: Path, *options: object) -> Result:
    return invoke("log", "policy", "update", "--policy", policy, "--log", log, *options)


def test_policy_follows_every_change_and_the_old_one_is_kept(mirror: Path, tmp_path: Path) -> None:
    policy = write_policy(tmp_path, 1)
    result = run(policy, mirror)
    assert result.exit_code == 0, result.output
    assert read_current(policy) == world().policies[3]
    assert "verify by the keys of epoch 2" in result.output
    assert (tmp_path / "my policy.epoch-1").read_bytes() == world().policies[1].format()
    assert "joined institute-4.example; left institute-1.example" in result.output
    assert "with new keys institute-0.example" in result.output
    again = run(policy, mirror)
    assert (again.exit_code, "is already the newest policy" in again.output) == (0, True)
    assert "without an epoch transition proof" not in result.output + again.output


def test_newest_policy_goes_to_another_file(mirror: Path, tmp_path: Path) -> None:
    policy, output = write_policy(tmp_path, 2), tmp_path / "new"
    value = json.loads(run(policy, mirror, "-o", output, "--json").stdout)
    assert (value["epoch"], value["policy"], value["kept"]) == (3, str(output), None)
    assert [step["renewed"] for step in value["steps"]] == [["institute-0.example"]]
    assert policy.read_bytes() == world().policies[2].format()
    assert read_current(output) == world().policies[3]
    assert [epoch["epoch"] for epoch in value["earlier_epochs"]] == [2]


def test_addresses_of_those_who_stay_stay(mirror: Path, tmp_path: Path) -> None:
    policy = tmp_path / "policy"
    names = "institute-1.example", "institute-2.example"
    policy.write_bytes(write_addresses(world().policies[1], {name: f"https://{name}" for name in names}).format())
    assert run(policy, mirror).exit_code == 0
    assert [url for _, url in Policy.parse(policy.read_bytes()).logs] == ["", f"https://{names[1]}", "", ""]


def test_repair_that_the_old_validators_did_not_sign_is_not_followed(tmp_path: Path) -> None:
    repaired = world().hand_overs | {2: replace(world().hand_overs[2], closing=b"")}
    policy = write_policy(tmp_path, 1)
    result = run(policy, write_mirror(tmp_path / "mirror", repaired))
    assert result.exit_code != 0
    assert "LIGHT-14" in str(result.exception or result.output)
    assert policy.read_bytes() == world().policies[1].format()


@pytest.mark.parametrize("present", [{}, {1}])
def test_log_without_a_hand_over_leads_nowhere(present: set[int], tmp_path: Path) -> None:
    some = {epoch: world().hand_overs[epoch] for epoch in present}
    policy = write_policy(tmp_path, 1)
    result = run(policy, write_mirror(tmp_path / "mirror", some))
    assert "TRUST-03" in str(result.exception or result.output)
    assert policy.read_bytes() == world().policies[1].format()


def test_newest_policy_is_the_newest_also_where_nothing_led_to_it(tmp_path: Path) -> None:
    policy = write_policy(tmp_path, 3)
    result = run(policy, write_mirror(tmp_path / "mirror", {1: world().hand_overs[1]}))
    assert (result.exit_code, "is already the newest policy" in result.output) == (0, True), result.exception
    assert "is in epoch 3 without an epoch transition proof" in result.output  # an older quorum may sign it too


def test_mirror_takes_over_what_leads_over_changes(tmp_path: Path) -> None:
    """And an audit of it finds who approved them."""
    served, copy = write_mirror(tmp_path / "served", world().hand_overs), tmp_path / "copy"
    (served / "change").mkdir()
    for epoch, data in world().approved.items():
        (served / "change" / str(epoch)).write_bytes(data)
    policy = write_policy(tmp_path, 3)
    for _ in range(2):
        result = invoke("log", "mirror", "sync", "--log", str(served), str(copy), "--policy", str(policy))
        assert result.exit_code == 0, result.exception or result.output
    for name in ("handover/1", "handover/2", "change/1", "change/2"):
        assert (copy / name).read_bytes() == (served / name).read_bytes()
    result = invoke("audit", "--log", str(copy), "--policy", str(policy), "--verbose")
    assert (result.exit_code, result.output.count("approved by institute-0.example")) == (0, 2)


def test_mirror_refuses_what_is_not_of_its_log(tmp_path: Path) -> None:
    swapped = {1: world().hand_overs[2]}
    served = write_mirror(tmp_path / "served", swapped)
    result = invoke("log", "mirror", "sync", "--log", str(served), str(tmp_path / "copy"))
    assert "MIRROR-01 handover/1" in str(result.exception or result.output)
    assert not (tmp_path / "copy" / "handover").exists()


def test_witnesses_that_a_policy_names_stay(mirror: Path, tmp_path: Path) -> None:
    key = VerifierKey.build("one.example/w", TYPE_COSIGNATURE_V1, Ed25519Key(seed("witness")).public)
    policy, config = write_policy(tmp_path, 1), tmp_path / "witnesses.toml"
    witness = f'url = "https://one.example"\nkeys = ["{key.format()}"]\n'
    config.write_text(f"[witnessing]\nquorum = 1\n[witnessing.witnesses.one]\n{witness}")
    arguments = ["log", "witness", "policy", "--policy", str(policy), "--config", str(config)]
    policy.write_text(invoke(*arguments).stdout)
    demanded = Policy.parse(policy.read_bytes())
    assert run(policy, mirror).exit_code == 0
    after = read_current(policy)
    assert select_validators(after) == world().policies[3]
    assert (after.groups[-1], after.quorum, after.witnesses[-1]) == (
        demanded.groups[-1],
        demanded.quorum,
        demanded.witnesses[-1],
    )
