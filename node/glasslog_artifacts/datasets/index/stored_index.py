"""The format of a stored index, which is a small *head* and many *parts*, and proofs from it (D36).

The head has the index's name, and is written last. It is the magic line, a CBOR array, and the SHA-256 of both. The
parts are in the folder ``NAME.parts/BUILD/``, where the build is a digest of all that they depend on. So a new index
never changes the parts of the one that it replaces. The replaced heads are copied into their own build's folder.

A part for a key range has its sorted entries, their prefix table, and a receipt. A part for a slice of the dataset's
order has its keys, the hashes of its tiles, and a receipt. Only the build reads a receipt.
"""

from __future__ import annotations

import io
import re
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import cached_property, lru_cache, partial
from hashlib import sha256
from pathlib import Path
from typing import BinaryIO, NamedTuple, NoReturn, overload

from glasslog.crypto import merkle
from glasslog.crypto.merkle import HASH_BYTES
from glasslog.encoding import codec
from glasslog.encoding.codec import ArrayReader
from glasslog.errors import DecodeError
from glasslog.records import Branch
from glasslog.records.proof import KEY_BYTES
from glasslog_artifacts.datasets.index.index_location import (
    IndexLocation,
    StoreUrl,
    add_suffix,
    read_range,
)
from glasslog_artifacts.datasets.index.key_proofs import KeyProver, RecordRoots
from glasslog_artifacts.datasets.index.sorting import ENTRY_BYTES
from glasslog_artifacts.datasets.index.tree_hashing import TILE
from glasslog_artifacts.datasets.index.tree_paths import ROW_BYTES, TABLE_BITS_MAX, PrefixTable, find_entry
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import cannot_read

FAMILY = b"glasslog-stored-index/"
MAGIC = FAMILY + b"v1\n"
RECORDS_HEAD, NGRAMS_HEAD = "records", "n-grams"
HEAD_BYTES_MAX = 2 << 20
RANGE_BITS_MAX = 12
SLICES_MAX = 4_096
BUILD_BYTES = 16
_TABLES_KEPT = 16
_REBUILD = "restore it; or delete it and run the same `glasslog attest dataset` again, which rebuilds what is missing"


@dataclass(frozen=True, slots=True)
class StoredLevel:
    """What a head says about one kind of key: exact records, normal forms or n-grams.

    Attributes:
        name: The beginning of its parts' names.
        roots: Its roots. ``roots.bits`` bits of a key select its range.
        ranges: The prefix table of the ranges.
        table_bits: The further bits that select a row in a range's own table.
        slice_keys: The number of keys in each slice of the order, a power of two; 0 if no order is stored.
        slices: The slices' hashes.
    """

    name: str
    roots: RecordRoots
    ranges: bytes
    table_bits: int
    slice_keys: int = 0
    slices: bytes = b""


class Head(NamedTuple):
    """A stored index's head. ``fields`` are those of its kind: a record index or an n-gram index."""

    build: bytes
    levels: Sequence[StoredLevel]
    fields: ArrayReader


@overload
def find_parts(head: StoreUrl, build: bytes) -> StoreUrl: ...
@overload
def find_parts(head: Path, build: bytes) -> Path: ...
def find_parts(head: IndexLocation, build: bytes) -> IndexLocation:
    """Return the folder of an index's parts. A head that was kept in its build's folder still has the same parts."""
    suffix = f".parts/{build.hex()}"
    kept_folder = re.compile(rf"[^/]+{re.escape(suffix)}/(?=[^/]+$)")
    if isinstance(head, StoreUrl):
        return add_suffix(replace(head, url=kept_folder.sub("", head.url)), suffix)
    return Path(kept_folder.sub("", head.as_posix()) + suffix)


def find_kept_head(index: StoreUrl, head: StoreUrl, build: bytes) -> StoreUrl:
    """Return the place of a replaced head. It keeps its name, by which the secret and the n-gram index are found."""
    return add_suffix(find_parts(index, build), f"/{head.name}")


def name_range(level: str, number: int) -> str:
    """Return the name of the part for a key range."""
    return f"{level}-{number:04}"


def name_slice(number: int) -> str:
    """Return the name of the part for a slice of the dataset's order."""
    return f"order-{number:04}"


def encode_head(kind: str, build: bytes, levels: Sequence[StoredLevel], fields: Sequence[codec.Value]) -> bytes:
    """Serialize a head."""
    encoded = list[codec.Value]()
    for level in levels:
        roots = level.roots
        counts: list[codec.Value] = [roots.keys_root, roots.distinct, roots.total, roots.bits]
        tables: list[codec.Value] = [level.ranges, level.table_bits, level.slice_keys, level.slices]
        encoded.append([level.name, *counts, roots.tree, roots.order_tree, *tables])
    content = MAGIC + codec.encode([kind, build, encoded, list(fields)])
    return content + sha256(content).digest()


def read_head(location: IndexLocation, file: BinaryIO, kind: str) -> Head | None:
    """Parse a stored index's head; None if the file is something else.

    Raises:
        OperatingError: DATA-26 if it is damaged, of another kind, or of a later version.
    """
    file.seek(0)
    if file.read(len(FAMILY)) != FAMILY:
        return None
    data = FAMILY + file.read(HEAD_BYTES_MAX)
    content, checksum = data[:-HASH_BYTES], data[-HASH_BYTES:]
    if sha256(content).digest() != checksum:
        refuse("DATA-26", f"{location} is damaged or truncated", _REBUILD)
    if not content.startswith(MAGIC):
        refuse("DATA-26", f"{location} was written by a later release", "upgrade glasslog")
    try:
        r = ArrayReader.parse(content[len(MAGIC) :], "index", size_max=HEAD_BYTES_MAX)
        if (found := r.text("kind", most=16)) != kind:
            step = "an n-gram index has the name of its record index, with .overlap after it: name the other one"
            refuse("DATA-26", f"{location} is an index of {found}, and not of {kind}", step)
        build, listed = r.bytes("build", exactly=BUILD_BYTES), r.array("levels")
        levels = [_read_level(listed.array("level")) for _ in range(max(listed.left, 1))]
        return Head(build, levels, r.array("fields"))
    except DecodeError as error:
        raise OperatingError("DATA-26", f"{location} is not an index of {kind}: {error.fact}") from error


def _read_level(r: ArrayReader) -> StoredLevel:
    name = r.text("name", most=16)
    roots = RecordRoots.read(r)
    ranges = r.bytes("ranges", exactly=ROW_BYTES << min(roots.bits, RANGE_BITS_MAX))
    table_bits, slice_keys = r.uint("table bits"), r.uint("slice keys")
    slices = r.bytes("slices", most=SLICES_MAX * HASH_BYTES)
    r.end()
    has_slices = slice_keys >= TILE and len(slices) == -(-roots.total // slice_keys) * HASH_BYTES
    has_tables = roots.bits <= RANGE_BITS_MAX and table_bits <= TABLE_BITS_MAX
    if not (name.isalpha() and has_tables and (roots.order_tree is None or has_slices)):
        raise DecodeError("WIRE-01", "impossible counts")
    return StoredLevel(name, roots, ranges, table_bits, slice_keys, slices)


def open_index_file(location: IndexLocation) -> BinaryIO:
    """Open an index's file. In an object store, it is a head, or an index file that was uploaded.

    Raises:
        OperatingError: FILE-01 if it is unreadable; LOCATION-nn.
    """
    if isinstance(location, Path):
        try:
            return location.open("rb")
        except OSError as error:
            raise cannot_read(location, error) from error
    beginning = read_range(location, 0, HEAD_BYTES_MAX)
    if len(beginning) < HEAD_BYTES_MAX:
        return io.BytesIO(beginning)
    from glasslog_artifacts.files.object_stores import open_object

    return io.BufferedReader(open_object(*location.connect()))


def read_part(part: IndexLocation, offset: int, size: int) -> bytes:
    """Read exactly ``size`` bytes of a part; raises OperatingError DATA-26 if it is missing or too short."""
    try:
        data = read_range(part, offset, size) if size else b""
    except OperatingError as error:
        if error.code != "FILE-01":
            raise
        step = "name the index by its URL, if you copied only its head" if isinstance(part, Path) else _REBUILD
        refuse("DATA-26", f"a part of the index is missing: {error.fact}", step)
    if len(data) != size:
        refuse_part(part, "is truncated")
    return data


def refuse_part(part: IndexLocation, fact: str) -> NoReturn:
    """Raise OperatingError DATA-26 for a part of a stored index."""
    refuse("DATA-26", f"{part}, a part of the index, {fact}", _REBUILD)


class StoredKeys(KeyProver):
    """One kind of key in a stored index. A proof reads one range's table, and the entries of one of its rows."""

    def __init__(self, head: IndexLocation, build: bytes, level: StoredLevel) -> None:
        super().__init__(head, level.roots)
        self._level = level
        self._folder = find_parts(head, build)
        self._last_part: IndexLocation = head  # a proof reads only one part, so this is the one to blame
        self._read_table = lru_cache(_TABLES_KEPT)(self._read_table_once)
        self._read_tile = lru_cache(1)(self._read_tile_once)
        self._read_tile_hashes = lru_cache(1)(self._read_tile_hashes_once)

    def _refuse_damage(self, fact: str) -> NoReturn:
        refuse_part(self._last_part, f"is damaged: {fact}")

    def _select(self, name: str) -> IndexLocation:
        self._last_part = add_suffix(self._folder, f"/{name}")
        return self._last_part

    @cached_property
    def _ranges(self) -> PrefixTable:
        return PrefixTable(self._level.ranges, self.roots.distinct)

    def _find(self, key: bytes) -> tuple[bytes, list[Branch]]:
        key_range = self._ranges.find(key)
        part = self._select(name_range(self._level.name, key_range.number))
        row = self._read_table(part, len(key_range.entries)).find(key)
        entry, below = find_entry(partial(_read_entries, part), row.entries, key)
        return entry, [*key_range.branches, *row.branches, *below]

    def _read_table_once(self, part: IndexLocation, entries: int) -> PrefixTable:
        rows = read_part(part, entries * ENTRY_BYTES, ROW_BYTES << self._level.table_bits)
        return PrefixTable(rows, entries, self.roots.bits)

    def _read_keys(self, start: int, stop: int) -> bytes:
        tile, first = divmod(start, TILE)
        return self._read_tile(tile)[first * KEY_BYTES : (first + stop - start) * KEY_BYTES]

    def _read_tile_once(self, tile: int) -> bytes:
        number, first = divmod(tile * TILE, self._level.slice_keys)
        keys = min(TILE, self.roots.total - tile * TILE)
        return read_part(self._select(name_slice(number)), first * KEY_BYTES, keys * KEY_BYTES)

    def _hash_tiles(self, start: int, stop: int) -> bytes:
        tiles_per_slice = self._level.slice_keys // TILE
        number, first = divmod(start, tiles_per_slice)
        if first == 0 and (stop % tiles_per_slice == 0 or stop * TILE >= self.roots.total):
            end = -(-stop // tiles_per_slice)
            return merkle.root(self._level.slices[number * HASH_BYTES : end * HASH_BYTES])
        hashes = self._read_tile_hashes(number)
        return merkle.root(hashes[first * HASH_BYTES : (first + stop - start) * HASH_BYTES])

    def _read_tile_hashes_once(self, number: int) -> bytes:
        keys = min(self._level.slice_keys, self.roots.total - number * self._level.slice_keys)
        return read_part(self._select(name_slice(number)), keys * KEY_BYTES, -(-keys // TILE) * HASH_BYTES)


def _read_entries(part: IndexLocation, start: int, stop: int) -> bytes:
    return read_part(part, start * ENTRY_BYTES, (stop - start) * ENTRY_BYTES)
