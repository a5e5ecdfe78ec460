"""What other systems do to a copy or a policy: added cosignatures, reordered lines, and blocked files."""

from dataclasses import replace

import pytest

from glasslog.trust.policy import write_addresses
from glasslog_explorer.page import make_page
from glasslog_host.files.page_settings import Copy
from support.audit_ledger import LAB, World
from support.command_line import run_cli
from support.released_log import ReleasedLog, verify
from support.web_server import Reply, serve
from support.witnessed_log import cosign


@pytest.fixture
def log(tmp_path):
    return ReleasedLog(World(governs=True), tmp_path)


@pytest.mark.parametrize("has_policy", [False, True])
def test_sync_leaves_out_the_cosignature_of_a_c2sp_mirror(log, tmp_path, has_policy):
    model, policy = log.release(1), log.policy()
    log.world.change(renew=["institute-0.example", "institute-1.example"])
    theirs, ours = log.mirror(), tmp_path / "ours"
    (theirs / "checkpoint").write_bytes(cosign(log.world.note, mirror=1).format())
    direct = run_cli("verify", model, "--publisher", LAB, "--policy", policy, "--log", theirs)
    assert (direct.returncode, "log mirror sync" in direct.stdout + direct.stderr) == (2, True)
    options = ("--policy", policy) if has_policy else ()
    assert run_cli("log", "mirror", "sync", ours, "--log", theirs, *options).returncode == 0
    assert (ours / "checkpoint").read_bytes() == log.world.note
    assert verify(model, policy, "--log", ours)[0] == 0


def test_policy_with_reordered_log_lines_is_named_as_the_cause(log):
    model, policy, mirror = log.release(1), log.policy(), log.mirror()
    policy.write_bytes(replace(log.world.policy, logs=log.world.policy.logs[::-1]).format())
    offline = ("verify", model, "--publisher", LAB)
    for command, status in ((offline, 2), ((*offline, "--log", mirror), 2), (("audit", "--log", mirror), 3)):
        outcome = run_cli(*command, "--policy", policy)
        assert (outcome.returncode, "POLICY-10" in outcome.stdout + outcome.stderr) == (status, True)


@pytest.mark.parametrize("blocked", ["/tile/entries/", "/"])
def test_readers_report_a_legal_block_and_name_other_copies(log, tmp_path, blocked):
    model, policy, site = log.release(1), log.policy(), log.mirror()
    policy.write_bytes(write_addresses(log.world.policy, {"institute-1.example": "https://one.example"}).format())
    (site / "index.html").write_bytes(make_page("", bytes(32), "log", [Copy("two", "https://two.example")]))

    def answer(path, _):
        if path.startswith(blocked):
            return Reply(451)
        return Reply(body=file.read_bytes()) if (file := site / path[1:]).is_file() else Reply(404)

    with serve(answer) as (url, _):
        for command, status in (
            (("verify", model, "--publisher", LAB), 2),
            (("audit",), 2),
            (("log", "mirror", "sync", tmp_path / "ours"), 2),
            (("monitor", "--once", "--state", tmp_path / "state"), 3),
        ):
            outcome = run_cli(*command, "--log", url, "--policy", policy)
            said = " ".join((outcome.stdout + outcome.stderr).split())
            assert (outcome.returncode, "legal reasons" in said, "https://one.example" in said) == (status, True, True)
            assert ("https://two.example" in said) == (blocked != "/")
