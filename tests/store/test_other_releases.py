"""What a release without checksums wrote is never mistaken for damage (specs/protocol/storage.md, S21)."""

from __future__ import annotations

import os
import pickle
import subprocess
import sys
import tarfile

import pytest
from tar_archives import extract_archive

from glasslog.consensus.effects import HeldBlock, StateRecovered
from glasslog.ledger.entry import number_entry
from glasslog_store import Store, backup_replica, create_guard, default_guard_path
from glasslog_store.backup import backup_full, stage_copy
from glasslog_store.spool import CloseBlock, SpoolBatch
from store.damaged_stores import require_audited, scrub
from support.audit_ledger import LAB, World, make_statement
from support.paths import TESTS
from support.released_sources import unpack_sources
from surface.stored import RELEASES

pytestmark = pytest.mark.extended

RELEASE_0_7 = "cbe8cbc0"
STEPS = """
import pickle, sys
from pathlib import Path
from glasslog_store import Store, backup, schema
from glasslog_store.spool import SpoolBatch
assert schema.SCHEMA_VERSION == 5
for step, data, *arguments in pickle.load(sys.stdin.buffer):
    if step == "restore":
        with backup.stage_copy(arguments[0], data, arguments[1]) as staged:
            staged.put_in_place()
        continue
    with Store.open(data) as store:
        store.load()
        if step == "commit":
            store.commit(*arguments)
        elif step == "submit":
            store.spool_submit(SpoolBatch(*arguments)).result()
        else:
            getattr(backup, step)(store, *arguments)
"""


@pytest.fixture(scope="module")
def run_in_0_7(tmp_path_factory):
    sources = unpack_sources(RELEASE_0_7, tmp_path_factory.mktemp("sources"))
    environment = {**os.environ, "PYTHONPATH": f"{sources}/protocol:{sources}/node"}

    def run(*steps):
        subprocess.run([sys.executable, "-c", STEPS], input=pickle.dumps(steps), env=environment, check=True)

    return run


def run_here(*steps):
    for step, data, *arguments in steps:
        if step == "restore":
            with stage_copy(arguments[0], data, arguments[1]) as staged:
                staged.put_in_place()
            continue
        with Store.open(data) as store:
            if step == "commit":
                store.commit(*arguments)
            elif step == "submit":
                store.spool_submit(SpoolBatch(*arguments)).result()
            else:
                {"backup_full": backup_full, "backup_replica": backup_replica}[step](store, *arguments)


def require_no_alarm(data):
    for readonly in (True, False):
        with Store.open(data, readonly=readonly) as store:
            store.load()
            assert not store.repaired
            if store.archived is None:
                assert not scrub(store)


@pytest.mark.parametrize("release", RELEASES)
def test_no_store_of_a_release_is_reported_as_damaged(release, tmp_path):
    for packed in (TESTS / "vectors/released" / release).glob("*.tar.xz"):
        with tarfile.open(packed) as files:
            extract_archive(files, tmp_path / packed.name)
    stores = [file.parent for file in tmp_path.rglob("data.mdb") if not file.parent.name.startswith("data.")]
    assert stores
    for data in stores:
        with Store.open(data, readonly=True) as store:
            rejected = store.rejected_total()
        require_no_alarm(data)
        with Store.open(data) as store:
            assert store.rejected_total() == rejected


def create_store(data, world):
    create_guard(default_guard_path(data), world.membership.genesis_hash)
    Store.open(data, create=True, genesis=world.genesis).close()


def log_one(world, data, number):
    """Return the steps that queue one more item, and log the one before it."""
    steps = [("submit", data, b"key-%d" % number, bytes(32), (make_statement(number),))]
    if number:
        tip = world.state.tip(LAB, world.membership.genesis_hash)
        block = world.make_block([number_entry(LAB, tip.next_entry, make_statement(number - 1))])
        closed = CloseBlock(block.ref, tip.hash, tip.next_entry, 1, block.leaf, block.entries)
        world.add_height([block])
        steps += [("commit", data, [closed, HeldBlock(block.ref, block.leaf, block.entries)])]
        steps += [("commit", data, world.records[-1])]
    return steps


@pytest.mark.processes
@pytest.mark.parametrize("is_old_first", [False, True])
def test_two_releases_take_turns_with_a_queue_a_reconfiguration_and_backups(run_in_0_7, tmp_path, is_old_first):
    first, second = (run_in_0_7, run_here) if is_old_first else (run_here, run_in_0_7)
    world, data = World(speak=True, governs=True), tmp_path / "data"
    create_store(data, world)
    first(*log_one(world, data, 0), *log_one(world, data, 1))
    require_no_alarm(data)

    steps, done = log_one(world, data, 2), len(world.records)
    world.change(renew=["institute-1.example"])
    steps += [("commit", data, records) for records in world.records[done:]]
    full, replica = tmp_path / "full", tmp_path / "replica"
    second(*steps, *log_one(world, data, 3), ("backup_full", data, full), ("backup_replica", data, replica))
    restored = {copy: tmp_path / f"from-{copy.name}" for copy in (full, replica)}
    first(*[("restore", target, copy, LAB) for copy, target in restored.items()])

    for path in (data, *restored.values()):
        require_no_alarm(path)
        require_audited(path, world)
        with Store.open(path) as store:
            assert store.state_lost == (path != data)
            assert store.spool_pending() == (() if path == restored[replica] else (make_statement(3),))


@pytest.mark.processes
def test_old_checksums_do_not_count_when_a_restored_store_reaches_their_transaction_again(run_in_0_7, tmp_path):
    world, data, restored = World(), tmp_path / "data", tmp_path / "restored"
    create_store(data, world)
    run_here(*log_one(world, data, 0), *log_one(world, data, 1), *[("commit", data, [])] * 3)
    with Store.open(data, readonly=True) as store:
        reached = store.environment.env.info()["last_txnid"]

    steps = [("backup_full", data, tmp_path / "full"), ("restore", restored, tmp_path / "full", LAB)]
    run_in_0_7(*steps, ("commit", restored, [StateRecovered(0)]))
    with Store.open(restored, readonly=True) as store:
        missing = reached - store.environment.env.info()["last_txnid"]
    steps = log_one(world, restored, 2)
    run_in_0_7(*steps, *[("commit", restored, [])] * (missing - len(steps)))

    with Store.open(restored, readonly=True) as store:
        assert store.environment.env.info()["last_txnid"] == reached
    with Store.open(restored) as store:
        assert (list(store.repaired), store.size, store.state_lost) == ([], world.state.size, False)
