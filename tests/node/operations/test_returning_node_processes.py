"""Nodes that start late, or return after their own key rotation, end like those that stayed online (Y19, Y20)."""

import json
import shutil
import time
from pathlib import Path

import pytest

from glasslog.consensus.config import Timing
from glasslog_explorer.page import read_copies
from glasslog_reader.light import LightClient
from glasslog_trials.testnet import new_testnet
from support.command_line import run_cli
from support.consortium import Consortium, succeed
from support.waiting import PATIENCE, wait_until


@pytest.fixture
def network(tmp_path, monkeypatch):
    """Four validators and a lab. None is running."""
    new_testnet(tmp_path / "net", validators=4, labs=1, time_ms=1_000)
    monkeypatch.chdir(tmp_path / "net")
    with Consortium(tmp_path / "net") as consortium:
        yield consortium


def reconfigure(network, *proposal):
    first = network.validators[0]
    network.change(first, "propose", *proposal, "-o", "change")
    network.change(first, "apply", "change", *network.approve("change", network.validators))
    network.change(first, "status", "--wait")
    Path("change").unlink()


def test_founders_that_start_far_apart_leave_a_proof_for_the_first_trust_policy(network):
    first, second, third, late = network.validators
    network.separate(first, second)
    for name in (first, second, network.lab):
        network.start(name)
    early = network.submit(network.lab)
    wait_until(lambda: network.status(first) and network.status(second))
    time.sleep((Timing().inactive + Timing().drain_max) / 1000 + 2)  # other transitions stop waiting for clocks by now
    assert {network.status(name)["state"] for name in network.processes} == {"founding"}
    for name in (third, late):
        network.start(name)
    network.wait_for_epoch(2)
    wait_until(lambda: early <= set(network.count_logged(late)))
    network.change(late, "status", "--wait")
    LightClient.open("seen", policy="policy").update(network.url(late))
    succeed("audit", "--log", network.url(late), "--policy", "policy")


def test_lab_returns_with_its_queue_after_its_rotation_and_another_change(network):
    lab, first = network.lab, network.validators[0]
    network.start(lab)
    wait_until(lambda: network.status(lab).get("epoch") == 2)
    queued = network.submit(lab)
    network.change(lab, "propose", "--self", "-o", "request")
    network.stop(lab)
    for name in network.validators[:3]:
        network.start(name)
    network.wait_for_epoch(2)
    reconfigure(network, "request")
    reconfigure(network)

    checks = json.loads(run_cli("node", "check", "--node", network.config(lab), "--json").stdout)["checks"]
    assert [check["well"] for check in checks if check["what"] == first] == [True]
    network.start(lab)
    network.wait_for_epoch(4)
    wait_until(lambda: network.count_logged(first) == dict.fromkeys(queued, 1))

    network.prepare_newcomer("lab-se.example", "--jurisdiction", "SE", "--role", "author")
    assert [copy.name for copy in read_copies(Path("lab-se.example/copies"))] == network.validators


def test_validator_returns_from_an_image_that_is_older_than_its_keys(network):
    first, second, _, name = network.validators
    for each in network.validators:
        network.start(each)
    network.wait_for_epoch(2)
    network.stop(name)
    shutil.copytree(name, "image", ignore=shutil.ignore_patterns("keys", "*.sock"))
    network.start(name)
    network.change(name, "propose", "--self", "-o", "request")
    reconfigure(network, "request")
    reconfigure(network)
    network.wait_for_epoch(4)
    network.change(name, "status", "--wait", "--destroy-old-keys")
    network.stop(name)
    shutil.move(f"{name}/keys", "image")
    shutil.rmtree(name)
    shutil.move("image", name)

    network.start(name)
    assert network.processes.pop(name).wait(PATIENCE) == 2
    assert "KEY-09" in Path(f"{name}.log").read_text()
    Path(name, "data.mark").unlink()
    network.start(name)
    network.wait_for_epoch(4)
    network.stop(second)  # the quorum now needs the restored validator
    network.publish(name)
    assert not network.status(first)["evidence"]
