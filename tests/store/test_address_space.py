"""A store opens under a limit on the address space (``ulimit -v``), and an error names that limit."""

from __future__ import annotations

import subprocess
import sys

import pytest

from glasslog_store.lmdb_environment import DATA_FILE
from glasslog_trials.bench.synthetic_log import make_replica
from support.command_line import COMMAND
from support.waiting import PATIENCE

WRITERS = """
import pathlib
from glasslog_store.lmdb_environment import open_environment
from glasslog_store.search_index import SearchIndex
open_environment(pathlib.Path("new"), create=True)
SearchIndex(pathlib.Path("index")).close()
SearchIndex(pathlib.Path("index"), readonly=True)
"""
AUDIT = [*COMMAND, "audit", "--log", "replica", "--policy", "policy"]


@pytest.fixture
def folder(tmp_path):
    make_replica(tmp_path, 3)
    return tmp_path


def run_limited(folder, command):
    """Run a command with 4 GiB of address space."""
    limited = ["sh", "-c", f'ulimit -v {4 << 20} && exec "$@"', "sh", *command]
    return subprocess.run(limited, cwd=folder, capture_output=True, text=True, timeout=PATIENCE, check=False)


@pytest.mark.extended
@pytest.mark.parametrize("command", [AUDIT, [sys.executable, "-c", WRITERS]], ids=["reader", "writers"])
def test_store_opens(folder, command):
    done = run_limited(folder, command)
    assert done.returncode == 0, done.stderr


def test_store_larger_than_the_limit_blames_the_limit_and_not_the_disk(folder):
    with (folder / "replica" / DATA_FILE).open("r+b") as file:
        file.truncate(8 << 30)  # sparse
    done = run_limited(folder, [*AUDIT, "--processes", "1"])
    assert done.returncode == 2
    assert "address space, limited to 4,096 MiB. Next: lift the limit with `ulimit -v unlimited`" in done.stderr
