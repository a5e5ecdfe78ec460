"""``node restore`` from a URL or a mirror's folder: the rebuilt store, refusals, and the node's return to voting."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest
import trio

from glasslog.crypto.tiles import entries_path
from glasslog.errors import MissingError
from glasslog_host.errors import OperatingError
from glasslog_node.operations.health import HealthMonitor
from glasslog_reader.mirror.store_records import read_records
from glasslog_reader.sources.static_tiles import TilesFolder
from glasslog_store import Store
from glasslog_store.backup import stage_records
from glasslog_trials import testnet as testnets
from node.memory_transport import MemoryHub
from node.operations.test_restore_and_recover import restore
from node.test_runtime import publish, reach, running
from support.audit_ledger import LAB, OTHER_LAB, World, flip
from support.command_line import run_cli
from support.stored_ledger import write_store
from support.waiting import PATIENCE
from support.web_server import serve_folder


def test_the_rebuilt_store_equals_the_original_across_reconfigurations(tmp_path: Path) -> None:
    world, mirror = World(speak=True, governs=True), tmp_path / "mirror"
    for validator in world.membership.validators[:2]:
        world.add_height([*world.make_blocks(LAB, [200, 3]), *world.make_blocks(OTHER_LAB, [2])], skip_views=1)
        world.change(renew=[validator.name])
    world.add_height(world.make_blocks(LAB, [5]))
    world.publish()
    assert run_cli("log", "mirror", "sync", "--log", write_store(tmp_path / "original", world), mirror)[0] == 0

    def rebuild(data: Path) -> None:
        records = read_records(TilesFolder(mirror), world.genesis, world.policy, lambda *_: None)
        with stage_records(world.genesis, records, data) as staged:
            staged.put_in_place()

    rebuild(tmp_path / "data")
    with Store.open(tmp_path / "original", readonly=True) as old, Store.open(tmp_path / "data", readonly=True) as new:
        for name in ("last_final", "edge", "frontier", "epochs", "handover", "published"):
            assert getattr(new.load(), name) == getattr(old.load(), name)
        for height in range(1, old.height + 1):
            assert new.finalized_height(height) == old.finalized_height(height)
        assert list(new.leaves(0, new.size)) == world.leaves
        assert new.kept_notes() == old.kept_notes()
        assert new.state_lost
    (mirror / "change/2").unlink()
    with pytest.raises(MissingError, match="change/2 is missing"):
        rebuild(tmp_path / "other")
    assert not (tmp_path / "other").exists()


@pytest.mark.journey
@pytest.mark.trio
async def test_a_validator_restores_from_a_url_catches_up_and_votes(tmp_path: Path) -> None:
    testnet, mirror = testnets.new_testnet(tmp_path / "net", validators=4, labs=1, time_ms=1_000), tmp_path / "mirror"
    names, (victim, helper, *_), lab = [node.name for node in testnet.nodes], testnet.validators, testnet.labs[0]
    async with running(testnet, names, MemoryHub()) as nodes:
        await reach(nodes.values(), await publish(nodes[lab.name], 1))
    assert run_cli("log", "mirror", "sync", "--log", lab.config.data, mirror)[0] == 0
    async with running(testnet, names, MemoryHub()) as nodes:
        await reach(nodes.values(), await publish(nodes[victim.name], 2))
    shutil.rmtree(victim.config.data)
    shutil.rmtree(lab.config.data)

    (bundle,) = (mirror / f"{entries_path(0)}.p").iterdir()
    original = bundle.read_bytes()
    bundle.write_bytes(flip(original, len(original) - 5))
    with pytest.raises(OperatingError, match=r"^STORE-11 .*tile/entries/000.* not in the checkpoint's tree"):
        restore(mirror, victim)
    assert not victim.config.data.exists()
    bundle.write_bytes(original)
    stranger = testnets.new_testnet(tmp_path / "other", validators=4, labs=1, time_ms=1_000).labs[0]
    with pytest.raises(OperatingError, match=r"^STORE-11 .*does not begin with this node's genesis"):
        restore(mirror, stranger)

    assert "The copy passed the audit" in restore(mirror, lab)
    with serve_folder(mirror) as url:
        assert run_cli("node", "restore", url, "--node", victim.config_path)[0] == 0
    hub = MemoryHub()
    async with running(testnet, [name for name in names if name != helper.name], hub) as nodes:
        assert nodes[victim.name].store.state_lost
        async with running(testnet, [helper.name], hub):
            with trio.fail_after(PATIENCE):
                while not HealthMonitor(nodes[victim.name]).status().voting or nodes[lab.name].store.state_lost:
                    await trio.sleep(0.01)
        await reach(nodes.values(), await publish(nodes[lab.name], 3))  # the quorum now needs the restored validator
        assert not any(node.replica.accused for node in nodes.values())
