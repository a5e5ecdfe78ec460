"""Changes of a single-operator log with real processes. The guide's own commands run in the manual's test."""

from contextlib import ExitStack, contextmanager

import pytest

from glasslog_node.config import load_config
from support.ports import free_ports
from support.published_models import save_model
from support.single_operator import OPERATOR, init_log
from support.waiting import PATIENCE
from support.web_server import serve_folder

pytestmark = pytest.mark.fork_server

PROPOSE = ("network", "change", "propose")


@contextmanager
def running(log, config, command="run"):
    with log.start("node", command, "--node", config) as process:
        try:
            yield
        finally:
            process.terminate()
            process.communicate(timeout=PATIENCE)


def approve_and_apply(log):
    fingerprint = log.run_json("network", "change", "show", "change")["fingerprint"]
    answers = "--fingerprint", fingerprint, "--validator", "closed", "--nothing-above"
    log.run("network", "change", "approve", "change", *answers, "--governance", log.governance, "-o", "approval")
    return log.run("network", "change", "apply", "change", "approval", "--node", log.config)


def publish(log, name, publisher=OPERATOR):
    save_model(log.top / name, name)
    log.run("publish", name, "--name", f"{name}@1", "--license", "MIT")
    return log.run_json("verify", name, "--publisher", publisher)["independence"]


def prepare_newcomers(log, names, *options):
    """Run the first three commands of each newcomer, from the URL of a mirror."""
    ports, cards = iter(free_ports(2 * len(names))), [f"{name}.card" for name in names]
    addresses = {name: f"127.0.0.1:{next(ports)}" for name in names}
    for name in names:
        log.run("network", "member", "new", name, "--jurisdiction", "DE", "--address", addresses[name], *options)
    log.run("log", "mirror", "export", "site")
    with serve_folder(log.top / "site") as url:
        for name in names:
            binds = "--listen", addresses[name], "--bind", f"127.0.0.1:{next(ports)}"
            log.run("node", "init", name, *cards, "--log", url, "--policy", log.policy, *binds)
            log.run(*PROPOSE, "--self", f"{name}.card", "-o", f"{name}.candidate", "--node", f"{name}/config.toml")
    return [f"{name}.candidate" for name in names], cards


def test_an_idle_log_rotates_its_keys_and_grows_within_one_country(tmp_path):
    log = init_log(tmp_path)
    log.run(*PROPOSE, "--self", "--close", "-o", "change", "--node", log.config)
    assert "is in epoch 3" in approve_and_apply(log)
    assert publish(log, "first")["kind"] == "single-operator"
    log.run("log", "policy", "update", "--policy", log.policy)
    assert log.list_nodes() == []
    with running(log, log.config), running(log, log.config, "serve-public"):
        log.admit_publisher("team")
    log.run("node", "backup", "before-growth")

    names = ["a", "b", "c"]
    requests, cards = prepare_newcomers(log, names, "--waive-consortium-rules")
    close = "--close", "-o", "change", "--node", log.config
    assert "has not declared its jurisdiction" in log.run(*PROPOSE, *requests, *cards, *close, status=2)
    close = "--self", "--jurisdiction", "DE", *close
    assert "add its card" in log.run(*PROPOSE, *requests, *close, status=2)
    with ExitStack() as stack:
        for name in names[:2]:
            stack.enter_context(running(log, f"{name}/config.toml"))
        with log.start(*PROPOSE, *requests, *cards, *close) as closing:
            assert any(line.startswith("Waiting: c is new and not connected") for line in closing.stdout)
            assert not log.run_json("network", "change", "status")["closed"]
            stack.enter_context(running(log, "c/config.toml"))
            assert "All 4 validators are in DE" in closing.communicate(timeout=PATIENCE)[0]
        assert not load_config(log.config).on_demand
        assert "applies the change when it starts" in approve_and_apply(log)
        with running(log, log.config):
            log.run("node", "status", "--wait")
            assert publish(log, "second")["kind"] == "concentrated"
            assert "All 4 validators are in DE" in log.run("node", "status", "--node", "a/config.toml")
            with running(log, log.config, "serve-public"):
                log.wait_for_relay()
                log.run("context", "use", "team")
                assert publish(log, "sponsored", f"team@{OPERATOR}")["kind"] == "concentrated"

    (log.folder / "data").rename(log.top / "lost")
    assert "STORE-14" in log.run("node", "restore", "before-growth", "--node", log.config, "--yes", status=2)
    assert log.run_json("node", "restore", "before-growth", "lost", "--node", log.config)["recovers"]


def test_a_running_log_admits_a_lab_and_keeps_its_waiver(tmp_path):
    log = init_log(tmp_path)
    requests, cards = prepare_newcomers(log, ["lab"], "--role", "author")
    with running(log, "lab/config.toml"), running(log, log.config):
        assert "One operator" in log.run("node", "status", "--wait")
        log.run(*PROPOSE, *requests, *cards, "--close", "-o", "change", "--node", log.config)
        assert "is in epoch 3" in approve_and_apply(log)
        log.run("network", "change", "apply", "change", "approval", "--node", "lab/config.toml")
        save_model(log.top / "model", "lab")
        log.run("publish", "model", "--name", "m@1", "--license", "MIT", "--node", "lab/config.toml")
        assert "one operator" in log.run("verify", "model", "--publisher", "lab")


def test_a_newcomer_trusts_only_the_policy(tmp_path):
    log, other = init_log(tmp_path), init_log(tmp_path / "other")
    log.run("network", "member", "new", "lab", "--jurisdiction", "SE", "--role", "author")
    init = "node", "init", "lab", "lab.card", "--policy", log.policy, "--log"
    assert "STORE-11" in log.run(*init, other.folder / "data", status=2)
    assert "CONFIG-20" in log.run(*init, log.folder / "data", "--peer", "typo.example=127.0.0.1:7001", status=2)
    assert sorted(path.name for path in (log.top / "lab").iterdir()) == ["data.mark", "keys"]
    log.run(*init, log.folder / "data")
