"""`glasslog monitor` as a process: on a running network, through outages, and across SIGKILL (MN9 to MN11)."""

import signal
import subprocess
import sys
from pathlib import Path

import pytest

import glasslog
from glasslog.predicates.field_types import TENSORS
from glasslog_api.model_argument_resolution import read_model
from support.audit_ledger import LAB, OTHER_LAB
from support.command_line import COMMAND
from support.fingerprint_models import make_model, save
from support.monitored_log import MonitoredLog, model
from support.published_models import withdraw
from support.running_monitor import run_monitor, run_webhook
from support.running_testnet import run_testnet
from support.waiting import PATIENCE, wait_until

# Runs a command, and kills it at the first call of one method.
KILLED_AT = """
import os, signal, sys
from glasslog_api.monitor import log_index, outbox
from glasslog_cli.__main__ import main

name, when = sys.argv.pop(1).split()
owner = log_index.IndexWriter if name == "flush" else outbox.Outbox
original = getattr(owner, name)

def killing(*arguments, **options):
    if when == "after":
        original(*arguments, **options)
    os.kill(os.getpid(), signal.SIGKILL)

setattr(owner, name, killing)
main()
"""


@pytest.mark.journey
def test_fine_tune_squatter_and_withdrawal_are_reported_across_kills(tmp_path):
    def publish(folder, weights, name, lab):
        (tmp_path / folder).mkdir()
        save(tmp_path / folder / "model.safetensors", weights)
        return glasslog.publish(tmp_path / folder, name=name, license="MIT", node=str(network.labs[lab].config_path))

    # Not the shared network: the monitor reads the complete log, so other tests' entries would raise alerts too.
    with run_testnet(tmp_path / "net", labs=2) as network, run_webhook(tmp_path / "webhook") as webhook:
        publish("mine", mine := make_model(1), "translator@1", 0)
        publish("used", make_model(2), "tokenizer@1", 1)
        output, (first, second, *_) = tmp_path / "output", [f"http://{n.config.http.bind}" for n in network.validators]
        command = [
            "monitor",
            "--log",
            first,
            "--against",
            second,
            "--policy",
            network.policy_path,
            "--interval",
            0.2,
            "--state",
            tmp_path / "state",
            "--me",
            LAB,
            "--depends-on",
            tmp_path / "used" / "glasslog.proof",
            "--webhook-file",
            webhook.path,
        ]
        with run_monitor(output, *command):
            wait_until(lambda: "Watching for new entries" in output.read_text())
            publish("tuned", make_model(3, first=mine), "chat@1", 1)
            wait_until(lambda: webhook.find("fingerprint"))
            webhook.is_open.clear()
            publish("squatted", mine, "Trans1ator@1", 1)
            wait_until(lambda: webhook.lost and "WEIGHTS: " in output.read_text())  # read, but not delivered
        webhook.is_open.set()
        assert not webhook.find("weights")
        withdraw(network, TENSORS, read_model(tmp_path / "used").hex(), "safety", lab=1)  # while no monitor runs
        with run_monitor(output, *command) as process:
            wait_until(lambda: all(map(webhook.find, ("withdrawal", "weights", "name"))))
            process.terminate()
            assert process.wait(PATIENCE) == 0
    found = {alert["id"]: alert for _, alert in webhook.received if alert["kind"] != "own-entry"}
    assert sorted(alert["kind"] for alert in found.values()) == ["fingerprint", "name", "weights", "withdrawal"]
    assert {alert["author"] for alert in found.values()} == {OTHER_LAB}
    assert {alert["id"] for alert in webhook.lost} <= {alert["id"] for _, alert in webhook.received}
    assert all(identifier in output.read_text() for identifier in found)


@pytest.mark.parametrize("point", ["flush after", "add before", "add after", "settle before"])
def test_kill_at_each_step_loses_nothing(tmp_path, point):
    """While reading, before and after the alerts are queued, and before a delivery is recorded."""
    log = MonitoredLog(tmp_path)
    expected = [("own-entry", log.add(LAB, model(name))[0]) for name in "ab"]
    log.publish()
    arguments = map(str, [*log.arguments(), "--once", "--me", LAB])
    killed = subprocess.run([sys.executable, "-c", KILLED_AT, point, *arguments], capture_output=True, check=False)
    assert killed.returncode == -signal.SIGKILL, killed.stderr
    assert log.check("--me", LAB).found == expected


def test_full_disk_under_the_output_loses_nothing_and_holds_up_no_other_sink(tmp_path, monkeypatch):
    monkeypatch.delenv("PYTHONUNBUFFERED", raising=False)
    log, received = MonitoredLog(tmp_path), tmp_path / "received"
    (at,) = log.add(LAB, model("one"))
    log.publish()
    command = map(str, [*COMMAND, *log.arguments(), "--once", "--me", LAB, "--exec", f"tee {received}"])
    with Path("/dev/full").open("wb") as full:
        run = subprocess.run([*command], stdout=full, stderr=subprocess.PIPE, text=True, check=False)
    assert (run.returncode, "no space left" in run.stderr.lower(), "BUG" in run.stderr) == (75, True, False), run.stderr
    assert "one" in received.read_text()
    assert log.check("--me", LAB).found == [("own-entry", at)]


def test_running_monitor_rides_out_an_outage_and_a_failing_sink(tmp_path):
    log, output, target = MonitoredLog(tmp_path), tmp_path / "output", tmp_path / "later" / "alerts"
    with run_monitor(output, *log.arguments(), "--me", LAB, "--interval", 0.1, "--exec", f"tee -a {target}"):
        wait_until(lambda: "warning: cannot follow" in output.read_text())
        log.add(LAB, model("first"))
        log.publish()
        wait_until(lambda: "The command failed" in output.read_text() and "OWN-ENTRY" in output.read_text())
        target.parent.mkdir()
        wait_until(lambda: "The command works again" in output.read_text())
    assert "first" in target.read_text()
