"""A store gives the right data or an error whatever its disk returns, and is repaired (storage.md, S20 to S25)."""

from __future__ import annotations

import os
import shutil
import signal
from dataclasses import replace
from itertools import count

import pytest

from glasslog.encoding.statement import ENVELOPE_TYPE
from glasslog_host.errors import StoreError
from glasslog_store import Store, backup_replica, create_guard, default_guard_path, rebuild, schema
from glasslog_store.lmdb_environment import ALL_NAMES, FULL_BYTES
from glasslog_store.own_rows import OWN_TABLES
from glasslog_store.page_reader import PageReader
from glasslog_store.rebuild import rebuild_store
from glasslog_store.spool import SpoolBatch
from glasslog_store.spool_rejections import Reason
from store.damaged_stores import (
    PAGE,
    Copies,
    Sample,
    fill_disk,
    flip_everywhere,
    mount_small_disk,
    require_audited,
    scrub,
)
from store.lying_disk import NEEDS_REBUILD, Fault, Trial, run_forked
from support.audit_ledger import LAB, World, flip
from support.seeds import divide_seeds


@pytest.fixture(scope="module")
def plain(tmp_path_factory):
    return Sample(tmp_path_factory.mktemp("plain"))


@pytest.fixture(scope="module")
def archived(tmp_path_factory):
    return Sample(tmp_path_factory.mktemp("archived"), is_archived=True)


@pytest.fixture
def sample(plain):
    plain.reset()
    return plain


def zero_page(sample, table):
    Fault("zeroed", table, sample.pages[table][-1] * PAGE, bytes(PAGE)).inject(sample.file)


def require_whole(sample):
    with Store.open(sample.data) as store:
        scrub(store, Copies(sample.world))
        assert {name: read() for name, read in sample.list_reads(store).items()} == sample.answers[sample.height]
    require_audited(sample.data, sample.world)


@pytest.mark.parametrize("seed", divide_seeds(range(24), at_landing=[4, 6]))
def test_any_fault_gives_right_answers_or_errors_and_is_repaired(request, seed):
    Trial(request.getfixturevalue("archived" if seed % 2 else "plain"), seed).run()


def test_a_table_that_cannot_be_found_is_not_replaced_by_an_empty_one(sample):
    start = sample.pages["LMDB's tables"][0] * PAGE
    at = sample.file.read_bytes().index(b"votes", start)
    Fault("flipped", "LMDB's tables", at + 4, b"r").inject(sample.file)
    with pytest.raises(StoreError, match="STORE-03"):
        Store.open(sample.data)
    assert rebuild_store(sample.data, sample.world.genesis, may_start_over=False).has_kept_state
    require_whole(sample)


@pytest.mark.parametrize("has_journal", [True, False])
def test_a_damaged_own_block_makes_the_store_lost_and_keeps_its_items(sample, has_journal):
    with Store.open(sample.data) as store:
        block, queued = store.unfinal_blocks()[-1], store.spooled_batches(0)
    flip_everywhere(sample.file, block.header)
    if not has_journal:
        shutil.rmtree(sample.journal)
    with Store.open(sample.data) as store:
        assert store.lost_reason == "one of its own blocks was damaged"
        held = [each for each in store.unfinal_blocks() if each.ref == block.ref]
        assert held == ([block] if has_journal else [])
        assert store.spooled_batches(0) == queued


def test_a_damaged_item_is_taken_from_the_journal(sample):
    with Store.open(sample.data) as store:
        store.spool_submit(SpoolBatch(b"key", bytes(32), (b"will be damaged",))).result()
        queued = store.spooled_batches(0)
    flip_everywhere(sample.file, b"will be damaged")
    with Store.open(sample.data) as store:
        assert store.submission(b"key").rejected == {}
        assert store.spooled_batches(0) == queued


def test_envelopes_after_an_item_without_an_intact_copy_wait_for_their_sender_and_other_items_stay(sample):
    envelope = ENVELOPE_TYPE.encode()
    batch = SpoolBatch(b"key", bytes(32), (b"earlier " + envelope, b"will be damaged", b"later " + envelope, b"plain"))
    with Store.open(sample.data) as store:
        store.spool_submit(batch).result()
    flip_everywhere(sample.file, b"will be damaged")
    flip_everywhere(sample.journal / "queue", b"will be damaged")
    with Store.open(sample.data) as store:
        reasons = {place: rejection.reason for place, rejection in store.submission(b"key").rejected.items()}
        assert reasons == {1: Reason.DAMAGED, 2: Reason.AFTER_DAMAGED}
        store.spool_submit(replace(batch, items=batch.items[1:3], places=(1, 2))).result()
        assert store.spooled_batches(0)[1][-1][1] == list(batch.items[1:3])


def test_a_replica_copy_has_no_copy_of_a_private_row(sample, tmp_path):
    with Store.open(sample.data) as store:
        backup_replica(store, tmp_path / "copy")
    with Store.open(tmp_path / "copy", readonly=True) as copy, copy.environment.read() as txn:
        db = copy.environment.db
        filled = {name for name in ALL_NAMES if txn.stat(getattr(db, name))["entries"]}
        names = {bytes(key) for key, _ in txn.cursor(db.meta)}
        copied = {(OWN_TABLES[key[0]], bytes(key[1:])) for key, _ in txn.cursor(db.copies)}
    assert {name for name, _ in copied} <= filled
    assert {key for name, key in copied if name == "meta"} == names
    assert not filled & {"checks", "votes", "proposals", "pending", "spool", "submissions", "sealed", "eras"}
    public = {b"schema", b"genesis", b"generation", b"edge", b"floor", b"finalize", b"published", b"lost", b"checksums"}
    assert {name for name in names if not name.startswith(schema.META_EPOCH_START)} == public


@pytest.mark.extended
@pytest.mark.parametrize("is_changed", [False, True])
def test_an_archived_file_is_replaced_from_peers(archived, is_changed):
    archived.reset()
    file = archived.archive / "tile/entries/001"
    right = file.read_bytes()
    file.unlink()
    if is_changed:
        file.write_bytes(flip(right, 500))
    with Store.open(archived.data) as store:
        assert scrub(store, Copies(archived.world, has_mirror=False, lie=True))
    assert file.read_bytes() == right


@pytest.mark.extended
def test_a_tile_of_level_1_is_verified_and_recomputed_without_another_copy(tmp_path):
    world, data = World(), tmp_path / "data"
    create_guard(default_guard_path(data), world.membership.genesis_hash)
    with Store.open(data, create=True, genesis=world.genesis) as store:
        while world.state.size < 66_000:
            world.add_height(world.make_blocks(LAB, (3_000,) * 2))
            store.commit(world.records[-1])
        proof = store.hash_reader(store.size).inclusion_proof(300)
    flip_everywhere(data / "data.mdb", world.tiles[1, 0][:96])
    flip_everywhere(data / "data.mdb", world.tiles[0, 7][:96])
    with Store.open(data) as store:
        for read in (lambda: store.entry(300), lambda: store.tile(1, 0), lambda: store.entry_bundle(200)):
            with pytest.raises(StoreError, match="STORE-17"):
                read()
        assert store.entry(65_536) == world.leaves[65_536]
        assert scrub(store, Copies(world, has_peers=False, has_mirror=False))
        assert not scrub(store)
        assert store.hash_reader(store.size).inclusion_proof(300) == proof


# --- interruptions --------------------------------------------------------------------------------


def kill_at_call(owner, name, number):
    """Make this process kill itself after so many calls of a function."""
    function, calls = getattr(owner, name), count(1)

    def call(*arguments):
        result = function(*arguments)
        if next(calls) == number:
            os.kill(os.getpid(), signal.SIGKILL)
        return result

    setattr(owner, name, call)


@pytest.mark.extended
@pytest.mark.parametrize(("step", "number"), [("_write_rows", 3), ("_set_aside", 1), ("replace_data_file", 1)])
def test_a_rebuild_that_is_killed_can_be_repeated_and_keeps_the_old_file(sample, step, number):
    zero_page(sample, "heights")
    damaged = sample.file.read_bytes()

    def rebuild_until_killed():
        kill_at_call(rebuild, step, number)
        return str(rebuild_store(sample.data, sample.world.genesis, may_start_over=False))

    assert run_forked(rebuild_until_killed) == NEEDS_REBUILD
    assert rebuild_store(sample.data, sample.world.genesis, may_start_over=False).has_kept_state
    assert damaged in [file.read_bytes() for file in sample.data.glob("damaged-*/data.mdb")]
    require_whole(sample)


@pytest.mark.extended
@pytest.mark.parametrize("number", [1, 2])
def test_a_repair_that_is_killed_can_be_repeated(sample, number):
    zero_page(sample, "spans")
    rebuild_store(sample.data, sample.world.genesis, may_start_over=False)

    def repair_until_killed():
        kill_at_call(Store, "write_repair", number)
        with Store.open(sample.data) as store:
            return str(scrub(store, Copies(sample.world)))

    assert run_forked(repair_until_killed) == NEEDS_REBUILD
    require_whole(sample)


@pytest.fixture
def on_small_disk(tmp_path):
    with mount_small_disk(tmp_path / "disk") as disk:
        yield Sample(disk)


@pytest.mark.extended
@pytest.mark.parametrize("fills_later", [False, True])
def test_a_full_disk_stops_a_rebuild_and_changes_nothing(on_small_disk, monkeypatch, fills_later):
    sample = on_small_disk
    zero_page(sample, "heights")
    damaged = sample.file.read_bytes()
    filler = fill_disk(sample.folder, leaving=len(damaged) // 4 if fills_later else FULL_BYTES)
    with monkeypatch.context() as patch:
        if fills_later:
            patch.setattr(rebuild, "free_bytes", lambda _folder: 1 << 30)
        with pytest.raises(StoreError, match="STORE-05"):
            rebuild_store(sample.data, sample.world.genesis, may_start_over=True)
    assert sample.file.read_bytes() == damaged
    assert sorted(path.name for path in sample.data.iterdir()) == ["data.mdb", "lock.mdb", "owner.lock"]
    filler.unlink()
    assert rebuild_store(sample.data, sample.world.genesis, may_start_over=True).has_kept_state
    require_whole(sample)


@pytest.mark.extended
def test_a_full_disk_stops_a_repair_which_goes_on_once_there_is_room(on_small_disk):
    sample = on_small_disk
    Fault("zeroed", "blocks", _find_root(sample, "blocks") * PAGE, bytes(PAGE)).inject(sample.file)
    rebuild_store(sample.data, sample.world.genesis, may_start_over=False)
    shutil.rmtree(sample.journal)  # taking the spool from it would free enough pages for the repair
    with Store.open(sample.data) as store:
        filler = fill_disk(sample.folder, leaving=0)
        with pytest.raises(StoreError, match="STORE-05"):
            scrub(store, Copies(sample.world))
    filler.unlink()
    with Store.open(sample.data) as store:
        assert scrub(store, Copies(sample.world))
    require_audited(sample.data, sample.world)


def _find_root(sample, table):
    with sample.file.open("rb") as file:
        reader = PageReader(file)
        return reader.list_tables(reader.list_snapshots()[0])[table][0]
