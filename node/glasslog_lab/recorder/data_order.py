"""The batch commitment, and the private file that opens it: ``NAME.order`` (specs/protocol/custody.md, C16)."""

from __future__ import annotations

import os
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from hashlib import sha256
from pathlib import Path
from typing import Any, cast

from glasslog.custody import EventKind, Record
from glasslog.encoding import codec
from glasslog.errors import ProtocolError
from glasslog_host.errors import OperatingError, refuse
from glasslog_lab.recorder.environment import BATCH_FORMAT
from glasslog_lab.recorder.journal import FRAME_BYTES_MAX, frame, read_frames, read_journal

FORMAT = "glasslog/batch/v2"
MAGIC = b"glasslog order v1\n"
_PART, _LAST = b"P", b"E"
_RESTORE = "restore the file from a copy; the journal is valid without it"


@dataclass(frozen=True, slots=True)
class MicroBatch:
    """What one forward pass consumed.

    Attributes:
        indices: Positions in the loader's dataset; None if they are not known for certain.
        loaded: The digest of all tensors that the loader returned; None if no loader's batch was identified.
        inputs: The digest of the model's tensor arguments; None if the forward pass was not seen.
        reason: Why there are no indices. It is not committed.
    """

    indices: tuple[int, ...] | None
    loaded: bytes | None
    inputs: bytes | None
    reason: str = field(default="", compare=False)


@dataclass(frozen=True, slots=True)
class Consumed:
    """A step, or a ``skipped`` attempt at it. ``micro_batches`` is None if the order file does not have them."""

    step: int
    epoch: int
    skipped: bool
    micro_batches: tuple[MicroBatch, ...] | None


def commit_batch(salt: bytes, micro_batches: Sequence[MicroBatch]) -> bytes:
    """Return a step's batch commitment under the ``salt`` of a run's start."""
    return sha256(FORMAT.encode() + b"\x00" + codec.encode([salt, [_to_value(one) for one in micro_batches]])).digest()


def _to_value(one: MicroBatch) -> list[codec.Value]:
    return [None if one.indices is None else list[Any](one.indices), one.loaded, one.inputs]


def order_path(journal_path: Path) -> Path:
    """Return the path of a journal's order file."""
    return journal_path.with_suffix(".order")


class OrderFile:
    """Appends to an order file. Only the holder of the journal's lock may use it."""

    def __init__(self) -> None:
        self._size: int | None = None  # up to the last complete entry
        self._synced = 0.0

    def append(self, journal_path: Path, step: int, micro_batches: Sequence[MicroBatch]) -> None:
        """Write one step's entry, over any entry that a crash or a failed write left incomplete."""
        entry = codec.encode([step, [[*_to_value(one), one.reason] for one in micro_batches]])
        parts = [entry[at : at + FRAME_BYTES_MAX - 1] for at in range(0, len(entry), FRAME_BYTES_MAX - 1)]
        data = b"".join([*(frame(_PART, part) for part in parts[:-1]), frame(_LAST, parts[-1])])
        path = order_path(journal_path)
        with os.fdopen(os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW, 0o600), "r+b") as stream:
            if self._size is None or stream.seek(0, os.SEEK_END) != self._size:
                stream.seek(0)
                self._size = max((end for _, end in _split_entries(stream.read(), path.name)), default=0)
                stream.truncate(stream.seek(self._size))
            stream.write(data if self._size else MAGIC + data)
            stream.flush()
            self._size = stream.tell()
            if time.monotonic() - self._synced >= 1:
                self._synced = time.monotonic()
                os.fsync(stream.fileno())


def read_order(journal_path: Path | str) -> list[Consumed]:
    """Return what each step and skip consumed, in the journal's order, checked against its commitments.

    A step that was repeated after a resume or rollback is listed each time. The list is empty if the run has no
    commitments in this format.

    Raises:
        OperatingError: As ``read_journal``; RECORD-14 if the order file is damaged or contradicts the journal.
    """
    journal, path = read_journal(Path(journal_path)), order_path(Path(journal_path))
    start = journal.chain.start
    if start.environment.get(BATCH_FORMAT) != FORMAT:
        return []
    entries = {(step, commit_batch(start.salt, found)): found for step, found in _read_entries(path)}
    records = [*(record for _, segment in journal.segments for record in segment), *journal.open_records]
    events = [Record.decode(record).event for record in records]
    events = [event for event in events if event.kind in (EventKind.STEP, EventKind.SKIP) and event.batch is not None]
    keys = [(event.step, event.batch or b"") for event in events]
    # A crash can leave an entry without its record, or the reverse. Both at one step is a contradiction.
    if wrong := {step for step, _ in entries.keys() - keys} & {step for step, _ in keys - entries.keys()}:
        refuse("RECORD-14", f"{path} does not match the journal's batch commitment at step {min(wrong):,}", _RESTORE)
    return [
        Consumed(event.step, event.epoch, event.kind is EventKind.SKIP, entries.get(key))
        for event, key in zip(events, keys, strict=True)
    ]


def _read_entries(path: Path) -> list[tuple[int, tuple[MicroBatch, ...]]]:
    try:
        entries = _split_entries(path.read_bytes(), path.name)
        values = [cast("list[Any]", codec.decode(entry, size_max=len(entry))) for entry, _ in entries]
        return [(int(step), tuple(_from_value(*one) for one in found)) for step, found in values]
    except FileNotFoundError:
        return []
    except OSError as error:
        raise OperatingError("FILE-01", f"cannot read {path}: {(error.strerror or str(error)).lower()}") from error
    except (ProtocolError, TypeError, ValueError, OverflowError) as error:
        raise OperatingError("RECORD-14", f"{path} has an invalid entry", _RESTORE) from error


def _from_value(indices: list[object] | None, loaded: object, inputs: object, reason: object) -> MicroBatch:
    if not (
        all(type(index) is int for index in indices or ())
        and isinstance(loaded, bytes | None)
        and isinstance(inputs, bytes | None)
        and isinstance(reason, str)
    ):
        raise TypeError("not a micro-batch")
    return MicroBatch(None if indices is None else tuple(cast("list[int]", indices)), loaded, inputs, reason)


def _split_entries(data: bytes, name: str) -> Iterator[tuple[bytes, int]]:
    """Yield each complete entry and the offset of its end."""
    if not MAGIC.startswith(data[: len(MAGIC)].rstrip(b"\x00")):
        refuse("RECORD-14", f"{name} is not an order file of a known version", _RESTORE)
    parts = list[bytes]()
    try:
        for tag, content, end in read_frames(data, len(MAGIC), 0, name):
            parts.append(content)
            if tag == _LAST:
                yield b"".join(parts), end
                parts.clear()
    except OperatingError as error:
        raise OperatingError("RECORD-14", error.fact, _RESTORE) from error
