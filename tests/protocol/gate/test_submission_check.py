"""The gate: what it refuses, what it lets pass, and that what it remembers changes nothing but its speed."""

from __future__ import annotations

import json
import string
from base64 import b64encode, urlsafe_b64encode
from collections.abc import Sequence
from typing import Any
from urllib.parse import quote

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat
from hypothesis import given, settings
from hypothesis import strategies as st

from glasslog.codes import list_families
from glasslog.encoding import codec
from glasslog.encoding.statement import STATEMENT_TYPE, encode_statement
from glasslog.gate.rejections_and_waivers import LISTED_MAX, Fault, GateError
from glasslog.gate.secret_scan import search, search_text
from glasslog.gate.submission_check import Gate, find_item_faults, find_statement_faults
from glasslog.predicates.base import Predicate
from glasslog.predicates.registry import PREDICATES
from glasslog.predicates.schema import dump_record
from glasslog.predicates.watermark import WatermarkSecret
from node.scitt_world import signed_statement
from support.example_counts import few
from support.gate_cases import make_faulty, make_run, make_word
from support.paths import ROOT, SPECS
from support.predicate_values import predicates

HEX = "0123456789abcdef"
TOKEN = "hf_" + make_word(34)
KEYS: Sequence[ed25519.Ed25519PrivateKey | ec.EllipticCurvePrivateKey] = [
    ed25519.Ed25519PrivateKey.from_private_bytes(bytes(range(32))),
    ec.derive_private_key(7, ec.SECP256R1()),
]
PUBLIC = [key.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo) for key in KEYS]


def write_key(number: int, encoding: Encoding, form: PrivateFormat) -> str:
    data = KEYS[number].private_bytes(encoding, form, NoEncryption())
    return data.decode() if encoding is Encoding.PEM else b64encode(data).decode()


def write_jwt(*parts: bytes) -> str:
    return ".".join(urlsafe_b64encode(part).decode().rstrip("=") for part in parts)


SECRET_TEXTS = {
    "hugging face": TOKEN,
    "openai": "sk-proj-" + make_word(60),
    "openai, old": "sk-" + make_word(48),
    "anthropic": "sk-ant-api03-" + make_word(90),
    "github": "ghp_" + make_word(36),
    "github, fine-grained": "github_pat_" + make_word(82),
    "gitlab": "glpat-" + make_word(20),
    "slack": "xoxb-" + make_word(12, string.digits) + "-" + make_word(24),
    "npm": "npm_" + make_word(36),
    "pypi": "pypi-AgEIcHlwaS5vcmc" + make_word(60),
    "w&b": "wandb_v1_" + make_word(77),
    "aws": "AKIA" + make_word(16, string.ascii_uppercase),
    "gcp": "AIza" + make_word(35),
    "azure client": make_word(3) + "8Q~" + make_word(34),
    "azure storage": "AccountName=a;AccountKey=" + make_word(86) + "==;EndpointSuffix=core.windows.net",
    "azure url": "https://a.blob.core.windows.net/c/b?sv=2022-11-02&sig=" + make_word(43) + "%3D",
    "aws url": "https://b.s3.amazonaws.com/k?X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Signature=" + make_word(64, HEX),
    "gcs url": "https://storage.googleapis.com/b/o?X-Goog-Signature=" + make_word(128, HEX),
    "jwt": write_jwt(b'{"alg":"HS256"}', b'{"sub":"1234"}', b"x" * 32),
    "bearer": "Authorization: Bearer " + make_word(40),
    "basic": '{"authorization": "Basic ' + b64encode(b"user:hunter22").decode() + '"}',
    "database": "postgresql://lab:hunter2@db.example/runs",
    "redis": "redis://:hunter2@cache.example:6379",
    "git": "https://lab:" + make_word(12) + "@git.example/a.git",
    "age": "AGE-SECRET-KEY-1" + make_word(58, "QPZRY9X8GF2TVDW0S3JN54KHCE6MUA7L"),
    "note": "PRIVATE+KEY+log.example+df84580a+" + make_word(44),
    "glasslog key": "glasslog-key/v1 vote a.example\n" + make_word(64, HEX) + "\n" + make_word(16, HEX),
    "cosign": "-----BEGIN ENCRYPTED SIGSTORE " + "PRIVATE KEY-----\nabc",
    "pgp": "-----BEGIN PGP " + "PRIVATE KEY BLOCK-----\n",
    "environment": "HF_HOME=/x API_KEY=" + make_word(32, HEX) + " python train.py",
    "arguments": "train.py --auth-token " + make_word(32, HEX),
    "password, assigned": "host=a password=hunter2 sslmode=require",
    "pem": write_key(0, Encoding.PEM, PrivateFormat.PKCS8),
    "openssh": write_key(0, Encoding.PEM, PrivateFormat.OpenSSH),
    "der": write_key(0, Encoding.DER, PrivateFormat.PKCS8),
    "der, ecdsa": write_key(1, Encoding.DER, PrivateFormat.PKCS8),
    "der, sec1": write_key(1, Encoding.DER, PrivateFormat.TraditionalOpenSSL),
}
SECRET_VALUES: Sequence[Any] = (
    {"hf_token": make_word(37)},
    {"apiKey": make_word(32, HEX)},
    {"WANDB_API_KEY": make_word(40, HEX)},
    {"password": "hunter2"},
    {"db": {"passwd": "letmein"}},
    {"client_secret": make_word(20)},
    {"secret": "s3cr3t-w0rd"},
    {"aws_secret_access_key": make_word(40)},
    {"token": make_word(32, HEX)},
    {"passphrase": "correct horse battery"},
    {"api_key": "123e4567-e89b-12d3-a456-426614174000"},
    {"name": "HF_TOKEN", "value": make_word(37)},
    ["--token", make_word(30)],
    {"api_keys": [make_word(32, HEX)]},
    {"Authorization": "Basic dXNlcjpwYXNz"},
    {"kty": "OKP", "crv": "Ed25519", "x": make_word(43), "d": make_word(43)},
    {TOKEN: 1},
)
HARMLESS_TEXTS = (
    "secret sharing by Shamir's scheme",
    "pkg:npm/%40scope/name@1.0.0",
    "pkg:huggingface/lab/m@" + make_word(40, HEX),
    "docker://ubuntu:22.04@sha256:" + make_word(64, HEX),
    "https://user@host.example/x",
    "git@github.com:a/b.git",
    "https://host.example:8443/a@b",
    "ssh://git@host.example:22/a",
    "https://example.com/a?token=abc&page=2",
    "sk-learn-pipeline-for-tabular-data",
    "task-1234567890123456789012",
    "hf_transformers/bert-base-uncased",
    "the token: a word or part of one",
    "password: required",
    "api key rotation every 90 days",
    "token_count=123456789",
    "Bearer of bad news and other stories",
    "age1" + make_word(58, "qpzry9x8gf2tvdw0s3jn54khce6mua7l"),
    "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI" + make_word(43),
    "sha256:" + make_word(64, HEX),
    "-----BEGIN CERTIFICATE--",
    *(b64encode(key).decode() for key in PUBLIC),
    *(f"-----BEGIN PUBLIC KEY-----\n{b64encode(key).decode()}\n-----END PUBLIC KEY-----\n" for key in PUBLIC),
)
HARMLESS_VALUES: Sequence[Any] = (
    {"token_count": 123_456_789},
    {"tokenizer": "a1b2c3d4e5f6a7b8c9"},
    {"max_tokens": "4096"},
    {"eos_token": "</s>"},
    {"pad_token": "<|endoftext|>"},
    {"mask_token": "[MASK]"},
    {"token": "covid19"},
    {"secret": "sharing"},
    {"password": "***"},
    {"password": "${DB_PASSWORD}"},
    {"api_key": "<redacted>"},
    {"token": "$HF_TOKEN"},
    {"token_file": "/run/secrets/token"},
    {"secret": "/run/secrets/hf"},
    {"secret": "my-app-secret-v2"},
    {"public_key": make_word(64, HEX)},
    {"sort_key": make_word(20)},
    {"password_policy": "at least 12 characters"},
    {"kty": "EC", "crv": "P-256", "x": make_word(43), "y": make_word(43)},
    {"secretSharing": "shamir-2of3"},
    {"auth": "oauth2-client-credentials"},
    {"hub_token": "<HUB_TOKEN>"},
    {"use_auth_token": "True"},
    {"encryption_key": "arn:aws:kms:eu-west-1:123456789012:key/1234abcd"},
    {"last_pass": "2026-12-01T00:00:00Z"},
    {"secret": "projects/lab/secrets/hf/versions/3"},
    {"signing_key": b64encode(PUBLIC[0]).decode()},
    {"id": "123e4567-e89b-12d3-a456-426614174000"},
    {"name": "tokenizer", "value": make_word(40, HEX)},
)


# --- secrets ----------------------------------------------------------------------------------------


@pytest.mark.parametrize("text", SECRET_TEXTS.values(), ids=SECRET_TEXTS)
def test_secret_is_found_however_it_is_written_down(text: str) -> None:
    inside = json.dumps({"a": [{"b": text}]})
    forms = [text, f"see {text} here", inside, json.dumps(inside), b64encode(f"it is {text}".encode()).decode()]
    forms += [f"a?b={quote(text, safe='')}", f"before\n{text}\nafter"]
    assert [form for form in forms if search_text(form) is None] == []


@pytest.mark.parametrize("value", SECRET_VALUES, ids=lambda value: str(value)[:30])
def test_secret_is_found_by_its_name(value: object) -> None:
    assert list(search({"parameters": [value]}))


@pytest.mark.parametrize("value", [*HARMLESS_TEXTS, *HARMLESS_VALUES], ids=lambda value: str(value)[:30])
def test_what_is_no_secret_passes(value: object) -> None:
    assert list(search({"parameters": [value]})) == []


@given(st.binary(min_size=16, max_size=100))
def test_digest_passes_however_it_is_written(digest: bytes) -> None:
    texts = [digest.hex(), b64encode(digest).decode(), urlsafe_b64encode(digest).decode().rstrip("=")]
    if any(byte < 9 for byte in digest):  # else it may be a text, which may say anything
        assert [text for text in texts if search_text(f"sha256-{text}") is not None] == []


@pytest.mark.extended
def test_prose_passes() -> None:
    pages = [*SPECS.rglob("*.md"), ROOT / "README.md"]
    lines = [line for page in pages for line in page.read_text().splitlines()]
    assert len(lines) > 2_000
    assert [line for line in lines if search_text(line) is not None] == []


def test_refusal_names_place_and_kind_and_shows_no_secret() -> None:
    statement = make_run(0, hf_token=TOKEN, **{TOKEN: {"license": "x"}})
    statement["predicate"]["name"] = "postgresql://lab:hunter2@db.example/runs"
    statement["predicate"]["started"] = TOKEN
    statement["subject"][0]["digest"][TOKEN] = "x"
    with pytest.raises(GateError) as refusal:
        Gate().check([encode_statement(statement)])
    said = f"{refusal.value} {refusal.value.next_step} {refusal.value.describe()}"
    assert "predicate.buildDefinition.externalParameters.hf_token looks like a Hugging Face token (hf_…)" in said
    assert "predicate.name looks like a URL with a password" in said
    assert (TOKEN[:8] in said, "hunter2" in said) == (False, False)


# --- declarations -------------------------------------------------------------------------------------


@settings(max_examples=few(25))  # drawing one takes longer than judging a hundred
@given(predicates(PREDICATES))
def test_what_our_predicates_say_passes_but_for_made_up_digests_and_licences(predicate: Predicate) -> None:
    statement = {**make_run(), "predicateType": predicate.type_uri(), "predicate": dump_record(predicate)}
    secret = {"GATE-05"} if isinstance(predicate, WatermarkSecret) else set()  # it is for sealed entries alone
    assert {fault.code for fault in find_statement_faults(statement)} <= {"GATE-02", "GATE-03"} | secret


def judge(statement: Any) -> list[str]:
    return [f"{fault.code} {fault.fact}" for fault in find_statement_faults(statement)]


@pytest.mark.parametrize(
    ("member", "value", "fault"),
    [
        ("worldSize", "one", "GATE-01 predicate.worldSize is not an integer"),
        ("started", "2026-02-30T00:00:00Z", "GATE-01 predicate.started is not a time in UTC to the second"),
        ("level", "L9", "GATE-01 predicate.level is 'L9', allowed are L0, L2"),
        ("planned_steps", 3, "GATE-04 predicate.planned_steps is not declared (did you mean plannedSteps?)"),
        ("datasets", [{"url": "https://x.example"}], "GATE-04 predicate.datasets[0].url is not declared (did you mea"),
        ("datasets", [{"name": "d", "digest": {"sha256": b"x"}}], "GATE-02 predicate.datasets[0].digest.sha256 has 2 "),
        ("datasets", [{"name": "d", "digest": {"sha-256": b"x"}}], "GATE-04 predicate.datasets[0].digest.sha-256 i"),
    ],
)
def test_member_that_is_not_as_declared_is_named(member: str, value: object, fault: str) -> None:
    statement = make_run()
    assert judge(statement) == []
    statement["predicate"][member] = value
    (said,) = judge(statement)
    assert said.startswith(fault)


def test_member_that_is_nearly_a_statement_s_own_is_named() -> None:
    """Version 2 of the rules would carry each, where no reader looks for it."""
    digest = {"sha256": bytes(32)}
    subjects = [{"names": "x", "digest": digest}, {"uri": "x", "digest": digest}]
    statement = {**make_run(), "subject": subjects, "Predicate": {}, "extension": 1}
    assert judge(statement) == [
        "GATE-04 Predicate is not declared (did you mean predicate?)",
        "GATE-04 subject[0].names is not declared (did you mean name?)",
    ]


def test_member_of_others_is_carried() -> None:
    statement = make_run(licence="anything", base_model=[1])
    statement["predicate"]["ourOwnNote"] = {"licence": 1}
    assert judge(statement) == []


@pytest.mark.parametrize(
    ("stated", "meant"),
    [
        ("urn:glasslog:predicate:modle:v1", "urn:glasslog:predicate:model:v1"),
        ("urn:glasslog:predicate:model:v2", "urn:glasslog:predicate:model:v1"),
        ("urn:glasslog:model:v1", "urn:glasslog:predicate:model:v1"),
        ("URN:Glasslog:Predicate:Training_Run:v1", "urn:glasslog:predicate:training-run:v1"),
        ("urn:glasslog:predicate:bench:v1", None),
        ("https://slsa.dev/provenance/v1", None),
        ("urn:x:y", None),
    ],
)
def test_type_that_is_nearly_ours_is_refused(stated: str, meant: str | None) -> None:
    statement = {**make_run(), "predicateType": stated}
    assert judge(statement) == (
        [] if meant is None else [f"GATE-04 predicateType {stated} is not a glasslog type (did you mean {meant}?)"]
    )


@pytest.mark.parametrize(
    ("algorithm", "digest", "passes"),
    [
        ("sha256", bytes(32), True),
        ("sha256", bytes(31), False),
        ("sha256", "ab" * 31 + "a", False),
        ("sha256", "AB" * 32, False),
        ("sha512", bytes(64), True),
        ("sha512", bytes(32), False),
        ("gitCommit", bytes(20), True),
        ("gitCommit", bytes(32), True),
        ("gitCommit", bytes(4), False),
        ("blake3", bytes(33), False),
        ("glasslogTensorsV1", bytes(16), False),
        ("SHA256", bytes(32), False),
        ("glasslogTensorV1", bytes(32), False),
        ("md5", bytes(16), True),
        ("ours", "anything", True),
    ],
)
def test_digest_has_its_algorithm_s_length_in_statements_of_any_type(
    algorithm: str, digest: bytes | str, passes: bool
) -> None:
    statement = {
        "_type": STATEMENT_TYPE,
        "predicateType": "urn:x:y",
        "predicate": {},
        "subject": [{"name": "s", "digest": {algorithm: digest}}],
    }
    below = {**statement, "subject": [{"name": "s", "digest": {"x": "y"}}], "predicate": {"a": statement["subject"]}}
    assert [judge(statement) == [], judge(below) == []] == [passes, passes]


def test_signed_statement_is_judged_by_what_it_signs() -> None:
    for code, statement in make_faulty().items():
        for payload in (encode_statement(statement), json.dumps(statement, default=bytes.hex).encode()):
            assert [fault.code for fault in find_item_faults(signed_statement(payload))] == [code]
    (found,) = find_item_faults(signed_statement(json.dumps({"a": TOKEN}).encode()))
    assert (found.code, found.place) == ("GATE-05", "payload.a")
    (found,) = find_item_faults(signed_statement(codec.encode({"a": [TOKEN.encode()]})))
    assert found.place == "payload.a[0]"
    (found,) = find_item_faults(signed_statement(codec.encode({"a": [*[0] * 10_000, TOKEN]})))
    assert found.place == "payload.a[10000]"
    assert list(find_item_faults(signed_statement(b"\x00\x01 anything"))) == []


@pytest.mark.parametrize("depth", [15, 16, 17, 18, 40, 500, 5_000])
@pytest.mark.parametrize(("opening", "closing"), [("[", "]"), ('{"a":', "}")])
def test_secret_is_found_at_any_depth_of_a_signed_json_payload(depth: int, opening: str, closing: str) -> None:
    def list_codes(text: str) -> list[str]:
        payload = opening * depth + json.dumps(text) + closing * depth
        return [fault.code for fault in find_item_faults(signed_statement(payload.encode()))]

    assert (list_codes(TOKEN), list_codes("no secret")) == (["GATE-05"], [])


# --- refusals -------------------------------------------------------------------------------------------


def test_refusal_names_each_finding_once_and_counts_those_past_the_limit() -> None:
    items = [encode_statement(one) for number in range(4) for one in (make_run(number), *make_faulty(number).values())]
    with pytest.raises(GateError) as refusal:
        Gate().check(items)
    assert refusal.value.fact.startswith("attestation 1: predicate.buildDefinition.")
    assert refusal.value.fact.count("[--waive ") == 4 + 2, "four tokens, and two typos that all statements share"
    assert [fault.statement for fault in refusal.value.faults] == [1, 2, 3, 5, 6, 7, 9, 10, 11, 13, 14, 15]
    with pytest.raises(GateError, match=r"; and 7 more$"):
        Gate().check([encode_statement(make_run(tokens=[TOKEN] * (LISTED_MAX + 7)))])


def test_manual_has_every_code_of_the_gate() -> None:
    page = (SPECS / "reference/errors.md").read_text().replace("`", "").splitlines()
    assert [line for line in page if line.startswith("| GATE-")] == [
        f"| {code} | {what} | {step} |".replace("`", "") for code, (what, step) in list_families()["GATE"].codes.items()
    ]


# --- forms ------------------------------------------------------------------------------------------------

texts = st.sampled_from(
    [
        "step 1",
        "step 2",
        "--token",
        "api_key",
        TOKEN,
        make_word(37),
        "x" * 37,
        "a" * 37,
        "L0",
        "L2",
        "2026-12-01T00:00:00Z",
    ]
)
members = st.dictionaries(
    st.sampled_from(
        ["name", "value", "token", "note", "key", "wandb", "kty", "d", "level", "license", "started", "worldSize"]
    ),
    texts | st.integers(0, 1 << 40) | st.lists(texts, max_size=3) | st.floats(0, 1),
    max_size=4,
)
kinds = st.sampled_from(["urn:x:y", "urn:glasslog:predicate:training-run:v1", "urn:glasslog:predicate:withdrawal:v1"])


@st.composite
def statements(draw: st.DrawFn) -> bytes:
    statement = make_run(draw(st.integers(0, 300)))
    statement["predicateType"] = draw(kinds)
    statement["predicate"] |= draw(members)
    statement["predicate"]["more"] = draw(members)
    return encode_statement(statement)


@pytest.mark.extended
@given(st.lists(statements(), max_size=8))
def test_what_passed_before_changes_no_judgement(items: list[bytes]) -> None:
    alone = [
        Fault(one.code, one.place, one.fact, at) for at, item in enumerate(items) for one in find_item_faults(item)
    ]
    gate = Gate()
    assert gate.find_faults(items) == alone
    assert gate.find_faults(items) == alone
    assert [fault.code for fault in Gate().find_faults(items[::-1])].count("GATE-05") == [
        one.code for one in alone
    ].count("GATE-05")
