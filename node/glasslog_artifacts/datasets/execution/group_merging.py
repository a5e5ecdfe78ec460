"""The later stages of building a stored index: a worker writes one part from the keys of all groups (D36, D37).

A part ends with a *receipt*: its number of entries and its hash, with a checksum. A resumed build reads only that.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass
from functools import lru_cache, partial
from pathlib import Path
from struct import Struct, iter_unpack
from typing import BinaryIO, NamedTuple, NoReturn

from glasslog.crypto import merkle
from glasslog.records.proof import KEY_BYTES
from glasslog_artifacts.datasets.execution.checksums import (
    CHECKSUM_BYTES,
    STORED_BLOCK_BYTES,
    add_checksum,
    derive_key,
    find_blocks,
    remove_checksum,
    unpack_blocks,
)
from glasslog_artifacts.datasets.execution.file_groups import KEYS
from glasslog_artifacts.datasets.execution.group_reading import PREFIX_END_BYTES, GroupKeys
from glasslog_artifacts.datasets.index.index_location import StoreUrl, add_suffix, read_range
from glasslog_artifacts.datasets.index.sorting import ENTRY_BYTES, Runs, join_to_runs, merge_entries
from glasslog_artifacts.datasets.index.stored_index import RANGE_BITS_MAX
from glasslog_artifacts.datasets.index.tree_hashing import SUBTREE, TILE, fold_entries, hash_tiles
from glasslog_artifacts.datasets.index.tree_paths import build_table
from glasslog_artifacts.datasets.readers.source_files import cannot_write_temporary
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.temporary_files import temporary_folder
from glasslog_host.task_executors import Executor, InlineExecutor, ThreadExecutor, in_order

_RECEIPT = Struct(">Q32s")
_RECEIPT_BYTES = _RECEIPT.size + CHECKSUM_BYTES
_REQUESTS_AT_ONCE = 8
_PIECE_KEYS = 1 << 14  # of one request, so that the requests in flight take little memory
_LIST_BYTES_MAX = 1 << 30


class Receipt(NamedTuple):
    """A finished part's number of entries or keys, and the hash of their subtree."""

    count: int  # type: ignore[assignment]  # no caller needs the tuple's method
    tree: bytes


class Part(NamedTuple):
    """A part to write. ``stored_bytes`` is its size if an earlier run has written it, and otherwise 0."""

    location: StoreUrl
    stored_bytes: int


class KeyRange(NamedTuple):
    """The keys of kind ``level`` whose first ``bits`` bits spell ``number``. Its table has ``table_bits`` more."""

    level: int
    number: int
    bits: int
    table_bits: int


@dataclass(frozen=True)
class GroupMerger:
    """What a worker needs to write any part. The groups are listed in an object, because they may be thousands."""

    key: bytes
    folder: StoreUrl
    list_name: str
    tmp: Path | None

    def __repr__(self) -> str:
        return "<a merger of groups>"  # its key is secret

    @classmethod
    def create(cls, key: bytes, folder: StoreUrl, groups: Sequence[GroupKeys], tmp: Path | None) -> GroupMerger:
        """Store the list of groups; raises OperatingError LOCATION-nn."""
        listed = json.dumps(groups, separators=(",", ":"))
        name = f"list-{derive_key(key, listed).hex()[:32]}"
        add_suffix(folder, f"/{name}").write(add_checksum(derive_key(key, name), listed.encode()))
        return cls(key, folder, name, tmp)

    def merge_range(self, part: Part, key_range: KeyRange) -> Receipt:
        """Write a key range's entries and their table; raises OperatingError DATA-26, FILE-08 or LOCATION-nn."""
        return self._write_part(part, partial(self._write_range, key_range))

    def hash_slice(self, part: Part, positions: range) -> Receipt:
        """Write the keys at some positions of the dataset, and their tiles' hashes; raises as ``merge_range``."""
        return self._write_part(part, partial(self._write_slice, positions))

    def _write_part(self, part: Part, write: Callable[[BinaryIO, Executor], Receipt]) -> Receipt:
        build_and_name = part.location.suffix.rpartition(".parts/")[2]
        key = derive_key(self.key, f"part {build_and_name}")
        if part.stored_bytes >= _RECEIPT_BYTES:
            stored = remove_checksum(key, read_range(part.location, part.stored_bytes - _RECEIPT_BYTES, _RECEIPT_BYTES))
            if stored is not None:
                return Receipt(*_RECEIPT.unpack(stored))
        try:
            with temporary_folder(self.tmp) as scratch, closing(self._open_requests()) as requests:
                with (scratch / "part").open("wb") as file:
                    receipt = write(file, requests)
                    file.write(add_checksum(key, _RECEIPT.pack(*receipt)))
                if receipt.count:  # no proof reads an empty range
                    part.location.upload(scratch / "part")
        except OSError as error:
            raise cannot_write_temporary(self.tmp, error) from error
        return receipt

    def _open_requests(self) -> ThreadExecutor | InlineExecutor:
        if self.folder.connect()[0].connections == 1:
            return InlineExecutor()
        return ThreadExecutor(_REQUESTS_AT_ONCE)

    def _write_range(self, key_range: KeyRange, file: BinaryIO, requests: Executor) -> Receipt:
        depth = key_range.bits + key_range.table_bits

        def write_entries(runs: Runs) -> Iterator[tuple[bytes, int, bytes]]:
            for shard in runs.shards(InlineExecutor()):
                entries = merge_entries(shard.entries)
                file.write(entries)
                yield from iter_unpack(SUBTREE, fold_entries(entries, max(depth, shard.bits)))

        with closing(Runs(self.tmp, key_range.bits // 8)) as runs:
            for entries in join_to_runs(self._read_range(key_range, requests)):
                runs.add(merge_entries(entries))
            table = build_table(write_entries(runs), key_range.table_bits, key_range.bits)
        file.write(table.rows)
        return Receipt(table.entries, table.tree)

    def _read_range(self, key_range: KeyRange, requests: Executor) -> Iterator[bytes]:
        """Yield every group's entries in a key range, in pieces."""
        groups = [group for group in _load_groups(self) if group.totals[key_range.level]]
        lookups = (requests.start(self._find_entries, group, key_range) for group in groups)
        spans = list(in_order(lookups, lambda: requests.prefetch))
        reads = (
            requests.start(self._read, group, offset, min(span.step, span.stop - offset))
            for group, span in zip(groups, spans, strict=True)
            for offset in span
        )
        return in_order(reads, lambda: requests.prefetch)

    def _find_entries(self, group: GroupKeys, key_range: KeyRange) -> range:
        """Return the offsets of the pieces in which to read a group's entries in a key range."""
        prefixes = 1 << (RANGE_BITS_MAX - key_range.bits)
        offset = group.ends_at[key_range.level] + key_range.number * prefixes * PREFIX_END_BYTES
        ends = self._read(group, offset, (prefixes + 1) * PREFIX_END_BYTES)
        start, stop = (int.from_bytes(end, "big") for end in (ends[:PREFIX_END_BYTES], ends[-PREFIX_END_BYTES:]))
        entries_at = group.entries_at[key_range.level]
        return range(entries_at + start * ENTRY_BYTES, entries_at + stop * ENTRY_BYTES, _PIECE_KEYS * ENTRY_BYTES)

    def _write_slice(self, positions: range, file: BinaryIO, requests: Executor) -> Receipt:
        hashes = bytearray()
        rest = b""
        reads = (requests.start(self._read, *piece) for piece in self._list_ordered_pieces(positions))
        for keys in in_order(reads, lambda: requests.prefetch):
            file.write(keys)
            rest += keys
            complete = len(rest) - len(rest) % (TILE * KEY_BYTES)
            hashes += hash_tiles(rest[:complete])
            rest = rest[complete:]
        hashes += hash_tiles(rest)
        file.write(hashes)
        return Receipt(len(positions), merkle.root(bytes(hashes)))

    def _list_ordered_pieces(self, positions: range) -> Iterator[tuple[GroupKeys, int, int]]:
        """Yield the group, offset and size of each piece of the keys at some positions."""
        first = 0
        for group in _load_groups(self):
            stop = min(positions.stop, first + group.totals[0])
            for start in range(max(positions.start, first), stop, _PIECE_KEYS):
                yield group, (start - first) * KEY_BYTES, min(_PIECE_KEYS, stop - start) * KEY_BYTES
            first += group.totals[0]

    def _read(self, group: GroupKeys, offset: int, size: int) -> bytes:
        """Read and check some bytes of a group's keys."""
        location = add_suffix(self.folder, f"/{group.name}{KEYS}")
        blocks = find_blocks(offset, size)
        stored = _read_group_object(location, blocks.start * STORED_BLOCK_BYTES, len(blocks) * STORED_BLOCK_BYTES)
        data = unpack_blocks(derive_key(self.key, group.content), stored, offset, size)
        return _refuse_damaged(location) if data is None else data


@lru_cache(maxsize=1)
def _load_groups(merger: GroupMerger) -> list[GroupKeys]:
    location = add_suffix(merger.folder, f"/{merger.list_name}")
    stored = _read_group_object(location, 0, _LIST_BYTES_MAX)
    listed = remove_checksum(derive_key(merger.key, merger.list_name), stored)
    return _refuse_damaged(location) if listed is None else [GroupKeys(*group) for group in json.loads(listed)]


def _read_group_object(location: StoreUrl, offset: int, size: int) -> bytes:
    try:
        return read_range(location, offset, size)
    except OperatingError as error:
        if error.code != "FILE-01":
            raise
        refuse("DATA-26", f"{location} was deleted while the index was built from it", "run the same command again")


def _refuse_damaged(location: StoreUrl) -> NoReturn:
    step = "delete that object and run the same command again, which repeats only the work that it held"
    refuse("DATA-26", f"{location}, from which the index is built, is damaged or truncated", step)
