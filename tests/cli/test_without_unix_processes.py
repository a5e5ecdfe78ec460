"""What auditors use works where Windows' Python lacks what only Unix has; what needs a Unix says so in a line."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Sequence
from contextlib import chdir
from pathlib import Path

import pytest

from glasslog.bundle.builder import make_dated_bundle
from glasslog_cli.__main__ import run
from glasslog_cli.output import explain
from glasslog_store import Store, create_guard, default_guard_path
from support.audit_ledger import World, write_tiles_folder
from support.claims_ledger import Story, root
from support.paths import TESTS

LIGHT = """
from glasslog_reader.light import LightClient
log = LightClient.open("seen", policy="policy")
log.update("log")
print(log.verify("bundle").author)
"""


def run_there(folder: Path, commands: Sequence[Sequence[str]]) -> list[tuple[int, str, str]]:
    """Run the commands in one process, which begins as if it were on Windows."""
    lines = "".join(json.dumps(command) + "\n" for command in commands)
    done = subprocess.run(
        [sys.executable, "-m", "support.without_unix"],
        input=lines,
        capture_output=True,
        text=True,
        cwd=folder,
        env={**os.environ, "PYTHONPATH": str(TESTS)},
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return [tuple(json.loads(line)) for line in done.stdout.splitlines()]


@pytest.fixture(scope="module")
def place(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A log as a mirror and as a replica, its policy, a bundle, and a proof of a record."""
    folder = tmp_path_factory.mktemp("there")
    story = Story()
    world: World = story.grow()
    (folder / "log").mkdir()
    write_tiles_folder(world, folder / "log")
    create_guard(default_guard_path(folder / "replica"), world.membership.genesis_hash)
    with Store.open(folder / "replica", create=True, genesis=world.genesis) as store:
        for records in world.records:
            store.commit(records)
    (folder / "policy").write_bytes(story.world.policy.format())
    (folder / "bundle").write_bytes(make_dated_bundle(world.reader(), len(world.genesis)))
    (folder / "records.txt").write_text("one\ntwo\nthree\n")
    (folder / "two.txt").write_text("two")
    with chdir(folder):
        for words in (
            [
                "attest",
                "dataset",
                "records.txt",
                "--plain",
                "--source",
                "synthetic",
                "--format",
                "lines",
                "--index",
                "index",
                "-o",
                "set.json",
            ],
            ["dataset", "prove", "index", "--value", "two"],
        ):
            assert run(words) == 0
    return folder


def test_auditors_commands_work(place: Path) -> None:
    there = ["--log", "log", "--policy", "policy"]
    tuned = root("tuned").hex()
    size = (place / "log/checkpoint").read_text().splitlines()[1]
    commands: dict[str, list[str]] = {
        "verify": ["verify", "bundle", "--policy", "policy"],
        "audit": ["audit", "--log", "replica", "--policy", "policy", "--against", "log"],
        "find": ["log", "search", tuned, *there, "--proofs", "proofs"],
        "list": ["log", "list", "--log", "replica", "--policy", "policy"],
        "lineage": ["model", "lineage", tuned, *there, "--format", "svg"],
        "assess": ["model", "assess", tuned, *there, "--at", size],  # the log's fixed date may be any age today
        "compare": ["log", "compare", "replica", "log", "--policy", "policy"],
        "trust": ["log", "policy", "show", "--policy", "policy"],
        "mirror export": ["log", "mirror", "export", "copy", "--log", "replica", "--policy", "policy"],
        "mirror sync": ["log", "mirror", "sync", "--log", "log", "copy", "--policy", "policy"],
        "prove": ["log", "prove", str(len(Story().grow().genesis)), "--log", "replica", "-o", "again"],
        "light client": ["python", LIGHT],
        "report": [
            "log",
            "report",
            "--log",
            "log",
            "--policy",
            "policy",
            "--policy-source",
            "us",
            "--question",
            "?",
            "-o",
            "r.html",
        ],
        "verify a record": ["verify", "record.proof", "--value", "two", "--statement", "set.json"],
        "verify a record of a file": ["verify", "record.proof", "two.txt", "--statement", "set.json"],
        "every --help": ["python", "from surface.commands import describe_commands; assert describe_commands()"],
    }
    ends = dict(zip(commands, run_there(place, list(commands.values())), strict=True))
    assert {name: end for name, end in ends.items() if end[0]} == {}
    assert (place / "again").read_bytes() == (place / "bundle").read_bytes()


@pytest.mark.parametrize(
    ("missing", "what"),
    [("os.O_NOT_HERE", "os.O_NOT_HERE"), ("__import__('fcntl')", "fcntl"), ("sys.O_NOT_HERE", None)],
)
def test_what_needs_unix_says_so_in_a_line(monkeypatch: pytest.MonkeyPatch, missing: str, what: str | None) -> None:
    """Anything else that is not there is a bug of ours."""
    monkeypatch.setitem(sys.modules, "fcntl", None)
    with pytest.raises((AttributeError, ModuleNotFoundError)) as raised:
        eval(missing)
    fact = f"UNIX-01 this command needs Linux: there is no {what} here"
    step = "run it on Linux, in a Linux container, or in the Windows Subsystem for Linux"
    assert explain(raised.value) == (None if what is None else ([f"{fact}. Next: {step}"], 2))
