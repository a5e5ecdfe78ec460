"""Measure a dataset in one pass: digest its files and records, write its index, and return its roots.

A dataset that has not changed since its index was written is not read again (D27), under the cache's rules (K9). The
cache record holds no secret and no digest of a file or record. It holds a digest of everything the index depends on, a
digest of the index, and the file totals.
"""

from __future__ import annotations

import marshal
import os
import secrets
import time
from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager, closing, suppress
from dataclasses import dataclass, replace
from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO, NamedTuple, Protocol

from blake3 import blake3

from glasslog.records import SECRET_BYTES, Blinding
from glasslog_artifacts.datasets.chunks import FILE_OPENING_BYTES, DigestOptions, Job, digest_job
from glasslog_artifacts.datasets.croissant import Croissant, DeclaredFile, DigestCheck
from glasslog_artifacts.datasets.execution.execution_options import ExecutionOptions
from glasslog_artifacts.datasets.index.index_file import (
    FILES_PART,
    DatasetFile,
    FileTotals,
    IndexMetadata,
    RecordsIndex,
    encode_stored_fields,
    list_leftovers,
    total_files,
    write_index,
)
from glasslog_artifacts.datasets.index.index_location import IndexLocation, StoreUrl, add_suffix
from glasslog_artifacts.datasets.index.kept_index import KeptIndex
from glasslog_artifacts.datasets.index.key_proofs import RecordRoots
from glasslog_artifacts.datasets.index.record_key_storage import KeysWriter
from glasslog_artifacts.datasets.index.stored_destination import suggest_index_url
from glasslog_artifacts.datasets.index.stored_index import RECORDS_HEAD
from glasslog_artifacts.datasets.index.tree_hashing import hash_bucket_keys
from glasslog_artifacts.datasets.options import ReaderNotes, ReadOptions, ReadPlan
from glasslog_artifacts.datasets.readers.source_files import OnRead, SourceFile, find_files, find_objects, name_sources
from glasslog_artifacts.files.digest_cache import Cache, flush_writes, is_reusable
from glasslog_artifacts.files.file_listing import (
    Listing,
    PlainKey,
    list_trusted_devices,
    lstat_all,
    stat_readable,
)
from glasslog_artifacts.files.locations import Location, Where, as_location
from glasslog_artifacts.files.readable_files import stat_all_readable
from glasslog_artifacts.progress_steps import READING_BYTES, count_steps
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import read_small, write_atomically
from glasslog_host.files.file_permissions import advise_privacy, is_private
from glasslog_host.text_files import in_utf8, quote

if TYPE_CHECKING:
    from glasslog_artifacts.datasets.execution.resume import WorkFolder
    from glasslog_artifacts.datasets.execution.run_summary import RunSummary
    from glasslog_artifacts.datasets.execution.scheduler import OnRecords, Scheduler
    from glasslog_artifacts.datasets.execution.stored_build import StoredBuild
    from glasslog_artifacts.datasets.ngrams.record_texts import SequenceKeying


KEPT_BYTES_MIN = 4 << 20  # a smaller dataset is read faster than the software can be identified
_CHUNK_BYTES = 1 << 20
_BY_VALUE = 2  # the `marshal` version that writes equal values identically, regardless of object identity
_SECRET_FILE_BYTES_MAX = 4_096


class IndexContents(NamedTuple):
    """The result of digesting a dataset: the contents of its index, its file totals and its notes."""

    about: IndexMetadata
    files: Sequence[DatasetFile]
    totals: FileTotals
    exact: RecordRoots
    normal: RecordRoots | None
    notes: tuple[str, ...] = ()


class IndexCache:
    """The cache record for one index. Create it before any file is read.

    ``inputs`` is everything else that the run depends on; its ``repr`` must show all of it.
    """

    def __init__(self, cache: Cache, index: Path, files: Listing, job: Job, inputs: object) -> None:
        self._cache, self._index, self._files = cache, index, files
        self._name = blake3(os.fsencode(index.resolve())).hexdigest(16) + ".index"
        self._started_ns, self._record = time.time_ns(), cache.load(self._name)
        self._keys = list[PlainKey | None]()
        self._trusted = list_trusted_devices()
        look = lstat_all if self._record is None else partial(stat_all_readable, local=self._trusted)
        state = blake3()
        for names, places in files.in_batches():
            self._keys += (keys := look(places))
            state.update(marshal.dumps((keys, "\0".join(names)), _BY_VALUE))
        is_worth_keeping, self._is_flushed = self._is_worth_keeping, False
        self._about = (
            blake3(digest_job(job) + f"{inputs!a}\n".encode() + state.digest()).digest() if is_worth_keeping else b""
        )

    def list_sizes(self, planned: ReadPlan) -> list[int]:
        """Return the sizes of the planned files, without another ``stat``."""
        keys = dict(zip((name for names, _ in self._files.in_batches() for name in names), self._keys, strict=True))
        return [0 if (key := keys[source.name]) is None else key[2] for source, _ in planned]

    def prepare(self) -> None:
        """Flush pending writes, so that any later write changes a file's ``stat``.

        Call this before reading the files.
        """
        places = (place for _, batch in self._files.in_batches() for place in batch)
        self._is_flushed = self._is_worth_keeping and flush_writes(places)

    def find(self) -> IndexContents | None:
        """Return the cached result if the files, the options and the index are unchanged; otherwise None."""
        with suppress(OperatingError, OSError, KeyError, TypeError):
            if self._record is None or self._record["about"] != self._about:
                return None
            before = stat_readable(self._index)
            if before is None or _digest(self._index) != self._record["index"]:
                return None
            totals = FileTotals(*self._record["totals"])
            with RecordsIndex(self._index) as opened:
                about, files, exact = opened.about, opened.own_files(totals.files), opened.exact.roots
                normal = None if opened.normal is None else opened.normal.roots
            if about is not None and stat_readable(self._index) == before:
                return IndexContents(about, files, totals, exact, normal, tuple(self._record["notes"]))
        return None

    def keep(self, found: IndexContents) -> None:
        """Record the index that was just written. Call this while the work folder is still locked."""
        if self._is_flushed:
            record = {"about": self._about, "totals": found.totals, "notes": found.notes}
            with suppress(OSError, UnicodeEncodeError):
                self._cache.store(self._name, record | {"index": _digest(self._index)})

    @cached_property
    def _is_worth_keeping(self) -> bool:
        """Whether every file's ``stat`` key can be trusted, and the dataset is large enough to be worth caching."""
        keys = [key for key in self._keys if key and is_reusable(key, self._started_ns, self._trusted)]
        work = sum([size for _, _, size, _, _ in keys]) + FILE_OPENING_BYTES * len(keys)
        return len(keys) == len(self._keys) and work >= KEPT_BYTES_MIN


def _digest(path: Path) -> bytes:
    state = blake3()
    with path.open("rb") as file:
        while chunk := file.read(_CHUNK_BYTES):
            state.update(chunk)
    return state.digest()


@dataclass(frozen=True, slots=True, kw_only=True)
class DatasetMeasurement:
    """The result of measuring a dataset. ``record_form`` says what a record is and how it is serialised (D3).

    ``normal_root`` covers the records' normal forms (D15), if they were computed. ``reading`` is the reading version
    (D16), and ``manifest`` the SHA-256 of the file manifest (D8).
    """

    name: str
    reading: int
    record_form: str
    records: int
    distinct: int
    size: int
    files: Sequence[DatasetFile]
    manifest: bytes
    records_root: bytes
    order_root: bytes | None
    keys_root: bytes | None
    normal_root: bytes | None = None
    normal_fields: tuple[str, ...] = ()
    contents: tuple[str, ...] = ()
    declared: tuple[DeclaredFile, ...] = ()
    croissant: Croissant | None = None
    notes: tuple[str, ...] = ()

    @property
    def blinded(self) -> bool:
        """Whether the roots are keyed with a secret, so that a third party cannot test guesses against them."""
        return self.keys_root is not None


class NgramConsumer(Protocol):
    """A consumer of the n-grams found while a dataset is measured, such as the overlap index."""

    @property
    def keying(self) -> SequenceKeying:
        """The selection of n-grams to digest."""
        ...

    def take(self, records_root: bytes, keys: BinaryIO, found: RunSummary, writer: KeysWriter) -> None:
        """Receive the n-grams' digests, after the dataset's own index is written."""
        ...

    def take_stored(self, records_root: bytes, found: RunSummary, build: StoredBuild) -> None:
        """Do the same for an index in an object store, before it is published."""
        ...


def measure_dataset(  # noqa: PLR0913  all but two are optional keywords
    path: Where,
    index: IndexLocation,
    *,
    options: ReadOptions | None = None,
    blinding: Blinding | None = None,
    croissant: Croissant | None = None,
    apart: Sequence[Path] = (),
    on_read: OnRead = lambda _count: None,
    on_records: OnRecords | None = None,
    sequences: NgramConsumer | None = None,
    execution: ExecutionOptions | None = None,
    kept: KeptIndex | None = None,
) -> DatasetMeasurement:
    """Read a dataset and write its index, resuming an interrupted identical call (D25, D37).

    ``croissant`` selects the files next to it and declares digests to check. Files in ``apart``, such as the secret,
    are excluded from the dataset. ``on_records`` gets all records in batches; they are then read in this thread, from
    the start, and the index must be a file. Check an index's URL with ``check_destination`` first. The new index must
    have all the roots of ``kept``.

    Raises:
        OperatingError: DATA-nn, which leaves no index behind; CLUSTER-nn; LOCATION-nn.
    """
    path = as_location(path, "dataset")
    options, notes = options or ReadOptions(), ReaderNotes()
    execution = _adapt_execution(execution or ExecutionOptions(), path, index)
    others = [*apart, *([] if croissant is None else [croissant.path])]
    if isinstance(index, Path):
        others += [index, *list_leftovers(index)]
    storage = path.storage
    files = find_files(storage, others, croissant) if isinstance(storage, Path) else find_objects(storage, croissant)
    if not files and not options.empty:
        if croissant is not None:
            refuse("DATA-35", f"{path} holds none of the files that its Croissant description names")
        refuse("DATA-35", f"{path} holds no file")
    job, name, last = _make_job(options, blinding, croissant, sequences), path.name, None
    if isinstance(index, StoreUrl):
        assert on_records is None, "workers send no records"
        sources = files if isinstance(files, list) else name_sources(files)
        return _measure_stored(path, sources, index, job, croissant, sequences, execution)
    is_cacheable = on_records is None and sequences is None and not job.wants_md5
    if execution.cache is not None and is_cacheable and not isinstance(files, list):
        last = IndexCache(execution.cache, index, files, job, (name, None if croissant is None else croissant.data))
        if (known := last.find()) is not None:
            execution.report(f"no file has changed since {index} was written, so none was read; --no-cache reads them")
            return _describe(known, _check_declared(croissant, known.files, {}), croissant)
        last.prepare()
    from glasslog_artifacts.datasets.execution.resume import open_work_folder
    from glasslog_artifacts.datasets.execution.scheduler import find_sizes
    from glasslog_artifacts.datasets.readers.format_detection import plan  # imported late: a cache hit needs no reader

    planned = plan(files if isinstance(files, list) else name_sources(files), options, croissant, notes)
    if kept is not None:
        kept.check_size(sum(find_sizes(planned)))
    opened = _open_pass(job, planned, execution, on_records, None if last is None else last.list_sizes(planned))
    with opened as reader, open_work_folder(index, job, planned, execution.report) as work:
        keys_root = reader.machine.processes.start(_hash_bucket_keys, job)  # in parallel, and never on a cluster
        found = _read(reader, work, execution, on_read)
        _require_records(path, options, found)
        declared = _check_declared(croissant, found.files, found.md5)
        about = _make_metadata(name, options, planned, found)
        writer = KeysWriter(
            keys_root=keys_root(),
            tmp=options.tmp,
            workers=reader.sorters,
            on_sorted=count_steps(execution.on_steps, "sorting", 2 * sum(file.tell() // 32 for file in work.keys)),
        )
        with work.write_index() as file:
            keys = work.keys[0], work.keys[1] if options.normal else None
            exact, normal = write_index(file, writer, *keys, about, found.files, order=options.order)
            if kept is not None:
                kept.check_roots(exact, normal, found.files)
        if sequences is not None:
            sequences.take(exact.records, work.keys[2], found, writer)
        notes.merge(found.notes)
        totals = total_files(found.files, blinding)
        indexed = IndexContents(about, tuple(found.files), totals, exact, normal, tuple(notes.lines()))
        if last is not None:
            last.keep(indexed)
    return _describe(indexed, declared, croissant)


def _measure_stored(
    path: Location,
    sources: Sequence[SourceFile],
    index: StoreUrl,
    job: Job,
    croissant: Croissant | None,
    sequences: NgramConsumer | None,
    execution: ExecutionOptions,
) -> DatasetMeasurement:
    """Have workers build the index in an object store (D37)."""
    from glasslog_artifacts.datasets.execution.stored_build import StoredBuild
    from glasslog_artifacts.datasets.readers.format_detection import plan

    options, blinding, notes = job.options, job.keying.blinding, ReaderNotes()
    planned = plan(sources, options, croissant, notes)
    build = StoredBuild(job, planned, path, index, execution)
    with build.running():
        found = build.read()
        _require_records(path, options, found)
        declared = _check_declared(croissant, found.files, found.md5)
        keys_root = hash_bucket_keys(blinding)
        exact = build.merge(index, "exact", keys_root, order=options.order)
        normal = build.merge(index, "normal", keys_root) if options.normal else None
        if sequences is not None:
            sequences.take_stored(exact.roots.records, found, build)
    about = _make_metadata(path.name, options, planned, found)
    fields, listed_files = encode_stored_fields(about, found.files)
    add_suffix(build.find_parts(index), f"/{FILES_PART}").write(listed_files)
    build.add_head(index, RECORDS_HEAD, [exact] if normal is None else [exact, normal], fields)
    build.publish()
    notes.merge(found.notes)
    totals = total_files(found.files, blinding)
    normal_roots = None if normal is None else normal.roots
    indexed = IndexContents(about, tuple(found.files), totals, exact.roots, normal_roots, tuple(notes.lines()))
    return _describe(indexed, declared, croissant)


def _require_records(path: Location, options: ReadOptions, found: RunSummary) -> None:
    if not found.records and not options.empty and options.reading != 1:
        refuse("DATA-35", f"{path} holds no records")


def _adapt_execution(execution: ExecutionOptions, location: Location, index: IndexLocation) -> ExecutionOptions:
    """Adapt the options to a location: a store that allows one connection is read by one process."""
    if execution.scheduler is not None and isinstance(index, Path) and location.path is None:
        fact = f"{location} is not on a local disk, and with a local index the workers of --scheduler read only those"
        refuse("LOCATION-05", fact, f"keep the index in the store too: --index {suggest_index_url(location)}")
    return (
        replace(execution, jobs=1)
        if location.objects is not None and location.objects.store.connections == 1
        else execution
    )


def _make_job(
    options: ReadOptions, blinding: Blinding | None, described: Croissant | None, sequences: NgramConsumer | None
) -> Job:
    selection = None if sequences is None else sequences.keying
    keying = DigestOptions(
        blinding=blinding,
        normal=options.normal,
        normal_fields=options.normal_fields,
        sequences=selection,
    )
    options = options if sequences is None else replace(options, texts=True)
    return Job(options, keying, frozenset() if described is None else described.wants_md5)


def _make_metadata(name: str, options: ReadOptions, planned: ReadPlan, found: RunSummary) -> IndexMetadata:
    from glasslog_artifacts.datasets.readers.format_detection import name_forms

    shapes = found.shapes.result(one_line=all(form in {None, "lines"} for _, form in planned))
    contents = found.notes.contents
    if "tokens" not in contents:
        contents = contents | shapes.list_contents(options.normal_fields, is_field=options.field is not None)
    if contents == {"text"} and found.records == 1 and name_forms(planned) in {"file:bytes", "zip:bytes", "tar:bytes"}:
        contents = {"collection"}  # a corpus in one file
    return IndexMetadata(
        name=name,
        reading=options.reading,
        record_form=name_forms(planned) + (f" field {options.field}" if options.field is not None else ""),
        normal_fields=options.normal_fields,
        shapes=shapes,
        contents=tuple(sorted(contents)),
    )


def _hash_bucket_keys(job: Job) -> bytes | None:
    return hash_bucket_keys(job.keying.blinding)


def _open_pass(
    job: Job, planned: ReadPlan, execution: ExecutionOptions, on_records: OnRecords | None, sizes: Sequence[int] | None
) -> AbstractContextManager[Scheduler]:
    if execution.scheduler is None or on_records is not None:
        from glasslog_artifacts.datasets.execution.scheduler import open_scheduler

        return open_scheduler(job, planned, execution.jobs, on_records, sizes, execution.report)
    from glasslog_artifacts.datasets.execution.cluster import open_cluster_scheduler

    return open_cluster_scheduler(job, planned, execution.jobs, execution.scheduler, execution.report)


def _read(reader: Scheduler, work: WorkFolder, execution: ExecutionOptions, on_read: OnRead) -> RunSummary:
    """Read the files that are not done yet, and return the summary of all files."""
    total = sum(reader.sizes)
    on_checked = count_steps(execution.on_steps, "checking what is done", total)
    if message := work.resume(reader if reader.on_records is None else None, on_checked):
        execution.report(message)
    done, advance = len(work.found.files), count_steps(execution.on_steps, READING_BYTES, total)
    advance(sum(reader.sizes[:done]))

    def report_progress(count: int) -> None:
        on_read(count)
        advance(count)

    with closing(reader.read(done, work.found.mark, report_progress)) as results:
        for result in results:
            work.take(result)
    return work.found


def load_measurement(
    index: IndexLocation, secret: Path, *, croissant: Croissant | None = None
) -> tuple[DatasetMeasurement, Blinding | None]:
    """Load a measurement from its index, with the secret that it was blinded with.

    Raises:
        OperatingError: DATA-25 the files do not match ``croissant``; DATA-26 not an index, or an index of version
            1, which has no file list; DATA-30 the secret is wrong.
    """
    with RecordsIndex(index) as opened:
        roots = opened.exact.roots
        blinding = None if roots.keys_root is None else open_blinding(secret)
        if blinding is not None and blinding.keys_root() != roots.keys_root:
            refuse("DATA-30", f"{index} was measured with another secret than that of {secret}")
        if opened.about is None:
            refuse("DATA-26", f"{index} is an index of version 1, which has no list of the files")
        files = tuple(opened.files())
        normal = None if opened.normal is None else opened.normal.roots
        indexed = IndexContents(opened.about, files, total_files(files, blinding), roots, normal)
        return _describe(indexed, _check_declared(croissant, files, {}), croissant), blinding


def _describe(
    found: IndexContents, declared: tuple[DeclaredFile, ...], croissant: Croissant | None
) -> DatasetMeasurement:
    about, files, totals, exact, normal, notes = found
    return DatasetMeasurement(
        name=about.name,
        reading=about.reading,
        record_form=about.record_form,
        records=exact.total,
        distinct=exact.distinct,
        size=totals.size,
        files=files,
        manifest=totals.manifest,
        records_root=exact.records,
        order_root=exact.order,
        keys_root=exact.keys_root,
        normal_root=None if normal is None else normal.records,
        normal_fields=about.normal_fields,
        contents=about.contents,
        declared=declared,
        croissant=croissant,
        notes=notes,
    )


def _check_declared(
    described: Croissant | None, files: Sequence[DatasetFile], md5: Mapping[str, bytes]
) -> tuple[DeclaredFile, ...]:
    """Check the files against a Croissant description; raises OperatingError DATA-25 on a mismatch."""
    if described is None:
        return ()
    read = {
        file.name: {"sha256": file.sha256} | ({"md5": md5[file.name]} if file.name in md5 else {}) for file in files
    }
    declared = described.check(read)
    wrong = [file for file in declared if file.checked is DigestCheck.MISMATCH]
    if wrong:
        first = f"{quote(wrong[0].name)}, {wrong[0].why}"
        refuse("DATA-25", f"{len(wrong)} of {len(declared)} files do not match their declared digests: {first}")
    return declared


def open_blinding(path: Path, *, create: bool = False) -> Blinding:
    """Read a blinding secret from a hexadecimal file. With ``create``, a missing file is created with mode 0600.

    Raises:
        OperatingError: FILE-01 missing, FILE-08 it cannot be created, DATA-30 not 32 bytes or readable by others.
    """
    if create and not path.exists():
        write_atomically(path, f"{secrets.token_hex(SECRET_BYTES)}\n".encode(), mode=0o600, replace=False)
    data = read_small(path, _SECRET_FILE_BYTES_MAX, "name the file of its secret with --secret")
    if not is_private(status := path.stat()):
        refuse("DATA-30", f"{path} can be read by others than its owner", advise_privacy(path, status))
    try:
        return Blinding(bytes.fromhex(in_utf8(data).decode("ascii").strip()))
    except ValueError as error:
        raise OperatingError("DATA-30", f"{path} does not hold a secret of {SECRET_BYTES} bytes") from error
