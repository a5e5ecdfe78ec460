"""Commands of root, and killed commands, leave a node's files usable (S18, S19)."""

import os
import shutil
import subprocess
import sys

import pytest

from support.published_models import save_model
from support.single_operator import OPERATOR, OwnLog, init_log

OWNER = (12_345, 12_346)
KILL_AT_RENAME = """
import os, sys
from glasslog_cli.__main__ import main
os.getpid = lambda: 7  # as in a container
last = sys.argv.pop(1)
sys.addaudithook(lambda event, paths: event == "os.rename" and str(paths[1]).endswith(last) and os._exit(137))
main()
"""


def run_until_rename(log, name, *words):
    """Run a command that is killed just before it gives something this name, and return its exit status."""
    inherited = {key: value for key, value in os.environ.items() if key != "GLASSLOG_CONTEXT"}
    command = [sys.executable, "-c", KILL_AT_RENAME, name, *words]
    return subprocess.run(command, cwd=log.top, env=inherited | log.variables, check=False).returncode


def list_foreign(*folders):
    paths = [path for folder in folders for path in (folder, *folder.rglob("*"))]
    return [path for path in paths if (path.lstat().st_uid, path.lstat().st_gid) != OWNER]


@pytest.mark.journey
def test_killed_commands_block_nothing_and_leave_nothing(tmp_path):
    log = OwnLog(tmp_path)
    assert run_until_rename(log, OPERATOR, "init", OPERATOR, "--folder", log.folder) == 137
    log.folder.mkdir()
    assert run_until_rename(log, "config.toml", "init", OPERATOR, "--folder", log.folder) == 137
    init_log(tmp_path)
    assert [path.name for path in log.governance.iterdir() if not path.match("approved-*")] == ["governance.key"]
    assert not list(log.folder.glob(".*"))
    assert "FILE-10" in log.run("init", "b.example", "--folder", "b", "--governance", log.governance, status=2)
    assert not list(tmp_path.glob(".*"))

    (tmp_path / "backups/.notes.partial-7").mkdir(parents=True)  # the user's own
    (tmp_path / "backups/.notes.partial-7/todo").touch()
    assert run_until_rename(log, "monday", "node", "backup", "backups/monday") == 137
    assert run_until_rename(log, "never", "node", "backup", "backups/tuesday") == 0
    assert {path.name for path in (tmp_path / "backups").iterdir()} == {"tuesday", ".notes.partial-7"}


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
def test_what_root_creates_belongs_to_the_owner_of_the_keys(tmp_path):
    log = init_log(tmp_path)
    for path in (*log.folder.glob("data.*"), log.folder / "data/lock.mdb", log.folder / "node.log"):
        if path.suffix != ".mark":
            shutil.rmtree(path) if path.is_dir() else path.unlink()
    for path in (log.folder, *log.folder.rglob("*")):
        os.chown(path, *OWNER)

    save_model(tmp_path / "model", "model")
    log.run("publish", "model", "--name", "model@1", "--license", "MIT")  # starts the node
    log.run("node", "token", "add", "ci", "--scope", "submit", "-o", "ci.token", "--node", log.config)
    log.run("node", "backup", "backup", "--full")
    assert list_foreign(log.folder, tmp_path / "backup") == []
    assert (tmp_path / "ci.token").stat().st_uid == 0

    shutil.rmtree(log.folder / "data")
    os.chown(log.folder, 0, 0)  # the keys decide, and not the folder
    log.run("node", "restore", "backup", "--yes", "--node", log.config)
    assert list_foreign(*log.folder.iterdir()) == []
