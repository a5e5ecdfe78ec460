"""``glasslog attest export``: write attestations in standard formats (specs/protocol/formats.md)."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, cast

import typer

from glasslog.encoding.statement import Statement, to_json
from glasslog_api.attest.attestation_lookup import FILE_BYTES_MAX, parse_statements, read_file
from glasslog_cli.options import OutputOrStdout, location_argument, with_headings
from glasslog_cli.output import print_document, print_error
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import read_small
from glasslog_host.files.output_files import write_output
from glasslog_host.shell_commands import quote_word
from glasslog_host.text_files import on_one_line

if TYPE_CHECKING:
    from glasslog_lab.formats.dsse_keys import PrivateKey
    from glasslog_lab.formats.oms import Serialization
    from glasslog_lab.formats.sbom.contents import Sbom
    from glasslog_lab.verified_attestations import LoggedStatement

_FORMATS = "oms, dsse, slsa, croissant, cyclonedx, spdx or card"


@with_headings(
    {
        "Signatures": "key new_key keyid certificate name shards digest allow_symlinks ignore",
        "SBOM and provenance": "version supplier created builder",
    }
)
def export(  # noqa: PLR0913, PLR0917  Typer's manner: an option is an argument
    form: Annotated[str, typer.Argument(metavar="FORMAT", help=f"{_FORMATS}.")],
    inputs: Annotated[list[str], location_argument("Attestation files or proof bundles; for oms, a model.")],
    output: OutputOrStdout = None,
    key: Annotated[list[Path] | None, typer.Option(help="An unencrypted private key to sign with (oms, dsse).")] = None,
    new_key: Annotated[
        Path | None, typer.Option(help="Create a P-256 key in this file and sign with it (oms, dsse).")
    ] = None,
    keyid: Annotated[
        list[str] | None, typer.Option(help="The key ID to put in the envelope, once per key (dsse). Default: empty.")
    ] = None,
    certificate: Annotated[
        list[Path] | None, typer.Option(help="The key's certificate chain in PEM, leaf first. Roots are omitted (oms).")
    ] = None,
    name: Annotated[str | None, typer.Option(help="The model's name (oms).")] = None,
    shards: Annotated[
        int | None, typer.Option(help="Hash files in shards of this many bytes (oms). Default: whole files.")
    ] = None,
    digest: Annotated[str, typer.Option(help="sha256, blake2b or blake3 (oms).")] = "sha256",
    allow_symlinks: Annotated[
        bool, typer.Option("--allow-symlinks", help="Follow symbolic links inside the folder (oms).")
    ] = False,
    ignore: Annotated[list[str] | None, typer.Option(help="An exact path to exclude (oms).")] = None,
    version: Annotated[str, typer.Option(help="1.6 or 1.7 (cyclonedx).")] = "1.6",
    supplier: Annotated[str | None, typer.Option(help="The supplier's legal name (spdx).")] = None,
    created: Annotated[
        str | None, typer.Option(help="The document's creation time in RFC 3339 (spdx). Default: now.")
    ] = None,
    builder: Annotated[
        str, typer.Option(help="The URI of the party that ran the training (slsa).")
    ] = "urn:glasslog:entry-author",
    log: Annotated[
        str | None,
        typer.Option(
            "--log",
            metavar="PATH|URL",
            help="Read the inputs from this log: they are then log indices, ids or AUTHOR/NUMBER.",
        ),
    ] = None,
    policy: Annotated[Path | None, typer.Option(help="The trust policy, needed with --log or a proof bundle.")] = None,
) -> None:
    """Export attestations as an SBOM, SLSA provenance, Croissant, a model card or a signature.

    Attestations can come from files, proof bundles or a log. A DSSE envelope is signed with the key that you give, not
    by the attestation's author: authors sign blocks of the log, not envelopes.

    With --log, an SBOM has the model's whole lineage and its states, as `glasslog model lineage --format` writes them.
    """
    keys = _read_keys(key or [], new_key) if form in ("oms", "dsse") else []
    if keyid and form != "dsse":
        raise OperatingError("EXPORT-04", f"the format {form} has no key IDs", "leave --keyid out")
    if form == "oms":
        options = _read_serialization(shards, digest, allow_symlinks, ignore or [])
        data = _sign_model(inputs, output, keys, certificate or [], name, options)
    else:
        statements, logged = _gather_inputs([Path(word) for word in inputs], log, policy)
        if form == "dsse":
            data = _sign_statement(statements, logged, keys, keyid or [])
        elif form in ("cyclonedx", "spdx"):
            data = _write_sbom(form, _collect_sbom(statements, logged, log, policy), version, supplier, created)
        else:
            data = _write_statements(form, statements, builder)
    if output is None:
        print_document(data.decode())
    else:
        write_output(output, data)


def _gather_inputs(
    inputs: list[Path], log: str | None, policy: Path | None
) -> tuple[list[Statement], list[LoggedStatement]]:
    """Return all input statements, and separately those that were read from a log or a bundle."""
    from glasslog.bundle.encoding import is_bundle
    from glasslog_api.proof_bundles import make_from_log
    from glasslog_lab.verified_attestations import read_logged, read_trust_policy
    from glasslog_reader.witnessing.witnessed_bundles import load_policy_for_bundles

    # Only a log can show that witnesses cosigned an entry.
    required = None if log is None else read_trust_policy(policy, witnesses=True)
    statements, logged = list[Statement](), cast("list[LoggedStatement]", [])
    for path in inputs:
        if log is not None:
            data = make_from_log(log, str(path), policy=required)
        elif not path.exists() and (named := read_file(str(path))) is not None:
            statements += named
            continue
        elif not is_bundle(data := read_small(path, FILE_BYTES_MAX)):
            statements += parse_statements(data, path)
            continue
        trusted = load_policy_for_bundles(policy, log, [data]) if log and policy else read_trust_policy(policy)
        logged.append(read_logged(data, str(path), trusted))
        statements.append(logged[-1].statement)
    return statements, logged


def _sign_statement(
    statements: list[Statement], logged: list[LoggedStatement], keys: list[PrivateKey], keyids: list[str]
) -> bytes:
    from glasslog_lab.formats.dsse import dump_json, make_envelope
    from glasslog_lab.formats.dsse_keys import VerifyingKey

    if len(statements) != 1:
        step = "sign one at a time: FILE/0 is the first attestation in FILE"
        raise OperatingError(
            "EXPORT-01", f"{len(statements)} attestations were given, but a DSSE envelope holds only one", step
        )
    envelope = make_envelope(to_json(statements[0]).encode(), keys, keyids=keyids)
    for entry in logged:
        signature = entry.describe_signature([VerifyingKey(key.public_key()).fingerprint for key in keys])
        print_error(on_one_line(signature))
    return dump_json(envelope)


def _collect_sbom(
    statements: list[Statement], logged: list[LoggedStatement], log: str | None, policy: Path | None
) -> Sbom:
    """Check that the attestations belong to one model, and follow its lineage: in the log, or else among them."""
    from glasslog.predicates.base import statement_id
    from glasslog_api.model_sbom import collect_logged
    from glasslog_cli.audit.command import show_audit_progress
    from glasslog_lab.formats.bom import check_bom, collect_bom
    from glasslog_lab.formats.sbom.given_attestations import check_datasets, collect_unlogged

    check_bom(collect_bom(statements))
    if log is None:
        proved = {statement_id(each.statement): (each.verified.author, each.verified.index) for each in logged}
        sbom, graph = collect_unlogged(statements, proved)
    else:
        with show_audit_progress() as on_progress:
            sbom, graph = collect_logged(log, policy, logged, on_progress)
    for line in check_datasets(graph, statements):
        print_error(on_one_line(line))
    return sbom


def _write_sbom(form: str, sbom: Sbom, version: str, supplier: str | None, created: str | None) -> bytes:
    from glasslog_lab.formats.sbom.cyclonedx_writer import write_bom
    from glasslog_lab.formats.sbom.spdx_writer import write_document

    if form == "cyclonedx":
        return write_bom(sbom, version)
    return write_document(sbom, created=created, supplier=supplier)


def _write_statements(form: str, statements: list[Statement], builder: str) -> bytes:
    from glasslog_lab.formats.bom import collect_bom, list_generators, name_dataset, require_outputs
    from glasslog_lab.formats.croissant import write_croissant
    from glasslog_lab.formats.huggingface import write_card
    from glasslog_lab.formats.intoto import write_provenance

    bill = collect_bom(statements)
    if form == "card":
        _collect_sbom(statements, [], None, None)  # A card must not combine unrelated attestations either.
        metrics = tuple(
            (name_dataset(bill, evaluation.dataset), evaluation.metric, evaluation.value)
            for _, evaluation in bill.evaluations
        )
        return write_card(bill.need_model()[1], metrics)
    if form == "croissant" and len(bill.datasets) == 1:
        return write_croissant(*bill.datasets[0])
    if form == "slsa" and len(bill.runs) == 1:
        outputs = require_outputs(bill, bill.runs[0])
        generators = list_generators(bill, bill.runs[0][1])
        provenance = write_provenance(*bill.runs[0], builder=builder, outputs=outputs, generators=generators)
        return (to_json(provenance) + "\n").encode()
    step = f"choose {_FORMATS}, and give one run or dataset"
    raise OperatingError("EXPORT-01", f"these attestations cannot be exported as one {form} document", step)


def _read_keys(paths: list[Path], new_key: Path | None) -> list[PrivateKey]:
    from glasslog_lab.formats.dsse_keys import make_signing_key, read_private_key

    if new_key is not None:
        if new_key.exists():
            step = f"sign with it using --key {quote_word(str(new_key))}, or choose another file"
            raise OperatingError("FILE-10", f"{new_key} already exists", step)
        created = make_signing_key(new_key)
        print_error(f"created {new_key} and {new_key}.pub, fingerprint {created.fingerprint}")
        paths = [*paths, new_key]
    if not paths:
        raise OperatingError("EXPORT-04", "there is no key to sign with", "give --key FILE, or --new-key FILE")
    return [read_private_key(place) for place in paths]


def _read_serialization(shards: int | None, digest: str, links: bool, ignore: list[str]) -> Serialization:
    from glasslog_lab.formats.oms import Serialization, check_ignored, hash_type_of

    hash_type = hash_type_of(digest)
    if hash_type is None or (shards is not None and shards < 1):
        fact = f"OMS does not support the digest {digest} with a shard size of {shards}"
        raise OperatingError("EXPORT-03", fact, "use sha256, blake2b or blake3")
    return Serialization(
        method="files" if shards is None else "shards",
        hash_type=hash_type,
        shard_size=shards,
        allow_symlinks=links,
        ignore_paths=tuple(check_ignored(path, "--ignore") for path in ignore),
    )


def _sign_model(
    inputs: list[str],
    output: Path | None,
    keys: list[PrivateKey],
    certificates: list[Path],
    name: str | None,
    options: Serialization,
) -> bytes:
    from cryptography.hazmat.primitives.serialization import Encoding

    from glasslog_lab.formats.certificates import list_signers, read_roots
    from glasslog_lab.formats.oms import sign_folder

    if len(inputs) != 1 or len(keys) != 1:
        raise OperatingError("EXPORT-01", "OMS signs one folder or file with one key", "give one of each")
    chain = list_signers([certificate for place in certificates for certificate in read_roots(place)])
    ders = [certificate.public_bytes(Encoding.DER) for certificate in chain]
    return sign_folder(inputs[0], keys[0], serialization=options, name=name, output=output, certificates=ders)
