"""Track the files that jobs write into a spool, so that each line is queued once, even if a file grows.

A job keeps writing to its open file after that file has moved to ``done``. So a record says how much of the file was
queued. The record can lag after a crash, and releases up to 0.6.0 wrote none. The queued part is then recognised
by the digests of its batches, which name the spool's files.
"""

from __future__ import annotations

import re
import time
from collections.abc import Generator, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import cached_property
from hashlib import sha256
from pathlib import Path

from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import write_durably
from glasslog_host.files.locks import hold_lock
from glasslog_host.submission_reader import BATCH_STATEMENTS_MAX, SUFFIXES, split_items
from glasslog_lab.submission.spool_files import (
    SUBMISSION_NAME,
    Content,
    encode_record,
    list_folder,
    move,
    read_file,
    read_record,
    writing,
)

_OWN_NAME = re.compile(rf"{SUBMISSION_NAME.pattern}|[0-9a-f]{{64}}\.(?:taken|published)\.json")
_NAME_KEPT = 50  # characters; with a prefix, the name must still fit in 255 bytes


class Imports:
    """One pass over the files of a spool that are not named by their digest."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._done = folder / "done"
        self._records = self._done / ".imported"

    @cached_property
    def known(self) -> set[str]:
        """The keys of the spool's submissions, in any state."""
        folders = (self._folder, self._done, self._folder / "refused")  # in the order in which files move
        return {name[:64] for folder in folders for name in list_folder(folder) if _OWN_NAME.fullmatch(name)}

    def list_pending(self, queued: Sequence[str]) -> list[Path]:
        """Return the imported files that may have grown, then the new ones among the ``queued`` names."""
        imported = (self._done / name for name in list_folder(self._done) if not _OWN_NAME.fullmatch(name))
        new = [self._folder / name for name in queued if not SUBMISSION_NAME.fullmatch(name)]
        return [*filter(self._may_have_grown, imported), *new]

    def _may_have_grown(self, path: Path) -> bool:
        if path.name.startswith(".") or path.suffix.lower() not in SUFFIXES:
            return False
        record = read_record(self._records / path.name)
        if not record and path.suffix.lower() == ".json":
            return False  # an earlier release imported only a complete value from such a file
        try:
            return path.stat().st_size != record.get("bytes")
        except FileNotFoundError:
            return False

    @contextmanager
    def lock(self) -> Generator[None]:
        """Keep two senders from cutting a growing file into different batches, if the file system has locks."""
        with ExitStack() as stack:
            with writing(self._records), suppress(OSError):
                stack.enter_context(hold_lock(self._records / ".lock", wait=True))
            yield

    def split_pending(self, path: Path, items: Sequence[bytes]) -> Iterator[Sequence[bytes]]:
        """Yield the items to queue, in groups that must not share a batch.

        A new file may begin with batches that the spool already has. They keep their keys, and so are logged once.
        If an imported file was edited or truncated, its batches no longer match, so its items are compared one by one.
        """
        is_new = path.parent != self._done
        recorded = 0 if is_new else self._count_recorded(path, items)
        start = recorded or 0
        while count := self._count_known(items[start : start + BATCH_STATEMENTS_MAX]):
            if is_new:
                yield items[start : start + count]
            start += count
        yield self._omit_queued(items[start:]) if recorded is None else items[start:]

    def _count_recorded(self, path: Path, items: Sequence[bytes]) -> int | None:
        """Return how many items were queued, or None if the file no longer begins with them."""
        record = read_record(self._records / path.name)
        count = record.get("count")
        if not isinstance(count, int):
            return 0
        return count if record.get("sha256") == _digest(items[:count]) else None

    def _omit_queued(self, items: Sequence[bytes]) -> list[bytes]:
        """Return the items that no queued or accepted batch contains."""
        missing = set(items)
        for folder in (self._folder, self._done):  # in the order in which files move
            for name in list_folder(folder):
                if name.endswith(".cbor") and SUBMISSION_NAME.fullmatch(name):
                    with suppress(FileNotFoundError, OperatingError):  # it has just moved, or is damaged
                        missing.difference_update(split_items(read_file(folder / name)))
        return [item for item in items if item in missing]

    def _count_known(self, items: Sequence[bytes]) -> int:
        """Return the length of the longest known batch with which the items begin."""
        digest, longest = sha256(), 0
        for count, item in enumerate(items, 1):
            digest.update(item)
            if digest.hexdigest() in self.known:
                longest = count
        return longest

    def finish(self, path: Path, content: Content) -> Path:
        """Record that a file's content is queued, keep the file in ``done``, and return its path there."""
        name, is_new = path.name, path.parent != self._done
        if is_new and (self._done / name).exists():  # an earlier job may still write to that file
            name = f"{time.time_ns()}-{name[-_NAME_KEPT:]}"
        record = {"bytes": content.size, "count": len(content.items), "sha256": _digest(content.items)}
        with writing(self._records):
            write_durably(self._records / name, encode_record(record))
        if is_new:
            move(path, self._done, name)
        return self._done / name


def _digest(items: Sequence[bytes]) -> str:
    return sha256(b"".join(items)).hexdigest()
