"""`glasslog init`, and the node that commands start on demand, with real processes."""

import random
import shlex
import shutil
import signal
import socket
import time
from collections import Counter

import pytest

import glasslog
from glasslog_host.node_address import split_address
from glasslog_node.config import load_config
from support.command_line import run_cli
from support.fingerprint_models import make_model, save
from support.published_models import save_model
from support.single_operator import OPERATOR, init_log
from support.waiting import PATIENCE, wait_until

pytestmark = pytest.mark.fork_server

CAUTION = f"One operator, {OPERATOR}, vouches for the order and dates of this log."


@pytest.fixture(scope="module")
def log(tmp_path_factory):
    return init_log(tmp_path_factory.mktemp("own"))


@pytest.fixture
def as_operator(log, monkeypatch):
    """Give this process the operator's context."""
    monkeypatch.delenv("GLASSLOG_CONTEXT", raising=False)
    for name, value in log.variables.items():
        monkeypatch.setenv(name, value)


def publish_command(log, name):
    save_model(log.top / name, name)
    return "publish", name, "--name", f"{name}@1", "--license", "MIT"


def count_attestations(log):
    """Return how often each attestation is in the log, by its id."""
    listed = log.run_json("log", "list", "--limit", "1000")
    assert not listed["more"]
    return Counter(entry["statement"] for entry in listed["entries"])


@pytest.mark.main
def test_a_model_is_published_verified_and_withdrawn_without_options_or_a_daemon(log):
    log.run("audit")
    log.run(*publish_command(log, "first"))
    assert log.list_nodes() == []
    assert CAUTION in log.run("verify", "first", "--publisher", OPERATOR, "--verbose")
    offline = log.run_json("verify", "first", "--publisher", OPERATOR, "--offline")
    assert offline["independence"] == {
        "kind": "single-operator",
        "validators": [{"name": OPERATOR, "jurisdiction": "ZZ"}],
        "caution": CAUTION,
    }
    log.run("withdraw", "first@1", "--reason", "safety", "--yes")
    assert "withdrawn" in log.run("verify", "first", "--publisher", OPERATOR, status=1)
    assert "first" in log.run("monitor", "--once", "--depends-on", "first", "--state", "monitor-state", status=5)
    assert log.list_nodes() == []


def test_the_python_api_needs_no_options_either(log, as_operator):
    model = save_model(log.top / "from-python", "from-python")
    glasslog.publish(model, name="from-python@1", license="MIT")
    assert log.list_nodes() == []
    assert glasslog.verify(model, publisher=OPERATOR).withdrawals_checked
    glasslog.withdraw("from-python@1", reason="safety")
    with pytest.raises(glasslog.VerificationError, match="withdr"):
        glasslog.verify(model, publisher=OPERATOR)
    assert glasslog.audit().status == 0


@pytest.mark.usefixtures("real_age_limits")
def test_only_the_operators_own_store_is_current_while_idle(log, as_operator, monkeypatch):
    model = save_model(log.top / "idle", "idle")
    glasslog.publish(model, name="idle@1", license="MIT")
    copy = shutil.copytree(log.folder, log.top / "copy-of-the-folder")
    next_week = time.time() + 7 * 86_400
    monkeypatch.setattr(time, "time", lambda: next_week)
    assert glasslog.verify(model, publisher=OPERATOR, max_age=60, strict=True).warnings == ()
    with pytest.raises(glasslog.VerificationError) as raised:
        glasslog.verify(model, publisher=OPERATOR, log=copy / "data")
    assert [reason.code for reason in raised.value.reasons] == ["stale-checkpoint"]

    assert glasslog.assess(model).answer["state"] == "not-flagged"
    assert glasslog.assess(model, log=copy / "data").answer["state"] == "unknown"
    asked = ("--policy-source", "our own", "--question", "May we use it?", "--model", model)
    bundle = log.top / "idle.zip"
    assert run_cli("log", "report", *asked, "--bundle", bundle, "--json").json["answer"]["state"] == "not-flagged"
    assert run_cli("log", "report", "--replay", bundle, "--json").json["identical"]


def test_a_match_releases_the_store_before_its_finding_is_checked(log):
    weights = save(log.top / "suspect.safetensors", make_model(0))
    log.run("attest", "fingerprint", weights, "--name", "original", "--node", log.config, "--wait")
    assert "not checked against the log" not in log.run("model", "match", weights, "--json")


def test_init_never_overwrites(log):
    genesis = (log.folder / "genesis").read_bytes()
    assert "context use" in log.run("init", OPERATOR, "--folder", log.folder, status=2)
    assert "CONTEXT-04" in log.run("init", OPERATOR, "--folder", "elsewhere", status=2)
    (log.top / "notes").mkdir()
    (log.top / "notes/todo").touch()
    assert "INIT-01" in log.run("init", "other.example", "--folder", "notes", status=2)
    assert (log.folder / "genesis").read_bytes() == genesis


@pytest.mark.parametrize(
    "words", [["Other.example"], ["other.example", "--jurisdiction", "de"], ["other.example", "--bind", "nowhere"]]
)
def test_a_refused_init_leaves_nothing_behind(log, words):
    log.run("init", *words, "--folder", "refused/log", status=2)
    assert list(log.top.glob("refused/*")) == []
    assert log.run_json("context", "show")["name"] == OPERATOR


def test_an_existing_folder_is_filled_and_not_replaced(tmp_path):
    (folder := tmp_path / OPERATOR).mkdir()
    inode = folder.stat().st_ino
    init_log(tmp_path).run("audit")
    assert folder.stat().st_ino == inode
    assert list(folder.glob(".*partial-*")) == []


def test_a_model_of_another_log_is_named_as_such(log, tmp_path):
    other = init_log(tmp_path, name="other.example")
    command = publish_command(log, "elsewhere")
    suggested = log.run(*command, "--node", other.config).splitlines()[-1]
    log.run(*shlex.split(suggested.removeprefix("Next: glasslog ")))
    (reason,) = log.run_json("verify", "elsewhere", "--publisher", other.name, status=1)["reasons"]
    assert "claims to be from another log" in reason["fact"]
    assert "was a proof from another log" in log.run(*command)


def test_a_node_that_cannot_start_gives_its_own_reason(log):
    command = publish_command(log, "blocked")
    with socket.create_server(split_address(load_config(log.config).http.bind)):
        output = log.run(*command, status=2)
    assert "INIT-03" in output
    assert "in use" in output
    log.run(*command)


def test_commands_use_the_service_and_leave_it_running(log):
    with log.start("node", "run") as service:
        try:
            log.run("node", "status", "--wait")
            log.run(*publish_command(log, "served"))
            log.run("verify", "served", "--publisher", OPERATOR)
            assert "already running" in log.run("node", "run", status=75)
            assert service.poll() is None
        finally:
            service.terminate()
        assert service.wait(PATIENCE) == 0
    assert "as a service" in log.run("node", "status", status=2)
    log.run("node", "status", "--why")


def test_eight_commands_publish_at_once(log):
    commands = [publish_command(log, f"parallel-{number}") for number in range(8)]
    processes = [log.start(*command) for command in commands]
    outputs = [process.communicate(timeout=PATIENCE)[0] for process in processes]
    assert [process.returncode for process in processes] == [0] * 8, outputs
    wait_until(lambda: log.list_nodes() == [])
    for command in commands:
        log.run("verify", command[1], "--publisher", OPERATOR)


@pytest.mark.parametrize("kills", [4, pytest.param(20, marks=pytest.mark.soak)])
def test_a_rerun_after_a_kill_loses_nothing_and_logs_nothing_twice(log, kills):
    began = time.monotonic()
    log.run(*publish_command(log, f"timed-{kills}"))
    duration, chance = time.monotonic() - began, random.Random(kills)
    for number in range(kills):
        command = publish_command(log, f"killed-{kills}-{number}")
        with log.start(*command) as process:
            time.sleep(chance.uniform(0.2, 1) * duration)  # the first fifth is spent on imports
            process.kill()
            for node in log.list_nodes() if number % 2 else ():  # as in a power failure
                node.send_signal(signal.SIGKILL)
        log.run(*command)
        log.run("verify", command[1], "--publisher", OPERATOR, "--offline")
    assert set(count_attestations(log).values()) == {1}
    log.run("audit")
    wait_until(lambda: log.list_nodes() == [])


def test_the_operator_sponsors_a_publisher(log):
    with log.start("node", "run") as node, log.start("node", "serve-public") as public:
        try:
            log.admit_publisher("team")
            log.run("context", "use", "team")
            log.run(*publish_command(log, "sponsored"))
            assert CAUTION in log.run(
                "verify", "sponsored", "--publisher", f"team@{OPERATOR}", "--offline", "--verbose"
            )
        finally:
            log.run("context", "use", OPERATOR)
            node.terminate()
            public.terminate()
