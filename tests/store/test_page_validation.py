"""Every file that LMDB writes opens as a store, and a file that lacks a page in use does not."""

import os
import random

import pytest

from glasslog.consensus.effects import PublishedNote
from glasslog_host.errors import StoreError
from glasslog_store import Store, own_rows, schema
from glasslog_store.backup import open_replica
from glasslog_store.lmdb_environment import DATA_FILE, open_environment
from node.store_world import World
from store.test_commit import new_store


@pytest.fixture
def path(tmp_path):
    new_store(tmp_path / "store", World()).close()
    return tmp_path / "store"


def test_a_checkpoint_may_be_replaced_by_a_shorter_one_in_the_same_commit(path):
    # The sizes are those of checkpoints with four and with three post-quantum cosignatures.
    with Store.open(path) as store:
        store.commit([PublishedNote(store.size, b"4" * 14_000), PublishedNote(store.size, b"3" * 10_500)])
    environment = open_replica(path).environment
    assert environment.meta(schema.META_PUBLISHED)[8:] == b"3" * 10_500
    environment.close()


def test_a_file_may_end_before_its_last_free_pages(path):
    environment, draw = open_environment(path), random.Random(0)
    env, table = environment.env, environment.db.meta

    def is_short():
        return (path / DATA_FILE).stat().st_size < (env.info()["last_pgno"] + 1) * env.stat()["psize"]

    for _ in range(200):
        with env.begin(write=True) as txn:
            txn.put(b"brief", bytes(draw.randrange(200_000)), db=table)
            txn.delete(b"brief", db=table)
            own_rows.protect(txn, environment.db)
        if is_short():
            break
    assert is_short()
    environment.close()

    open_replica(path).environment.close()
    with Store.open(path) as store:
        assert store.size > 0


def test_a_file_that_ends_inside_a_value_is_refused(path):
    environment = open_environment(path)
    for size in (1, 1, 1, 1, 400_000):  # the first commits free pages for all but the large value
        with environment.env.begin(write=True) as txn:
            txn.put(b"large", b"x" * size, db=environment.db.meta)
    environment.close()
    os.truncate(path / DATA_FILE, (path / DATA_FILE).stat().st_size - 200_000)
    for open_store in (Store.open, open_replica):
        with pytest.raises(StoreError, match="STORE-03"):
            open_store(path)
