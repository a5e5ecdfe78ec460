"""Many small files are digested and refused as few are; the cache knows only the large ones (K7, K9)."""

from __future__ import annotations

import io
import itertools
import json
import os
import sys
import tarfile
from collections.abc import Callable
from dataclasses import replace
from hashlib import sha256
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from blake3 import blake3

from glasslog.predicates.field_types import File
from glasslog_artifacts.files import digest_cache as cache_module
from glasslog_artifacts.files import file_listing, readable_files
from glasslog_artifacts.files.digest_cache import Cache
from glasslog_artifacts.files.file_listing import SMALL_BYTES, read_small_file
from glasslog_artifacts.weights.attestation import check_room, make_model, make_model_attestation
from glasslog_artifacts.weights.hashing import file_digests
from glasslog_artifacts.weights.hashing import job as measuring
from glasslog_artifacts.weights.manifest import write_manifest
from glasslog_artifacts.weights.model_digests import measure
from glasslog_host.errors import OperatingError
from support.weights_files import Given, make_npy, make_safetensors

COUNT = 20
POINTER = b"version https://git-lfs.github.com/spec/v1\noid sha256:00\nsize 1\n"


@pytest.fixture
def model(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A model that counts as one of many files, written long ago."""
    monkeypatch.setattr(cache_module, "SETTLED_NS", 0)
    for module in (measuring, file_digests):
        monkeypatch.setattr(module, "BATCH_FILES", 4)
    folder = tmp_path / "model"
    (folder / "é").mkdir(parents=True)
    for number in range(COUNT):
        (folder / ("é" if number % 2 else "") / f"{number}.txt").write_bytes(b"x" * number)
    return folder


@pytest.fixture
def cache(tmp_path: Path) -> Cache:
    return Cache(tmp_path / "cache")


def pack(data: bytes) -> bytes:
    packed, member = io.BytesIO(), tarfile.TarInfo("w.bin")
    member.size = len(data)
    with tarfile.open(fileobj=packed, mode="w") as archive:
        archive.addfile(member, io.BytesIO(data))
    return packed.getvalue()


def find(model: Path, **how: Any) -> object:
    try:
        return [replace(file, reused=False) for file in measure(model, **how).files]
    except OperatingError as error:
        return str(error)


ODD = {
    "pointer": POINTER,
    "page": b"<html>",
    "page.md": b"<html>",
    "said.json": b'{"error": "no"}',
    "empty.pkl": b"",
    "packed": pack(POINTER),
    "plain.tar": pack(b"1"),
    "large": bytes(SMALL_BYTES),
    "bad.safetensors": b"123",
    "w.npy": make_npy(Given("U8", (2,), b"12")),
    "m.safetensors.index.json": b"{}",
    "checkpoint_1": b"",
}


@pytest.mark.parametrize("name", ODD)
def test_one_of_many_files_is_taken_as_one_of_few(
    model: Path, cache: Cache, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    (model / name).write_bytes(ODD[name])
    ways: list[dict[str, Any]] = [{"as_files": True}, {"digests": {"sha256"}}, {}, {}, {"digests": {"blake3"}}]
    found = [find(model, cache=cache, **how) for how in ways]
    monkeypatch.setattr(measuring, "BATCH_FILES", 1_000)
    assert found == [find(model, **how) for how in ways]


def test_files_that_make_wait_are_read_by_threads(model: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(file_digests, "_count_waits", itertools.count(step=100).__next__)
    counts = list[int]()
    files = measure(model, threads=2, on_read=counts.append).files
    contents = [(model / file.name).read_bytes() for file in files]
    assert [(one.sha256, one.blake3) for one in files] == [(sha256(b).digest(), blake3(b).digest()) for b in contents]
    assert (len(files), sum(counts)) == (COUNT, sum(map(len, contents)))


def test_large_file_among_many_is_known_after_a_reading_that_failed(model: Path, cache: Cache) -> None:
    (model / "large").write_bytes(bytes(2 * SMALL_BYTES))
    (model / "z.safetensors").write_bytes(b"123")
    with pytest.raises(OperatingError, match="TENSOR-"):
        measure(model, cache=cache)
    (model / "z.safetensors").unlink()
    assert [file.name for file in measure(model, cache=cache).files if file.reused] == ["large"]


def test_file_of_the_future_is_never_known(model: Path, cache: Cache) -> None:
    for name in ("past", "future"):
        (model / name).write_bytes(bytes(SMALL_BYTES))
    os.utime(model / "future", ns=(4 * 10**18, 4 * 10**18))
    assert [measure(model, cache=cache).reused for _ in range(3)] == [0, 1, 1]


@pytest.mark.parametrize("change", ["grow", "replace", "remove"])
def test_file_that_changes_while_it_is_read_is_not_given(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, change: str
) -> None:
    path, other, read = tmp_path / "a", tmp_path / "b", os.read
    path.write_bytes(b"1")
    other.write_bytes(b"1")
    changes: dict[str, Callable[[], object]] = {
        "grow": lambda: path.write_bytes(b"12"),
        "replace": lambda: other.replace(path),
        "remove": path.unlink,
    }

    def disturb(descriptor: int, count: int) -> bytes:
        data = read(descriptor, count)
        changes[change]()
        return data

    assert read_small_file(str(path)) is not None
    monkeypatch.setattr(os, "read", disturb)
    assert read_small_file(str(path)) is None


def test_file_that_grows_is_not_given_wherever_it_is(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path, read = tmp_path / "a", os.read
    path.write_bytes(b"1")
    assert read_small_file(path, at_place=False) is not None
    monkeypatch.setattr(os, "read", lambda *given: (read(*given), path.write_bytes(b"12"))[0])
    assert read_small_file(path, at_place=False) is None


def test_only_regular_files_are_read_whole(tmp_path: Path) -> None:
    (tmp_path / "d").mkdir()
    (tmp_path / "a").touch()
    (tmp_path / "to file").symlink_to("a")
    os.mkfifo(tmp_path / "pipe")
    assert [read_small_file(str(tmp_path / name)) for name in ("to file", "pipe", "d", "none")] == [None] * 4


@pytest.mark.parametrize(("count", "tensors"), [(64, False), (65, False), (300, True), (600, True)])
def test_too_many_files_are_refused_before_they_are_read(tmp_path: Path, count: int, *, tensors: bool) -> None:
    for number in range(count):
        (tmp_path / str(number)).write_bytes(b"1")
    if tensors:
        (tmp_path / "m.safetensors").write_bytes(make_safetensors({"w": Given("U8", (2,), b"12")}))
    if count in {64, 300}:
        assert make_model_attestation(make_model(measure(tmp_path, on_listed=check_room)))[1] is None
        return
    counts = list[int]()
    with pytest.raises(OperatingError, match="MODEL-03") as early:
        measure(tmp_path, on_listed=check_room, on_read=counts.append)
    with pytest.raises(OperatingError) as late:
        make_model_attestation(make_model(measure(tmp_path)))
    assert (str(early.value), counts) == (str(late.value), [])


def test_list_of_files_is_json_with_sorted_members() -> None:
    name = 'é/"\\\n😀'
    line = {"name": name, "bytes": 7, "digest": {"sha256": "01", "blake3": "02"}}
    listed = write_manifest((File(name=name, bytes=7, digest={"sha256": b"\1", "blake3": b"\2"}),))
    assert listed == json.dumps(line, sort_keys=True).encode() + b"\n"


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux says which file systems are local")
@pytest.mark.parametrize(("system", "is_local"), [("ext4", True), ("nfs4", False), ("lustre", False), ("", False)])
def test_only_files_of_a_local_file_system_stay_unopened(
    model: Path, monkeypatch: pytest.MonkeyPatch, system: str, *, is_local: bool
) -> None:
    device, mounts = model.stat().st_dev, model.parent / "mounts"
    if system:
        mounts.write_text(f"1 0 {os.major(device)}:{os.minor(device)} / /ext4 rw shared:1 - {system} ext4 rw\n")
    monkeypatch.setattr(file_listing, "_MOUNTS", mounts)
    (model / "link").symlink_to("0.txt")
    (model / "6.txt").chmod(0o200)
    places = [model / name for name in ("0.txt", "2.txt", "none", "4.txt", "6.txt", "é", "8.txt", "link")]
    keys = [file_listing.stat_readable(place) for place in places]
    monkeypatch.setattr(readable_files, "stat_readable", opening := Mock(wraps=file_listing.stat_readable))
    assert readable_files.stat_all_readable(places, file_listing.list_trusted_devices()) == keys
    opened = {call.args[0] for call in opening.call_args_list}
    assert {place.name for place in places if place not in opened} == (
        {"2.txt", "none", "4.txt"} if is_local else set()
    )
