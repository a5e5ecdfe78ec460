"""A node that must fetch the log again finds its peers, although they have all changed since the genesis."""

import os

import pytest

from glasslog_trials.testnet import new_testnet
from system.lying_disk import trial
from system.lying_disk.faults import PAGE
from system.lying_disk.network import Network

pytestmark = pytest.mark.fork_server


def test_a_truncated_store_is_replaced_after_every_validator_has_rotated_its_keys(tmp_path, monkeypatch):
    new_testnet(tmp_path / "net", validators=4, labs=1, time_ms=1_000)
    monkeypatch.chdir(tmp_path / "net")
    with Network(tmp_path / "net") as network, network.client:
        for name in network.validators:
            network.start(name)
        network.wait_for_epoch(2)
        for epoch, name in enumerate(network.validators, 3):
            file = f"rotate-{epoch}"
            network.change(name, "propose", "--self", "-o", file)
            network.change(name, "apply", file, *network.approve(file, network.validators[:3]))
            network.wait_for_epoch(epoch)

        victim = network.validators[-1]
        network.stop(victim)
        os.truncate(network.data(victim) / "data.mdb", 2 * PAGE)
        network.start(victim)
        network.wait_for_epoch(epoch)
        assert any("fetches the log again" in line for line in network.read_log(victim))

        network.stop(network.validators[0])  # from here on, every height needs the victim's vote
        network.log_entries(victim, "again", 1)
        trial.audit(network, network.data(victim))
        network.require_no_accusation()
