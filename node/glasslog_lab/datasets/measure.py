"""One pass over a data set: its files' digests, its records, and the roots that both are known by."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager, closing
from dataclasses import dataclass, replace
from pathlib import Path
from shlex import quote as shell_quote
from typing import TYPE_CHECKING, BinaryIO, Protocol

from glasslog.records import SECRET_BYTES, Blinding
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files import HAS_MODES, read_small, write_whole
from glasslog_host.text_files import in_utf8, quote
from glasslog_lab.cache import Cache
from glasslog_lab.datasets.croissant import Croissant, DeclaredFile, DigestCheck, open_croissant
from glasslog_lab.datasets.folding import hash_bucket_keys
from glasslog_lab.datasets.index import DatasetFile, MeasuredAs, RecordsIndex, list_leftovers, write_index
from glasslog_lab.datasets.keys import KeysWriter
from glasslog_lab.datasets.manifest import total_files
from glasslog_lab.datasets.options import Notes, Planned, ReadOptions
from glasslog_lab.datasets.pieces import Job, Keying
from glasslog_lab.datasets.sources import OnRead, find_files, find_objects, name_sources
from glasslog_lab.datasets.unchanged import Indexed, LastPass
from glasslog_lab.locations import Location, Where, as_location
from glasslog_lab.progress import READING_BYTES, Steps, count_steps, tell_nobody

if TYPE_CHECKING:
    from glasslog_lab.datasets.resuming import Found, Work
    from glasslog_lab.datasets.spreading import OnRecords, Pass
    from glasslog_lab.overlap.texts import SequenceKeying

_SECRET_FILE_BYTES_MAX = 4_096


@dataclass(frozen=True, slots=True, kw_only=True)
class DatasetMeasured:
    """What one pass over a data set found. ``record_form`` says what a record is and how it becomes bytes (D3).

    ``normal_root`` is over the records' normal forms (D15), None where they were not made; ``reading`` says by which
    version of the rules files were read (D16). ``manifest`` is the SHA-256 of the list of its files (D8).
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
        """Whether the roots are keyed, so that a stranger cannot test guesses against them."""
        return self.keys_root is not None


@dataclass(frozen=True, slots=True, kw_only=True)
class Means:
    """Who measures, and who is told how far they are. None of it changes what is measured (D24).

    ``jobs`` is how many processors of this machine work, None for all that this process may use. ``scheduler`` is the
    address of a Dask cluster (D26). ``tell`` gets a sentence where work is taken up again, or kept for that.
    With a ``cache``, a data set that has not changed since its index was written is not read again (D27).
    """

    jobs: int | None = None
    scheduler: str | None = None
    cache: Cache | None = None
    on_steps: Steps = tell_nobody
    tell: Callable[[str], object] = lambda _line: None


class SequenceTaker(Protocol):
    """Who makes an index of the word sequences that a pass finds."""

    @property
    def keying(self) -> SequenceKeying:
        """Which sequences it wants."""
        ...

    def take(self, records_root: bytes, keys: BinaryIO, found: Found, writer: KeysWriter) -> None:
        """Take their keys, once the data set's own index is written."""
        ...


def measure_dataset(  # noqa: PLR0913  all but two are named, and may be left out
    path: Where,
    index: Path,
    *,
    options: ReadOptions | None = None,
    blinding: Blinding | None = None,
    croissant: Path | None = None,
    apart: Sequence[Path] = (),
    on_read: OnRead = lambda _count: None,
    on_records: OnRecords | None = None,
    sequences: SequenceTaker | None = None,
    means: Means | None = None,
) -> DatasetMeasured:
    """Read every file of a data set and write its index; go on from where the same call was stopped (D25).

    ``croissant`` describes the files beside it: those it names are the data set's, and their digests are checked.
    Files in ``apart`` may lie in the folder and are no part of the data set: a secret, the facts. ``on_records`` is
    given all records, some at a time: they are then all read in this thread, from the first on.

    Raises:
        OperatingError: DATA-nn, and nothing is left where the index would have been; CLUSTER-nn; LOCATION-nn.
    """
    path = as_location(path, "dataset")
    options, means, notes = options or ReadOptions(), _fit_means(means or Means(), path), Notes()
    described = None if croissant is None else open_croissant(croissant)
    others = [index, *list_leftovers(index), *apart, *([] if croissant is None else [croissant])]
    storage = path.storage
    files = find_files(storage, others, described) if isinstance(storage, Path) else find_objects(storage, described)
    if not files and not options.empty:
        if described is not None:
            refuse("DATA-35", f"{path} holds none of the files that its description names")
        refuse("DATA-35", f"{path} holds no file")
    job, name, last = _make_job(options, blinding, described, sequences), path.name, None
    is_cacheable = on_records is None and sequences is None and not job.wants_md5
    if means.cache is not None and is_cacheable and not isinstance(files, list):
        last = LastPass(means.cache, index, files, job, (name, None if described is None else described.data))
        if (known := last.find()) is not None:
            means.tell(f"no file has changed since {index} was written, so none was read; --no-cache reads them")
            return _describe(known, _check_declared(described, known.files, {}), described)
        last.prepare()
    from glasslog_lab.datasets.planning import plan  # not above: what the cache knows takes no reader
    from glasslog_lab.datasets.resuming import open_work

    planned = plan(files if isinstance(files, list) else name_sources(files), options, described, notes)
    opened = _open_pass(job, planned, means, on_records, None if last is None else last.list_sizes(planned))
    with opened as reader, open_work(index, job, planned, means.tell) as work:
        keys_root = reader.machine.keying.start(_hash_bucket_keys, job)  # beside the reading, and never on a cluster
        found = _read(reader, work, means, on_read)
        if not found.records and not options.empty and options.reading != 1:
            refuse("DATA-35", f"{path} holds no records")
        declared = _check_declared(described, found.files, found.md5)
        about = _say_how(name, options, planned, found)
        writer = KeysWriter(
            keys_root=keys_root(),
            tmp=options.tmp,
            workers=reader.sorters,
            on_sorted=count_steps(means.on_steps, "sorting", 2 * sum(file.tell() // 32 for file in work.keys)),
        )
        with work.write_index() as file:
            keys = work.keys[0], work.keys[1] if options.normal else None
            exact, normal = write_index(file, writer, *keys, about, found.files, order=options.order)
        if sequences is not None:
            sequences.take(exact.records, work.keys[2], found, writer)
        notes.merge(found.notes)
        totals = total_files(found.files, blinding)
        indexed = Indexed(about, tuple(found.files), totals, exact, normal, tuple(notes.lines()))
        if last is not None:
            last.keep(indexed)
    return _describe(indexed, declared, described)


def _fit_means(means: Means, location: Location) -> Means:
    """Return the means that can read a location. A store with a single connection is read by one process."""
    if means.scheduler is not None:
        location.require_path("the workers of --scheduler read a shared file system")
    return replace(means, jobs=1) if location.objects is not None and location.objects.store.connections == 1 else means


def _make_job(
    options: ReadOptions, blinding: Blinding | None, described: Croissant | None, sequences: SequenceTaker | None
) -> Job:
    wanted = None if sequences is None else sequences.keying
    keying = Keying(
        blinding=blinding, normal=options.normal, normal_fields=options.normal_fields, sequences=wanted,
        reading=options.reading,
    )  # fmt: skip
    options = options if sequences is None else replace(options, texts=True)
    return Job(options, keying, frozenset() if described is None else described.wants_md5)


def _say_how(name: str, options: ReadOptions, planned: Planned, found: Found) -> MeasuredAs:
    from glasslog_lab.datasets.planning import name_forms

    shapes = found.shapes.result(one_line=all(form in {None, "lines"} for _, form in planned))
    contents = found.notes.contents
    if "tokens" not in contents:
        contents = contents | shapes.list_contents(options.normal_fields, is_field=options.field is not None)
    if contents == {"text"} and found.records == 1 and name_forms(planned) in {"file:bytes", "zip:bytes", "tar:bytes"}:
        contents = {"collection"}  # a corpus in one file
    return MeasuredAs(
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
    job: Job, planned: Planned, means: Means, on_records: OnRecords | None, sizes: Sequence[int] | None
) -> AbstractContextManager[Pass]:
    if means.scheduler is None or on_records is not None:
        from glasslog_lab.datasets.spreading import open_pass

        return open_pass(job, planned, means.jobs, on_records, sizes, means.tell)
    from glasslog_lab.datasets.cluster import open_cluster_pass

    return open_cluster_pass(job, planned, means.jobs, means.scheduler, means.tell)


def _read(reader: Pass, work: Work, means: Means, on_read: OnRead) -> Found:
    """Read all that is not done yet, and return what is found in all files."""
    total = sum(reader.sizes)
    on_checked = count_steps(means.on_steps, "checking what is done", total)
    if said := work.resume(reader if reader.on_records is None else None, on_checked):
        means.tell(said)
    done, advance = len(work.found.files), count_steps(means.on_steps, READING_BYTES, total)
    advance(sum(reader.sizes[:done]))

    def tell_both(count: int) -> None:
        on_read(count)
        advance(count)

    with closing(reader.read(done, work.found.mark, tell_both)) as stretches:
        for stretch in stretches:
            work.take(stretch)
    return work.found


def read_measured(
    index: Path, secret: Path, *, croissant: Path | None = None
) -> tuple[DatasetMeasured, Blinding | None]:
    """Return what an index says was measured, and the secret that it was measured with.

    Raises:
        OperatingError: DATA-25 what ``croissant`` declares of the files is otherwise, DATA-26 no index, or one of the
            first release, which kept no list of files; DATA-30 another secret.
    """
    described = None if croissant is None else open_croissant(croissant)
    with RecordsIndex(index) as opened:
        roots = opened.exact.roots
        blinding = None if roots.keys_root is None else open_blinding(secret)
        if blinding is not None and blinding.keys_root() != roots.keys_root:
            refuse("DATA-30", f"{index} was measured with another secret than that of {secret}")
        if opened.about is None:
            refuse("DATA-26", f"{index} is of the first release, and has no list of the files")
        files = tuple(opened.files())
        normal = None if opened.normal is None else opened.normal.roots
        indexed = Indexed(opened.about, files, total_files(files, blinding), roots, normal)
        return _describe(indexed, _check_declared(described, files, {}), described), blinding


def _describe(found: Indexed, declared: tuple[DeclaredFile, ...], croissant: Croissant | None) -> DatasetMeasured:
    """Return what was measured, from what an index holds of it."""
    about, files, totals, exact, normal, notes = found
    return DatasetMeasured(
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
    """Return what a description declares of the files; raises OperatingError DATA-25 where they are otherwise."""
    if described is None:
        return ()
    read = {one.name: {"sha256": one.sha256} | ({"md5": md5[one.name]} if one.name in md5 else {}) for one in files}
    declared = described.check(read)
    wrong = [one for one in declared if one.checked is DigestCheck.MISMATCH]
    if wrong:
        first = f"{quote(wrong[0].name)}, {wrong[0].why}"
        refuse("DATA-25", f"{len(wrong)} of {len(declared)} files are not what is declared of them: {first}")
    return declared


def open_blinding(path: Path, *, create: bool = False) -> Blinding:
    """Return the secret in a file, hexadecimal; made there, for its owner alone to read, where it may be created.

    Raises:
        OperatingError: FILE-01 not there, FILE-08 it cannot be made, DATA-30 not 32 bytes, or readable by others.
    """
    if create and not path.exists():
        write_whole(path, f"{secrets.token_hex(SECRET_BYTES)}\n".encode(), mode=0o600, replace=False)
    data = read_small(path, _SECRET_FILE_BYTES_MAX, "name the file of its secret with --secret")
    if HAS_MODES and path.stat().st_mode & 0o077:
        refuse("DATA-30", f"{path} can be read by others than its owner", f"chmod 600 {shell_quote(str(path))}")
    try:
        return Blinding(bytes.fromhex(in_utf8(data).decode("ascii").strip()))
    except ValueError as error:
        raise OperatingError("DATA-30", f"{path} does not hold a secret of {SECRET_BYTES} bytes") from error
