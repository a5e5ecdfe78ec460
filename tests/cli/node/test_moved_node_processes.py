"""The export timer starts a single operator's node, with its passphrase, but not in a folder that it has left."""

import re
import shlex
import subprocess
import time

import pytest

from support.command_line import run_cli
from support.manual import read_page
from support.paths import ROOT, SPECS
from support.published_models import save_model
from support.single_operator import OPERATOR, OwnLog

pytestmark = [pytest.mark.journey, pytest.mark.fork_server]

UNIT = (ROOT / "deploy/glasslog-export.service").read_text()
GUIDE = read_page(SPECS / "guides/operators/start-a-log.md")


@pytest.fixture
def log(tmp_path):
    log = OwnLog(tmp_path)
    log.run("init", OPERATOR, "--folder", "acme-log")
    return log


def run_timer(folder, site, **variables):
    """Run the unit's command with the unit's environment, which has no context."""
    unit = UNIT.replace("/srv/glasslog", str(folder)).replace("/mnt/mirror", str(site))
    (command,) = re.findall(r"^ExecStart=\S+ (.*)$", unit, re.MULTILINE)
    variables |= dict(re.findall(r"^Environment=(\w+)=(.*)$", unit, re.MULTILINE))
    return run_cli(*shlex.split(command), env=variables)


@pytest.mark.usefixtures("real_age_limits")
def test_after_the_guides_move_only_the_new_folder_signs(log, monkeypatch):
    old, new, old_site, new_site = (log.top / name for name in ("acme-log", "new-log", "old-site", "new-site"))
    model = save_model(log.top / "model", "model")
    log.run("pin", model, "--source", "https://models.example/model", "--no-fingerprint")
    allowlist = log.top / "allowlist.toml"
    allowlist.write_text(f'[[allow]]\npinned_by = ["{OPERATOR}"]\n')

    def verify_with_the_old_context_next_week():
        with monkeypatch.context() as patch:
            patch.setattr(time, "time", lambda now=time.time: now() + 7 * 86_400)
            variables = log.variables | {"GLASSLOG_CONTEXT": OPERATOR}
            return run_cli("verify", model, "--allowlist", allowlist, env=variables).returncode

    assert run_timer(old, old_site).returncode == 0
    assert verify_with_the_old_context_next_week() == 0
    signed = {path: path.read_bytes() for path in (old_site / "checkpoint", old / "data/data.mdb")}
    subprocess.run(["sh", "-ec", "\n".join(GUIDE.list_lines_for(__file__, "sh"))], cwd=log.top, check=True)

    assert verify_with_the_old_context_next_week() == 2
    log.run("node", "run", "--node", old / "config.toml", status=2)
    for _ in ("without the keys and the rollback guard", "without the rollback guard"):
        refused = run_timer(old, old_site)
        assert (refused.returncode, refused.stderr.split()[0]) == (2, "INIT-03")
        assert {path: path.read_bytes() for path in signed} == signed
        assert ("keys.moved" in refused.stderr) != (old / "keys").exists()
        if not (old / "keys").exists():
            (old / "keys.moved").rename(old / "keys")
    log.run("withdraw", "https://models.example/model", "--reason", "safety", "--yes", *options_for(new))
    assert run_timer(new, new_site).returncode == 0
    assert (
        run_cli("verify", model, "--allowlist", allowlist, "--log", new_site, "--policy", new / "policy").returncode
        == 1
    )


def options_for(folder):
    return "--node", folder / "config.toml", "--policy", folder / "policy"


def test_the_timer_starts_a_node_with_encrypted_keys_from_the_units_credential(log):
    folder, site = log.top / "acme-log", log.top / "site"
    (name,) = re.findall(r"^#LoadCredentialEncrypted=([\w-]+):", UNIT, re.MULTILINE)
    (credential := log.top / name).write_text("a long passphrase\n")
    log.run("node", "keys", "encrypt", folder / "keys", "--new", credential)
    refused = run_timer(folder, site)
    assert refused.returncode == 2
    assert "PASS-01" in refused.stderr
    assert run_timer(folder, site, CREDENTIALS_DIRECTORY=str(log.top)).returncode == 0
    assert (site / "checkpoint").exists()
