"""A single operator with an independent witness: publishing without a daemon, and a fork that readers catch."""

import json
import os
import shutil
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from glasslog.trust.policy import Policy
from support.published_models import save_model
from support.single_operator import OPERATOR, init_log
from support.waiting import PATIENCE

pytestmark = pytest.mark.fork_server

WITNESS = "witness.example/w1"


@contextmanager
def run_witness(log):
    """Start a witness, name it in the log's configuration, and write the policy `witnessed` that requires it."""
    keys = [key for key, _ in Policy.parse(log.policy.read_bytes()).logs]
    words = [log.top / "witness", WITNESS, keys[0].name, *(key.format() for key in keys)]
    command = [sys.executable, "-m", "support.independent_witness", *words]
    with subprocess.Popen(command, cwd=Path(__file__).parents[1], stdout=subprocess.PIPE) as process:
        try:
            started = json.loads(process.stdout.readline())
            table = f'[witnessing.witnesses.partner]\nurl = "{started["url"]}"\nkeys = {json.dumps(started["keys"])}\n'
            log.config.write_text(f"{log.config.read_text().partition('[witnessing')[0]}\n{table}")
            (log.top / "witnessed").write_text(log.run("log", "witness", "policy", "--config", log.config))
            yield
        finally:
            process.terminate()


@pytest.fixture
def log(tmp_path):
    made = init_log(tmp_path)
    yield made
    assert not made.list_nodes()


def publishing(log, name, policy="witnessed"):
    if not (log.top / name).exists():
        save_model(log.top / name, name)
    return "publish", name, "--name", f"{name}@1", "--license", "MIT", "--no-fingerprint", "--policy", policy


def judge(log, name, status, *options, policy="witnessed"):
    """Verify a model, and return the codes of the reasons."""
    verdict = log.run_json("verify", name, "--publisher", OPERATOR, "--policy", policy, *options, status=status)
    return [reason["code"] for reason in verdict.get("reasons", [])]


def test_an_operator_that_forks_its_log_is_caught_by_readers_who_require_the_witness(log):
    with run_witness(log):
        log.run(*publishing(log, "common"))
        shutil.copytree(log.folder, log.top / "snapshot", ignore=shutil.ignore_patterns("*.sock*", "*socket"))
        log.run(*publishing(log, "honest"))
        log.run("log", "mirror", "sync", "--log", log.folder / "data", "public", "--policy", "witnessed")
        assert judge(log, "honest", 0, "--offline") == judge(log, "honest", 0, "--log", "public") == []

        # The operator goes back to its snapshot, and gives one reader a release that the public never sees.
        shutil.rmtree(log.folder)
        (log.top / "snapshot").rename(log.folder)
        refusal = log.run(*publishing(log, "secret"), status=2)
        assert "WITNESS-05 the attestations are in the log but not witnessed: the witness partner" in refusal
        assert not (log.top / "secret" / "glasslog.proof").exists()
    log.run(*publishing(log, "secret", log.policy))
    log.run("log", "mirror", "sync", "--log", log.folder / "data", "private", "--policy", log.policy)
    assert judge(log, "secret", 2, "--log", "private", policy=log.policy) == ["LIGHT-06"], "it saw the other branch"
    shutil.rmtree(Path(os.environ["XDG_STATE_HOME"], "glasslog"))
    assert judge(log, "secret", 0, "--log", "private", policy=log.policy) == []
    assert judge(log, "secret", 2, "--offline") == judge(log, "secret", 2, "--log", "private") == ["not-witnessed"]

    # Serving the other branch's cosignature proves the fork.
    shutil.copy(log.top / "public/witnessed/checkpoint", log.top / "private/witnessed/checkpoint")
    assert judge(log, "secret", 2, "--log", "private") == ["WITNESS-05"]
    audited = log.run_json("audit", "--log", "private", "--policy", "witnessed", status=1)
    assert [culprit["name"] for culprit in audited["culprits"]] == [OPERATOR]
    watching = ("--policy", "witnessed", "--state", "monitor", "--me", OPERATOR, "--once")
    assert "shows a fork" in log.run("monitor", "--log", "private", *watching, status=1)


def test_commands_get_cosignatures_without_a_feeder_and_finish_after_an_outage(log):
    withdrawing = ("withdraw", "first@1", "--reason", "safety", "--yes", "--policy", "witnessed")
    with run_witness(log):
        for process in [log.start(*publishing(log, name)) for name in ("first", "second", "third")]:
            with process:
                output, _ = process.communicate(timeout=3 * PATIENCE)
            assert process.returncode == 0, output
        assert judge(log, "third", 0, "--offline") == []
    assert "the witness partner did not cosign: no answer" in log.run(*withdrawing, status=2)
    log.config.write_text(log.config.read_text().partition("[witnessing")[0])
    assert "names none" in log.run(*withdrawing, status=2)
    with run_witness(log):
        log.run(*withdrawing)
    assert judge(log, "first", 1, "--log", log.folder / "data") == ["withdrawn"]
    assert log.run_json("audit", "--log", log.folder / "data", "--policy", "witnessed")["verdict"] == "intact"


def test_a_log_that_is_created_again_under_its_name_is_another_log(tmp_path):
    for top in (tmp_path / "first", tmp_path / "second"):
        log = init_log(top)
        log.run(*publishing(log, top.name, log.policy))
        assert judge(log, top.name, 0, policy=log.policy) == []


@pytest.mark.journey
def test_an_export_gets_cosignatures_with_any_policy_and_carries_an_unwitnessed_withdrawal(log):
    with run_witness(log):
        log.run(*publishing(log, "first", log.policy))
        assert "warning" not in log.run("log", "mirror", "export", "site")
        assert judge(log, "first", 0, "--log", "site") == []
    log.run("withdraw", "first@1", "--reason", "safety", "--yes")
    assert "partner did not cosign" in log.run("log", "mirror", "export", "site", "--policy", "witnessed")
    assert judge(log, "first", 1, "--log", "site") == ["withdrawn"]


def test_the_operator_is_warned_before_a_wrong_clock_dates_the_log_and_after_it(log, monkeypatch):
    (folder := log.top / "clock").mkdir()
    ahead = "import time\nreal = time.time_ns\ntime.time_ns = lambda: real() + 30 * 86_400 * 10**9\n"
    (folder / "sitecustomize.py").write_text(f"{ahead}time.time = lambda: time.time_ns() / 1e9\n")
    with monkeypatch.context() as patched:
        patched.setenv("PYTHONPATH", str(folder))
        assert "correct it first" in log.run("log", "mirror", "export", "site")
        assert "warning" not in log.run("log", "mirror", "export", "site")
    assert "is already dated" in log.run("log", "mirror", "export", "site")
