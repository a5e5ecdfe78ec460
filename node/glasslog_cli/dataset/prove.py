"""``glasslog dataset prove``: prove that a record or text is or is not in a dataset."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer

from glasslog.records import (
    Exclusion,
    Inclusion,
    RecordProof,
    encode_proof,
)
from glasslog_artifacts.datasets.dataset_digests import open_blinding
from glasslog_artifacts.datasets.index.index_file import IndexMetadata, RecordsIndex
from glasslog_artifacts.datasets.index.index_location import IndexLocation, find_default_secret, locate_index
from glasslog_artifacts.datasets.record_digests import Record
from glasslog_artifacts.datasets.single_record import (
    KINDS_BY_HAND,
)
from glasslog_artifacts.datasets.text_lookup import (
    find_indexed_scope,
)
from glasslog_artifacts.files.locations import is_url, mask_credentials
from glasslog_cli.dataset.options import Secret
from glasslog_cli.dataset.record_query import RecordQuery, print_proof_result, read_record, stores_short_floats
from glasslog_cli.options import JsonFlag, location_argument
from glasslog_cli.output import print_line
from glasslog_host.errors import refuse
from glasslog_host.files.output_files import write_output
from glasslog_host.shell_commands import format_command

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
    query = RecordQuery(read_record(record, kind, value, digest), record or [], normal)
    with RecordsIndex(location) as opened:
        keys = opened.normal if normal else opened.exact
        if keys is None:
            refuse(
                "DATA-26",
                f"{location} has no normal forms",
                "attest the dataset again, with `glasslog attest dataset --normal`",
            )
        if opened.about is not None:
            query = replace(query, fields=opened.about.normal_fields)
        key = secret or find_default_secret(location)
        blinding = open_blinding(key) if keys.roots.keys_root is not None or secret is not None else None
        candidates = query.list_own_digests()
        if stores_short_floats(opened.about):
            candidates += query.list_rounded_digests()
        found = candidates[0]
        if len(candidates) > 1:  # each try is a request to an index in an object store
            present = (digest for digest in candidates if isinstance(keys.prove(digest, blinding), Inclusion))
            found = next(present, found)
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
    print_proof_result(proof, found, root or b"", query, json=json)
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
        step = "give it in the dataset's form with --as and --value (a CSV row is a JSON object of texts); or add"
        if not normal:
            step += " --normal to ignore types and spelling, or"
        refuse("DATA-33", f"{index} cannot have this record: {why}", f"{step} --any-form to look it up unchanged")


def _check_contents(index: IndexLocation, query: RecordQuery, opened: RecordsIndex, about: IndexMetadata) -> None:
    """Refuse an exclusion proof for content that could be inside the dataset's records in another form (D29)."""
    files = [] if about.contents else opened.files()
    reach = find_indexed_scope(about, files, opened.exact.roots.total, normal=query.normal)
    if (why := query.explain_exclusion(reach, may_round=stores_short_floats(about))) is not None:
        step = "add --any-form for a proof about exactly these bytes, which `glasslog verify` reports as undecided"
        refuse("DATA-33", f"{index} cannot show that this is missing. {why.rstrip('.')}", step)
