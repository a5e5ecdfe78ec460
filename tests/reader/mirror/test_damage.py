"""Damage to the files beside a mirror's tiles is found (P13), and compressed files are not called broken (P7)."""

from __future__ import annotations

import gzip
import shutil
from collections.abc import Callable
from compression import zstd
from dataclasses import replace
from pathlib import Path

import pytest

from explorer.mirrors import write_mirror
from glasslog.ledger.date_list import DATES, DateList
from glasslog_cli.__main__ import run
from glasslog_reader.mirror.explorer_site import SiteOptions, check_site
from glasslog_reader.mirror.sync import sync_mirror
from glasslog_reader.sources.static_tiles import TilesFolder, find_compression
from reader.mirror.test_sync import Site
from support.audit_ledger import LAB, flip, make_dated_world, make_validator
from support.audit_ledger import World as Log

DAY = "dates/2027-01-15"


def sync(folder: Path) -> Path:
    wish = SiteOptions(is_asked=True)
    sync_mirror(TilesFolder(folder / "source"), folder / "site", None, lambda *_: None, site_options=wish)
    return folder / "site"


def make_site(log: Log, note: bytes, size: int, folder: Path) -> Path:
    write_mirror(log, folder / "source")
    listed = DateList.decode((folder / "source" / DATES).read_bytes())
    assert listed is not None
    (folder / "source" / DATES).write_bytes(replace(listed, notes={DAY.removeprefix("dates/"): size}).encode())
    (folder / "source" / DAY).write_bytes(note)
    return sync(folder)


@pytest.fixture
def site(tmp_path: Path) -> Path:
    log = make_dated_world()
    assert log.note is not None
    return make_site(log, log.note, len(log.leaves), tmp_path)


def faults(site: Path) -> list[str]:
    return [fault.fact for fault in check_site(str(site), None, None).faults]


def assert_changes_are_found(site: Path, path: str, step: int) -> None:
    original = (site / path).read_bytes()
    for at in range(0, len(original), step):
        (site / path).write_bytes(flip(original, at))
        assert any(path.partition("/")[0] in fact for fact in faults(site)), f"{path}, byte {at}"
    (site / path).write_bytes(original)
    assert faults(site) == []


@pytest.mark.extended
def test_changed_bytes_in_the_dates_are_found(site: Path) -> None:
    assert_changes_are_found(site, DATES, 1)
    assert_changes_are_found(site, DAY, 701)
    note = (site / DAY).read_bytes()
    (site / DAY).write_bytes(flip(note, note.rindex("— ".encode()) + 4))  # the other signatures still make a quorum
    assert "which is not known" in faults(site)[0]


def test_deleted_checkpoint_of_a_day_is_found_and_the_next_sync_restores_it(site: Path) -> None:
    (site / DAY).unlink()
    assert faults(site) == [f"{DAY} is missing"]
    assert faults(sync(site.parent)) == []


def test_changed_bytes_in_an_epoch_transition_are_found(tmp_path: Path) -> None:
    log = Log(speak=True, governs=True)
    log.add_height(log.make_blocks(LAB, (2,)))
    log.publish()
    note, size = log.note, len(log.leaves)
    assert note is not None
    log.change([make_validator(4, speaks=True, governs=True)], ["institute-1.example"], ["institute-2.example"])
    site = make_site(log, note, size, tmp_path)
    for path in ("change/1", "handover/1"):
        assert_changes_are_found(site, path, (site / path).stat().st_size // 4)


def test_witnessed_checkpoint_of_another_log_is_found(site: Path) -> None:
    other = Log(7)
    other.add_height(other.make_blocks(LAB, (1,)))
    other.publish()
    (site / "witnessed").mkdir()
    shutil.copy(site / "checkpoint", site / "witnessed/checkpoint")
    assert faults(site) == []
    (site / "witnessed/checkpoint").write_bytes(other.note or b"")
    assert faults(site) == ["witnessed/checkpoint does not match the log that is served with it"]


@pytest.mark.parametrize("pattern", ["checkpoint", "tile/0/*/*", "tile/entries/*/*"])
@pytest.mark.parametrize(("name", "compress"), [("gzip", gzip.compress), ("zstd", zstd.compress)])
def test_compressed_file_is_unreadable_with_the_cause(
    site: Path, capsys: pytest.CaptureFixture[str], pattern: str, name: str, compress: Callable[[bytes], bytes]
) -> None:
    (path,) = site.glob(pattern)
    path.write_bytes(compress(path.read_bytes()))
    served = Site(site)
    try:
        for log in (str(site), served.url):
            assert run(["audit", "--log", log, "--policy", str(site / "policy")]) == 2
            assert f"is compressed with {name}" in "".join(capsys.readouterr())
    finally:
        served.close()


def test_hash_that_begins_like_gzip_is_a_hash() -> None:
    assert find_compression("tile/0/000.p/1", b"\x1f\x8b\x08".ljust(32, b"x")) is None
    assert find_compression("index/4096/0/17", b"\x1f\x8b\x08".ljust(45, b"x")) is None
