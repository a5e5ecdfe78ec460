"""A single operator loses its disk: the log continues from a current copy, and from no other (storage.md, S17)."""

import json
import os
import re
import shlex
import shutil
import subprocess
import time
from contextlib import contextmanager
from unittest.mock import patch

import pytest

from glasslog.crypto.identity import VerifierKey
from glasslog.trust.witness_protocol import demand_witnesses
from glasslog_node.config import load_config
from glasslog_reader.trust_files import load_policy
from support.command_line import run_cli, run_process
from support.independent_witness import Witness, make_handler
from support.ports import free_ports
from support.published_models import save_model
from support.single_operator import OPERATOR, OwnLog, init_log
from support.web_server import run_server

pytestmark = pytest.mark.fork_server


@pytest.fixture(scope="module")
def copied(tmp_path_factory):
    """A log with the release `first`, two backups from before it, and a current mirror and store."""
    log = init_log(tmp_path_factory.mktemp("own"))
    log.run("node", "backup", "old")
    log.run("node", "backup", "old-full", "--full")
    publish(log, "first")
    log.run("log", "mirror", "export", "site")
    shutil.copytree(log.folder, log.top / "image")
    return log


@pytest.fixture
def log(copied):
    """That log after the loss of everything but its keys and settings."""
    shutil.rmtree(copied.folder)
    shutil.copytree(copied.top / "image", copied.folder, ignore=shutil.ignore_patterns("data*"))
    return copied


def publish(log, name, status=0):
    if not (log.top / name).exists():
        save_model(log.top / name, name)
    return log.run("publish", name, "--name", f"{name}@1", "--license", "MIT", status=status)


def restore(log, *words, status=0):
    said = log.run("node", "restore", *words, "--node", log.config, status=status)
    assert (log.folder / "data").exists() == (status == 0)
    return said


def write_witness(log, url, keys):
    text = f"[witnessing.witnesses.partner]\nurl = {json.dumps(url)}\nkeys = {json.dumps(keys)}\n"
    (log.top / "witnesses.toml").write_text(text)
    return text


def make_witness(log, folder):
    key = next(line.split()[1] for line in log.policy.read_text().splitlines() if line.startswith("log "))
    return Witness(folder, "witness.example", key.partition("+")[0], [key])


def test_a_lost_node_names_the_next_step_and_creates_no_store(log):
    for said in (log.run("node", "run", status=2), log.run("node", "check", status=2), publish(log, "x", status=2)):
        assert "VOTE-12" in said
        assert "glasslog node restore" in said
    assert not (log.folder / "data").exists()


@pytest.mark.journey
def test_a_current_mirror_continues_the_log_once_that_is_confirmed(log):
    copies = "first/glasslog.proof", "old-full", "site"
    asked = restore(log, *copies, status=2)
    assert "cannot know of copies" in asked
    assert "STORE-13" in asked
    assert "The newest copy is site" in restore(log, *copies, "--yes")
    publish(log, "second")
    log.run("verify", "first", "--publisher", OPERATOR)
    log.run("audit", "--against", "site", "--against", "image/data")


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
def test_root_is_told_how_to_give_a_restored_log_to_the_owner_of_its_keys(log):
    os.chown(log.folder / "keys", 10001, 10001)
    [advice] = re.findall("chown .*", restore(log, "site", "--yes"))
    subprocess.run(shlex.split(advice), check=True)
    assert {path.lstat().st_uid for path in (log.folder, *log.folder.rglob("*"))} == {10001}


@pytest.mark.journey
def test_an_old_backup_is_refused_by_a_newer_proof(log):
    assert "continuing would fork the log" in restore(log, "old", "first/glasslog.proof", "--yes", status=2)
    assert "add a backup or a mirror" in restore(log, "first/glasslog.proof", "site/checkpoint", "--yes", status=2)


def test_a_rolled_back_store_is_neither_read_nor_restored_while_the_last_checkpoint_survives(log):
    for name in ("data.mark", "data.checkpoint"):
        shutil.copy(log.top / "image" / name, log.folder)
    shutil.copytree(log.top / "old-full", log.folder / "data")
    assert "STORE-15" in log.run("verify", "first", "--publisher", OPERATOR, status=2)
    assert "glasslog node restore" in log.run("node", "check", status=2)
    (log.folder / "data").rename(log.folder / "data.lost")
    assert "data.checkpoint shows size" in restore(log, log.folder / "data.lost", "old", "--yes", status=2)
    restore(log, "site", "first", "--yes")


def test_keys_that_cannot_continue_the_log_are_refused(log, tmp_path):
    other = init_log(tmp_path)
    shutil.copytree(other.folder / "keys", log.folder / "keys", dirs_exist_ok=True)
    assert "KEY-09" in restore(log, "site", "--yes", status=2)


def test_a_longer_copy_with_another_history_is_refused(log):
    restore(log, "old", "--yes")  # the operator confirms wrongly, and so forks the log
    publish(log, "forked")
    publish(log, "longer")
    assert "LIGHT-06" in log.run("verify", "first", "--publisher", OPERATOR, status=2)
    evidence = (log.top / "first/glasslog.proof").read_bytes()
    assert "may be evidence of a fork" in publish(log, "first", status=2)
    assert (log.top / "first/glasslog.proof").read_bytes() == evidence
    (log.folder / "data").rename(log.top / "fork")
    assert "site shows another history" in restore(log, "fork", "site", "--yes", status=2)


@pytest.mark.parametrize("serves_checkpoint", [True, False])
def test_an_old_backup_is_refused_by_a_witness(log, tmp_path, serves_checkpoint):
    witness = make_witness(log, tmp_path)
    with run_server(make_handler(witness)) as url:
        table = write_witness(log, url, witness.vkeys())
        log.run("log", "witness", "feed", "--config", "witnesses.toml", "--log", "site", "-o", tmp_path / "w", "--once")
        monitoring = "" if serves_checkpoint else f'monitoring_url = "{url}/nothing"\n'
        log.config.write_text(f"{log.config.read_text()}\n{table}{monitoring}")
        assert "the witness partner shows size" in restore(log, "old", "--yes", status=2)
        assert "agrees   the witness partner" in restore(log, "site", "--yes")


def test_a_witness_without_a_checkpoint_is_unknown_and_is_not_given_one(log, tmp_path):
    witness = make_witness(log, tmp_path)
    write_witness(log, f"http://127.0.0.1:{free_ports(1)[0]}", witness.vkeys())
    assert "unknown  the witness partner" in restore(log, "site", "--witnesses", "witnesses.toml", status=2)
    with run_server(make_handler(witness)) as url:
        write_witness(log, url, witness.vkeys())
        assert "unknown  the witness partner" in restore(log, "site", "--witnesses", "witnesses.toml", status=2)
    assert not (tmp_path / "checkpoint").exists()


def test_a_store_without_its_rollback_guard_is_restored_from_itself(log):
    shutil.copytree(log.top / "image/data", log.folder / "data")
    assert f"mv {log.folder / 'data'} " in log.run("node", "run", status=2)
    (log.folder / "data").rename(log.folder / "data.lost")
    assert f"The newest copy is {log.folder / 'data.lost'}" in restore(log, "site", log.folder / "data.lost", "--yes")
    publish(log, "third")
    log.run("audit", "--against", "site")


def test_a_lost_node_with_peers_starts_and_names_the_next_step(log):
    log.config.write_text(f'{log.config.read_text()}\n[network.keys]\nnewcomer = "{"ab" * 32}"\n')
    with log.start("node", "run") as node:
        try:
            assert any("node runs" in line for line in node.stdout)
            (cause,) = [cause for cause in log.run_json("node", "status")["causes"] if cause["blocks"]]
            assert cause["code"] == "VOTE-12"
            assert "newcomer" in cause["next"]
            assert "glasslog node restore" in log.run("node", "recover")
        finally:
            node.terminate()


@pytest.fixture
def bare(log, tmp_path):
    """A new machine, without contexts, whose folder has only the log's keys."""
    machine = OwnLog(tmp_path)
    shutil.copytree(log.folder / "keys", machine.folder / "keys")
    return machine


def init_again(machine, *copies, answer="yes\n", name=OPERATOR):
    options = [word for copy in copies for word in ("--restore", copy)]
    return run_cli("init", name, "--folder", machine.folder, *options, stdin=answer, env=machine.variables)


def read_files(folder):
    return {path: path.is_file() and path.read_bytes() for path in folder.rglob("*")}


def test_init_says_what_may_be_lost_and_changes_nothing_until_it_is_confirmed(log, bare):
    before, old, site = read_files(bare.folder), log.top / "old", log.top / "site"
    size = (site / "checkpoint").read_text().splitlines()[1]
    for answer in ("", "no\n"):
        declined = init_again(bare, site, answer=answer)
        assert declined.returncode == 2
        assert re.search(rf"(?s)size\s+{size}\b.*\d{{4}}-\d\d-\d\dT.*withdrawal.*forks.*STORE-13", declined.stderr)
    assert re.search(r"(?s)withdrawal.*STORE-12", init_again(bare, old, log.top / "first").stderr)
    assert "INIT-05" in init_again(bare, site, name="other.example").stderr
    assert "--restore" in init_again(bare).stderr
    assert read_files(bare.folder) == before
    assert init_again(bare, old, site).returncode == 0
    assert [(bare.folder / name).read_bytes() for name in ("genesis", "policy")] == [
        (log.folder / name).read_bytes() for name in ("genesis", "policy")
    ]
    assert "STORE-10" in init_again(bare, site).stderr


def test_init_refuses_a_copy_older_than_this_machine_has_seen_and_a_copy_with_other_keys(log, bare, tmp_path):
    seen = "verify", log.top / "first", "--publisher", OPERATOR, "--log", log.top / "site", "--policy", log.policy
    assert run_cli(*seen).returncode == 0
    assert "STORE-12" in init_again(bare, log.top / "old").stderr
    assert "KEY-09" in init_again(bare, init_log(tmp_path / "other").folder / "data").stderr
    assert [path.name for path in bare.folder.iterdir()] == ["keys"]


def test_node_restore_needs_only_the_keys_and_takes_a_policy_with_witnesses(log, bare, tmp_path):
    keys = [VerifierKey.parse(key) for key in make_witness(log, tmp_path).vkeys()]
    bare.policy.write_bytes(required := demand_witnesses(load_policy(log.policy), {"partner": keys}, 1).format())
    restore(bare, log.top / "site", "--policy", bare.policy, "--yes")
    assert (bare.config.exists(), bare.policy.read_bytes()) == (True, required)


def test_a_restore_names_the_tokens_that_a_saved_configuration_accepts(log, tmp_path):
    added = run_cli("node", "token", "add", "leaver", "--scope", "submit", "-o", tmp_path / "t", "--node", log.config)
    assert added.returncode == 0
    assert "leaver" in restore(log, "site", "--yes")


@pytest.mark.journey
def test_publishers_and_the_export_continue_from_the_keys_and_a_mirror(tmp_path):
    log = init_log(tmp_path)
    public = load_config(log.config).http.public_bind

    @contextmanager
    def serving():
        with log.start("node", "run") as node, log.start("node", "serve-public") as relay:
            try:
                yield
            finally:
                relay.terminate()
                node.terminate()

    with serving():
        log.admit_publisher("ci")
        log.run("context", "use", OPERATOR)
        log.run("log", "mirror", "export", "site", "--site")
    (log.folder / "keys").rename(tmp_path / "keys")
    shutil.rmtree(log.folder)
    shutil.copytree(tmp_path / "keys", log.folder / "keys")
    words = "init", OPERATOR, "--folder", log.folder, "--restore", tmp_path / "site", "--public-bind", public
    assert run_cli(*words, stdin="y\n", env=log.variables).returncode == 0
    with serving():
        log.wait_for_relay()
        log.run("context", "use", "ci")
        publish(log, "tuned")

    # A timer has no context. It starts an idle node only if it names it, because the folder could be a copy.
    export = "log", "mirror", "export", "site", "--log", log.folder / "data", "--policy", log.policy
    warned = run_process(*export, cwd=tmp_path)
    assert (warned.returncode, "GLASSLOG_NODE" in warned.stderr) == (0, True)
    before = (tmp_path / "site/checkpoint").read_bytes()
    with patch("glasslog_host.on_demand_node.FRESH_SECONDS", 2):
        time.sleep(2)
        assert run_cli(*export, cwd=tmp_path, env={"GLASSLOG_NODE": str(log.config)}).returncode == 0
    assert (tmp_path / "site/checkpoint").read_bytes() != before
    verify = "verify", "tuned", "--publisher", f"ci@{OPERATOR}", "--log", "site", "--policy", log.policy
    assert run_cli(*verify, cwd=tmp_path).returncode == 0
