"""Write the static search index in a mirror's ``index/`` folder, and verify a served index (search.md)."""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import lru_cache, partial
from hashlib import sha256
from pathlib import Path
from tempfile import SpooledTemporaryFile
from typing import IO, Literal

from glasslog.crypto import merkle
from glasslog.crypto.tiles import TILE_WIDTH, tile_width
from glasslog.encoding import codec
from glasslog.encoding.codec import ArrayReader
from glasslog.encoding.statement import Statement
from glasslog.errors import DecodeError
from glasslog.ledger.entry import read_entry, read_valid_entry
from glasslog.predicates.base import Subject
from glasslog.predicates.network_members import SearchIndex
from glasslog.search_index.attested_index_lists import (
    HEAD_BYTES_MAX,
    HEAD_PATH,
    IndexAttestation,
    IndexHead,
    RangeSummary,
    TailRoot,
    encode_list,
    list_path,
    read_attested_tail,
)
from glasslog.search_index.name_lists import list_name_paths, make_name_list, post_names
from glasslog.search_index.shards import (
    LARGE,
    SMALL,
    TAIL_FOLDER,
    Range,
    cut_ranges,
    cut_tail,
    make_paths,
    make_rows,
    post_terms,
)
from glasslog_host.errors import StoreError
from glasslog_host.files.checked_folder import CHECKSUMS, CheckedFolder, compute_checksum, format_checksums
from glasslog_host.files.file_io import describe_os_error, replace_file, sync_folder
from glasslog_host.files.node_owner import find_node_owner, make_folder, open_or_create
from glasslog_host.files.static_log_files import TEMPORARY, LogFolder
from glasslog_store.site.bundle_cache import BundleCache, BundleKeys

type ReadBundle = Callable[[int], Sequence[bytes]]
"""A function that returns the verified leaves of the entry bundle with a given number."""
type ReadHashes = Callable[[int], bytes | None]
"""A function that returns the leaf hashes of the full entry bundle with a given number; None if they are not stored."""
type ReadFile = Callable[[str, int], bytes | None]
"""A function that reads a path, given a size limit. It may return more than the limit; None if the file is missing."""
type Progress = Callable[[int, int], None]
"""A progress callback, called with the number of leaves done and the total."""

_MEMORY_BYTES = 16 << 20  # for postings, and again for rows; the excess spills to a temporary file
_ORDINARY_BUNDLE_BYTES_MAX = 1 << 20  # a larger entry bundle may have too many keys for the cache
_LIST_BYTES_MAX = 1 << 26
_SUMMARY, _SUMMARY_BYTES_MAX = "summary", 256
_UNFINISHED = "index/.unfinished"
_SYNCING_THREADS = 16  # concurrent fsyncs take about as long as a single fsync
_NUMBER = "(?:0|[1-9][0-9]{0,18})"
_IMMUTABLE = re.compile(f"index/(?:list/{_NUMBER}|(?:{SMALL}|{LARGE}|tail)/{_NUMBER}/(?:names-v1-)?{_NUMBER})")
_CACHE = BundleCache(read_entry)
_CACHE_FOR_VALID_LEAVES = BundleCache(read_valid_entry)


@dataclass(frozen=True, slots=True)
class IndexState:
    """A search index's newest list by size and SHA-256, each validator's latest attestation, and its tail range."""

    size: int
    digest: bytes
    stated: tuple[IndexAttestation, ...] = ()
    tail: TailRoot | None = None


def attest_index(indexed: IndexState, *further: Subject) -> Statement:
    """Return a validator's attestation of a search index (J8, J22). ``further`` adds subjects, such as the page."""
    listed = Subject(list_path(indexed.size), {"sha256": indexed.digest})
    tails = [] if indexed.tail is None else [Subject(indexed.tail.span.folder, {"sha256": indexed.tail.root})]
    return SearchIndex(size=indexed.size).statement(listed, *further, *tails)


def classify_index_path(path: str) -> Literal["immutable", "changing"] | None:
    """Return the cache policy for an index file's path, which starts with ``index/``; None for other paths."""
    return "changing" if path == HEAD_PATH else "immutable" if _IMMUTABLE.fullmatch(path) else None


# --- building -------------------------------------------------------------------------------------


class _ShardBuffers:
    """One byte buffer per shard. The buffers spill to a temporary file when they exceed a memory limit."""

    def __init__(self, count: int, file: IO[bytes]) -> None:
        self._file = file
        self._buffers = [bytearray() for _ in range(count)]
        self._buffered_bytes = 0
        self._extents: list[list[tuple[int, int]]] = [[] for _ in range(count)]

    def add(self, pieces: Iterable[tuple[int, bytes]]) -> None:
        for shard, piece in pieces:
            self._buffers[shard] += piece
            self._buffered_bytes += len(piece)
            if self._buffered_bytes > _MEMORY_BYTES:
                self._spill()

    def _spill(self) -> None:
        self._file.seek(0, os.SEEK_END)
        for buffer, extents in zip(self._buffers, self._extents, strict=True):
            if buffer:
                extents.append((self._file.tell(), len(buffer)))
                self._file.write(buffer)
                buffer.clear()
        self._buffered_bytes = 0

    def __iter__(self) -> Iterator[bytes]:
        for buffer, extents in zip(self._buffers, self._extents, strict=True):
            pieces: list[bytes] = []
            for at, length in extents:
                self._file.seek(at)
                pieces.append(self._file.read(length))
            yield b"".join([*pieces, buffer])


class _Bundles:
    """The entry bundles of a log of ``size`` leaves, with their leaf hashes and search keys."""

    def __init__(self, size: int, read_bundle: ReadBundle, read_hashes: ReadHashes, cache: BundleCache) -> None:
        self._size = size
        self._read_hashes = read_hashes
        self._cache = cache
        self._read_bundle = lru_cache(1)(read_bundle)  # consecutive steps often need the same bundle

    def read(self, bundle: int) -> Sequence[bytes]:
        """Return exactly a bundle's leaves below ``size``.

        Index files are immutable, so an index built from too few leaves would stay wrong.
        """
        leaves, width = self._read_bundle(bundle), tile_width(self._size, 0, bundle)
        if len(leaves) < width:
            raise ValueError(f"entry bundle {bundle} has {len(leaves)} leaves where {width} are needed")
        return leaves[:width]

    def read_and_cache(self, bundle: int) -> Sequence[bytes]:
        """Return ``read``, and cache the keys of a recent full bundle, so that its ranges need not read it again."""
        leaves = self.read(bundle)
        is_recent = self._size - bundle * TILE_WIDTH <= LARGE
        is_ordinary = len(leaves) == TILE_WIDTH and sum(map(len, leaves)) <= _ORDINARY_BUNDLE_BYTES_MAX
        # Without stored hashes, a range has to read the bundle to find its keys in the cache.
        if is_recent and is_ordinary and (hashes := self._read_hashes(bundle)):
            self.find_keys(bundle, hashes)
        return leaves

    def hash_leaves(self, bundle: int) -> bytes:
        """Return the leaf hashes of a full bundle."""
        return self._read_hashes(bundle) or merkle.hash_leaves(self.read(bundle))

    def find_keys(self, bundle: int, hashes: bytes | None = None) -> BundleKeys:
        """Return the search keys of a full bundle. ``hashes`` is its ``hash_leaves``, if the caller has that."""
        return self._cache.get(hashes or self.hash_leaves(bundle), partial(self.read, bundle))


def _make_range(
    span: Range,
    find_keys: Callable[[int], BundleKeys],
    on_shard: Callable[[int, bytes], None] | None = None,
    on_name_list: Callable[[str, bytes], None] | None = None,
) -> RangeSummary:
    """Build the index of a range of leaves. Pass on each shard with its number, and each name list with its path."""
    sealed = signed = 0
    name_paths = list_name_paths(span)
    with (
        SpooledTemporaryFile(1) as for_postings,
        SpooledTemporaryFile(1) as for_rows,
        SpooledTemporaryFile(1) as for_names,
    ):
        postings, rows = _ShardBuffers(span.shards, for_postings), _ShardBuffers(span.shards, for_rows)
        names = _ShardBuffers(len(name_paths), for_names)
        for bundle in span.bundles:
            keys = find_keys(bundle)
            for run in keys.terms:
                postings.add(post_terms(span, bundle, run))
            if name_paths:
                names.add(post_names(span, bundle, keys.names))
            sealed += keys.sealed
            signed += keys.signed
        rows.add(enumerate(map(make_rows, postings)))
        root, paths = make_paths(merkle.hash_leaves(rows))
        if on_shard is not None:
            for shard, (path, content) in enumerate(zip(paths, rows, strict=True)):
                on_shard(shard, path + content)
        if on_name_list is not None:
            for name_path, each in zip(name_paths, names, strict=True):
                on_name_list(name_path, make_name_list(each))
    return RangeSummary(root, sealed, signed)


def _advance(head: IndexHead, size: int, read_bundle: ReadBundle) -> list[IndexAttestation]:
    """Advance the search index's head file to ``size``; return validators' index attestations in the new leaves."""
    found: list[IndexAttestation] = []
    while head.read < size:
        bundle, at = divmod(head.read, TILE_WIDTH)
        found += head.take(read_bundle(bundle)[at : at + size - head.read])
    return found


def _read_head(read: ReadFile) -> IndexHead | None:
    with suppress(DecodeError):
        return IndexHead.parse(read(HEAD_PATH, HEAD_BYTES_MAX) or b"")
    return None


def _list_sizes(head: IndexHead) -> set[int]:
    """Return the log sizes whose index lists must exist for readers of this search index head (J10)."""
    return {head.size, *(attested.size for attested in head.stated)}


def _list_ranges(head: IndexHead, make_list: Callable[[int], bytes]) -> set[Range]:
    """Return the leaf ranges that readers need: those of the newest and largest correctly attested lists (J10)."""
    correct = [
        attested.size for attested in head.stated if sha256(make_list(attested.size)).digest() == attested.digest
    ]
    return {*cut_ranges(head.size), *cut_ranges(max(correct, default=0))}


def _read_tail(attested: IndexAttestation, read_bundle: ReadBundle) -> TailRoot | None:
    bundle, at = divmod(attested.index, TILE_WIDTH)
    return read_attested_tail(attested.index, read_bundle(bundle)[at])


def _list_tails(head: IndexHead, read_bundle: ReadBundle) -> set[Range]:
    """Return the tail ranges that readers of this search index head may ask for (J22)."""
    current = (attested for attested in head.stated if attested.size == head.size)
    return {tail.span for attested in current if (tail := _read_tail(attested, read_bundle)) is not None}


# --- writing --------------------------------------------------------------------------------------


def update_index(
    folder: Path | CheckedFolder,
    size: int,
    read_bundle: ReadBundle,
    progress: Progress | None = None,
    *,
    with_tail: bool = False,
    is_validated: bool = False,
    restore: bool = False,
    read_hashes: ReadHashes = lambda _bundle: None,
) -> IndexState:
    """Update ``folder / "index"`` to a log of ``size`` leaves (J10). The caller must exclude other writers.

    Call this whenever the log has grown, even by less than a range, because the head locates the newest attestations.
    An interrupted update leaves the index unchanged, and the next update reuses the completed ranges.
    ``with_tail`` also builds the newest tail range, for a validator that is about to attest it.
    ``is_validated`` says that the leaves come from a node's own store, which allows a faster decoder.
    A node passes a ``CheckedFolder``, so that it can verify the files when it serves them (storage.md, S27).
    ``restore`` looks for lost files in every range, which is too slow for a node that updates its index each second.
    ``read_hashes`` reads the Merkle tiles of the same log, so that leaves are neither hashed nor read again.

    Raises:
        StoreError: MIRROR-06 if the folder cannot be read or written.
    """
    bundles = _Bundles(size, read_bundle, read_hashes, _CACHE_FOR_VALID_LEAVES if is_validated else _CACHE)
    files = LogFolder(folder) if isinstance(folder, Path) else folder
    try:
        writer = _Writer(files, size, bundles, restore=restore)
        return writer.update(progress, with_tail=with_tail)
    except OSError as error:
        raise StoreError("MIRROR-06", f"{error.filename or files.path}: {describe_os_error(error)}") from error


class _Writer:
    def __init__(self, folder: LogFolder, size: int, bundles: _Bundles, *, restore: bool) -> None:
        self._bundles = bundles
        self._restore = restore
        self._folder = folder
        self._size = size
        self._before = self._find_head()
        self._vouched_for = {span for list_size in _list_sizes(self._before) for span in cut_ranges(list_size)}
        self._listed: dict[Range, RangeSummary] = {}
        self._lists: dict[int, bytes] = {}

    def update(self, progress: Progress | None, *, with_tail: bool) -> IndexState:
        head = IndexHead.parse(self._before.encode())
        _advance(head, self._size, self._bundles.read_and_cache)
        for span in cut_ranges(head.size):
            self._keep_range(span)
            if progress is not None:
                progress(span.end, head.size)
        self._lists[head.size] = self._make_list(head.size)
        ranges = _list_ranges(head, self._find_list)
        for span in sorted(ranges | _list_tails(head, self._bundles.read)):
            self._keep_range(span)
        sizes = _list_sizes(head)
        for size in sizes:
            self._put(list_path(size), self._find_list(size))
        self._put(HEAD_PATH, head.encode())
        earlier = _list_sizes(self._before), _list_ranges(self._before, self._read_list)
        if earlier != (sizes, ranges):
            self._delete_superseded(ranges | earlier[1], head.size)
        if self._restore or earlier != (sizes, ranges):
            self._delete_temporary_files()
        newest = cut_tail(self._size) if with_tail else None
        tail = None if newest is None else TailRoot(newest, self._keep_range(newest).root)
        return IndexState(head.size, sha256(self._lists[head.size]).digest(), tuple(head.stated), tail)

    def _find_head(self) -> IndexHead:
        """Return the folder's index head if it belongs to this log, otherwise an empty head."""
        head = _read_head(self._folder.read)
        if head is None or not 0 < head.read <= self._size:
            return IndexHead()
        bundle, at = divmod(head.read - 1, TILE_WIDTH)
        return head if merkle.hash_leaf(self._bundles.read(bundle)[at]) == head.last_hash else IndexHead()

    def _put(self, name: str, data: bytes) -> None:
        if self._folder.read(name, len(data)) != data:
            self._folder.put(name, data)

    def _read_list(self, size: int) -> bytes:
        return self._folder.read(list_path(size), _LIST_BYTES_MAX) or b""

    def _find_list(self, size: int) -> bytes:
        """Return the search index's list for a log size, reusing the stored list if a validator attested it."""
        if size not in self._lists:
            stored = self._read_list(size)
            is_known = any(
                (attested.size, attested.digest) == (size, sha256(stored).digest()) for attested in self._before.stated
            )
            self._lists[size] = stored if is_known else self._make_list(size)
        return self._lists[size]

    def _make_list(self, size: int) -> bytes:
        return encode_list(size, map(self._keep_range, cut_ranges(size)))

    def _keep_range(self, span: Range) -> RangeSummary:
        if span not in self._listed:
            self._listed[span] = self._read_summary(span) or self._write_range(span)
            if not self._is_complete(span):
                self._complete_range(span)
        return self._listed[span]

    def _is_complete(self, span: Range) -> bool:
        names = list_name_paths(span)
        if not self._restore:
            return span.is_tail or (self._folder.path / names[-1]).exists()
        shards = (f"{span.folder}/{shard}" for shard in range(span.shards))
        return {*shards, *names} <= set(self._folder.list_files(span.folder))

    def _complete_range(self, span: Range) -> None:
        """Write the files that a range has lost, and the name lists of a range that an earlier release wrote."""

        def put_shard(shard: int, data: bytes) -> None:
            self._put(f"{span.folder}/{shard}", data)

        _make_range(span, self._bundles.find_keys, put_shard, self._put)

    def _hash_range(self, span: Range) -> bytes:
        state = sha256()
        for bundle in span.bundles:
            state.update(self._bundles.hash_leaves(bundle))
        return state.digest()

    def _read_summary(self, span: Range) -> RangeSummary | None:
        """Return the stored index summary of a leaf range; None if it is damaged or was built from another log."""
        data = self._folder.read(f"{span.folder}/{_SUMMARY}", _SUMMARY_BYTES_MAX) or b""
        check, summary = data[: merkle.HASH_BYTES], data[merkle.HASH_BYTES :]
        if check != sha256(span.folder.encode() + summary).digest():
            return None
        r = ArrayReader.parse(summary, "summary of a range", size_max=_SUMMARY_BYTES_MAX)
        listed, leaves = RangeSummary(r.bytes("root"), r.uint("sealed"), r.uint("signed")), r.bytes("leaves")
        return listed if span in self._vouched_for or leaves == self._hash_range(span) else None

    def _write_range(self, span: Range) -> RangeSummary:
        """Write a leaf range's index atomically: into a temporary folder, which is synced and renamed."""
        target = self._folder.path / span.folder
        self._remove(target)
        with self._unfinished() as staging:
            changes_owner = find_node_owner(staging / _SUMMARY) is not None  # the same for all files of the folder
            leaves = sha256()  # as ``_hash_range`` computes it
            checksums: dict[str, bytes] = {}

            def find_keys(bundle: int) -> BundleKeys:
                hashes = self._bundles.hash_leaves(bundle)
                leaves.update(hashes)
                return self._bundles.find_keys(bundle, hashes)

            def write(name: int | str, data: bytes) -> None:
                file_name = str(name).rpartition("/")[2]
                checksums[file_name] = compute_checksum(data)
                _write_file(staging / file_name, data, changes_owner=changes_owner)

            listed = _make_range(span, find_keys, write, write)
            summary = codec.encode([listed.root, listed.sealed, listed.signed, leaves.digest()])
            write(_SUMMARY, sha256(span.folder.encode() + summary).digest() + summary)
            if isinstance(self._folder, CheckedFolder):
                write(CHECKSUMS, format_checksums(checksums))
            with ThreadPoolExecutor(_SYNCING_THREADS) as threads:
                list(threads.map(_sync_file, staging.iterdir()))
            sync_folder(staging)
            make_folder(target.parent)
            replace_file(staging, target)
        self._folder.settle(span.folder)
        return listed

    @contextmanager
    def _unfinished(self) -> Generator[Path]:
        """Yield an empty temporary folder that readers ignore, and remove it afterwards."""
        path = self._folder.path / _UNFINISHED
        shutil.rmtree(path, ignore_errors=True)
        make_folder(path)
        try:
            yield path
        finally:
            shutil.rmtree(path, ignore_errors=True)

    def _remove(self, range_folder: Path) -> None:
        """Remove a leaf range's index atomically, so that a partly deleted folder is never taken as complete."""
        if range_folder.exists():
            with self._unfinished() as bin_folder:
                replace_file(range_folder, bin_folder / "removed")
                sync_folder(range_folder.parent)

    def _delete_superseded(self, kept: set[Range], size: int) -> None:
        """Delete the small and tail ranges that larger ones have replaced, except ``kept`` (J10).

        A cache may serve an earlier checkpoint, whose readers use an earlier list. So lists are never deleted, and the
        small ranges stay until the large range after theirs is complete too. Without a range, a lookup reads entries.
        """
        spared = {span.folder for span in kept}
        replaced = size - size % LARGE - LARGE
        highest_numbers = {f"index/{SMALL}": replaced // SMALL - 1, TAIL_FOLDER: size}
        for parent, highest in highest_numbers.items():
            for path in self._folder.path.glob(f"{parent}/*"):
                is_own = re.fullmatch(_NUMBER, path.name) is not None and path.is_dir()
                if is_own and int(path.name) <= highest and f"{parent}/{path.name}" not in spared:
                    self._remove(path)

    def _delete_temporary_files(self) -> None:
        """Delete what a crash left. A range's temporary file is replaced when the range is completed."""
        shutil.rmtree(self._folder.path / _UNFINISHED, ignore_errors=True)
        for name in (HEAD_PATH + TEMPORARY, *self._folder.list_files("index/list")):
            if name.endswith(TEMPORARY) and classify_index_path(name.removesuffix(TEMPORARY)):
                self._folder.delete(name)


def _write_file(path: Path, data: bytes, *, changes_owner: bool) -> None:
    with open(path, "wb", opener=open_or_create if changes_owner else None) as file:
        file.write(data)


def _sync_file(path: Path) -> None:
    with path.open("r+b") as file:
        os.fsync(file.fileno())


# --- checking -------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class IndexCheck:
    """The result of ``check_index``: ``size`` is the number of leaves covered, ``files`` the number compared."""

    size: int
    files: int
    missing: tuple[str, ...]
    differing: tuple[str, ...]
    true_statements: tuple[IndexAttestation, ...]
    false_statements: tuple[IndexAttestation, ...]

    @property
    def corrected_statements(self) -> tuple[IndexAttestation, ...]:
        """The wrong attestations whose author later attested a correct index that covers the same leaves."""
        return tuple(
            wrong
            for wrong in self.false_statements
            if any(
                right.author == wrong.author and right.index > wrong.index and right.size >= wrong.size
                for right in self.true_statements
            )
        )

    @property
    def uncorrected_statements(self) -> tuple[IndexAttestation, ...]:
        """The other wrong attestations."""
        corrected = set(self.corrected_statements)
        return tuple(wrong for wrong in self.false_statements if wrong not in corrected)

    @property
    def is_sound(self) -> bool:
        """True if every file is present and correct, and every wrong attestation of the index was corrected."""
        return not (self.missing or self.differing or self.uncorrected_statements)


def check_index(
    served: Path | ReadFile, size: int, read_bundle: ReadBundle, progress: Progress | None = None
) -> IndexCheck:
    """Rebuild the index from the leaves, and compare it with the served files and all attestations (J11).

    A head that is ahead of ``size`` is not checked, nor is anything else above ``size``.

    Raises:
        StoreError: MIRROR-06 if the folder cannot be read.
    """
    bundles = _Bundles(size, read_bundle, lambda _bundle: None, _CACHE)
    comparer = _Comparer(LogFolder(served).read if isinstance(served, Path) else served, bundles)
    return comparer.check(size, progress)


class _Comparer:
    def __init__(self, read: ReadFile, bundles: _Bundles) -> None:
        self._read = read
        self._bundles = bundles
        self._listed: dict[Range, RangeSummary] = {}
        self._files = 0
        self._missing: list[str] = []
        self._differing: list[str] = []

    def check(self, size: int, progress: Progress | None) -> IndexCheck:
        served = self._read(HEAD_PATH, HEAD_BYTES_MAX)
        served_head = _read_head(lambda _path, _most: served)
        head = IndexHead()
        statements = _advance(head, min(size, served_head.read) if served_head else size, self._bundles.read)
        is_ahead = served_head is not None and served_head.read > size
        if not is_ahead:
            self._record(HEAD_PATH, served, head.encode())
        ranges = [] if served is None else cut_ranges(head.size)
        ranges = [span for span in ranges if not is_ahead or span.leaves == LARGE]
        for span in ranges:
            self._compare_range(span)
            if progress is not None:
                progress(span.end, ranges[-1].end)
        if served is not None and not is_ahead:
            for span in sorted(_list_ranges(head, self._make_list).difference(ranges)):
                self._compare_range(span)
            for list_size in sorted(_list_sizes(head)):
                self._compare(list_path(list_size), self._make_list(list_size))
            for span in sorted(_list_tails(head, self._bundles.read)):
                self._compare_tail(span)
        statements += _advance(head, size, self._bundles.read)
        sizes = {claim.size for claim in statements if claim.is_possible}
        digests = {list_size: sha256(self._make_list(list_size)).digest() for list_size in sizes}
        correct = {claim for claim in statements if claim.is_possible and digests[claim.size] == claim.digest}
        correct = {claim for claim in correct if not self._has_false_tail(claim)}
        return IndexCheck(
            ranges[-1].end if ranges else 0,
            self._files,
            tuple(self._missing),
            tuple(self._differing),
            tuple(claim for claim in statements if claim in correct),
            tuple(claim for claim in statements if claim not in correct),
        )

    def _make_list(self, size: int) -> bytes:
        return encode_list(size, map(self._summarize, cut_ranges(size)))

    def _summarize(self, span: Range) -> RangeSummary:
        if span not in self._listed:
            self._listed[span] = _make_range(span, self._bundles.find_keys)
        return self._listed[span]

    def _has_false_tail(self, attested: IndexAttestation) -> bool:
        tail = _read_tail(attested, self._bundles.read)
        return tail is not None and tail.root != self._summarize(tail.span).root

    def _compare_tail(self, span: Range) -> None:
        """Compare a tail range's shards where they are served: a mirror of an earlier release has none."""
        self._listed[span] = _make_range(
            span,
            self._bundles.find_keys,
            lambda shard, data: self._compare_if_served(f"{span.folder}/{shard}", data),
        )

    def _compare_range(self, span: Range) -> None:
        def compare_shard(shard: int, data: bytes) -> None:
            self._compare(f"{span.folder}/{shard}", data)

        self._listed[span] = _make_range(span, self._bundles.find_keys, compare_shard, self._compare_if_served)

    def _compare_if_served(self, path: str, expected: bytes) -> None:
        if (served := self._read(path, len(expected))) is not None:
            self._record(path, served, expected)

    def _compare(self, path: str, expected: bytes) -> None:
        self._record(path, self._read(path, len(expected)), expected)

    def _record(self, path: str, served: bytes | None, expected: bytes) -> None:
        self._files += 1
        if served != expected:
            (self._missing if served is None else self._differing).append(path)
