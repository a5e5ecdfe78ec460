"""Writes the search index below a mirror's ``index/``, and checks one that is served (specs/search.md)."""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path
from tempfile import SpooledTemporaryFile
from typing import IO, Literal, TypeAlias

from glasslog import codec, merkle
from glasslog.codec import ArrayReader
from glasslog.entry import SEALED_START, SIGNED_START
from glasslog.errors import DecodeError
from glasslog.predicates.base import Subject
from glasslog.predicates.search_index import SearchIndex
from glasslog.searching.lists import HEAD_BYTES_MAX, HEAD_PATH, Head, Listed, Stated, encode_list, list_path
from glasslog.searching.shards import LARGE, SMALL, Range, cut_ranges, make_paths, make_rows, post_bundle
from glasslog.statement import Statement
from glasslog.tiles import TILE_WIDTH, tile_width
from glasslog_host.errors import StoreError
from glasslog_host.files import give_reason, sync_folder
from glasslog_host.log_folder import LogFolder

ReadBundle: TypeAlias = Callable[[int], Sequence[bytes]]
"""The number of an entry bundle to its verified leaves."""
ReadFile: TypeAlias = Callable[[str, int], bytes | None]
"""A path and the most bytes that are expected, to the file or more than that of it; None where there is none."""
Progress: TypeAlias = Callable[[int, int], None]
"""Is told how many leaves are done, of how many."""

_MEMORY_BYTES = 16 << 20  # of postings, and as much again of rows; more waits in a temporary file
_LIST_BYTES_MAX = 1 << 26
_SUMMARY, _SUMMARY_BYTES_MAX = "summary", 256
_UNFINISHED = "index/.unfinished"
_SYNCING_THREADS = 16  # a disk makes many files durable in the time of one
_NUMBER = "(?:0|[1-9][0-9]{0,18})"
_IMMUTABLE = re.compile(f"index/(?:list/{_NUMBER}|(?:{SMALL}|{LARGE})/{_NUMBER}/{_NUMBER})")


@dataclass(frozen=True, slots=True)
class Indexed:
    """The newest list: how many leaves it covers, and its SHA-256. ``stated`` has each validator's last statement."""

    size: int
    digest: bytes
    stated: tuple[Stated, ...] = ()


def state_index(indexed: Indexed, *further: Subject) -> Statement:
    """Return the statement by which a validator vouches for an index (J8); ``further`` may name the page."""
    listed = Subject(list_path(indexed.size), {"sha256": indexed.digest})
    return SearchIndex(size=indexed.size).statement(listed, *further)


def judge_path(path: str) -> Literal["immutable", "changing"] | None:
    """Say how a file of the index may be cached; None for every other path. Paths begin with ``index/``."""
    return "changing" if path == HEAD_PATH else "immutable" if _IMMUTABLE.fullmatch(path) else None


# --- making ---------------------------------------------------------------------------------------


class _Heaps:
    """Bytes that are gathered for each shard, in memory while they are few."""

    def __init__(self, count: int, file: IO[bytes]) -> None:
        self._file = file
        self._held = [bytearray() for _ in range(count)]
        self._held_bytes = 0
        self._places: list[list[tuple[int, int]]] = [[] for _ in range(count)]

    def add(self, pieces: Iterable[tuple[int, bytes]]) -> None:
        for shard, piece in pieces:
            self._held[shard] += piece
            self._held_bytes += len(piece)
            if self._held_bytes > _MEMORY_BYTES:
                self._put_away()

    def _put_away(self) -> None:
        self._file.seek(0, os.SEEK_END)
        for held, places in zip(self._held, self._places, strict=True):
            if held:
                places.append((self._file.tell(), len(held)))
                self._file.write(held)
                held.clear()
        self._held_bytes = 0

    def __iter__(self) -> Iterator[bytes]:
        for held, places in zip(self._held, self._places, strict=True):
            pieces: list[bytes] = []
            for at, length in places:
                self._file.seek(at)
                pieces.append(self._file.read(length))
            yield b"".join([*pieces, held])


def _make_range(span: Range, read_bundle: ReadBundle, give: Callable[[int, bytes], None] | None = None) -> Listed:
    """Work out a range from its leaves, and give each shard away with its number."""
    sealed = signed = 0
    with SpooledTemporaryFile(1) as for_postings, SpooledTemporaryFile(1) as for_rows:
        postings, rows = _Heaps(span.shards, for_postings), _Heaps(span.shards, for_rows)
        for bundle in span.bundles:
            leaves = read_bundle(bundle)
            postings.add(post_bundle(span, bundle, leaves))
            sealed += sum(leaf.startswith(SEALED_START) for leaf in leaves)
            signed += sum(leaf.startswith(SIGNED_START) for leaf in leaves)
        rows.add(enumerate(map(make_rows, postings)))
        root, paths = make_paths(merkle.hash_leaves(rows))
        if give is not None:
            for shard, (path, content) in enumerate(zip(paths, rows, strict=True)):
                give(shard, path + content)
    return Listed(root, sealed, signed)


def _cut_to(size: int, read_bundle: ReadBundle) -> ReadBundle:
    """Return a reader that gives exactly the leaves below ``size``: an index of fewer would be false for ever."""

    def read(bundle: int) -> Sequence[bytes]:
        leaves, width = read_bundle(bundle), tile_width(size, 0, bundle)
        if len(leaves) < width:
            raise ValueError(f"entry bundle {bundle} has {len(leaves)} leaves where {width} are needed")
        return leaves[:width]

    return read


def _advance(head: Head, size: int, read_bundle: ReadBundle) -> list[Stated]:
    """Bring a head up to ``size``, and return the validators' statements on the way."""
    found: list[Stated] = []
    while head.read < size:
        bundle, at = divmod(head.read, TILE_WIDTH)
        found += head.take(read_bundle(bundle)[at : at + size - head.read])
    return found


def _read_head(read: ReadFile) -> Head | None:
    with suppress(DecodeError):
        return Head.parse(read(HEAD_PATH, HEAD_BYTES_MAX) or b"")
    return None


def _list_sizes(head: Head) -> set[int]:
    """Return the sizes whose lists the readers of a head need (J10)."""
    return {head.size, *(one.size for one in head.stated)}


def _list_ranges(head: Head, make_list: Callable[[int], bytes]) -> set[Range]:
    """Return the ranges that they need: those of the newest list, and of the largest that is truly stated (J10)."""
    true = [one.size for one in head.stated if sha256(make_list(one.size)).digest() == one.digest]
    return {*cut_ranges(head.size), *cut_ranges(max(true, default=0))}


# --- writing --------------------------------------------------------------------------------------


def update_index(folder: Path, size: int, read_bundle: ReadBundle, progress: Progress | None = None) -> Indexed:
    """Bring ``folder / "index"`` up to a log of ``size`` leaves (J10). The caller keeps other writers away.

    Call it whenever the log has grown, also by less than a range: the head says where the newest statements stand.
    A run that is ended at any moment leaves the index as it was, and the next goes on with the ranges that are whole.

    Raises:
        StoreError: MIRROR-06.
    """
    try:
        return _Writer(LogFolder(folder), size, _cut_to(size, read_bundle)).update(progress)
    except OSError as error:
        raise StoreError("MIRROR-06", f"{error.filename or folder}: {give_reason(error)}") from error


class _Writer:
    def __init__(self, folder: LogFolder, size: int, read_bundle: ReadBundle) -> None:
        self._folder = folder
        self._size = size
        self._read_bundle = read_bundle
        self._before = self._find_head()
        self._vouched_for = {span for one in _list_sizes(self._before) for span in cut_ranges(one)}
        self._listed: dict[Range, Listed] = {}
        self._lists: dict[int, bytes] = {}

    def update(self, progress: Progress | None) -> Indexed:
        head = Head.parse(self._before.encode())
        _advance(head, self._size, self._read_bundle)
        for span in cut_ranges(head.size):
            self._keep_range(span)
            if progress is not None:
                progress(span.end, head.size)
        self._lists[head.size] = self._make_list(head.size)
        ranges = _list_ranges(head, self._find_list)
        for span in sorted(ranges):
            self._keep_range(span)
        sizes = _list_sizes(head)
        for size in sizes:
            self._put(list_path(size), self._find_list(size))
        self._put(HEAD_PATH, head.encode())
        earlier = _list_sizes(self._before), _list_ranges(self._before, self._read_list)
        if earlier != (sizes, ranges):
            self._sweep(sizes | earlier[0], ranges | earlier[1])
        return Indexed(head.size, sha256(self._lists[head.size]).digest(), tuple(head.stated))

    def _find_head(self) -> Head:
        """Return the folder's head if it is of this log, else that of no leaves."""
        head = _read_head(self._folder.read)
        if head is None or not 0 < head.read <= self._size:
            return Head()
        bundle, at = divmod(head.read - 1, TILE_WIDTH)
        return head if merkle.hash_leaf(self._read_bundle(bundle)[at]) == head.last_hash else Head()

    def _put(self, name: str, data: bytes) -> None:
        if self._folder.read(name, len(data)) != data:
            self._folder.put(name, data)

    def _read_list(self, size: int) -> bytes:
        return self._folder.read(list_path(size), _LIST_BYTES_MAX) or b""

    def _find_list(self, size: int) -> bytes:
        """Return a list. One that an earlier run made is taken as it is, if a validator stated just that."""
        if size not in self._lists:
            kept = self._read_list(size)
            is_known = any((one.size, one.digest) == (size, sha256(kept).digest()) for one in self._before.stated)
            self._lists[size] = kept if is_known else self._make_list(size)
        return self._lists[size]

    def _make_list(self, size: int) -> bytes:
        return encode_list(size, map(self._keep_range, cut_ranges(size)))

    def _keep_range(self, span: Range) -> Listed:
        if span not in self._listed:
            self._listed[span] = self._read_summary(span) or self._write_range(span)
        return self._listed[span]

    def _hash_range(self, span: Range) -> bytes:
        state = sha256()
        for bundle in span.bundles:
            state.update(merkle.hash_leaves(self._read_bundle(bundle)))
        return state.digest()

    def _read_summary(self, span: Range) -> Listed | None:
        """Return what an earlier run made of a range. What no head vouches for may be of another log's leaves."""
        data = self._folder.read(f"{span.folder}/{_SUMMARY}", _SUMMARY_BYTES_MAX) or b""
        check, summary = data[: merkle.HASH_BYTES], data[merkle.HASH_BYTES :]
        if check != sha256(span.folder.encode() + summary).digest():
            return None
        r = ArrayReader.parse(summary, "summary of a range", size_max=_SUMMARY_BYTES_MAX)
        listed, leaves = Listed(r.bytes("root"), r.uint("sealed"), r.uint("signed")), r.bytes("leaves")
        return listed if span in self._vouched_for or leaves == self._hash_range(span) else None

    def _write_range(self, span: Range) -> Listed:
        """Write a range's folder under another name, so that it is whole and durable when it gets its own."""
        target = self._folder.path / span.folder
        self._remove(target)
        with self._unfinished() as making:

            def write(name: int | str, data: bytes) -> None:
                (making / str(name)).write_bytes(data)

            listed = _make_range(span, self._read_bundle, write)
            summary = codec.encode([listed.root, listed.sealed, listed.signed, self._hash_range(span)])
            write(_SUMMARY, sha256(span.folder.encode() + summary).digest() + summary)
            with ThreadPoolExecutor(_SYNCING_THREADS) as threads:
                list(threads.map(_sync_file, making.iterdir()))
            sync_folder(making)
            target.parent.mkdir(exist_ok=True)
            making.replace(target)
        self._folder.settle(span.folder)
        return listed

    @contextmanager
    def _unfinished(self) -> Generator[Path]:
        """Give an empty folder that no reader knows, and remove what is left of it."""
        path = self._folder.path / _UNFINISHED
        shutil.rmtree(path, ignore_errors=True)
        path.mkdir(parents=True)
        try:
            yield path
        finally:
            shutil.rmtree(path, ignore_errors=True)

    def _remove(self, range_folder: Path) -> None:
        """Remove a range at once: half of one must never pass for all of it."""
        if range_folder.exists():
            with self._unfinished() as bin_folder:
                range_folder.replace(bin_folder / "removed")
                sync_folder(range_folder.parent)

    def _sweep(self, sizes: set[int], ranges: set[Range]) -> None:
        root = self._folder.path
        kept = {root / name for name in (*map(list_path, sizes), *(span.folder for span in ranges))}
        for path in set(root.glob("index/list/*")) - kept:
            path.unlink()
        for path in set(root.glob(f"index/{SMALL}/*")) - kept:
            self._remove(path)


def _sync_file(path: Path) -> None:
    with path.open("r+b") as file:
        os.fsync(file.fileno())


# --- checking -------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Checked:
    """What ``check_index`` found. ``size`` leaves have a served index that was compared, in so many ``files``."""

    size: int
    files: int
    missing: tuple[str, ...]
    differing: tuple[str, ...]
    true_statements: tuple[Stated, ...]
    false_statements: tuple[Stated, ...]

    @property
    def is_sound(self) -> bool:
        """Whether every file is there and right, and no validator stated anything false."""
        return not (self.missing or self.differing or self.false_statements)


def check_index(
    served: Path | ReadFile, size: int, read_bundle: ReadBundle, progress: Progress | None = None
) -> Checked:
    """Make the index again from the leaves, and compare the served files and every validator's statement (J11).

    A head that is ahead of ``size`` is not judged, and neither is anything else above ``size``.

    Raises:
        StoreError: MIRROR-06, a folder cannot be read.
    """
    comparer = _Comparer(LogFolder(served).read if isinstance(served, Path) else served, _cut_to(size, read_bundle))
    return comparer.check(size, progress)


class _Comparer:
    def __init__(self, read: ReadFile, read_bundle: ReadBundle) -> None:
        self._read = read
        self._read_bundle = read_bundle
        self._listed: dict[Range, Listed] = {}
        self._files = 0
        self._missing: list[str] = []
        self._differing: list[str] = []

    def check(self, size: int, progress: Progress | None) -> Checked:
        served = self._read(HEAD_PATH, HEAD_BYTES_MAX)
        told = _read_head(lambda _path, _most: served)
        head = Head()
        statements = _advance(head, min(size, told.read) if told else size, self._read_bundle)
        is_ahead = told is not None and told.read > size
        if not is_ahead:
            self._judge(HEAD_PATH, served, head.encode())
        ranges = [] if served is None else cut_ranges(head.size)
        ranges = [span for span in ranges if not is_ahead or span.leaves == LARGE]
        for span in ranges:
            self._compare_range(span)
            if progress is not None:
                progress(span.end, ranges[-1].end)
        if served is not None and not is_ahead:
            for span in sorted(_list_ranges(head, self._make_list).difference(ranges)):
                self._compare_range(span)
            for one in sorted(_list_sizes(head)):
                self._compare(list_path(one), self._make_list(one))
        statements += _advance(head, size, self._read_bundle)
        sizes = {one.size for one in statements if one.is_possible}
        digests = {one: sha256(self._make_list(one)).digest() for one in sizes}
        true = {one for one in statements if one.is_possible and digests[one.size] == one.digest}
        return Checked(
            ranges[-1].end if ranges else 0, self._files, tuple(self._missing), tuple(self._differing),
            tuple(one for one in statements if one in true), tuple(one for one in statements if one not in true),
        )  # fmt: skip

    def _make_list(self, size: int) -> bytes:
        for span in set(cut_ranges(size)).difference(self._listed):
            self._listed[span] = _make_range(span, self._read_bundle)
        return encode_list(size, (self._listed[span] for span in cut_ranges(size)))

    def _compare_range(self, span: Range) -> None:
        self._listed[span] = _make_range(
            span, self._read_bundle, lambda shard, data: self._compare(f"{span.folder}/{shard}", data)
        )

    def _compare(self, path: str, made: bytes) -> None:
        self._judge(path, self._read(path, len(made)), made)

    def _judge(self, path: str, served: bytes | None, made: bytes) -> None:
        self._files += 1
        if served != made:
            (self._missing if served is None else self._differing).append(path)
