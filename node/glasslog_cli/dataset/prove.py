"""``glasslog dataset prove``: make and verify proofs that a record or text is or is not in a dataset."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import islice
from pathlib import Path
from typing import Annotated, Any

import typer

from glasslog.errors import ProtocolError
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import ORDER, RECORDS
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
from glasslog.records.text_lookup_messages import (
    FILE_BYTES_MAX,
)
from glasslog.text.plurals import count_of
from glasslog_artifacts.datasets.attestation import read_dataset
from glasslog_artifacts.datasets.canonical_json import JsonError
from glasslog_artifacts.datasets.dataset_digests import open_blinding
from glasslog_artifacts.datasets.index.index_file import IndexMetadata, RecordsIndex
from glasslog_artifacts.datasets.index.index_location import IndexLocation, find_default_secret, locate_index
from glasslog_artifacts.datasets.options import READING
from glasslog_artifacts.datasets.readers.content_kinds import choose_field, classify_lines, classify_values
from glasslog_artifacts.datasets.record_digests import Record, digest_asked
from glasslog_artifacts.datasets.single_record import (
    KINDS_BY_HAND,
    classify_record_file,
    list_roundings,
    parse_digest,
    read_files,
    read_text,
)
from glasslog_artifacts.datasets.text_lookup import (
    LookupScope,
    find_attested_scope,
    find_indexed_scope,
)
from glasslog_artifacts.files.locations import is_url, mask_credentials
from glasslog_cli.dataset.options import Secret
from glasslog_cli.options import JsonFlag, location_argument
from glasslog_cli.output import EXIT_UNCONFIRMED, print_json, print_line
from glasslog_host.errors import OperatingError, as_operating, refuse
from glasslog_host.files.file_io import read_small
from glasslog_host.files.output_files import write_output
from glasslog_host.shell_commands import format_command

_WITH_TYPES = ("parquet:", "arrow:")
_AS_STORED = ", with its numbers rounded to the 32- or 16-bit floats that the dataset stores"
_ROUNDED = (
    "The dataset may store numbers as float32 or float16, which would round a number in this record. Give the number "
    "as it is stored, such as 0.10000000149011612 for 0.1."
)

Files = Annotated[
    list[str] | None, location_argument("The record's file. Several files are the parts of one sample.", dataset=True)
]
Index = Annotated[
    str | None,
    typer.Argument(
        help="The path or URL of the dataset's index, written by `glasslog attest dataset`. With --question, also a "
        "folder of indexes; by default the current one and its glasslog-records."
    ),
]
Output = Annotated[
    Path,
    typer.Option(
        "--output", "-o", help="Where to write the proof. An answer to --question is named by its digest by default."
    ),
]
Kind = Annotated[str, typer.Option("--as", metavar="KIND", help=f"How to read the record: {', '.join(KINDS_BY_HAND)}.")]
Value = Annotated[str | None, typer.Option(help="The record's text, instead of a file.")]
Digest = Annotated[str | None, typer.Option(help="The record's digest (64 hexadecimal digits), instead of a file.")]
Normal = Annotated[
    bool,
    typer.Option("--normal", help="Match the record's normal form, which survives reformatting by other programs."),
]


def refuse_answer(path: Path, statement: Path | None) -> None:
    """Reject a question's answer file that was given in place of a record proof; name the command that verifies it."""
    if path.is_file() and b"glasslog/text-answer/" in read_small(path, FILE_BYTES_MAX):  # a pipe can be read only once
        step = format_command("verify", path, statement=statement or "STATEMENT", content="TEXT")
        refuse("DATA-01", f"{path} is an answer about a text", f"{step}, where TEXT is the text's file")


@dataclass(frozen=True, slots=True)
class _RecordQuery:
    """The record or digest to look up, with its source files and the dataset's normalisation settings."""

    record: Record | bytes
    files: Sequence[str]
    normal: bool
    fields: tuple[str, ...] = ()
    reading: int = READING

    @property
    def digest(self) -> bytes:
        """The digest of the exact record, or of its normalised form."""
        return self.record if isinstance(self.record, bytes) else self._digest(self.record)

    def list_digests(self) -> Iterator[bytes]:
        """Yield the record's digest, then its digests with numbers rounded to 32- and 16-bit floats."""
        yield (own := self.digest)
        if isinstance(self.record, Record):
            rounded = map(self._digest, list_roundings(self.record, in_strings=self.normal))
            yield from (digest for digest in rounded if digest != own)

    def explain_exclusion(self, reach: LookupScope, *, may_round: bool) -> str | None:
        """Return why an exclusion proof would not show that the content is absent, or None (D1, D29)."""
        if isinstance(self.record, bytes):
            return None
        if may_round and next(islice(self.list_digests(), 1, None), None) is not None:
            return _ROUNDED
        if reach.unit in {"rows", "partly"}:
            return None
        value = choose_field(self.record.meaning, self.fields if self.normal else ())
        is_file = isinstance(value, bytes) and len(self.files) == 1
        kinds = classify_record_file(self.files[0]) if is_file else classify_values([value])
        if reach.unit == "line" and not is_file:
            kinds = classify_lines("", [value] * 2)  # classify it as a file of such lines
        if self.record.kind != "bytes" and reach.unit != "field" and not (self.normal and isinstance(value, str)):
            return f"The dataset treats each {reach.unit} as raw bytes, but this record was read as {self.record.kind}."
        if kinds <= {"text", "media"}:
            return reach.explain(is_text="media" not in kinds) if kinds else None
        is_alike = reach.is_inferred or not kinds.isdisjoint(
            reach.contents
        )  # for example, a shard looked up among shards
        return None if is_alike else reach.explain(is_text=not is_file)

    def _digest(self, record: Record) -> bytes:
        try:
            return digest_asked(record.meaning, self.fields, self.reading) if self.normal else record.digest
        except JsonError as error:
            raise OperatingError(error.code, f"the record {error.fact}") from error


def prove_record(  # noqa: PLR0913, PLR0917  Typer's manner: an option is an argument
    context: typer.Context,
    index: Index = None,
    record: Files = None,
    kind: Kind = "bytes",
    value: Value = None,
    digest: Digest = None,
    place: Annotated[
        int | None,
        typer.Option("--position", help="Prove that the record is at this position, counted from 0."),
    ] = None,
    normal: Normal = False,
    any_form: Annotated[
        bool, typer.Option("--any-form", help="Prove exclusion even if the dataset has no records of this form.")
    ] = False,
    question: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Answer this file, which asks if a text is in the dataset.")
    ] = None,
    secret: Secret = None,
    output: Output = Path("record.proof"),
    json: JsonFlag = False,
) -> None:
    """Write a proof that a record is, or is not, in a dataset."""
    location = None if index is None else locate_index(index)
    if question is not None:
        if record or normal or any_form or (kind, value, digest, place) != ("bytes", None, None, None):
            step = "leave out the record, --as, --value, --digest, --position, --normal and --any-form"
            refuse("DATA-31", "--question is given together with a record or its options", step)
        from glasslog_cli.dataset.ask import answer_question

        source = context.get_parameter_source("output")
        answer_question(location, question, secret, output if source and source.name != "DEFAULT" else None, json=json)
        return
    if location is None:
        refuse("DATA-31", "no index is given", "name the dataset's index, or a question with --question")
    if normal and place is not None:
        fact = "--position applies to exact records, not to normal forms"
        refuse("DATA-31", fact, "leave out --position or --normal")
    query = _RecordQuery(_read_record(record, kind, value, digest), record or [], normal)
    with RecordsIndex(location) as opened:
        keys = opened.normal if normal else opened.exact
        if keys is None:
            refuse("DATA-26", f"{location} has no normal forms", "attest the dataset again without --no-normal")
        if opened.about is not None:
            query = replace(query, fields=opened.about.normal_fields, reading=opened.about.reading)
        key = secret or find_default_secret(location)
        blinding = open_blinding(key) if keys.roots.keys_root is not None or secret is not None else None
        present = (found for found in query.list_digests() if isinstance(keys.prove(found, blinding), Inclusion))
        found = next(present, query.digest) if _may_round(opened.about) else query.digest
        proof: RecordProof = keys.prove(found, blinding) if place is None else keys.prove_place(place, found, blinding)
        if isinstance(proof, Exclusion) and isinstance(query.record, Record) and not any_form:
            if normal and isinstance(opened.exact.prove(query.record.digest, blinding), Inclusion):
                refuse(
                    "DATA-33", f"{location} has exactly this record, but its reader computed a different normal form"
                )
            if opened.about is not None:
                _check_form(location, query.record, opened.about, normal=normal)
                _check_contents(location, query, opened, opened.about)
        root = keys.roots.records if place is None else keys.roots.order
    write_output(output, encode_proof(proof))
    _print_result(proof, found, root or b"", query, json=json)
    if not json:
        options = {
            "as": None if kind == "bytes" else kind,
            "value": value,
            "digest": digest,
            "normal": normal,
            "normal_field": query.fields if normal else (),
            "root": (root or b"").hex(),
        }
        files = [mask_credentials(word) if is_url(word) else Path(word) for word in map(str, record or [])]
        print_line(f"Next: {format_command('verify', output, *files, **options)}")


def _check_form(index: IndexLocation, query: Record, about: IndexMetadata, *, normal: bool) -> None:
    """Refuse an exclusion proof for a record whose form could never be in the dataset (D1)."""
    if normal and about.normal_fields and (isinstance(query.meaning, dict) or len(about.normal_fields) == 1):
        return  # a row with those fields, or the value of the single field
    if (why := about.shapes.why_never(query, normal=normal)) is not None:
        refuse("DATA-33", f"{index} cannot have this record: {why}")


def _check_contents(index: IndexLocation, query: _RecordQuery, opened: RecordsIndex, about: IndexMetadata) -> None:
    """Refuse an exclusion proof for content that could be inside the dataset's records in another form (D29)."""
    files = [] if about.contents else opened.files()
    reach = find_indexed_scope(about, files, opened.exact.roots.total, normal=query.normal)
    if (why := query.explain_exclusion(reach, may_round=_may_round(about))) is not None:
        step = "add --any-form for a proof about exactly these bytes, which `glasslog verify` reports as undecided"
        refuse("DATA-33", f"{index} cannot show that this is missing. {why.rstrip('.')}", step)


def _may_round(about: IndexMetadata | Dataset | None) -> bool:
    """Return whether a dataset has 32- or 16-bit float columns, or may have them without declaring it."""
    if about is None:
        return False
    contents = about.contents if isinstance(about, IndexMetadata) else about.record_contents
    return "float32" in contents if contents else any(form in (about.record_form or "") for form in _WITH_TYPES)


def verify_record(  # noqa: PLR0913, PLR0917  Typer's manner: an option is an argument
    proof: Annotated[Path, typer.Argument(help="The proof that `glasslog dataset prove` wrote.")],
    record: Files = None,
    statement: Annotated[Path | None, typer.Option(help="The dataset's attestation (JSON).")] = None,
    root: Annotated[
        str | None,
        typer.Option(
            help="The Merkle root to verify against, instead of an attestation: the records root or the order root."
        ),
    ] = None,
    kind: Kind = "bytes",
    value: Value = None,
    digest: Digest = None,
    normal: Normal = False,
    normal_field: Annotated[
        list[str] | None,
        typer.Option(help="With --root and --normal: a record field that the normalised records were built from."),
    ] = None,
    json: JsonFlag = False,
) -> None:
    """Verify offline that a record is, or is not, in an attested dataset.

    Exit status 3: the proof is valid, but the content could still be inside another record.
    """
    refuse_answer(proof, statement)
    if (statement is None) == (root is None):
        refuse("DATA-32", "give exactly one of --statement and --root")
    query = _RecordQuery(_read_record(record, kind, value, digest), record or [], normal, tuple(normal_field or ()))
    dataset = None
    try:
        read = decode_proof(read_small(proof, PROOF_BYTES_MAX))
        if normal and isinstance(read, Placement):
            refuse("DATA-31", "this is a proof of position, which applies only to exact records", "leave --normal out")
        if statement is not None:
            dataset = read_dataset(statement)
            trusted, fields = _read_root(statement, dataset, read, normal=normal)
            query = replace(query, fields=fields, reading=dataset.reading or 1)
        else:
            trusted = parse_digest(root or "")
        found = _verify(read, query, trusted)
    except ProtocolError as error:
        raise OperatingError(error.code, error.fact, error.next_step) from error
    why = None
    if dataset is not None and isinstance(read, Exclusion):
        reach = find_attested_scope(dataset, query.fields if normal else None)
        why = query.explain_exclusion(reach, may_round=_may_round(dataset))
    _print_result(read, found, trusted, query, why=why, json=json)
    if why is not None:
        raise typer.Exit(EXIT_UNCONFIRMED)


def check_attestation(path: Path) -> None:
    """Read a dataset's attestation before a proof is verified, so that its faults are not blamed on the proof."""
    with as_operating():
        read_dataset(path)


def is_exclusion_proof(data: bytes) -> bool:
    """Return whether a record proof shows that a record is absent."""
    return isinstance(decode_proof(data), Exclusion)


def _verify(proof: RecordProof, query: _RecordQuery, root: bytes) -> bytes:
    """Verify a proof, and return the digest that it matched: the record's own, or one with rounded numbers."""
    for digest in () if isinstance(proof, Exclusion) else query.list_digests():
        with suppress(ProtocolError):
            verify_proof(proof, digest, root)
            return digest
    verify_proof(proof, query.digest, root)
    return query.digest


def _read_root(path: Path, dataset: Dataset, proof: RecordProof, *, normal: bool) -> tuple[bytes, tuple[str, ...]]:
    """Return the attested root for this kind of proof, and the fields that normalised records are built from."""
    commitment, name, fields = dataset.records_root, RECORDS, tuple[str, ...]()
    if isinstance(proof, Placement):
        commitment, name = dataset.order_root, ORDER
    elif normal:
        forms = dataset.normal_forms
        commitment, fields = (None, ()) if forms is None else (forms.root, forms.fields)
    digest = None if commitment is None else commitment.digest.get(name)
    if not isinstance(digest, bytes):
        what = f"{name} of normal forms" if normal else name
        raise OperatingError("DATA-32", f"{path} has no {what} root, which this proof needs")
    if dataset.records is not None and dataset.records != proof.total:
        refuse("DATA-32", f"{path} attests {count_of(dataset.records, 'record')}, but the proof is for {proof.total}")
    return digest, fields


def _read_record(record: list[str] | None, kind: str, value: str | None, digest: str | None) -> Record | bytes:
    """Return the record given by a file or ``--value``, or the digest given by ``--digest``."""
    if sum((bool(record), value is not None, digest is not None)) != 1:
        refuse("DATA-31", "give exactly one of a file, --value and --digest")
    if kind not in KINDS_BY_HAND:
        refuse("DATA-31", f"unknown record kind {kind}; choose from {', '.join(KINDS_BY_HAND)}")
    if digest is not None:
        return parse_digest(digest)
    return read_text(value, kind) if value is not None else read_files(record or [], kind)


def _print_result(
    proof: RecordProof, digest: bytes, root: bytes, query: _RecordQuery, *, why: str | None = None, json: bool
) -> None:
    """Print a proof's result. An exclusion says if it covers the exact or the normalised record (D1).

    ``why`` is the reason, if any, that an exclusion is inconclusive.
    """
    normal, is_rounded = query.normal, digest != query.digest
    what = "by its normal form" if normal else "as exactly this record"
    match proof:
        case Inclusion():
            times, records = count_of(proof.count, "time"), count_of(proof.total, "record")
            word, line = "in", f"in the dataset, {times}, among {records}"
        case Placement():
            word, line = "at", f"record {proof.place} of {proof.total} in order"
        case _ if why is not None:
            word, line = (
                "undecided",
                f"UNDECIDED: it is none of the {count_of(proof.total, 'record')}, but may be inside one. {why}",
            )
        case _:
            word, line = "not-in", f"not in the dataset of {count_of(proof.total, 'record')}, {what}"
    if json:
        facts: dict[str, Any] = {
            "verified": True,
            "status": 0 if why is None else EXIT_UNCONFIRMED,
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
        print_json(facts | ({"rounded": True} if is_rounded else {}) | ({"says": why} if why else {}))
    else:
        print_line(f"record {digest.hex()[:16]}… is {line}" + (_AS_STORED if is_rounded else ""))
