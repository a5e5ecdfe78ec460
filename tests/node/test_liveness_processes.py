"""Real nodes keep publishing when links are missing, or when a validator withholds a block (consensus.md, A7, A9)."""

import sys
from pathlib import Path

import pytest

from glasslog.consensus.config import Timing
from glasslog_trials.testnet import load_testnet, new_testnet
from support.command_line import COMMAND
from support.consortium import Consortium
from support.running_testnet import wait_until_idle
from support.waiting import wait_until

LARGE = 4 * Timing().without_haves  # a leader proposes such a block only once other validators have it


@pytest.fixture
def network(tmp_path, monkeypatch):
    new_testnet(tmp_path / "net", validators=4, labs=1, time_ms=1_000)
    monkeypatch.chdir(tmp_path / "net")
    with Consortium(tmp_path / "net") as consortium:
        yield consortium


@pytest.mark.parametrize("size", [0, LARGE], ids=["small blocks", "large blocks"])
def test_lab_that_reaches_one_validator_publishes(network, size):
    for name in network.validators[1:]:
        network.separate(network.lab, name)
    for name in (*network.validators, network.lab):
        network.start(name)
    network.wait_for_epoch(2, network.validators)
    for _ in network.validators:  # the leader changes each time
        network.publish(network.lab, size)
    assert network.list_connected(network.lab) == network.validators[:1]


@pytest.mark.parametrize("size", [0, LARGE], ids=["small blocks", "large blocks"])
def test_quorum_publishes_when_two_validators_are_linked_only_through_the_third(network, size):
    left, middle, right = quorum = network.validators[:3]
    network.separate(left, right)
    for name in quorum:
        network.start(name)
    for name in (middle, left, right):
        network.publish(name, size)
    assert network.list_connected(left) == network.list_connected(right) == [middle]


def test_leader_that_withholds_a_block_and_repeats_its_header_does_not_halt_the_log(network):
    faulty, victim, _, author = sorted(network.validators)
    withholding = [sys.executable, Path(__file__).with_name("withholding_node.py")]
    for name in (*network.validators, network.lab):
        network.start(name, withholding if name == faulty else COMMAND)
    network.wait_for_epoch(2)
    while (view := network.status(faulty)["view"]) % len(network.validators):
        network.publish(author)
        wait_until_idle(load_testnet(network.folder))

    Path("name").write_text(victim)
    Path("name").rename("victim")
    network.submit(faulty)
    wait_until(lambda: network.status(author)["view"] > view)
    network.publish(author)
    network.publish(victim)
