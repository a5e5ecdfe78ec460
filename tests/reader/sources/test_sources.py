"""Audits of what a replica really is: an LMDB folder, copies of it whole and torn, a folder of tiles, an address."""

from __future__ import annotations

import json
import os
import random
import shutil
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from glasslog.audit import Report, audit
from glasslog.bundle.builder import make_bundle
from glasslog.bundle.verifier import verify_bundle
from glasslog_host.errors import OperatingError, StoreError
from glasslog_reader.sources import open_source
from glasslog_store import Store, backup_replica, create_guard, default_guard_path, open_replica, schema
from glasslog_store.finalized_log_reader import Ledger
from glasslog_store.lmdb_environment import open_environment
from support.audit_ledger import LAB, OTHER_LAB, World, flip, make_world, write_tiles_folder
from support.paths import TESTS
from support.stored_ledger import write_store
from support.waiting import PATIENCE
from support.web_server import serve_folder

CHILD = TESTS / "reader/audit_child.py"


def large_world() -> World:
    """Over two hundred and fifty-six leaves, so that tiles are full and two levels high."""
    world = World()
    for height in range(4):
        world.add_height([*world.make_blocks(LAB, (90, 3)), *world.make_blocks(OTHER_LAB, (2,))], skip_views=height % 2)
    world.publish()
    return world


def judge(target: Path | str, world: World) -> Report:
    with open_source(str(target)) as source:
        return audit(source, world.policy)


def assert_intact(report: Report, world: World) -> None:
    assert [one.line for one in report.findings.kept] == []
    assert (report.status, report.size, report.root) == (0, world.state.size, world.state.root)


# --- LMDB folders -----------------------------------------------------------------------------------


def test_store_and_its_backup_are_intact(tmp_path: Path) -> None:
    world = large_world()
    folder = write_store(tmp_path / "store", world)
    report = judge(folder, world)
    assert_intact(report, world)
    assert report.certified == world.state.size
    with Store.open(folder) as store:
        backup_replica(store, tmp_path / "copy")
    assert_intact(judge(tmp_path / "copy", world), world)


def test_running_nodes_store_is_read_by_its_lock(tmp_path: Path) -> None:
    """A second process, for an environment may be open only once in one."""
    world = large_world()
    folder = write_store(tmp_path / "store", world)
    with Store.open(folder):
        (answer,) = audit_in_child(tmp_path, world, [folder])
    assert (answer["status"], answer["size"]) == (0, world.state.size), answer


def test_store_with_nothing_but_its_genesis_is_unconfirmed(tmp_path: Path) -> None:
    world = World()
    report = judge(write_store(tmp_path / "store", world), world)
    assert (report.status, report.size) == (3, len(world.genesis))


def test_bundle_made_from_a_store_verifies(tmp_path: Path) -> None:
    world = large_world()
    ledger = open_replica(write_store(tmp_path / "store", world))
    try:
        for index in (len(world.genesis), len(world.genesis) + 89, 210):
            verified = verify_bundle(make_bundle(ledger, index), world.policy)
            assert verified.leaf == world.leaves[index]
    finally:
        ledger.environment.close()


def status_of(folder: Path, world: World) -> int | str:
    """The audit's status, or the code of the error where the folder cannot be read."""
    try:
        return judge(folder, world).status
    except StoreError as error:
        return error.code


ROWS = ("blocks", "spans", "heights", "certificates", "tiles", "tips", "meta")


@pytest.mark.parametrize("database", ROWS)
def test_changed_row_of_a_replica_is_never_accepted(tmp_path: Path, database: str) -> None:
    """One byte of every row, at several places, through LMDB itself: pages are sound, content is not."""
    world = large_world()
    original = write_store(tmp_path / "store", world)
    chosen = random.Random(database)
    environment = open_environment(original, readonly=True)
    with environment.read() as txn, txn.cursor(getattr(environment.db, database)) as cursor:
        rows = {bytes(key): bytes(value) for key, value in cursor}
    environment.close()
    # The rest of meta is the node's own business, and nothing in it is the ledger's.
    stated = {schema.META_PUBLISHED, schema.META_EDGE} if database == "meta" else set(rows)
    keys = chosen.sample(sorted(stated), min(8, len(stated)))
    for number, key in enumerate(keys):
        copy = tmp_path / f"copy-{number}"
        shutil.copytree(original, copy)
        environment = open_environment(copy)
        at = chosen.randrange(8 if key == schema.META_PUBLISHED else 0, len(rows[key]))
        with environment.env.begin(write=True) as writing:
            # A note's signatures are random, and a changed bit could make no text of it: one letter becomes another.
            other = b"A" if rows[key][at : at + 1] != b"A" else b"B"
            lettered = rows[key][:at] + other + rows[key][at + 1 :]
            changed = lettered if key == schema.META_PUBLISHED else flip(rows[key], at, 1 << chosen.randrange(8))
            writing.put(key, changed, db=getattr(environment.db, database))
        environment.close()
        gap = (2,) if database == "spans" else ()  # a row that says where leaves lie leaves a gap where they lay
        assert status_of(copy, world) in (1, "STORE-03", *gap), (key, at)
        shutil.rmtree(copy)


@pytest.mark.parametrize(
    ("database", "rule"),
    [("blocks", "AUDIT-01"), ("spans", "AUDIT-01"), ("heights", "AUDIT-17"), ("tiles", "AUDIT-12")],
)
def test_missing_row_of_a_replica_is_never_accepted(tmp_path: Path, database: str, rule: str) -> None:
    world = large_world()
    folder = write_store(tmp_path / "store", world)
    environment = open_environment(folder)
    with environment.env.begin(write=True) as txn, txn.cursor(getattr(environment.db, database)) as cursor:
        assert cursor.first()
        assert cursor.next() or cursor.first()
        cursor.delete()
    environment.close()
    report = judge(folder, world)
    assert report.status == 2
    assert rule in {one.rule for one in report.findings.kept}


def start_child(*arguments: object) -> subprocess.Popen[str]:
    return subprocess.Popen(
        [sys.executable, str(CHILD), *map(str, arguments)],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
        env={**os.environ, "PYTHONPATH": str(TESTS)},
    )


def audit_in_child(folder: Path, world: World, targets: Sequence[Path]) -> list[dict[str, Any]]:
    """Audit folders whose pages may be forged in a process of its own: LMDB trusts its file."""
    policy = folder / "policy"
    policy.write_bytes(world.policy.format())
    child = start_child("audit", policy)
    out, _ = child.communicate("".join(f"{target}\n" for target in targets), timeout=PATIENCE)
    assert child.returncode == 0, "an audit ended its process"
    return [json.loads(line) for line in out.splitlines()]


@pytest.mark.extended
@pytest.mark.processes
def test_torn_and_flipped_files_are_never_wrongly_accepted(tmp_path: Path) -> None:
    """Files put together from two moments, cut short, or with any byte changed: refused, broken, or what was true."""
    world = World()
    folder = tmp_path / "store"
    create_guard(default_guard_path(folder), world.membership.genesis_hash)
    moments: list[bytes] = []
    truths = {(len(world.genesis), world.state.root.hex())}
    with Store.open(folder, create=True, genesis=world.genesis) as store:
        for _ in range(6):
            world.add_height([*world.make_blocks(LAB, (40,)), *world.make_blocks(OTHER_LAB, (2,))])
            world.publish()
            for records in world.records[-2:]:
                store.commit(records)
            moments.append((folder / "data.mdb").read_bytes())
            truths.add((world.state.size, world.state.root.hex()))
    chosen = random.Random(7)
    files: list[bytes] = []
    for _ in range(40):
        early, late = sorted(chosen.sample(range(6), 2))
        page = chosen.randrange(1, len(moments[late]) // 4096) * 4096
        files += [moments[early][:page] + moments[late][page:], moments[late][:page] + moments[early][page:]]
    files += [moments[-1][: chosen.randrange(len(moments[-1]))] for _ in range(10)]
    files += [flip(moments[-1], chosen.randrange(len(moments[-1])), 1 << chosen.randrange(8)) for _ in range(60)]
    targets = [tmp_path / f"torn-{number}" for number in range(len(files))]
    for target, data in zip(targets, files, strict=True):
        target.mkdir()
        (target / "data.mdb").write_bytes(data)
    answers = audit_in_child(tmp_path, world, targets)
    assert len(answers) == len(files)
    for answer in answers:
        assert answer["status"] != 0 or (answer["size"], answer["root"]) in truths, answer
    assert {answer["status"] for answer in answers} >= {0, 1, 2} - ({1} if truths else set())


@pytest.mark.extended
@pytest.mark.processes
def test_copies_taken_while_a_process_commits_are_intact_or_refused(tmp_path: Path) -> None:
    folder = tmp_path / "store"
    writer = start_child("write", folder)
    assert writer.stdin is not None
    assert writer.stdout is not None
    told = [writer.stdout.readline().split() for _ in range(3)]
    ledger = Ledger(open_environment(folder, readonly=True))
    targets: list[Path] = []
    for number in range(4):
        raw, backup = tmp_path / f"raw-{number}", tmp_path / f"backup-{number}"
        raw.mkdir()
        shutil.copyfile(folder / "data.mdb", raw / "data.mdb")
        backup_replica(ledger, backup)
        targets += [raw, backup]
        told.append(writer.stdout.readline().split())
    ledger.environment.close()
    world = World()
    live = audit_in_child(tmp_path, world, [folder])
    writer.stdin.close()
    told += [line.split() for line in writer.stdout]
    assert writer.wait(PATIENCE) == 0
    writer.stdout.close()
    truths = {(int(size), root) for _, size, root in told}
    answers = audit_in_child(tmp_path, world, targets)
    for target, answer in zip(targets, answers, strict=True):
        if target.name.startswith("backup"):
            assert answer["status"] == 0, answer
        assert answer["status"] != 0 or (answer["size"], answer["root"]) in truths, answer
    assert live[0]["status"] == 0, live
    assert (live[0]["size"], live[0]["root"]) in truths


# --- tiles: folders and addresses -------------------------------------------------------------------


@pytest.fixture
def mirror(tmp_path: Path) -> tuple[Path, World]:
    world = large_world()
    folder = tmp_path / "mirror"
    folder.mkdir()
    write_tiles_folder(world, folder)
    return folder, world


@pytest.fixture
def serve() -> Iterator[Any]:
    with ExitStack() as stack:

        def start(folder: Path) -> str:
            return stack.enter_context(serve_folder(folder))

        yield start


def test_folder_of_tiles_is_intact(mirror: tuple[Path, World]) -> None:
    folder, world = mirror
    report = judge(folder, world)
    assert_intact(report, world)
    assert any("certificates" in what for what in report.unchecked)


def test_full_tile_serves_for_a_partial_one(mirror: tuple[Path, World]) -> None:
    """A mirror may drop partial files once the full ones are there."""
    folder, world = mirror
    size = world.state.size
    while world.state.size < 512:
        world.add_height(world.make_blocks(LAB, (60,)))
    later = folder.with_name("later")
    later.mkdir()
    write_tiles_folder(world, later)
    (later / "checkpoint").write_bytes((folder / "checkpoint").read_bytes())
    shutil.copytree(folder / "tile" / "1", later / "tile" / "1", dirs_exist_ok=True)
    report = judge(later, world)
    assert (report.status, report.size) == (0, size), [one.line for one in report.findings.kept]


def test_address_is_intact_and_what_it_lacks_is_found(mirror: tuple[Path, World], serve: Any) -> None:
    folder, world = mirror
    url = serve(folder)
    assert_intact(judge(url, world), world)
    assert_intact(judge(url + "/checkpoint", world), world)
    (folder / "tile/0/000").unlink()
    assert {one.rule for one in judge(url, world).findings.kept} == {"AUDIT-12"}
    (folder / "tile/entries/000").unlink()
    assert {one.rule for one in judge(url, world).findings.kept} == {"AUDIT-01"}


def test_missing_entries_of_a_mirror_are_named(mirror: tuple[Path, World]) -> None:
    folder, world = mirror
    last = next((folder / "tile/entries").glob("001.p/*"))
    last.unlink()
    report = judge(folder, world)
    assert ("AUDIT-01", 256) in [(one.rule, one.leaf) for one in report.findings.kept]


@pytest.mark.journey
@pytest.mark.parametrize("name", ["checkpoint", "tile/0/000", "tile/entries/000", "tile/1/000.p/*"])
def test_changed_byte_of_a_mirrors_file_is_found(mirror: tuple[Path, World], name: str) -> None:
    folder, world = mirror
    path = next(path for path in (folder, *folder.rglob("*")) if path.is_file() and path.match(f"mirror/{name}"))
    data = path.read_bytes()
    chosen = random.Random(name)
    for _ in range(25):
        path.write_bytes(flip(data, chosen.randrange(len(data)), 1 << chosen.randrange(8)))
        report = judge(folder, world)
        assert report.status == 1 or (name == "checkpoint" and report.status)
        if name == "tile/entries/000":
            assert any(one.leaf is not None and one.leaf < 256 for one in report.findings.kept)


@pytest.mark.parametrize(("name", "code"), [("nothing", "FILE-01"), ("file", "SOURCE-01")])
def test_path_that_is_no_replica_is_refused(tmp_path: Path, name: str, code: str) -> None:
    (tmp_path / "file").write_text("no replica")
    with pytest.raises(OperatingError, match=code):
        judge(tmp_path / name, make_world(heights=1))


def test_address_that_cannot_be_read_is_refused(tmp_path: Path, serve: Any) -> None:
    world = make_world(heights=1)
    with pytest.raises(OperatingError, match="SOURCE-03"):
        judge(serve(tmp_path), world)
    with pytest.raises(OperatingError, match="SOURCE-02"):
        judge("http://127.0.0.1:1", world)
