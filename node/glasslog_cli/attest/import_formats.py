"""``glasslog attest import``: convert documents in standard formats to attestations (specs/protocol/formats.md)."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated

import typer

from glasslog.encoding.statement import Statement
from glasslog.predicates.model import Model
from glasslog_api.attest.attestation_lookup import read_statements
from glasslog_cli.attest.destination import Destination, emit, publish_option, with_destination
from glasslog_cli.options import location_option
from glasslog_cli.output import print_error
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import cannot_write, write_atomically
from glasslog_host.text_files import on_one_line
from glasslog_lab.formats.import_result import Imported

_NAMES_SHOWN = 8


@with_destination
def import_(  # noqa: PLR0913, PLR0917  Typer's manner: an option is an argument
    path: Annotated[
        Path, typer.Argument(help="A document (SBOM, signature, model card ...), an MLflow store, or a run's folder.")
    ],
    as_format: Annotated[
        str | None, typer.Option("--as", metavar="FORMAT", help="The input format. Default: detected from the content.")
    ] = None,
    key: Annotated[list[Path] | None, typer.Option(help="A public key to verify signatures with.")] = None,
    root: Annotated[list[Path] | None, typer.Option(help="Trusted root certificates, in PEM.")] = None,
    threshold: Annotated[int, typer.Option(min=1, help="How many of the keys must have signed an envelope.")] = 1,
    folder: Annotated[
        str | None, location_option("The folder or file that the document describes, to be hashed and compared.")
    ] = None,
    model: Annotated[
        Path | None,
        typer.Option(
            help="The attestation of the model that the document describes. The document's fields are added to it."
        ),
    ] = None,
    same_model: Annotated[
        bool,
        typer.Option(
            "--same-model", help="Accept that the document describes --model, although no hash or name in it matches."
        ),
    ] = False,
    run_id: Annotated[str | None, typer.Option(help="The run to import, if there are several (MLflow, W&B).")] = None,
    publish: Annotated[list[str] | None, publish_option("metrics", "datasets", "a parameter's name")] = None,
    ignore_unsigned_files: Annotated[
        bool,
        typer.Option("--ignore-unsigned-files", help="Allow files in the folder that the signature does not cover."),
    ] = False,
    evidence: Annotated[
        Path | None, typer.Option(help="A folder in which to keep the original documents, named by SHA-256.")
    ] = None,
    *,
    to: Destination,
) -> None:
    """Import an SBOM, a signature, a model card or an experiment tracker's run.

    The contents are verified against the keys, certificates and files that you give. Everything else is marked as
    self-reported.
    """
    from glasslog_artifacts.files.locations import as_location
    from glasslog_lab.formats.autodetect import ImportOptions, import_path
    from glasslog_lab.formats.certificates import read_roots
    from glasslog_lab.formats.dsse_keys import read_public_key
    from glasslog_lab.formats.sigstore import TrustedSigners
    from glasslog_lab.formats.to_attestations import make_attestations

    roots = [certificate for place in root or [] for certificate in read_roots(place)]
    trust = TrustedSigners(keys=[read_public_key(place) for place in key or []], roots=roots)
    files = None if folder is None else as_location(folder)
    options = ImportOptions(
        trust=trust,
        folder=files,
        threshold=threshold,
        allow_extra=ignore_unsigned_files,
        run_id=run_id,
    )
    measured = _read_model(model) if model is not None else None
    imported = import_path(path, options, as_format)
    entered = make_attestations(imported, measured, publish=publish or (), is_same=same_model)
    if evidence is not None and not to.show_public:
        _keep_evidence(evidence, imported)
    notes = [on_one_line(note) for note in (*imported.notes, *entered.notes)]
    for line in _summarise(imported, notes, entered.withheld):
        print_error(on_one_line(line))
    emit(entered.statements, to, beside={"notPublished": entered.withheld, "notes": notes})


def _summarise(imported: Imported, notes: Sequence[str], withheld: Sequence[str]) -> list[str]:
    """Return the lines that report what was verified and what was omitted."""
    return [
        f"{imported.format}: {imported.verdict()}",
        *(f"signed by key {signer}" for signer in imported.signers),
        *(f"whose certificate names {identity}" for identity in imported.identities),
        *(f"not checked: {claim}" for claim in imported.unchecked),
        *(f"note: {note}" for note in notes),
        *_describe_withheld(withheld),
        *(f"original {original.digest.hex()} {original.name}" for original in imported.evidence),
    ]


def _describe_withheld(names: Sequence[str]) -> list[str]:
    """Return the line that names a run's unpublished values and says how to publish them."""
    if not names:
        return []
    more = f" and {len(names) - _NAMES_SHOWN} more, which --json lists" if names[_NAMES_SHOWN:] else ""
    shown = ", ".join(shlex.quote(name) for name in names[:_NAMES_SHOWN]) + more
    step = "add --publish NAME for each value that may be public permanently"
    return [f"not published: {len(names)} of its names and values: {shown}. Next: {step}"]


def _read_model(path: Path) -> Statement:
    found = read_statements(path)
    if len(found) != 1 or found[0]["predicateType"] != Model.type_uri():
        raise OperatingError("IMPORT-16", f"{path} does not hold exactly one model attestation")
    return found[0]


def _keep_evidence(folder: Path, imported: Imported) -> None:
    """Write each original document to a file named by its SHA-256."""
    try:
        folder.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise cannot_write(folder, error) from error
    for original in imported.evidence:
        write_atomically(folder / original.digest.hex(), original.data)
