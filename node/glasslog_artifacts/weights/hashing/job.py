"""Hash all files of a model and the tensors in them, several files at once, and each file in one pass (K7)."""

from __future__ import annotations

from collections.abc import Collection, Generator, Mapping, Sequence
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from pathlib import Path
from threading import Event
from typing import TYPE_CHECKING

from blake3 import blake3

from glasslog.weights.tensors import Tensor
from glasslog_artifacts.file_names import UnicodeNames
from glasslog_artifacts.files.file_listing import SMALL_BYTES, FileKey, Place, find_size
from glasslog_artifacts.files.locations import Location
from glasslog_artifacts.weights.hashing.file_digests import BATCH_FILES, Digest, Sink, hash_file, hash_small_files
from glasslog_artifacts.weights.model_file_grouping import (
    is_index,
    read_index,
)
from glasslog_artifacts.weights.model_files import (
    HashedFile,
    HashedTensor,
    OpenFile,
    Progress,
    check_members,
    open_file,
)
from glasslog_artifacts.weights.readers.dispatch import as_unread, read_tensor_bytes
from glasslog_artifacts.weights.readers.tensor_layout import (
    DISTRIBUTED,
    ByteRun,
    ChunkedBytes,
    Container,
    Span,
    TensorBytes,
)
from glasslog_artifacts.weights.reading_versions import (
    ReadingVersion,
)
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote

if TYPE_CHECKING:
    from glasslog_artifacts.weights.hashing.digest_cache import DigestCache
    from glasslog_artifacts.weights.readers.random_access import Opener

CONTENT_FREE_BYTES = 1 << 30  # tensors may add up to this many bytes, whatever their file's size
CONTENT_RATIO_MAX = 8  # plus this multiple of the file's size
_WORKERS_MAX = 8
_SMALL_OBJECT_BYTES = 4 << 20

type HashedFiles = dict[str, dict[int, HashedFile]]
"""The files that have been read so far, by name and then by reading version."""
type _Beside = set[tuple[str, FileKey]]  # the sibling files that were read, with their state at that time


class _StoppedError(Exception):
    """Hashing was cancelled because another file failed or the user interrupted."""


@dataclass(frozen=True)
class HashingJob:
    """A job that hashes all files of one model; ``stop`` cancels it when one file fails.

    It returns the files as ``version`` reads them, and leaves the results for the ``others`` in ``hashed``.
    """

    places: Mapping[str, Place]
    digests: frozenset[Digest]
    version: ReadingVersion
    others: Sequence[ReadingVersion]
    cache: DigestCache | None
    on_progress: Progress
    as_files: bool
    cores: int
    watchers: Mapping[TensorBytes, Sink]
    hashed: HashedFiles
    stop: Event = field(default_factory=Event)
    unfinished: set[str] = field(default_factory=set[str])  # files that threads have yet to finish
    watched: set[TensorBytes] = field(default_factory=set[TensorBytes])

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
            found = self._hash_small_files(workers)
        rest = [name for name in self.places if name not in found]
        if workers > 1 and len(rest) > 1:
            sizes = {name: self._find_size(name) for name in rest}
            rest.sort(key=lambda name: -sizes[name])
            found |= self._hash_at_once({name: sizes[name] for name in rest if sizes[name] >= SMALL_BYTES}, workers)
        found |= {name: self._hash(name) for name in rest if name not in found}
        return self._check([found[name] for name in self.places])

    def _hash_small_files(self, workers: int) -> dict[str, HashedFile]:
        versions = (self.version, *self.others)
        unread = {name: place for name, place in self.places.items() if name not in self.hashed}
        known = [version.formats for version in versions]
        found = hash_small_files(unread, self.digests, known, self.on_progress, as_files=self.as_files, workers=workers)
        numbers = [version.number for version in versions]
        self.hashed.update({name: dict.fromkeys(numbers, file) for name, file in found.items()})
        return found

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

    def _count_cores_per_file(self) -> int:
        files = max(1, min(len(self.unfinished), _WORKERS_MAX))
        return -(-self.cores // files)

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
        by_version = self.hashed.get(name, {})
        earlier = by_version.get(self.version.number)
        if "tensors" not in self.digests:  # a file's own digests are the same under every version
            earlier = earlier or next(iter(by_version.values()), None)
        if earlier is not None and all(self.spellings.find(other) in self.places for other, _ in earlier.beside):
            return earlier
        self.hashed[name] = by_version | self._open_and_hash(name)
        return self.hashed[name][self.version.number]

    def _open_and_hash(self, name: str) -> dict[int, HashedFile]:
        with open_file(name, self.places[name], as_file=self.as_files) as file:
            known = self._recall(file)
            if known is not None:
                self._on_read(0 if name in self.hashed else file.size)  # another reading version has counted it
                return {self.version.number: known}
            if self.cache is not None:
                self.cache.prepare(self.places[name])
            by_version = self._read(name, file)
            if "tensors" in self.digests and is_index(name):
                index = read_index(name, file)
                return {number: replace(hashed, index=index) for number, hashed in by_version.items()}
        if self.cache is not None:
            for number, hashed in by_version.items():
                self.cache.keep(hashed, self.digests, number)
        return by_version

    @contextmanager
    def _open_sibling(self, beside: _Beside, name: str) -> Generator[OpenFile]:
        """Open another file of the model, and add it to ``beside``."""
        place = self.places[self.spellings.find(name)]
        if self.cache is not None:
            self.cache.prepare(place)
        with open_file(name, place) as other:
            beside.add((name, other.key))
            yield other

    def _look_into(self, name: str, file: OpenFile, version: ReadingVersion, beside: _Beside) -> Container | None:
        """Locate a file's tensors; if it has none, check whether it is an archive of placeholders (LFS pointers)."""
        if "tensors" not in self.digests:
            return None
        try:
            container = version.formats.read_container(name, file, self._find_size, partial(self._open_sibling, beside))
        except OperatingError:
            check_members(name, file)
            raise
        if container is None:
            if not file.size and len(self.places) == 1:
                refuse("FILE-07", f"{quote(name)} is empty")
            check_members(name, file)
        else:
            self._check_length(file, {tensor.source for tensor in container.tensors})
        return container

    def _recall(self, file: OpenFile) -> HashedFile | None:
        known = None if self.cache is None else self.cache.find(file.name, file.key, self.digests, self.version.number)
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

    def _read(self, name: str, file: OpenFile) -> dict[int, HashedFile]:
        """Digest a file, and in the same pass the tensors that any of the versions finds in it."""
        opened: dict[int, _Beside] = {version.number: set() for version in (self.version, *self.others)}
        containers = {self.version.number: self._look_into(name, file, self.version, opened[self.version.number])}
        for other in self.others:
            with suppress(OperatingError):  # it concerns only that version, whose own job will raise it
                containers[other.number] = self._look_into(name, file, other, opened[other.number])
        sources = {tensor.source for container in containers.values() if container for tensor in container.tensors}
        spans = [source for source in sources if isinstance(source, Span) and source.file == file.name]
        watchers = {(source.begin, source.end): self.watchers[source] for source in spans if source in self.watchers}
        runs = [(tensor.begin, tensor.end) for tensor in spans]
        found = hash_file(
            file, runs, self.digests, self._on_read, count_cores=self._count_cores_per_file, watchers=watchers
        )
        plain, by_version = HashedFile(file.name, file.key, found.sha256, found.blake3), dict[int, HashedFile]()
        for number, container in containers.items():
            same = next((by_version[done] for done in by_version if containers[done] == container), None)
            try:
                by_version[number] = same or self._add_tensors(plain, file, container, found.runs)
            except OperatingError:
                if number == self.version.number:
                    raise
        for number, hashed in by_version.items():
            if opened[number]:
                by_version[number] = replace(hashed, beside=tuple(sorted(opened[number].union(hashed.beside))))
        return by_version

    def _add_tensors(
        self, hashed: HashedFile, file: OpenFile, container: Container | None, runs: Mapping[ByteRun, bytes]
    ) -> HashedFile:
        if container is None:
            return hashed
        beside: _Beside = set()
        try:
            contents = self._digest_all({tensor.source for tensor in container.tensors}, file, runs, beside)
        except OperatingError as error:
            if container.format != DISTRIBUTED:
                raise
            return replace(hashed, hints=as_unread(error, DISTRIBUTED).hints)
        tensors = list[HashedTensor]()
        for tensor in container.tensors:
            content = contents[tensor.source]
            if content is None:
                refuse("FILE-05", f"{quote(file.name)} changed while it was read")
            tensors.append(HashedTensor(Tensor(tensor.name, tensor.dtype, tensor.shape, content), tensor.owner))
        return replace(
            hashed,
            format=container.format or None,
            tensors=tuple(tensors),
            metadata=container.metadata,
            beside=tuple(sorted(beside)),
            hints=container.hints,
        )

    def _digest_all(
        self,
        sources: Collection[TensorBytes],
        file: OpenFile,
        runs: Mapping[ByteRun, bytes],
        beside: _Beside,
    ) -> dict[TensorBytes, bytes | None]:
        """Return the digest of each tensor's bytes, and add the sibling files that were read to ``beside``."""
        open_other = partial(self._open_sibling, beside)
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
        if watcher is not None:  # two versions may both decode a tensor, and a watcher must get it once
            watcher = None if source in self.watched else watcher
            self.watched.add(source)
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
