"""A mirror is made to be served, so it is never written into a folder that has a key."""

import pytest

from glasslog_lab.sealing.vault import Vault
from support.audit_ledger import make_world, write_tiles_folder
from support.command_line import run_cli


@pytest.mark.parametrize("secret", ["key", "vault"])
def test_a_folder_with_a_secret_is_refused_at_any_depth_and_on_every_run(tmp_path, secret):
    (tmp_path / "source").mkdir()
    write_tiles_folder(make_world(), tmp_path / "source")
    mirror = tmp_path / "mirror"
    command = "log", "mirror", "sync", mirror, "--log", tmp_path / "source"
    assert run_cli(*command).returncode == 0
    (mirror / "SHA256").write_text("ab" * 32)
    assert run_cli(*command).returncode == 0

    inner = mirror / "old" / "log"
    inner.mkdir(parents=True)
    if secret == "vault":
        Vault.create(inner / "vault")
    else:
        (inner / "tls.pem").write_text("-----BEGIN PRIVATE KEY-----\n")
    refused = run_cli(*command)
    assert (refused.returncode, refused.stderr.split()[0], str(inner) in refused.stderr) == (2, "MIRROR-08", True)
