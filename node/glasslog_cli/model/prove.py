"""``glasslog model prove``: prove that a tensor is part of a model (weights.md)."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from glasslog_artifacts.files.locations import as_location
from glasslog_cli.model.local_weights import FollowLinks, Main, UseCache, describe_tensor, read_weights
from glasslog_cli.options import JsonFlag, location_argument
from glasslog_cli.output import print_json, print_line
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.output_files import write_output
from glasslog_host.shell_commands import format_command
from glasslog_host.text_files import quote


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
    side = read_weights(location, main=main, follow=follow_links, cache=cache)
    if side.tensors is None:
        refuse("WEIGHTS-07", f"{quote(str(location))} is an attestation, which does not list tensors")
    try:
        proof = make_proof(side.tensors, tensor)
    except KeyError as error:
        raise OperatingError("WEIGHTS-06", f"{quote(str(location))} has no tensor {quote(tensor)}") from error
    write_output(output, proof.encode())
    if json:
        print_json({"root": side.root.hex(), "proof": str(output), **describe_tensor(proof.tensor)})
        return
    print_line(f"{output}: {tensor} is tensor {proof.index} of {proof.size}")
    print_line(f"Next: {format_command('verify', output, root=side.root.hex())}")
