"""The files of the spool's journal, a second copy of the spool outside the store (storage.md, S29).

    data.spool/queue   a head, a snapshot of the spool's rows, and then one frame for each commit of the store
    data.spool/keys    the submissions' rows from before that snapshot

Keys are kept for ever, so they have a file that only grows, and a compaction rewrites only what still waits.
"""

from __future__ import annotations

import errno
import os
import struct
import zlib
from collections.abc import Generator, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from threading import Lock
from typing import BinaryIO, NamedTuple

import cbor2

from glasslog_host.errors import StoreError
from glasslog_host.files.file_io import sync_folder, write_durably
from glasslog_host.files.node_owner import make_folder
from glasslog_store.open_files import OpenFiles

type Change = tuple[str, bytes, bytes | None]
"""A table's name, a key, and the new value; None if the row was deleted."""

KEYS_TABLE = "submissions"
_VERSION = 1
_FRAME_HEAD = struct.Struct(">IQ")  # the length of the content, and the store's generation; 0 in a snapshot
_CRC = struct.Struct(">I")  # of the head and the content, continued from the previous frame's
_FRAME_BYTES = 1 << 20  # of a snapshot's rows
_SLACK_BYTES = 8 << 20  # that a compaction would free
_SLACK_FACTOR = 3  # times the waiting bytes, so that a long queue is seldom rewritten


def locate_journal(guard: Path) -> Path:
    """Return the journal's folder, which is beside the rollback guard."""
    return guard.with_suffix(".spool")


class JournalDamageError(StoreError):
    """A file of the journal is missing or wrong. The store's owner writes the journal again when it opens the store."""

    def __init__(self, path: Path) -> None:
        super().__init__("DISK-06", f"{path} is missing or damaged")
        self.path = path


class _End(NamedTuple):
    """The length of some frames, and the CRC of the last."""

    length: int = 0
    crc: int = 0


class _Frame(NamedTuple):
    generation: int
    content: bytes
    end: _End


@dataclass(frozen=True, slots=True)
class JournalState:
    """The journal as of one ``generation``: where its two files end, and the keys that only ``queue`` has."""

    generation: int
    queue_end: _End
    keys_end: _End
    recent_keys: Sequence[Change]


class SpoolJournal:
    """The journal of one network's store. Only the store's writer changes it, and any thread may check it.

    Its methods raise ``OSError`` if a file cannot be written.
    """

    def __init__(self, folder: Path, genesis_hash: bytes) -> None:
        self._queue = folder / "queue"
        self._keys = folder / "keys"
        self._genesis_hash = genesis_hash
        self._file: BinaryIO | None = None
        self._opened = OpenFiles(())
        self._queue_end = self._keys_end = _End()
        self._recent_keys: list[Change] = []
        self._replacing = Lock()  # keeps a check from taking a compaction for damage

    # --- reading ----------------------------------------------------------------------------------

    def survey(self, generation: int) -> tuple[JournalState | None, JournalState]:
        """Return the journal's state at a generation, or None if it lacks that, and its newest state.

        Raises:
            JournalDamageError: it has no complete state.
            StoreError: STORE-01, a later release wrote it.
        """
        wanted = newest = None
        keys: list[Change] = []
        with _open(self._queue) as file:
            frames = _read_frames(file)
            keys_end = self._read_head(frames)
            for frame in frames:
                keys += (change for change in _decode(frame) if change[0] == KEYS_TABLE)
                if frame.generation:
                    newest = frame
                if frame.generation == generation:
                    wanted = JournalState(generation, frame.end, keys_end, tuple(keys))
        with _open(self._keys) as file:
            if file.seek(0, os.SEEK_END) < keys_end.length:
                raise JournalDamageError(self._keys)
        if newest is None:  # the snapshot is incomplete
            raise JournalDamageError(self._queue)
        return wanted, JournalState(newest.generation, newest.end, keys_end, keys)

    def _read_head(self, frames: Iterator[_Frame]) -> _End:
        """Return where the file of keys ends."""
        head = next(frames, None)
        if head is None:
            raise JournalDamageError(self._queue)
        version, *fields = cbor2.loads(head.content)
        if version > _VERSION:
            fact = f"{self._queue} has version {version}, but this release supports up to {_VERSION}"
            raise StoreError("STORE-01", fact)
        genesis_hash, keys_length, keys_crc = fields
        if genesis_hash != self._genesis_hash:
            raise JournalDamageError(self._queue)
        return _End(keys_length, keys_crc)

    def replay(self, state: JournalState) -> Iterator[Change]:
        """Yield the changes that give the spool in this state.

        Raises:
            JournalDamageError: a frame is wrong, which may show only after some changes.
        """
        with _open(self._keys) as file:
            for frame in _read_until(file, state.keys_end, self._keys):
                yield from _decode(frame)
        with _open(self._queue) as file:
            frames = _read_until(file, state.queue_end, self._queue)
            self._read_head(frames)
            for frame in frames:
                yield from _decode(frame)

    # --- checking ---------------------------------------------------------------------------------

    def find_change(self) -> str | None:
        """Return which file was deleted, replaced or truncated since this process wrote it. This reads no content."""
        with self._replacing:
            if (fact := self._opened.find_change()) is not None:
                return fact
            for path, end in ((self._queue, self._queue_end), (self._keys, self._keys_end)):
                with suppress(OSError):  # the next call reports that
                    if path.stat().st_size < end.length:
                        return f"{path} was truncated"
        return None

    def verify(self) -> None:
        """Read all that this process relies on.

        Raises:
            JournalDamageError: a frame is wrong.
        """
        with ExitStack() as stack:
            with self._replacing:
                ends = {self._queue: self._queue_end, self._keys: self._keys_end}
                files = {path: stack.enter_context(_open(path)) for path in ends}
            for path, end in ends.items():
                for _ in _read_until(files[path], end, path):
                    pass

    # --- writing ----------------------------------------------------------------------------------

    def resume(self, state: JournalState) -> None:
        """Continue from a state. Later frames belong to a commit that failed, so they are dropped."""
        self.close()
        for path, end in ((self._queue, state.queue_end), (self._keys, state.keys_end)):
            os.truncate(path, end.length)
        # In append mode, a file that somebody truncates stays too short, so that a check notices it.
        self._file = self._queue.open("ab")
        self._opened = OpenFiles((self._queue, self._keys))
        self._queue_end, self._keys_end = state.queue_end, state.keys_end
        self._recent_keys = list(state.recent_keys)

    def append(self, generation: int, changes: Sequence[Change]) -> None:
        """Write a commit's frame. Every commit has one, so that the rollback guard shows if the journal is old."""
        assert self._file is not None, "the journal is open"
        frame, end = _make_frame(generation, cbor2.dumps(changes), self._queue_end)
        self._file.write(frame)
        self._file.flush()
        self._queue_end = end
        self._recent_keys += (change for change in changes if change[0] == KEYS_TABLE)

    def sync(self) -> None:
        """Make the appended frames durable."""
        assert self._file is not None, "the journal is open"
        os.fdatasync(self._file.fileno())

    def needs_compaction(self, waiting_bytes: int) -> bool:
        """Return whether most of the file describes items that no longer wait."""
        return self._queue_end.length > _SLACK_BYTES + _SLACK_FACTOR * waiting_bytes

    def compact(self, generation: int, rows: Iterable[Change]) -> None:
        """Replace the frames by a snapshot of the spool's rows, which has no keys."""
        with self._replacing:
            self._write_snapshot(generation, rows, self._append_keys(self._recent_keys, self._keys_end))

    def rewrite(self, generation: int, rows: Iterable[Change], keys: Iterable[Change]) -> None:
        """Write both files anew."""
        make_folder(self._queue.parent, 0o700)
        sync_folder(self._queue.parent.parent)
        self._queue.unlink(missing_ok=True)  # first, because it vouches for the other file
        self._keys.unlink(missing_ok=True)
        write_durably(self._keys, b"", mode=0o600)
        self._write_snapshot(generation, rows, self._append_keys(keys, _End()))

    def _append_keys(self, keys: Iterable[Change], end: _End) -> _End:
        with self._keys.open("ab") as file:
            for content in _encode_rows(keys):
                frame, end = _make_frame(0, content, end)
                file.write(frame)
            file.flush()
            os.fdatasync(file.fileno())
        return end

    def _write_snapshot(self, generation: int, rows: Iterable[Change], keys_end: _End) -> None:
        end = _End()

        def make_frame(number: int, content: bytes) -> bytes:
            nonlocal end
            frame, end = _make_frame(number, content, end)
            return frame

        def list_frames() -> Iterator[bytes]:
            yield make_frame(0, cbor2.dumps([_VERSION, self._genesis_hash, *keys_end]))
            yield from (make_frame(0, content) for content in _encode_rows(rows))
            yield make_frame(generation, cbor2.dumps([]))  # only a complete snapshot has a generation

        write_durably(self._queue, list_frames(), mode=0o600)
        self.resume(JournalState(generation, end, keys_end, ()))

    def close(self) -> None:
        """Close the file."""
        file, self._file = self._file, None
        if file is not None:
            file.close()


@contextmanager
def _open(path: Path) -> Generator[BinaryIO]:
    try:
        with path.open("rb") as file:
            yield file
    except OSError as error:
        if error.errno not in (errno.ENOENT, errno.EIO):  # after any other, the file may still be the only copy
            raise
        raise JournalDamageError(path) from error


def _make_frame(generation: int, content: bytes, before: _End) -> tuple[bytes, _End]:
    head = _FRAME_HEAD.pack(len(content), generation)
    crc = zlib.crc32(content, zlib.crc32(head, before.crc))
    frame = b"".join((head, content, _CRC.pack(crc)))
    return frame, _End(before.length + len(frame), crc)


def _read_frames(file: BinaryIO) -> Iterator[_Frame]:
    """Yield the frames before the first one that is incomplete or wrong."""
    size = os.fstat(file.fileno()).st_size
    end = _End()
    while len(head := file.read(_FRAME_HEAD.size)) == _FRAME_HEAD.size:
        length, generation = _FRAME_HEAD.unpack(head)
        content = file.read(min(length, size))  # a damaged length must not take all memory
        crc = zlib.crc32(content, zlib.crc32(head, end.crc))
        if file.read(_CRC.size) != _CRC.pack(crc):
            return
        end = _End(end.length + len(head) + length + _CRC.size, crc)
        yield _Frame(generation, content, end)


def _read_until(file: BinaryIO, end: _End, path: Path) -> Iterator[_Frame]:
    """Yield the frames up to an end, and raise ``JournalDamageError`` unless they reach it."""
    if not end.length:
        return
    for frame in _read_frames(file):
        yield frame
        if frame.end == end:
            return
    raise JournalDamageError(path)


def _decode(frame: _Frame) -> list[Change]:
    return [(table, key, value) for table, key, value in cbor2.loads(frame.content)]


def _encode_rows(rows: Iterable[Change]) -> Iterator[bytes]:
    """Yield the contents of frames that have about a megabyte of rows each."""
    batch: list[Change] = []
    size = 0
    for row in rows:
        batch.append(row)
        size += len(row[1]) + len(row[2] or b"")
        if size >= _FRAME_BYTES:
            yield cbor2.dumps(batch)
            batch, size = [], 0
    if batch:
        yield cbor2.dumps(batch)
