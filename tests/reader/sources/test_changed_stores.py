"""A node's store of a log that was changed: audited, mirrored and proved from, as any address or mirror is."""

from __future__ import annotations

from pathlib import Path

import pytest

from glasslog.audit import Verdict, audit
from glasslog.bundle.builder import make_bundle, make_dated_bundle
from glasslog.light.transition_search import follow_policy
from glasslog_reader.light.trust_root import follow_source
from glasslog_reader.mirror.sync import sync_mirror
from glasslog_reader.sources import open_source
from glasslog_reader.sources.entry_reader import SourceReader
from glasslog_store.rollback_guard import create_guard, default_guard_path
from glasslog_store.store import Store
from support.audit_ledger import LAB, World, make_validator


@pytest.fixture(scope="module")
def world() -> World:
    made = World(speak=True, governs=True)
    made.add_height(made.say_rules((0, 1, 2)))
    made.add_height(made.make_blocks(LAB, (2,)))
    made.change([make_validator(4, speaks=True, governs=True)], ["institute-1.example"], [LAB])
    made.add_height(made.say_rules((3,)), skip_views=1)
    made.add_height(made.make_blocks(LAB, (2,)))
    made.publish()
    return made


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory, world: World) -> Path:
    folder = tmp_path_factory.mktemp("node") / "data"
    create_guard(default_guard_path(folder), world.membership.genesis_hash)
    with Store.open(folder, create=True, genesis=world.genesis) as store:
        for records in world.records:
            store.commit(records)
        for index in (at for at, leaf in enumerate(world.leaves) if leaf[:2] == b"\x84\x00"):
            for make in (make_bundle, make_dated_bundle):
                assert make(store, index) == make(world.reader(), index)
    return folder


def test_store_is_intact_by_its_archive(folder: Path, world: World) -> None:
    with open_source(str(folder)) as source:
        report = audit(source, world.policy)
    assert (report.findings.kept, report.verdict) == ([], Verdict.INTACT)
    assert report.certificates > 0
    assert report.epochs[0].approved_by is not None


def test_mirror_and_policy_follow_a_store(folder: Path, world: World, tmp_path: Path) -> None:
    with open_source(str(folder)) as source:
        epochs, _ = follow_policy(world.policies[1], source, SourceReader(source).read_epoch())
        sync_mirror(source, tmp_path / "mirror", world.policy, lambda _done, _size: None)
    assert epochs[-1].policy == world.policy
    assert (tmp_path / "mirror" / "change" / "1").read_bytes() == world.approved[1]
    assert (tmp_path / "mirror" / "handover" / "1").read_bytes() == world.hand_overs[1].encode()


def test_copy_that_is_restored_is_judged_by_those_to_whom_the_founders_lead(folder: Path, world: World) -> None:
    with open_source(str(folder)) as source:
        assert follow_source(source, world.policies[1]).policy.bft() == world.policy.bft() != world.policies[1].bft()
