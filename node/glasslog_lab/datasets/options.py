"""What somebody says about how a data set is to be read, and what its readers have to tell about that."""

from __future__ import annotations

import codecs
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Literal, TypeAlias

from glasslog_host.errors import OperatingError
from glasslog_host.text_files import quote
from glasslog_lab.datasets.sources import EXPANSION_MAX, FoundFile

READING = 3  # of the rules that files are read by (D16): 1 is that of release 0.1.0, 2 that of 0.2.0

RecordFormat: TypeAlias = Literal[
    "auto", "files", "json", "lines", "csv", "tsv", "samples", "members", "parquet", "arrow", "warc", "unzipped"
]  # the last: a ZIP archive's files, each as a file beside it would be; nobody has to say so
FORMATS: tuple[RecordFormat, ...] = (
    "auto", "files", "json", "lines", "csv", "tsv", "samples", "members", "parquet", "arrow", "warc"
)  # fmt: skip
SUFFIXES: Mapping[RecordFormat, tuple[str, ...]] = {
    "json": (".jsonl", ".ndjson", ".json"), "lines": (".jsonl", ".ndjson", ".txt", ".json"), "csv": (".csv",),
    "tsv": (".tsv",), "samples": (".tar",), "members": (".tar",), "parquet": (".parquet",),
    "arrow": (".arrow", ".arrows", ".feather"), "warc": (".warc", ".wet"),
}  # fmt: skip
BY_SUFFIX: Mapping[str, RecordFormat] = {
    ".jsonl": "json", ".ndjson": "json", ".csv": "csv", ".tsv": "tsv", ".tar": "samples", ".parquet": "parquet",
    ".arrow": "arrow", ".arrows": "arrow", ".feather": "arrow",
}  # fmt: skip

Planned: TypeAlias = list[tuple[FoundFile, RecordFormat | None]]  # what each file is read as; None: it has no records
Above: TypeAlias = tuple[tuple[str, str | None], ...]  # columns by name, each with the value that all rows have
_LINES_MAX = 30  # of notes
SEPARATORS = {
    "\\t": "\t", "comma": ",", "semicolon": ";", "tab": "\t", "pipe": "|", "colon": ":", "space": " ", "tilde": "~",
    "caret": "^", "ctrl-a": "\x01",
}  # fmt: skip
QUOTES = ('"', "'", '\\"', "none")


@dataclass(frozen=True, slots=True, kw_only=True)
class Table:
    """How a table of text is written. None: to be told from the file, or asked for.

    ``separator`` is a character or its name in ``SEPARATORS``; ``quote`` one of ``QUOTES``: the mark around fields,
    with a backslash where one stands before marks in the text. ``skip`` counts lines above the first row.

    Raises:
        OperatingError: DATA-18 there is no such separator, mark or decimal point.
    """

    separator: str | None = None
    quote: str | None = None
    header: bool | None = None
    skip: int | None = None
    decimal: str | None = None

    @property
    def between(self) -> str | None:
        """The character between fields, where somebody said it."""
        return None if self.separator is None else SEPARATORS.get(self.separator, self.separator)

    def __post_init__(self) -> None:
        mark = self.between
        if mark is not None and (len(mark) != 1 or mark in "\"'\r\n\0\\" or mark.isalnum()):
            step = f"name one character, or one of {', '.join(name for name in SEPARATORS if name.isalpha())}"
            raise OperatingError("DATA-18", f"{quote(self.separator)} separates no fields", step)
        if self.quote not in {None, *QUOTES}:
            step = f"name one of {' '.join(QUOTES)}"
            raise OperatingError("DATA-18", f"{quote(self.quote)} marks no fields", step)
        if self.decimal not in {None, ".", ","}:
            raise OperatingError(
                "DATA-18", f"{quote(self.decimal)} separates no decimals", "say --decimal . or --decimal ,"
            )


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadOptions:
    """How records are told apart. ``field``: each record is one field of a row alone. ``tmp``: for temporary files.

    ``normal``: their normal forms get a root of their own, made from ``normal_fields`` alone where some are named.
    ``above``: columns that the folders of the file at hand give its rows (D18), which nobody has to say.
    """

    format: RecordFormat = "auto"
    reading: int = READING
    field: str | None = None
    table: Table = Table()
    encoding: str | None = None
    order: bool = True
    normal: bool = True
    normal_fields: tuple[str, ...] = ()
    empty: bool = False  # a data set without a record is meant
    texts: bool = False  # the content of every text is wanted, also of those that nothing else needs
    tmp: Path | None = None
    expansion_max: int = EXPANSION_MAX
    above: Above = ()

    def __post_init__(self) -> None:
        if self.encoding is not None and not _is_encoding(self.encoding):
            step = "name one such as utf-16, cp1252 (Windows, western), cp1251, cp932 (Japanese), gb18030, big5, cp949"
            raise OperatingError("DATA-17", f"there is no encoding {quote(self.encoding)}", step)


def _is_encoding(name: str) -> bool:
    try:
        codecs.getincrementaldecoder(name)
        return "a,1\n".encode(name).decode(name) == "a,1\n"
    except (LookupError, ValueError):
        return False


class Notes:
    """Collects facts about how files were taken. ``read_otherwise`` is true once rules 1 would give another root (D16).

    ``new``: they refused these files together, whatever they made of each. ``contents``: the kinds of content
    that readers found in records (D29).
    """

    def __init__(self) -> None:
        self._files = dict[str, dict[str, None]]()  # by fact, the names of the files in their order
        self.read_otherwise = False
        self.new = False
        self.contents = set[str]()

    def add(self, fact: str, name: str, *, read_otherwise: bool = False) -> None:
        """Take note of ``fact`` about a file, once; ``read_otherwise``: rules 1 took this file too, but otherwise."""
        self._files.setdefault(fact, {})[name] = None
        self.read_otherwise |= read_otherwise

    def merge(self, later: Notes) -> None:
        """Take note of what a reader told another afterwards."""
        for fact, names in later._files.items():
            self._files.setdefault(fact, {}).update(names)
        self.read_otherwise |= later.read_otherwise
        self.contents |= later.contents

    def take(self) -> Notes:
        """Return the facts so far, and forget them."""
        taken = Notes()
        taken._files, taken.read_otherwise, self._files = self._files, self.read_otherwise, {}
        taken.contents = set(self.contents)
        return taken

    def as_plain(self) -> tuple[dict[str, dict[str, None]], bool, list[str]]:
        """Return what readers told, as JSON can hold it."""
        return self._files, self.read_otherwise, sorted(self.contents)

    @classmethod
    def from_plain(cls, plain: tuple[dict[str, dict[str, None]], bool, list[str]]) -> Notes:
        """Return the notes that ``as_plain`` told of."""
        notes = cls()
        notes._files, notes.read_otherwise, notes.contents = plain[0], plain[1], set(plain[2])
        return notes

    def lines(self) -> list[str]:
        """Return a line for each fact, with the first file that it is about and how many more."""
        found = [
            f"{quote(next(iter(names)))}{f' and {len(names) - 1} more' if len(names) > 1 else ''}: {fact}"
            for fact, names in self._files.items()
        ]
        if len(found) > _LINES_MAX:
            found[_LINES_MAX:] = [f"and {len(found) - _LINES_MAX} more facts about other files"]
        if self.read_otherwise and not self.new:
            found.append("the first release read this otherwise, so its root was another: --reading 1 makes that again")
        return found
