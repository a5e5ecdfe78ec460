"""One pass over a data set: its files' digests, its records, and the roots that both are known by."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from shlex import quote as shell_quote
from typing import TypeAlias

from glasslog.records import SECRET_BYTES, Blinding
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files import HAS_MODES, read_small, write_whole
from glasslog_host.texts import in_utf8, quote
from glasslog_lab.datasets.croissant import Croissant, DeclaredFile, DigestCheck, open_croissant
from glasslog_lab.datasets.index import DatasetFile, IndexWriter, MeasuredAs, RecordsIndex
from glasslog_lab.datasets.keys import RecordRoots
from glasslog_lab.datasets.options import Notes, ReadOptions
from glasslog_lab.datasets.pieces import Keying, key_records
from glasslog_lab.datasets.planning import name_forms, plan, select
from glasslog_lab.datasets.reading import read_records
from glasslog_lab.datasets.record import Record
from glasslog_lab.datasets.shapes import SeenShapes
from glasslog_lab.datasets.sources import OnRead, list_sources, read_source

OnRecords: TypeAlias = Callable[[Sequence[Record]], None]

_SECRET_FILE_BYTES_MAX = 4_096


@dataclass(frozen=True, slots=True, kw_only=True)
class DatasetMeasured:
    """What one pass over a data set found. ``record_form`` says what a record is and how it becomes bytes (D3).

    ``normal_root`` is over the records' normal forms (D15), None where they were not made; ``reading`` says by which
    version of the rules files were read (D16).
    """

    name: str
    reading: int
    record_form: str
    records: int
    distinct: int
    size: int
    files: tuple[DatasetFile, ...]
    records_root: bytes
    order_root: bytes | None
    keys_root: bytes | None
    normal_root: bytes | None = None
    normal_fields: tuple[str, ...] = ()
    declared: tuple[DeclaredFile, ...] = ()
    croissant: Croissant | None = None
    notes: tuple[str, ...] = ()

    @property
    def blinded(self) -> bool:
        """Whether the roots are keyed, so that a stranger cannot test guesses against them."""
        return self.keys_root is not None


def measure_dataset(
    path: Path,
    index: Path,
    *,
    options: ReadOptions | None = None,
    blinding: Blinding | None = None,
    croissant: Path | None = None,
    apart: Sequence[Path] = (),
    on_read: OnRead = lambda _count: None,
    on_records: OnRecords = lambda _records: None,
) -> DatasetMeasured:
    """Read every file of a data set once and write its index.

    ``croissant`` describes the files beside it: those it names are the data set's, and their digests are checked.
    Files in ``apart`` may lie in the folder and are no part of the data set: a secret, the facts. ``on_records`` is
    given all records, some at a time.

    Raises:
        OperatingError: DATA-nn, and nothing is left where the index would have been.
    """
    options = options or ReadOptions()
    described = None if croissant is None else open_croissant(croissant)
    notes = Notes()
    sources = select(list_sources(path), [index, *apart, *([] if croissant is None else [croissant])], described)
    if not sources and not options.empty:
        if described is not None:
            refuse("DATA-35", f"{path} holds none of the files that its description names")
        refuse("DATA-35", f"{path} holds no file")
    planned = plan(sources, options, described, notes)
    keying = Keying(blinding=blinding, normal=options.normal, normal_fields=options.normal_fields)
    files, shapes = list[DatasetFile](), SeenShapes()
    read = dict[str, dict[str, bytes]]()
    wants_md5: frozenset[str] = frozenset() if described is None else described.wants_md5
    with IndexWriter(index, order=options.order, normal=options.normal, tmp=options.tmp) as writer:
        for source, form in planned:
            before = writer.total
            with read_source(source, on_read, with_md5=source.name in wants_md5) as reading:
                if form is not None:
                    for records in read_records(source, form, reading, options, notes):
                        keyed = key_records(source.name, records, keying)
                        shapes.merge(keyed.shapes)
                        writer.add(_cut(keyed.exact), _cut(keyed.normal))
                        on_records(records)
            read[source.name] = reading.digests()
            count = None if form is None else writer.total - before
            files.append(DatasetFile(source.name, reading.size, read[source.name]["sha256"], count))
        if not writer.total and not options.empty and options.reading != 1:
            refuse("DATA-35", f"{path} holds no records")
        declared = () if described is None else described.check(read)
        _refuse_mismatches(declared)
        about = MeasuredAs(
            name=path.name or path.resolve().name,
            reading=options.reading,
            record_form=name_forms(planned) + (f" field {options.field}" if options.field is not None else ""),
            normal_fields=options.normal_fields,
            shapes=shapes.result(one_line=all(form in {None, "lines"} for _, form in planned)),
        )
        exact, normal = writer.finish(None if blinding is None else blinding.keys_root(), about, files)
    return replace(_describe(about, files, exact, normal, declared, described), notes=tuple(notes.lines()))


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
        files = opened.files()
        normal = None if opened.normal is None else opened.normal.roots
        declared = () if described is None else described.check({one.name: {"sha256": one.sha256} for one in files})
        _refuse_mismatches(declared)
        return _describe(opened.about, files, roots, normal, declared, described), blinding


def _describe(
    about: MeasuredAs,
    files: Sequence[DatasetFile],
    exact: RecordRoots,
    normal: RecordRoots | None,
    declared: tuple[DeclaredFile, ...],
    croissant: Croissant | None,
) -> DatasetMeasured:
    """Return what was measured, from what an index holds of it."""
    return DatasetMeasured(
        name=about.name,
        reading=about.reading,
        record_form=about.record_form,
        records=exact.total,
        distinct=exact.distinct,
        size=sum(file.size for file in files),
        files=tuple(files),
        records_root=exact.records,
        order_root=exact.order,
        keys_root=exact.keys_root,
        normal_root=None if normal is None else normal.records,
        normal_fields=about.normal_fields,
        declared=declared,
        croissant=croissant,
    )


def _cut(keys: bytes) -> list[bytes]:
    return [keys[at : at + 32] for at in range(0, len(keys), 32)]


def _refuse_mismatches(declared: Sequence[DeclaredFile]) -> None:
    wrong = [one for one in declared if one.checked is DigestCheck.MISMATCH]
    if wrong:
        first = f"{quote(wrong[0].name)}, {wrong[0].why}"
        refuse("DATA-25", f"{len(wrong)} of {len(declared)} files are not what is declared of them: {first}")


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
