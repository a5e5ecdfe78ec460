"""The files that 0.7.0 replaced during a rollback are served after the next upgrade (storage.md, S27)."""

import pytest

from glasslog_host.files.checked_folder import CheckedFolder
from glasslog_node.config import load_config
from glasslog_trials.testnet import new_testnet
from node.operations.test_online_change_processes import make_released_command
from support.command_line import COMMAND
from system.lying_disk.network import Network

pytestmark = pytest.mark.extended

RELEASE_0_7 = "cbe8cbc0"


@pytest.mark.parametrize("is_rolled_back", [True, False])
def test_a_replaced_file_is_damage_unless_an_earlier_release_ran(tmp_path, is_rolled_back):
    new_testnet(tmp_path / "net", validators=4, labs=1, time_ms=1_000, explorer=True)
    with Network(tmp_path / "net") as network, network.client:
        name, *others = network.validators
        for other in others:
            network.start(other, COMMAND)
        config = load_config(network.config(name))
        files = {"index/head": CheckedFolder(config.site), "checkpoint": CheckedFolder(config.witnessed)}

        def run(command):
            network.start(name, command)
            network.wait_for_epoch(1)
            network.submit(name, size=5_000)
            network.stop(name)

        run(COMMAND)
        for path, folder in files.items():
            folder.write(path, b"before the rollback")

        # The log is too short for an indexer, which would hide the outdated checksum by writing a new head.
        run(make_released_command(RELEASE_0_7, tmp_path / "released") if is_rolled_back else COMMAND)
        for path, folder in files.items():
            (folder.path / path).write_bytes(b"replaced")

        run(COMMAND)
        for path, folder in files.items():
            assert folder.read(path, 100) == (b"replaced" if is_rolled_back else b"")
