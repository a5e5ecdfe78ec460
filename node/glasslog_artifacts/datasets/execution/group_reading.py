"""The first stage of building a stored index: a worker reads a group of files, and stores their keys (D37).

A group has two objects. Its keys are a stream of checksummed blocks: the records' keys in the dataset's order, and
then, for each kind of key, the sorted entries and where each of their 4,096 prefixes ends. Its summary is JSON with a
checksum, and is written last.
"""

from __future__ import annotations

import json
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass, replace
from itertools import accumulate
from pathlib import Path
from struct import pack
from typing import BinaryIO, NamedTuple

from glasslog.records.proof import KEY_BYTES
from glasslog_artifacts.datasets.chunks import Job
from glasslog_artifacts.datasets.execution.checksums import BlockWriter, add_checksum, derive_key, remove_checksum
from glasslog_artifacts.datasets.execution.file_groups import KEYS, SUMMARY, FileGroup, ListedFile, describe_file
from glasslog_artifacts.datasets.execution.run_summary import RunSummary
from glasslog_artifacts.datasets.execution.scheduler import open_scheduler
from glasslog_artifacts.datasets.index import sorting
from glasslog_artifacts.datasets.index.index_file import LEVELS, DatasetFile
from glasslog_artifacts.datasets.index.index_location import StoreUrl, add_suffix, read_range
from glasslog_artifacts.datasets.index.sorting import ENTRY_BYTES, Runs, merge_entries, read_prefix, sort_keys
from glasslog_artifacts.datasets.index.stored_index import RANGE_BITS_MAX
from glasslog_artifacts.datasets.options import ReaderNotes, ReadPlan
from glasslog_artifacts.datasets.readers.source_files import SourceFile, cannot_write_temporary
from glasslog_artifacts.datasets.record_schema import ShapeCollector
from glasslog_artifacts.files.object_stores import StoredObject
from glasslog_host.errors import refuse
from glasslog_host.files.temporary_files import temporary_folder
from glasslog_host.task_executors import InlineExecutor
from glasslog_host.text_files import quote

PREFIX_END_BYTES = 8
_SUMMARY_BYTES_MAX = 1 << 30


class GroupKeys(NamedTuple):
    """Where a stored group's keys are, which is all that the later stages need to know about it.

    Attributes:
        name: The group's name.
        content: A digest of its name and of its files' content, on which its blocks' checksums depend.
        totals: For each kind of key, their number, with duplicates.
        entries_at: For each kind of key, the offset of its entries in the stream.
        ends_at: For each kind of key, the offset of its prefixes' ends. The first of those is 0.
    """

    name: str
    content: str
    totals: Sequence[int]
    entries_at: Sequence[int]
    ends_at: Sequence[int]


@dataclass(frozen=True)
class GroupReader:
    """What a worker needs to read any group. ``dataset`` is None if the files are on a shared file system."""

    job: Job
    key: bytes
    dataset: StoreUrl | None
    folder: StoreUrl

    def __repr__(self) -> str:
        return "<a reader of groups>"  # its fields are secret

    def read(self, group: FileGroup) -> tuple[RunSummary, GroupKeys, bool]:
        """Return a group's summary and keys, and whether an earlier run had stored them.

        Raises:
            OperatingError: DATA-nn; CLUSTER-04 if this machine sees other files; FILE-08; LOCATION-nn.
        """
        summary = add_suffix(self.folder, f"/{group.name}{SUMMARY}")
        summary_key = derive_key(self.key, f"summary {group.name}")
        if group.is_stored:
            encoded = remove_checksum(summary_key, read_range(summary, 0, _SUMMARY_BYTES_MAX))
            if encoded is not None:
                return *_decode_summary(encoded), True
        try:
            with temporary_folder(self.job.options.tmp) as scratch:
                found, keys = self._write_keys(group, scratch)
                add_suffix(self.folder, f"/{group.name}{KEYS}").upload(scratch / "keys")
        except OSError as error:
            raise cannot_write_temporary(self.job.options.tmp, error) from error
        summary.write(add_checksum(summary_key, _encode_summary(found, keys)))
        return found, keys, False

    def _write_keys(self, group: FileGroup, scratch: Path) -> tuple[RunSummary, GroupKeys]:
        with ExitStack() as stack:
            order = stack.enter_context((scratch / "order").open("w+b"))
            sorters = [stack.enter_context(closing(_KeySorter(scratch))) for _ in LEVELS]
            found = self._read_files(group.files, order, sorters)
            content = derive_key(self.key, " ".join([group.name, *(file.sha256.hex() for file in found.files)])).hex()
            stream = BlockWriter(stack.enter_context((scratch / "keys").open("wb")), derive_key(self.key, content))
            order.seek(0)
            while ordered_keys := order.read(sorting.RUN_KEYS * KEY_BYTES):
                stream.write(ordered_keys)
            entries_at, ends_at = list[int](), list[int]()
            for sorter in sorters:
                entries_at.append(stream.size)
                ends = _write_entries(stream, sorter.list_entries())
                ends_at.append(stream.size)
                stream.write(pack(f">{len(ends)}Q", *ends) if sorter.total else b"")
            stream.finish()
        return found, GroupKeys(group.name, content, [sorter.total for sorter in sorters], entries_at, ends_at)

    def _read_files(self, files: Sequence[ListedFile], order: BinaryIO, sorters: Sequence[_KeySorter]) -> RunSummary:
        planned = self._plan(files)
        found = RunSummary()
        sizes = [file.size for file in files]
        with open_scheduler(self.job, planned, 1, None, sizes, lambda _line: None) as scheduler:
            for result in scheduler.read(0, None, lambda _count: None):
                found.add(result, planned)
                order.writelines(result.keys[0] if self.job.options.order else ())
                for sorter, parts in zip(sorters, result.keys, strict=True):
                    sorter.add(parts)
        if self.dataset is None:
            for file in files:
                _check_shared_file(file)
        return found

    def _plan(self, files: Sequence[ListedFile]) -> ReadPlan:
        if self.dataset is None:
            return [(SourceFile(file.name, file.path), file.form) for file in files]
        store = replace(self.dataset.connect()[0], versions={})
        return [
            (SourceFile(file.name, StoredObject(store, file.path, file.name, file.size, file.etag)), file.form)
            for file in files
        ]


def _check_shared_file(file: ListedFile) -> None:
    """Check that a worker has read the listed file, by its size and date, which are the same on every machine."""
    _, size, version, _ = describe_file(file.path)
    if (size, version.partition(" ")[0]) != (file.size, file.version.partition(" ")[0]):
        refuse("CLUSTER-04", f"{quote(file.name)} has changed since it was listed, or a worker sees another file")


class _KeySorter:
    """An external sort of one kind of key. ``total`` counts the keys."""

    def __init__(self, scratch: Path) -> None:
        self._runs = Runs(scratch)
        self._pending = bytearray()
        self.total = 0

    def add(self, parts: Iterable[bytes]) -> None:
        run_bytes = sorting.RUN_KEYS * KEY_BYTES
        for keys in parts:
            self.total += len(keys) // KEY_BYTES
            self._pending += keys
            while len(self._pending) >= run_bytes:
                self._runs.add(sort_keys(bytes(self._pending[:run_bytes])))
                del self._pending[:run_bytes]

    def list_entries(self) -> Iterator[bytes]:
        """Yield the distinct keys with their counts, in order and in pieces."""
        self._runs.add(sort_keys(bytes(self._pending)))
        for shard in self._runs.shards(InlineExecutor()):
            yield merge_entries(shard.entries)

    def close(self) -> None:
        self._runs.close()


def _write_entries(stream: BlockWriter, pieces: Iterable[bytes]) -> list[int]:
    """Write sorted entries. Return 0, and then for each prefix the number of entries up to its end."""
    counts = [0] * (1 << RANGE_BITS_MAX)
    for entries in pieces:
        stream.write(entries)

        def prefix_at(offset: int, entries: bytes = entries) -> int:
            return read_prefix(entries[offset : offset + 8], RANGE_BITS_MAX)

        offsets = range(0, len(entries), ENTRY_BYTES)
        start = 0
        while start < len(offsets):
            prefix = prefix_at(offsets[start])
            end = bisect_right(offsets, prefix, start, key=prefix_at)
            counts[prefix] += end - start
            start = end
    return [0, *accumulate(counts)]


def _encode_summary(found: RunSummary, keys: GroupKeys) -> bytes:
    summary = {
        "files": [(file.name, file.size, file.sha256.hex(), file.records) for file in found.files],
        "md5": {name: digest.hex() for name, digest in found.md5.items()},
        "counts": (found.records, found.sequences, found.without_text, found.urls),
        "shapes": found.shapes.as_plain(),
        "notes": found.notes.as_plain(),
        "keys": keys,
    }
    return json.dumps(summary, separators=(",", ":")).encode()


def _decode_summary(encoded: bytes) -> tuple[RunSummary, GroupKeys]:
    summary = json.loads(encoded)
    found = RunSummary(
        files=[DatasetFile(name, size, bytes.fromhex(digest), count) for name, size, digest, count in summary["files"]],
        md5={name: bytes.fromhex(digest) for name, digest in summary["md5"].items()},
        shapes=ShapeCollector.from_plain(summary["shapes"]),
        notes=ReaderNotes.from_plain(summary["notes"]),
    )
    found.records, found.sequences, found.without_text, found.urls = summary["counts"]
    return found, GroupKeys(*summary["keys"])
