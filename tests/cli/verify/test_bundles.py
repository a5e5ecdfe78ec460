"""``glasslog verify`` and ``audit`` as a person runs them: statuses, one JSON object, one line for an error."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from glasslog.bundle.builder import make_bundle, make_dated_bundle
from glasslog.ledger.timestamps import format_timestamp
from glasslog_cli.__main__ import run
from glasslog_cli.audit import command as audit_command
from support.audit_ledger import World, flip, make_dated_world, make_world, write_tiles_folder

ENTRY = 8


@pytest.fixture(scope="module")
def world() -> World:
    return make_world(heights=2)


@pytest.fixture
def files(tmp_path: Path, world: World) -> tuple[Path, Path]:
    bundle, policy = tmp_path / "bundle", tmp_path / "policy"
    bundle.write_bytes(make_bundle(world.reader(), ENTRY))
    policy.write_bytes(world.policy.format())
    return bundle, policy


def test_verified_bundle_is_told_in_words(files: tuple[Path, Path], capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["verify", str(files[0]), "--policy", str(files[1])]) == 0
    out, err = capsys.readouterr()
    assert out.startswith("VERIFIED\n")
    assert "institute-3.example (BR)" in out
    assert "This does not show that the attestation is true." in out.splitlines()[-2]
    assert out.splitlines()[-1].startswith("Trust policy: ")
    assert not err


def test_statement_is_printed_as_indented_json(files: tuple[Path, Path], capsys: pytest.CaptureFixture[str]) -> None:
    arguments = ["verify", str(files[0]), "--policy", str(files[1])]
    assert run(arguments) == 0
    text = capsys.readouterr().out.partition("  statement     ")[2]
    statement, end = json.JSONDecoder().raw_decode(text)
    assert max(map(len, text[:end].splitlines())) <= 100
    assert run([*arguments, "--json"]) == 0
    assert statement == json.loads(capsys.readouterr().out)["statement"]


def test_verified_bundle_as_json(files: tuple[Path, Path], capsys: pytest.CaptureFixture[str], world: World) -> None:
    assert run(["verify", str(files[0]), "--policy", str(files[1]), "--json"]) == 0
    value = json.loads(capsys.readouterr().out)
    assert value["verified"] is True
    assert value["statement"]["_type"] == "https://in-toto.io/Statement/v1"
    assert (value["author"], value["entry"], value["size"]) == ("lab-1.example", 1, world.state.size)
    second = world.state.time // 1_000 + 2  # of four clocks, that of the second earliest: f + 1
    assert value["no_later_than"] == format_timestamp(1000 * second)
    assert value["sentence"].startswith(f"At size {world.state.size}, finalized by")
    assert (value["date"], value["date_basis"]) == (None, None)


def test_a_date_is_told_with_what_it_rests_on(files: tuple[Path, Path], capsys: pytest.CaptureFixture[str]) -> None:
    bundle, policy = files
    world = make_dated_world()
    policy.write_bytes(world.policy.format())
    entries = [index for index, leaf in enumerate(world.leaves) if leaf[:1] == b"\x84"]
    for index, basis in ((entries[0], "claimed by the leader"), (entries[-1], "within 30 s")):
        bundle.write_bytes(make_dated_bundle(world.reader(), index))
        assert run(["verify", str(bundle), "--policy", str(policy)]) == 0
        lines = capsys.readouterr().out.splitlines()
        assert f"  date          2027-01-15T08:00:00Z, {basis}" in lines
        assert any("no later than" in line for line in lines) == (basis != "within 30 s")
        assert run(["verify", str(bundle), "--policy", str(policy), "--json"]) == 0
        value = json.loads(capsys.readouterr().out)
        assert (value["date"], value["date_basis"]) == ("2027-01-15T08:00:00Z", basis)
        assert value["no_later_than"] == "2027-01-15T08:00:02Z"


def test_bundle_that_fails_is_one_line_and_the_policy(
    files: tuple[Path, Path], capsys: pytest.CaptureFixture[str]
) -> None:
    bundle, policy = files
    bundle.write_bytes(flip(bundle.read_bytes(), 5_000))
    assert run(["verify", str(bundle), "--policy", str(policy)]) == 1
    out, err = capsys.readouterr()
    assert not out
    error, used = err.splitlines()
    assert ". Next: " in error
    assert used.startswith(f"Trust policy: {policy} ")
    assert run(["verify", str(bundle), "--policy", str(policy), "--json"]) == 1
    value = json.loads(capsys.readouterr().out)
    assert set(value) == {"verified", "status", "code", "fact", "next", "trust_policy"}


def test_policy_of_too_small_a_quorum_gives_no_verdict(
    files: tuple[Path, Path], capsys: pytest.CaptureFixture[str]
) -> None:
    bundle, policy = files
    policy.write_bytes(policy.read_bytes().replace(b"group bft 3", b"group bft 2"))
    assert run(["verify", str(bundle), "--policy", str(policy)]) == 2
    assert capsys.readouterr().err.startswith("POLICY-11 ")


@pytest.mark.parametrize("missing", [0, 1])
def test_file_that_cannot_be_read_is_status_2(
    files: tuple[Path, Path], missing: int, capsys: pytest.CaptureFixture[str]
) -> None:
    files[missing].unlink()
    assert run(["verify", str(files[0]), "--policy", str(files[1])]) == 2
    assert capsys.readouterr().err.startswith("FILE-01 ")


def test_verifying_needs_the_base_package_only(files: tuple[Path, Path]) -> None:
    """Where none of the extras can be imported, nor LMDB, a bundle still verifies. (Typer itself needs pydantic.)"""
    script = (
        "import sys\n"
        "for name in ('trio', 'libp2p', 'lmdb', 'starlette', 'hypercorn', 'httpx2', 'structlog', 'psutil',"
        " 'prometheus_client', 'blake3'): sys.modules[name] = None\n"
        "from glasslog_cli.__main__ import run\n"
        "raise SystemExit(run(sys.argv[1:]))\n"
    )
    done = subprocess.run(
        [sys.executable, "-c", script, "verify", str(files[0]), "--policy", str(files[1])],
        capture_output=True,
        text=True,
        check=False,
    )
    assert (done.returncode, done.stderr) == (0, "")
    assert done.stdout.startswith("VERIFIED")


# --- audit --------------------------------------------------------------------------------------------


@pytest.fixture
def mirror(tmp_path: Path, world: World) -> Path:
    folder = tmp_path / "mirror"
    folder.mkdir()
    write_tiles_folder(world, folder)
    return folder


def test_audit_command_says_intact(
    mirror: Path, files: tuple[Path, Path], capsys: pytest.CaptureFixture[str], world: World
) -> None:
    assert run(["audit", "--log", str(mirror), "--policy", str(files[1]), "--verbose"]) == 0
    lines = capsys.readouterr().out.splitlines()
    assert lines[0].startswith("INTACT")
    assert world.state.root.hex() in "".join(lines)
    assert any(line.startswith("  not checked") for line in lines)
    assert run(["audit", "--log", str(mirror), "--policy", str(files[1]), "--json"]) == 0
    value = json.loads(capsys.readouterr().out)
    assert (value["verdict"], value["status"], value["size"]) == ("intact", 0, world.state.size)


def test_audit_command_without_policy_is_status_3(mirror: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["audit", "--log", str(mirror)]) == 3
    assert capsys.readouterr().out.startswith("UNCONFIRMED: the log is")


def test_audit_command_says_broken_and_where(
    mirror: Path, files: tuple[Path, Path], capsys: pytest.CaptureFixture[str]
) -> None:
    tile = next((mirror / "tile/entries/000.p").iterdir())
    tile.write_bytes(flip(tile.read_bytes(), tile.stat().st_size - 100))
    assert run(["audit", "--log", str(mirror), "--policy", str(files[1])]) == 1
    out = capsys.readouterr().out
    assert out.startswith("BROKEN")
    assert "AUDIT-12" in out


def test_audit_command_that_cannot_read_is_status_2(
    tmp_path: Path, files: tuple[Path, Path], mirror: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(["audit", "--log", str(tmp_path / "nothing"), "--json"]) == 2
    value = json.loads(capsys.readouterr().out)
    assert (value["verdict"], value["code"]) == ("unable", "FILE-01")
    files[1].write_bytes(b"quorum none\n")
    assert run(["audit", "--log", str(mirror), "--policy", str(files[1])]) == 2
    out, err = capsys.readouterr()
    assert not out
    assert err.startswith("POLICY-10 ")


@pytest.mark.parametrize("terminal", [True, False])
def test_progress_goes_to_standard_error(
    mirror: Path, terminal: bool, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(sys.stderr, "isatty", lambda: terminal)
    monkeypatch.setattr(audit_command, "_PLAIN_SECONDS", 0.0)
    assert run(["audit", "--log", str(mirror), "--json"]) == 3
    out, err = capsys.readouterr()
    assert out.count("\n") == 1
    assert "leaves" in err


def test_audit_does_not_call_altered_leaves_unpublished(mirror, files, capsys):
    tile = next((mirror / "tile/entries/000.p").iterdir())
    tile.write_bytes(flip(tile.read_bytes(), tile.stat().st_size - 100))
    assert run(["audit", "--log", str(mirror), "--policy", str(files[1]), "--verbose"]) == 1
    assert "not yet published" not in capsys.readouterr().out
