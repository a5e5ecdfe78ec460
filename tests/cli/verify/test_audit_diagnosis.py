"""``glasslog audit`` is short by default, and tells a fork from a damaged copy and from a fault that was signed."""

import shlex
from base64 import b64encode
from dataclasses import replace
from pathlib import Path

import pytest

from glasslog.trust.policy import write_addresses
from support.audit_ledger import flip, make_world, write_tiles_folder
from support.command_line import run_cli
from support.forked_ledger import make_branches
from support.web_server import serve_folder

DAMAGED = "BROKEN  copy: this copy is damaged or was altered"


@pytest.fixture(autouse=True)
def world(tmp_path, monkeypatch):
    """A log with two equal mirrors, ``copy`` and ``other``, and its ``policy`` in the working folder."""
    monkeypatch.chdir(tmp_path)
    world = make_world()
    for name in ("copy", "other"):
        write_mirror(world, name)
    Path("policy").write_bytes(world.policy.format())
    return world


def write_mirror(world, name):
    Path(name).mkdir()
    write_tiles_folder(world, Path(name))


def audit(*words):
    result = run_cli("audit", "--log", *words, "--policy", "policy", "--processes", 1)
    return result.returncode, result.stdout.splitlines()


def damage(folder, pattern="tile/entries/000.p/*", at=-100):
    (path,) = Path(folder).glob(pattern)
    data = path.read_bytes()
    path.write_bytes(flip(data, at % len(data)))


def download_as_told(lines, url=None):
    """Run the command in the next step, and return the exit status of an audit of what it downloaded."""
    (step,) = (line for line in lines if line.startswith("Next: download the log again"))
    words = [url if word == "URL" else word for word in shlex.split(step.partition(": glasslog ")[2])]
    result = run_cli(*words)
    assert result.returncode == 0, result.stderr
    return audit(words[3])[0]


@pytest.mark.parametrize("against", [(), ("--against", "other")])
def test_a_sound_audit_has_five_lines(against):
    status, lines = audit("copy", *against)
    assert (status, len(lines)) == (0, 5), lines
    assert lines[0].startswith("INTACT  copy: ")
    assert ("have the same checkpoint" if against else "whether the log has forked") in lines[1]
    assert lines[-1] == "No audit shows that an attestation is true. Details: --verbose"


@pytest.mark.parametrize("pattern", ["tile/entries/000.p/*", "tile/0/000.p/*"])
def test_a_damaged_copy_is_downloaded_again_from_the_compared_one(pattern):
    damage("copy", pattern)
    Path("fresh-copy").write_text("an unrelated file")
    status, lines = audit("copy", "--against", "other")
    assert (status, lines[0]) == (1, DAMAGED)
    assert "fork" not in " ".join(lines).lower()
    assert download_as_told(lines) == 0


def test_a_checkpoint_with_another_root_is_damage(world):
    origin, size, _, *rest = world.note.split(b"\n")
    Path("copy/checkpoint").write_bytes(b"\n".join([origin, size, b64encode(bytes(32)), *rest]))
    status, lines = audit("copy", "--against", "other")
    assert (status, lines[0]) == (1, DAMAGED)
    assert "fork" not in " ".join(lines).lower()
    assert download_as_told(lines, url="other") == 0


def test_a_damaged_copy_is_downloaded_again_from_a_validator_of_the_policy(world):
    damage("copy")
    with serve_folder(Path("other")) as address:
        name = world.policy.bft().members[1].name
        Path("policy").write_bytes(write_addresses(world.policy, {name: address}).format())
        status, lines = audit("copy")
        assert (status, lines[0]) == (1, DAMAGED)
        assert download_as_told(lines) == 0


def test_without_a_known_source_the_step_asks_for_an_address():
    damage("copy")
    status, lines = audit("copy")
    assert (status, lines[0]) == (1, DAMAGED)
    assert "with a member's address as URL" in lines[2]
    assert download_as_told(lines, url="other") == 0


def test_a_truncated_copy_is_downloaded_again_and_accuses_nobody():
    (bundle,) = Path("copy").glob("tile/entries/000.p/*")
    bundle.write_bytes(bundle.read_bytes()[:-200])
    status, lines = audit("copy", "--against", "other")
    assert (status, lines[0].split(":")[0]) == (2, "UNDETERMINED")
    assert download_as_told(lines) == 0


@pytest.mark.parametrize(("pattern", "at", "expected"), [("tile/0/000.p/*", -30, 0), ("checkpoint", 40, 3)])
def test_a_damaged_second_copy_is_no_fork(pattern, at, expected):
    damage("other", pattern, at)
    status, lines = audit("copy", "--against", "other")
    assert status == expected
    assert "fork" not in " ".join(lines).lower()


@pytest.mark.parametrize("is_damaged", [False, True])
def test_a_fork_is_kept_and_reported_to_every_member(is_damaged):
    for name, branch in zip(("paris", "lyon"), make_branches((0, 1, 2), (1, 2, 3)), strict=True):
        write_mirror(branch, name)
        Path("policy").write_bytes(branch.policy.format())
    if is_damaged:
        damage("paris")
    status, lines = audit("paris", "--against", "lyon")
    assert (status, lines[0]) == (1, "BROKEN  paris: the log has forked")
    assert ("other faults too" in lines[1]) == is_damaged
    assert lines[2].startswith("Next: keep both copies unchanged, and contact every member of the log. Add --evidence")
    assert sum(line.startswith("  culprit") for line in lines) == 2
    assert "download" not in " ".join(lines)
    assert audit("paris", "--against", "lyon", "--evidence-out", "proof")[1][2].endswith("Send them the folder proof")
    assert any(Path("proof").iterdir())


def test_another_history_without_a_quorum_is_no_fork():
    for name, branch in zip(("paris", "lyon"), make_branches((0, 1, 2), (1, 2, 3)), strict=True):
        branch.publish(signers=(0, 1, 2) if name == "paris" else (3,))
        write_mirror(branch, name)
        Path("policy").write_bytes(branch.policy.format())
    status, lines = audit("paris", "--against", "lyon")
    assert (status, lines[0].split(":")[0]) == (3, "UNDETERMINED")
    assert "fork" not in " ".join(lines).lower()


@pytest.mark.parametrize("is_signed", [True, False])
def test_validators_are_blamed_only_for_leaves_that_they_signed(world, is_signed):
    world.forge_height([], change=lambda ending: replace(ending, height=ending.height + 1))
    world.publish(signers=(0, 1, 2) if is_signed else (0,))
    write_mirror(world, "forged")
    status, lines = audit("forged")
    assert status == 1
    assert (lines[0] == "BROKEN  forged: the log breaks its own rules") == is_signed
    assert lines[2].startswith("Next: keep this copy unchanged" if is_signed else "Next: download")
    assert (
        "its own rules" not in run_cli("audit", "--log", "forged", "--processes", 1).stdout
    )  # anybody may have signed it


def test_verbose_has_the_same_verdict_and_next_step():
    damage("copy")
    short, verbose = audit("copy")[1], audit("copy", "--verbose")[1]
    assert (verbose[0], verbose[2]) == (short[0], short[2])
    assert any(line.startswith("  root") for line in verbose)
