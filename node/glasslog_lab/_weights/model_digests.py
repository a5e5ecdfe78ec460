"""Measure a model: digest each file and tensor once, and decide which tensors are the model's weights.

Several files are read at once, and a file that changes meanwhile is refused. Cached digests of unchanged files are
reused, and reported as reused (K9).
"""

from __future__ import annotations

import os
from collections.abc import Callable, Collection, Generator, Iterable, Mapping, Sequence
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from threading import Event
from typing import TYPE_CHECKING

from blake3 import blake3

from glasslog.tensors import Tensor, content_root, sort_tensors
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote
from glasslog_lab._file_listing import SMALL_BYTES, FileKey, Place, find_size
from glasslog_lab._file_names import UnicodeNames
from glasslog_lab._locations import Location, Skip, Where, as_location
from glasslog_lab._weights.hashing.file_digests import BATCH_FILES, DIGESTS, Digest, Sink, hash_file, hash_small_files
from glasslog_lab._weights.model_file_grouping import (
    READING,
    FoundModel,
    choose_model,
    describe_weights,
    is_index,
    list_model,
    name_optimizer,
    read_index,
    set_aside,
    take_weights,
)
from glasslog_lab._weights.model_files import HashedFile, HashedTensor, OpenFile, Progress, check_members, open_file
from glasslog_lab._weights.model_selection import ONLY_STATE, Selection, drop_bookkeeping
from glasslog_lab._weights.readers.dispatch import as_unread, describe_unread, read_container, read_tensor_bytes
from glasslog_lab._weights.readers.tensor_layout import DISTRIBUTED, ByteRun, ChunkedBytes, Container, Span, TensorBytes
from glasslog_lab._weights.unread_weights import describe_packing

if TYPE_CHECKING:
    from glasslog_lab._digest_cache import Cache
    from glasslog_lab._weights.hashing.digest_cache import DigestCache
    from glasslog_lab._weights.readers.random_access import Opener

CONTENT_FREE_BYTES = 1 << 30  # tensors may add up to this many bytes, whatever their file's size
CONTENT_RATIO_MAX = 8  # plus this multiple of the file's size
_WORKERS_MAX = 8
_SMALL_OBJECT_BYTES = 4 << 20


@dataclass(frozen=True)
class ModelMeasurement:
    """The result of measuring a model. ``tensors`` and ``optimizer`` are sorted bytewise by name, ``files`` by path.

    ``format`` is the tensors' file format, or ``files`` if none were read. ``metadata`` comes from that file and is in
    no root. ``reused`` counts the files whose digests came from the cache. ``main`` is the file that names the model,
    ``note`` says which files were chosen, and ``no_root`` why none were. ``earlier`` is the model under reading version
    1, if that differs. ``model_files`` hold the tensors of the content root, or an exact copy of them.
    ``as_hashed`` are the files with all their tensors, including those that the choice of the model sets aside.
    """

    name: str
    format: str
    tensors: tuple[Tensor, ...]
    optimizer: tuple[Tensor, ...]
    files: tuple[HashedFile, ...]
    metadata: Mapping[str, str] = field(default_factory=dict[str, str])
    reused: int = 0
    main: str | None = None
    note: str = ""
    no_root: str = ""
    earlier: FoundModel | None = None
    model_files: tuple[str, ...] = ()
    as_hashed: tuple[HashedFile, ...] = field(default=(), repr=False, compare=False)

    @cached_property
    def content_root(self) -> bytes | None:
        """The 32-byte root over the model's tensors (K3); None if there are none."""
        return content_root(self.tensors) if self.tensors else None

    @cached_property
    def optimizer_root(self) -> bytes | None:
        """The root over a checkpoint's training state; None if there is none."""
        return content_root(self.optimizer) if self.optimizer else None

    @cached_property
    def earlier_root(self) -> bytes | None:
        """The content root that releases 0.1.0 and 0.2.0 computed, if it differs.

        It may cover only an auxiliary file.
        """
        return None if self.earlier is None else content_root(sort_tensors(self.earlier.tensors))

    @property
    def earlier_covers_weights(self) -> bool:
        """Whether ``earlier_root`` covers the same weights plus losses and counters, and so identifies the model."""
        if self.earlier is None or self.earlier.files[0] != self.main:
            return False
        return {tensor.content for tensor in self.tensors} <= {tensor.content for tensor in self.earlier.tensors}

    @cached_property
    def packing(self) -> str | None:
        """A description of any packed quantized tensors, which make ``parameters`` an undercount."""
        return describe_packing(self.tensors)

    @property
    def read(self) -> bool:
        """Whether the model's tensors were read, so that their number is known."""
        return bool(self.tensors)

    def list_notes(self, *, is_chosen: bool = False) -> list[str]:
        """Return notes on what was chosen, omitted or cached. ``is_chosen`` means that the user named the weights."""
        notes = [self.note, None if is_chosen else describe_weights(self.metadata)]
        if self.no_root:
            notes.append(f"{self.no_root}. The attestation has the files' digests, and no content root")
        if self.packing is not None:
            notes.append(f"the parameter count is left out: {self.packing}")
        if self.reused:
            notes.append(f"digests of {self.reused:,} of {len(self.files):,} files came from the cache")
        return [note for note in notes if note]

    @property
    def parameters(self) -> int:
        """The total number of elements in the model's tensors."""
        return sum(tensor.parameters for tensor in self.tensors)


def measure(  # noqa: PLR0913  independent keyword options
    path: Where,
    *,
    digests: Iterable[Digest] = DIGESTS,
    cache: Cache | None = None,
    on_read: Progress = lambda _count: None,
    on_listed: Callable[[Collection[str], frozenset[Digest]], None] = lambda _names, _digests: None,
    main: str | None = None,
    weights: str | None = None,
    follow: bool = False,
    as_files: bool = False,
    skip: Skip | None = None,
    threads: int | None = None,
    watchers: Mapping[TensorBytes, Sink] | None = None,
    reading: int = READING,
    hashed: dict[str, HashedFile] | None = None,
) -> ModelMeasurement:
    """Digest the model in the file, folder or shard index at ``path``, without running any of its code.

    Args:
        path: A path, or a location in an object store or on the Hub.
        digests: The digests to compute: ``sha256`` and ``blake3`` of files, and ``tensors``.
        cache: The digest cache. It is not used for object stores.
        on_read: Called with each count of bytes read, from several threads.
        on_listed: Called with the file names and the digests to compute, before any file is digested.
        main: The file that holds the model, if several do.
        weights: The key under which a checkpoint keeps the model.
        follow: Whether to follow links out of the folder.
        as_files: Whether to digest only files, and read no tensors.
        skip: A test for file names to leave out.
        threads: The number of files read at once, by default one per core; 1 uses only the calling thread.
        watchers: Receivers of some tensors' canonical bytes while these are hashed; not called on a cache hit.
        reading: The reading version (K23).
        hashed: The files that earlier calls with the same digests have read. This call adds to it, even if it fails.

    Raises:
        OperatingError: FILE-nn, INDEX-nn, MODEL-01, MODEL-10, TENSOR-nn, WEIGHTS-nn, LOCATION-nn.
    """
    location = as_location(path)
    requested = frozenset(digests) - ({"tensors"} if as_files else set())
    listed = list_model(location, follow=follow, as_files=as_files, skip=skip, reading=reading)
    on_listed(listed.keys(), requested)
    cores = 1 if threads == 1 else os.cpu_count() or 1
    known = None if cache is None or location.objects is not None else _open_cache(cache)
    job = _Job(listed, requested, known, on_read, as_files, cores, watchers or {}, {} if hashed is None else hashed)
    files, model, earlier, selection = job.run(location, threads), FoundModel(), FoundModel(), None
    as_hashed = tuple(files)
    if "tensors" in requested and reading == 1:
        files, model = _choose_by_name(location, files, main, weights)
    elif "tensors" in requested:
        with suppress(OperatingError):
            earlier = _choose_by_name(location, files, main, weights)[1]
        files = set_aside([*map(drop_bookkeeping, files)], main)
        files = files if weights is None else take_weights(files, weights)
        selection = Selection(location, listed, files)
        model = selection.choose(main)
    return ModelMeasurement(
        name=location.name,
        format=model.format,
        tensors=tuple(sort_tensors(model.tensors)),
        optimizer=tuple(sort_tensors(name_optimizer(files))) if model.reason in ("", ONLY_STATE) else (),
        files=files,
        metadata=model.metadata,
        reused=sum(file.reused for file in files),
        main=model.files[0] if model.files else None,
        note=model.note,
        no_root="" if model.tensors or "tensors" not in requested else model.reason or describe_unread(listed),
        earlier=earlier if earlier.tensors and earlier.tensors != model.tensors else None,
        model_files=model.files if selection is None else selection.list_holding(model),
        as_hashed=as_hashed,
    )


def _open_cache(cache: Cache) -> DigestCache:
    from glasslog_lab._weights.hashing import digest_cache  # no verdict rests on the cache, so `verify` never loads it

    return digest_cache.DigestCache(cache)


def _choose_by_name(
    location: Location, files: Sequence[HashedFile], main: str | None, weights: str | None
) -> tuple[tuple[HashedFile, ...], FoundModel]:
    """Return the files and the model as version 1 of the tensor selection rules sees them, without reader hints."""
    named = set_aside(
        [replace(file, format=None, tensors=()) if file.hints.by_content else file for file in files], main
    )
    named = named if weights is None else take_weights(named, weights)
    return named, choose_model(location, named, main, reading=1)


class _StoppedError(Exception):
    """Hashing was cancelled because another file failed or the user interrupted."""


@dataclass(frozen=True)
class _Job:
    """A job that hashes all files of one model; ``stop`` cancels it when one file fails."""

    places: Mapping[str, Place]
    digests: frozenset[Digest]
    cache: DigestCache | None
    on_progress: Progress
    as_files: bool
    cores: int
    watchers: Mapping[TensorBytes, Sink]
    hashed: dict[str, HashedFile]
    stop: Event = field(default_factory=Event)
    unfinished: set[str] = field(default_factory=set[str])  # files that threads have yet to finish

    @cached_property
    def spellings(self) -> UnicodeNames:
        """The file names, matched regardless of their spelling."""
        return UnicodeNames(self.places)

    def run(self, location: Location, threads: int | None) -> tuple[HashedFile, ...]:
        """Digest all files of the model at ``location``; return them in the order of their names."""
        found = dict[str, HashedFile]()
        workers = min(threads or self.cores, _WORKERS_MAX)
        if not isinstance(path := location.storage, Path):
            workers = min(workers, path.store.connections)
            small = [name for name, place in self.places.items() if find_size(place) < _SMALL_OBJECT_BYTES]
            found = self._hash_small_objects(small, min(threads or path.store.connections, path.store.connections))
        elif len(self.places) >= BATCH_FILES:
            found = hash_small_files(
                self.places, self.digests, self.on_progress, as_files=self.as_files, workers=workers
            )
        rest = [name for name in self.places if name not in found]
        if workers > 1 and len(rest) > 1:
            sizes = {name: self._find_size(name) for name in rest}
            rest.sort(key=lambda name: -sizes[name])
            found |= self._hash_at_once({name: sizes[name] for name in rest if sizes[name] >= SMALL_BYTES}, workers)
        found |= {name: self._hash(name) for name in rest if name not in found}
        return self._check([found[name] for name in self.places])

    def _hash_small_objects(self, names: Sequence[str], connections: int) -> dict[str, HashedFile]:
        """Digest small objects with many more threads than cores, because their cost is request latency."""
        from concurrent.futures import ThreadPoolExecutor

        with ThreadPoolExecutor(connections) as pool:
            return dict(zip(names, pool.map(self._hash, names), strict=True))

    def _hash_at_once(self, sizes: Mapping[str, int], workers: int) -> dict[str, HashedFile]:
        if len(sizes) < 2:
            return {}
        from concurrent.futures import FIRST_EXCEPTION, ThreadPoolExecutor, wait

        def hash_one(name: str) -> HashedFile:
            hashed = self._hash(name)
            self.unfinished.remove(name)
            return hashed

        self.unfinished.update(sizes)
        with ThreadPoolExecutor(workers) as pool:
            try:
                futures = {name: pool.submit(hash_one, name) for name in sizes}
                done, _ = wait(futures.values(), return_when=FIRST_EXCEPTION)
                for future in done:
                    future.result()
                return {name: future.result() for name, future in futures.items()}
            except BaseException:
                self.stop.set()
                pool.shutdown(cancel_futures=True)
                raise

    def _has_spare_core(self) -> bool:
        return max(1, min(len(self.unfinished), _WORKERS_MAX)) < self.cores

    def _on_read(self, count: int) -> None:
        if self.stop.is_set():
            raise _StoppedError
        self.on_progress(count)

    def _find_size(self, name: str) -> int:
        place = self.places.get(self.spellings.find(name))
        if place is None:
            refuse("WEIGHTS-52", f"names {quote(name)}, which is not there")
        return find_size(place)

    def _hash(self, name: str) -> HashedFile:
        earlier = self.hashed.get(name)
        if earlier is None or any(self.spellings.find(other) not in self.places for other, _ in earlier.beside):
            self.hashed[name] = self._open_and_hash(name)
        return self.hashed[name]

    def _open_and_hash(self, name: str) -> HashedFile:
        with open_file(name, self.places[name], as_file=self.as_files) as file:
            known = self._recall(file)
            if known is not None:
                self._on_read(file.size)
                return known
            if self.cache is not None:
                self.cache.prepare(self.places[name])
            wants_tensors = "tensors" in self.digests
            hashed = self._read(file, self._look_into(name, file) if wants_tensors else None)
            if wants_tensors and is_index(name):
                return replace(hashed, index=read_index(name, file))
        if self.cache is not None:
            self.cache.keep(hashed, self.digests)
        return hashed

    def _look_into(self, name: str, file: OpenFile) -> Container | None:
        """Locate a file's tensors; if it has none, check whether it is an archive of placeholders (LFS pointers)."""
        try:
            container = read_container(name, file, self._find_size)
        except OperatingError:
            check_members(name, file)
            raise
        if container is None:
            if not file.size and len(self.places) == 1:
                refuse("FILE-07", f"{quote(name)} is empty")
            check_members(name, file)
        return container

    def _recall(self, file: OpenFile) -> HashedFile | None:
        known = None if self.cache is None else self.cache.find(file.name, file.key, self.digests)
        if known is None:
            return None
        for name, key in known.beside:
            place = self.places.get(self.spellings.find(name))
            if place is None:
                return None
            with open_file(name, place) as other:
                if other.key != key:
                    return None
        return known

    def _read(self, file: OpenFile, container: Container | None) -> HashedFile:
        placed = () if container is None else container.tensors
        sources = {source.source for source in placed}
        self._check_length(file, sources)
        spans = [source for source in sources if isinstance(source, Span) and source.file == file.name]
        watchers = {(source.begin, source.end): self.watchers[source] for source in spans if source in self.watchers}
        runs = [(tensor.begin, tensor.end) for tensor in spans]
        found = hash_file(
            file, runs, self.digests, self._on_read, has_spare_core=self._has_spare_core, watchers=watchers
        )
        hashed = HashedFile(file.name, file.key, found.sha256, found.blake3)
        if container is None:
            return hashed
        beside = set[tuple[str, FileKey]]()
        try:
            contents = self._digest_all(sources, file, found.runs, beside)
        except OperatingError as error:
            if container.format != DISTRIBUTED:
                raise
            return replace(hashed, hints=as_unread(error, DISTRIBUTED).hints)
        tensors = list[HashedTensor]()
        for tensor in placed:
            content = contents[tensor.source]
            if content is None:
                refuse("FILE-05", f"{quote(file.name)} changed while it was read")
            tensors.append(HashedTensor(Tensor(tensor.name, tensor.dtype, tensor.shape, content), tensor.owner))
        return replace(
            hashed, format=container.format or None, tensors=tuple(tensors), metadata=container.metadata,
            beside=tuple(sorted(beside)), hints=container.hints,
        )  # fmt: skip

    def _digest_all(
        self,
        sources: Collection[TensorBytes],
        file: OpenFile,
        runs: Mapping[ByteRun, bytes],
        beside: set[tuple[str, FileKey]],
    ) -> dict[TensorBytes, bytes | None]:
        """Return the digest of each tensor's bytes, and add the sibling files that were read to ``beside``."""

        @contextmanager
        def open_other(name: str) -> Generator[OpenFile]:
            place = self.places[self.spellings.find(name)]
            if self.cache is not None:
                self.cache.prepare(place)
            with open_file(name, place) as other:
                beside.add((name, other.key))
                yield other

        contents: dict[TensorBytes, bytes | None] = {}
        for name in sorted({source.file for source in sources}):
            with nullcontext(file) if name == file.name else open_other(name) as opened:
                for source in (source for source in sources if source.file == name):
                    if isinstance(source, Span) and runs and opened is file:
                        contents[source] = runs.get((source.begin, source.end))
                    else:
                        contents[source] = self._digest(source, opened, open_other)
        return contents

    def _digest(self, source: TensorBytes, file: OpenFile, open_other: Opener) -> bytes:
        state, watcher = blake3(), self.watchers.get(source)
        for piece in read_tensor_bytes(source, file, open_other):
            if self.stop.is_set():
                raise _StoppedError
            state.update(piece)
            if watcher is not None:
                watcher(memoryview(piece))
        return state.digest()

    def _check_length(self, file: OpenFile, sources: Collection[TensorBytes]) -> None:
        """Refuse tensors that add up to far more bytes than their files, as many views of one storage can."""
        shards = {chunk.file for source in sources if isinstance(source, ChunkedBytes) for chunk in source.chunks}
        room = {name: self._find_size(name) for name in {source.file for source in sources} | shards}
        most = CONTENT_FREE_BYTES + CONTENT_RATIO_MAX * sum(room.values())
        total = sum(source.length for source in sources)
        if total > most:
            refuse(
                "WEIGHTS-17",
                f"{file.name}: tensors total {total} bytes, too many for {sum(room.values())} file bytes",
            )

    def _check(self, files: Sequence[HashedFile]) -> tuple[HashedFile, ...]:
        """Raise FILE-05 if a sibling file changed between its own digest and the reading of its tensors."""
        keys = {file.name: file.key for file in files}
        for file in files:
            for name, key in file.beside:
                if keys.get(self.spellings.find(name)) != key:
                    refuse("FILE-05", f"{quote(name)} changed while {quote(file.name)} was read")
        return tuple(files)
