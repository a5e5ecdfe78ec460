"""``glasslog attest model``, ``model diff``, ``model prove`` and the verifier of tensor proofs (weights.md)."""

from __future__ import annotations

import sys
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, cast

import typer

from glasslog_artifacts.files.locations import Location, as_location, is_url
from glasslog_artifacts.progress import show_reading, show_stages
from glasslog_cli.attest.destination import Destination, check_destination, emit, with_destination
from glasslog_cli.options import JsonFlag, LookedUpIn, TrustedIn, location_argument, location_option, with_headings
from glasslog_cli.output import print_error, print_json, print_line, print_result
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import read_small
from glasslog_host.files.output_files import write_output
from glasslog_host.shell_commands import format_command
from glasslog_host.text_files import quote

if TYPE_CHECKING:
    from collections.abc import Sequence

    from glasslog.weights.tensors import Tensor
    from glasslog_artifacts.files.digest_cache import Cache
    from glasslog_artifacts.weights.diff import Closeness, Difference
    from glasslog_artifacts.weights.model_identity import KnownModel

EXIT_DIFFERENT = 1
EXIT_NO_ORIGIN = 1

Main = Annotated[str | None, typer.Option(help="The weights file to use, if the folder has several models.")]
FollowLinks = Annotated[
    bool, typer.Option("--follow-links", help="Follow symbolic links out of the folder, as in the Hugging Face cache.")
]
UseCache = Annotated[
    bool, typer.Option("--cache/--no-cache", help="Reuse the digests of unchanged files from earlier runs.")
]
Pair = Annotated[
    bool,
    typer.Option("--pairing/--no-pairing", help="Pair weight matrices by content. --no-distances also turns this off."),
]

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
        help="The version of the rules for reading tensors: 1 gives the roots of 0.1.0 and 0.2.0, 2 those of 0.7.0.",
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


def diff(
    first: Annotated[str, location_argument("Weights, a list of tensors (.cbor), or an attestation (.json).")],
    second: Annotated[
        str, location_argument("The model to compare with: weights, a list of tensors, or an attestation.")
    ],
    main: Main = None,
    follow_links: FollowLinks = False,
    cache: UseCache = True,
    near: Annotated[
        bool,
        typer.Option(
            "--distances/--no-distances",
            help="Measure the distance between differing tensors, which reads all their values.",
        ),
    ] = True,
    json: JsonFlag = False,
    pair: Pair = True,
) -> None:
    """Compare two models tensor by tensor.

    Weight matrices are also paired by content, across renaming, transposition, permutation, padding and rotation.

    Exit status: 0 identical tensors, 1 different.
    """
    from glasslog_artifacts.weights.diff import Closeness, compare_tensors

    closeness: Closeness | None = None
    left, right = (as_location(where, weights_only=main is None) for where in (first, second))
    old, new = (_read_side(side, main=main, follow=follow_links, cache=cache) for side in (left, right))
    facts: dict[str, Any] = {"same": old.root == new.root, "roots": [old.root.hex(), new.root.hex()]}
    if old.tensors is not None and new.tensors is not None:
        found = compare_tensors(old.tensors, new.tensors)
        line = found.line
        facts |= {
            "matching": found.matching,
            "total": found.total,
            "values": found.values,
            "shapes": found.shapes,
            "onlyFirst": found.only_first,
            "onlySecond": found.only_second,
            "renamed": found.renamed,
        }
        if near and facts["same"]:
            closeness = Closeness()
        elif near:
            sides = (left, old.tensors), (right, new.tensors)
            closeness = _measure_closeness(sides, found, main=main, follow=follow_links, pair=pair)
        facts["pairing"] = None if closeness is None else closeness.pairing
        facts["near"] = None if closeness is None else list(closeness.distances)
    elif facts["same"]:
        line = f"all {old.count} tensors match"
    else:
        line = str(
            OperatingError("WEIGHTS-05", "the content roots differ, and an attestation does not list the tensors")
        )
    lines = [*line.split("\n"), *(() if closeness is None else closeness.lines)]
    print_result(facts | {"line": line}, lines, json=json)
    if not facts["same"]:
        raise typer.Exit(EXIT_DIFFERENT)


def _measure_closeness(
    sides: Sequence[tuple[Location, Sequence[Tensor]]], found: Difference, *, main: str | None, follow: bool, pair: bool
) -> Closeness | None:
    """Return the distances between differing tensors, and the pairing; None if values or NumPy are unavailable."""
    from glasslog_artifacts.weights.model_identity import is_document

    if any(is_document(path) for path, _ in sides):
        return None
    if find_spec("numpy") is None:
        from glasslog_host.install_command_hints import advise_extra

        print_error(f"Distances were not measured, because NumPy is not installed. Next: {advise_extra('detect')}")
        return None
    from glasslog_api.parts import fingerprints

    with show_stages() as on_steps:
        return fingerprints.measure_closeness(sides, found, on_steps, main=main, follow=follow, pair=pair)


def prove_tensor(
    path: Annotated[str, location_argument("Weights, or a list of their tensors (.cbor).")],
    tensor: Annotated[str, typer.Argument(help="The tensor's name.")],
    output: Annotated[Path, typer.Option("--output", "-o", help="Where to write the proof.")] = Path("tensor.proof"),
    main: Main = None,
    follow_links: FollowLinks = False,
    cache: UseCache = True,
    json: JsonFlag = False,
) -> None:
    """Write a proof that a tensor is part of a model, without disclosing the other tensors."""
    from glasslog.weights.tensor_proofs import prove_tensor as make_proof

    location = as_location(path, weights_only=main is None)
    side = _read_side(location, main=main, follow=follow_links, cache=cache)
    if side.tensors is None:
        refuse("WEIGHTS-07", f"{quote(str(location))} is an attestation, which does not list tensors")
    try:
        proof = make_proof(side.tensors, tensor)
    except KeyError as error:
        raise OperatingError("WEIGHTS-06", f"{quote(str(location))} has no tensor {quote(tensor)}") from error
    write_output(output, proof.encode())
    if json:
        print_json({"root": side.root.hex(), "proof": str(output), **_describe_tensor(proof.tensor)})
        return
    print_line(f"{output}: {tensor} is tensor {proof.index} of {proof.size}")
    print_line(f"Next: {format_command('verify', output, root=side.root.hex())}")


def verify_tensor(
    proof: Annotated[Path, typer.Argument(help="The proof that `glasslog model prove` wrote.")],
    root: Annotated[str | None, typer.Option(help="The model's content root, in hexadecimal.")] = None,
    statement: Annotated[Path | None, typer.Option(help="The model's attestation (.json or .cbor).")] = None,
    content: Annotated[
        str | None, location_option("A file with the tensor's bytes, or weights that contain it.")
    ] = None,
    json: JsonFlag = False,
) -> None:
    """Verify offline that a tensor is part of a model, and optionally that given bytes are that tensor."""
    from glasslog.errors import ProtocolError
    from glasslog.weights.tensor_proofs import PROOF_BYTES_MAX, TensorProof
    from glasslog.weights.tensor_proofs import verify_tensor as verify
    from glasslog_artifacts.weights.model_identity import read_root

    trusted = read_root(root, statement)
    data = read_small(proof, PROOF_BYTES_MAX)
    try:
        read = TensorProof.decode(data)
        verify(read, trusted)
        if content is not None:
            verify(read, trusted, _hash_content(as_location(content, weights_only=True), read.tensor.name))
    except ProtocolError as error:
        step = "ask the sender for a proof of this tensor under this root"
        raise OperatingError(error.code, error.fact, step) from error
    tensor = read.tensor
    if json:
        facts = {"verified": True, "status": 0, "root": trusted.hex(), "contentChecked": content is not None}
        print_json(facts | _describe_tensor(tensor))
        return
    shape = " x ".join(str(side) for side in tensor.shape) or "scalar"
    checked = "; the given bytes match" if content is not None else ""
    print_line(f"{tensor.name} ({tensor.dtype}, {shape}) is tensor {read.index} of {read.size} of this model{checked}")
    print_line(f"BLAKE3 {tensor.content.hex()}")


def _read_side(path: Location, *, main: str | None, follow: bool, cache: bool) -> KnownModel:
    from glasslog_artifacts.weights.model_identity import identify_model

    with show_reading(path) as on_read:
        side = identify_model(path, main=main, follow=follow, cache=_open_cache(cache), on_read=on_read)
    if side.reused:
        print_error(f"digests of {quote(str(path))} came from the cache")
    return side


def _open_cache(enabled: bool) -> Cache | None:
    from glasslog_artifacts.files.digest_cache import Cache, find_cache_folder

    return Cache(find_cache_folder()) if enabled else None


def _hash_content(path: Location, name: str) -> bytes:
    """Return the BLAKE3 of the named tensor in a model, or of the whole file if it has no tensors."""
    from glasslog_artifacts.weights.model_digests import measure
    from glasslog_artifacts.weights.model_identity import require_tensors

    with show_reading(path) as on_read:
        measured = measure(path, digests=["tensors"], on_read=on_read)
        if measured.tensors:
            found = next((tensor.content for tensor in measured.tensors if tensor.name == name), None)
            return found if found is not None else refuse("WEIGHTS-06", f"{quote(str(path))} has no {quote(name)}")
        if len(measured.files) > 1:
            require_tensors(path, measured)
        return cast("bytes", measure(path, digests=["blake3"], on_read=on_read).files[0].blake3)


def _describe_tensor(tensor: Any) -> dict[str, Any]:  # noqa: ANN401  imported where it is needed
    shape = list(tensor.shape)
    return {"name": tensor.name, "dtype": tensor.dtype, "shape": shape, "blake3": tensor.content.hex()}
