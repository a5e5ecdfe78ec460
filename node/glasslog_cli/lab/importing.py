"""``glasslog import``: what others already publish, as statements (specs/formats.md)."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Annotated

import typer

from glasslog.predicates.model import Model
from glasslog.statement import Statement
from glasslog_api.statement_lookup import read_statements
from glasslog_cli.lab.emit import Destination, emit, find_rules, with_destination
from glasslog_cli.lab.publishing import publish_option
from glasslog_cli.location_parameters import location_option
from glasslog_host.errors import OperatingError
from glasslog_host.files import cannot_write, write_whole
from glasslog_host.texts import on_one_line
from glasslog_lab.formats.facts import Imported

_NAMES_SHOWN, _NAME_SHOWN = 8, 24


@with_destination
def import_(  # noqa: PLR0913, PLR0917  Typer's manner: an option is an argument
    path: Annotated[
        Path, typer.Argument(help="A document of another format, an MLflow store, or the folder of a run.")
    ],
    as_format: Annotated[
        str | None, typer.Option("--as", metavar="FORMAT", help="Which format it is. [default: told by its content]")
    ] = None,
    key: Annotated[list[Path] | None, typer.Option(help="A public key to verify with; may be given again.")] = None,
    root: Annotated[list[Path] | None, typer.Option(help="Certificates to trust, PEM; may be given again.")] = None,
    threshold: Annotated[int, typer.Option(min=1, help="How many of the keys have to have signed an envelope.")] = 1,
    folder: Annotated[
        str | None, location_option("The files it is about, or the one: hashed here, and compared.")
    ] = None,
    model: Annotated[
        Path | None, typer.Option(help="The statement of the model it is about, as attest wrote it: to be filled.")
    ] = None,
    same_model: Annotated[
        bool, typer.Option("--same-model", help="It is about that model, though no hash and no name in it says so.")
    ] = False,
    run_id: Annotated[str | None, typer.Option(help="Which run, where there are several (MLflow, W&B).")] = None,
    publish: Annotated[list[str] | None, publish_option("metrics", "datasets", "one name")] = None,
    ignore_unsigned_files: Annotated[
        bool, typer.Option("--ignore-unsigned-files", help="Files in the folder that were not signed are no fault.")
    ] = False,
    evidence: Annotated[
        Path | None, typer.Option(help="A folder to keep the originals in, each under its sha256.")
    ] = None,
    *,
    to: Destination,
) -> None:
    """Import what is already published: verified as far as keys, roots and files are given, declared otherwise."""
    from glasslog_lab.formats.certificates import read_roots
    from glasslog_lab.formats.detect import ImportOptions, import_path
    from glasslog_lab.formats.keys import read_public_key
    from glasslog_lab.formats.sigstore import TrustedSigners
    from glasslog_lab.formats.statements import enter
    from glasslog_lab.locations import as_location

    roots = [one for place in root or [] for one in read_roots(place)]
    trust = TrustedSigners(keys=[read_public_key(place) for place in key or []], roots=roots)
    files = None if folder is None else as_location(folder)
    options = ImportOptions(
        trust=trust, folder=files, threshold=threshold, allow_extra=ignore_unsigned_files, run_id=run_id,
        rules=find_rules(to),
    )  # fmt: skip
    measured = _read_model(model) if model is not None else None
    imported = import_path(path, options, as_format)
    entered = enter(imported, measured, publish=publish or (), is_same=same_model)
    if evidence is not None and not to.show_public:
        _keep_evidence(evidence, imported)
    notes = [on_one_line(one) for one in (*imported.notes, *entered.notes)]
    for line in _summarise(imported, notes, entered.withheld):
        typer.echo(on_one_line(line), err=True)
    emit(entered.statements, to, beside={"notPublished": entered.withheld, "notes": notes})


def _summarise(imported: Imported, notes: Sequence[str], withheld: Sequence[str]) -> list[str]:
    """Return in words what was checked, and what was left out; the import's record, its last statement, counts that."""
    return [
        f"{imported.format}: {imported.verdict()}",
        *(f"signed by key {one}" for one in imported.signers),
        *(f"whose certificate names {one}" for one in imported.identities),
        *(f"not checked: {one}" for one in imported.unchecked),
        *(f"note: {one}" for one in notes),
        *_tell_withheld(withheld),
        *(f"original {one.digest.hex()} {one.name}" for one in imported.evidence),
    ]


def _tell_withheld(names: Sequence[str]) -> list[str]:
    """Return what is not published of a run, by name alone, and how it would be."""
    if not names:
        return []
    more = f" and {len(names) - _NAMES_SHOWN} more" if names[_NAMES_SHOWN:] else ""
    shown = ", ".join(name[:_NAME_SHOWN] for name in names[:_NAMES_SHOWN]) + more
    step = "list what all may read for ever, --publish NAME, or leave it so"
    return [f"not published: {len(names)} of its names and values: {shown}. Next: {step}"]


def _read_model(path: Path) -> Statement:
    found = read_statements(path)
    if len(found) != 1 or found[0]["predicateType"] != Model.type_uri():
        raise OperatingError("IMPORT-16", f"{path} is not one statement of a model")
    return found[0]


def _keep_evidence(folder: Path, imported: Imported) -> None:
    """Write each original under its sha256."""
    try:
        folder.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise cannot_write(folder, error) from error
    for one in imported.evidence:
        write_whole(folder / one.digest.hex(), one.data)
