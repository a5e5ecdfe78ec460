"""``attest model``, ``diff``, ``prove-tensor``, ``verify-tensor``: weights by their tensors (specs/weights.md)."""

from __future__ import annotations

import json as json_text
import sys
from dataclasses import asdict
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, cast

import typer

from glasslog_cli.lab.emit import AsJson, Destination, check_destination, emit, with_destination
from glasslog_cli.lab.lookup import LookedUpIn, TrustedIn
from glasslog_cli.location_parameters import location_argument, location_option
from glasslog_cli.output import print_error
from glasslog_host.commands import spell_command
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files import read_small, write_whole
from glasslog_host.texts import quote
from glasslog_lab.locations import Location, as_location, is_url
from glasslog_lab.progress import show_reading, show_stages

if TYPE_CHECKING:
    from glasslog_lab.cache import Cache
    from glasslog_lab.weights.closeness import Closeness
    from glasslog_lab.weights.comparing import Difference
    from glasslog_lab.weights.sides import KnownModel

EXIT_DIFFERENT = 1
EXIT_NO_ORIGIN = 1

Main = Annotated[str | None, typer.Option(help="The file that holds the model, where several do.")]
FollowLinks = Annotated[
    bool, typer.Option("--follow-links", help="Read files that links lead to outside the folder (Hugging Face cache).")
]
UseCache = Annotated[
    bool, typer.Option("--cache/--no-cache", help="Take the digests of files that have not changed from earlier runs.")
]

BaseModel = Annotated[
    list[str] | None,
    location_option("What it was made from (repeatable): an attestation, a content root, a name, or its location."),
]
BaseModelRelation = Annotated[str | None, typer.Option(help="How: finetune, adapter, merge, quantized or distilled.")]
FromRun = Annotated[
    Path | None,
    typer.Option(metavar="JOURNAL", help="The run that gave it: a journal of `record`, or a folder of them."),
]
MadeFrom = Annotated[
    list[str] | None, location_option("Weights that it was derived from (repeatable); the derivation is redone.")
]
OperationName = Annotated[
    str | None, typer.Option(help="What was done: cast, merged-adapter, average or moving-average.")
]
StepProofFile = Annotated[
    Path | None, typer.Option(help="With --run: where to write the proof that the run recorded this step.")
]
RecipeFile = Annotated[
    Path | None, typer.Option(help="With --run or --made-from: where to write the recipe of the derivation.")
]
Digests = Annotated[
    list[str] | None, typer.Option(help="Compute this alone: sha256, blake3 or tensors; again for more.")
]
KeptUnder = Annotated[str | None, typer.Option(help="The key under which a checkpoint keeps the model, such as ema.")]
Reading = Annotated[int, typer.Option(min=1, max=2, help="Reading version: 1 gives the roots of 0.1.0 and 0.2.0.")]
Manifest = Annotated[Path | None, typer.Option(help="Where to write the list of files, if a statement cannot hold it.")]
TensorList = Annotated[
    Path | None, typer.Option(help="Where to write the list of tensors, .cbor: proofs and diffs work from it.")
]


@with_destination
def attest_model(  # noqa: PLR0913, PLR0917  Typer's manner: an option is an argument
    path: Annotated[str, location_argument("A model: a file, a folder, or the index of its shards.")],
    name: Annotated[str | None, typer.Option(help="What its publisher calls it. [default: the path's name]")] = None,
    version: Annotated[str | None, typer.Option(help="Its version, as its publisher counts.")] = None,
    license: Annotated[str | None, typer.Option(help="Its licence, an SPDX expression.")] = None,  # noqa: A002  the option's name
    architecture: Annotated[str | None, typer.Option(help="As its configuration names it.")] = None,
    tokenizer: Annotated[str | None, location_option("Its tokenizer's file, cited by digest.")] = None,
    base_model: BaseModel = None,
    base_model_relation: BaseModelRelation = None,
    run: FromRun = None,
    made_from: MadeFrom = None,
    operation: OperationName = None,
    step_proof: StepProofFile = None,
    recipe: RecipeFile = None,
    description: Annotated[str | None, typer.Option(help="One paragraph.")] = None,
    digest: Digests = None,
    main: Main = None,
    weights: KeptUnder = None,
    reading: Reading = 2,
    follow_links: FollowLinks = False,
    as_files: Annotated[bool, typer.Option("--as-files", help="Digest files and look into none.")] = False,
    manifest: Manifest = None,
    tensors: TensorList = None,
    cache: UseCache = True,
    log: LookedUpIn = None,
    policy: TrustedIn = None,
    *,
    to: Destination,
) -> None:
    """State what a model consists of: its tensors by one root, whatever files they are in, and the files' digests.

    With --run it says which recorded step the model is, or was made from. Status 1: none, and nothing is stated.
    """
    from glasslog_api import attesting_models
    from glasslog_api.origin import NoOriginError

    check_destination(to)
    is_slow_or_watched = sys.stderr.isatty() or any(map(is_url, [path, *(base_model or ()), *(made_from or ())]))
    try:
        with show_stages() as on_progress:
            attested = attesting_models.attest_model(
                path, name=name, version=version, license=license, architecture=architecture, description=description,
                tokenizer=tokenizer, base_model=base_model, base_model_relation=base_model_relation, run=run,
                made_from=made_from, operation=operation, step_proof=step_proof, recipe=recipe, digests=digest,
                main=main, weights=weights, follow_links=follow_links, as_files=as_files, cache=cache,
                reading=reading, manifest=manifest, tensors=tensors,
                log=log, policy=policy, node=to.node, token_file=to.token_file, spool=to.spool,
                dry_run=True, on_progress=on_progress if is_slow_or_watched else None, on_note=print_error,
            )  # fmt: skip
    except NoOriginError as error:
        line = str(error)
        typer.echo(json_text.dumps({"origin": None, "line": line}) if to.as_json else line, err=not to.as_json)
        raise typer.Exit(EXIT_NO_ORIGIN) from error
    for line in () if to.as_json else attested.origin_lines:
        print_error(line)
    emit([attested.raw_statement], to, beside={} if attested.origin is None else {"origin": attested.origin})


def diff(
    first: Annotated[str, location_argument("Weights, a list of tensors (.cbor), or a statement (.json).")],
    second: Annotated[str, location_argument("Another of these.")],
    main: Main = None,
    follow_links: FollowLinks = False,
    cache: UseCache = True,
    near: Annotated[
        bool,
        typer.Option("--near/--no-near", help="Say how near differing tensors are, which reads all their numbers."),
    ] = True,
    json: AsJson = False,
) -> None:
    """Compare two models tensor by tensor. Status: 0 the same tensors, 1 other ones."""
    from glasslog_lab.weights.comparing import compare_tensors

    measured: list[Closeness] | None = None
    left, right = (as_location(where, weights_only=main is None) for where in (first, second))
    one, other = (_read_side(side, main=main, follow=follow_links, cache=cache) for side in (left, right))
    facts: dict[str, Any] = {"same": one.root == other.root, "roots": [one.root.hex(), other.root.hex()]}
    if one.tensors is not None and other.tensors is not None:
        found = compare_tensors(one.tensors, other.tensors)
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
        if near:
            differ = not facts["same"]
            measured = _measure_closeness(left, right, found, main=main, follow=follow_links) if differ else []
        facts["near"] = None if measured is None else [asdict(one) for one in measured]
    elif facts["same"]:
        line = f"all {one.count} tensors match"
    else:
        line = str(OperatingError("WEIGHTS-05", "the content roots differ; a statement does not say which tensors do"))
    typer.echo(json_text.dumps(facts | {"line": line}) if json else line)
    if measured and not json:
        from glasslog_lab.weights.closeness import describe_closeness

        typer.echo("\n".join(f"  {one}" for one in describe_closeness(measured)))
    if not facts["same"]:
        raise typer.Exit(EXIT_DIFFERENT)


def _measure_closeness(
    first: Location, second: Location, found: Difference, *, main: str | None, follow: bool
) -> list[Closeness] | None:
    """Return how near the tensors are that differ; None where there are no numbers, or no NumPy, which is said."""
    from glasslog_lab.weights.contents import find_tensors
    from glasslog_lab.weights.sides import is_document

    if is_document(first) or is_document(second):
        return None
    if find_spec("numpy") is None:
        from glasslog_host.installation import advise_extra

        typer.echo(f"How near they are is not measured: that needs NumPy. Next: {advise_extra('detect')}", err=True)
        return None
    from glasslog_lab.weights.closeness import measure_closeness, pair_names

    names = [(name, name) for name in (*found.values, *found.shapes)]
    names += pair_names(found.only_first, found.only_second)
    one, other = (find_tensors(path, main=main, follow=follow) for path in (first, second))
    measured = [measure_closeness(one[a], other[b]) for a, b in names if a in one and b in other]
    return [near for near in measured if near is not None]


def prove_tensor(
    path: Annotated[str, location_argument("Weights, or a list of their tensors (.cbor).")],
    tensor: Annotated[str, typer.Argument(help="The tensor's name.")],
    output: Annotated[Path, typer.Option("--output", "-o", help="Where to write the proof.")] = Path("tensor.proof"),
    main: Main = None,
    follow_links: FollowLinks = False,
    cache: UseCache = True,
    json: AsJson = False,
) -> None:
    """Prove that one tensor is of a model, without showing the others."""
    from glasslog.tensors import prove_tensor as make_proof

    location = as_location(path, weights_only=main is None)
    side = _read_side(location, main=main, follow=follow_links, cache=cache)
    if side.tensors is None:
        refuse("WEIGHTS-07", f"{quote(str(location))} is a statement, which names no tensor")
    try:
        proof = make_proof(side.tensors, tensor)
    except KeyError as error:
        raise OperatingError("WEIGHTS-06", f"{quote(str(location))} has no tensor {quote(tensor)}") from error
    write_whole(output, proof.encode())
    if json:
        typer.echo(json_text.dumps({"root": side.root.hex(), "proof": str(output), **_describe_tensor(proof.tensor)}))
        return
    typer.echo(f"{output}: {tensor} is tensor {proof.index} of {proof.size}")
    typer.echo(f"Next: {spell_command('verify-tensor', output, root=side.root.hex())}")


def verify_tensor(
    proof: Annotated[Path, typer.Argument(help="What `prove-tensor` wrote.")],
    root: Annotated[str | None, typer.Option(help="The model's content root, hexadecimal.")] = None,
    statement: Annotated[Path | None, typer.Option(help="The statement that has the root (.json or .cbor).")] = None,
    content: Annotated[str | None, location_option("A file of the tensor's bytes, or weights that hold it.")] = None,
    json: AsJson = False,
) -> None:
    """Verify offline that a tensor is of the model with this root, and that bytes at hand are its own."""
    from glasslog.errors import ProtocolError
    from glasslog.tensors import PROOF_BYTES_MAX, TensorProof
    from glasslog.tensors import verify_tensor as verify
    from glasslog_lab.weights.sides import read_root

    trusted = read_root(root, statement)
    data = read_small(proof, PROOF_BYTES_MAX)
    try:
        read = TensorProof.decode(data)
        verify(read, trusted)
        if content is not None:
            verify(read, trusted, _hash_content(as_location(content, weights_only=True), read.tensor.name))
    except ProtocolError as error:
        step = "ask whoever gave you the proof for one of this tensor and this root"
        raise OperatingError(error.code, error.fact, step) from error
    one = read.tensor
    if json:
        facts = {"verified": True, "status": 0, "root": trusted.hex(), "contentChecked": content is not None}
        typer.echo(json_text.dumps(facts | _describe_tensor(one)))
        return
    shape = " x ".join(str(side) for side in one.shape) or "scalar"
    checked = "; the bytes at hand are its own" if content is not None else ""
    typer.echo(f"{one.name} ({one.dtype}, {shape}) is tensor {read.index} of {read.size} of this model{checked}")
    typer.echo(f"BLAKE3 {one.content.hex()}")


def _read_side(path: Location, *, main: str | None, follow: bool, cache: bool) -> KnownModel:
    from glasslog_lab.weights.sides import read_side

    with show_reading(path) as on_read:
        side = read_side(path, main=main, follow=follow, cache=_open_cache(cache), on_read=on_read)
    if side.reused:
        print_error(f"digests of {quote(str(path))} came from the cache")
    return side


def _open_cache(wanted: bool) -> Cache | None:
    from glasslog_lab.cache import Cache, find_cache_folder

    return Cache(find_cache_folder()) if wanted else None


def _hash_content(path: Location, name: str) -> bytes:
    """Return the BLAKE3 of the tensor's bytes: of the file itself, or of the tensor of this name in weights."""
    from glasslog_lab.weights.measuring import measure
    from glasslog_lab.weights.sides import require_tensors

    with show_reading(path) as on_read:
        measured = measure(path, digests=("tensors",), on_read=on_read)
        if measured.tensors:
            found = next((one.content for one in measured.tensors if one.name == name), None)
            return found if found is not None else refuse("WEIGHTS-06", f"{quote(str(path))} has no {quote(name)}")
        if len(measured.files) > 1:
            require_tensors(path, measured)
        return cast("bytes", measure(path, digests=("blake3",), on_read=on_read).files[0].blake3)


def _describe_tensor(tensor: Any) -> dict[str, Any]:  # noqa: ANN401  imported where it is needed
    shape = list(tensor.shape)
    return {"name": tensor.name, "dtype": tensor.dtype, "shape": shape, "blake3": tensor.content.hex()}
