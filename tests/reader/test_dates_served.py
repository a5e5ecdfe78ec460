"""One entry has one date: out of a copy, a mirror or a running node, on whatever day it is proved (O4, O5, P9)."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path

import pytest
import trio

from glasslog.bundle.builder import make_bundle
from glasslog.bundle.encoding import is_dated
from glasslog.bundle.verifier import Verified, verify_bundle
from glasslog.errors import ProofError
from glasslog.ledger.date_list import DateList
from glasslog_api.proof_bundles import make_from_log
from glasslog_cli.__main__ import run
from glasslog_node.api.app import public_app, serve
from glasslog_reader.mirror.sync import sync_mirror
from glasslog_reader.sources import open_source
from glasslog_store import Store, create_guard, default_guard_path
from glasslog_store.backup import backup_replica
from glasslog_store.published_log_reader import PublishedLog
from node.api_world import bound
from support.audit_ledger import LAB, World, make_dated_world, make_world, write_tiles_folder
from support.waiting import PATIENCE

DAY = 86_400_000


def entries(world: World) -> list[int]:
    return [index for index, leaf in enumerate(world.leaves) if leaf[:1] == b"\x84"]


def grow(world: World, days: int) -> None:
    for _ in range(days):
        world.add_height(world.make_blocks(LAB, (2,)), time=world.state.time + DAY)
        world.publish()


def sync(source: object, mirror: Path, world: World) -> None:
    with open_source(str(source)) as upstream:
        sync_mirror(upstream, mirror, world.policy, lambda _done, _size: None)


def with_node(folder: Path, world: World, work: Callable[[str, Store], None]) -> None:
    """Run *work* beside the public interface over a store of this world."""
    create_guard(default_guard_path(folder), world.membership.genesis_hash)

    async def main() -> None:
        with trio.fail_after(PATIENCE), Store.open(folder, create=True, genesis=world.genesis) as store:
            for records in world.records:
                store.commit(records)
            with bound() as listener:
                async with trio.open_nursery() as nursery:
                    app = public_app(PublishedLog(store))
                    await nursery.start(lambda task_status: serve(app, listener, task_status=task_status))
                    url = f"http://127.0.0.1:{listener.getsockname()[1]}"
                    await trio.to_thread.run_sync(work, url, store)
                    nursery.cancel_scope.cancel()

    trio.run(main)


def test_one_entry_has_one_date_wherever_and_whenever_its_proof_is_made(tmp_path: Path) -> None:
    world = make_dated_world()
    early, late = entries(world)[0], entries(world)[-1]  # without and with a lower bound
    mirror, out = tmp_path / "mirror", tmp_path / "bundle"

    def prove(*arguments: str) -> Verified:
        assert run(["log", "prove", *arguments, "-o", str(out)]) == 0
        return verify_bundle(out.read_bytes(), world.policy)

    def work(url: str, store: Store) -> None:
        first = {index: prove(str(index), "--node", url) for index in (early, late)}
        assert [said.date and said.date.basis for said in first.values()] == ["claimed by the leader", "within 30 s"]
        seen = len(world.records)
        grow(world, 3)
        for records in world.records[seen:]:
            store.commit(records)
        sync(url, mirror, world)
        again = tmp_path / "again"
        sync(mirror, again, world)
        assert DateList.decode((again / "dates/list").read_bytes()) == DateList.decode(PublishedLog(store).dates())
        copy = tmp_path / "copy"
        backup_replica(store, copy)
        said = [
            prove(str(index), *where)
            for index in (early, late)
            for where in (
                ("--node", url),
                ("--log", url),
                ("--log", str(mirror)),
                ("--log", str(again)),
                ("--log", str(copy)),
            )
        ]
        assert {(one.index, one.date) for one in said} == {(one.index, one.date) for one in first.values()}
        assert len({one.no_later_than for one in said if one.index == early}) == 1
        grow(world, 1)
        for records in world.records[-2:]:
            store.commit(records)
        assert prove(str(early), "--node", url) == said[0]

    with_node(tmp_path / "store", world, work)


def test_a_mirror_without_a_list_is_looked_through(tmp_path: Path) -> None:
    """As older software keeps them."""
    world = make_dated_world()
    write_tiles_folder(world, tmp_path)
    said = verify_bundle(make_from_log(str(tmp_path), str(entries(world)[-1])), world.policy)
    assert said.date is not None
    assert said.date.is_bounded


def test_a_note_of_another_log_is_not_taken_over(tmp_path: Path) -> None:
    world, other = make_world(heights=2), make_world(heights=1)
    served, mirror = tmp_path / "served", tmp_path / "mirror"
    served.mkdir()
    write_tiles_folder(world, served)
    (served / "dates").mkdir()
    assert other.note is not None
    wrong = other.note.replace(b"ledger.example/audited", b"ledger.example/another")
    (served / "dates/2027-01-15").write_bytes(wrong)
    (served / "dates/list").write_bytes(DateList(0, (), {"2027-01-15": other.state.size}).encode())
    with pytest.raises(ProofError, match="MIRROR-01"):
        sync(served, mirror, world)
    assert not (mirror / "dates").exists()
    (served / "dates/2027-01-15").write_bytes(other.note)
    sync(served, mirror, world)
    assert (mirror / "dates/2027-01-15").read_bytes() == other.note


@pytest.mark.parametrize(
    "value",
    [
        [],
        {},
        {"size": 1, "votes": [], "notes": {"../../etc": 1}},
        {"size": -1, "votes": [], "notes": {}},
        {"size": 1, "votes": ["2"], "notes": {}},
        {"size": 1, "votes": [True], "notes": {}},
        {"size": 1, "votes": {}, "notes": []},
        {"size": 1, "votes": [0] * 5_000, "notes": {}},
    ],
)
def test_what_is_no_list_lists_nothing(value: object) -> None:
    assert DateList.decode(json.dumps(value).encode()) is None
    assert DateList.decode(b"{" + json.dumps(value).encode()) is None


def test_prove_says_what_it_wrote(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    world = make_dated_world()
    write_tiles_folder(world, tmp_path)
    out, index = tmp_path / "bundle", entries(world)[-1]
    arguments = ["log", "prove", str(index), "--log", str(tmp_path), "-o", str(out)]
    assert run(arguments) == 0
    assert is_dated(out.read_bytes())
    assert "Next: glasslog verify" in capsys.readouterr().out
    assert run([*arguments, "--format", "bundle"]) == 0
    assert out.read_bytes() == make_bundle(world.reader(), index)
    assert len(capsys.readouterr().out.splitlines()) == 1
    assert run([*arguments, "--json"]) == 0
    assert json.loads(capsys.readouterr().out) == {"bundle": str(out), "bytes": len(out.read_bytes()), "dated": True}
