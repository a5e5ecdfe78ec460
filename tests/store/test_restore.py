"""A copy in the place of a lost store: only into an empty place, whole, and never with another node's own words."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from glasslog.consensus.effects import OwnVote
from glasslog.consensus.messages import VoteKind
from glasslog.ledger.ledger import Tip
from glasslog_host.errors import StoreError
from glasslog_host.node_address import read_config
from glasslog_store import Store, backup_replica, create_guard, default_guard_path
from glasslog_store.backup import backup_full, stage_copy
from glasslog_store.spool import AdoptTip, SpoolBatch
from node.store_world import World, vote

pytestmark = pytest.mark.main

WAITS = b"what only the client may read " * 40


@pytest.fixture
def world() -> World:
    return World()


@pytest.fixture
def store(tmp_path: Path, world: World) -> Iterator[Store]:
    """The store of the author lab-a, which also voted, in which one entry waits."""
    create_guard(default_guard_path(tmp_path / "s"), world.genesis_hash)
    with Store.open(tmp_path / "s", create=True, genesis=world.genesis) as store:
        store.commit(world.height(world.block("lab-a", 3)))
        tip = store.tip("lab-a")
        assert tip is not None
        store.commit(
            [AdoptTip("lab-a", Tip(tip.seq, tip.hash, tip.next_entry)), OwnVote(vote(9, VoteKind.NOTARIZE, b"d" * 32))]
        )
        store.spool_submit(SpoolBatch(b"key", b"\0" * 32, (WAITS,))).result()
        yield store


def restore(copy: Path, data: Path, owner: str, *, ledger_only: bool = False) -> tuple[int, int]:
    with stage_copy(copy, data, owner, ledger_only=ledger_only) as staged:
        with pytest.raises(StoreError, match=r"^STORE-08 "):
            Store.open(data, create=True, genesis=World().genesis)
        staged.put_in_place()
    assert sorted(path.name for path in data.iterdir()) == ["data.mdb", "owner.lock"]
    return staged.waiting, staged.left_out


@pytest.mark.parametrize("is_mounted", [False, True])
def test_restored_node_knows_that_it_lost_its_state_and_keeps_its_mark(
    tmp_path: Path, store: Store, is_mounted: bool
) -> None:
    backup_replica(store, tmp_path / "copy")
    data = tmp_path / "new disk" / "data"
    if is_mounted:
        data.mkdir(parents=True)
    mark = default_guard_path(tmp_path / "s").read_bytes()
    assert restore(tmp_path / "copy", data, "v1") == (0, 0)
    shutil.copy2(default_guard_path(tmp_path / "s"), default_guard_path(data))
    with Store.open(data) as restored:
        assert restored.lost_reason == "restored from a backup"
        assert restored.size == store.size
    assert default_guard_path(data).read_bytes() == mark


@pytest.mark.parametrize(
    ("owner", "ledger_only", "expected"), [("lab-a", False, (1, 0)), ("lab-a", True, (0, 1)), ("v1", False, (0, 1))]
)
def test_only_its_own_node_gets_what_waited_in_a_full_copy(
    tmp_path: Path, store: Store, owner: str, ledger_only: bool, expected: tuple[int, int]
) -> None:
    backup_full(store, tmp_path / "copy")
    assert restore(tmp_path / "copy", tmp_path / "data", owner, ledger_only=ledger_only) == expected
    has_it = WAITS in (tmp_path / "data" / "data.mdb").read_bytes()
    assert has_it == (expected[0] > 0)
    with Store.open(tmp_path / "data") as restored:
        assert bool(restored.load().votes) == has_it


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
def test_what_root_restores_belongs_to_the_user_of_the_node(tmp_path: Path, store: Store) -> None:
    backup_replica(store, tmp_path / "copy")
    (tmp_path / "home").mkdir()
    os.chown(tmp_path / "home", 12_345, 12_346)
    (tmp_path / "home" / "config.toml").touch()
    read_config(tmp_path / "home" / "config.toml")  # as every command does
    data = tmp_path / "home" / "data"
    restore(tmp_path / "copy", data, "v1")
    assert {(path.stat().st_uid, path.stat().st_gid) for path in (data, *data.iterdir())} == {(12_345, 12_346)}


def test_nothing_is_overwritten_and_what_was_not_taken_leaves_no_trace(tmp_path: Path, store: Store) -> None:
    backup_replica(store, tmp_path / "copy")
    before = (tmp_path / "copy" / "data.mdb").read_bytes()
    with pytest.raises(StoreError, match=r"^STORE-10 "), stage_copy(tmp_path / "copy", tmp_path / "s", "lab-a"):
        pass
    with stage_copy(tmp_path / "copy", tmp_path / "data", "lab-a"):
        pass  # its audit said no
    assert not (tmp_path / "data").exists()
    (tmp_path / "torn").mkdir()
    (tmp_path / "torn" / "data.mdb").write_bytes(before[: len(before) // 2])
    for copy in ("torn", "none"):
        with pytest.raises(StoreError, match=r"^STORE-0[23] "), stage_copy(tmp_path / copy, tmp_path / "data", "lab-a"):
            pass
        assert not (tmp_path / "data").exists()


def test_copies_of_runs_that_were_cut_off_do_not_fill_the_disk(tmp_path: Path, store: Store) -> None:
    backup_replica(store, tmp_path / "copy")
    (tmp_path / "data/.restored").mkdir(parents=True)
    (tmp_path / "data/.restored/data.mdb").write_bytes(b"half")
    restore(tmp_path / "copy", tmp_path / "data", "v1")
