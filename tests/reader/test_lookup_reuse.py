"""A log that is opened again reuses the entry bundles that were read before, but only those of its own history."""

from __future__ import annotations

import pytest

from explorer.indexed_logs import export, grow
from glasslog.crypto.tiles import TILE_WIDTH, entries_path
from glasslog.ledger.entry import number_entry
from glasslog_reader.log_view import open_lookup
from glasslog_reader.searching import bundle_cache
from glasslog_reader.searching.log_entry import ENTRIES_CACHED
from glasslog_reader.searching.query import Query
from support.audit_ledger import LAB, OTHER_LAB, World, make_statement


def publish(world, size, site, author=LAB):
    grow(world, size, author, lambda number: number_entry(author, number, make_statement(number)))
    export(world, site)


def read_all(site, earlier=None):
    with open_lookup(site, None, earlier=earlier) as lookup:
        return lookup, [lookup.leaf(index) for index in range(lookup.size)]


def test_full_entry_bundles_are_not_read_again_and_the_partial_one_is(tmp_path):
    world = World(speak=True)
    publish(world, 2 * TILE_WIDTH + 10, tmp_path / "before")
    earlier, _ = read_all(tmp_path / "before")
    publish(world, 3 * TILE_WIDTH + 10, tmp_path / "after")
    (tmp_path / "after" / entries_path(1)).unlink()

    _, leaves = read_all(tmp_path / "after", earlier)

    assert leaves == world.leaves


def test_a_second_search_does_not_decode_thousands_of_small_entries_again(tmp_path):
    publish(World(speak=True), ENTRIES_CACHED + TILE_WIDTH, tmp_path / "site")

    with open_lookup(tmp_path / "site", None) as lookup:
        first, second = (list(lookup.stream(Query(author=LAB))) for _ in range(2))

    assert len(first) > ENTRIES_CACHED
    assert all(earlier is later for earlier, later in zip(first, second, strict=True))


@pytest.mark.parametrize("bundles", [1, 2, 3])
def test_nothing_is_reused_from_another_history(tmp_path, bundles):
    publish(World(speak=True), 2 * TILE_WIDTH + 10, tmp_path / "before")
    earlier, _ = read_all(tmp_path / "before")
    fork = World(speak=True)
    publish(fork, bundles * TILE_WIDTH + 10, tmp_path / "after", OTHER_LAB)

    _, leaves = read_all(tmp_path / "after", earlier)

    assert leaves == fork.leaves


@pytest.mark.parametrize("is_writable", [True, False])
def test_bundles_beyond_the_memory_limit_come_from_a_file_or_are_forgotten(is_writable, monkeypatch, tmp_path):
    monkeypatch.setattr(bundle_cache, "MEMORY_BYTES_MAX", 0)
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path if is_writable else tmp_path / "absent"))
    cache, bundles = bundle_cache.BundleCache(), [[b"leaf", bytes(number + 1)] for number in range(3)]
    for number, leaves in enumerate(bundles):
        cache.put(number, leaves)
    assert [cache.is_in_memory(number) for number in range(3)] == [False, False, True]
    assert [cache.get(number) for number in range(3)] == (bundles if is_writable else [None, None, bundles[2]])
    cache.discard(0)
    assert 0 not in cache
