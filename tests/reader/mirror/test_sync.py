"""Static mirrors: of a replica and of an address, kept up to date, killed, lied to, and read alone (P1 to P6)."""

from __future__ import annotations

import json
import shlex
import shutil
import signal
import subprocess
import threading
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from hashlib import sha256
from http.server import SimpleHTTPRequestHandler
from pathlib import Path
from typing import Any, ClassVar

import pytest

from glasslog.audit.tile_check import TrustedTiles
from glasslog.bundle.builder import make_dated_bundle
from glasslog.crypto import merkle
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.signed_note import Note
from glasslog.crypto.tiles import entries_path, split_entries, tile_path
from glasslog.errors import ProofError
from glasslog.ledger.entry import StatementEntry, decode_leaf
from glasslog_reader.mirror.sync import sync_mirror
from glasslog_reader.sources import open_source
from glasslog_reader.sources.static_tiles import BUNDLE_BYTES_MAX, TilesFolder
from glasslog_store import Store, create_guard, default_guard_path
from support.audit_ledger import LAB, World, flip, write_tiles_folder
from support.claims_ledger import Story, root
from support.command_line import COMMAND, run_cli
from support.forked_ledger import make_branches
from support.waiting import PATIENCE
from support.web_server import run_server
from support.witnessed_log import cosign


class Handler(SimpleHTTPRequestHandler):
    asked: ClassVar[list[str]]
    hold_after: ClassVar[int | None] = None  # requests answered before the server stalls
    stalled: ClassVar[threading.Event]
    release: ClassVar[threading.Event]

    def do_GET(self) -> None:
        self.asked.append(self.path)
        if self.hold_after is not None and len(self.asked) > self.hold_after:
            self.stalled.set()
            self.release.wait(PATIENCE)
        super().do_GET()

    def log_message(self, format: str, *arguments: Any) -> None:  # noqa: A002 - the base class's name
        """Say nothing."""


class Site:
    """A folder of tiles, served by the standard library's web server."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder

        class Handling(Handler):
            asked: ClassVar[list[str]] = []
            stalled: ClassVar[threading.Event] = threading.Event()
            release: ClassVar[threading.Event] = threading.Event()

        self.handler = Handling
        self.stack = ExitStack()
        self.url = self.stack.enter_context(run_server(partial(self.handler, directory=str(folder))))

    @property
    def asked(self) -> list[str]:
        return self.handler.asked

    def close(self) -> None:
        self.handler.release.set()
        self.stack.close()


def grow(world: World, *counts: int) -> World:
    for count in counts:
        world.add_height(world.make_blocks(LAB, (count,)))
    world.publish()
    return world


@pytest.fixture
def world() -> World:
    return grow(World(), 700, 300)


@pytest.fixture
def site(tmp_path: Path, world: World) -> Iterator[Site]:
    folder = tmp_path / "served"
    folder.mkdir()
    write_tiles_folder(world, folder)
    (tmp_path / "policy").write_bytes(world.policy.format())
    served = Site(folder)
    yield served
    served.close()


def files_of(folder: Path) -> dict[str, bytes]:
    """The log's files; those in ``dates/`` are the mirror's own (P9)."""
    return {
        str(path.relative_to(folder)): path.read_bytes()
        for path in sorted(folder.rglob("*"))
        if path.is_file() and path.name != ".mirror.lock" and path.parent != folder / "dates"
    }


def test_mirror_of_an_address_is_what_it_serves_and_passes_an_audit(tmp_path: Path, site: Site) -> None:
    policy, mirror = tmp_path / "policy", tmp_path / "mirror"
    result = run_cli("log", "mirror", "sync", "--log", site.url, mirror, "--policy", policy, "--json")
    assert result.returncode == 0, result.stderr
    assert json.loads(result.stdout)["origin_confirmed"] is True
    assert files_of(mirror) == files_of(site.folder)
    assert run_cli("audit", "--log", mirror, "--policy", policy).returncode == 0


def test_replica_is_exported_as_the_same_files(tmp_path: Path, world: World, site: Site) -> None:
    replica = tmp_path / "replica"
    create_guard(default_guard_path(replica), world.membership.genesis_hash)
    with Store.open(replica, create=True, genesis=world.genesis) as store:
        for records in world.records:
            store.commit(records)
    mirror = tmp_path / "mirror"
    result = run_cli("log", "mirror", "export", mirror, "--log", replica, "--policy", tmp_path / "policy")
    assert result.returncode == 0, result.stderr
    assert f"up to size {len(world.leaves)}, from the first leaf on" in result.stdout
    assert files_of(mirror) == files_of(site.folder)
    with Store.open(replica) as store:  # leaves above the published size are not mirrored
        seen = len(world.records)
        world.add_height(world.make_blocks(LAB, (40,)))
        for records in world.records[seen:]:
            store.commit(records)
    again = run_cli("log", "mirror", "export", mirror, "--log", replica)
    assert (again.returncode, again.stdout.splitlines()[0]) == (0, f"{mirror}: nothing new")
    assert files_of(mirror) == files_of(site.folder)


def test_next_run_asks_for_what_is_new_alone_and_old_partial_files_go(tmp_path: Path, world: World, site: Site) -> None:
    mirror = tmp_path / "mirror"
    sizes = [len(world.leaves)]
    assert run_cli("log", "mirror", "sync", "--log", site.url, mirror).returncode == 0
    for count in (90, 400):
        shutil.rmtree(site.folder / "tile")
        grow(world, count)
        write_tiles_folder(world, site.folder)
        site.asked.clear()
        result = run_cli("log", "mirror", "sync", "--log", site.url, mirror, "--json")
        assert result.returncode == 0, result.stderr
        assert json.loads(result.stdout)["before"] == sizes[-1]
        bundles = [path for path in site.asked if path.startswith("/tile/entries/")]
        assert len(bundles) == -(-len(world.leaves) // 256) - sizes[-1] // 256
        sizes.append(len(world.leaves))
    kept = files_of(mirror)
    assert files_of(site.folder).items() <= kept.items()
    others = kept.keys() - files_of(site.folder).keys()
    assert others == {tile_path(1, 0, size >> 8) for size in sizes[:-1]}  # only their full tile does not exist yet
    assert run_cli("audit", "--log", mirror, "--policy", tmp_path / "policy").returncode == 0


@pytest.mark.journey
def test_killed_run_leaves_no_checkpoint_and_the_next_goes_on(tmp_path: Path, site: Site) -> None:
    """What it left is verified again and not asked for again (P4)."""
    mirror = tmp_path / "mirror"
    site.handler.hold_after = 8  # of the ten requests needed; prefetching starts after the first bundle is written
    command = [*COMMAND, "log", "mirror", "sync", "--log", site.url, str(mirror)]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        assert site.handler.stalled.wait(PATIENCE)
        process.send_signal(signal.SIGKILL)
    assert not (mirror / "checkpoint").exists()
    left = {name for name in files_of(mirror) if not name.endswith(".partial")}
    assert left
    assert {name: files_of(mirror)[name] for name in left}.items() <= files_of(site.folder).items()
    site.handler.hold_after = None
    site.handler.release.set()
    site.asked.clear()
    assert run_cli("log", "mirror", "sync", "--log", site.url, mirror).returncode == 0
    assert files_of(mirror) == files_of(site.folder)
    assert not {f"/{name}" for name in left if "entries" in name} & set(site.asked)


SPOILT = ["tile/0/000", "tile/0/003.p/*", "tile/1/000.p/*", "tile/entries/001", "tile/entries/003.p/*", "checkpoint"]


@pytest.mark.extended
@pytest.mark.parametrize("name", SPOILT)
@pytest.mark.parametrize(("how", "status"), [("flipped", 1), ("cut", 2), ("gone", 2)])
def test_nothing_that_is_not_of_the_tree_gets_its_name(
    tmp_path: Path, site: Site, name: str, how: str, status: int
) -> None:
    """Broken (1) is only what contradicts the checkpoint; what is missing or cut short is not there (2)."""
    honest = files_of(site.folder)
    (path,) = site.folder.glob(name)
    data = path.read_bytes()
    if how == "gone":
        path.unlink()
    else:
        path.write_bytes(flip(data, 40) if how == "flipped" else data[:-1])
    mirror = tmp_path / "mirror"
    result = run_cli("log", "mirror", "sync", "--log", site.url, mirror, "--policy", tmp_path / "policy")
    assert result.returncode == status, result.stderr
    assert len(result.stderr.splitlines()) == 1
    code = result.stderr.split()[0]
    assert code == "MIRROR-01" or (
        name == "checkpoint"
        and code.partition("-")[0]
        in {
            "NOTE",
            "CHECKPOINT",
            "POLICY",
            "SOURCE",
        }
    ), result.stderr
    if mirror.exists():
        assert files_of(mirror).items() <= honest.items()
        assert not (mirror / "checkpoint").exists()


def test_fork_changes_nothing_and_its_note_is_kept(tmp_path: Path) -> None:
    one, other = make_branches((0, 1, 2), (1, 2, 3), heights=(1, 3))
    folders = [tmp_path / "one", tmp_path / "other"]
    for world, folder in zip((one, other), folders, strict=True):
        folder.mkdir()
        write_tiles_folder(world, folder)
    (tmp_path / "policy").write_bytes(one.policy.format())
    mirror = tmp_path / "mirror"
    assert run_cli("log", "mirror", "sync", "--log", folders[0], mirror).returncode == 0
    before = files_of(mirror)
    unproven = run_cli("log", "mirror", "sync", "--log", folders[1], mirror)
    assert (unproven.returncode, unproven.stderr.split()[0]) == (3, "MIRROR-05")
    result = run_cli("log", "mirror", "sync", "--log", folders[1], mirror, "--policy", tmp_path / "policy")
    assert (result.returncode, result.stderr.split()[0]) == (1, "MIRROR-05")
    kept = f"fork-{len(other.leaves)}.note"
    assert files_of(mirror) == before | {kept: other.note}
    step = shlex.split(result.stderr.partition(": glasslog ")[2])
    compared = run_cli(*step, "--json")
    culprits = json.loads(compared.stdout)["culprits"]
    assert {culprit["name"] for culprit in culprits} == {"institute-1.example", "institute-2.example"}


def test_older_checkpoint_other_log_and_itself_are_refused(tmp_path: Path, world: World, site: Site) -> None:
    mirror = tmp_path / "mirror"
    earlier = tmp_path / "earlier"
    shutil.copytree(site.folder, earlier)
    grow(world, 10)
    write_tiles_folder(world, site.folder)
    assert run_cli("log", "mirror", "sync", "--log", site.url, mirror).returncode == 0
    before = files_of(mirror)
    strange = tmp_path / "strange"
    shutil.copytree(earlier, strange)
    note = (strange / "checkpoint").read_bytes()
    (strange / "checkpoint").write_bytes(note.replace(b"ledger.example/audited\n", b"ledger.example/another\n", 1))
    for source, code in ((earlier, "MIRROR-04"), (strange, "MIRROR-03"), (mirror, "MIRROR-08")):
        result = run_cli("log", "mirror", "sync", "--log", source, mirror)
        assert (result.returncode, result.stderr.split()[0]) == (2, code)
    assert files_of(mirror) == before


def test_folder_that_cannot_be_written_or_is_being_written(tmp_path: Path, site: Site) -> None:
    (tmp_path / "file").write_bytes(b"")
    result = run_cli("log", "mirror", "sync", "--log", site.url, tmp_path / "file")
    assert (result.returncode, result.stderr.split()[0]) == (2, "MIRROR-06")
    mirror = tmp_path / "mirror"
    site.handler.hold_after = len(site.asked) + 1  # its checkpoint alone: it holds the folder by then
    command = [*COMMAND, "log", "mirror", "sync", "--log", site.url, str(mirror)]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        assert site.handler.stalled.wait(PATIENCE)
        site.handler.hold_after = None
        result = run_cli("log", "mirror", "sync", "--log", site.url, mirror)
        process.kill()
    assert (result.returncode, result.stderr.split()[0]) == (2, "MIRROR-07")


def test_unconfirmed_checkpoint_is_refused_under_a_policy(tmp_path: Path) -> None:
    world = grow(World(), 5)
    folder = tmp_path / "served"
    folder.mkdir()
    world.publish(signers=[0])
    write_tiles_folder(world, folder)
    (tmp_path / "policy").write_bytes(world.policy.format())
    result = run_cli("log", "mirror", "sync", "--log", folder, tmp_path / "mirror", "--policy", tmp_path / "policy")
    assert (result.returncode, result.stderr[:7]) == (3, "POLICY-")
    assert not files_of(tmp_path / "mirror")


def test_mirror_is_all_that_find_and_assess_need(tmp_path: Path) -> None:
    story = Story()
    served = tmp_path / "served"
    served.mkdir()
    write_tiles_folder(story.grow(), served)
    (tmp_path / "policy").write_bytes(story.world.policy.format())
    mirror = tmp_path / "mirror"
    assert run_cli("log", "mirror", "sync", "--log", served, mirror).returncode == 0
    shutil.rmtree(served)
    log = ("--log", mirror, "--policy", tmp_path / "policy")
    assert "found  10 attestations" in run_cli("log", "search", root("tuned").hex(), *log).stdout
    assert run_cli("model", "assess", root("tuned").hex(), *log).returncode == 0


@pytest.mark.parametrize("entry", ["index", "statement", "author"])
def test_bundles_are_made_from_a_mirror_and_verify(tmp_path: Path, site: Site, world: World, entry: str) -> None:
    """Of an entry in the middle of a block that reaches over three bundles."""
    mirror, policy, bundle = tmp_path / "mirror", tmp_path / "policy", tmp_path / "bundle"
    assert run_cli("log", "mirror", "sync", "--log", site.url, mirror).returncode == 0
    index = 600
    leaf = decode_leaf(world.leaves[index])
    assert isinstance(leaf, StatementEntry)
    sought = {
        "index": str(index),
        "statement": sha256(leaf.statement).hexdigest(),
        "author": f"{leaf.author}/{leaf.seq}",
    }[entry]
    made = run_cli("log", "prove", sought, "--log", mirror, "-o", bundle)
    assert made.returncode == 0, made.stderr
    assert bundle.read_bytes() == make_dated_bundle(world.reader(), index)
    verified = run_cli("verify", bundle, "--policy", policy, "--json")
    assert verified.returncode == 0, verified.stderr


@pytest.mark.parametrize("entry", ["999999", "0", "00" * 32, f"{LAB}/99999", "what?", f"{LAB}/x", "-1", "707", "708"])
def test_entry_that_is_not_there_has_one_line(tmp_path: Path, site: Site, entry: str) -> None:
    made = run_cli("log", "prove", "--log", site.folder, "-o", tmp_path / "bundle", "--", entry)
    assert (made.returncode, made.stderr.split()[0]) == (2, "PROVE-01")
    assert len(made.stderr.splitlines()) == 1
    assert not (tmp_path / "bundle").exists()


# --- what witnesses cosigned (P8) ---------------------------------------------------------------------


def sync(source: Path, mirror: Path) -> None:
    with open_source(str(source)) as upstream:
        sync_mirror(upstream, mirror, None, lambda _done, _size: None)


def test_witnessed_checkpoint_is_taken_over_and_keeps_its_partial_tiles(tmp_path: Path, world: World) -> None:
    served, mirror = tmp_path / "served", tmp_path / "mirror"
    (served / "witnessed").mkdir(parents=True)
    write_tiles_folder(world, served)
    sync(served, mirror)
    assert world.note is not None
    witnessed = Checkpoint.parse(Note.parse(world.note).text)
    (served / "witnessed" / "checkpoint").write_bytes(world.note)
    folder = TilesFolder(mirror)
    for _ in range(3):  # it stays behind, and each run removes the partial tiles of older sizes
        grow(world, 20)
        write_tiles_folder(world, served)
        sync(served, mirror)
        assert (mirror / "witnessed" / "checkpoint").read_bytes() == (served / "witnessed" / "checkpoint").read_bytes()
        exact = TrustedTiles(witnessed.size, witnessed.root, lambda *tile: folder.read(tile_path(*tile), size_max=8192))
        assert (mirror / "witnessed" / "tile" / "0" / "000").read_bytes() == world.source().tile(0, 0, 256)
        index, width = divmod(witnessed.size, 256)
        bundle = folder.read(entries_path(index, width), size_max=BUNDLE_BYTES_MAX)
        assert bundle is not None
        assert merkle.hash_leaves(split_entries(bundle)) == exact.tile(0, index)


@pytest.mark.parametrize("renewed", ["validators", "witnesses"])
@pytest.mark.parametrize("signers", [3, 4])
def test_one_validators_future_time_does_not_freeze_the_witnessed_checkpoint(
    tmp_path: Path, renewed: str, signers: int
) -> None:
    world, served, mirror = grow(World(), 3), tmp_path / "served", tmp_path / "mirror"
    (served / "witnessed").mkdir(parents=True)
    write_tiles_folder(world, served)
    checkpoint = Checkpoint(world.founded.origin, world.state.size, world.state.root)
    now = world.state.time // 1_000

    def witness(validators_age: int, witnesses_age: int) -> bytes:
        faulty = Note.parse(world.sign_note(checkpoint, [0], earlier=-10 * 365 * 86_400))
        honest = Note.parse(world.sign_note(checkpoint, range(1, signers), earlier=validators_age))
        signed = Note(checkpoint.text, (*faulty.lines, *honest.lines)).format()
        return cosign(signed, a=now - witnesses_age, b=now - witnesses_age).format()

    old = witness(3_600, 3_600)
    new = witness(0, 3_600) if renewed == "validators" else witness(3_600, 0)
    for offered, kept in ((old, old), (new, new), (old, new)):
        (served / "witnessed/checkpoint").write_bytes(offered)
        sync(served, mirror)
        assert (mirror / "witnessed/checkpoint").read_bytes() == kept


def test_witnessed_checkpoint_of_another_history_is_refused(tmp_path: Path) -> None:
    one, other = make_branches((0, 1, 2), (1, 2, 3), heights=(1, 3))
    served, mirror = tmp_path / "served", tmp_path / "mirror"
    (served / "witnessed").mkdir(parents=True)
    write_tiles_folder(other, served)
    assert one.note is not None
    (served / "witnessed" / "checkpoint").write_bytes(one.note)
    with pytest.raises(ProofError, match="MIRROR-01 witnessed/checkpoint does not match the log"):
        sync(served, mirror)
    assert (mirror / "checkpoint").exists()
    assert not (mirror / "witnessed").exists()


def test_witnessed_checkpoint_beside_a_replica_is_exported(tmp_path: Path, world: World) -> None:
    replica = tmp_path / "data"
    create_guard(default_guard_path(replica), world.membership.genesis_hash)
    with Store.open(replica, create=True, genesis=world.genesis) as store:
        for records in world.records:
            store.commit(records)
    assert world.note is not None
    (tmp_path / "data.witnessed").mkdir()
    (tmp_path / "data.witnessed" / "checkpoint").write_bytes(world.note)
    sync(replica, tmp_path / "mirror")
    assert (tmp_path / "mirror" / "witnessed" / "checkpoint").read_bytes() == world.note
