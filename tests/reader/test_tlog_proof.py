"""A C2SP tlog-proof as `prove` writes it, before a verifier of one page that knows C2SP's texts and no code of ours."""

from __future__ import annotations

import subprocess
import sys
from base64 import b64decode, b64encode
from pathlib import Path

import pytest

from support.audit_ledger import LAB, World, write_tiles_folder
from support.command_line import run_cli
from support.paths import TESTS
from support.waiting import PATIENCE

SCRIPT = TESTS / "support/verify_tlog_proof.py"
INDEX = 40


def run(*words: object) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, *map(str, words)], capture_output=True, text=True, timeout=PATIENCE, check=False
    )


@pytest.fixture(scope="module")
def place(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A mirror whose checkpoint three of four validators cosigned, its policy, a proof of a leaf, and that leaf."""
    folder = tmp_path_factory.mktemp("proof")
    world = World()
    for _ in range(3):
        world.add_height(world.make_blocks(LAB, (90, 3)))
    world.publish(signers=(0, 1, 3))
    (folder / "log").mkdir()
    write_tiles_folder(world, folder / "log")
    (folder / "policy").write_bytes(world.policy.format())
    done = run_cli(
        "log",
        "prove",
        INDEX,
        "--log",
        folder / "log",
        "--format",
        "tlog-proof",
        "-o",
        folder / "proof",
        "--leaf",
        folder / "leaf",
    )
    assert done.returncode == 0, done.stderr
    assert "but not that the author signed it" in done.stdout
    assert (folder / "leaf").read_bytes() == world.leaves[INDEX]
    (folder / "other-leaf").write_bytes(world.leaves[INDEX + 1])
    return folder


def judge(place: Path, tmp_path: Path, lines: list[str], *, leaf: str = "leaf", policy: str | None = None) -> bool:
    (tmp_path / "proof").write_text("\n".join(lines))
    (tmp_path / "policy").write_text(policy or (place / "policy").read_text())
    done = run("-I", SCRIPT, tmp_path / "policy", tmp_path / "proof", place / leaf)
    assert "Traceback" not in done.stderr
    assert done.stderr.startswith("REFUSED") if done.returncode else done.stdout.startswith("VERIFIED")
    return done.returncode == 0


def signature_lines(lines: list[str], kind: int) -> list[int]:
    """The places of the lines of type 0x04 or 0x06, told by their length."""
    sizes = {4: 76, 6: 2_432}
    return [at for at, line in enumerate(lines) if line[:1] == "—" and len(b64decode(line.split()[2])) == sizes[kind]]


def test_it_is_a_page_that_imports_nothing_of_ours() -> None:
    text = SCRIPT.read_text()
    assert len(text.splitlines()) <= 80
    imported = {line.split()[1].partition(".")[0] for line in text.splitlines() if line.startswith(("import", "from"))}
    assert imported <= {*sys.stdlib_module_names, "cryptography"}


@pytest.mark.extended
def test_every_line_of_the_proof_counts(place: Path, tmp_path: Path) -> None:
    """But for the extra data, which C2SP leaves unauthenticated, and signatures by keys that are not Ed25519."""
    lines = (place / "proof").read_text().split("\n")
    assert judge(place, tmp_path, lines)
    free = {1, *signature_lines(lines, 6)}
    assert lines[1].startswith("extra ")
    for at, line in enumerate(lines[:-1]):
        middle = len(line) * 2 // 3
        changed = line[:middle] + ("B" if line[middle : middle + 1] != "B" else "C") + line[middle + 1 :]
        assert judge(place, tmp_path, [*lines[:at], changed, *lines[at + 1 :]]) == (at in free), line


@pytest.mark.journey
def test_another_statement_too_few_cosigners_and_one_counted_twice_are_refused(place: Path, tmp_path: Path) -> None:
    lines = (place / "proof").read_text().split("\n")
    assert not judge(place, tmp_path, lines, leaf="other-leaf")
    assert not judge(place, tmp_path, [*lines[:5], *lines[6:]]), "a hash short"
    first, second, third = signature_lines(lines, 4)
    assert not judge(place, tmp_path, [*lines[:third], *lines[third + 1 :]]), "two of four"
    assert not judge(place, tmp_path, [*lines[:third], lines[second], *lines[third + 1 :]]), "one line twice"
    # The same validator's signature under the missing one's name and key id.
    name, key_id = lines[third].split()[1], b64decode(lines[third].split()[2])[:4]
    borrowed = b64encode(key_id + b64decode(lines[first].split()[2])[4:]).decode()
    assert not judge(place, tmp_path, [*lines[:third], f"— {name} {borrowed}", *lines[third + 1 :]])


def test_policy_that_lists_a_key_twice_or_asks_for_nobody_is_refused(place: Path, tmp_path: Path) -> None:
    lines, policy = (place / "proof").read_text().split("\n"), (place / "policy").read_text()
    witness = next(line for line in policy.splitlines() if line.startswith("witness"))
    twice = policy.replace("witness", witness.replace("/ed ", "/again ") + "\nwitness", 1)
    assert not judge(place, tmp_path, lines, policy=twice)
    assert not judge(place, tmp_path, lines, policy=policy.replace("quorum bft\n", ""))
    assert not judge(place, tmp_path, lines, policy=policy.replace("group bft 3", "group bft 4"))
    assert judge(place, tmp_path, lines, policy=policy.replace("quorum bft\n", "quorum none\n"))
