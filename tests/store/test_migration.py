"""A store of any release becomes version 8 and loses nothing, whatever interrupts that (storage.md, S28)."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tarfile
import threading
import time
from contextlib import closing
from functools import partial
from itertools import count

import lmdb
import pytest

from glasslog.audit import Verdict, audit
from glasslog.trust.policy import Policy
from glasslog_host.errors import StoreError
from glasslog_reader.sources import open_source
from glasslog_store import (
    Store,
    backup_replica,
    create_guard,
    default_guard_path,
    migration,
    opening_checks,
    own_rows,
    schema,
)
from glasslog_store.archive_writer import archive_store
from glasslog_store.backup import backup_full, stage_copy
from glasslog_store.followed_store import FollowedStore
from glasslog_store.lmdb_environment import ALL_NAMES, open_environment
from glasslog_store.rebuild import rebuild_store
from glasslog_store.spool import SpoolBatch
from glasslog_store.spool_rejections import Reason
from store.damaged_stores import PAGE, Copies, Sample, fill_disk, flip_everywhere, mount_small_disk, scrub
from store.lying_disk import NEEDS_REBUILD, run_forked
from support.audit_ledger import LAB, World, flip, make_statement
from support.paths import TESTS
from support.stored_ledger import edit_rows, remove_checksums

RELEASED = TESTS / "vectors/released"
RELEASE_0_1, RELEASE_0_7 = "0c148d4", "cbe8cbc0"
RELEASES = sorted({archive.parent.name for archive in RELEASED.glob("*/*.tar.xz")})
KILLED = NEEDS_REBUILD  # `run_forked` gives this for any signal
SPOOL_TABLES = ("submissions", "eras", "sealed", "spool")
BATCHES = 3_000  # so that their copies need new pages


def unpack(archive, folder):
    with tarfile.open(archive) as files:
        files.extractall(folder, filter="tar")
    return folder


def read_version(data):
    with closing(open_environment(data, readonly=True)) as environment:
        return migration.read_version(environment)


def read_content(data):
    """Return all rows except those that a migration may change: the version, checksums, copies and journal's state."""
    changing = (schema.META_SCHEMA, schema.META_CHECKSUMS, schema.META_EPOCH_START)
    changing += (schema.META_JOURNALED, schema.META_SPOOL_EPOCH, schema.META_SPOOL_LOSS)
    rows = {}
    with closing(open_environment(data, readonly=True)) as environment, environment.read() as txn:
        for name in set(ALL_NAMES) - {"copies", "checks"}:
            if (table := getattr(environment.db, name)) is not None:
                rows |= {(name, bytes(key)): bytes(value) for key, value in txn.cursor(table)}
    return {(name, key): value for (name, key), value in rows.items() if name != "meta" or not key.startswith(changing)}


def require_migrated(data, content):
    """Open a store as its node does, and require that it has this content, all checksums, and no damage."""
    with Store.open(data) as store:
        assert list(store.repaired) == []
        opening_checks.require_intact(store.environment)
        store.load()
        if store.archived is None:  # a sample's archive has moved
            assert scrub(store) == []
    assert read_version(data) == 8
    assert read_content(data) == content


# --- the releases' stores -------------------------------------------------------------------------


@pytest.mark.parametrize(
    "release", [pytest.param(each, marks=() if each == RELEASE_0_1 else pytest.mark.extended) for each in RELEASES]
)
def test_each_store_of_a_release_is_read_unchanged_and_migrated_once(release, tmp_path):
    for archive in (RELEASED / release).glob("*.tar.xz"):
        unpack(archive, tmp_path / archive.name)
    stores = [file.parent for file in tmp_path.rglob("data.mdb") if not file.parent.name.startswith("data.")]
    assert stores
    for data in stores:
        stored, version, content = (data / "data.mdb").read_bytes(), read_version(data), read_content(data)
        with Store.open(data, readonly=True) as store:
            opening_checks.require_intact(store.environment)
            store.load()
            if not default_guard_path(data).exists():  # or else opening the copy would write that its state is lost
                create_guard(default_guard_path(data), store.genesis_hash)
        assert (data / "data.mdb").read_bytes() == stored

        with Store.open(data) as store:
            assert (store.migrated_from, list(store.repaired)) == (version, [])
        require_migrated(data, content)
        with Store.open(data) as store:
            assert store.migrated_from is None
            genesis = store.load().genesis

        # The journal now has all that waits, and every key.
        shutil.rmtree(data)
        Store.open(data, create=True, genesis=genesis).close()
        assert select_spool(read_content(data)) == select_spool(content)


def select_spool(content):
    """Return the keys, the entry numbers, the closed blocks and the waiting items among a store's rows."""
    return {(name, key): value for (name, key), value in content.items() if name in SPOOL_TABLES}


@pytest.mark.parametrize("way", ["opened", "rebuilt", "backed up"])
@pytest.mark.parametrize("name", ["continued", "restored"])
def test_stale_checksums_after_a_rollback_are_no_damage(tmp_path, name, way):
    """See ``vectors/released/make_rollback.py``."""
    data = unpack(RELEASED / RELEASE_0_7 / "rollback.tar.xz", tmp_path) / name
    expected = json.loads((tmp_path / "expected.json").read_text())[name]
    with Store.open(data, readonly=True) as store:
        assert store.environment.meta(schema.META_CHECKSUMS) is not None
        genesis = store.load().genesis
        backup_full(store, tmp_path / "full")
    if way == "rebuilt":
        assert rebuild_store(data, genesis, may_start_over=False).has_kept_state
    if way == "backed up":
        shutil.rmtree(data)
        with stage_copy(tmp_path / "full", data, LAB) as staged:
            staged.put_in_place()

    require_migrated(data, read_content(data))
    with Store.open(data) as store:
        assert store.state_lost == (way == "backed up")
        assert (store.size, store.hash_reader(store.size).root().hex()) == (expected["size"], expected["root"])
        assert [item.hex() for item in store.spool_pending()] == [expected["waiting"]]
        assert [store.submission(key.encode()).position for key in expected["keys"]] == [*range(len(expected["keys"]))]
    with open_source(str(data)) as source:
        report = audit(source, Policy.parse((tmp_path / f"{name}.policy").read_bytes()))
    assert (report.findings.kept, report.verdict) == ([], Verdict.INTACT)


def test_a_reader_of_a_store_with_absent_tables_follows_its_migration(tmp_path):
    data = unpack(RELEASED / RELEASE_0_1 / "stored.tar.xz", tmp_path) / "network/lab-1.example/data"
    with Store.open(data, readonly=True) as store:
        genesis = store.load().genesis
    with closing(FollowedStore(data, genesis, follows=True)) as followed:
        with followed.read() as store:
            assert store.environment.db.copies is None
            size = store.size
        code = "import sys, pathlib, glasslog_store; glasslog_store.Store.open(pathlib.Path(sys.argv[1])).close()"
        subprocess.run([sys.executable, "-c", code, data], check=True)
        with followed.read() as store:
            assert store.environment.db.copies is not None
            assert store.size == size


# --- a store with something of everything ---------------------------------------------------------


@pytest.fixture(scope="module")
def plain(tmp_path_factory):
    return Sample(tmp_path_factory.mktemp("plain"))


@pytest.fixture
def sample(plain):
    plain.reset()
    return plain


@pytest.fixture
def old(sample):
    """The sample without checksums."""
    with edit_rows(sample.data) as (txn, db):
        remove_checksums(txn, db, version=2)
    return sample


def test_another_networks_store_keeps_its_version(old):
    with pytest.raises(StoreError, match="STORE-04"):
        Store.open(old.data, genesis=World(validators=5).genesis)
    assert read_version(old.data) == 2


@pytest.mark.parametrize("backup", [backup_replica, backup_full])
def test_a_backup_of_an_earlier_version_is_migrated_after_its_restore(old, tmp_path, backup):
    with Store.open(old.data, readonly=True) as store:
        backup(store, tmp_path / "copy")
    assert (read_version(old.data), read_version(tmp_path / "copy")) == (2, 2)
    shutil.rmtree(old.data)
    shutil.rmtree(old.journal)
    with stage_copy(tmp_path / "copy", old.data, LAB) as staged:
        staged.put_in_place()
    require_migrated(old.data, read_content(tmp_path / "copy"))


def test_archiving_migrates_a_store(old):
    archive_store(old.data, old.archive, 512)
    assert read_version(old.data) == 8
    with Store.open(old.data) as store:
        assert (list(store.repaired), scrub(store)) == ([], [])
        assert {name: read() for name, read in old.list_reads(store).items()} == old.answers[old.height]


# --- interruptions --------------------------------------------------------------------------------


def copy_with_long_queue(sample, folder):
    """Return a copy of the sample without checksums, with many submissions and without free pages."""
    with Store.open(sample.data) as store:
        batches = [SpoolBatch(b"more-%d" % each, bytes(32), (make_statement(each),)) for each in range(BATCHES)]
        store.spool_submit_all(batches).result()
    with edit_rows(sample.data) as (txn, db):
        remove_checksums(txn, db, version=2)
    data = folder / "data"
    data.mkdir(parents=True)
    with lmdb.open(str(sample.data), max_dbs=len(ALL_NAMES), lib_version=0) as env:
        env.copy(str(data), compact=True)
    shutil.copy(default_guard_path(sample.data), default_guard_path(data))
    return data


def migrate(data, at_commit=lambda: None):
    """Open a store, and call a function before and after each transaction of its migration."""

    def trace(frame, event, _argument):
        if frame.f_code is migration._write.__wrapped__.__code__ and event in ("call", "return"):
            at_commit()

    sys.setprofile(trace)
    Store.open(data).close()
    sys.setprofile(None)
    return "finished"


def kill():
    os.kill(os.getpid(), signal.SIGKILL)


@pytest.fixture
def in_small_steps(monkeypatch):
    monkeypatch.setattr(migration, "_SUBMISSIONS_PER_COMMIT", BATCHES // 3)


@pytest.mark.usefixtures("in_small_steps")
def test_a_kill_around_any_transaction_loses_nothing(sample, tmp_path):
    original = copy_with_long_queue(sample, tmp_path / "original")
    content = read_content(original)

    def kill_at(calls, number):
        if next(calls) == number:
            kill()

    versions = []
    for number in count(2, 2):  # the profiler reports each of these points twice
        data = shutil.copytree(original.parent, tmp_path / str(number)) / "data"
        result = run_forked(partial(migrate, data, partial(kill_at, count(1), number)))
        versions.append(read_version(data))
        assert read_content(data) == content
        require_migrated(data, content)
        if result != KILLED:
            break
    assert versions == [2] * 11 + [8] * 2, "six transactions, of which only the last writes the version"


@pytest.mark.extended
@pytest.mark.usefixtures("in_small_steps")
def test_kills_at_any_time_lose_nothing(sample, tmp_path):
    """LMDB releases the interpreter's lock while it writes, so a timer also fires inside a commit."""
    original = copy_with_long_queue(sample, tmp_path / "original")
    content = read_content(original)

    def copy_original():
        shutil.rmtree(tmp_path / "node", ignore_errors=True)
        return shutil.copytree(original.parent, tmp_path / "node") / "data"

    def open_for(data, seconds):
        threading.Timer(seconds, kill).start()
        started = time.monotonic()
        Store.open(data).close()
        return str(time.monotonic() - started)

    whole = float(run_forked(partial(open_for, copy_original(), 600)))
    unfinished = 0
    for step in range(50):
        data = copy_original()
        for _ in range(2):  # the second kill interrupts the continuation
            run_forked(partial(open_for, data, whole * step / 50))
            unfinished += read_version(data) == 2
        require_migrated(data, content)
    assert unfinished


@pytest.mark.extended
@pytest.mark.usefixtures("in_small_steps")
def test_a_disk_that_fills_at_any_point_loses_nothing(sample, tmp_path):
    original = copy_with_long_queue(sample, tmp_path / "original")
    content = read_content(original)
    commits = set()
    with mount_small_disk(tmp_path / "disk") as disk:
        for pages in count(0, 6):
            data = shutil.copytree(original.parent, disk / "node") / "data"
            with Store.open(data, readonly=True):  # a node's store has its lock file already
                filler = fill_disk(disk, leaving=pages * PAGE)
            try:
                Store.open(data).close()
                break
            except StoreError as error:
                failure = error
            assert failure.code == "STORE-05"
            is_migrated = "the disk is full; nothing is lost" not in failure.fact
            if is_migrated:  # the spool's journal is written afterwards
                assert re.search("No space left|disk is full", failure.fact)
            assert (read_version(data), read_content(data)) == (8 if is_migrated else 2, content)
            with Store.open(data, readonly=True) as store:
                commits.add(store.environment.env.info()["last_txnid"])
            filler.unlink()
            require_migrated(data, content)
            shutil.rmtree(disk / "node")
        require_migrated(data, content)
    assert len(commits) >= 4, "the disk did not fill in the later transactions"


# --- damage from before the migration -------------------------------------------------------------


def change_row(data, table, key, at):
    """Flip a bit of the first row from a key on. Return its key and its right value."""
    with edit_rows(data) as (txn, db):
        cursor = txn.cursor(getattr(db, table))
        assert cursor.set_range(key)
        key, value = cursor.item()
        txn.put(key, flip(value, at % len(value)), db=getattr(db, table))
    return key, value


@pytest.mark.parametrize(
    ("table", "key", "at"),
    [
        ("meta", schema.META_GENESIS, 0),
        ("meta", schema.META_EDGE, -1),
        ("meta", schema.META_FLOOR, -1),
        ("meta", schema.META_FINALIZE, -1),
        ("meta", schema.META_COSIGN, 10),
        ("meta", schema.META_SPOOL, 0),
        ("meta", schema.META_PUBLISHED, 7),
        ("tips", b"", 10),
        ("votes", b"", -1),
        ("proposals", b"", -1),
        ("epochs", b"", -10),
    ],
)
def test_a_damaged_own_row_gets_no_checksum(old, table, key, at):
    change_row(old.data, table, key, at)
    damaged = old.file.read_bytes()
    with pytest.raises(StoreError, match="STORE-03"):
        Store.open(old.data)
    assert old.file.read_bytes() == damaged


def test_a_missing_tip_gets_no_checksum(old):
    with edit_rows(old.data) as (txn, db):
        assert txn.delete(LAB.encode(), db=db.tips)
    with pytest.raises(StoreError, match=r"STORE-03 .*tip"):
        Store.open(old.data)


@pytest.mark.parametrize("has_stale_copy", [False, True])
def test_a_damaged_checkpoint_is_replaced_by_a_valid_copy_or_deleted(sample, has_stale_copy):
    with edit_rows(sample.data) as (txn, db):
        if not has_stale_copy:
            remove_checksums(txn, db)
        txn.put(schema.META_SCHEMA, schema.u64(2), db=db.meta)
        txn.put(schema.SCHEMA_COPY, schema.u64(2), db=db.copies)
    day, right = change_row(sample.data, "notes", b"", 10)
    with Store.open(sample.data) as store:
        assert list(store.repaired) == ["a retained checkpoint"]
    assert read_content(sample.data).get(("notes", day)) == (right if has_stale_copy else None)


def test_a_queued_item_that_differs_from_its_check_before_a_rollback_is_rejected(sample):
    with edit_rows(sample.data) as (txn, db):
        txn.put(schema.META_SCHEMA, schema.u64(2), db=db.meta)
        txn.put(schema.SCHEMA_COPY, schema.u64(2), db=db.copies)
    batch = sample.batches[-1]
    flip_everywhere(sample.file, batch.items[1])
    shutil.rmtree(sample.journal)
    with Store.open(sample.data) as store:
        assert store.migrated_from == 2
        assert {place: each.reason for place, each in store.submission(batch.key).rejected.items()} == {
            1: Reason.DAMAGED
        }


def test_an_impossible_submission_gets_no_copy(old):
    key, _ = change_row(old.data, "submissions", b"", 32)  # its position
    shutil.rmtree(old.journal)
    with Store.open(old.data) as store:
        assert list(store.repaired) == ["the record of a submission"]
        assert store.submission(key) is None
        assert all(store.submission(batch.key) for batch in old.batches[1:])


def test_damage_to_the_log_is_still_found_and_repaired_afterwards(old):
    flip_everywhere(old.file, old.world.leaves[100])
    with Store.open(old.data) as store:
        assert scrub(store, Copies(old.world))
        assert store.entry(100) == old.world.leaves[100]


# --- afterwards -----------------------------------------------------------------------------------


@pytest.fixture
def migrated(old):
    Store.open(old.data).close()
    return old


@pytest.mark.parametrize("loss", ["checksums", "checksums and copies", "checksums and version", "commit"])
def test_missing_or_stale_checksums_are_damage(migrated, tmp_path, loss):
    with edit_rows(migrated.data) as (txn, db):
        txn.put(b"unchecked", b"", db=db.meta)
        txn.delete(b"unchecked", db=db.meta)
        if "checksums" in loss:
            txn.delete(schema.META_CHECKSUMS, db=db.meta)
            txn.delete(schema.CHECKSUMS_COPY, db=db.copies)
        if "copies" in loss:
            txn.drop(db.copies, delete=False)
        if "version" in loss:
            txn.put(schema.META_SCHEMA, schema.u64(7), db=db.meta)
    with pytest.raises(StoreError, match=r"STORE-03 .*checksums"):
        Store.open(migrated.data)
    for backup in (backup_replica, backup_full):
        with pytest.raises(StoreError, match="STORE-03"), Store.open(migrated.data, readonly=True) as store:
            backup(store, tmp_path / "copy")
    with pytest.raises(StoreError, match="STORE-03"):
        archive_store(migrated.data, migrated.archive, 512)


def test_a_version_that_damage_has_lowered_is_repaired_and_starts_no_migration(migrated):
    with edit_rows(migrated.data) as (txn, db):
        own_rows.protect(txn, db)
        txn.put(schema.META_SCHEMA, schema.u64(1), db=db.meta)
    with Store.open(migrated.data) as store:
        assert (store.migrated_from, list(store.repaired)) == (None, ["the table meta"])


@pytest.mark.parametrize("backup", [backup_replica, backup_full])
def test_a_copy_with_a_wrong_row_and_matching_checksums_is_not_restored(sample, tmp_path, backup):
    with Store.open(sample.data, readonly=True) as store:
        backup(store, tmp_path / "copy")
    change_row(tmp_path / "copy", "meta", schema.META_FINALIZE, -1)
    with edit_rows(tmp_path / "copy") as (txn, db):
        own_rows.protect(txn, db)
    with stage_copy(tmp_path / "copy", tmp_path / "data", LAB) as staged, pytest.raises(StoreError, match="STORE-03"):
        staged.put_in_place()
    assert not (tmp_path / "data").exists()


def test_a_missing_table_is_damage(migrated):
    with edit_rows(migrated.data) as (txn, db):
        txn.delete(schema.META_CHECKSUMS, db=db.meta)
        txn.drop(db.checks, delete=True)
    for readonly in (True, False):
        with pytest.raises(StoreError, match="STORE-03"):
            Store.open(migrated.data, readonly=readonly)


def test_a_queued_item_without_a_check_comes_from_the_journal(migrated):
    with Store.open(migrated.data) as store:
        waiting = store.spool_pending()
    with edit_rows(migrated.data) as (txn, db):
        cursor = txn.cursor(db.spool)
        assert cursor.last()
        assert txn.delete(b"i" + cursor.key(), db=db.checks)
        own_rows.protect(txn, db)
    with Store.open(migrated.data) as store:
        assert list(store.repaired) == ["the queue of submissions"]
        assert (store.spool_pending(), store.rejected_total().count) == (waiting, 0)


def test_a_submission_without_a_copy_is_found_by_a_scrub(migrated):
    with edit_rows(migrated.data) as (txn, db):
        assert txn.delete(b"s" + migrated.batches[0].key, db=db.checks)
        own_rows.protect(txn, db)
    with Store.open(migrated.data) as store:
        assert scrub(store, Copies(migrated.world))
        assert not scrub(store)
