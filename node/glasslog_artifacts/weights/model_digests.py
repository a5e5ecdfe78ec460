"""Measure a model: digest each file and tensor once, and decide which tensors are the model's weights.

Several files are read at once, and a file that changes meanwhile is refused. Cached digests of unchanged files are
reused, and reported as reused (K9).
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import TYPE_CHECKING, TypedDict, Unpack

from glasslog.weights.tensors import Tensor, content_root, sort_tensors
from glasslog_artifacts.files.locations import Location, Skip, Where, as_location
from glasslog_artifacts.weights.hashing.file_digests import DIGESTS, Digest, Sink
from glasslog_artifacts.weights.hashing.job import HashedFiles, HashingJob
from glasslog_artifacts.weights.model_file_grouping import FILES_FORMAT, FoundModel, describe_weights, name_optimizer
from glasslog_artifacts.weights.model_files import HashedFile, Progress
from glasslog_artifacts.weights.model_listing import list_model
from glasslog_artifacts.weights.model_selection import ONLY_STATE
from glasslog_artifacts.weights.readers.random_access import is_transient
from glasslog_artifacts.weights.readers.tensor_layout import TensorBytes
from glasslog_artifacts.weights.reading_versions import (
    VERSION_1,
    VERSION_2,
    VERSIONS,
    ReadingVersion,
    list_versions,
)
from glasslog_artifacts.weights.unread_weights import describe_packing
from glasslog_host.errors import OperatingError
from glasslog_host.processor_count import count_processors

if TYPE_CHECKING:
    from glasslog_artifacts.files.digest_cache import Cache


@dataclass(frozen=True)
class ModelMeasurement:
    """The result of measuring a model. ``tensors`` and ``optimizer`` are sorted bytewise by name, ``files`` by path.

    ``format`` is the tensors' file format, or ``files`` if none were read. ``metadata`` comes from that file and is in
    no root. ``reused`` counts the files whose digests came from the cache. ``main`` is the file that names the model,
    ``note`` says which files were chosen, and ``no_root`` why none were. ``earlier`` is the model under reading version
    1, if that differs. ``model_files`` hold the tensors of the content root, or an exact copy of them.
    ``as_hashed`` are the files with all their tensors, including those that the choice of the model sets aside.
    ``reading`` is the reading version (K23), and ``other_roots`` has the root under each other one that was tried.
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
    reading: int = VERSION_2.number
    other_roots: Mapping[int, bytes | None] = field(default_factory=dict[int, bytes | None])

    @property
    def roots(self) -> list[bytes]:
        """The content root, followed by the different ones that other reading versions gave."""
        return list(dict.fromkeys(filter(None, [self.content_root, *self.other_roots.values()])))

    @property
    def version_2_root(self) -> bytes | None:
        """The further root that an attestation with a later reading version has as a subject."""
        return self.other_roots.get(VERSION_2.number)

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
        """The content root under reading version 1, if it differs.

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


class MeasureOptions(TypedDict, total=False):
    """How a model is measured.

    Attributes:
        digests: The digests to compute: ``sha256`` and ``blake3`` of files, and ``tensors``. Default: all.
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
        hashed: The files that earlier calls with the same digests have read. This call adds to it, even if it fails.
    """

    digests: Collection[Digest]
    cache: Cache | None
    on_read: Progress
    on_listed: Callable[[Collection[str], frozenset[Digest]], None]
    main: str | None
    weights: str | None
    follow: bool
    as_files: bool
    skip: Skip | None
    threads: int | None
    watchers: Mapping[TensorBytes, Sink] | None
    hashed: HashedFiles


def measure(path: Where, *, reading: int | None = None, **options: Unpack[MeasureOptions]) -> ModelMeasurement:
    """Digest the model in the file, folder or shard index at ``path``, without running any of its code.

    Without a ``reading`` version, the result is that of the oldest one that gives a root. Attestations of later
    versions repeat version 2's root as a subject, so that root is the one by which to refer to a model.

    Raises:
        OperatingError: FILE-nn, INDEX-nn, MODEL-01, MODEL-10, TENSOR-nn, WEIGHTS-nn, LOCATION-nn.
    """
    location, versions = as_location(path), list_versions() if reading is None else [VERSIONS[reading]]
    options.setdefault("hashed", {})
    found, failures = list[ModelMeasurement](), list[OperatingError]()
    for version in versions:
        try:
            found.append(measure_as(location, version, versions, options))
        except OperatingError as error:
            if is_transient(error):
                raise
            failures.append(error)
    with_root = [measured for measured in found if measured.read]
    if failures and not with_root:
        raise failures[-1]
    # Without a root, the oldest version still has version 1's, and the newest knows the reason best.
    chosen = with_root[0] if with_root else replace(found[0], no_root=found[-1].no_root)
    other_roots = {each.reading: each.content_root for each in found if each.reading != chosen.reading}
    return replace(chosen, other_roots=other_roots)


def measure_as(
    location: Location, version: ReadingVersion, others: Sequence[ReadingVersion], options: MeasureOptions
) -> ModelMeasurement:
    """Measure a model with one reading version. Raises as ``measure``.

    The same pass digests the tensors that the ``others`` find, so that a later call for them with the same ``hashed``
    reads no file again.
    """
    as_files, main, weights = options.get("as_files", False), options.get("main"), options.get("weights")
    requested = frozenset(options.get("digests", DIGESTS)) - ({"tensors"} if as_files else set())
    follow, threads = options.get("follow", False), options.get("threads")
    listed = list_model(location, version, follow=follow, as_files=as_files, skip=options.get("skip"))
    if (on_listed := options.get("on_listed")) is not None:
        on_listed(listed.keys(), requested)
    known = None
    if (cache := options.get("cache")) is not None and location.objects is None:
        from glasslog_artifacts.weights.hashing import digest_cache  # no verdict rests on the cache

        known = digest_cache.DigestCache(cache)
    job = HashingJob(
        places=listed,
        digests=requested,
        version=version,
        others=[other for other in others if other is not version],
        cache=known,
        on_progress=options.get("on_read", lambda _count: None),
        as_files=as_files,
        cores=1 if threads == 1 else count_processors(),
        watchers=options.get("watchers") or {},
        hashed=options.get("hashed", {}),
    )
    files = job.run(location, threads)
    reused = sum(file.reused for file in files)
    if "tensors" not in requested:
        return ModelMeasurement(location.name, FILES_FORMAT, (), (), files, reused=reused, reading=version.number)

    earlier = FoundModel()
    if version is VERSION_2:
        with suppress(OperatingError):
            earlier = VERSION_1.prepare_selection(location, listed, files, main, weights).choose(main)
    selection = version.prepare_selection(location, listed, files, main, weights)
    model = selection.choose(main)
    return ModelMeasurement(
        name=location.name,
        format=model.format,
        tensors=tuple(sort_tensors(model.tensors)),
        optimizer=tuple(sort_tensors(name_optimizer(selection.files))) if model.reason in ("", ONLY_STATE) else (),
        files=tuple(selection.files),
        metadata=model.metadata,
        reused=reused,
        main=model.files[0] if model.files else None,
        note=model.note,
        no_root="" if model.tensors else model.reason or version.formats.describe_unread(listed),
        earlier=earlier if earlier.tensors and earlier.tensors != model.tensors else None,
        model_files=selection.list_holding(model),
        reading=version.number,
        as_hashed=files,
    )
