"""A store obeys its withholding orders at once, and a rewrite removes the entries from its files (withholding.md)."""

import shutil
from contextlib import closing

import pytest

from glasslog.claims.index.stub_description import make_stub
from glasslog.consensus.messages import BlockBody
from glasslog.crypto.tiles import entries_path, join_entries, parse_tile_path, split_entries
from glasslog.ledger.entry import read_entry
from glasslog.search_index.shards import SMALL, Range
from glasslog_host.errors import RequestError, StoreError
from glasslog_node.operations.explorer_site import Site
from glasslog_node.withholding.erasure import rewrite_files
from glasslog_reader.sources.verified_store import VerifiedReplica
from glasslog_store import Store, leaf_replacement
from glasslog_store.archive_writer import archive_store
from glasslog_store.followed_store import identify_data_file
from glasslog_store.leaf_replacement import check_replaceable, list_unerased
from glasslog_store.lmdb_environment import FULL_BYTES
from glasslog_store.log_repair import LogRepair
from glasslog_store.published_log_reader import PublishedLog
from glasslog_store.verified_reader import is_block
from glasslog_store.withholding_orders import Order, WithholdingOrders
from store.damaged_stores import Copies, flip_everywhere, scrub
from support.audit_ledger import make_world
from support.stored_ledger import write_store

# With an archive of the first tile: a block below its end, the block across its end, and a block above it.
PLACES = {"archived": 20, "across": 250, "stored": 400}


class Log:
    def __init__(self, folder, index):
        self.folder, self.index = folder, index
        self.world = make_world(heights=3, counts=(100, 80))
        self.data = write_store(folder / "data", self.world)
        archive_store(self.data, folder / "archive", 256)
        self.entry = self.world.leaves[index]
        self.stub = make_stub(self.entry, self.world.membership.genesis_hash)
        assert read_entry(self.entry) is not None

    def order(self):
        WithholdingOrders(self.data).write({self.index: Order(self.stub, len(self.world.leaves))})

    def replace(self, leaf):
        rewrite_files(self.data, self.world.genesis, {self.index: leaf})

    def erase(self):
        self.order()
        self.replace(self.stub.encode())

    def find_entry(self):
        return [file for file in self.folder.rglob("*") if file.is_file() and self.entry in file.read_bytes()]


@pytest.fixture(params=PLACES)
def log(request, tmp_path):
    return Log(tmp_path, PLACES[request.param])


@pytest.fixture
def stored(tmp_path):
    return Log(tmp_path, PLACES["stored"])


def test_an_order_stops_the_serving_before_the_rewrite(log):
    """WH8 and WH9."""
    number, position = divmod(log.index, 256)
    with Store.open(log.data, readonly=True) as store:
        published, ref = PublishedLog(store), store.locate(log.index).ref
        reads = [
            lambda: published.entry(log.index),
            lambda: published.bundle(log.index),
            lambda: published.tile(parse_tile_path(entries_path(number))),
            lambda: published.tile(parse_tile_path(entries_path(number, position + 1))),
        ]
        assert all(log.entry in read() for read in reads)
        assert log.entry in store.block(ref).entries
        log.order()
        for read in reads:
            with pytest.raises(RequestError, match="WITHHOLD-01"):
                read()
        assert store.block(ref) is None
        with_stub = published.tile(parse_tile_path(entries_path(number, has_stubs=True)))
        assert split_entries(with_stub)[position] == log.stub.encode()
        assert published.tile(parse_tile_path(entries_path(number, position))) is not None


def test_an_export_obeys_an_order_before_the_rewrite(log):
    """WH9."""
    number, position = divmod(log.index, 256)
    with closing(VerifiedReplica.open(log.data)) as source:
        assert split_entries(source.entries(number, 256))[position] == log.entry
        log.order()
        assert split_entries(source.entries(number, 256))[position] == log.stub.encode()


def test_name_lists_with_the_entry_are_not_served_before_the_rewrite(stored):
    """WH9."""
    folder = stored.folder / "data.site"
    names, later_names = (f"{Range(start, SMALL).folder}/names-v1-0" for start in (0, SMALL))
    shard = f"{Range(0, SMALL).folder}/0"

    def list_served():
        for path in (names, later_names, shard):
            (folder / path).parent.mkdir(parents=True, exist_ok=True)
            (folder / path).write_bytes(b"words")
        with Store.open(stored.data, readonly=True) as store:
            site = Site(store, stored.world.founded, (), folder)
            return [path for path in (names, later_names, shard) if site.read(path)]

    stored.order()
    assert list_served() == [later_names, shard]
    stored.erase()
    assert list_served() == [names, later_names, shard]


def test_a_rewrite_replaces_only_the_entry_and_makes_readers_open_the_store_again(log):
    """WH10 and WH11."""
    expected = list(log.world.leaves)
    assert log.find_entry()
    for leaf in (log.stub.encode(), log.entry):
        before = identify_data_file(log.data)
        log.replace(leaf)
        assert identify_data_file(log.data) != before
        expected[log.index] = leaf
        with Store.open(log.data, readonly=True) as store:
            assert list(store.leaves(0, store.size)) == expected
            assert scrub(store) == []
        assert bool(log.find_entry()) == (leaf == log.entry)


@pytest.mark.parametrize("left", [".withholding", ".archiving", ".rebuilding", ".restored"])
def test_a_copy_that_a_kill_has_left_is_deleted_and_counts_as_room(stored, monkeypatch, left):
    """WH10."""
    needed = (stored.data / "data.mdb").stat().st_size + FULL_BYTES
    monkeypatch.setattr(leaf_replacement, "free_bytes", lambda _: needed - 1)
    with Store.open(stored.data, readonly=True) as store:
        with pytest.raises(StoreError, match="WITHHOLD-03"):
            check_replaceable(store, [stored.index])
        (stored.data / left).mkdir()
        shutil.copy(stored.data / "data.mdb", stored.data / left)
        check_replaceable(store, [stored.index])
    stored.erase()
    assert stored.find_entry() == []


def test_a_failed_copy_leaves_the_work_to_be_repeated(log, monkeypatch):
    """WH10."""

    def fail(*_):
        raise StoreError("STORE-05", "the disk is full")

    monkeypatch.setattr(leaf_replacement, "rewrite_store", fail)
    with pytest.raises(StoreError, match="STORE-05"):
        log.erase()
    with Store.open(log.data, readonly=True) as store:
        assert list_unerased(store) == {log.index: log.stub.encode()}


@pytest.mark.parametrize("source", ["peers", "mirror"])
def test_a_repair_from_a_complete_copy_keeps_the_stub(log, source):
    """WH9."""
    log.erase()
    neighbour = log.world.leaves[log.index + 1]
    for file in (log.data / "data.mdb", log.folder / "archive" / entries_path(0, has_stubs=True)):
        if file.exists() and neighbour in file.read_bytes():
            flip_everywhere(file, neighbour)
    with Store.open(log.data) as store:
        assert scrub(store, Copies(log.world, has_peers=source == "peers", has_mirror=source == "mirror"))
        assert scrub(store) == []
        assert list(store.leaves(log.index, log.index + 2)) == [log.stub.encode(), neighbour]
    assert log.find_entry() == []


def test_a_stub_from_a_peer_is_no_block_and_no_entry(stored):
    """WH8 and WH11."""
    with Store.open(stored.data, readonly=True) as store:
        ref = store.locate(stored.index).ref
        body = store.block(ref)
    entries = [stored.stub.encode() if leaf == stored.entry else leaf for leaf in split_entries(body.entries)]
    with_stub = BlockBody(body.header, join_entries(entries))
    assert (is_block(ref, body), is_block(ref, with_stub)) == (True, False)

    class StubFirst(Copies):
        def find_block(self, ref):
            yield with_stub
            yield from super().find_block(ref)

    stored.replace(stored.stub.encode())
    with Store.open(stored.data) as store:
        repair = LogRepair(store, StubFirst(stored.world))
        assert repair.fetch_entry(stored.index, stored.stub.leaf_hash) == stored.entry
