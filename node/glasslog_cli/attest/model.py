"""``glasslog attest model``: attest a model by its tensors and files (weights.md)."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Annotated

import typer

from glasslog_artifacts.files.locations import is_url
from glasslog_artifacts.progress import show_stages
from glasslog_cli.attest.destination import Destination, check_destination, emit, with_destination
from glasslog_cli.model.local_weights import FollowLinks, Main, UseCache
from glasslog_cli.options import LookedUpIn, TrustedIn, location_argument, location_option, with_headings
from glasslog_cli.output import print_error, print_json

EXIT_NO_ORIGIN = 1


BaseModel = Annotated[
    list[str] | None, location_option("A base model: its attestation, content root, name or location.")
]
BaseModelRelation = Annotated[
    str | None, typer.Option(help="The relation to the base model: finetune, adapter, merge, quantized or distilled.")
]
FromRun = Annotated[
    Path | None,
    typer.Option(
        metavar="JOURNAL",
        help="The run that produced the model: a journal from `glasslog record`, or a folder of them.",
    ),
]
MadeFrom = Annotated[
    list[str] | None, location_option("Weights that the model was derived from. The derivation is recomputed.")
]
OperationName = Annotated[
    str | None, typer.Option(help="The derivation: cast, merged-adapter, average, moving-average or export.")
]
StepProofFile = Annotated[
    Path | None, typer.Option(help="With --run: where to write the proof that the run recorded this step.")
]
RecipeFile = Annotated[
    Path | None,
    typer.Option(
        help="With --run or --made-from: where to write the recipe, from which others can recompute the derivation."
    ),
]
Digests = Annotated[list[str] | None, typer.Option(help="Compute only this digest: sha256, blake3 or tensors.")]
KeptUnder = Annotated[str | None, typer.Option(help="The checkpoint key that holds the model, such as ema.")]
Reading = Annotated[
    int,
    typer.Option(
        min=1,
        max=3,
        help="The version of the rules for reading tensors. An earlier one recomputes a root logged under it.",
    ),
]
Manifest = Annotated[
    Path | None, typer.Option(help="Where to write the list of files, if it is too long for the attestation.")
]
TensorList = Annotated[
    Path | None,
    typer.Option(help="Where to write the list of tensors (.cbor), from which proofs and diffs can be made."),
]


@with_headings(
    {
        "Metadata": "name version license architecture tokenizer description",
        "Lineage": "base_model base_model_relation run made_from operation step_proof recipe",
        "Reading the weights": "digest main weights reading follow_links as_files manifest tensors cache",
    }
)
@with_destination
def attest_model(  # noqa: PLR0913, PLR0917  Typer's manner: an option is an argument
    path: Annotated[str, location_argument("A model: a file, a folder or a shard index.")],
    name: Annotated[str | None, typer.Option(help="The model's name. Default: the name of the file or folder.")] = None,
    version: Annotated[str | None, typer.Option(help="The model's version.")] = None,
    license: Annotated[str | None, typer.Option(help="The model's licence, as an SPDX expression.")] = None,  # noqa: A002  the option's name
    architecture: Annotated[
        str | None, typer.Option(help="The architecture, as named in the model's configuration.")
    ] = None,
    tokenizer: Annotated[str | None, location_option("The tokenizer's file, which is cited by digest.")] = None,
    base_model: BaseModel = None,
    base_model_relation: BaseModelRelation = None,
    run: FromRun = None,
    made_from: MadeFrom = None,
    operation: OperationName = None,
    step_proof: StepProofFile = None,
    recipe: RecipeFile = None,
    description: Annotated[str | None, typer.Option(help="One paragraph about the model.")] = None,
    digest: Digests = None,
    main: Main = None,
    weights: KeptUnder = None,
    reading: Reading = 3,
    follow_links: FollowLinks = False,
    as_files: Annotated[bool, typer.Option("--as-files", help="Hash the files without reading their tensors.")] = False,
    manifest: Manifest = None,
    tensors: TensorList = None,
    cache: UseCache = True,
    log: LookedUpIn = None,
    policy: TrustedIn = None,
    *,
    to: Destination,
) -> None:
    """Attest a model: a Merkle root over its tensors, and the digests of its files.

    The root does not depend on the file format or sharding. With --run, the attestation names the recorded step that
    the model comes from; if there is none, nothing is attested and the exit status is 1.
    """
    from glasslog_api.attest import model
    from glasslog_api.attest.origin_request import NoOriginError

    check_destination(to)
    is_slow_or_watched = sys.stderr.isatty() or any(map(is_url, [path, *(base_model or ()), *(made_from or ())]))
    try:
        with show_stages() as on_progress:
            attested = model.attest_model(
                path,
                name=name,
                version=version,
                license=license,
                architecture=architecture,
                description=description,
                tokenizer=tokenizer,
                base_model=base_model,
                base_model_relation=base_model_relation,
                run=run,
                made_from=made_from,
                operation=operation,
                step_proof=step_proof,
                recipe=recipe,
                digests=digest,
                main=main,
                weights=weights,
                follow_links=follow_links,
                as_files=as_files,
                cache=cache,
                reading=reading,
                manifest=manifest,
                tensors=tensors,
                log=log,
                policy=policy,
                node=to.node,
                token_file=to.token_file,
                spool=to.spool,
                as_is=to.as_is,
                waive=to.waive,
                dry_run=True,
                on_progress=on_progress if is_slow_or_watched else None,
                on_note=print_error,
            )
    except NoOriginError as error:
        line = str(error)
        if to.as_json:
            print_json({"origin": None, "line": line})
        else:
            print_error(line)
        raise typer.Exit(EXIT_NO_ORIGIN) from error
    for line in () if to.as_json else attested.origin_lines:
        print_error(line)
    emit([attested.raw_statement], to, beside={} if attested.origin is None else {"origin": attested.origin})
