"""DSSE envelopes, in-toto statements, SLSA: what verifies, what is kept whole, what is refused."""

from __future__ import annotations

import base64
import json
from hashlib import sha256
from typing import Any

import pytest
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa

from glasslog.encoding.statement import from_json, to_json
from glasslog.limits import STATEMENT_BYTES_MAX
from glasslog.predicates.base import list_subjects, statement_id
from glasslog.predicates.field_types import STATEMENT
from glasslog.predicates.import_record import ImportRecord
from glasslog_host.errors import OperatingError
from glasslog_lab.formats.bom import collect_bom
from glasslog_lab.formats.dsse import dump_json, make_envelope
from glasslog_lab.formats.dsse_keys import PrivateKey, VerifyingKey, check_public, read_private_key, read_public_key
from glasslog_lab.formats.import_result import Checked
from glasslog_lab.formats.intoto import (
    PROVENANCE_TYPE,
    SUMMARY_TYPE,
    check_summary,
    import_envelope,
    import_statement,
    write_provenance,
)
from glasslog_lab.formats.parsing import Cursor
from glasslog_lab.formats.to_attestations import make_attestations
from glasslog_lab.strict_json import load_json
from lab.formats.world import change, make_statements, model_statement, pae, run_statement, write_private, write_public

PRIVATE: list[PrivateKey] = [
    ec.generate_private_key(ec.SECP256R1()),
    ec.generate_private_key(ec.SECP384R1()),
    ed25519.Ed25519PrivateKey.generate(),
    rsa.generate_private_key(65537, 2048),
]
PUBLIC = [check_public(one.public_key(), "a key") for one in PRIVATE]
PAYLOAD = to_json(model_statement()).encode()


def make(keys: list[PrivateKey], payload: bytes = PAYLOAD) -> bytes:
    return dump_json(make_envelope(payload, keys))


def refused(data: bytes, code: str, keys: list[VerifyingKey] | None = None, threshold: int = 1) -> None:
    with pytest.raises(OperatingError) as caught:
        import_envelope(data, "e.json", PUBLIC[:1] if keys is None else keys, threshold)
    assert caught.value.code == code, str(caught.value)
    assert "\n" not in str(caught.value)


@pytest.mark.parametrize("number", range(len(PRIVATE)))
def test_each_kind_of_key_signs(number: int) -> None:
    imported = import_envelope(make([PRIVATE[number]], slsa()), "e.json", [PUBLIC[number]])
    assert imported.checked is Checked.SIGNED
    assert imported.signers == (PUBLIC[number].fingerprint,)
    assert imported.statements == (from_json(slsa()),)
    others = [key for key in PUBLIC if key is not PUBLIC[number]]
    refused(make([PRIVATE[number]]), "IMPORT-08", others)


def test_rsa_of_pkcs1_is_read_and_short_rsa_is_not() -> None:
    key = PRIVATE[3]
    assert isinstance(key, rsa.RSAPrivateKey)
    message = pae("application/vnd.in-toto+json", PAYLOAD)
    signature = key.sign(message, padding.PKCS1v15(), hashes.SHA256())
    data = change(make([key]), "signatures.0.sig", base64.b64encode(signature).decode())
    assert import_envelope(data, "e", [PUBLIC[3]]).checked is Checked.SIGNED
    weak = rsa.generate_private_key(65537, 1024)
    with pytest.raises(OperatingError, match="IMPORT-09"):
        check_public(weak.public_key(), "a key")


def test_threshold_counts_distinct_keys() -> None:
    data = make(PRIVATE[:3])
    assert len(import_envelope(data, "e", PUBLIC, 3).signers) == 3
    refused(data, "IMPORT-08", PUBLIC, 4)
    # One key that signed twice, or was given twice, is one.
    twice = json.loads(make(PRIVATE[:1]))
    again = json.loads(make(PRIVATE[:1]))["signatures"]
    twice["signatures"] += again
    refused(json.dumps(twice).encode(), "IMPORT-08", [PUBLIC[0], PUBLIC[0], PUBLIC[1]], 2)


def test_url_safe_base64_is_read() -> None:
    data = json.loads(make(PRIVATE[:1]))
    data["payload"] = base64.urlsafe_b64encode(PAYLOAD).decode().rstrip("=")
    data["signatures"][0]["sig"] = data["signatures"][0]["sig"].replace("+", "-").replace("/", "_")
    assert import_envelope(json.dumps(data).encode(), "e", PUBLIC).checked is Checked.SIGNED


@pytest.mark.parametrize(
    "keyid", ["", None, ..., "x", PUBLIC[1].fingerprint], ids=["empty", "null", "none", "x", "other"]
)
def test_keyid_decides_nothing(keyid: Any) -> None:
    assert import_envelope(change(make(PRIVATE[:1]), "signatures.0.keyid", keyid), "e", PUBLIC).signers


def test_keyid_is_empty_or_what_the_reader_calls_each_key() -> None:
    """Verifiers pass over a signature under another name than theirs, and each tool makes its names in its own way."""
    assert [one["keyid"] for one in json.loads(make(PRIVATE[:2]))["signatures"]] == ["", ""]
    named: Any = make_envelope(PAYLOAD, PRIVATE[:2], keyids=["a", "b"])
    assert [one["keyid"] for one in named["signatures"]] == ["a", "b"]
    with pytest.raises(OperatingError, match="EXPORT-04 got 1 key IDs for 2 keys"):
        make_envelope(PAYLOAD, PRIVATE[:2], keyids=["a"])


@pytest.mark.parametrize(
    ("path", "value", "code"),
    [
        ("payloadType", "text/plain", "IMPORT-07"),
        ("payloadType", ..., "IMPORT-05"),
        ("payload", ..., "IMPORT-05"),
        ("payload", 5, "IMPORT-05"),
        ("payload", "a b", "IMPORT-06"),
        ("payload", base64.b64encode(b"{}").decode(), "IMPORT-08"),
        ("signatures", {}, "IMPORT-05"),
        ("signatures", [], "IMPORT-08"),
        ("signatures", [{"sig": "YQ=="}] * 2, "IMPORT-08"),
        ("signatures", [{"sig": base64.b64encode(bytes([n])).decode()} for n in range(1, 70)], "IMPORT-08"),
        ("signatures.0.sig", "YQ==", "IMPORT-08"),
        ("signatures.0.sig", base64.b64encode(bytes(5000)).decode(), "IMPORT-08"),
    ],
)
def test_spoilt_envelope_is_refused(path: str, value: Any, code: str) -> None:
    refused(change(make(PRIVATE[:1]), path, value), code)


def test_envelope_without_a_signature_is_refused_also_where_no_key_is_given() -> None:
    refused(change(make(PRIVATE[:1]), "signatures", []), "IMPORT-08", [])


@pytest.mark.parametrize("cut", [1, 10, 200, -1, -20])
def test_cut_envelope_is_refused(cut: int) -> None:
    refused(make(PRIVATE[:1]).strip()[:cut], "IMPORT-02")


def test_payload_that_is_no_statement_is_refused_though_signed() -> None:
    for payload, code in (
        (b"[]", "IMPORT-05"),
        (b'{"_type":"x"}', "IMPORT-05"),
        (b"{", "IMPORT-02"),
        (b'{"a":1,"a":1}', "IMPORT-02"),
        (change(PAYLOAD, "subject", []), "IMPORT-05"),
        (change(slsa(), "subject", []), "IMPORT-05"),
        (change(PAYLOAD, "subject.0.digest", {}), "IMPORT-05"),
        (change(PAYLOAD, "subject.0.digest", ...), "IMPORT-05"),
        (change(PAYLOAD, "_type", "https://in-toto.io/Statement/v2"), "IMPORT-05"),
    ):
        refused(make(PRIVATE[:1], payload), code)


def test_unverified_is_said_and_the_original_is_kept() -> None:
    data = make(PRIVATE[:1], slsa())
    imported = import_envelope(data, "e.json")
    assert imported.checked is Checked.DECLARED
    assert imported.verdict() == "declared, unverified"
    assert imported.evidence[0].data == data
    assert imported.evidence[0].digest == sha256(data).digest()
    assert "no signature was verified" in imported.notes[0]
    (statement,) = make_statements(imported)
    record = ImportRecord.read(statement)
    assert record.evidence[0].digest == {"sha256": sha256(data).digest()}
    assert (record.format, record.verdict, record.signers) == ("intoto", "declared", ())


def test_signed_statement_is_entered_as_it_was_signed_and_referred_to() -> None:
    imported = import_envelope(make(PRIVATE[:1], slsa()), "e.json", PUBLIC)
    entered, statement = make_statements(imported, publish=("hyperparameters", "environment"))
    assert entered == from_json(slsa())
    record = ImportRecord.read(statement)
    assert [one.digest for one in record.statements] == [{STATEMENT: statement_id(entered)}]
    assert (record.verdict, record.runs[0].withheld) == ("signed", 0)
    assert record.signers[0].digest == {"sha256": bytes.fromhex(PUBLIC[0].fingerprint)}


def test_signed_parameters_are_entered_only_where_they_are_listed() -> None:
    """A signed statement cannot be cut: with parameters that nobody chose to publish it stays out, whole."""
    entered = make_attestations(import_envelope(make(PRIVATE[:1], slsa()), "e.json", PUBLIC))
    assert [one["predicateType"] for one in entered.statements] == [ImportRecord.type_uri()]
    assert {"learningRate", "epochs", "threads"} == set(entered.withheld)
    assert "contains withheld values" in entered.notes[0]
    assert "learningRate" not in to_json(entered.statements[0])


def test_older_provenance_and_links_are_runs_whose_commands_stay_out() -> None:
    builder = {"id": "https://e.org/ci"}
    invocation = {"parameters": {"token": "SECRET"}, "environment": {"HOME": "/home/SECRET"}}
    times = {"buildStartedOn": "2026-01-02T03:04:05Z"}
    older = {"buildType": "https://e.org/t", "builder": builder, "invocation": invocation, "metadata": times}
    link = {"name": "train", "command": ["train", "SECRET"], "environment": {"HOME": "/SECRET"}}
    for kind, predicate, count in (
        ("https://slsa.dev/provenance/v0.2", older, 2),
        ("https://in-toto.io/attestation/link/v0.3", link, 2),
    ):
        payload = change(change(slsa(), "predicateType", kind), "predicate", predicate)
        entered = make_attestations(import_envelope(make(PRIVATE[:1], payload), "e.json", PUBLIC))
        (statement,) = entered.statements
        assert "SECRET" not in to_json(statement)
        assert ImportRecord.read(statement).runs[0].withheld == count
    with pytest.raises(OperatingError, match="IMPORT-05"):
        import_statement(change(payload, "predicate.environment", 5), "s")


@pytest.mark.parametrize("kind", ["application/vnd.in-toto+json", "application/vnd.in-toto.slsa-provenance+json"])
def test_older_statement_and_payload_with_its_predicate_in_its_type_are_read(kind: str) -> None:
    payload = change(slsa(), "_type", "https://in-toto.io/Statement/v0.1")
    imported = import_envelope(dump_json(make_envelope(payload, PRIVATE[:1], kind)), "e.json", PUBLIC)
    assert (imported.checked, len(imported.runs), imported.statements) == (Checked.SIGNED, 1, ())
    assert "version 0.1, and the log accepts version 1" in imported.notes[0]
    with pytest.raises(OperatingError, match=r"IMPORT-07 .*'text/plain'"):
        import_envelope(dump_json(make_envelope(payload, PRIVATE[:1], "text/plain")), "e.json", PUBLIC)


def test_subjects_of_an_unknown_predicate_are_found_by_their_digests() -> None:
    (statement,) = make_statements(import_statement(change(slsa(), "predicateType", "https://example.org/p/v1"), "s"))
    assert list_subjects(statement) == list_subjects(from_json(slsa()))


def test_dependency_is_named_by_a_digest_of_any_kind() -> None:
    """Ours, and those that nobody here has heard of."""
    for name, kept in (("glasslogRecordsV1", True), ("gitTree", False), ("ociIndexV9", False)):
        digest = {name: "ab" * 32}
        data = change(slsa(), "predicate.buildDefinition.resolvedDependencies", [{"digest": digest}])
        (run,) = import_statement(data, "s").runs
        assert run.dependencies[0].digests == (digest if kept else {})


@pytest.mark.parametrize("signed", [True, False])
def test_predicate_of_ours_never_becomes_the_importer_s_word(signed: bool) -> None:
    """Else whoever sends a lab a withdrawal of its own model could make it withdraw that model."""
    withdrawal = change(slsa(), "predicateType", "urn:glasslog:predicate:withdrawal:v1")
    imported = import_envelope(make(PRIVATE[:1], withdrawal), "e.json", PUBLIC if signed else [])
    assert imported.statements == ()
    assert [one["predicateType"] for one in make_statements(imported)] == [ImportRecord.type_uri()]
    if signed:
        assert (
            "kept as evidence only: a urn:glasslog:predicate:withdrawal:v1 attestation must be submitted"
            in imported.notes[0]
        )


def test_statement_that_the_ledger_cannot_carry_is_kept_as_evidence() -> None:
    strange = change(slsa(), "padding", "x" * STATEMENT_BYTES_MAX)
    imported = import_envelope(make(PRIVATE[:1], strange), "e.json", PUBLIC)
    assert imported.statements == ()
    assert "kept as evidence only: STMT-01" in imported.notes[0]
    assert len(make_statements(imported)) == 1


# --- SLSA -----------------------------------------------------------------------------------------


def slsa() -> bytes:
    bill = collect_bom([model_statement(), run_statement()])
    run = write_provenance(*bill.runs[0], builder="https://lab.example.org/cluster", outputs=bill.models[0][0])
    return to_json(run).encode()


def test_run_becomes_provenance_and_is_read_back() -> None:
    value: Any = json.loads(slsa())
    assert value["predicateType"] == PROVENANCE_TYPE
    definition = value["predicate"]["buildDefinition"]
    assert definition["buildType"] == "urn:glasslog:buildtype:training:v1"
    assert definition["externalParameters"] == {"learningRate": "0.1", "epochs": 3}
    assert [one.get("name") for one in definition["resolvedDependencies"]] == [None, "digits", "initial weights"]
    imported = import_statement(slsa(), "p.json")
    run = imported.runs[0]
    assert run.builder == "https://lab.example.org/cluster"
    assert run.started == "2026-01-01T00:00:00Z"
    assert run.outputs[0].name == "tiny"
    assert imported.checked is Checked.DECLARED
    assert len(make_statements(imported)) == 1
    with pytest.raises(OperatingError, match="EXPORT-03"):
        write_provenance(*collect_bom([run_statement()]).runs[0], builder="https://x.example", outputs=[])


def test_provenance_of_a_run_without_published_parameters_says_what_the_run_does() -> None:
    """SLSA demands external parameters, and in-toto's library refuses an empty object."""
    bare = change(to_json(run_statement()).encode(), "predicate.buildDefinition.externalParameters", {})
    found = collect_bom([from_json(change(bare, "predicate.plannedSteps", 7))])
    subjects = collect_bom([model_statement()]).models[0][0]
    made = write_provenance(*found.runs[0], builder="https://lab.example.org", outputs=subjects)
    (run,) = import_statement(to_json(made).encode(), "p").runs
    assert run.parameters == {"worldSize": 1, "plannedSteps": 7}


@pytest.mark.parametrize(
    ("path", "value"),
    [
        ("predicate.buildDefinition", ...),
        ("predicate.runDetails", ...),
        ("predicate.runDetails.builder", {}),
        ("predicate.buildDefinition.buildType", 3),
        ("predicate.buildDefinition.externalParameters", []),
        ("predicate.buildDefinition.resolvedDependencies", [{}]),
        ("predicate.runDetails.metadata.startedOn", "noon"),
        ("predicateType", "https://slsa.dev/provenance/v0.2"),
    ],
)
def test_provenance_that_is_none_is_refused(path: str, value: Any) -> None:
    with pytest.raises(OperatingError, match="IMPORT-05"):
        import_statement(change(slsa(), path, value), "p")


def test_verification_summary_is_read_and_spoilt_ones_are_refused() -> None:
    predicate = {
        "verifier": {"id": "https://institute.example/verifier"},
        "timeVerified": "2026-03-01T00:00:00Z",
        "resourceUri": "pkg:huggingface/lab/tiny@1",
        "policy": {"uri": "https://institute.example/policy"},
        "inputAttestations": [{"digest": {"sha256": "0" * 64}}],
        "verificationResult": "FAILED",
        "verifiedLevels": ["SLSA_BUILD_LEVEL_2", "FAILED"],
    }
    data = change(change(slsa(), "predicateType", SUMMARY_TYPE), "predicate", predicate)
    check_summary(Cursor("v", load_json(data, "v")))
    for path, value in (
        ("predicate.verificationResult", "MAYBE"),
        ("predicate.timeVerified", "x"),
        ("predicate.policy", {}),
        ("predicate.verifier", {}),
        ("predicate.verifiedLevels", [1]),
        ("predicateType", PROVENANCE_TYPE),
    ):
        with pytest.raises(OperatingError, match="IMPORT-05"):
            check_summary(Cursor("v", load_json(change(data, path, value), "v")))


def test_keys_that_were_saved_as_utf16_are_read(tmp_path) -> None:
    key = ec.generate_private_key(ec.SECP256R1())
    files = write_private(key, tmp_path / "key"), write_public(key, tmp_path / "key.pub")
    for file in files:
        file.write_bytes(file.read_text().encode("utf-16"))
    assert read_private_key(files[0]).public_key() == read_public_key(files[1]).public == key.public_key()
