"""The search index (S13): derived, resumable, deletable, and the same however it was built."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, suppress
from hashlib import sha256
from itertools import count
from pathlib import Path

import lmdb
import pytest

from glasslog.ledger.entry import read_prefix
from glasslog.ledger.lookup_keys import make_subject_key
from glasslog_host.errors import StoreError
from glasslog_store import SearchIndex, Store, create_guard, default_guard_path, known_lookup_keys
from glasslog_store import search_index as index_module
from node.store_world import AUTHORS, World, subject_digest


def new_store(path: Path, world: World) -> Store:
    create_guard(default_guard_path(path), world.genesis_hash)
    return Store.open(path, create=True, genesis=world.genesis)


@pytest.fixture
def world() -> World:
    return World()


@pytest.fixture
def store(tmp_path: Path, world: World) -> Iterator[Store]:
    with new_store(tmp_path / "s", world) as store:
        yield store


@pytest.fixture
def index(tmp_path: Path) -> Iterator[SearchIndex]:
    index = SearchIndex(tmp_path / "index")
    yield index
    index.close()


def grow(store: Store, world: World, heights: int) -> None:
    for number in range(heights):
        store.commit(world.height(world.block("lab-a", 5 + number), world.block("lab-b", 2)))


def everything(index: SearchIndex) -> list[list[int]]:
    found = [index.by_subject(subject_digest(number)) for number in range(80)]
    found += [index.by_predicate(f"https://example.org/p{number}") for number in range(4)]
    return found + [index.by_author(author) for author in AUTHORS]


def expected(world: World) -> list[list[int]]:
    """Worked out from the leaves by their numbers alone: ``statement(n)`` has subject n and predicate n mod 3."""
    numbered = [(read_prefix(leaf)[2], at) for at, leaf in enumerate(world.leaves) if leaf[:2] == b"\x84\x00"]
    found = [[at for number, at in numbered if number == wanted] for wanted in range(80)]
    found += [[at for number, at in numbered if number % 3 == wanted] for wanted in range(4)]
    leaf_of = {block.leaf: block.header.author for block in world.blocks.values()}
    headers = [(leaf_of[leaf], at) for at, leaf in enumerate(world.leaves) if leaf in leaf_of]
    return found + [[at for name, at in headers if name == author] for author in AUTHORS]


def test_the_index_finds_what_the_leaves_say(store: Store, world: World, index: SearchIndex) -> None:
    grow(store, world, 5)
    assert index.catch_up(store) == store.size == index.size
    assert everything(index) == expected(world)


def test_known_keys_replace_decoding_once(store: Store, world: World, index: SearchIndex) -> None:
    block = world.block("lab-a", 2)
    store.commit(world.height(block))
    index.known_keys.add(block.ref, [(None, ()), (None, (make_subject_key(b"known"),))])
    index.catch_up(store)
    assert index.by_subject(b"known") == [world.leaves.index(block.leaf) - 1]
    index.rebuild()
    index.catch_up(store)
    assert (index.by_subject(b"known"), everything(index)) == ([], expected(world))


def test_only_the_newest_known_keys_are_kept(world: World, index: SearchIndex) -> None:
    refs = [world.block("lab-a", 1).ref for _ in range(3)]
    keys = [(None, (b"key",) * (known_lookup_keys.SIZE_MAX // 2 - 1))]
    for ref in refs:
        index.known_keys.add(ref, keys)
    assert [index.known_keys.take(ref) is keys for ref in refs] == [False, True, True]


def test_an_index_built_in_steps_equals_one_rebuilt(
    store: Store, world: World, index: SearchIndex, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(index_module, "_ROWS_MAX", 7)
    for until in (0, 3, 9, 20, None):
        grow(store, world, 2)
        index.catch_up(store, until)
    stepwise = everything(index)
    index.rebuild()
    assert index.size == 0
    index.catch_up(store)
    assert everything(index) == stepwise == expected(world)


def test_an_index_goes_on_where_it_stopped(tmp_path: Path, store: Store, world: World) -> None:
    for _ in range(3):
        grow(store, world, 1)
        index = SearchIndex(tmp_path / "index")
        index.catch_up(store)
        index.close()
    index = SearchIndex(tmp_path / "index")
    assert index.size == store.size
    assert everything(index) == expected(world)
    index.close()


def test_an_index_of_another_ledger_is_thrown_away(
    tmp_path: Path, store: Store, world: World, index: SearchIndex
) -> None:
    other = World("othernet")
    with new_store(tmp_path / "other", other) as elsewhere:
        grow(elsewhere, other, 6)
        index.catch_up(elsewhere)
    grow(store, world, 3)
    assert index.catch_up(store) == store.size
    assert everything(index) == expected(world)


def test_no_transaction_is_large(index: SearchIndex, store: Store, world: World) -> None:
    """LMDB keeps the pages of its largest transaction in memory: with every row on a page of its own, 4 KiB a row."""
    grow(store, world, 1)
    rows = [(0, sha256(bytes([number % 256, number // 256])).digest()) for number in range(5_000)]
    before = index._env.info()["last_txnid"]
    index._write(rows, store.size, store)
    assert index._env.info()["last_txnid"] - before >= 5


def stopped_in_the_middle(index: SearchIndex, store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    """Only the first of several transactions of a batch is written."""
    put, written = SearchIndex._put, list[int]()

    def stop(self: SearchIndex, *arguments: object) -> None:
        if written:
            raise KeyboardInterrupt
        written.append(1)
        put(self, *arguments)  # type: ignore[arg-type]  # handed on as they came

    monkeypatch.setattr(index_module, "_TRANSACTION_ROWS_MAX", 9)
    monkeypatch.setattr(SearchIndex, "_put", stop)
    with pytest.raises(KeyboardInterrupt):
        index.catch_up(store)
    monkeypatch.undo()


def test_a_batch_that_was_written_in_part_is_done_again(
    store: Store, world: World, index: SearchIndex, monkeypatch: pytest.MonkeyPatch
) -> None:
    grow(store, world, 5)
    stopped_in_the_middle(index, store, monkeypatch)
    assert index.size == 0
    assert index.catch_up(store) == store.size
    assert everything(index) == expected(world)


def test_part_of_a_batch_of_another_ledger_is_thrown_away(
    tmp_path: Path, store: Store, world: World, index: SearchIndex, monkeypatch: pytest.MonkeyPatch
) -> None:
    other = World("othernet")
    with new_store(tmp_path / "other", other) as elsewhere:
        grow(elsewhere, other, 6)
        stopped_in_the_middle(index, elsewhere, monkeypatch)
    assert any(everything(index))
    grow(store, world, 1)
    index.catch_up(store)
    assert everything(index) == expected(world)


def test_results_come_in_pages(store: Store, world: World, index: SearchIndex) -> None:
    grow(store, world, 5)
    index.catch_up(store)
    whole = index.by_predicate("https://example.org/p0")
    assert len(whole) > 4
    assert index.by_predicate("https://example.org/p0", limit=2) == whole[:2]
    assert index.by_predicate("https://example.org/p0", start=whole[1] + 1) == whole[2:]
    assert index.by_subject(b"unknown") == []


def test_an_index_that_cannot_be_opened_says_why(tmp_path: Path) -> None:
    (tmp_path / "file").write_bytes(b"")
    with pytest.raises(StoreError, match="STORE-05"):
        SearchIndex(tmp_path / "file")


@pytest.fixture
def tiny_partitions(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(index_module, "_SMALL_LEAVES", 4)
    monkeypatch.setattr(index_module, "_LARGE_LEAVES", 32)
    monkeypatch.setattr(index_module, "_ROWS_MAX", 11)
    monkeypatch.setattr(index_module, "_TRANSACTION_ROWS_MAX", 5)


@pytest.mark.journey
@pytest.mark.usefixtures("tiny_partitions")
def test_a_crash_at_any_commit_of_a_batch_or_merge_loses_and_repeats_no_row(
    tmp_path: Path, store: Store, world: World
) -> None:
    grow(store, world, 8)
    assert store.size > 3 * 32, "several merges"

    class Crashing(SearchIndex):
        commits_left = 0

        def _put(self, rows, tag):
            super()._put(rows, tag)
            self.commits_left -= 1
            if self.commits_left == 0:
                raise KeyboardInterrupt

    for commits in count(1):
        with closing(Crashing(tmp_path / f"index-{commits}")) as index:
            index.commits_left = commits
            with suppress(KeyboardInterrupt):
                index.catch_up(store)
            size = index.size
            for found, wanted in zip(everything(index), expected(world), strict=True):
                assert [at for at in found if at < size] == [at for at in wanted if at < size]
            if index.commits_left > 0:
                break
            while index.size < store.size:  # in smaller batches than the interrupted one
                index.catch_up(store, index.size + 1)
            assert everything(index) == expected(world)
    assert commits > 30


@pytest.mark.usefixtures("tiny_partitions")
def test_pages_of_a_subject_continue_across_partitions(store: Store, world: World, index: SearchIndex) -> None:
    grow(store, world, 8)
    index.catch_up(store)
    first, second = index.by_subject(subject_digest(12))
    assert second - first > 32
    assert index.by_subject(subject_digest(12), limit=1) == [first]
    assert index.by_subject(subject_digest(12), start=first + 1) == [second]


@pytest.mark.usefixtures("tiny_partitions")
@pytest.mark.parametrize("version", [b"3", b"4"])
def test_an_index_with_rows_outside_the_partitions_is_built_again(tmp_path, store, world, version):
    """Version 3 has no partitions, and a stored index of version 4 can still have its rows."""
    grow(store, world, 3)
    subjects = expected(world)[:80]
    last_leaf, size = world.leaves[-1], store.size.to_bytes(8, "big")
    with lmdb.open(str(tmp_path / "old"), max_dbs=4, lib_version=0) as env, env.begin(write=True) as txn:
        meta, rows, _, _ = (env.open_db(name, txn) for name in (b"meta", b"subjects", b"predicates", b"authors"))
        txn.put(b"next", size, db=meta)
        txn.put(b"aim", size + version + sha256(last_leaf).digest(), db=meta)
        for number, found in enumerate(subjects):
            for at in found:
                txn.put(b"\x20" + subject_digest(number) + at.to_bytes(8, "big"), b"", db=rows)
    with closing(SearchIndex(tmp_path / "old", readonly=True)) as index:
        assert index.covered(store) == 0
    grow(store, world, 6)
    with closing(SearchIndex(tmp_path / "old")) as index:
        assert index.size == 0
        index.catch_up(store)
        assert everything(index) == expected(world)


def test_indexing_can_pause_within_a_block(store, world, index, monkeypatch):
    monkeypatch.setattr(index_module, "_PACE_BYTES", 1)
    grow(store, world, 2)
    counts = []
    index.catch_up(store, pace=counts.append)
    assert max(counts) == 1
    assert everything(index) == expected(world)
