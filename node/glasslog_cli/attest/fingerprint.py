"""``glasslog attest fingerprint``: attest a fingerprint that modified copies of weights match (fingerprint.md)."""

from __future__ import annotations

from collections.abc import Sequence
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from glasslog_artifacts.files.locations import as_location
from glasslog_artifacts.progress import show_reading
from glasslog_cli.attest.destination import Destination, check_destination, check_items, emit, with_destination
from glasslog_cli.model.local_weights import FollowLinks, Main
from glasslog_cli.options import location_argument, location_option
from glasslog_cli.output import print_error, print_json, print_line
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.install_hints import advise_extra

if TYPE_CHECKING:
    from glasslog.encoding.statement import Statement


@with_destination
def attest_fingerprint(
    *,
    weights: Annotated[str, location_argument("A model: a file, a folder or a shard index.")],
    name: Annotated[str | None, typer.Option(help="The model's name. Default: the name of the file or folder.")] = None,
    initial: Annotated[
        str | None,
        location_option(
            "Also fingerprint these initial weights, from before the first training step.", metavar="FIRST"
        ),
    ] = None,
    seal: Annotated[
        Path | None,
        typer.Option(
            metavar="VAULT",
            help="Keep the fingerprint in this vault and log only a commitment. Such a fingerprint has more bits.",
        ),
    ] = None,
    main: Main = None,
    follow_links: FollowLinks = False,
    to: Destination,
) -> None:
    """Attest a model's weight fingerprint, by which `glasslog model match` recognises modified copies.

    The fingerprint is a SimHash (Charikar, 2002) of the largest matrices: the sign bits of random projections. It is
    designed to survive fine-tuning and quantization.
    """
    require_numpy()
    from glasslog_lab.detection.fingerprint.attestations import make_fingerprint_attestation
    from glasslog_lab.detection.fingerprint.extraction import PUBLIC, SEALED, compute_fingerprint

    check_destination(to)
    if seal is not None and (to.node or to.spool):
        refuse(
            "EMIT-02",
            "a sealed fingerprint cannot be sent to a node or a spool directly",
            "write it to a file with -o, and leave out --node and --spool",
        )
    options: dict[str, Any] = {"dimensions": PUBLIC if seal is None else SEALED, "main": main, "follow": follow_links}
    with show_reading(location := as_location(weights, weights_only=True)) as on_read:
        fingerprint = compute_fingerprint(location, on_read=on_read, **options)
    if fingerprint.note:
        print_error(fingerprint.note)
    statements = [make_fingerprint_attestation(fingerprint, name or fingerprint.measured.name)]
    if initial is not None:
        with show_reading(location := as_location(initial, weights_only=True)) as on_read:
            first = compute_fingerprint(
                location, like={matrix.name for matrix in fingerprint.matrices}, on_read=on_read, **options
            )
        statements.append(make_fingerprint_attestation(fingerprint, name or fingerprint.measured.name, first))
    if seal is None:
        emit(statements, to)
    else:
        _seal(statements, seal, to)


def _seal(statements: Sequence[Statement], vault: Path, to: Destination) -> None:
    """Seal each statement into the vault, and write the commitments to submit."""
    from glasslog.encoding.statement import encode_statement
    from glasslog_cli.vault import print_sealed_entry, seal_into
    from glasslog_lab.sealing.vault import Vault

    check_items([encode_statement(statement) for statement in statements], to)
    if to.show_public:
        for _ in statements:
            print_sealed_entry(to.author)
        return
    output, opened, written = to.output or Path("imprint.sealed"), Vault.open(vault), list[dict[str, str]]()
    for number, statement in enumerate(statements):
        place = output if not number else output.with_name(f"{output.stem}-initial{output.suffix}")
        entry, step = seal_into(opened, statement, place)
        written.append({"id": entry, "item": str(place)})
        if not to.as_json:
            print_line(f"sealed as {entry}. Next: {step}")
    if to.as_json:
        print_json({"sealed": written})


def require_numpy() -> None:
    """Raise OperatingError EXTRA-01 if NumPy is not installed."""
    if find_spec("numpy") is None:
        raise OperatingError("EXTRA-01", "fingerprints need NumPy, which is not installed", advise_extra("detect"))
