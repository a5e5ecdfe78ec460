"""The options that say how a dataset's files are split into records, shared by all commands that read datasets."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, fields
from pathlib import Path
from typing import Annotated

import typer

from glasslog_artifacts.datasets.options import FORMATS, READING, CsvOptions, ReadOptions, RecordFormat
from glasslog_artifacts.datasets.readers.source_files import EXPANSION_MAX
from glasslog_cli.options import with_headings, with_options
from glasslog_host.errors import refuse

Secret = Annotated[
    Path | None,
    typer.Option(
        "--secret",
        help="The file with the dataset's secret. Default: INDEX.secret, or ./NAME.secret for a URL that ends in NAME.",
    ),
]
Contact = Annotated[
    str | None, typer.Option(metavar="EMAIL|URL", help="Where people send questions about the data. It is published.")
]


def check_format(form: str) -> RecordFormat:
    """Return a valid record format, or raise OperatingError DATA-13."""
    if form not in FORMATS:
        refuse("DATA-13", f"unknown record format {form}")
    return form


@dataclass(frozen=True, slots=True)
class DataOptions:
    """The reading options. They must match those given when the dataset was attested, or the records differ."""

    format: Annotated[str, typer.Option(help=f"The record format: {', '.join(FORMATS)}.")] = "auto"
    field: Annotated[str | None, typer.Option(help="Use only this field of each row as the record.")] = None
    separator: Annotated[str | None, typer.Option(help="A table's field separator: ',', ';', '|', tab ...")] = None
    quote: Annotated[str | None, typer.Option(help="A table's quote character, or none.")] = None
    header: Annotated[bool | None, typer.Option("--header/--no-header", help="Whether a table has a header row.")] = (
        None
    )
    skip_lines: Annotated[int | None, typer.Option(min=0, help="The number of lines to skip before a table.")] = None
    decimal: Annotated[str | None, typer.Option(help="A table's decimal separator: '.' or ','.")] = None
    encoding: Annotated[str | None, typer.Option(help="The text encoding: utf-8, utf-16, cp1252 ...")] = None
    reading: Annotated[
        int,
        typer.Option(
            min=1,
            max=READING,
            help="The version of the rules that split files into records. Give an earlier one to recompute a "
            "logged root.",
        ),
    ] = READING
    croissant: Annotated[
        Path | None, typer.Option(help="A Croissant description of the dataset. Its digests are checked.")
    ] = None
    expansion: Annotated[int, typer.Option(help="The largest allowed ratio of decompressed to compressed size.")] = (
        EXPANSION_MAX
    )
    tmp: Annotated[Path | None, typer.Option(help="The folder for temporary files. Default: the system's.")] = None

    def read(self) -> ReadOptions:
        """Convert the options for the dataset readers; raise OperatingError DATA-13, DATA-17 or DATA-18 if invalid."""
        return ReadOptions(
            format=check_format(self.format),
            field=self.field,
            encoding=self.encoding,
            reading=self.reading,
            tmp=self.tmp,
            expansion_max=self.expansion,
            table=CsvOptions(
                separator=self.separator,
                quote=self.quote,
                header=self.header,
                skip=self.skip_lines,
                decimal=self.decimal,
            ),
        )


def with_data_options(command: Callable[..., None]) -> Callable[..., None]:
    """Replace a command's parameter ``read_as`` with the options of ``DataOptions``."""
    names = " ".join(option.name for option in fields(DataOptions))
    return with_headings({"Input format": names})(with_options(command, "read_as", DataOptions))
