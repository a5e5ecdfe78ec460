"""Files that are read in the two lanes of one thread are digested and refused as each would be alone (K7)."""

from __future__ import annotations

import math
import os
from collections import deque
from collections.abc import Callable, Generator
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from random import Random
from typing import TYPE_CHECKING, Any

import pytest

from glasslog_host.errors import OperatingError
from glasslog_lab.weights import hashing, lanes, measuring
from glasslog_lab.weights.files import OpenFile
from glasslog_lab.weights.lanes import Reading
from glasslog_lab.weights.measuring import measure
from support.native_switch import needs_kernel, without_kernel
from support.weights_files import Given, make_safetensors

if TYPE_CHECKING:
    from glasslog_kernel.files import Lane

pytestmark = needs_kernel
SIZES = (9_000, 8_191, 8_000, 7_777, 4_096, 3_000, 64)


def make_lane() -> Lane:
    from glasslog_kernel.files import Lane

    return Lane()


@pytest.fixture
def model(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Shards that count as large, on two processors."""
    monkeypatch.setattr(os, "cpu_count", lambda: 2)
    monkeypatch.setattr(measuring, "SMALL_BYTES", 1)
    monkeypatch.setattr(hashing, "WINDOW_BYTES", 500)
    monkeypatch.setattr(hashing, "SLOT_BYTES", 1_500)
    monkeypatch.setattr(lanes, "_WORTH_IT", math.inf)
    for number, size in enumerate(SIZES, 1):
        shard = make_safetensors({f"w{number}": Given("U8", (size,), Random(size).randbytes(size))})
        (tmp_path / f"m-{number}-of-{len(SIZES)}.safetensors").write_bytes(shard)
    return tmp_path


def watch_pairs(monkeypatch: pytest.MonkeyPatch) -> list[bool]:
    """Return a list that says of each step of a file before its turn whether it was taken."""
    taken, step_with = list[bool](), Reading[Any].step_with

    def watch(*given: Any) -> bool:
        taken.append(result := step_with(*given))
        return result

    monkeypatch.setattr(lanes.Reading, "step_with", watch)
    return taken


def test_lanes_give_sha256_however_they_are_fed() -> None:
    random = Random(1)
    for _ in range(200):
        both, judges = (make_lane(), make_lane()), (sha256(), sha256())
        for _ in range(random.randrange(4)):
            one, other, alone = (random.randbytes(random.choice((0, 1, 55, 56, 63, 64, 65, 640))) for _ in range(3))
            both[0].update_with(one, both[1], memoryview(other))
            both[1].update(alone)
            judges[0].update(one)
            judges[1].update(other + alone)
        assert [lane.digest() for lane in both] == [judge.digest() for judge in judges]


@pytest.mark.parametrize("digests", [hashing.DIGESTS, {"sha256"}, {"blake3", "tensors"}])
def test_model_is_the_same_in_lanes(model: Path, monkeypatch: pytest.MonkeyPatch, digests: Any) -> None:
    taken, counts = watch_pairs(monkeypatch), list[int]()
    with without_kernel():
        alone = measure(model, digests=digests)
    assert not taken
    assert measure(model, digests=digests, on_read=counts.append) == alone
    assert sum(counts) == sum(file.size for file in alone.files)
    assert any(taken) == ("sha256" in digests)


@pytest.mark.parametrize("size", [100, 20_000])
def test_file_that_changes_in_a_lane_is_refused(model: Path, monkeypatch: pytest.MonkeyPatch, size: int) -> None:
    name, read_into, opened = "m-3-of-7.safetensors", OpenFile.read_into, list[OpenFile]()

    def disturb(file: OpenFile, target: memoryview, offset: int) -> int:
        opened.append(file)
        if file.name == name and offset >= 2_000:
            os.truncate(model / name, size)
        return read_into(file, target, offset)

    monkeypatch.setattr(OpenFile, "read_into", disturb)
    with pytest.raises(OperatingError, match=f"FILE-05 '{name}' changed"):
        measure(model)
    for file in opened:
        with suppress(OSError):
            assert os.fstat(file._descriptor).st_ino != file.key.inode, "it is left open"


def read(data: bytes, fault: Exception | None = None) -> Callable[[Lane], Generator[memoryview, None, bytes]]:
    def steps(lane: Lane) -> Generator[memoryview, None, bytes]:
        yield from (memoryview(data[at : at + 100]) for at in range(0, len(data), 100))
        if fault is not None:
            raise fault
        return lane.digest()

    return steps


def test_fault_waits_for_its_turn_and_a_half_read_file_is_taken_over() -> None:
    short, long = bytes(range(250)) * 2, bytes(range(251)) * 9
    first, faulty, last = (Reading(make_lane(), one) for one in (read(short), read(b"x", KeyError()), read(long)))
    waiting = deque([faulty, last])
    assert first.finish(waiting) == sha256(short).digest()
    assert list(waiting) == [last]
    with pytest.raises(KeyError):
        faulty.finish(waiting)
    assert last.finish(waiting) == sha256(long).digest()


@pytest.mark.parametrize(("passes", "is_taken"), [(0, True), (20, False)])
def test_lanes_are_taken_only_where_they_gain(monkeypatch: pytest.MonkeyPatch, passes: int, *, is_taken: bool) -> None:
    def update_with(_lane: Lane, data: bytes, *_others: object) -> None:
        for _ in range(passes):
            sha256(data)

    monkeypatch.setattr("glasslog_kernel.files.Lane.update_with", update_with)
    assert (lanes.find_lanes() is not None) == is_taken
