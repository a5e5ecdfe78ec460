"""What a mirror keeps, restores and deletes (P4, P6, J10), and what readers of its earlier checkpoints find."""

import shutil
import tarfile
from pathlib import Path

import pytest

from explorer.indexed_logs import bundles_of, grow, vouch
from explorer.mirrors import write_mirror
from glasslog.ledger.date_list import DATES, DateList, note_path
from glasslog.ledger.entry import number_entry
from glasslog.search_index.shards import SMALL
from glasslog_reader import lookup as _lookup
from glasslog_reader.log_view import open_lookup
from glasslog_store.site.search_index import update_index
from support.audit_ledger import LAB, World, make_statement
from support.command_line import run_cli
from support.long_log import serve_folder
from support.paths import ROOT

FILLER = make_statement(0)


class Mirrored:
    """A growing log in `source`, and its mirror in `site`."""

    def __init__(self, folder):
        self.world = World(speak=True)
        self.source, self.site, self.policy = folder / "source", folder / "site", folder / "policy"
        self.policy.write_bytes(self.world.policy.format())

    def grow(self, size):
        grow(self.world, size, LAB, lambda number: number_entry(LAB, number, FILLER))

    def attest_index(self):
        leaves = self.world.leaves
        indexed = update_index(self.source, len(leaves), bundles_of(leaves), with_tail=True)
        vouch(self.world, indexed, *(member.name for member in self.world.membership.validators))

    def publish(self):
        """Publish the log in a source that has no partial tiles of earlier sizes."""
        self.world.publish()
        shutil.rmtree(self.source / "tile", ignore_errors=True)
        write_mirror(self.world, self.source)

    def sync(self, *options, status=0):
        done = run_cli("log", "mirror", "sync", self.site, "--log", self.source, "--json", *options)
        assert done.returncode == status, done.stderr
        return done

    def advance(self, size, *options):
        """Grow the log, update the mirror, and return its checkpoint."""
        self.grow(size)
        self.publish()
        self.sync(*options)
        return self.world.note

    def read_files(self):
        return {str(path.relative_to(self.site)): path.read_bytes() for path in self.site.rglob("*") if path.is_file()}

    def audit(self, checkpoint):
        with serve_folder(self.site, {"checkpoint": checkpoint}) as served:
            return run_cli("audit", "--log", served.url, "--policy", self.policy).returncode


@pytest.fixture
def log(tmp_path):
    return Mirrored(tmp_path)


def test_every_earlier_checkpoint_stays_readable_and_full_tiles_replace_partial_ones(log):
    checkpoints = [log.advance(size) for size in (40, 80, 120, 300, 512, 800, 830, 860, 890)]
    assert [log.audit(checkpoint) for checkpoint in checkpoints] == [0] * len(checkpoints)
    partial = {name for name in log.read_files() if ".p/" in name}
    last = {f"tile/{level}/003.p/{size - 768}" for level in ("0", "entries") for size in (800, 830, 860, 890)}
    assert partial == {*last, "tile/1/000.p/1", "tile/1/000.p/2", "tile/1/000.p/3"}
    assert not (log.site / "tile/0/000.p").exists()


def test_only_the_mirrors_own_files_are_deleted(log):
    log.advance(40)
    shutil.copytree(log.site / "tile", log.site / "other/tile")
    foreign = [
        "downloads/model.tar.partial",
        "model.partial",
        "notes.p/1",
        "dates/plan.partial",
        "tile/0/000.p/README",
        "tile/0/000.p/040",
        "tile/maps/000.p/1",
        "tile/0/map.partial",
        "witnessed/checkpoint.partial",
    ]
    leftovers = ["checkpoint", "index.html", "dates/2027-01-01", "handover/1", "tile/0/009", "tile/entries/001.p/7"]
    for name in (*foreign, *(f"{name}.partial" for name in leftovers)):
        (log.site / name).parent.mkdir(parents=True, exist_ok=True)
        (log.site / name).write_text("half")
    (log.site / "empty.p").mkdir()
    before = log.read_files()
    log.advance(300)
    deleted = before.keys() - log.read_files().keys()
    assert deleted == {"tile/0/000.p/40", "tile/entries/000.p/40", *(f"{name}.partial" for name in leftovers)}
    assert (log.site / "empty.p").is_dir()


@pytest.mark.parametrize("damage", [Path.unlink, lambda path: path.write_bytes(b"")], ids=["deleted", "emptied"])
def test_each_lost_tile_is_restored(log, damage):
    log.advance(600)
    complete = log.read_files()
    for name in (name for name in complete if name.startswith("tile/")):
        damage(log.site / name)
        assert log.sync().json["files"] == 1
        assert log.read_files() == complete, name


def test_the_previous_checkpoints_tiles_are_restored_while_the_log_grows(log):
    previous = log.advance(600)
    shutil.rmtree(log.site / "tile")
    assert [log.audit(checkpoint) for checkpoint in (log.advance(640), previous)] == [0, 0]


def test_a_file_that_the_source_has_lost_too_is_named_and_holds_back_no_checkpoint(log):
    log.advance(600)
    log.grow(640)
    log.publish()
    for folder in (log.source, log.site):
        (folder / "tile/entries/001").unlink()
    assert log.sync(status=2).stderr.split()[:2] == ["MIRROR-01", "tile/entries/001"]
    assert (log.site / "checkpoint").read_bytes() == log.world.note


def test_lost_files_of_the_site_and_of_the_witnessed_checkpoint_are_restored(log):
    log.grow(SMALL + 300)
    log.attest_index()
    log.publish()
    (log.source / "witnessed").mkdir()
    (log.source / "witnessed/checkpoint").write_bytes(log.world.note)
    width = len(log.world.leaves) % 256
    log.advance(SMALL + 600, "--site")
    complete = log.read_files()
    index = [
        "index/head",
        "index/list/4096",
        "index/4096/0/7",
        "index/4096/0/names-v1-0",
        f"index/tail/{SMALL + 256}/9",
    ]
    witnessed = ["witnessed/checkpoint", f"tile/entries/017.p/{width}", f"tile/0/017.p/{width}", "tile/1/000.p/17"]
    for name in ("index.html", "policy", DATES, *index, *witnessed, "witnessed/tile"):
        (log.site / name).unlink()
        log.sync()
        assert log.read_files() == complete, name
    assert (log.site / "witnessed/tile/0/000").is_file()


@pytest.mark.parametrize("name", ["checkpoint", "policy"])
def test_an_emptied_file_is_restored(log, name):
    log.advance(300, "--site")
    complete = log.read_files()
    (log.site / name).write_bytes(b"")
    log.sync()
    assert log.read_files() == complete


def test_a_site_that_0_5_0_wrote_is_completed_and_loses_nothing(log, tmp_path):
    with tarfile.open(ROOT / "tests/vectors/released/1ad9c754/site.tar.xz") as archive:
        archive.extractall(tmp_path, filter="tar")
    shutil.copytree(log.site, log.source)
    written = log.read_files()
    shutil.rmtree(log.site / "tile/entries")
    log.sync()
    assert written.keys() <= log.read_files().keys()
    assert run_cli("log", "mirror", "check", "--log", log.site, "--json").json["faults"] == []


@pytest.mark.extended
def test_earlier_checkpoints_of_a_long_log_are_searched_through_the_index(log, monkeypatch):
    """The newest head names no attestation that they cover, and the last entries of the second have none either."""
    log.grow(3 * SMALL + 300)
    log.attest_index()
    checkpoints = [log.advance(size, "--site") for size in (3 * SMALL + 400, 4 * SMALL + 9)]
    for size in (5 * SMALL + 9, 6 * SMALL + 9, 7 * SMALL + 9):
        log.grow(size)
        log.attest_index()
        checkpoints.append(log.advance(size + 40))
    monkeypatch.setattr(_lookup, "UNINDEXED_MAX", 2 * SMALL)  # as in a log that is too long to read
    for checkpoint in checkpoints:
        with (
            serve_folder(log.site, {"checkpoint": checkpoint}) as served,
            open_lookup(served.url, log.policy) as lookup,
        ):
            assert lookup.note == checkpoint
            assert lookup.find([bytes(32)]) == []


def test_a_proof_under_an_earlier_checkpoint_does_not_use_a_later_days_checkpoint(log, tmp_path):
    cached = log.advance(40)
    log.grow(80)
    log.publish()
    (log.source / note_path("2027-01-16")).write_bytes(log.world.note)
    log.grow(120)
    log.publish()
    (log.source / DATES).write_bytes(DateList(120, (), {"2027-01-16": 80}).encode())
    log.sync()
    with serve_folder(log.site, {"checkpoint": cached}) as served:
        proved = run_cli("log", "prove", 20, "--log", served.url, "-o", tmp_path / "bundle")
    assert proved.returncode == 0, proved.stderr
    assert run_cli("verify", tmp_path / "bundle", "--policy", log.policy).returncode == 0
