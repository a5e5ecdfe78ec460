"""A network of 0.7.0 is upgraded under load, one node at a time. Nothing is lost, and no node reports damage."""

import re

import pytest

from glasslog_node.repair.scrub_record import ScrubRecord
from glasslog_trials.testnet import new_testnet
from node.operations.test_online_change_processes import make_released_command
from support.command_line import COMMAND
from support.consortium import SteadyLoad
from support.waiting import wait_until
from system.lying_disk import trial
from system.lying_disk.network import Network

pytestmark = pytest.mark.fork_server

RELEASE_0_7 = "cbe8cbc0"
ALARM = re.compile("damage|rebuil|state was lost|DISK-0|STORE-")


def test_a_rolling_upgrade_and_a_rollback_lose_nothing_and_raise_no_alarm(tmp_path):
    released = make_released_command(RELEASE_0_7, tmp_path / "released")
    new_testnet(tmp_path / "net", validators=4, labs=1, time_ms=1_000, explorer=True)
    with Network(tmp_path / "net") as network, network.client:
        for name in (*network.validators, network.lab):
            network.start(name, released)
        network.wait_for_epoch(1)
        trial.fill(network, 4_400)  # so that 0.7.0 writes a range of the explorer's index
        returning = network.validators[0]
        queued = set()

        def switch(name, command):
            queued.update(network.submit(name, size=5_000))  # so that the other release finds a queue
            network.stop(name)
            network.start(name, command)
            network.wait_for_epoch(1)
            load.wait_for_growth()

        def read_head():
            return network.get(returning, "/index/head")

        def wait_for_new_head():
            before = read_head()
            wait_until(lambda: read_head() not in (None, before))

        with SteadyLoad(network, network.lab).running() as load:
            for name in (*network.validators, network.lab):
                switch(name, COMMAND)
            for command in (released, COMMAND):
                wait_for_new_head()
                switch(returning, command)
            wait_for_new_head()

        acknowledged = {*load.acknowledged, *queued}
        wait_until(lambda: acknowledged <= set(network.count_logged(returning)))
        assert set(network.count_logged(returning).values()) == {1}
        for name in network.validators:
            trial.wait_until_whole(network, name)
            assert ScrubRecord(network.data(name), 1).state.damage == 0
            trial.audit(network, network.data(name))
        lines = [*network.require_no_accusation(), *network.read_log(network.lab)]
        assert [line for line in lines if ALARM.search(line.replace(str(tmp_path), ""))] == []
