"""Decide which files of a dataset hold records, and in which format (specs/protocol/datasets.md, D3 and D18).

With ``--reading 1``, formats are chosen by file names alone (D16).
"""

from __future__ import annotations

import json
import re
from codecs import BOM_UTF8
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, cast

from glasslog_artifacts.datasets.options import (
    BY_SUFFIX,
    SUFFIXES,
    CsvOptions,
    ReaderNotes,
    ReadOptions,
    ReadPlan,
    RecordFormat,
)
from glasslog_artifacts.datasets.readers.file_roles import (
    FileRole,
    classify_files,
    describes_files,
    find_versioned,
    is_beside_rows,
)
from glasslog_artifacts.datasets.readers.json_reader import has_json_records, holds_values
from glasslog_artifacts.datasets.readers.magic_bytes import detect_container, identify_format, is_text
from glasslog_artifacts.datasets.readers.source_files import (
    ByteStream,
    Opener,
    SourceFile,
    expand,
    find_compression,
    find_suffix,
    open_source,
    split_compression,
)
from glasslog_artifacts.datasets.readers.text_encoding import TEXT_HEAD_BYTES
from glasslog_artifacts.datasets.record_digests import RECORD_BYTES_MAX
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote

if TYPE_CHECKING:
    from glasslog_artifacts.datasets.croissant import Croissant
    from glasslog_artifacts.datasets.readers.zip_archive import ZipArchive


_BY_SUFFIX_V1: Mapping[str, RecordFormat] = {
    suffix: form
    for suffix, form in BY_SUFFIX.items()
    if form != "arrow"  # read from version 2 on
}
_SUFFIXES_V1 = {suffix for suffixes in SUFFIXES.values() for suffix in suffixes}
Forms = dict[str, RecordFormat | None]

RECORD_FORMS: Mapping[RecordFormat, str] = {
    "files": "file:bytes",
    "json": "jsonl:json",
    "lines": "line:bytes",
    "csv": "csv:json",
    "tsv": "tsv:json",
    "samples": "tar:sample",
    "members": "tar:bytes",
    "parquet": "parquet:json",
    "arrow": "arrow:json",
    "unzipped": "zip:bytes",
    "warc": "warc:bytes",
}
_WITH_FIELDS = {None, "json", "csv", "tsv", "parquet", "arrow"}
_TEXT = {"json", "lines", "csv", "tsv"}
_WHOLE = {None, "files", "unzipped"}
_OWN_RULE = {".json", ".txt"}  # whether these hold JSON records depends on the files beside them
_NUMBERS = re.compile(r"[0-9]+")
_STATE = "state.json"
_STATE_BYTES_MAX = 64 << 20
_SAVED = {"dataset_dict.json", "dataset_info.json", _STATE}  # beside the Arrow files of `save_to_disk`


def plan_v1(sources: Sequence[SourceFile], form: RecordFormat, *, described: bool) -> ReadPlan:
    """Return each file's format as ``--reading 1`` chooses it; None if it has no records of the requested format.

    Raises:
        OperatingError: DATA-13 the format is ambiguous, or is Arrow or WARC.
    """
    if form in {"arrow", "warc"}:
        refuse(
            "DATA-13",
            f"reading version 1 reads no {'Arrow' if form == 'arrow' else 'WARC'} files",
            "leave --reading out",
        )
    found: ReadPlan
    if form not in {"auto", "files"}:
        suffixes = SUFFIXES[form]
        found = [
            (source, form if len(sources) == 1 or _find_suffix_v1(source.name) in suffixes else None)
            for source in sources
        ]
        if all(own is None for _, own in found):
            refuse("DATA-13", f"none of the {len(sources)} files ends in {' or '.join(suffixes)}")
        return found
    if form == "files":
        return [(source, "files") for source in sources]
    found = [(source, _BY_SUFFIX_V1.get(_find_suffix_v1(source.name))) for source in sources]
    others = [source for source, own in found if own is None]
    if len(others) == len(found):
        return [(source, "files") for source in sources]
    if others and not described:
        refuse("DATA-13", f"{quote(others[0].name)} is not in a record format, but other files are")
    return found


def find_compression_v1(name: str) -> str:
    """Return a file's compression suffix if ``--reading 1`` supports it (gzip or zstd)."""
    compression = split_compression(name)[1]
    return compression if compression == ".gz" or name.lower().endswith(".zst") else ""


def _lacks_unpacker_v1(name: str) -> bool:
    """Return whether ``--reading 1`` cannot decompress a file and therefore reads its raw bytes."""
    return name.lower().endswith(".zip") or find_compression_v1(name) != split_compression(name)[1]


def _find_suffix_v1(name: str) -> str:
    suffix = find_suffix(name)
    return suffix if suffix in _SUFFIXES_V1 and not _lacks_unpacker_v1(name) else ""


def plan(
    sources: Sequence[SourceFile], options: ReadOptions, described: Croissant | None, notes: ReaderNotes
) -> ReadPlan:
    """Return the dataset's files, each with its format, or None if it holds no records.

    Raises:
        OperatingError: DATA-10 an incomplete file; DATA-13 an ambiguous format, or an option for a format that no file
            has; DATA-19 as ``open_archive``; DATA-27 a field of records that have no fields.
    """
    is_described = described is not None
    if options.reading == 2 and options.format == "warc":
        refuse("DATA-13", "reading version 2 reads no WARC files", "leave --reading out")
    if options.reading == 1:
        planned = plan_v1(sources, options.format, described=is_described)
    else:
        planner = _Planner(options, notes, open_source, is_described=is_described, is_sole=len(sources) == 1)
        planned = planner.plan(sources)
        if options.format not in {"auto", "files"} and planned and not any(form for _, form in planned):
            packed = " nor of those in archives" if any(_is_zip(source.name) for source in sources) else ""
            suffixes = " or ".join(SUFFIXES[options.format])
            refuse("DATA-13", f"none of the {len(planned)} files{packed} ends in {suffixes}")
    _check_options(planned, options)
    return planned


def plan_members(archive: ZipArchive, options: ReadOptions, notes: ReaderNotes) -> ReadPlan:
    """Return the format of each member of a ZIP archive; raises as ``plan``."""
    nested = next((file.name for file in archive.files if _is_zip(file.name)), None)
    if nested is not None and options.format != "members":
        step = "unpack the outer archive and attest the folder"
        raise OperatingError("DATA-19", f"{quote(nested)} is an archive in an archive", step)
    inner = replace(options, format="files") if options.format == "members" else options
    return _Planner(inner, notes, archive.open, is_described=False, is_sole=False).plan(archive.files)


def name_forms(planned: ReadPlan) -> str:
    """Return a dataset's record form, such as ``jsonl:json``: what a record is and how it is serialised (D3)."""
    return "+".join(sorted({RECORD_FORMS[form] for _, form in planned if form is not None})) or RECORD_FORMS["files"]


class _Planner:
    """The format detection for a folder or an archive.

    ``is_sole`` is true if the user named a single file, ``is_described`` if a Croissant description selects the files.
    """

    def __init__(
        self, options: ReadOptions, notes: ReaderNotes, opener: Opener, *, is_described: bool, is_sole: bool
    ) -> None:
        self._options, self._notes, self._open = options, notes, opener
        self._is_described, self._is_sole = is_described, is_sole

    def plan(self, sources: Sequence[SourceFile]) -> ReadPlan:
        """Return the files that belong to the dataset, each with its format."""
        names, plain = [source.name for source in sources], FileRole.DATA
        roles = {name: role for name, role in zip(names, classify_files(names), strict=True) if role is not plain}
        leftovers, documents = set[str](), set[str]()
        for name, role in roles.items():
            if role is FileRole.LEFT:
                self._notes.add("left there by a tool; not part of the dataset", name)
                leftovers.add(name)
            elif role is FileRole.PARTIAL:
                self._refuse_partial(name)
            elif not self._is_sole:
                documents.add(name)
        kept = [source for source in sources if source.name not in leftovers] if leftovers else sources
        if self._options.format == "files":
            return [(source, "files") for source in kept]
        if ".arrow" in "\n".join(names).lower() and any(find_suffix(name) == ".arrow" for name, _ in kept):
            documents |= {source.name for source in kept if source.name.rpartition("/")[2] in _SAVED}
            kept = self._drop_stale(kept)
        data = [source for source in kept if source.name not in documents] if documents else kept
        forms = self._detect_formats(data) if self._options.format == "auto" else self._match(data)
        for name in sorted(documents):
            self._notes.add("documentation of the dataset; not a record", name)
        return [(source, forms.get(source.name)) for source in kept]

    def _refuse_partial(self, name: str) -> None:
        if self._options.format == "files" or (self._is_sole and self._options.format != "auto"):
            return
        step = "finish it or delete it; --format files takes it as it is"
        raise OperatingError("DATA-10", f"{quote(name)} is named like an unfinished download or job", step)

    def _drop_stale(self, sources: Sequence[SourceFile]) -> list[SourceFile]:
        """Drop Arrow files that the ``state.json`` next to them does not list: they are from an earlier save.

        Raises:
            OperatingError: DATA-10 a listed file is missing, DATA-13 the state selects rows instead of files.
        """
        there, stale = {source.name for source in sources}, set[str]()
        for source in sources:
            folder, slash, last = source.name.rpartition("/")
            if last != _STATE or (named := _read_state(source, self._open)) is None:
                continue
            listed = {f"{folder}{slash}{name}" for name in named}
            if absent := sorted(listed - there):
                refuse("DATA-10", f"{quote(absent[0])} is missing, although {quote(source.name)} names it")
            stale |= {path for path in there if path.endswith(".arrow") and path.rpartition("/")[0] == folder} - listed
        for name in sorted(stale):
            self._notes.add("not listed in the state.json beside it; not part of the dataset", name)
        return [source for source in sources if source.name not in stale]

    def _match(self, data: Sequence[SourceFile]) -> Forms:
        """Return each file's format when the user chose a format."""
        suffixes = SUFFIXES[self._options.format]
        others = [] if self._is_sole else [source for source in data if self._find_suffix(source) not in suffixes]
        forms, detected = Forms(), self._detect_all(others)
        for source in data:
            if _is_zip(source.name):
                forms[source.name] = self._look_into(source)
            elif (
                self._is_sole
                or self._find_suffix(source) in suffixes
                or detected.get(source.name) == self._options.format
            ):
                forms[source.name] = self._options.format
            if forms.get(source.name) is None:
                self._notes.add(f"no records, because its name does not end in {' or '.join(suffixes)}", source.name)
        return forms

    def _detect_formats(self, data: Sequence[SourceFile]) -> Forms:
        """Detect each file's format; raises OperatingError DATA-13 if files of rows are mixed with other data."""
        if not self._is_described and (kept := find_versioned(source.name for source in data)) is not None:
            fact = f"the folder is {kept[0]}, whose history determines which files are current"
            raise OperatingError("DATA-13", fact, kept[1])
        forms = self._detect_by_names(data)
        self._add_detected(data, forms)
        if not any(self._has_content(source) for source in data):
            return {name: None if form in _WHOLE else form for name, form in forms.items()}
        rows = [name for name, form in forms.items() if form not in _WHOLE]
        beside = [file for file in data if rows and forms[file.name] in _WHOLE and not is_beside_rows(file.name)]
        if rows and self._is_described:
            return forms
        if not rows or (beside and all(map(describes_files, rows))):
            for name in rows:
                fact = "describes the files beside it and is not a record; --format csv or json takes its rows"
                self._notes.add(fact, name)
            return {name: None if name in rows else "unzipped" if form else "files" for name, form in forms.items()}
        if beside:
            self._ask(beside[0], rows[0], forms[rows[0]])
        return forms

    def _detect_by_names(self, data: Sequence[SourceFile]) -> Forms:
        """Return the formats that file names indicate; JSON files are judged by their content."""
        forms = Forms()
        for file in data:
            forms[file.name] = self._look_into(file) if _is_zip(file.name) else BY_SUFFIX.get(find_suffix(file.name))
        if self._is_described and any(forms.values()):
            return forms
        has_rows = not _WHOLE.issuperset(forms.values())
        closer = [file for file in data if forms[file.name] or not (has_rows and is_beside_rows(file.name))]
        unknown = [file for file in closer if forms[file.name] is None]
        if has_json_records(unknown, self._open, alone=len(closer) == 1, reading=self._options.reading):
            forms.update((file.name, "json") for file in unknown)
        return forms

    def _find_suffix(self, source: SourceFile) -> str:
        return find_suffix(source.name, self._options.reading)

    def _add_detected(self, data: Sequence[SourceFile], forms: Forms) -> None:
        """Add the formats detected from content, unless the dataset's other files are each one whole record."""
        if self._options.reading < 3:
            return
        unknown = [file for file in data if forms[file.name] is None]
        if not (detected := self._detect_all(unknown, skip_auxiliary=not self._is_sole)):
            return
        has_others = any(name not in detected and not is_beside_rows(name) for name, _ in unknown)
        stays_whole = has_others and _WHOLE.issuperset(forms.values())
        for name, form in detected.items():
            if stays_whole:
                self._notes.add(
                    f"taken whole as one record, like the files beside it; --format {form} reads the records in it",
                    name,
                )
            else:
                forms[name] = form
                self._notes.add(f"read as {form}, by its content", name)

    def _detect_all(self, sources: Sequence[SourceFile], *, skip_auxiliary: bool = False) -> Forms:
        """Detect formats by content. After one file without records, other files with its suffix are skipped."""
        found, plain = Forms(), set[str]()
        for source in sources if self._options.reading > 2 else ():
            suffixes = source.name.rpartition("/")[2].partition(".")[2]
            if suffixes in plain or (kind := _NUMBERS.sub("", ".".join(suffixes.split(".")[-2:]))) in plain:
                continue
            if skip_auxiliary and is_beside_rows(source.name):
                continue
            if (form := self._detect(source)) is None:
                plain.add(kind)
            else:
                found[source.name] = form
        return found

    def _detect(self, source: SourceFile) -> RecordFormat | None:
        suffix = self._find_suffix(source)
        named: RecordFormat | None = "warc" if suffix in SUFFIXES["warc"] else BY_SUFFIX.get(suffix)
        try:
            with self._open(source) as file:
                compression = find_compression(source.name, file.head, self._options.reading)
                stream = expand(source.name, compression, file)
                head = stream.peek(TEXT_HEAD_BYTES)
                if (form := detect_container(head) or named) is not None or suffix in _OWN_RULE:
                    return form
                if not (is_text(head) and head.removeprefix(BOM_UTF8).startswith(b"{")):
                    return None
                head = head if head.count(b"\n") > 1 else stream.peek(RECORD_BYTES_MAX)
        except OSError, OperatingError:
            return named  # the reader will report the error
        return "json" if holds_values(head.decode("utf-8-sig", "replace"), objects=True) else None

    def _has_content(self, source: SourceFile) -> bool:
        with self._open(source) as stream:
            return stream.head != b""

    def _ask(self, other: SourceFile, rows: str, form: RecordFormat | None) -> None:
        with self._open(other) as stream:
            found = identify_format(other.name, stream.head)
        what = "is not in a record format" if found is None else f"is {found.what}"
        step = f"add --format {form} to take the rows alone, or --format files to take each file as one record"
        fact = f"{quote(other.name)} {what}, and other files hold rows, such as {quote(rows)}"
        raise OperatingError("DATA-13", fact, step)

    def _look_into(self, source: SourceFile) -> RecordFormat | None:
        """Return the single format of a ZIP archive's members."""
        from glasslog_artifacts.datasets.readers.zip_archive import open_archive

        with (
            open_source(source) as reading,
            reading.borrow() as stream,
            open_archive(source.name, stream, self._options) as archive,
        ):
            planned = plan_members(archive, self._options, self._notes)
        forms: set[RecordFormat] = {form for _, form in planned if form is not None}
        if len(forms) > 1:
            step = f"unpack it, or add --format {min(forms)}"
            raise OperatingError("DATA-13", f"{quote(source.name)} holds {' and '.join(sorted(forms))}", step)
        if "files" in forms or (not forms and self._options.format == "auto"):
            return "unzipped"
        return next(iter(forms), None)


def _check_options(planned: ReadPlan, options: ReadOptions) -> None:
    """Refuse options that apply to none of the formats found, before anything is read."""
    forms = {form for _, form in planned if form is not None}
    chosen = options.field if options.field is not None else next(iter(options.normal_fields), None)
    if chosen is not None:
        allowed = _WITH_FIELDS if options.field is not None else _WITH_FIELDS | {"samples"}
        for source, form in planned:
            if form not in allowed:
                fact = f"{quote(source.name)} is read as {form}, and such records have no field {quote(chosen)}"
                step = "leave the field out, or choose a row format with --format"
                raise OperatingError("DATA-27", fact, step)
    if options.table != CsvOptions() and forms.isdisjoint({"csv", "tsv"}):
        step = "leave the CSV options out, or add --format csv"
        raise OperatingError("DATA-13", "no file is read as CSV or TSV", step)
    if options.encoding is not None and forms.isdisjoint(_TEXT):
        step = "leave --encoding out, or add --format csv, json or lines"
        raise OperatingError("DATA-13", "no file is read as text", step)


def _is_zip(name: str) -> bool:
    return name.lower().endswith(".zip")


def _read_state(source: SourceFile, opener: Opener) -> list[str] | None:
    """Return the files that a Hugging Face ``state.json`` lists; None if another program wrote it."""
    try:
        with opener(source) as stream:
            read: object = json.loads(ByteStream(iter(stream.read, b"")).read(_STATE_BYTES_MAX))
    except ValueError, RecursionError:
        return None
    state = cast("dict[str, object]", read) if isinstance(read, dict) else {}
    files = state.get("_data_files")
    if not isinstance(files, list):
        return None
    if state.get("_indices_data_files") or state.get("_indices_files"):
        step = "load the dataset, call flatten_indices(), save it again and attest that"
        raise OperatingError("DATA-13", f"{quote(source.name)} selects only some rows of its data files", step)
    entries = [cast("dict[str, object]", entry) for entry in cast("list[object]", files) if isinstance(entry, dict)]
    return [name for entry in entries if isinstance(name := entry.get("filename"), str)]
