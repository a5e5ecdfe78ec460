"""``prove-record`` and ``verify-record``: one record shown to be in a data set, or not to be (specs/datasets.md)."""

from __future__ import annotations

import json as json_text
from pathlib import Path
from typing import Annotated, Any

import typer

from glasslog.errors import ProtocolError
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.values import ORDER, RECORDS
from glasslog.records import (
    PROOF_BYTES_MAX,
    Exclusion,
    Inclusion,
    Placement,
    RecordProof,
    decode_proof,
    encode_proof,
    verify_proof,
)
from glasslog.statement import JSON_BYTES_MAX, from_json
from glasslog_cli.lab.data_options import Secret
from glasslog_cli.lab.questions import answer_question, refuse_answer
from glasslog_cli.location_parameters import location_argument
from glasslog_host.commands import spell_command
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files import read_small, write_whole
from glasslog_host.texts import in_utf8
from glasslog_lab.datasets.canonical_json import JsonError
from glasslog_lab.datasets.index import MeasuredAs, RecordsIndex
from glasslog_lab.datasets.measure import open_blinding
from glasslog_lab.datasets.normal import digest_asked
from glasslog_lab.datasets.one_record import KINDS_BY_HAND, parse_digest, read_files, read_text
from glasslog_lab.datasets.record import Record
from glasslog_lab.locations import is_url, mask_credentials

Files = Annotated[
    list[str] | None, location_argument("The record: a file; several are the parts of one sample.", dataset=True)
]
Kind = Annotated[str, typer.Option("--as", help=f"What the record is: {', '.join(KINDS_BY_HAND)}.")]
Value = Annotated[str | None, typer.Option(help="The record itself instead of a file.")]
Digest = Annotated[str | None, typer.Option(help="The record's digest instead of a file: 64 hexadecimal digits.")]
Normal = Annotated[
    bool,
    typer.Option("--normal", help="By its normal form, which stays when a file is saved again by another program."),
]
Json = Annotated[bool, typer.Option("--json", help="Print one JSON object.")]


def prove_record(  # noqa: PLR0913, PLR0917  Typer's manner: an option is an argument
    context: typer.Context,
    index: Annotated[Path, typer.Argument(help="The data set's index.")],
    record: Files = None,
    kind: Kind = "bytes",
    value: Value = None,
    digest: Digest = None,
    place: Annotated[int | None, typer.Option(help="Prove that it is this record in order, from 0.")] = None,
    normal: Normal = False,
    any_form: Annotated[
        bool, typer.Option("--any-form", help="Also where no record of the data set has such a form.")
    ] = False,
    question: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Instead of a record: answer somebody's question about a text.")
    ] = None,
    secret: Secret = None,
    output: Annotated[
        Path, typer.Option("--output", "-o", help="Where to write the proof. Without it, an answer gets its own name.")
    ] = Path("record.proof"),
    json: Json = False,
) -> None:
    """Prove that one record is in a data set, or that it is not."""
    if question is not None:
        if record or normal or any_form or (kind, value, digest, place) != ("bytes", None, None, None):
            step = "leave out the record, --as, --value, --digest, --place, --normal and --any-form"
            refuse("DATA-31", "a question says by itself what is asked", step)
        source = context.get_parameter_source("output")
        answer_question(index, question, secret, output if source and source.name != "DEFAULT" else None, json=json)
        return
    if normal and place is not None:
        fact = "a place is that of an exact record, and --normal asks for another form of it"
        refuse("DATA-31", fact, "leave --place or --normal out")
    asked = _read_record(record, kind, value, digest)
    with RecordsIndex(index) as opened:
        keys = opened.normal if normal else opened.exact
        if keys is None:
            refuse("DATA-26", f"{index} has no normal forms", "measure the data set again without --no-normal")
        fields = () if opened.about is None else opened.about.normal_fields
        found = _digest(asked, fields, normal=normal)
        key = secret or Path(f"{index}.secret")
        blinding = open_blinding(key) if keys.roots.keys_root is not None or secret is not None else None
        proof: RecordProof = keys.prove(found, blinding) if place is None else keys.prove_place(place, found, blinding)
        if isinstance(proof, Exclusion) and isinstance(asked, Record) and not any_form:
            if normal and isinstance(opened.exact.prove(asked.digest, blinding), Inclusion):
                refuse("DATA-33", f"{index} has exactly this record, whose normal form its reader made otherwise")
            if opened.about is not None:
                _check_form(index, asked, opened.about, normal=normal)
        root = keys.roots.records if place is None else keys.roots.order
    write_whole(output, encode_proof(proof))
    _say(proof, found, root or b"", normal=normal, json=json)
    if not json:
        said = {
            "as": None if kind == "bytes" else kind, "value": value, "digest": digest, "normal": normal,
            "normal_field": fields if normal else (), "root": (root or b"").hex(),
        }  # fmt: skip
        files = [mask_credentials(word) if is_url(word) else Path(word) for word in map(str, record or [])]
        typer.echo(f"Next: {spell_command('verify-record', output, *files, **said)}")


def _check_form(index: Path, asked: Record, about: MeasuredAs, *, normal: bool) -> None:
    """Refuse to deny a record that could never have been in the data set (D1)."""
    if normal and about.normal_fields and (isinstance(asked.meaning, dict) or len(about.normal_fields) == 1):
        return  # a row that has the fields, or already what the one field says
    if (why := about.shapes.why_never(asked, normal=normal)) is not None:
        refuse("DATA-33", f"{index} cannot have this record: {why}")


def verify_record(  # noqa: PLR0913, PLR0917  Typer's manner: an option is an argument
    proof: Annotated[Path, typer.Argument(help="What `prove-record` wrote.")],
    record: Files = None,
    statement: Annotated[Path | None, typer.Option(help="The data set's statement, JSON.")] = None,
    root: Annotated[str | None, typer.Option(help="Instead of it: the records root, or the order root.")] = None,
    kind: Kind = "bytes",
    value: Value = None,
    digest: Digest = None,
    normal: Normal = False,
    normal_field: Annotated[
        list[str] | None, typer.Option(help="With --root and --normal: the fields that normal forms were made from.")
    ] = None,
    json: Json = False,
) -> None:
    """Verify offline that a record is, or is not, in the data set that a statement is about."""
    refuse_answer(proof, statement)
    if (statement is None) == (root is None):
        refuse("DATA-32", "one of --statement and --root says which data set is meant")
    asked = _read_record(record, kind, value, digest)
    fields = tuple(normal_field or ())
    try:
        read = decode_proof(read_small(proof, PROOF_BYTES_MAX))
        if normal and isinstance(read, Placement):
            refuse("DATA-31", "the proof is of a place, which an exact record has", "leave --normal out")
        if statement is not None:
            trusted, fields = _read_root(statement, read, normal=normal)
        else:
            trusted = parse_digest(root or "")
        found = _digest(asked, fields, normal=normal)
        verify_proof(read, found, trusted)
    except ProtocolError as error:
        raise OperatingError(error.code, error.fact, error.next_step) from error
    _say(read, found, trusted, normal=normal, json=json)


def _read_root(path: Path, proof: RecordProof, *, normal: bool) -> tuple[bytes, tuple[str, ...]]:
    """Return the root that a statement gives for a proof of this kind, and the fields of its normal forms."""
    dataset = Dataset.read(from_json(in_utf8(read_small(path, JSON_BYTES_MAX))))
    commitment, name, fields = dataset.records_root, RECORDS, tuple[str, ...]()
    if isinstance(proof, Placement):
        commitment, name = dataset.order_root, ORDER
    elif normal:
        forms = dataset.normal_forms
        commitment, fields = (None, ()) if forms is None else (forms.root, forms.fields)
    digest = None if commitment is None else commitment.digest.get(name)
    if not isinstance(digest, bytes):
        what = f"{name} of normal forms" if normal else name
        raise OperatingError("DATA-32", f"{path} gives no {what}, which the proof leads to")
    if dataset.records is not None and dataset.records != proof.total:
        refuse("DATA-32", f"{path} is of {dataset.records} records, the proof of {proof.total}")
    return digest, fields


def _read_record(record: list[str] | None, kind: str, value: str | None, digest: str | None) -> Record | bytes:
    """Return the record that is meant, or the digest by which it is."""
    if sum((bool(record), value is not None, digest is not None)) != 1:
        refuse("DATA-31", "one of a file, --value and --digest says which record is meant")
    if kind not in KINDS_BY_HAND:
        refuse("DATA-31", f"a record is one of {', '.join(KINDS_BY_HAND)}, not {kind}")
    if digest is not None:
        return parse_digest(digest)
    return read_text(value, kind) if value is not None else read_files(record or [], kind)


def _digest(asked: Record | bytes, fields: tuple[str, ...], *, normal: bool) -> bytes:
    if isinstance(asked, bytes):
        return asked
    if not normal:
        return asked.digest
    try:
        return digest_asked(asked.meaning, fields)
    except JsonError as error:
        raise OperatingError(error.code, f"the record {error.fact}") from error


def _say(proof: RecordProof, digest: bytes, root: bytes, *, normal: bool, json: bool) -> None:
    """Tell what was proved, and an exclusion at which level: the same text may be there in another form (D1)."""
    what = "by its normal form" if normal else "as exactly this record"
    match proof:
        case Inclusion():
            word, line = "in", f"in the data set, {proof.count} time(s), among {proof.total} records"
        case Placement():
            word, line = "at", f"record {proof.place} of {proof.total} in order"
        case _:
            word, line = "not-in", f"not in the data set of {proof.total} records, {what}"
    if json:
        facts: dict[str, Any] = {
            "verified": True,
            "status": 0,
            "record": digest.hex(),
            "verdict": word,
            "root": root.hex(),
            "total": proof.total,
        }
        facts["level"] = "normal" if normal else "exact"
        if isinstance(proof, Inclusion):
            facts["count"] = proof.count
        if isinstance(proof, Placement):
            facts["place"] = proof.place
        typer.echo(json_text.dumps(facts))
    else:
        typer.echo(f"record {digest.hex()[:16]}… is {line}")
