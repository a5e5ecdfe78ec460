"""Only a signature needs the extra ``signing``."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from lab.formats.world import make_folder
from support.command_line import run_cli
from support.waiting import PATIENCE

WITHOUT_EXTRA = """
import sys
sys.modules.update(securesystemslib=None, sigstore=None)
from glasslog_cli.__main__ import main
main()
"""


def run_without_extra(line: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-c", WITHOUT_EXTRA, *line.split()]
    return subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=False)


@pytest.mark.journey
def test_missing_extra_is_named_only_when_a_signature_is_made_or_verified(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    make_folder(Path("model"))
    assert run_cli("attest", "export", "oms", "model", "--new-key", "key", "-o", "model.sig").returncode == 0

    assert run_without_extra("attest import model.sig --folder model").returncode == 0
    for line in ("attest import model.sig --key key.pub", "attest export oms model --new-key other"):
        message = run_without_extra(line).stderr
        assert message.startswith("EXTRA-01")
        assert "sigstore" in message
    assert not Path("other").exists()
