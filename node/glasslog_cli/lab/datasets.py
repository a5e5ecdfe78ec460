"""``attest dataset``: what a data set consists of, measured and declared (specs/datasets.md)."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from glasslog_api import attesting_datasets
from glasslog_cli.lab.cases import CaseBeside
from glasslog_cli.lab.data_options import (
    CroissantFile,
    DecimalPoint,
    Encoding,
    Expansion,
    Field,
    Format,
    Header,
    Quote,
    ReadingRules,
    Secret,
    Separator,
    SkipLines,
    Temporary,
    check_format,
)
from glasslog_cli.lab.emit import Destination, check_destination, emit, with_destination
from glasslog_cli.lab.lookup import LookedUpIn, TrustedIn
from glasslog_cli.location_parameters import location_argument
from glasslog_cli.output import print_error
from glasslog_lab.datasets.options import READING, ReadOptions, Table
from glasslog_lab.datasets.sources import EXPANSION_MAX
from glasslog_lab.overlap.index import ONE_IN
from glasslog_lab.progress import show_stages

IndexFile = Annotated[
    Path | None, typer.Option(help="Where to write its index, for proofs later. [default: NAME.records here]")
]
FromIndex = Annotated[
    Path | None, typer.Option(help="Instead of a data set: an index of it, made before. Nothing else is read.")
]
NormalFields = Annotated[
    list[str] | None,
    typer.Option(help="Make the normal form of this field alone; again for more. [default: all fields]"),
]
NormalForms = Annotated[bool, typer.Option("--normal/--no-normal", help="Commit to the records' normal forms too.")]
Plain = Annotated[
    bool, typer.Option("--plain", help="No secret: who has the data can compute the roots, and others can guess.")
]
DerivedFrom = Annotated[
    list[str] | None, typer.Option(help="A data set it was made from, by its statement; again for more.")
]
RightsStated = Annotated[
    list[str] | None, typer.Option(help="A statement of rights that covers it, by file or id; again for more.")
]
Overlap = Annotated[
    bool,
    typer.Option(
        "--overlap", help="Also make an index of its word sequences, in which others' texts can be looked up."
    ),
]
Jobs = Annotated[int | None, typer.Option(min=1, max=1_024, help="How many processors work. [default: all]")]
Scheduler = Annotated[
    str | None, typer.Option(metavar="tcp://HOST:PORT", help="A Dask cluster whose workers see the same files.")
]
UseCache = Annotated[
    bool, typer.Option("--cache/--no-cache", help="Keep the index, and read no file, where nothing has changed.")
]
OneIn = Annotated[int, typer.Option(min=1, max=1 << 32, help="With --overlap: keep one in so many sequences.")]


@with_destination
def attest_dataset(  # noqa: PLR0913, PLR0917  Typer's manner: an option is an argument
    path: Annotated[str | None, location_argument("A dataset: a file or a folder.", dataset=True)] = None,
    index: IndexFile = None,
    from_index: FromIndex = None,
    format: Format = "auto",  # noqa: A002  the option's name
    field: Field = None,
    separator: Separator = None,
    quote: Quote = None,
    header: Header = None,
    skip_lines: SkipLines = None,
    decimal: DecimalPoint = None,
    encoding: Encoding = None,
    normal_field: NormalFields = None,
    normal: NormalForms = True,
    reading: ReadingRules = READING,
    empty: Annotated[bool, typer.Option("--empty", help="It has no records, and that is meant.")] = False,
    plain: Plain = False,
    secret: Secret = None,
    facts: Annotated[Path | None, typer.Option(help="What you declare about it, TOML.")] = None,
    croissant: CroissantFile = None,
    name: Annotated[str | None, typer.Option(help="Its title.")] = None,
    version: Annotated[str | None, typer.Option(help="Its version.")] = None,
    license: Annotated[str | None, typer.Option(help="Its licence, an SPDX expression.")] = None,  # noqa: A002  the option's name
    source: Annotated[list[str] | None, typer.Option(help="Where it comes from: public-dataset, crawled ...")] = None,
    size: Annotated[list[str] | None, typer.Option(help="text=TOKENS, image=COUNT ...: stated as a band.")] = None,
    consent: Annotated[str | None, typer.Option(help="On what ground data of people is in it.")] = None,
    origin: Annotated[list[str] | None, typer.Option(help="Where its data comes from: DE, FR ...")] = None,
    language: Annotated[list[str] | None, typer.Option(help="A language in it: en, de ...")] = None,
    derived_from: DerivedFrom = None,
    rights: RightsStated = None,
    order: Annotated[bool, typer.Option(help="Commit to the order of the records too.")] = True,
    tmp: Temporary = None,
    expansion: Expansion = EXPANSION_MAX,
    jobs: Jobs = None,
    scheduler: Scheduler = None,
    cache: UseCache = True,
    overlap: Overlap = False,
    one_in: OneIn = ONE_IN,
    case: CaseBeside = None,
    log: LookedUpIn = None,
    policy: TrustedIn = None,
    *,
    to: Destination,
) -> None:
    """Attest a data set: its records as a set and in order, its files, and what is declared about it."""
    options = ReadOptions(
        format=check_format(format), reading=reading, field=field, encoding=encoding, order=order,
        normal=normal, normal_fields=tuple(normal_field or ()), empty=empty, tmp=tmp, expansion_max=expansion,
        table=Table(separator=separator, quote=quote, header=header, skip=skip_lines, decimal=decimal),
    )  # fmt: skip
    check_destination(to)
    with show_stages() as on_progress:
        attested = attesting_datasets.attest_dataset(
            path, source=source, name=name, version=version, license=license, size=size, consent=consent,
            origin=origin, language=language, derived_from=derived_from, rights=rights, facts=facts,
            croissant=croissant, options=options, index=index, from_index=from_index, plain=plain, secret=secret,
            exclude=to.output, overlap=overlap, one_in=one_in, case=case, jobs=jobs, scheduler=scheduler, cache=cache,
            log=log, policy=policy, node=to.node, token_file=to.token_file, spool=to.spool, dry_run=True,
            on_progress=on_progress, on_note=print_error,
        )  # fmt: skip
    emit([attested.raw_statement], to)
