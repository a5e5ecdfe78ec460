"""How the files of a data set are read, as options of every command that has to find the records that were attested."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

import typer

from glasslog_cli.lab.emit import with_options
from glasslog_host.errors import refuse
from glasslog_lab.datasets.options import FORMATS, READING, ReadOptions, RecordFormat, Table
from glasslog_lab.datasets.sources import EXPANSION_MAX

Separator = Annotated[
    str | None, typer.Option(help="What stands between the fields of a table: ',', ';', '|', tab ...")
]
Header = Annotated[
    bool | None, typer.Option("--header/--no-header", help="Whether a row of a table names its columns.")
]
ReadingRules = Annotated[
    int, typer.Option(min=1, max=READING, help="Reading version: 1 gives the roots of release 0.1.0, 2 of 0.2.0.")
]
CroissantFile = Annotated[Path | None, typer.Option(help="Its Croissant description: digests in it are checked.")]
Format = Annotated[str, typer.Option(help=f"What records are: {', '.join(FORMATS)}.")]
Field = Annotated[str | None, typer.Option(help="Each record is this one field of a row.")]
Quote = Annotated[str | None, typer.Option(help="The mark around fields of a table, or none.")]
SkipLines = Annotated[int | None, typer.Option(min=0, help="How many lines stand above it.")]
DecimalPoint = Annotated[str | None, typer.Option(help="What separates decimals in a table: '.' or ','.")]
Encoding = Annotated[str | None, typer.Option(help="How text is encoded: utf-8, utf-16, cp1252 ...")]
Secret = Annotated[Path | None, typer.Option("--secret", help="The file of its secret. [default: INDEX.secret]")]
Temporary = Annotated[Path | None, typer.Option(help="Folder for temporary files. [default: the system's]")]
Expansion = Annotated[int, typer.Option(help="How often its size a compressed file may become.")]


def check_format(form: str) -> RecordFormat:
    """Return a format's name; raises OperatingError DATA-13 where there is none of that name."""
    if form not in FORMATS:
        refuse("DATA-13", f"there is no format {form}")
    return form


@dataclass(frozen=True, slots=True)
class DataOptions:
    """What was said when the data set was attested, and has to be said again to come to the same records."""

    format: Format = "auto"
    field: Field = None
    separator: Separator = None
    quote: Quote = None
    header: Header = None
    skip_lines: SkipLines = None
    decimal: DecimalPoint = None
    encoding: Encoding = None
    reading: ReadingRules = READING
    croissant: CroissantFile = None
    expansion: Expansion = EXPANSION_MAX
    tmp: Temporary = None

    def read(self) -> ReadOptions:
        """Return them as readers take them; raises OperatingError DATA-13, DATA-17 or DATA-18."""
        return ReadOptions(
            format=check_format(self.format), field=self.field, encoding=self.encoding, reading=self.reading,
            tmp=self.tmp, expansion_max=self.expansion,
            table=Table(
                separator=self.separator, quote=self.quote, header=self.header, skip=self.skip_lines,
                decimal=self.decimal,
            ),
        )  # fmt: skip


def with_data_options(command: Callable[..., None]) -> Callable[..., None]:
    """Return a command that has the options of ``DataOptions`` in the place of its parameter ``read_as``."""
    return with_options(command, "read_as", DataOptions)
