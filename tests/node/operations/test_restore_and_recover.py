"""``node restore`` and ``node recover`` over real replicas: a lost disk, another member's copy, and back to voting."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest
import trio

from glasslog.consensus.messages import Participation, Status
from glasslog_cli.node.status import describe_recovery
from glasslog_host.errors import OperatingError
from glasslog_node.operations.health import HealthMonitor
from glasslog_node.operations.status import status_value
from glasslog_node.submission.request_body_parser import read_json_batch
from glasslog_store import Store, backup_replica, default_guard_path
from glasslog_store.spool import Stage
from glasslog_trials import testnet as testnets
from node.memory_transport import MemoryHub
from node.test_runtime import batch, publish, reach, running
from support.command_line import invoke
from support.waiting import PATIENCE

pytestmark = pytest.mark.trio


@pytest.fixture
def testnet(tmp_path: Path) -> testnets.Testnet:
    return testnets.new_testnet(tmp_path / "net", validators=4, labs=1, time_ms=1_000)


def restore(copy: Path, node: testnets.TestnetNode, *words: str) -> str:
    """Run the command; return what it prints.

    Raises:
        OperatingError: as the command ended.
    """
    done = invoke("node", "restore", str(copy), "--node", str(node.config_path), *words, catch_exceptions=False)
    assert done.exit_code == 0
    return done.stdout


def say(view: HealthMonitor) -> str:
    """What ``node recover`` prints, by what the node answers over HTTP."""
    return "\n".join(describe_recovery(json.loads(json.dumps(status_value(view.status())))))


async def test_validator_comes_back_from_another_ones_copy(testnet: testnets.Testnet, tmp_path: Path) -> None:
    names, victim, helper = [node.name for node in testnet.nodes], *testnet.validators[:2]
    async with running(testnet, names, MemoryHub()) as nodes:
        size = await publish(nodes[testnet.labs[0].name], 1)
        await reach(nodes.values(), size)
        backup_replica(nodes[helper.name].store, tmp_path / "copy")
        assert "has not lost its state" in say(HealthMonitor(nodes[victim.name]))
    with pytest.raises(OperatingError, match=rf"^STORE-10 .*mv {victim.config.data} {victim.config.data}\.lost"):
        restore(tmp_path / "copy", victim)
    shutil.rmtree(victim.config.data)
    mark = default_guard_path(victim.config.data).read_bytes()
    assert f"glasslog node run --node {victim.config_path}" in restore(tmp_path / "copy", victim)
    assert default_guard_path(victim.config.data).read_bytes() == mark

    hub = MemoryHub()
    async with running(testnet, [victim.name, helper.name], hub) as nodes:
        view = HealthMonitor(nodes[victim.name])
        with trio.fail_after(PATIENCE):
            while "1 of the 3 required validators have answered" not in say(view):
                await trio.sleep(0.01)
        said = say(view)
        assert "restored from a backup" in said
        assert f"{helper.name} ({helper.jurisdiction}): answered" in said
        assert said.count(": absent (") == 2
        assert "Next: start the absent validators" in said
        status = json.loads(json.dumps(status_value(view.status())))
        linked = status | {"peers": [peer | {"connected": True} for peer in status["peers"]]}
        assert describe_recovery(linked)[-1].startswith("Next: wait. ")
        for other in testnet.validators[2:]:
            lost = Status(1, 1, 0, 0, 6, 0, nodes[victim.name].replica.now.wall, Participation.LOST)
            nodes[victim.name].replica.peers.heard(other.name, lost)
        assert f"QUORUM-03 {victim.name}, {testnet.validators[2].name}, " in say(view)
        for other in testnet.validators[2:]:
            nodes[victim.name].replica.peers.lost(other.name)
        async with running(testnet, [name for name in names if name not in nodes], hub):
            with trio.fail_after(PATIENCE):
                while "has not lost its state" not in say(view):
                    await trio.sleep(0.01)
            assert view.status().voting


async def test_copy_of_another_log_is_not_put_in_place(testnet: testnets.Testnet, tmp_path: Path) -> None:
    other = testnets.new_testnet(tmp_path / "other", validators=4, labs=1, time_ms=1_000, network="other.example")
    for network in (testnet, other):
        names = [node.name for node in network.nodes]
        async with running(network, names, MemoryHub()) as nodes:
            size = await publish(nodes[network.labs[0].name], 1)
            await reach(nodes.values(), size)
    victim = testnet.labs[0]
    shutil.rmtree(victim.config.data)
    with pytest.raises(OperatingError, match=r"^STORE-11 .* was not restored: .*[^.]\. Next: use another copy"):
        restore(other.validators[0].config.data, victim)
    assert not victim.config.data.exists()
    # A folder that was copied as it is holds that validator's own votes: none of them comes along.
    assert json.loads(restore(testnet.validators[0].config.data, victim, "--json"))["size"] == size
    with Store.open(victim.config.data, readonly=True) as store:
        assert not store.load().votes


@pytest.mark.journey
async def test_machine_from_an_image_notices_it_and_forks_nothing(testnet: testnets.Testnet, tmp_path: Path) -> None:
    """A20, A21: its author has closed a block since the image, and is given something else at once."""
    names, victim = [node.name for node in testnet.nodes], testnet.validators[0]
    others = [name for name in names if name != victim.name]
    async with running(testnet, names, MemoryHub()) as nodes:
        await reach(nodes.values(), await publish(nodes[victim.name], 1))
    shutil.copytree(victim.folder, tmp_path / "image")
    hub = MemoryHub()
    async with running(testnet, others[:2], hub) as needing:  # no height is final without the victim's vote
        async with running(testnet, [victim.name], hub) as nodes:
            await reach(needing.values(), await publish(nodes[victim.name], 2))
        shutil.rmtree(victim.folder)
        shutil.copytree(tmp_path / "image", victim.folder)

        async with running(testnet, [victim.name], MemoryHub()) as nodes:  # its network is not up yet
            runtime = nodes[victim.name]
            assert runtime.author is not None
            assert not runtime.store.state_lost
            await runtime.author.submit(read_json_batch(batch(3)), key="meanwhile")
            await trio.sleep(0.2)
            assert not runtime.store.unfinal_blocks()
        async with running(testnet, [victim.name], hub) as nodes:
            with trio.fail_after(PATIENCE):
                await nodes[victim.name].over.wait()
            assert "TWIN-02" in [cause.code for cause in HealthMonitor(nodes[victim.name]).status().causes]
        async with running(testnet, [victim.name, *others[2:]], hub) as nodes:
            runtime = nodes[victim.name]
            assert "the store does not have that vote" in say(HealthMonitor(runtime))
            assert runtime.author is not None
            with trio.fail_after(PATIENCE):
                await runtime.author.wait("meanwhile", Stage.PUBLISHED)
            assert not any(node.replica.accused for node in (*nodes.values(), *needing.values()))
