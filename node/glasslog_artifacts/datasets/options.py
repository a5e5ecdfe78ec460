"""Options that say how a dataset's files are split into records, and the notes that readers report back."""

from __future__ import annotations

import codecs
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from glasslog_artifacts.datasets.readers.source_files import EXPANSION_MAX, SourceFile
from glasslog_host.errors import OperatingError
from glasslog_host.text_files import quote

READING = 3  # the current reading version (D16)

type RecordFormat = Literal[
    "auto", "files", "json", "lines", "csv", "tsv", "samples", "members", "parquet", "arrow", "warc", "unzipped"
]  # "unzipped" is internal: each member of a ZIP archive is one record
FORMATS: tuple[RecordFormat, ...] = (
    "auto",
    "files",
    "json",
    "lines",
    "csv",
    "tsv",
    "samples",
    "members",
    "parquet",
    "arrow",
    "warc",
)
SUFFIXES: Mapping[RecordFormat, tuple[str, ...]] = {
    "json": (".jsonl", ".ndjson", ".json"),
    "lines": (".jsonl", ".ndjson", ".txt", ".json"),
    "csv": (".csv",),
    "tsv": (".tsv",),
    "samples": (".tar",),
    "members": (".tar",),
    "parquet": (".parquet",),
    "arrow": (".arrow", ".arrows", ".feather"),
    "warc": (".warc", ".wet"),
}
BY_SUFFIX: Mapping[str, RecordFormat] = {
    ".jsonl": "json",
    ".ndjson": "json",
    ".csv": "csv",
    ".tsv": "tsv",
    ".tar": "samples",
    ".parquet": "parquet",
    ".arrow": "arrow",
    ".arrows": "arrow",
    ".feather": "arrow",
}

type ReadPlan = list[tuple[SourceFile, RecordFormat | None]]  # each file's format; None if it has no records
type PartitionColumns = tuple[tuple[str, str | None], ...]  # partition columns, as (name, value)
_LINES_MAX = 30  # of notes
SEPARATORS = {
    "\\t": "\t",
    "comma": ",",
    "semicolon": ";",
    "tab": "\t",
    "pipe": "|",
    "colon": ":",
    "space": " ",
    "tilde": "~",
    "caret": "^",
    "ctrl-a": "\x01",
}
QUOTES = ('"', "'", '\\"', "none")


@dataclass(frozen=True, slots=True, kw_only=True)
class CsvOptions:
    """The dialect of a CSV or TSV file. An option left at None is detected; an ambiguous file is refused.

    Args:
        separator: The character between fields, or its name, such as ``comma``, ``semicolon``, ``tab`` or ``pipe``.
        quote: The quote character: a double quote, an apostrophe, a backslash followed by a double quote if quotes
            inside fields are escaped that way, or ``none``.
        header: Whether the first row names the columns.
        skip: The number of lines before the first row.
        decimal: The decimal separator, ``.`` or ``,``.

    Raises:
        OperatingError: DATA-18 the separator, quote or decimal separator is invalid.
    """

    separator: str | None = None
    quote: str | None = None
    header: bool | None = None
    skip: int | None = None
    decimal: str | None = None

    @property
    def between(self) -> str | None:
        """The separator character, if one was given."""
        return None if self.separator is None else SEPARATORS.get(self.separator, self.separator)

    def __post_init__(self) -> None:
        character = self.between
        if character is not None and (len(character) != 1 or character in "\"'\r\n\0\\" or character.isalnum()):
            step = f"name one character, or one of {', '.join(name for name in SEPARATORS if name.isalpha())}"
            raise OperatingError("DATA-18", f"{quote(self.separator)} is not a valid separator", step)
        if self.quote not in {None, *QUOTES}:
            step = f"name one of {' '.join(QUOTES)}"
            raise OperatingError("DATA-18", f"{quote(self.quote)} is not a valid quote character", step)
        if self.decimal not in {None, ".", ","}:
            raise OperatingError(
                "DATA-18", f"{quote(self.decimal)} is not a valid decimal separator", "use --decimal . or --decimal ,"
            )


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadOptions:
    """Options that say how a dataset's files are split into records.

    Args:
        format: The record format, such as ``json``, ``csv``, ``parquet``, ``lines`` or ``files``; ``auto`` detects it.
        reading: The reading version. To recompute a logged root, give the version that its attestation names.
        field: The field of each row to use as the record, instead of the whole row.
        table: The dialect of CSV and TSV files.
        encoding: The encoding of text files without a byte order mark.
        order: Whether to commit to the order of the records too.
        normal: Whether to commit to the records' normal forms too, which survive re-saving by another program.
        normal_fields: The fields that make up a normal form; by default all.
        empty: Whether to accept a dataset without records.
        texts: Internal: whether to keep the content of every text, for the n-gram index.
        tmp: The folder for temporary files.
        expansion_max: The largest allowed ratio of decompressed to compressed size.
        above: Internal: the partition columns of the file being read (D18).

    Raises:
        OperatingError: DATA-17 the encoding is unknown.
    """

    format: RecordFormat = "auto"
    reading: int = READING
    field: str | None = None
    table: CsvOptions = CsvOptions()
    encoding: str | None = None
    order: bool = True
    normal: bool = True
    normal_fields: tuple[str, ...] = ()
    empty: bool = False
    texts: bool = False
    tmp: Path | None = None
    expansion_max: int = EXPANSION_MAX
    above: PartitionColumns = ()

    def __post_init__(self) -> None:
        if self.encoding is not None and not _is_encoding(self.encoding):
            step = "name one such as utf-16, cp1252 (Windows, western), cp1251, cp932 (Japanese), gb18030, big5, cp949"
            raise OperatingError("DATA-17", f"there is no encoding {quote(self.encoding)}", step)


def _is_encoding(name: str) -> bool:
    try:
        codecs.getincrementaldecoder(name)
        return "a,1\n".encode(name).decode(name) == "a,1\n"
    except LookupError, ValueError:
        return False


class ReaderNotes:
    """Notes for the user on how files were read.

    ``contents`` are the content kinds found in the records (D29).
    """

    def __init__(self) -> None:
        self._files = dict[str, list[str]]()  # file names by note; `lines` drops repeats, which keeps merging cheap
        self.contents = set[str]()

    def add(self, fact: str, name: str) -> None:
        """Add a note about a file, once."""
        if not (names := self._files.setdefault(fact, [])) or names[-1] != name:
            names.append(name)

    def merge(self, later: ReaderNotes) -> None:
        """Append the notes of a later part of the dataset."""
        for fact, names in later._files.items():
            self._files.setdefault(fact, []).extend(names)
        self.contents |= later.contents

    def take(self) -> ReaderNotes:
        """Return the notes so far, and clear them."""
        taken = ReaderNotes()
        taken._files, self._files = self._files, {}
        taken.contents = set(self.contents)
        return taken

    def as_plain(self) -> tuple[dict[str, list[str]], list[str]]:
        """Return the notes in a form that JSON can store."""
        return self._files, sorted(self.contents)

    @classmethod
    def from_plain(cls, plain: tuple[dict[str, list[str]], list[str]]) -> ReaderNotes:
        """Restore notes from the result of ``as_plain``."""
        notes = cls()
        notes._files, contents = plain
        notes.contents = set(contents)
        return notes

    def lines(self) -> list[str]:
        """Return a line for each note, with the first file that it concerns and the number of others."""
        found = [
            f"{quote(names[0])}{f' and {others} more' if (others := len(set(names)) - 1) else ''}: {fact}"
            for fact, names in self._files.items()
        ]
        if len(found) > _LINES_MAX:
            found[_LINES_MAX:] = [f"and {len(found) - _LINES_MAX} more notes about other files"]
        return found
