"""Build a statement from a facts file (its fields in TOML or JSON) and subjects, and print facts templates.

Each error names the field, its rule and an example.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from datetime import UTC, date, datetime, time
from difflib import get_close_matches
from pathlib import Path
from textwrap import wrap
from typing import Any, cast, get_args

from glasslog.encoding.statement import JSON_BYTES_MAX, STATEMENT_TYPE, Statement, from_json
from glasslog.errors import DecodeError
from glasslog.predicates import field_types, schema
from glasslog.predicates.base import Predicate, Subject
from glasslog.predicates.pin import Commit
from glasslog.predicates.schema import ValueKind, list_members
from glasslog.predicates.undeclared_fields import list_misspelt
from glasslog.predicates.watermark import Random
from glasslog_api.attest.references import parse_resource
from glasslog_artifacts.files.locations import is_url, mask_credentials, resolve
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import read_small
from glasslog_host.text_files import TextError, parse_table

_MEMBER = re.compile(r"predicate\.([A-Za-z0-9]+)")
_HEX = "0123456789abcdef" * 4
_TEXTS: Mapping[str, str] = {
    get_args(alias)[1].what: example
    for alias, example in (
        (field_types.Text, "free text"),
        (field_types.Name, "a-name"),
        (field_types.Uri, "https://lab.example/terms"),
        (field_types.Decimal, "0.913"),
        (field_types.Natural, "4711"),
        (field_types.Date, "2026-11-24"),
        (field_types.Time, "2026-11-24T05:00:00Z"),
        (field_types.Jurisdiction, "DE"),
        (field_types.Lei, "529900T8BM49AURSDO55"),
        (field_types.Domain, "lab.example"),
        (field_types.SpdxExpression, "Apache-2.0"),
        (field_types.Purl, "pkg:huggingface/lab/m@1"),
        (Commit, "607a30d783dfa663caf39e06633721c8d4cfcd7e"),
        (field_types.Language, "en"),
        (field_types.Base64, "AAAA"),
        (Random, "A" * 43 + "="),
    )
}


def read_facts(path: Path) -> dict[str, Any]:
    """Return the fields in a TOML or JSON file, with TOML dates and times converted to text.

    Raises:
        OperatingError: ATTEST-01 if it is neither format; FILE-01, FILE-09.
    """
    try:
        value = parse_table(read_small(path, JSON_BYTES_MAX), is_json=path.suffix.lower() == ".json")
    except TextError as error:
        step = f"{error.next_step}; --template prints one to start from"
        raise OperatingError("ATTEST-01", f"{path} {error.fact}", step) from error
    return {name: _plain(item) for name, item in value.items()}


def read_subjects(words: Sequence[str]) -> list[Subject]:
    """Resolve ``--subject`` arguments to named digests.

    Raises:
        OperatingError: ATTEST-03 if an argument has no digest; as ``parse_resource``.
    """
    found = list[Subject]()
    for word in words:
        named = _read_location(word) or parse_resource(word)
        if named.digest is None:
            shown = mask_credentials(word) if is_url(word) else word
            raise OperatingError("ATTEST-03", f"the subject {shown[:80]!r} is neither a digest nor a file")
        found.append(Subject(named.name or "unnamed", named.digest))
    return found


def _read_location(word: str) -> field_types.Resource | None:
    """Hash a model folder to its content root, or a remote file to its digest. HTTP URLs are not fetched."""
    if not (is_url(word) or (word.strip() and Path(word).is_dir())) or word.lower().startswith(("http:", "https:")):
        return None
    from glasslog_artifacts.progress import show_reading
    from glasslog_artifacts.weights.model_digests import measure

    location = resolve(word, weights_only=True)
    with show_reading(location) as on_read:
        if not location.is_folder:
            [file] = [
                file
                for file in measure(location, digests=["sha256"], as_files=True, on_read=on_read).files
                if file.name == location.name
            ]
            return field_types.Resource(name=location.name, digest=file.digest)
        measured = measure(location, digests=["tensors"], on_read=on_read)
    if (root := measured.content_root) is None:
        step = "for a dataset, run `glasslog attest dataset` and give its attestation with --about"
        raise OperatingError("ATTEST-02", f"{location} is a folder without model weights: {measured.no_root}", step)
    return field_types.Resource(name=location.name, digest={field_types.TENSORS: root})


def build_statement(predicate: type[Predicate], subjects: Sequence[Subject], facts: dict[str, Any]) -> Statement:
    """Build and validate the statement that attests ``facts`` about ``subjects``.

    Raises:
        OperatingError: ATTEST-03 without a subject; ATTEST-04 for an unknown field; PRED-nn, STMT-nn.
    """
    if not subjects:
        raise OperatingError("ATTEST-03", "no subject is given", f"add --subject. {predicate.SUBJECTS}".rstrip("."))
    subject: list[object] = [{"name": "any", "digest": {"sha256": "00"}}]
    document = {"_type": STATEMENT_TYPE, "subject": subject, "predicateType": predicate.type_uri(), "predicate": facts}
    try:
        raw = from_json(json.dumps(document, ensure_ascii=False))
        if unknown := list_misspelt(raw):
            raise _misspelt(predicate, unknown[0])
        return predicate.read(raw).statement(*subjects)
    except DecodeError as error:
        raise OperatingError(error.code, error.fact, _advise(predicate, error.fact)) from error
    except (TypeError, ValueError) as error:
        raise OperatingError(
            "ATTEST-01", f"the facts cannot be represented as JSON: {error}", "see --template"
        ) from error


def _misspelt(predicate: type[Predicate], name: str) -> OperatingError:
    last = name.rpartition(".")[2]
    near = get_close_matches(last, [member.name for member in list_members(predicate)], 1)
    step = f"write {near[0]}" if near and "." not in name else "see --template for the valid fields"
    shown = name[:80] if name.isprintable() else ascii(name)[:80]
    return OperatingError("ATTEST-04", f"{predicate.label()} has no field {shown}", step)


def _advise(predicate: type[Predicate], fact: str) -> str:
    """Return the next step for a missing or invalid field: its rule and an example."""
    found = _MEMBER.search(fact)
    for member in list_members(predicate):
        if found is not None and member.name == found[1]:
            words, example = explain_kind(member.kind)
            return f"{member.doc.rstrip('.')} ({words}), such as {member.name} = {_show(example)}"
    return "see --template"


def _plain(value: object) -> object:
    """Return a value with TOML's dates and times as RFC 3339 text."""
    if isinstance(value, datetime):
        moment = value if value.tzinfo is not None else value.replace(tzinfo=UTC)
        return moment.astimezone(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    if isinstance(value, date | time):
        return value.isoformat()
    if isinstance(value, dict):
        return {name: _plain(item) for name, item in cast("dict[str, object]", value).items()}
    if isinstance(value, list):
        return [_plain(item) for item in cast("list[object]", value)]
    return value


def explain_kind(kind: ValueKind) -> tuple[str, Any]:  # noqa: PLR0911 - one for each kind
    """Return a short description of a field type, and a valid example as a JSON value."""
    match kind:
        case schema.TextKind():
            return kind.what, _TEXTS.get(kind.what, "example")
        case schema.ChoiceKind():
            return "one of " + ", ".join(kind.words), kind.words[0]
        case schema.UintKind():
            return "a whole number", 1
        case schema.BoolKind():
            return "true or false", True
        case schema.DigestSetKind():
            return "digests by algorithm, in hexadecimal", {"sha256": _HEX}
        case schema.ListKind():
            words, example = explain_kind(kind.item)
            return f"a list, each {words}", [example]
        case schema.RecordKind() if kind.record is field_types.Resource:
            return "a resource: digest, uri or name", {"name": "a-name", "digest": {"sha256": _HEX}}
        case schema.RecordKind():
            members = list_members(kind.record)
            example = {member.name: explain_kind(member.kind)[1] for member in members if member.required}
            return "fields " + ", ".join(member.name for member in members), example
        case _:
            return "an object", {"key": "value"}


def format_template(predicate: type[Predicate]) -> str:
    """Return a facts file with a comment on every field. Optional fields are commented out."""
    lines = [f"# {predicate.label()}: {(predicate.__doc__ or '').strip().splitlines()[0]}"]
    for heading, text in (
        ("Shows", predicate.SHOWS),
        ("Does not show", predicate.DOES_NOT_SHOW),
        ("--subject", predicate.SUBJECTS),
    ):
        lines += wrap(f"{heading}: {text}", 100, initial_indent="# ", subsequent_indent="#   ")
    for member in list_members(predicate):
        needed = "" if member.required else "; optional"
        words, example = explain_kind(member.kind)
        comment = f"{member.doc} ({words}{needed})"
        lines += ["", *wrap(comment, 100, initial_indent="# ", subsequent_indent="#   ")]
        lines.append(("" if member.required else "# ") + f"{member.name} = {_show(example)}")
    return "\n".join(lines) + "\n"


def _show(value: object) -> str:
    if isinstance(value, dict):
        members = cast("dict[str, object]", value)
        return "{ " + ", ".join(f"{name} = {_show(item)}" for name, item in members.items()) + " }"
    if isinstance(value, list):
        return "[" + ", ".join(map(_show, cast("list[object]", value))) + "]"
    return json.dumps(value)
