"""in-toto Statements, bare or in a DSSE envelope: kept whole, by their own predicate (M11).

A statement whose signature verified goes into the ledger as it says it, and its envelope into the evidence store: to
convert it would lose its signature. One that nobody's signature was verified of, one of glasslog's own predicates, and
one that the ledger's canonical form cannot carry without loss are evidence alone.

SLSA provenance and links describe a run (M12): parameters, commands and what it ran in, which are published by
allow-list as all runs' are (M14).
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

from glasslog.errors import DecodeError
from glasslog.rule_versions import FIRST, Rules
from glasslog.statement import STATEMENT_TYPE, Statement, encode_statement, from_json
from glasslog_lab.formats.dsse import (
    ENVELOPE_MEDIA_TYPE,
    INTOTO_PAYLOAD,
    read_envelope,
    read_payload,
    require_intoto,
    verify_envelope,
)
from glasslog_lab.formats.facts import Checked, Digests, Imported, Original, Reference, RunFacts, Signing
from glasslog_lab.formats.keys import VerifyingKey
from glasslog_lab.formats.reading import Cursor, Json, is_digest, load_json, refusal

PROVENANCE_TYPE = "https://slsa.dev/provenance/v1"
SUMMARY_TYPE = "https://slsa.dev/verification_summary/v1"
_OLDER_PROVENANCE = "https://slsa.dev/provenance/v0.2"
_LINKS = ("https://in-toto.io/attestation/link/v0.3", "https://in-toto.io/Link/v1")
_LIST_MAX = 100_000
_STATEMENT_TYPES = STATEMENT_TYPE, "https://in-toto.io/Statement/v0.1"  # cosign writes the older one still
_OURS = "urn:glasslog:"
_OUR_DIGEST = re.compile("glasslog[A-Za-z]+V[0-9]+")
_TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)")
_NOT_ENTERED = (
    "the statement itself is not entered: no signature over it was verified; what is your own you submit as it is"
)
_OLD = "the statement itself is not entered: it is of in-toto's version 0.1, and the log carries version 1"


def import_envelope(
    data: bytes, where: str, keys: Sequence[VerifyingKey] = (), threshold: int = 1, rules: Rules = FIRST
) -> Imported:
    """Import a DSSE envelope for a log that has these rules; verified where keys are given.

    Raises:
        OperatingError: IMPORT-02 to IMPORT-09.
    """
    envelope = read_envelope(Cursor(where, load_json(data, where)))
    require_intoto(envelope)
    signing = verify_envelope(envelope, keys, threshold)
    evidence = Original.of(data, ENVELOPE_MEDIA_TYPE, where)
    return import_payload(envelope.payload, read_payload(envelope), evidence, signing, rules)


def import_statement(data: bytes, where: str) -> Imported:
    """Import a bare statement, which nobody signed.

    Raises:
        OperatingError: IMPORT-02 to IMPORT-05.
    """
    evidence = Original.of(data, INTOTO_PAYLOAD, where)
    unsigned = Signing(unchecked=("who stated it: it is not signed",))
    return import_payload(data, Cursor(where, load_json(data, where)), evidence, unsigned)


def import_payload(
    payload: bytes, cursor: Cursor, evidence: Original, signing: Signing, rules: Rules = FIRST
) -> Imported:
    """Return what a statement's bytes give: the statement itself, and facts where its predicate is a known one.

    Raises:
        OperatingError: IMPORT-05, it is no statement v1 or its predicate not what its type says.
    """
    _check_statement(cursor)
    run = _read_run(cursor)
    is_old = cursor.need("_type").value != STATEMENT_TYPE
    is_entered = signing.checked is Checked.SIGNED and not is_old
    kept, notes = keep(payload, rules) if is_entered else ((), (_OLD if is_old else _NOT_ENTERED,))
    return Imported(
        format="intoto", checked=signing.checked, evidence=(evidence,), runs=() if run is None else (run,),
        subjects=_read_subjects(cursor), statements=kept, signers=signing.signers, identities=signing.identities,
        unchecked=(*signing.unchecked, "whether what it states is so"), notes=notes,
    )  # fmt: skip


def keep(payload: bytes, rules: Rules = FIRST) -> tuple[tuple[Statement, ...], tuple[str, ...]]:
    """Return the statement as the ledger carries it, or none and why.

    A predicate of glasslog speaks for the author of its entry: a withdrawal that somebody sent must not become ours by
    being imported.
    """
    try:
        statement = from_json(payload)
        encode_statement(statement, rules)
    except DecodeError as error:
        return (), (f"kept as evidence only: {error.code} {error.fact}",)
    kind = str(statement["predicateType"])
    if kind.startswith(_OURS):
        return (), (f"kept as evidence only: {kind} speaks for whoever enters it, and only its author does",)
    return (statement,), ()


def _check_statement(cursor: Cursor) -> None:
    """Check that a value is an in-toto Statement, v1 or v0.1.

    Raises:
        OperatingError: IMPORT-05.
    """
    kind = cursor.need("_type")
    if kind.text() not in _STATEMENT_TYPES:
        raise kind.refuse(f"is {kind.text()[:80]!r}, neither {' nor '.join(_STATEMENT_TYPES)}")
    cursor.need("predicateType").text()
    if not cursor.need("subject").value:
        raise cursor.need("subject").refuse("names no subject")
    for subject in cursor.need("subject").items():
        digests = subject.need("digest").members()
        if not digests or not all(isinstance(one, str) and one for one in digests.values()):
            raise subject.refuse("has no digest, by which alone a subject is found")


def check_summary(statement: Cursor) -> None:
    """Check that a statement is a verification summary v1 of SLSA.

    Raises:
        OperatingError: IMPORT-05.
    """
    if statement.need("predicateType").text() != SUMMARY_TYPE:
        raise statement.need("predicateType").refuse(f"is not {SUMMARY_TYPE}")
    predicate = statement.need("predicate")
    if predicate.need("verificationResult").text() not in {"PASSED", "FAILED"}:
        raise predicate.need("verificationResult").refuse("is neither PASSED nor FAILED")
    for names in (("verifier", "id"), ("timeVerified",), ("resourceUri",)):
        predicate.need(*names).text()
    _read_time(predicate, "timeVerified")
    for one in (predicate.need("policy"), *_read_list(predicate, "inputAttestations")):
        _read_resource(one)
    for level in _read_list(predicate, "verifiedLevels"):
        level.text()


def _read_run(statement: Cursor) -> RunFacts | None:
    """Return the run that a statement describes, None where its predicate is about none.

    Raises:
        OperatingError: IMPORT-05, the predicate is not what its type says.
    """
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
        name=outputs[0].name or "run", build_type=definition.need("buildType").text(),
        parameters=definition.need("externalParameters").members(),
        internal=_read_members(definition, "internalParameters"),
        dependencies=tuple(_read_resource(one) for one in _read_list(definition, "resolvedDependencies")),
        outputs=outputs, builder=details.need("builder", "id").text(),
        invocation=details.text_of("metadata", "invocationId"), started=_read_time(details, "metadata", "startedOn"),
        finished=_read_time(details, "metadata", "finishedOn"),
    )  # fmt: skip


def _read_older(statement: Cursor) -> RunFacts:
    predicate = statement.need("predicate")
    config = predicate.get("buildConfig")
    environment = _read_members(predicate, "invocation", "environment")
    outputs = _read_subjects(statement)
    return RunFacts(
        name=outputs[0].name or "run", build_type=predicate.need("buildType").text(),
        parameters=_read_members(predicate, "invocation", "parameters"),
        internal={**environment, **({} if config is None else {"buildConfig": config.value})},
        dependencies=tuple(_read_resource(one) for one in _read_list(predicate, "materials")), outputs=outputs,
        builder=predicate.need("builder", "id").text(), invocation=predicate.text_of("metadata", "buildInvocationId"),
        started=predicate.text_of("metadata", "buildStartedOn"),
        finished=predicate.text_of("metadata", "buildFinishedOn"),
    )  # fmt: skip


def _read_link(statement: Cursor, kind: str) -> RunFacts:
    predicate = statement.need("predicate")
    outputs, command = _read_subjects(statement), predicate.get("command")
    said = {} if command is None else {"command": command.value}
    return RunFacts(
        name=predicate.text_of("name") or outputs[0].name or "run", build_type=kind, outputs=outputs,
        internal={**_read_members(predicate, "environment"), **_read_members(predicate, "byproducts"), **said},
    )  # fmt: skip


def _read_members(cursor: Cursor, *names: str) -> Mapping[str, Json]:
    member = cursor.get(*names)
    return {} if member is None else member.members()


def _read_time(cursor: Cursor, *names: str) -> str | None:
    said = cursor.text_of(*names)
    if said is not None and not _TIME.fullmatch(said):
        raise cursor.need(*names).refuse("is no time as RFC 3339 writes it")
    return said


def _read_subjects(statement: Cursor) -> tuple[Reference, ...]:
    return tuple(
        Reference(name=one.text_of("name"), digests=_read_digests(one.need("digest")))
        for one in _read_list(statement, "subject")
    )


def _read_resource(cursor: Cursor) -> Reference:
    """Return a ResourceDescriptor.

    Raises:
        OperatingError: IMPORT-05, it names nothing.
    """
    name, uri = cursor.text_of("name"), cursor.text_of("uri") or cursor.text_of("downloadLocation")
    digest = cursor.get("digest")
    if name is None and uri is None and (digest is None or not digest.members()):
        raise cursor.refuse("names nothing: neither digest, uri nor name")
    return Reference(name=name, uri=uri, digests={} if digest is None else _read_digests(digest))


def _read_digests(cursor: Cursor) -> Digests:
    """Return the digests of algorithms known here, ours among them, that have their length; others are passed over."""
    stated = {name: value.lower() for name, value in cursor.members().items() if isinstance(value, str)}
    return {
        name: value
        for name, value in stated.items()
        if is_digest("sha256" if _OUR_DIGEST.fullmatch(name) else name, value)
    }


def _read_list(cursor: Cursor, name: str) -> list[Cursor]:
    """Return a list's elements. Raises OperatingError IMPORT-03 where there are over 100,000."""
    found = list(cursor.list(name))
    if len(found) > _LIST_MAX:
        raise refusal("IMPORT-03", cursor.where, f"{name} has over {_LIST_MAX} elements")
    return found
