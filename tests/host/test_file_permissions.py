"""A secret in a Kubernetes Secret volume is read, or refused with advice that works there."""

from __future__ import annotations

import os
import shutil
import stat
import subprocess
import sys

import pytest

from glasslog_host.errors import OperatingError
from glasslog_host.files import file_permissions
from glasslog_host.files.file_permissions import is_private
from glasslog_host.keys.key_files import Purpose, check_private_folder, key_path, read_token
from support.waiting import PATIENCE

TOKEN = "a" * 32


def describe(mode: int, owner: int) -> os.stat_result:
    return os.stat_result((mode, 0, 0, 1, owner, 0, 0, 0, 0, 0))


def write_token(folder, mode):
    path = folder / "my token"
    path.write_text(TOKEN)
    path.chmod(mode)
    return path


@pytest.mark.parametrize(
    ("mode", "owner", "expected"),
    [(0o400, 1000, True), (0o440, 0, True), (0o440, 1000, False), (0o640, 0, False), (0o444, 0, False)],
)
def test_group_may_read_only_a_file_that_root_provides(mode, owner, expected):
    assert is_private(describe(stat.S_IFREG | mode, owner)) is expected


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can create a file of root")
def test_token_in_a_secret_volume_is_read(tmp_path):
    (tmp_path / "..data").mkdir()
    (tmp_path / "token").symlink_to(write_token(tmp_path / "..data", 0o440))
    assert read_token(tmp_path / "token") == TOKEN


def test_leaked_token_is_not_reported_as_a_compromised_key(tmp_path):
    with pytest.raises(OperatingError) as refused:
        read_token(path := write_token(tmp_path, 0o644))
    assert refused.value.next_step == f"chmod 600 '{path}'"


def test_advice_for_a_read_only_volume_works_there(tmp_path):
    bubblewrap = shutil.which("bwrap") or pytest.skip("needs bwrap to mount a read-only volume")
    (volume := tmp_path / "volume").mkdir()
    sandbox = [bubblewrap, "--dev-bind", "/", "/", "--ro-bind", volume, volume]
    if subprocess.run([*sandbox, "true"], capture_output=True, check=False).returncode:
        pytest.skip("bwrap may not create a namespace here")
    program = "import pathlib, sys, glasslog_host.keys.key_files as keys; keys.read_token(pathlib.Path(sys.argv[1]))"
    command = [*sandbox, sys.executable, "-c", program, write_token(volume, 0o644)]
    advice = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=False).stderr
    copy, _, alternative = advice.partition("use a private copy: ")[2].partition(". In Kubernetes")
    assert "defaultMode: 0440" in alternative
    subprocess.run([*sandbox, "sh", "-c", copy], cwd=tmp_path, check=True)
    assert read_token(tmp_path / "COPY") == TOKEN


def test_advice_for_a_read_only_folder_of_keys_gives_a_private_one(tmp_path, monkeypatch):
    monkeypatch.setattr(file_permissions, "_is_on_read_only_volume", lambda _path: True)
    (volume := tmp_path / "my keys").mkdir(mode=0o755)
    key_path(volume, Purpose.VOTE).write_text(TOKEN)
    with pytest.raises(OperatingError, match="KEY-03") as refused:
        check_private_folder(volume)
    subprocess.run(["sh", "-c", refused.value.next_step.partition(": ")[2]], cwd=tmp_path, check=True)
    check_private_folder(tmp_path / "COPY")
    assert read_token(key_path(tmp_path / "COPY", Purpose.VOTE)) == TOKEN
