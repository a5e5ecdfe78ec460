"""Old entries in a folder beside the store (S15, S16): nothing is lost, and what cannot be read says why."""

from __future__ import annotations

import os
import shutil
import threading
from collections.abc import Callable
from contextlib import closing
from dataclasses import replace
from hashlib import sha256
from pathlib import Path
from typing import Any

import httpx2
import pytest
import trio
from starlette.applications import Starlette

from glasslog.bundle.builder import read_epoch_history
from glasslog.consensus.effects import OwnVote, Serve
from glasslog.consensus.messages import BlockBody, BlockRequest, VoteKind
from glasslog.crypto.tiles import join_entries
from glasslog.encoding.statement import encode_statement
from glasslog.ledger.entry import Member, Role
from glasslog.ledger.ledger import Tip
from glasslog.predicates.network_members import state_rules
from glasslog_host.errors import StoreError
from glasslog_host.files.static_log_files import LogFolder
from glasslog_node.api.public_routes import read_routes
from glasslog_node.network import sync_server
from glasslog_node.network.sync_server import SyncServer
from glasslog_node.operations.health import DAY_MS, measure_growth
from glasslog_node.submission import voting_rules_declaration
from glasslog_store import (
    SearchIndex,
    Store,
    archive_reader,
    archive_writer,
    backup_replica,
    create_guard,
    default_guard_path,
    open_replica,
    own_rows,
    schema,
    store_rewrite,
)
from glasslog_store.archive_reader import ArchiveError
from glasslog_store.archive_writer import archive_store
from glasslog_store.backup import backup_full
from glasslog_store.finalized_log_reader import Ledger
from glasslog_store.lmdb_environment import ALL_NAMES, lock_unopened
from glasslog_store.published_log_reader import PublishedLog
from glasslog_store.spool import SpoolBatch
from node import store_world
from node.memory_transport import MemoryHub
from node.store_world import World, held, subject_digest, vote
from support.stored_ledger import edit_rows
from support.waiting import PATIENCE, wait_until

PUBLISHED = 1_100  # within the fifth tile; a block of lab-a reaches over 1,024


class Place:
    """A closed store with blocks that cross tiles every way, and with all that is a node's own."""

    def __init__(self, folder: Path) -> None:
        self.data, self.cold, self.world = folder / "data", folder / "cold", World()
        world = self.world
        create_guard(default_guard_path(self.data), world.genesis_hash)
        with Store.open(self.data, create=True, genesis=world.genesis) as store:
            for count in (1, 600, 255, 3, 256, 300):
                store.commit(world.height(world.block("lab-a", count, size=600), world.block("lab-b", 2)))
            fork = world.block("lab-b", 5, prev=Tip(0, world.genesis_hash, 0))
            store.commit([held(fork), held(world.block("lab-a", 1)), OwnVote(vote(9, VoteKind.NOTARIZE, b"d" * 32))])
            store.commit([world.published(PUBLISHED)])
            store.spool_submit(SpoolBatch(b"key", b"\0" * 32, (b"waits",))).result()
            self.durable = store.load()

    def check_whole(self, store: Ledger) -> None:
        """Every way to read a leaf gives what was written."""
        leaves = self.world.leaves
        assert list(store.leaves(0, len(leaves) + 1)) == leaves
        for index in range(len(leaves) // 256):
            for width in (1, 256):
                assert store.entry_bundle(index, width) == join_entries(leaves[index * 256 :][:width])
        for span in store.spans(0, len(leaves)):
            last = span.first_index + span.leaves - 1
            for index in (span.first_index, (span.first_index + last) // 2, last - 1, last):
                assert store.entry(index) == leaves[index]
            if span.ref is not None:
                block = self.world.blocks[span.ref]
                assert store.block(span.ref) == BlockBody(block.leaf, block.entries)

    def check_goes_on(self) -> None:
        with Store.open(self.data) as store:
            assert store.lost_reason is None
            assert store.load() == self.durable
            assert store.spool_pending() == (b"waits",)
            self.check_whole(store)

    def file(self) -> bytes:
        return (self.data / "data.mdb").read_bytes()


@pytest.fixture
def place(tmp_path: Path) -> Place:
    return Place(tmp_path)


def rows(path: Path) -> dict[str, dict[bytes, bytes]]:
    with Store.open(path, readonly=True) as store, store.environment.read() as txn:
        db = store.environment.db
        return {name: {bytes(k): bytes(v) for k, v in txn.cursor(getattr(db, name))} for name in ALL_NAMES}


def test_entries_move_the_file_shrinks_and_all_else_is_as_it_was(place: Place) -> None:
    before, mark = rows(place.data), default_guard_path(place.data).read_bytes()
    done = archive_store(place.data, place.cold)
    assert (done.size, done.published, done.written) == (1_024, PUBLISHED, 4)
    assert sorted(path.name for path in (place.cold / "tile/entries").iterdir()) == ["000", "001", "002", "003"]
    assert (place.cold / "tile/entries/001").read_bytes() == join_entries(place.world.leaves[256:512])
    assert done.bytes_after == len(place.file()) < done.bytes_before - 859 * 600
    assert place.world.leaves[300] not in place.file()
    assert (place.data / "data.mdb").stat().st_mode & 0o777 == 0o600
    assert sorted(path.name for path in place.data.iterdir()) == ["data.mdb", "lock.mdb", "owner.lock"]
    after = rows(place.data)
    assert after["meta"].pop(schema.META_ARCHIVE)
    assert after["meta"].pop(schema.META_CHECKSUMS) != before["meta"].pop(schema.META_CHECKSUMS)
    assert after["meta"] == before["meta"]
    assert after["blocks"].keys() == before["blocks"].keys()
    assert [name for name in ALL_NAMES if after[name] != before[name]] == ["blocks", "copies"]
    assert default_guard_path(place.data).read_bytes() == mark
    place.check_goes_on()


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
def test_what_root_archives_belongs_to_the_owner_of_the_store(place: Place) -> None:
    for path in (place.data, *place.data.iterdir()):
        os.chown(path, 12_345, 12_346)
    archive_store(place.data, place.cold)
    written = (place.cold, *place.cold.rglob("*"), *place.data.iterdir())
    assert {(path.stat().st_uid, path.stat().st_gid) for path in written} == {(12_345, 12_346)}


def test_small_blocks_give_their_room_back_too(tmp_path: Path) -> None:
    world, data = World(), tmp_path / "data"
    with Store.open(data, create=True, genesis=world.genesis) as store:
        store.commit(world.height(*[world.block("lab-a", 1, size=900) for _ in range(512)]))
        store.commit([world.published()])
    done = archive_store(data, tmp_path / "cold")
    assert done.bytes_after < done.bytes_before - 500 * 900
    with Store.open(data) as store:
        assert store.state_lost, "it had no mark: a loss stays one"


def test_it_goes_on_with_a_larger_size_and_never_back(place: Place) -> None:
    untouched = place.file()
    assert archive_store(place.data, place.cold, 255).size == 0
    assert (place.file(), place.cold.exists()) == (untouched, False)
    for below, size, written in ((700, 512, 2), (0, 512, 0), (10**9, 1_024, 2), (None, 1_024, 0)):
        untouched, done = place.file(), archive_store(place.data, place.cold, below)
        assert (done.size, done.written, place.file() == untouched) == (size, written, not written)
        place.check_goes_on()


@pytest.mark.journey
def test_whatever_moment_ends_a_run_nothing_is_lost(
    place: Place, tmp_path: Path, tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    """What lies on the disk after each step is what a kill leaves there."""
    archive_store(place.data, place.cold, 768)
    moments: list[Path] = []

    def keep_after(owner: Any, name: str) -> None:
        step = getattr(owner, name)

        def kept(*arguments: Any, **options: Any) -> Any:
            result = step(*arguments, **options)
            moments.append(shutil.copytree(tmp_path, tmp_path_factory.mktemp("moment") / "all"))
            return result

        patch.setattr(owner, name, kept)

    with monkeypatch.context() as patch:
        for owner, name in (
            (LogFolder, "write"),
            (store_rewrite, "_append"),
            (archive_writer, "_rewrite"),
            (Path, "rename"),
        ):
            keep_after(owner, name)
        archive_store(place.data, place.cold)
    sizes = []
    for moment in (*moments[:3], *moments[-3:]):
        shutil.rmtree(tmp_path)
        moment.rename(tmp_path)
        place.check_goes_on()
        with Store.open(place.data, readonly=True) as store:
            sizes.append(store.archived_size)
        assert archive_store(place.data, place.cold).size == 1_024
        assert not (place.data / ".archiving").exists()
        place.check_goes_on()
    assert sizes == [768] * 5 + [1_024]


def test_a_tile_that_the_disk_does_not_give_back_moves_nothing(place: Place, monkeypatch: pytest.MonkeyPatch) -> None:
    write, untouched = LogFolder.write, place.file()
    monkeypatch.setattr(LogFolder, "write", lambda files, name, data: write(files, name, data[:-1] + b"?"))
    with pytest.raises(ArchiveError, match=r"ARCHIVE-03 .*entries/000 "):
        archive_store(place.data, place.cold)
    assert place.file() == untouched


def test_tiles_and_their_folders_are_durable_before_the_store_lacks_them(
    place: Place, monkeypatch: pytest.MonkeyPatch
) -> None:
    (place.cold / "tile/entries").mkdir(parents=True)
    (place.cold / "tile/entries/000").write_bytes(join_entries(place.world.leaves[:256]))
    inode, fsync, synced = (place.data / "data.mdb").stat().st_ino, os.fsync, set[int]()

    def noted(descriptor: int) -> None:
        fsync(descriptor)
        if (place.data / "data.mdb").stat().st_ino == inode:
            synced.add(os.fstat(descriptor).st_ino)

    monkeypatch.setattr(os, "fsync", noted)
    assert archive_store(place.data, place.cold).written == 3
    needed = [
        *place.cold.glob("tile/**/*"),
        place.cold / "tile",
        place.cold,
        place.cold.parent,
        place.data / "data.mdb",
    ]
    assert [path for path in needed if path.stat().st_ino not in synced] == []


def test_what_cannot_be_done_leaves_the_store_to_the_byte(place: Place, monkeypatch: pytest.MonkeyPatch) -> None:
    def refused(folder: Path, match: str) -> None:
        untouched = place.file()
        with pytest.raises(StoreError, match=match):
            archive_store(place.data, folder)
        assert place.file() == untouched

    with Store.open(place.data):
        refused(place.cold, "STORE-08 another process owns")
    refused(place.data / "old", "ARCHIVE-04 .* store's folder")
    refused(place.cold / "not mounted" / "log", "ARCHIVE-04 there is no folder")
    with monkeypatch.context() as patch:
        patch.setattr(archive_writer, "free_bytes", lambda _: 16 << 20)
        refused(place.cold, "ARCHIVE-05 16 MiB are free")
    assert not place.cold.exists()
    other = LogFolder(place.cold).put("tile/entries/002", join_entries(place.world.leaves[:256]))
    refused(place.cold, "ARCHIVE-03 .*entries/002 ")
    assert other.read_bytes() == join_entries(place.world.leaves[:256])
    other.unlink()
    with edit_rows(place.data) as (txn, db):
        txn.put(schema.tile_key(0, 3), bytes(256 * 32), db=db.tiles)
        own_rows.protect(txn, db)
    refused(place.cold, "STORE-17 .*tile 0/3 does not match its parent")


def test_who_opens_a_store_waits_while_its_file_is_replaced(place: Place) -> None:
    opened = threading.Event()

    def read() -> None:
        with Store.open(place.data, readonly=True):
            opened.set()

    reader = threading.Thread(target=read)
    with lock_unopened(place.data):
        reader.start()
        assert not opened.wait(0.2)
    reader.join()
    assert opened.is_set()


def unmount(tile: Path) -> None:
    shutil.rmtree(tile.parents[1])


def alter(tile: Path) -> None:
    tile.write_bytes(tile.read_bytes().replace(b"xx", b"xy", 1))


def cut(tile: Path) -> None:
    os.truncate(tile, 1_000)


def make_pipe(tile: Path) -> None:
    tile.unlink()
    os.mkfifo(tile)


@pytest.mark.journey
@pytest.mark.parametrize(
    ("harm", "said"),
    [
        (unmount, r"ARCHIVE-01 .* below log index 1024 .* Next: mount it, .* node archive DIR --below 1024 --node"),
        (Path.unlink, r"ARCHIVE-02 .*cold/tile/entries/001 is missing .* another node at /tile/entries/001"),
        (alter, r"ARCHIVE-03 .*cold/tile/entries/001 "),
        (cut, r"ARCHIVE-03 .*cold/tile/entries/001 "),
        (make_pipe, r"ARCHIVE-01 cannot read .*001 in the archive: it is not a file"),
    ],
)
def test_what_is_wrong_with_the_archive_is_named_and_the_store_goes_on(
    place: Place, tmp_path: Path, harm: Callable[[Path], None], said: str
) -> None:
    archive_store(place.data, place.cold)
    shutil.copytree(place.cold, tmp_path / "spare")
    harm(place.cold / "tile/entries/001")
    with pytest.raises(ArchiveError, match=said):
        archive_store(place.data, place.cold)
    with Store.open(place.data) as store:
        where = store.locate(300)
        assert where is not None
        assert where.ref is not None
        ref = where.ref
        for read in (
            lambda: store.entry(300),
            lambda: store.entry_bundle(1),
            lambda: list(store.leaves(0, store.size)),
            lambda: store.block(ref),
            lambda: backup_replica(store, tmp_path / "copy"),
        ):
            with pytest.raises(ArchiveError, match=said):
                read()
        assert not (tmp_path / "copy").exists()
        assert store.load() == place.durable
        assert store.entry(where.first_index + where.leaves - 1) == place.world.blocks[ref].leaf
        store.commit([place.world.final([place.world.blocks[next(reversed(place.world.blocks))]])])
        shutil.rmtree(place.cold)
        (tmp_path / "spare").rename(place.cold)
        place.check_whole(store)


def test_an_archive_that_hangs_costs_one_wait(place: Place, monkeypatch: pytest.MonkeyPatch) -> None:
    archive_store(place.data, place.cold)
    answers, read, asked = threading.Event(), archive_reader._read_file, list[threading.Thread]()

    def hang(path: Path) -> bytes:
        asked.append(threading.current_thread())
        answers.wait()
        return read(path)

    with Store.open(place.data) as store:
        with monkeypatch.context() as patch:
            patch.setattr(archive_reader, "_read_file", hang)
            patch.setattr(archive_reader, "PATIENCE_SECONDS", 0.05)
            for index in (30, 300, 30):
                with pytest.raises(ArchiveError, match=r"ARCHIVE-01 .* did not respond"):
                    store.entry(index)
            wait_until(lambda: asked)  # the reading thread may start only after the caller has given up
        answers.set()
        for thread in [thread for thread in threading.enumerate() if thread.name == "archive"]:
            thread.join()
        assert len(asked) == 1
        place.check_whole(store)


@pytest.mark.trio
async def test_the_loop_goes_on_while_clients_and_peers_wait_for_the_archive(
    place: Place, monkeypatch: pytest.MonkeyPatch
) -> None:
    archive_store(place.data, place.cold)
    answers, read, asked = threading.Event(), archive_reader._read_file, list[Path]()

    def hang(path: Path) -> bytes:
        asked.append(path)
        answers.wait()
        return read(path)

    monkeypatch.setattr(archive_reader, "_read_file", hang)
    monkeypatch.setattr(archive_reader, "PATIENCE_SECONDS", PATIENCE)  # a read that blocks the loop outlasts the test
    block = next(block for block in place.world.blocks.values() if block.header.count == 255)
    request, got = Serve("peer", BlockRequest("lab-a", block.ref.seq, block.ref.seq, block.hash)), list[object]()
    monkeypatch.setattr(sync_server, "send_message", lambda _transport, _peers, message: got.append(message))
    with Store.open(place.data) as store, trio.fail_after(PATIENCE):
        hub = MemoryHub()
        transport = hub.transport("v0")
        app, peers = Starlette(routes=read_routes(PublishedLog(store))), SyncServer(store, transport)
        async with httpx2.AsyncClient(transport=httpx2.ASGITransport(app)) as client, trio.open_nursery() as nursery:

            async def ask(path: str) -> None:
                got.append((await client.get(f"http://node{path}", headers={"accept": "application/cbor"})).content)

            for service in (transport, hub.transport("peer"), peers):
                await nursery.start(service.run)
            await transport.events.receive()  # only a connected peer is served
            peers.put(request)
            for path in ("/v1/entries/300", "/tile/entries/000"):
                nursery.start_soon(ask, path)
            while len(asked) < 3:
                await trio.sleep(0.005)
            await ask("/v1/entries/1050")
            assert got == [place.world.leaves[1_050]]
            answers.set()
            while len(got) < 4:
                await trio.sleep(0.005)
            nursery.cancel_scope.cancel()
    leaves = place.world.leaves
    assert {*got[1:]} == {leaves[300], join_entries(leaves[:256]), BlockBody(block.leaf, block.entries)}


def test_what_validators_say_of_their_votes_needs_no_archive(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    vote_key, plain = bytes(32), store_world.statement
    rules, about = encode_statement(state_rules("lab-a", vote_key)), sha256(vote_key).digest()
    monkeypatch.setattr(store_world, "statement", lambda number, size: rules if number == 3 else plain(number, size))
    monkeypatch.setattr(store_world, "subject_digest", lambda _number: about)  # others speak of its key too
    world, data = World(), tmp_path / "data"
    with (
        Store.open(data, create=True, genesis=world.genesis) as store,
        closing(SearchIndex(tmp_path / "index")) as index,
    ):
        for count in (1, 2, 2, 200, 100):
            store.commit([*world.height(world.block("lab-a", count)), world.published()])
        index.catch_up(store)
    archive_store(data, tmp_path / "cold")
    shutil.rmtree(tmp_path / "cold")
    with Store.open(data) as store, closing(SearchIndex(tmp_path / "index")) as index:
        store._validators = ("lab-a",)
        assert list(store.votes_said(store.size)) == [(14, world.leaves[14])]
        assert voting_rules_declaration._find_declarations("lab-a", [about], store, index) == (1, True)
        assert index.covered(store) == store.size


def test_who_was_when_a_member_needs_no_archive(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each bundle asks that, also of a new entry."""
    plain = store_world._member

    def governing(name: str, role: Role, jurisdiction: str) -> Member:
        key = store_world.key(name, "governance") if role is Role.VALIDATOR else None
        return replace(plain(name, role, jurisdiction), governance_key=key)

    monkeypatch.setattr(store_world, "_member", governing)
    place = Place(tmp_path)
    world = place.world
    with Store.open(place.data) as store:
        for _ in range(2):
            store.commit([world.change(), *world.height(world.block("lab-a", 300))])
        store.commit([world.published()])
        epoch_history = read_epoch_history(store, store.size)
    archive_store(place.data, place.cold)
    shutil.rmtree(place.cold)
    with Store.open(place.data) as store:
        assert (read_epoch_history(store, store.size), len(epoch_history)) == (epoch_history, 3)


def test_a_check_that_has_no_time_to_read_still_misses_no_file(place: Place) -> None:
    archive_store(place.data, place.cold)
    with Store.open(place.data, readonly=True) as store:
        assert store.archive is not None
        assert (store.archive.check(60), store.archive.check(0)) == (4, 1)
        (place.cold / "tile/entries/003").unlink()
        with pytest.raises(ArchiveError, match="ARCHIVE-02"):
            store.archive.check(0)


def test_the_archive_moves_by_hand_or_by_the_command(place: Place, tmp_path: Path) -> None:
    archive_store(place.data, place.cold, 512)
    place.cold.rename(tmp_path / "moved")
    with pytest.raises(ArchiveError, match="ARCHIVE-01"):
        archive_store(place.data, tmp_path / "mistyped")
    assert not (tmp_path / "mistyped").exists()
    assert archive_store(place.data, tmp_path / "moved", 512).written == 0
    place.check_goes_on()
    assert archive_store(place.data, tmp_path / "third").written == 4
    shutil.rmtree(tmp_path / "moved")
    place.check_goes_on()


@pytest.mark.parametrize("is_changed", [False, True])
def test_a_replica_copy_is_as_if_nothing_had_moved(place: Place, tmp_path: Path, *, is_changed: bool) -> None:
    shutil.copytree(place.data, tmp_path / "never")
    shutil.copy(default_guard_path(place.data), default_guard_path(tmp_path / "never"))
    archive_store(place.data, place.cold)
    change = [place.world.change()] if is_changed else []
    for name in ("data", "never"):
        with Store.open(tmp_path / name) as store:
            store.commit(change)
            backup_replica(store, tmp_path / f"{name}.copy")
    shutil.rmtree(place.cold)
    copies = [rows(tmp_path / name) for name in ("data.copy", "never.copy")]
    for tables in copies:  # the checksums begin with the number of their transaction
        tables["meta"][schema.META_CHECKSUMS] = tables["meta"][schema.META_CHECKSUMS][8:-4]
        del tables["copies"][schema.CHECKSUMS_COPY]
    assert copies[0] == copies[1]


def test_a_full_copy_stays_small_and_names_the_archive(place: Place, tmp_path: Path) -> None:
    archive_store(place.data, place.cold)
    with Store.open(place.data, readonly=True) as store:
        backup_full(store, tmp_path / "full")
    assert place.world.leaves[300] not in (tmp_path / "full/data.mdb").read_bytes()
    with closing(open_replica(tmp_path / "full").environment) as environment:
        place.check_whole(Ledger(environment))


def test_the_index_is_made_again_from_the_archive(place: Place, tmp_path: Path) -> None:
    archive_store(place.data, place.cold)
    with Store.open(place.data, readonly=True) as store, closing(SearchIndex(tmp_path / "index")) as index:
        assert index.catch_up(store) == store.size
        found = [at for at, leaf in enumerate(place.world.leaves) if subject_digest(400) in leaf]
        assert index.by_subject(subject_digest(400)) == found != []


def test_the_forecast_counts_what_was_moved(place: Place) -> None:
    def growth(store_bytes: int) -> int:
        with Store.open(place.data, readonly=True) as store:
            return measure_growth(store, store_bytes, 10_001 + DAY_MS) or 0

    archive_store(place.data, place.cold, 768)
    done = archive_store(place.data, place.cold)
    moved = sum(len(block.entries) for block in place.world.blocks.values() if block.entries not in place.file())
    assert growth(0) == pytest.approx(moved, rel=0.02)
    assert growth(done.bytes_after) > growth(0) > 0
