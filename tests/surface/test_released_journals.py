"""The journals of every release give the attestations that 0.7.0, from this repository's history, makes of them."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest
from tar_archives import extract_archive

from support.command_line import run_cli
from support.released_sources import unpack_sources
from surface.stored import FOLDER, RELEASES, SINCE_0_7, STORED_ROOT, replace_root

BEFORE_OTHER_MODELS = SINCE_0_7[0]


def unpack_journals(release: str, folder: Path) -> list[Path]:
    """Unpack each of a release's archives that has a journal, and return the journals."""
    for path in (FOLDER / release).glob("*.tar.xz"):
        with tarfile.open(path) as archive:
            if any(name.endswith(".journal") for name in archive.getnames()):
                (folder / path.name).mkdir()
                extract_archive(archive, folder / path.name)
                replace_root(folder / path.name, STORED_ROOT, str(folder / path.name))
    return sorted(folder.rglob("*.journal"))


@pytest.fixture(scope="module")
def released_code(tmp_path_factory: pytest.TempPathFactory) -> str:
    source = unpack_sources(BEFORE_OTHER_MODELS, tmp_path_factory.mktemp("released"))
    return f"{source / 'protocol'}{os.pathsep}{source / 'node'}"


@pytest.mark.extended
@pytest.mark.parametrize("release", RELEASES[: RELEASES.index(BEFORE_OTHER_MODELS) + 1])
def test_a_released_journal_gives_the_same_attestations(release: str, released_code: str, tmp_path: Path) -> None:
    journals = unpack_journals(release, tmp_path)
    assert journals
    environment = {**os.environ, "PYTHONPATH": released_code}
    for journal in journals:
        words, folder = ["attest", "run", str(journal), "--json"], journal.parent.parent
        command = [sys.executable, "-m", "glasslog_cli", *words]
        released = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=True)
        assert "leaves out" not in released.stderr, "today's code has run in place of the release's"
        expected = json.loads(released.stdout)["statements"]
        assert expected
        assert run_cli(*words, cwd=folder).json["statements"] == expected, journal
