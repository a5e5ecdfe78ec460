"""What dates rest on beside the log: the notes that a store keeps, and what validators say of their votes (S14, O5)."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from glasslog.bundle.builder import make_dated_bundle
from glasslog.bundle.verifier import verify_bundle
from glasslog_store.backup import backup_replica, open_replica
from glasslog_store.rollback_guard import create_guard, default_guard_path
from glasslog_store.store import Store
from support.audit_ledger import LAB, World, make_dated_world, make_world

DAY = 86_400_000


def add_day(world: World) -> None:
    world.add_height(world.make_blocks(LAB, (2,)), time=world.state.time + DAY)
    world.publish()


def fill(store: Store, world: World) -> None:
    for records in world.records[store.height and len(world.records) :]:
        store.commit(records)


@pytest.fixture
def world() -> World:
    made = make_world(heights=2)
    for _ in range(3):
        add_day(made)
        add_day_later_note(made)
    return made


def add_day_later_note(world: World) -> None:
    """A second height of the same day: its note is not kept."""
    world.add_height(world.make_blocks(LAB, (1,)))
    world.publish()


@pytest.fixture
def store(tmp_path: Path, world: World) -> Iterator[Store]:
    create_guard(default_guard_path(tmp_path / "s"), world.membership.genesis_hash)
    with Store.open(tmp_path / "s", create=True, genesis=world.genesis) as store:
        for records in world.records:
            store.commit(records)
        yield store


def test_the_first_note_of_each_day_is_kept(store: Store, world: World) -> None:
    kept = store.kept_notes()
    assert list(kept) == ["2027-01-15", "2027-01-16", "2027-01-17", "2027-01-18"]
    sizes = list(kept.values())
    assert store.kept_note(1) == store.note_of_day("2027-01-15")
    assert store.kept_note(sizes[1]) == store.note_of_day("2027-01-16")
    assert store.kept_note(sizes[1] + 1) == store.note_of_day("2027-01-17")
    assert store.kept_note(sizes[-1] + 1) is None
    assert store.note_of_day("2027-01-19") is None


def test_a_store_proves_what_the_ledger_proves(tmp_path: Path) -> None:
    world = make_dated_world()
    create_guard(default_guard_path(tmp_path / "s"), world.membership.genesis_hash)
    with Store.open(tmp_path / "s", create=True, genesis=world.genesis) as store:
        for records in world.records:
            store.commit(records)
            size = 0 if store.published() is None else store.size
        assert size == len(world.leaves)
        entries = [index for index, leaf in enumerate(world.leaves) if leaf[:1] == b"\x84"]
        for index in entries:
            proof = make_dated_bundle(store, index)
            assert verify_bundle(proof, world.policy) == verify_bundle(
                make_dated_bundle(world.reader(), index), world.policy
            )


def test_a_replica_copy_has_the_notes(tmp_path: Path, store: Store) -> None:
    backup_replica(store, tmp_path / "copy")
    copy = open_replica(tmp_path / "copy")
    assert copy.kept_notes() == store.kept_notes()
    assert copy.kept_note(1) == store.kept_note(1)
    copy.environment.close()
