"""The batch commitment and the order file (C16), without PyTorch."""

from __future__ import annotations

from dataclasses import replace
from hashlib import sha256
from pathlib import Path

import pytest

from glasslog_host.errors import OperatingError
from glasslog_lab.recorder import Level, Recorder, read_order
from glasslog_lab.recorder.data_order import FORMAT, MicroBatch, OrderFile, commit_batch, order_path
from glasslog_lab.recorder.environment import BATCH_FORMAT

ONE = MicroBatch((3, 1), b"l" * 32, b"i" * 32)
STEPS = [(ONE, replace(ONE, indices=(0, 2))), (MicroBatch(None, None, b"j" * 32, "streamed"),), (ONE,)]


def write(folder: Path, steps: list[tuple[MicroBatch, ...]]) -> Path:
    recorder, file = Recorder(folder, level=Level.L0, environment={BATCH_FORMAT: FORMAT}).begin(), OrderFile()
    assert recorder.path is not None
    for step, found in enumerate(steps, 1):
        file.append(recorder.path, step, found)
        recorder.step(batch=commit_batch(recorder.start.salt, found))
    recorder.close()
    return recorder.path


def test_the_commitment_is_as_specified_and_depends_on_everything_but_the_reason() -> None:
    encoded = b"\x82\x58\x20" + b"s" * 32 + b"\x81\x83\x82\x03\x01\x58\x20" + b"l" * 32 + b"\x58\x20" + b"i" * 32
    commitment = commit_batch(b"s" * 32, [ONE])
    assert commitment == sha256(b"glasslog/batch/v2\x00" + encoded).digest()
    assert commitment == commit_batch(b"s" * 32, [replace(ONE, reason="any")])
    others = [
        replace(ONE, indices=(1, 3)),
        replace(ONE, indices=None),
        replace(ONE, loaded=None),
        replace(ONE, inputs=None),
    ]
    assert len({commitment, commit_batch(b"t" * 32, [ONE]), *(commit_batch(b"s" * 32, [one]) for one in others)}) == 6


def test_the_private_file_opens_every_step_also_one_larger_than_a_frame(tmp_path: Path) -> None:
    steps = [*STEPS, (replace(ONE, indices=tuple(range(40_000))),)]
    path = write(tmp_path, steps)
    found = read_order(path)
    assert [(one.step, one.micro_batches) for one in found] == list(enumerate(steps, 1))
    assert [one.reason for one in found[1].micro_batches or ()] == ["streamed"]
    assert order_path(path).stat().st_mode & 0o077 == 0


def test_a_file_cut_anywhere_loses_only_its_last_steps_and_can_be_continued(tmp_path: Path) -> None:
    path = write(tmp_path, STEPS)
    whole = order_path(path).read_bytes()
    for size in range(0, len(whole), 11):
        order_path(path).write_bytes(whole[:size])
        found = [one.micro_batches for one in read_order(path)]
        kept = found.index(None)
        assert found == [*STEPS[:kept], *[None] * (3 - kept)]
        file = OrderFile()
        for step in range(kept, 3):
            file.append(path, step + 1, STEPS[step])
        assert order_path(path).read_bytes() == whole


def test_other_indices_are_refused_but_an_entry_left_by_a_crash_is_not(tmp_path: Path) -> None:
    path, other = write(tmp_path, STEPS), [replace(ONE, indices=(1, 3))]
    OrderFile().append(path, 3, other)
    assert [one.micro_batches for one in read_order(path)] == STEPS
    order_path(path).unlink()
    assert [one.micro_batches for one in read_order(path)] == [None] * 3
    OrderFile().append(path, 3, other)
    with pytest.raises(OperatingError, match=r"RECORD-14 .* at step 3"):
        read_order(path)


@pytest.mark.parametrize("at", [0, 40])
def test_a_damaged_file_is_refused(tmp_path: Path, at: int) -> None:
    path = write(tmp_path, STEPS)
    data = bytearray(order_path(path).read_bytes())
    data[at] ^= 1
    order_path(path).write_bytes(data)
    with pytest.raises(OperatingError, match="RECORD-14"):
        read_order(path)


def test_a_run_with_the_callers_own_commitments_has_no_order(tmp_path: Path) -> None:
    with Recorder(tmp_path, level=Level.L0).begin() as recorder:
        recorder.step(batch=bytes(32))
    assert read_order(tmp_path / "run.journal") == []
