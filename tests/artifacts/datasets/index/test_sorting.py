"""From keys to an index: runs, shards and both trees, held to the protocol's own way of hashing them (D5, D7, D12)."""

from __future__ import annotations

import io
import struct
from collections import Counter
from itertools import groupby
from pathlib import Path
from random import Random

import pytest

from glasslog.crypto import merkle
from glasslog.records import Inclusion, fold, hash_entry, walk
from glasslog_artifacts.datasets.index import sorting, tree_hashing, tree_paths
from glasslog_artifacts.datasets.index.record_key_storage import IndexSection, KeysReader, KeysWriter
from glasslog_artifacts.datasets.index.sorting import ENTRY_BYTES, Runs, merge_entries, sort_keys
from glasslog_host.task_executors import InlineExecutor
from support.frozen_indexes import KEY_KINDS, make_keys


def write(keys: list[bytes], *, order: bool) -> tuple[bytes, KeysReader]:
    file, told = io.BytesIO(), list[int]()
    roots = KeysWriter(keys_root=None, on_sorted=told.append).write(file, io.BytesIO(b"".join(keys)), order=order)
    opened = KeysReader(IndexSection(Path("index"), file, 0, file.tell()))
    assert (opened.roots, sum(told)) == (roots, 2 * len(keys))
    return file.getvalue(), opened


@pytest.mark.parametrize("kind", KEY_KINDS)
@pytest.mark.parametrize(("count", "run"), [(0, 4), (1, 4), (2, 1), (300, 3), (2_000, 150)])
def test_any_keys_in_runs_of_any_size_give_one_index(
    kind: str, count: int, run: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    keys = make_keys(kind, count)
    counted = sorted(Counter(keys).items())
    in_one_run, _ = write(keys, order=False)
    monkeypatch.setattr(sorting, "RUN_KEYS", run)
    data, index = write(keys, order=False)
    assert data == in_one_run
    assert index._read_entries(0, len(counted)) == b"".join(key + times.to_bytes(8, "big") for key, times in counted)
    assert index.roots.tree == fold((key, hash_entry(key, times)) for key, times in counted)
    assert all(isinstance(index.prove(key, None), Inclusion) for key in keys[:3])


@pytest.mark.parametrize("seed", range(20))
def test_merging_and_folding_give_what_the_definitions_give(seed: int) -> None:
    draw = Random(seed)
    keys = make_keys(draw.choice(KEY_KINDS), draw.randrange(300))
    entries = [(key, draw.choice([1, 255, 1 << 40])) for key in keys]
    counts = Counter[bytes]()
    for key, times in entries:
        counts[key] += times
    counted = sorted(counts.items())
    merged = merge_entries(b"".join(struct.pack(">32sQ", *entry) for entry in entries))
    assert list(struct.iter_unpack(">32sQ", merged)) == counted

    for bits in (0, 1, 7, 64, draw.randrange(256), 255, 256):
        expected = []
        for _, group in groupby(counted, key=lambda entry, bits=bits: int.from_bytes(entry[0]) >> (256 - bits)):
            leaves = [(key, hash_entry(key, times)) for key, times in group]
            expected.append((leaves[0][0], len(leaves), fold(leaves)))
        assert list(struct.iter_unpack(tree_hashing.SUBTREE, tree_hashing.fold_entries(merged, bits))) == expected


@pytest.mark.parametrize("order", [(0, 2, 1, 3), (0, 1, 1, 3), (3, 2, 1, 0)])
def test_a_path_through_unsorted_or_repeated_keys_is_refused(order: tuple[int, ...]) -> None:
    data = b"".join(bytes(31) + bytes([last]) + (1).to_bytes(8) for last in order)
    with pytest.raises(ValueError, match="not in ascending order"):
        tree_paths.find_entry(lambda start, stop: data[start * ENTRY_BYTES : stop * ENTRY_BYTES], range(4), bytes(32))


def test_keys_with_a_long_common_prefix_are_not_merged_again_for_each_byte(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sorting, "RUN_KEYS", 100)
    draw = Random(1)
    outliers = [(b"\x01" + bytes(length)).rjust(32, b"\x00") for length in range(32)]  # no byte is common to all keys
    keys = [*outliers, *(bytes(29) + draw.randbytes(3) for _ in range(2_000))]
    merged = list[int]()

    def count_and_merge(entries: bytes) -> bytes:
        merged.append(len(entries) // ENTRY_BYTES)
        return merge_entries(entries)

    monkeypatch.setattr(sorting, "merge_entries", count_and_merge)
    _, index = write(keys, order=False)
    assert index.roots.tree == fold((key, hash_entry(key, times)) for key, times in sorted(Counter(keys).items()))
    assert len(keys) <= sum(merged) <= 2 * len(keys)


@pytest.mark.parametrize("count", [0, 1, 7, 4_096, 8_192 + 5])
def test_order_tree_is_that_of_rfc_9162(count: int, monkeypatch: pytest.MonkeyPatch) -> None:
    assert sorting.RUN_KEYS % tree_hashing.TILE == 0
    monkeypatch.setattr(sorting, "RUN_KEYS", tree_hashing.TILE)
    keys = make_keys("spread", count)
    _, index = write(keys, order=True)
    assert index.roots.order_tree == merkle.root(merkle.hash_leaves(keys))
    assert index._read_keys(0, count) == b"".join(keys)


@pytest.mark.parametrize("kind", ["spread", "repeated", "alike", "chain"])
def test_no_shard_is_larger_than_a_run_however_keys_begin(kind: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sorting, "RUN_KEYS", 100)
    keys, runs = make_keys(kind, 3_000), Runs(None)
    for at in range(0, len(keys), 100):
        runs.add(sort_keys(b"".join(keys[at : at + 100])))
    sizes = [len(shard.entries) // ENTRY_BYTES for shard in runs.shards(InlineExecutor())]
    runs.close()
    assert max(sizes) <= 2 * 100  # a run that is merged of others may have up to twice as many
    assert sum(sizes) >= len(set(keys))


@pytest.mark.parametrize("kind", ["spread", "repeated", "alike", "chain"])
@pytest.mark.parametrize("at_once", [3, 1 << 17])
def test_paths_are_those_through_all_entries(kind: str, at_once: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tree_paths, "_ENTRIES_AT_ONCE", at_once)
    keys = make_keys(kind, 700)
    leaves = [(key, hash_entry(key, times)) for key, times in sorted(Counter(keys).items())]
    _, index = write(keys, order=False)
    for key in [*keys[:10], *make_keys(kind, 10), bytes(32), b"\xff" * 32]:
        assert list(index.prove(key, None).branches) == walk(leaves, key)[1]


def test_a_further_proof_reads_only_the_entries_under_one_prefix() -> None:
    keys = make_keys("spread", 100_000)
    data, _ = write(keys, order=False)
    sizes = list[int]()

    class CountingFile(io.BytesIO):
        def read(self, size):
            sizes.append(size)
            return super().read(size)

    index = KeysReader(IndexSection("index", CountingFile(data), 0, len(data)))
    index.prove(keys[0], None)
    sizes.clear()
    index.prove(keys[1], None)
    assert sum(sizes) < 200 * ENTRY_BYTES
