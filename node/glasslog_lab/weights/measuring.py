"""From a path to what a model consists of: every file digested once, every tensor, and which of them are the model's.

``measure`` is the way in. Several files are read at once; each is refused where it changes meanwhile, and what a cache
knows of an unchanged one is used again and said to be (K9).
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
from glasslog_lab.cache import Cache
from glasslog_lab.locations import Location, Skip, Where, as_location
from glasslog_lab.names import Spellings
from glasslog_lab.walking import SMALL_BYTES, FileKey, Place, find_size
from glasslog_lab.weights.archives import check_members
from glasslog_lab.weights.completeness import describe_packing
from glasslog_lab.weights.containers import as_unread, describe_unread, read_container, read_tensor_bytes
from glasslog_lab.weights.files import HashedFile, HashedTensor, OpenFile, Progress, open_file
from glasslog_lab.weights.hashing import DIGESTS, Digest, Sink, hash_file
from glasslog_lab.weights.joining import (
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
from glasslog_lab.weights.known import FileCache
from glasslog_lab.weights.layout import DISTRIBUTED, ByteRun, Chunked, Container, Span, TensorBytes
from glasslog_lab.weights.selecting import ONLY_STATE, Selection, narrow
from glasslog_lab.weights.small_files import BATCH_FILES, hash_small_files

if TYPE_CHECKING:
    from glasslog_lab.weights.windows import Opener

CONTENT_FREE_BYTES = 1 << 30  # so much may tensors come to, whatever the size of their file
CONTENT_RATIO_MAX = 8  # and so many times the file
_WORKERS_MAX = 8
_SMALL_OBJECT_BYTES = 4 << 20


@dataclass(frozen=True)
class ModelMeasured:
    """What a model consists of. ``tensors`` and ``optimizer`` are sorted bytewise by name, ``files`` by path.

    ``format`` is the container of the tensors, ``files`` where none were read; ``metadata`` what that container says
    of itself, which is no part of any root. ``reused`` counts the files whose digests a cache knew.
    ``main`` is the file that names the model, ``note`` says which files were chosen, ``no_root`` why none were.
    ``earlier`` is the model under reading version 1, if that is a different one.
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

    @cached_property
    def content_root(self) -> bytes | None:
        """The root over the model's tensors (K3), 32 bytes; None where there are none."""
        return content_root(self.tensors) if self.tensors else None

    @cached_property
    def optimizer_root(self) -> bytes | None:
        """The root over a checkpoint's other tensors; None where there are none."""
        return content_root(self.optimizer) if self.optimizer else None

    @cached_property
    def earlier_root(self) -> bytes | None:
        """The root that releases 0.1.0 and 0.2.0 gave, if it is a different one. It may be of a mere side file."""
        return None if self.earlier is None else content_root(sort_tensors(self.earlier.tensors))

    @property
    def earlier_covers_weights(self) -> bool:
        """Whether ``earlier_root`` is of the same checkpoint with its bookkeeping, and so identifies the model too."""
        if self.earlier is None or self.earlier.files[0] != self.main:
            return False
        return {tensor.content for tensor in self.tensors} <= {tensor.content for tensor in self.earlier.tensors}

    @cached_property
    def packing(self) -> str | None:
        """Which tensors pack several weights into an element, so that ``parameters`` is not the model's count."""
        return describe_packing(self.tensors)

    @property
    def read(self) -> bool:
        """Whether the model's tensors were read: only then is their number known."""
        return bool(self.tensors)

    def list_notes(self, *, is_chosen: bool = False) -> list[str]:
        """Return what a user should know about this reading: what was left out or reused, and what was chosen.

        ``is_chosen``: the user named the checkpoint's key.
        """
        notes = [self.note, None if is_chosen else describe_weights(self.metadata)]
        if self.no_root:
            notes.append(f"{self.no_root}. The statement has the files' digests, and no content root")
        if self.packing is not None:
            notes.append(f"the parameter count is left out: {self.packing}")
        if self.reused:
            notes.append(f"digests of {self.reused:,} of {len(self.files):,} files came from the cache")
        return [note for note in notes if note]

    @property
    def parameters(self) -> int:
        """How many elements the model's tensors have together."""
        return sum(tensor.parameters for tensor in self.tensors)


def measure(  # noqa: PLR0913  each says another thing about one reading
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
) -> ModelMeasured:
    """Return what the file, folder or index at ``path`` consists of. Nothing in it is run.

    ``digests`` says what is computed: ``sha256`` and ``blake3`` of files, ``tensors``. ``main`` names the file that
    holds the model where several do, ``weights`` the key under which a checkpoint keeps it. ``follow`` reads links
    that lead out of the folder. ``as_files`` looks into no file. ``on_read`` is told of the bytes read, from several
    threads. ``threads`` is the number of files read at once, by default one for each core; 1 computes everything in
    the calling thread. ``watchers`` are fed the canonical bytes of some tensors while these are hashed, where no cache
    knows them. ``on_listed`` is told the names of the files and what will be computed, before they are digested.
    ``skip`` leaves out files of a folder by name. ``cache`` is not used for objects in a store. ``reading`` is the
    reading version.

    Raises:
        OperatingError: FILE-nn, INDEX-nn, MODEL-01, MODEL-10, TENSOR-nn, WEIGHTS-nn, LOCATION-nn.
    """
    location = as_location(path)
    wanted = frozenset(digests) - ({"tensors"} if as_files else set())
    listed = list_model(location, follow=follow, as_files=as_files, skip=skip, reading=reading)
    on_listed(listed.keys(), wanted)
    cores = 1 if threads == 1 else os.cpu_count() or 1
    known = None if cache is None or location.objects is not None else FileCache(cache)
    files = _Job(listed, wanted, known, on_read, as_files, cores, watchers or {}).run(location, threads)
    model, earlier = FoundModel(), FoundModel()
    if "tensors" in wanted and reading == 1:
        files, model = _choose_by_name(location, files, main, weights)
    elif "tensors" in wanted:
        with suppress(OperatingError):
            earlier = _choose_by_name(location, files, main, weights)[1]
        files = set_aside([*map(narrow, files)], main)
        files = files if weights is None else take_weights(files, weights)
        model = Selection(location, listed, files).choose(main)
    return ModelMeasured(
        name=location.name,
        format=model.format,
        tensors=tuple(sort_tensors(model.tensors)),
        optimizer=tuple(sort_tensors(name_optimizer(files))) if model.reason in ("", ONLY_STATE) else (),
        files=files,
        metadata=model.metadata,
        reused=sum(file.reused for file in files),
        main=model.files[0] if model.files else None,
        note=model.note,
        no_root="" if model.tensors or "tensors" not in wanted else model.reason or describe_unread(listed),
        earlier=earlier if earlier.tensors and earlier.tensors != model.tensors else None,
    )


def _choose_by_name(
    location: Location, files: Sequence[HashedFile], main: str | None, weights: str | None
) -> tuple[tuple[HashedFile, ...], FoundModel]:
    """Return the files and their model under reading version 1, which ignores all hints."""
    named = set_aside(
        [replace(file, format=None, tensors=()) if file.hints.by_content else file for file in files], main
    )
    named = named if weights is None else take_weights(named, weights)
    return named, choose_model(location, named, main, reading=1)


class _StoppedError(Exception):
    """Another file failed, or the user had enough."""


@dataclass(frozen=True)
class _Job:
    """One reading of all files of an artifact; ``stop`` ends it where one of them fails."""

    places: Mapping[str, Place]
    digests: frozenset[Digest]
    cache: FileCache | None
    tell: Progress
    as_files: bool
    cores: int
    watchers: Mapping[TensorBytes, Sink]
    stop: Event = field(default_factory=Event)
    unfinished: set[str] = field(default_factory=set[str])  # of the files that threads read

    @cached_property
    def spellings(self) -> Spellings:
        """The names of the files, as others may spell them."""
        return Spellings(self.places)

    def run(self, location: Location, threads: int | None) -> tuple[HashedFile, ...]:
        """Digest all files of the model at ``location``; return them in the order of their names."""
        found = dict[str, HashedFile]()
        workers = min(threads or self.cores, _WORKERS_MAX)
        if not isinstance(path := location.storage, Path):
            workers = min(workers, path.store.connections)
            small = [name for name, place in self.places.items() if find_size(place) < _SMALL_OBJECT_BYTES]
            found = self._hash_small_objects(small, min(threads or path.store.connections, path.store.connections))
        elif len(self.places) >= BATCH_FILES:
            found = hash_small_files(self.places, self.digests, self.tell, as_files=self.as_files, workers=workers)
        rest = [name for name in self.places if name not in found]
        if workers > 1 and len(rest) > 1:
            sizes = {name: self._find_size(name) for name in rest}
            rest.sort(key=lambda name: -sizes[name])
            found |= self._hash_at_once({name: sizes[name] for name in rest if sizes[name] >= SMALL_BYTES}, workers)
        found |= {name: self._hash(name) for name in rest if name not in found}
        return self._check([found[name] for name in self.places])

    def _hash_small_objects(self, names: Sequence[str], connections: int) -> dict[str, HashedFile]:
        """Digest objects whose cost is a request's latency, so many more at once than there are cores."""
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
        self.tell(count)

    def _find_size(self, name: str) -> int:
        place = self.places.get(self.spellings.find(name))
        if place is None:
            refuse("WEIGHTS-52", f"names {quote(name)}, which is not there")
        return find_size(place)

    def _hash(self, name: str) -> HashedFile:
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
        """Return what tensors a file holds; where none are read, an archive's members may not have been fetched."""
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
        sources = {one.source for one in placed}
        self._check_length(file, sources)
        spans = [one for one in sources if isinstance(one, Span) and one.file == file.name]
        watchers = {(one.begin, one.end): self.watchers[one] for one in spans if one in self.watchers}
        runs = [(one.begin, one.end) for one in spans]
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
        for one in placed:
            content = contents[one.source]
            if content is None:
                refuse("FILE-05", f"{quote(file.name)} changed while it was read")
            tensors.append(HashedTensor(Tensor(one.name, one.dtype, one.shape, content), one.owner))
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
        """Return the digest of each source; ``beside`` takes the other files that were read for them."""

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
        """Refuse tensors that say much more than there are bytes: views of views of one storage."""
        shards = {chunk.file for source in sources if isinstance(source, Chunked) for chunk in source.chunks}
        room = {name: self._find_size(name) for name in {one.file for one in sources} | shards}
        most = CONTENT_FREE_BYTES + CONTENT_RATIO_MAX * sum(room.values())
        total = sum(one.length for one in sources)
        if total > most:
            refuse("WEIGHTS-17", f"{file.name}: its tensors come to {total} bytes, of files of {sum(room.values())}")

    def _check(self, files: Sequence[HashedFile]) -> tuple[HashedFile, ...]:
        """Refuse data beside a file that was another when it was digested itself."""
        keys = {file.name: file.key for file in files}
        for file in files:
            for name, key in file.beside:
                if keys.get(self.spellings.find(name)) != key:
                    refuse("FILE-05", f"{quote(name)} changed while {quote(file.name)} was read")
        return tuple(files)
