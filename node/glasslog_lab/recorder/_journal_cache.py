"""Cache a journal's verified state beside it, so that resuming reads only its last records (custody.md, C7).

``NAME.resume`` is a magic line followed by snapshots, each ``uint32 length || uint32 CRC-32 || content``. A snapshot
has the pages of parameter roots that changed since the one before it, and the rest of the chain's state as JSON. Each
CRC continues the previous one, so a snapshot counts only after those that it builds on.

The cache is never needed. If it is missing or damaged, or does not match the journal, the whole journal is read.
"""

from __future__ import annotations

import json
import os
import struct
from contextlib import suppress
from dataclasses import asdict, dataclass
from hashlib import sha256
from pathlib import Path
from typing import Any
from zlib import crc32

from glasslog.custody import Chain, Counts, Roots
from glasslog.custody.hash_chain import PAGE_BYTES
from glasslog.custody.run_records import RECORD_BYTES_MAX
from glasslog_host.files.file_io import write_durably
from glasslog_lab.recorder.journal import (
    FRAME_OVERHEAD,
    Journal,
    continue_journal,
    read_frames,
    read_journal,
    read_range,
    read_start,
)

MAGIC = b"glasslog resume cache v1\n"
SNAPSHOT_RECORDS = 128  # the fewest records between two snapshots
_TAIL_BYTES = 2 * RECORD_BYTES_MAX  # includes the last frame, which commits to the whole chain
_CHUNK_BYTES = 1 << 20
_FRAME, _CHANGE, _PAGE = struct.Struct(">II"), struct.Struct(">QI"), struct.Struct(f">Q{PAGE_BYTES}s")


@dataclass(frozen=True, slots=True)
class _Prefix:
    """The part of a journal that a snapshot describes. ``open_at`` is the offset of its open segment."""

    size: int = 0
    records: int = 0
    open_at: int = 0
    checksum: int = 0
    tail: str = ""


class JournalCache:
    """The cache of one journal. A failure to read or write it only costs time."""

    def __init__(self, journal_path: Path) -> None:
        self._journal_path = journal_path.absolute()
        self._path = self._journal_path.with_suffix(".resume")
        self._prefix = _Prefix()
        self._size = self._crc = 0  # of the valid snapshots in the file

    def load(self, *, is_resumed: bool) -> Journal:
        """Return the journal's chain, counts and size; its segments may be missing. Raises as ``read_journal``.

        If the journal ``is_resumed``, all its bytes are compared with the cache's checksum, so that no record is
        appended to a damaged one.
        """
        journal = None
        with suppress(OSError, ValueError, TypeError, LookupError, struct.error):
            journal = self._restore(is_resumed=is_resumed)
        if journal is None:
            self._prefix, self._size = _Prefix(), 0
            journal = read_journal(self._journal_path)
        else:
            continue_journal(journal, self._journal_path)
        self.save(journal.chain, journal.counts, journal.size)
        return journal

    def prepare_resuming(self, journal: Journal) -> Journal:
        """Return what ``load`` would for a resumed journal, from the result of this cache's last ``load``."""
        with suppress(OSError):
            if self._is_intact() and self._journal_path.stat().st_size >= journal.size:
                continue_journal(journal, self._journal_path)  # its last writer may have added records since
                return journal
        return self.load(is_resumed=True)

    def save(self, chain: Chain, counts: Counts, size: int) -> None:
        """Add a snapshot of a chain that fills ``size`` bytes of the journal, unless the last snapshot is recent."""
        last = self._prefix
        if chain.number - last.records < SNAPSHOT_RECORDS:
            return
        open_at = last.open_at
        if chain.pending <= chain.number - last.records:
            open_at = size - sum(FRAME_OVERHEAD + len(record) for record in chain.open_records)
        try:
            checksum = self._checksum(last.size, size, last.checksum)
            self._prefix = _Prefix(size, chain.number, open_at, checksum, self._hash_tail(size))
            state = {"prefix": asdict(self._prefix), "counts": asdict(counts), "chain": chain.save_state()}
            self._write(chain.known, json.dumps(state).encode())
        except OSError, struct.error:
            self._size = 0  # the next snapshot replaces the file

    def _write(self, roots: Roots, state: bytes) -> None:
        is_continued = self._size > 0 and self._path.exists() and self._path.stat().st_size == self._size
        first, pages = roots.take_changes(is_all=not is_continued)
        content = b"".join([_CHANGE.pack(first, len(pages)), *(_PAGE.pack(*page) for page in pages), state])
        self._crc = crc32(content, self._crc if is_continued else 0)
        data = _FRAME.pack(len(content), self._crc) + content
        if is_continued:
            with os.fdopen(os.open(self._path, os.O_WRONLY | os.O_APPEND | os.O_NOFOLLOW), "ab") as stream:
                stream.write(data)
            self._size += len(data)
        else:
            write_durably(self._path, MAGIC + data, mode=0o600)
            self._size = len(MAGIC) + len(data)

    def _restore(self, *, is_resumed: bool) -> Journal | None:
        """Return the journal as the last snapshot has it, or None if the file does not begin with those records."""
        roots, state = self._read_snapshots()
        self._prefix = prefix = _Prefix(**state["prefix"])
        if self._hash_tail(prefix.size) != prefix.tail:
            return None
        if is_resumed and not self._is_intact():
            return None
        data = read_range(self._journal_path, prefix.open_at, prefix.size - prefix.open_at)
        records = [content for _, content, _ in read_frames(data, 0, prefix.open_at, self._journal_path.name)]
        chain = Chain.restore(read_start(self._journal_path), state["chain"], roots, records)
        return Journal(chain, counts=Counts(**state["counts"]), size=prefix.size)

    def _read_snapshots(self) -> tuple[Roots, dict[str, Any]]:
        """Return the roots and the state of the last complete snapshot; raises ValueError if there is none."""
        data, roots, state = memoryview(self._path.read_bytes()), Roots(), b""
        self._size, self._crc = len(MAGIC), 0
        while bytes(data[: len(MAGIC)]) == MAGIC and self._size + _FRAME.size <= len(data):
            length, crc = _FRAME.unpack_from(data, self._size)
            content = data[self._size + _FRAME.size :][:length]
            if not length or crc32(content, self._crc) != crc:
                break
            first, count = _CHANGE.unpack_from(content)
            end = _CHANGE.size + count * _PAGE.size
            roots.apply_changes(first, _PAGE.iter_unpack(content[_CHANGE.size : end]))
            self._size, self._crc, state = self._size + _FRAME.size + length, crc, bytes(content[end:])
        return roots, json.loads(state)

    def _is_intact(self) -> bool:
        """Return whether all the bytes that the last snapshot describes match its checksum."""
        return self._checksum(0, self._prefix.size, 0) == self._prefix.checksum

    def _hash_tail(self, size: int) -> str:
        with self._journal_path.open("rb") as stream:
            start = stream.seek(max(0, size - _TAIL_BYTES))
            return sha256(stream.read(size - start)).hexdigest()

    def _checksum(self, start: int, end: int, checksum: int) -> int:
        with self._journal_path.open("rb") as stream:
            for at in range(stream.seek(start), end, _CHUNK_BYTES):
                checksum = crc32(stream.read(min(_CHUNK_BYTES, end - at)), checksum)
        return checksum
