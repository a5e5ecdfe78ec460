"""``glasslog attest dataset``: commit to a dataset's records (specs/protocol/datasets.md)."""

from __future__ import annotations

from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer

from glasslog.detection.overlap.ngrams import ONE_IN
from glasslog_api.attest import dataset
from glasslog_artifacts.progress import show_stages
from glasslog_cli.attest.destination import Destination, check_destination, emit, with_destination
from glasslog_cli.dataset.options import Contact, DataOptions, Secret, with_data_options
from glasslog_cli.options import (
    BeaconInstitute,
    Between,
    CaseBeside,
    LookedUpIn,
    TrustedIn,
    location_argument,
    location_option,
    with_headings,
)
from glasslog_cli.output import print_error
from glasslog_host.errors import refuse

IndexFile = Annotated[
    str | None,
    typer.Option(
        metavar="PATH|URL",
        help="Where to write the index, from which proofs are made later: a file, or an object store's URL. Default: "
        "./NAME.records, or ./NAME-2.records if that is of other data.",
    ),
]
FromIndex = Annotated[
    str | None, typer.Option(metavar="PATH|URL", help="Attest an existing index instead of reading the dataset.")
]
NormalFields = Annotated[
    list[str] | None,
    typer.Option(
        help="Build each record's normal form (format-independent content) from this field only. Default: all fields."
    ),
]
NormalForms = Annotated[
    bool,
    typer.Option(
        "--normal/--no-normal",
        help="Also commit to a normalised form of each record, which stays the same if the file is reformatted.",
    ),
]
Plain = Annotated[
    bool,
    typer.Option(
        "--plain",
        help="Do not blind the records with a secret. Anyone can then recompute the root and test guesses about "
        "the records.",
    ),
]
DerivedFrom = Annotated[
    list[str] | None, typer.Option(help="The attestation of a dataset that this one was made from.")
]
GeneratedBy = Annotated[
    list[str] | None,
    location_option(
        "A model that generated the data: its attestation, content root, name or location.", metavar="MODEL"
    ),
]
RightsStated = Annotated[
    list[str] | None, typer.Option(help="A rights attestation that covers the dataset, by file or id.")
]
Overlap = Annotated[
    bool, typer.Option("--overlap", help="Also write an n-gram index, for overlap tests against other texts.")
]
Jobs = Annotated[
    int | None, typer.Option(min=1, max=1_024, help="The number of worker processes. Default: one per processor.")
]
Scheduler = Annotated[
    str | None,
    typer.Option(
        metavar="tcp://HOST:PORT",
        help="A Dask cluster (tcp:// or tls://) that sees the same files. For an object store, --index is a URL too.",
    ),
]
UseCache = Annotated[bool, typer.Option("--cache/--no-cache", help="Reuse the existing index if no file has changed.")]
OneIn = Annotated[
    int, typer.Option(min=1, max=1 << 32, help="Keep one n-gram in this many. With --answerable, the default is 2.")
]
Answerable = Annotated[
    bool, typer.Option("--answerable", help='Also index passages and URLs, to answer "Is my text in it?" about them.')
]


@with_headings(
    {
        "Metadata": "name version license source size consent origin language derived_from generated_by rights "
        "contact facts",
        "Index and commitment": "index from_index normal_field normal empty plain secret order",
        "N-gram index": "answerable overlap one_in case between institute",
        "Performance": "jobs scheduler cache",
    }
)
@with_destination
@with_data_options
def attest_dataset(  # noqa: PLR0913, PLR0917  Typer's manner: an option is an argument
    path: Annotated[str | None, location_argument("A dataset: a file or a folder.", dataset=True)] = None,
    index: IndexFile = None,
    from_index: FromIndex = None,
    normal_field: NormalFields = None,
    normal: NormalForms = True,
    empty: Annotated[bool, typer.Option("--empty", help="Allow a dataset with no records.")] = False,
    plain: Plain = False,
    secret: Secret = None,
    facts: Annotated[Path | None, typer.Option(help="A TOML file with further fields to declare.")] = None,
    name: Annotated[str | None, typer.Option(help="The dataset's title.")] = None,
    version: Annotated[str | None, typer.Option(help="The dataset's version.")] = None,
    license: Annotated[str | None, typer.Option(help="The dataset's licence, as an SPDX expression.")] = None,  # noqa: A002  the option's name
    source: Annotated[
        list[str] | None, typer.Option(help="The source category: public-dataset, crawled, synthetic and so on.")
    ] = None,
    size: Annotated[
        list[str] | None,
        typer.Option(help="The dataset's size: text=TOKENS, image=COUNT ... Only a range is published."),
    ] = None,
    consent: Annotated[str | None, typer.Option(help="The legal basis for personal data in the dataset.")] = None,
    origin: Annotated[list[str] | None, typer.Option(help="A country that the data comes from: DE, FR ...")] = None,
    language: Annotated[list[str] | None, typer.Option(help="A language in the dataset: en, de ...")] = None,
    derived_from: DerivedFrom = None,
    generated_by: GeneratedBy = None,
    rights: RightsStated = None,
    order: Annotated[bool, typer.Option(help="Also commit to the order of the records.")] = True,
    jobs: Jobs = None,
    scheduler: Scheduler = None,
    cache: UseCache = True,
    answerable: Answerable = False,
    contact: Contact = None,
    overlap: Overlap = False,
    one_in: OneIn = ONE_IN,
    case: CaseBeside = None,
    between: Between = None,
    institute: BeaconInstitute = None,
    log: LookedUpIn = None,
    policy: TrustedIn = None,
    *,
    read_as: DataOptions,
    to: Destination,
) -> None:
    """Attest a dataset: a Merkle root over its records, its files, and its source and licence."""
    options = replace(read_as.read(), order=order, normal=normal, normal_fields=tuple(normal_field or ()), empty=empty)
    check_destination(to)
    if between is not None or institute is not None:
        from glasslog_cli.dataset.overlap_case import CaseRequest, fetch_case

        if not overlap:
            refuse("DATA-34", "--between and --institute apply only to an n-gram index", "add --overlap")
        fetch_case(CaseRequest.read(case, between, institute, log=log, policy=policy, node=to.node), with_index=False)
    with show_stages() as on_progress, nullcontext() if to.show_public else dataset.submitting_later():
        attested = dataset.attest_dataset(
            path,
            source=source,
            name=name,
            version=version,
            license=license,
            size=size,
            consent=consent,
            origin=origin,
            language=language,
            derived_from=derived_from,
            generated_by=generated_by,
            rights=rights,
            facts=facts,
            croissant=read_as.croissant,
            options=options,
            index=index,
            from_index=from_index,
            plain=plain,
            secret=secret,
            exclude=to.output,
            overlap=overlap,
            one_in=one_in,
            case=case,
            jobs=jobs,
            scheduler=scheduler,
            cache=cache,
            log=log,
            policy=policy,
            node=to.node,
            token_file=to.token_file,
            spool=to.spool,
            dry_run=True,
            on_progress=on_progress,
            on_note=print_error,
            answerable=answerable,
            contact=contact,
        )
    emit([attested.raw_statement], to)
