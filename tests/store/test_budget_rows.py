"""Every way to get a store gives the same byte budgets, and no copy brings wrong ones into a node (L18)."""

import shutil
import sys
from dataclasses import replace

import pytest

from glasslog.consensus.effects import EpochBegun, FinalHeight
from glasslog_host.errors import StoreError
from glasslog_reader.mirror.store_records import read_records
from glasslog_reader.sources.static_tiles import TilesFolder
from glasslog_store import Store, backup_replica, own_rows, schema
from glasslog_store.archive_writer import archive_store
from glasslog_store.backup import backup_full, stage_copy, stage_records
from glasslog_store.rebuild import rebuild_store
from glasslog_store.spool import AdoptTip
from support.audit_ledger import LAB, OTHER_LAB, make_author
from support.budget_logs import make_spent_world, spend
from support.command_line import run_cli
from support.stored_ledger import edit_rows, remove_checksums, write_store

ROW = schema.META_PAID_UNTIL + LAB.encode()


@pytest.fixture(scope="module")
def world():
    """The first lab's blocks can be archived, and it has left. Its budget counts again if it returns."""
    world = make_spent_world()
    world.change(come=[make_author(OTHER_LAB)], drop=[LAB])
    world.add_height(world.make_blocks(OTHER_LAB, [200]))
    world.publish()
    assert world.state.paid_until.keys() == {LAB, OTHER_LAB}
    return world


@pytest.fixture
def data(tmp_path, world):
    """The store of the second lab's node."""
    with Store.open(write_store(tmp_path / "data", world)) as store:
        store.commit([AdoptTip(OTHER_LAB, world.state.frontier[OTHER_LAB])])
    return tmp_path / "data"


def load_budgets(data):
    with Store.open(data) as store:
        return store.load().paid_until


def back_up(data, backup):
    with Store.open(data, readonly=True) as store:
        backup(store, data.with_name("copy"))
    return data.with_name("copy")


def restore(copy):
    with stage_copy(copy, copy.with_name("restored"), OTHER_LAB) as staged:
        staged.put_in_place()
    return copy.with_name("restored")


@pytest.mark.parametrize("backup", [backup_replica, backup_full])
def test_a_restarted_an_archived_and_a_restored_store_have_the_budgets(data, world, backup):
    assert load_budgets(data) == world.state.paid_until
    assert archive_store(data, data.with_name("archive")).size == 256
    assert load_budgets(data) == world.state.paid_until
    assert load_budgets(restore(back_up(data, backup))) == world.state.paid_until


def test_a_store_that_is_built_from_public_files_has_the_budgets(data, world, tmp_path):
    assert run_cli("log", "mirror", "sync", tmp_path / "mirror", "--log", data).returncode == 0
    records = read_records(TilesFolder(tmp_path / "mirror"), world.genesis, world.policy, lambda *_: None)
    with stage_records(world.genesis, records, tmp_path / "new") as staged:
        staged.put_in_place()
    assert load_budgets(tmp_path / "new") == world.state.paid_until


def test_heights_that_a_reconfiguration_makes_final_are_charged(tmp_path):
    world = make_spent_world()
    assert spend(world, 1, after_ms=60_000)
    *held, final = world.records.pop()
    count = len(world.records)
    world.change()
    (begun,) = world.records[count]
    assert isinstance(final, FinalHeight)
    assert isinstance(begun, EpochBegun)
    world.records[count] = (*held, replace(begun, made_final=(final,)))
    assert load_budgets(write_store(tmp_path / "data", world)) == world.state.paid_until


@pytest.mark.parametrize("is_rebuilt", [False, True], ids=["opened", "rebuilt"])
def test_a_damaged_budget_is_repaired(data, world, is_rebuilt):
    file = data / "data.mdb"
    key = len(ROW).to_bytes(2, sys.byteorder) + ROW  # as LMDB stores it; the key of its copy is longer
    right = key + schema.u64(world.state.paid_until[LAB])
    assert right in file.read_bytes()
    file.write_bytes(file.read_bytes().replace(right, key + schema.u64(1)))
    if is_rebuilt:
        assert rebuild_store(data, world.genesis, may_start_over=False).has_kept_state
    assert load_budgets(data) == world.state.paid_until


@pytest.mark.parametrize("backup", [backup_replica, backup_full])
@pytest.mark.parametrize(
    ("value", "status"), [(schema.u64(1), 1), (None, 2), (b"short", 2)], ids=["wrong", "gone", "short"]
)
def test_an_audit_does_not_pass_a_copy_with_a_wrong_budget(data, world, backup, value, status):
    copy = back_up(data, backup)
    with edit_rows(copy) as (txn, db):
        txn.delete(ROW, db=db.meta)
        if value is not None:
            txn.put(ROW, value, db=db.meta)
        own_rows.protect(txn, db)
    (policy := data.with_name("policy")).write_bytes(world.policy.format())
    if value == b"short":
        with pytest.raises(StoreError, match=r"^STORE-03 "):
            back_up(shutil.copytree(copy, data.parent / "other/data"), backup_replica)
    audited = run_cli("audit", "--log", copy, "--policy", policy)
    assert audited.returncode == status
    assert ("STORE-03" if value == b"short" else f"budget of {LAB}") in audited.stdout + audited.stderr


@pytest.mark.parametrize("version", [7, schema.SCHEMA_VERSION])
def test_a_full_copy_cannot_hide_a_budget_from_the_audit_among_its_second_copies(data, world, version):
    """Its checksums name a commit that only the restored store reaches, which would then "repair" the audited row."""
    copy = back_up(data, backup_full)
    with edit_rows(copy) as (txn, db):
        txn.put(schema.META_SCHEMA, schema.u64(version), db=db.meta)
        right = txn.get(ROW, db=db.meta)
        txn.put(ROW, schema.u64(1), db=db.meta)
        own_rows.protect(txn, db)
        txn.put(ROW, right, db=db.meta)
        forged = replace(own_rows.Checksums.decode(txn.get(schema.META_CHECKSUMS, db=db.meta)), commit=2).encode()
        txn.put(schema.META_CHECKSUMS, forged, db=db.meta)
        txn.put(schema.CHECKSUMS_COPY, forged, db=db.copies)
    if version == schema.SCHEMA_VERSION:
        with pytest.raises(StoreError, match=r"^STORE-03 .*checksums of the last commit"):
            restore(copy)
    else:
        assert load_budgets(restore(copy)) == world.state.paid_until


@pytest.mark.parametrize(("row", "added"), [(ROW, 1 << 32), (ROW + b"x", 0)], ids=["time", "name"])
def test_an_impossible_budget_in_a_store_without_checksums_is_not_used(data, world, row, added):
    copy = back_up(data, backup_replica)
    with edit_rows(copy) as (txn, db):
        remove_checksums(txn, db, version=7)
        txn.put(row, schema.u64(world.state.paid_until[LAB] + added), db=db.meta)
    with pytest.raises(StoreError, match=r"^STORE-03 .*an author's budget"):
        load_budgets(copy)
