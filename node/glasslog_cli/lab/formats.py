"""``glasslog export``: statements in the formats of others (specs/formats.md)."""

from __future__ import annotations

from datetime import UTC, datetime
from pathlib import Path
from shlex import quote
from typing import TYPE_CHECKING, Annotated, cast

import typer

from glasslog.statement import Statement, to_json
from glasslog_api.statement_lookup import FILE_BYTES_MAX, parse_statements, read_file
from glasslog_cli.location_parameters import location_argument
from glasslog_host.errors import OperatingError
from glasslog_host.files import read_small, write_whole
from glasslog_host.texts import on_one_line

if TYPE_CHECKING:
    from glasslog_lab.formats.cyclonedx_writing import Version
    from glasslog_lab.formats.keys import PrivateKey
    from glasslog_lab.formats.logged import LoggedStatement
    from glasslog_lab.formats.oms_manifest import Serialization

_FORMATS = "oms, dsse, slsa, croissant, cyclonedx, spdx or card"


def export(  # noqa: PLR0913, PLR0917  Typer's manner: an option is an argument
    form: Annotated[str, typer.Argument(metavar="FORMAT", help=f"{_FORMATS}.")],
    inputs: Annotated[list[str], location_argument("Files of statements as attest writes them; or, for oms, a model.")],
    output: Annotated[Path | None, typer.Option("--output", "-o", help="Where to. [default: standard output]")] = None,
    key: Annotated[
        list[Path] | None, typer.Option(help="A private key to sign with, no password on it (oms, dsse).")
    ] = None,
    new_key: Annotated[Path | None, typer.Option(help="Make a P-256 key here and sign with it (oms, dsse).")] = None,
    keyid: Annotated[
        list[str] | None,
        typer.Option(help="What the reader's tool calls the key; for each key one (dsse). [default: empty]"),
    ] = None,
    certificate: Annotated[
        list[Path] | None,
        typer.Option(help="The key's certificate and its issuers, PEM, leaf first; roots are left out (oms)."),
    ] = None,
    name: Annotated[str | None, typer.Option(help="What the model is called (oms).")] = None,
    shards: Annotated[int | None, typer.Option(help="Bytes of a shard; whole files where not given (oms).")] = None,
    digest: Annotated[str, typer.Option(help="sha256, blake2b or blake3 (oms).")] = "sha256",
    allow_symlinks: Annotated[
        bool, typer.Option("--allow-symlinks", help="Follow links inside the folder (oms).")
    ] = False,
    ignore: Annotated[
        list[str] | None, typer.Option(help="A path to leave out, exact, may be given again (oms).")
    ] = None,
    version: Annotated[str, typer.Option(help="1.6 or 1.7 (cyclonedx).")] = "1.6",
    supplier: Annotated[str | None, typer.Option(help="Legal name of who supplies it (spdx).")] = None,
    created: Annotated[str | None, typer.Option(help="Time of the document, RFC 3339. [default: now] (spdx)")] = None,
    builder: Annotated[str, typer.Option(help="URI of who ran the training (slsa).")] = "urn:glasslog:entry-author",
    log: Annotated[
        str | None,
        typer.Option("--in", metavar="PATH|URL", help="A log; the inputs are entries of it, as for `prove`."),
    ] = None,
    policy: Annotated[
        Path | None, typer.Option(help="With --in, or a bundle as input: whose signatures you trust.")
    ] = None,
) -> None:
    """Write statements, or the signature of a folder, in a format that others read.

    Statements come from files, from bundles or out of a log. A dsse envelope is signed by the key that you give, which
    is yours: the author of a logged statement signed a block of the log, and no envelope.
    """
    keys = _read_keys(key or [], new_key) if form in ("oms", "dsse") else []
    if keyid and form != "dsse":
        raise OperatingError("EXPORT-04", f"{form} has no names of keys", "leave --keyid out")
    if form == "oms":
        options = _read_serialization(shards, digest, allow_symlinks, ignore or [])
        data = _sign_model(inputs, output, keys, certificate or [], name, options)
    else:
        statements, logged = _gather_inputs([Path(word) for word in inputs], log, policy)
        if form == "dsse":
            data = _sign_statement(statements, logged, keys, keyid or [])
        else:
            data = _write_statements(form, statements, version, supplier, created, builder)
    if output is None:
        typer.echo(data.decode(), nl=False)
    else:
        write_whole(output, data)


def _gather_inputs(
    inputs: list[Path], log: str | None, policy: Path | None
) -> tuple[list[Statement], list[LoggedStatement]]:
    """Return all statements, and those among them that came out of a log."""
    from glasslog.bundle.form import BUNDLE_HEADS
    from glasslog_api.proving import make_from_log
    from glasslog_lab.formats.logged import read_logged, read_trusted

    trusted = None if log is None else read_trusted(policy)
    statements, logged = list[Statement](), cast("list[LoggedStatement]", [])
    for path in inputs:
        if log is not None:
            data = make_from_log(log, str(path))
        elif not path.exists() and (named := read_file(str(path))) is not None:
            statements += named
            continue
        elif (data := read_small(path, FILE_BYTES_MAX))[:1] not in BUNDLE_HEADS:
            statements += parse_statements(data, path)
            continue
        logged.append(read_logged(data, str(path), trusted or read_trusted(policy)))
        statements.append(logged[-1].statement)
    return statements, logged


def _sign_statement(
    statements: list[Statement], logged: list[LoggedStatement], keys: list[PrivateKey], keyids: list[str]
) -> bytes:
    from glasslog_lab.formats.dsse import dump_json, make_envelope
    from glasslog_lab.formats.keys import VerifyingKey

    if len(statements) != 1:
        step = "sign one at a time: FILE/0 is a file's first"
        raise OperatingError("EXPORT-01", f"{len(statements)} statements were given", step)
    envelope = make_envelope(to_json(statements[0]).encode(), keys, keyids=keyids)
    for one in logged:
        said = one.describe_signature([VerifyingKey(key.public_key()).fingerprint for key in keys])
        typer.echo(on_one_line(said), err=True)
    return dump_json(envelope)


def _write_statements(
    form: str, statements: list[Statement], version: str, supplier: str | None, created: str | None, builder: str
) -> bytes:
    from glasslog_lab.formats.belonging import check_bill, require_outputs
    from glasslog_lab.formats.bill import gather, name_dataset
    from glasslog_lab.formats.cards import write_card
    from glasslog_lab.formats.croissant_writing import write_croissant
    from glasslog_lab.formats.cyclonedx_writing import write_bom
    from glasslog_lab.formats.slsa import write_provenance
    from glasslog_lab.formats.spdx_writing import write_document

    bill = gather(statements)
    if form in ("cyclonedx", "spdx", "card"):
        for line in check_bill(bill):
            typer.echo(on_one_line(line), err=True)
    if form == "cyclonedx":
        return write_bom(bill, cast("Version", version))
    if form == "spdx":
        now = created or datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        return write_document(bill, created=now, supplier=supplier)
    if form == "card":
        metrics = tuple((name_dataset(bill, one.dataset), one.metric, one.value) for _, one in bill.evaluations)
        return write_card(bill.need_model()[1], metrics)
    if form == "croissant" and len(bill.datasets) == 1:
        return write_croissant(*bill.datasets[0])
    if form == "slsa" and len(bill.runs) == 1:
        outputs = require_outputs(bill, bill.runs[0])
        return (to_json(write_provenance(*bill.runs[0], builder=builder, outputs=outputs)) + "\n").encode()
    step = f"choose {_FORMATS}, and give one run or data set"
    raise OperatingError("EXPORT-01", f"these statements do not make one {form}", step)


def _read_keys(paths: list[Path], new_key: Path | None) -> list[PrivateKey]:
    from glasslog_lab.formats.keys import make_signing_key, read_private_key

    if new_key is not None:
        if new_key.exists():
            step = f"sign with it, --key {quote(str(new_key))}, or name another file"
            raise OperatingError("FILE-10", f"{new_key} is there already", step)
        made = make_signing_key(new_key)
        typer.echo(f"made {new_key} and {new_key}.pub, fingerprint {made.fingerprint}", err=True)
        paths = [*paths, new_key]
    if not paths:
        raise OperatingError("EXPORT-04", "there is no key to sign with", "give --key FILE, or --new-key FILE")
    return [read_private_key(place) for place in paths]


def _read_serialization(shards: int | None, digest: str, links: bool, ignore: list[str]) -> Serialization:
    from glasslog_lab.formats.oms_manifest import Serialization, check_ignored, hash_type_of

    hash_type = hash_type_of(digest)
    if hash_type is None or (shards is not None and shards < 1):
        fact = f"{digest} or a shard of {shards} bytes is not in OMS"
        raise OperatingError("EXPORT-03", fact, "use sha256, blake2b or blake3")
    return Serialization(
        method="files" if shards is None else "shards", hash_type=hash_type, shard_size=shards, allow_symlinks=links,
        ignore_paths=tuple(check_ignored(one, "--ignore") for one in ignore),
    )  # fmt: skip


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
    chain = list_signers([one for place in certificates for one in read_roots(place)])
    ders = [one.public_bytes(Encoding.DER) for one in chain]
    return sign_folder(inputs[0], keys[0], serialization=options, name=name, output=output, certificates=ders)
