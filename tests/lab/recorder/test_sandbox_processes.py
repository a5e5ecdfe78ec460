"""What a replayed command can reach in bubblewrap, and without it (specs/protocol/custody.md, C17)."""

from __future__ import annotations

import json
import os
import select
import socket
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from glasslog_host.errors import OperatingError
from glasslog_lab.recorder.checkpoint_files import hash_file
from glasslog_lab.recorder.kit import Kit
from glasslog_lab.recorder.replay.kit_staging import Staged, stage_kit
from glasslog_lab.recorder.replay.sandbox import BUBBLEWRAP, check_sandbox, wrap
from support.bubblewrap import require_bubblewrap
from support.waiting import FOREVER, PATIENCE

SCRIPT = """
import json, os, socket, sys
port, folder, parent = json.loads(sys.argv[1])

def can(act):
    try:
        return act() is not False
    except OSError:
        return False

print(json.dumps([name for name, act in {
    "read input": lambda: open("data/rows").read() == "rows",
    "write scratch": lambda: open("result", "w").write("done"),
    "reach server": lambda: socket.create_connection(("127.0.0.1", port), timeout=5),
    "read secret": lambda: open(folder + "/given/secret").read(),
    "write input": lambda: open("data/rows", "a").write("more"),
    "see parent": lambda: os.getppid() == parent,
    "see variable": lambda: any("TEST_SECRET" in open(f"/proc/{pid}/environ").read() for pid in ("self", os.getppid())
                                if pid != parent),
}.items() if can(act)]))
"""


def stage(folder: Path, script: str, *arguments: str) -> Staged:
    (folder / "given").mkdir()
    (folder / "given/rows").write_text("rows")
    (folder / "given/secret").write_text("the examiner's")
    files, inputs = {"/lab/train.py": script.encode()}, {"/lab/data/rows": hash_file(folder / "given/rows")}
    kit = Kit("", ("python", "train.py", *arguments), "/lab", "/venv/bin/python", (), files, inputs, {}, {}, (1, 1))
    return stage_kit(kit, [folder / "given"], folder / "scratch")


@pytest.mark.parametrize(
    ("sandbox", "more"),
    [
        (BUBBLEWRAP, []),
        (None, ["reach server", "read secret", "write input", "see parent"]),
    ],
)
def test_what_the_command_can_reach(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, sandbox: str | None, more: list[str]
) -> None:
    if sandbox:
        require_bubblewrap()
    monkeypatch.setenv("TEST_SECRET", "1")
    check_sandbox(sandbox)
    with socket.create_server(("127.0.0.1", 0)) as server:
        staged = stage(tmp_path, SCRIPT, json.dumps([server.getsockname()[1], str(tmp_path), os.getpid()]))
        done = subprocess.run(wrap(sandbox, staged), capture_output=True, check=True, timeout=PATIENCE)
    assert json.loads(done.stdout) == ["read input", "write scratch", *more]
    assert (staged.cwd / "result").read_text() == "done"


def test_absolute_paths_work_in_bubblewrap_and_the_command_dies_with_its_parent(tmp_path: Path) -> None:
    require_bubblewrap()
    staged = stage(tmp_path, f"import time; print(open('/lab/data/rows').read(), flush=True); time.sleep({FOREVER})")
    parent = [sys.executable, "-c", "import subprocess, sys; subprocess.run(sys.argv[1:])", *wrap(BUBBLEWRAP, staged)]
    with subprocess.Popen(parent, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == b"rows\n"
        process.kill()
        assert select.select([process.stdout], [], [], PATIENCE)[0]
        assert process.stdout.read() == b""


def test_the_examiners_wrapper_is_told_what_to_mount(tmp_path: Path) -> None:
    staged = stage(tmp_path, "import os; print('GLASSLOG_SANDBOX_READ' in os.environ)")
    wrapper = """sh -c 'echo "$GLASSLOG_SANDBOX_READ"; echo "$GLASSLOG_SANDBOX_WRITE"; exec "$@"' wrapper"""
    check_sandbox(wrapper)
    done = subprocess.run(wrap(wrapper, staged), capture_output=True, check=True, text=True, timeout=PATIENCE)
    read, write, leaked = done.stdout.splitlines()
    assert str(tmp_path / "given/rows") in read.split(":")
    assert (write, leaked) == (str(staged.scratch), "False")


def test_a_sandbox_that_would_show_the_journal_is_refused(tmp_path: Path) -> None:
    with pytest.raises(OperatingError, match=r"REPLAY-06 .* would show it .*run\.journal"):
        wrap("env", replace(stage(tmp_path, ""), readable=(tmp_path,)), [tmp_path / "run.journal"])


def test_a_missing_or_broken_sandbox_is_an_error(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for wrapper, fact in (("true", "cannot run Python"), ("", "is empty"), ("'", "open quote")):
        with pytest.raises(OperatingError, match=f"REPLAY-06 .*{fact}"):
            check_sandbox(wrapper)
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(OperatingError, match=r"REPLAY-06 bwrap is not installed\. Next: install bubblewrap"):
        check_sandbox(BUBBLEWRAP)
    (tmp_path / "bwrap").write_text("#!/bin/sh\necho 'bwrap: No permissions to create new namespace' >&2; exit 1")
    (tmp_path / "bwrap").chmod(0o700)
    with pytest.raises(OperatingError, match=r"new namespace\. Next: allow unprivileged user namespaces"):
        check_sandbox(BUBBLEWRAP)
