"""Import in-toto statements, bare or in a DSSE envelope (M11), and import and export SLSA provenance (M12).

A statement with a verified signature is logged unchanged, since a conversion would lose the signature, and its envelope
is stored as evidence. A statement is stored only as evidence if it is unverified, has a glasslog predicate, or has no
lossless canonical encoding. SLSA provenance and links describe a run, which is published only by allowlist (M14).
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import cast

from glasslog.encoding.statement import STATEMENT_TYPE, Statement, encode_statement, from_json
from glasslog.errors import DecodeError
from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import DigestSet, Resource
from glasslog.predicates.training import TrainingRun, read_role
from glasslog_host.errors import OperatingError
from glasslog_lab.formats.bom import GENERATOR, drop_empty, hex_digests
from glasslog_lab.formats.dsse import (
    ENVELOPE_MEDIA_TYPE,
    INTOTO_PAYLOAD,
    dump_json,
    read_envelope,
    read_payload,
    require_intoto,
    verify_envelope,
)
from glasslog_lab.formats.dsse_keys import VerifyingKey
from glasslog_lab.formats.import_result import Checked, Digests, Imported, Original, Reference, RunFacts, Signing
from glasslog_lab.formats.omissions import Omissions
from glasslog_lab.formats.parsing import Cursor, is_digest, is_uri
from glasslog_lab.strict_json import Json, load_json, refusal

PROVENANCE_TYPE = "https://slsa.dev/provenance/v1"
SUMMARY_TYPE = "https://slsa.dev/verification_summary/v1"
_OLDER_PROVENANCE = "https://slsa.dev/provenance/v0.2"
_LINKS = ("https://in-toto.io/attestation/link/v0.3", "https://in-toto.io/Link/v1")
_LIST_MAX = 100_000
_STATEMENT_TYPES = STATEMENT_TYPE, "https://in-toto.io/Statement/v0.1"  # cosign still writes v0.1
_OURS = "urn:glasslog:"
_OUR_DIGEST = re.compile("glasslog[A-Za-z]+V[0-9]+")
_TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)")
_NOT_ENTERED = (
    "the statement itself is not logged: no signature was verified with --key or --root; if it is your own, "
    "submit it without an envelope"
)
_OLD = "the statement itself is not logged: it is in-toto version 0.1, and the log accepts version 1"


def import_envelope(data: bytes, where: str, keys: Sequence[VerifyingKey] = (), threshold: int = 1) -> Imported:
    """Import a DSSE envelope, verified if keys are given, or raise OperatingError IMPORT-02 to IMPORT-09."""
    envelope = read_envelope(Cursor(where, load_json(data, where)))
    require_intoto(envelope)
    signing = verify_envelope(envelope, keys, threshold)
    evidence = Original.of(data, ENVELOPE_MEDIA_TYPE, where)
    return import_payload(envelope.payload, read_payload(envelope), evidence, signing)


def import_statement(data: bytes, where: str) -> Imported:
    """Import an unsigned in-toto statement, or raise OperatingError IMPORT-02 to IMPORT-05."""
    evidence = Original.of(data, INTOTO_PAYLOAD, where)
    unsigned = Signing(unchecked=("who stated it: it is not signed",))
    return import_payload(data, Cursor(where, load_json(data, where)), evidence, unsigned)


def import_payload(payload: bytes, cursor: Cursor, evidence: Original, signing: Signing) -> Imported:
    """Import an in-toto statement, extracting run metadata from known predicate types.

    Raises:
        OperatingError: IMPORT-05 if the statement or its predicate is malformed.
    """
    _check_statement(cursor)
    run = _read_run(cursor)
    is_old = cursor.need("_type").value != STATEMENT_TYPE
    is_entered = signing.checked is Checked.SIGNED and not is_old
    kept, notes = keep_loggable(payload) if is_entered else ((), (_OLD if is_old else _NOT_ENTERED,))
    lost = Omissions()
    subjects = _read_subjects(cursor, lost)
    return Imported(
        format="intoto",
        checked=signing.checked,
        evidence=(evidence,),
        runs=() if run is None else (run,),
        subjects=subjects,
        statements=kept,
        signers=signing.signers,
        identities=signing.identities,
        unchecked=(*signing.unchecked, "whether what it states is so"),
        notes=(*notes, *lost.list_notes()),
    )


def keep_loggable(payload: bytes) -> tuple[tuple[Statement, ...], tuple[str, ...]]:
    """Return the statement if it can be logged unchanged, otherwise a note that gives the reason.

    A glasslog predicate speaks for the entry's author, so importing a third party's withdrawal must not publish it.
    """
    try:
        statement = from_json(payload)
        encode_statement(statement)
    except DecodeError as error:
        return (), (f"kept as evidence only: {error.code} {error.fact}",)
    kind = str(statement["predicateType"])
    if kind.startswith(_OURS):
        return (), (f"kept as evidence only: a {kind} attestation must be submitted by its own author",)
    return (statement,), ()


def _check_statement(cursor: Cursor) -> None:
    """Raise OperatingError IMPORT-05 unless the value is an in-toto Statement v1 or v0.1."""
    kind = cursor.need("_type")
    if kind.text() not in _STATEMENT_TYPES:
        raise kind.refuse(f"is {kind.text()[:80]!r}, neither {' nor '.join(_STATEMENT_TYPES)}")
    cursor.need("predicateType").text()
    if not cursor.need("subject").value:
        raise cursor.need("subject").refuse("names no subject")
    for subject in cursor.need("subject").items():
        digests = subject.need("digest").fields()
        if not digests or not all(isinstance(text, str) and text for text in digests.values()):
            raise subject.refuse("has no digest, which every subject needs")


def check_summary(statement: Cursor) -> None:
    """Raise OperatingError IMPORT-05 unless the statement is a SLSA verification summary (VSA) v1."""
    if statement.need("predicateType").text() != SUMMARY_TYPE:
        raise statement.need("predicateType").refuse(f"is not {SUMMARY_TYPE}")
    predicate = statement.need("predicate")
    if predicate.need("verificationResult").text() not in {"PASSED", "FAILED"}:
        raise predicate.need("verificationResult").refuse("is neither PASSED nor FAILED")
    for names in (("verifier", "id"), ("timeVerified",), ("resourceUri",)):
        predicate.need(*names).text()
    _read_time(predicate, "timeVerified")
    for resource in (predicate.need("policy"), *_read_list(predicate, "inputAttestations")):
        _read_resource(resource)
    for level in _read_list(predicate, "verifiedLevels"):
        level.text()


def _read_run(statement: Cursor) -> RunFacts | None:
    """Return the run that SLSA provenance or an in-toto link describes, or None for other predicates."""
    kind = statement.need("predicateType").text()
    if kind == PROVENANCE_TYPE:
        return _read_provenance(statement)
    if kind == _OLDER_PROVENANCE:
        return _read_older(statement)
    return _read_link(statement, kind) if kind in _LINKS else None


def _read_provenance(statement: Cursor) -> RunFacts:
    definition = statement.need("predicate", "buildDefinition")
    details = statement.need("predicate", "runDetails")
    outputs = _read_subjects(statement)
    return RunFacts(
        name=outputs[0].name or "run",
        build_type=definition.need("buildType").text(),
        parameters=definition.need("externalParameters").fields(),
        internal=_read_fields(definition, "internalParameters"),
        dependencies=tuple(_read_resource(item) for item in _read_list(definition, "resolvedDependencies")),
        outputs=outputs,
        builder=details.need("builder", "id").text(),
        invocation=details.text_of("metadata", "invocationId"),
        started=_read_time(details, "metadata", "startedOn"),
        finished=_read_time(details, "metadata", "finishedOn"),
    )


def _read_older(statement: Cursor) -> RunFacts:
    predicate = statement.need("predicate")
    config = predicate.get("buildConfig")
    environment = _read_fields(predicate, "invocation", "environment")
    outputs = _read_subjects(statement)
    return RunFacts(
        name=outputs[0].name or "run",
        build_type=predicate.need("buildType").text(),
        parameters=_read_fields(predicate, "invocation", "parameters"),
        internal={**environment, **({} if config is None else {"buildConfig": config.value})},
        dependencies=tuple(_read_resource(item) for item in _read_list(predicate, "materials")),
        outputs=outputs,
        builder=predicate.need("builder", "id").text(),
        invocation=predicate.text_of("metadata", "buildInvocationId"),
        started=predicate.text_of("metadata", "buildStartedOn"),
        finished=predicate.text_of("metadata", "buildFinishedOn"),
    )


def _read_link(statement: Cursor, kind: str) -> RunFacts:
    predicate = statement.need("predicate")
    outputs, command = _read_subjects(statement), predicate.get("command")
    invoked = {} if command is None else {"command": command.value}
    return RunFacts(
        name=predicate.text_of("name") or outputs[0].name or "run",
        build_type=kind,
        outputs=outputs,
        internal={**_read_fields(predicate, "environment"), **_read_fields(predicate, "byproducts"), **invoked},
    )


def _read_fields(cursor: Cursor, *names: str) -> Mapping[str, Json]:
    field = cursor.get(*names)
    return {} if field is None else field.fields()


def _read_time(cursor: Cursor, *names: str) -> str | None:
    text = cursor.text_of(*names)
    if text is not None and not _TIME.fullmatch(text):
        raise cursor.need(*names).refuse("is not an RFC 3339 time")
    return text


def _read_subjects(statement: Cursor, lost: Omissions | None = None) -> tuple[Reference, ...]:
    return tuple(
        Reference(name=subject.text_of("name"), digests=_read_digests(subject.need("digest"), lost))
        for subject in _read_list(statement, "subject")
    )


def _read_resource(cursor: Cursor) -> Reference:
    """Parse an in-toto ResourceDescriptor, or raise OperatingError IMPORT-05 if it is empty."""
    name, uri = cursor.text_of("name"), cursor.text_of("uri") or cursor.text_of("downloadLocation")
    digest = cursor.get("digest")
    if name is None and uri is None and (digest is None or not digest.fields()):
        raise cursor.refuse("has no digest, uri or name")
    return Reference(name=name, uri=uri, digests={} if digest is None else _read_digests(digest))


def _read_digests(cursor: Cursor, lost: Omissions | None = None) -> Digests:
    """Return the valid digests of known algorithms, including glasslog's, and count the rest as ``lost``."""
    stated = {name: value.lower() for name, value in cursor.fields().items() if isinstance(value, str)}
    return (lost or Omissions()).select_digests(
        stated.items(), lambda name, value: is_digest("sha256" if _OUR_DIGEST.fullmatch(name) else name, value)
    )


def _read_list(cursor: Cursor, name: str) -> list[Cursor]:
    """Return a list's elements, or raise OperatingError IMPORT-03 if there are over 100,000."""
    found = list(cursor.list(name))
    if len(found) > _LIST_MAX:
        raise refusal("IMPORT-03", cursor.where, f"{name} has over {_LIST_MAX} elements")
    return found


def write_provenance(
    subjects: Sequence[Subject],
    run: TrainingRun,
    *,
    builder: str,
    outputs: Sequence[Subject],
    generators: Sequence[tuple[Resource, str]] = (),
) -> Statement:
    """Export a training run as SLSA provenance v1, with glasslog's training build type.

    Code, data, models and initial weights become dependencies, and hyperparameters become external parameters.
    ``subjects`` are those of the run's attestation, ``builder`` is the URI of its operator, and ``outputs`` are its
    models. ``generators`` are those of its data, each with the name of the dataset that it generated.

    Raises:
        OperatingError: EXPORT-03 if the builder is not a URI, there is no output, or the statement exceeds a limit.
    """
    if not is_uri(builder):
        raise OperatingError("EXPORT-03", f"the builder {builder[:80]!r} is not a URI", "name the builder by a URI")
    if not outputs:
        fact = f"the run {run.name} names no output by digest, which SLSA provenance requires"
        raise OperatingError("EXPORT-03", fact, "give the attestation of the model that it produced")
    definition = run.build_definition
    named = [*definition.resolved_dependencies, *run.datasets, *([run.parent] if run.parent else [])]
    dependencies = [_describe(item.name, item.uri or item.download_location, item.digest) for item in named]
    dependencies += (_describe_model(model, {"role": read_role(model).value}) for model in run.other_models)
    dependencies += (_describe_model(model, {"role": GENERATOR, "dataset": name}) for model, name in generators)
    internal = dict[str, object](definition.internal_parameters or {})
    if run.unnamed_models:
        internal["unnamedModels"] = run.unnamed_models
    if run.initial_weights is not None:
        dependencies.append(_describe("initial weights", None, run.initial_weights.digest))
    # SLSA requires external parameters, so fall back to the run's size if none were published.
    planned = {} if run.planned_steps is None else {"plannedSteps": run.planned_steps}
    chosen = {"worldSize": run.world_size, **planned}
    invocation = next((value for item in subjects for value in hex_digests(item.digest).values()), None)
    metadata = {"invocationId": invocation, "startedOn": run.started}
    predicate: dict[str, object] = {
        "buildDefinition": {
            "buildType": definition.build_type,
            "externalParameters": _write_value(definition.external_parameters) or chosen,
            **drop_empty({"internalParameters": _write_value(internal)}),
            "resolvedDependencies": dependencies,
        },
        "runDetails": {
            "builder": {"id": builder},
            "metadata": drop_empty(metadata),
        },
    }
    models = [_describe(item.name, None, item.digest) for item in outputs]
    value = {"_type": STATEMENT_TYPE, "subject": models, "predicateType": PROVENANCE_TYPE, "predicate": predicate}
    try:
        return from_json(dump_json(value))
    except DecodeError as error:
        fact = f"the result is not a valid statement: {error.code} {error.fact}"
        raise OperatingError("EXPORT-03", fact, "shorten or split it") from error


def _describe(name: str | None, uri: str | None, digest: DigestSet | None) -> dict[str, object]:
    """Build an in-toto ResourceDescriptor."""
    return drop_empty({"name": name, "uri": uri, "digest": hex_digests(digest)})


def _describe_model(model: Resource, annotations: Mapping[str, str]) -> dict[str, object]:
    return {**_describe(model.name, model.uri or model.download_location, model.digest), "annotations": annotations}


def _write_value(value: object) -> object:
    """Convert byte strings to hex, recursively, so that the value can be written as JSON."""
    if isinstance(value, bytes):
        return value.hex()
    if isinstance(value, dict):
        return {name: _write_value(item) for name, item in cast("dict[str, object]", value).items()}
    return [_write_value(item) for item in cast("list[object]", value)] if isinstance(value, list) else value
