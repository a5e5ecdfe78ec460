"""A member can fill a shard of the search index with chosen keys, but that stops no search (J25)."""

import gzip
import os
from itertools import islice
from types import SimpleNamespace

import pytest

from explorer.indexed_logs import grow
from glasslog.crypto.merkle import hash_leaf
from glasslog.ledger.entry import number_entry
from glasslog.search_index.search_keys import Role, make_key
from glasslog.search_index.shard_and_list_parser import condense_shard, shard_number
from glasslog.search_index.shards import SMALL, Range
from glasslog_host.errors import OperatingError
from glasslog_reader import lookup as _lookup
from glasslog_reader.searching import attested_index
from reader.test_lookup import WITHDRAWAL, search
from support.audit_ledger import LAB, OTHER_LAB, flip, make_statement
from support.flooded_logs import fill_shard
from support.long_log import serve_folder
from support.publisher_log import PublisherLog
from support.web_server import Reply, serve

KEY = make_key(Role.AUTHOR, LAB.encode())
RANGES = [Range(number * SMALL, SMALL) for number in range(3)]
SHARDS = [f"{span.folder}/{shard_number(span, KEY)}" for span in RANGES]


def write_log(folder, entries):
    """Each range has a withdrawal by the lab, and so many entries whose keys share a shard with the lab's name."""
    log, flood = PublisherLog(), list(islice(fill_shard(Role.AUTHOR, LAB.encode()), entries))
    withdrawals, filler = [], make_statement(0)
    for span in RANGES:
        grow(log.world, span.start + 512, OTHER_LAB, lambda number: number_entry(OTHER_LAB, number, filler))
        withdrawals += log.add(LAB, WITHDRAWAL)
        for at in range(0, entries, 256):
            log.add(OTHER_LAB, *flood[at : at + 256])
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "fsync", lambda _descriptor: None)
        site, policy = log.write(folder, indexed=True)
    return SimpleNamespace(site=site, policy=policy, withdrawals=withdrawals)


@pytest.fixture(scope="module")
def small(tmp_path_factory):
    return write_log(tmp_path_factory.mktemp("log"), 30)


@pytest.fixture
def log(small, monkeypatch):
    monkeypatch.setattr(attested_index, "SHARD_BYTES_MAX", 100_000)
    assert all((small.site / path).stat().st_size > 100_000 for path in SHARDS)
    return small


@pytest.fixture(autouse=True)
def forbid_reading_a_range(monkeypatch):
    monkeypatch.setattr(_lookup, "UNINDEXED_MAX", SMALL - 1)


def test_oversized_shards_are_streamed_from_a_folder_and_over_http(log):
    with serve_folder(log.site) as served:
        assert search(served.url, log.policy) == search(log.site, log.policy) == log.withdrawals
        assert [served.paths.count(path) for path in SHARDS] == [2, 2, 2]


def test_a_stream_may_be_compressed_and_retried(log):
    def script(path, before):
        if not (file := log.site / path[1:]).is_file():
            return Reply(404)
        if path[1:] == SHARDS[0] and before == 1:
            return Reply(503)
        return Reply(body=gzip.compress(file.read_bytes(), 1), headers={"content-encoding": "gzip"})

    with serve(script) as (url, _):
        assert search(url, log.policy) == log.withdrawals


@pytest.mark.parametrize("fault", ["hidden row", "last byte", "truncated", "repeated row"])
def test_an_altered_oversized_shard_is_an_error(fault, log):
    data = (log.site / SHARDS[1]).read_bytes()
    at = data.index(KEY[1:])
    altered = {
        "hidden row": data[:at] + data[at + 14 :],
        "last byte": flip(data, len(data) - 1),
        "truncated": data[:-3],
        "repeated row": data + data[at : at + 14] * 20_000,
    }
    with serve_folder(log.site, {SHARDS[1]: altered[fault]}) as served, pytest.raises(OperatingError) as raised:
        search(served.url, log.policy)
    assert raised.value.code == "LOOKUP-02"


@pytest.mark.parametrize("size", [1, 13, 200, 1 << 20])
def test_only_the_wanted_rows_are_kept_wherever_the_parts_end(size):
    wanted = KEY[1:] + bytes(7) + b"\x01\x02\x0a"
    decoy = bytes(12) + b"\xff" + wanted.ljust(256, b"\n")
    path, rows = bytes(range(192)), decoy + wanted + decoy * 70 + wanted
    parts = [(path + rows)[at : at + size] for at in range(0, len(path + rows), size)]
    assert condense_shard(RANGES[0], [KEY], parts) == path + hash_leaf(rows) + wanted * 2
