"""What a killed process leaves blocks nobody and is removed, and nothing else is (S19)."""

import os
import subprocess
import sys

import pytest

from glasslog_host.files.file_io import write_atomically
from glasslog_host.files.temporary_files import temporary_file, temporary_folder

KILLED = """
import os, sys
from pathlib import Path
from glasslog_host.files.file_io import write_atomically
from glasslog_host.files.temporary_files import temporary_folder
with temporary_folder(sys.argv[1]) as folder:
    (folder / "copy").write_text("secret")
    write_atomically(Path(sys.argv[1], "file"), map(os._exit, [0]))
"""


@pytest.fixture
def leftovers(tmp_path):
    subprocess.run([sys.executable, "-c", KILLED, tmp_path], check=True)
    found = sorted(tmp_path.iterdir())
    assert len(found) == 3  # a file, and a folder with its lock
    return found


@pytest.mark.usefixtures("leftovers")
def test_the_next_write_removes_leftovers_and_nothing_else(tmp_path):
    others = [".glasslog-partial-notes", ".file.0123456789abcdef", "download.partial"]
    for name in others:
        (tmp_path / name).touch()
    write_atomically(tmp_path / "another", b"")
    assert {path.name for path in tmp_path.iterdir()} == {"another", *others}


def test_what_is_in_use_is_kept(tmp_path):
    with temporary_folder(tmp_path) as folder, temporary_file(tmp_path) as (file, descriptor):
        os.close(descriptor)
        write_atomically(tmp_path / "another", b"")
        assert folder.is_dir()
        assert file.is_file()
    assert [path.name for path in tmp_path.iterdir()] == ["another"]


def test_another_machines_files_are_kept_for_a_day(tmp_path):
    foreign = tmp_path / f".glasslog-partial-{'0' * 8}-{'0' * 16}"
    foreign.touch()
    write_atomically(tmp_path / "file", b"")
    assert foreign.exists()
    os.utime(foreign, (0, 0))
    write_atomically(tmp_path / "file", b"")
    assert not foreign.exists()


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
def test_another_users_files_are_kept(tmp_path, leftovers):
    for path in leftovers:
        os.chown(path, 12_345, 12_345)
    write_atomically(tmp_path / "another", b"")
    assert all(path.exists() for path in leftovers)
