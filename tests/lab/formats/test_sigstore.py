"""Sigstore's bundles around other statements than a signed model's, and around a file, as cosign makes them."""

from __future__ import annotations

import json
from base64 import b64encode
from hashlib import sha256, sha512
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa

from glasslog.predicates.base import list_subjects
from glasslog.predicates.import_record import ImportRecord
from glasslog_host.errors import OperatingError
from glasslog_lab.formats.autodetect import ImportOptions, detect, import_path
from glasslog_lab.formats.dsse import make_envelope
from glasslog_lab.formats.dsse_keys import VerifyingKey
from glasslog_lab.formats.import_result import Checked, Imported
from glasslog_lab.formats.oms import Serialization, make_bundle, measure_folder
from glasslog_lab.formats.sigstore import BUNDLE_MEDIA_TYPE, TrustedSigners
from lab.formats.world import make_folder, make_statements

KEY = ec.generate_private_key(ec.SECP256R1())
PUBLIC = VerifyingKey(KEY.public_key())
HINT = b64encode(bytes.fromhex(PUBLIC.fingerprint)).decode()  # as cosign names a key
CONTENT = b"weights\n"


def bundle(path: Path, **content: Any) -> Path:
    material = {"verificationMaterial": {"publicKey": {"hint": HINT}}}
    path.write_text(json.dumps({"mediaType": BUNDLE_MEDIA_TYPE, **material, **content}))
    return path


def blob(path: Path, signature: bytes, algorithm: str = "SHA2_256") -> Path:
    digest = (sha256 if algorithm == "SHA2_256" else sha512)(CONTENT).digest()
    said = {"algorithm": algorithm, "digest": b64encode(digest).decode()}
    return bundle(path, messageSignature={"messageDigest": said, "signature": b64encode(signature).decode()})


def read(path: Path, *keys: VerifyingKey, folder: Path | None = None) -> Imported:
    return import_path(path, ImportOptions(trust=TrustedSigners(keys=keys), folder=folder))


def test_statement_of_any_predicate_is_read_out_of_a_bundle(tmp_path: Path) -> None:
    subject = [{"name": "m", "digest": {"sha256": "ab" * 32}}]
    for kind, version in (("https://slsa.dev/provenance/v1", "v0.1"), ("https://example.org/any/v3", "v1")):
        builder = {"builder": {"id": "https://e.org/ci"}}
        predicate = {
            "buildDefinition": {"buildType": "https://e.org/t", "externalParameters": {}},
            "runDetails": builder,
        }
        said = {"subject": subject, "predicateType": kind, "predicate": predicate}
        payload = json.dumps({"_type": f"https://in-toto.io/Statement/{version}", **said}).encode()
        path = bundle(tmp_path / "b", dsseEnvelope=make_envelope(payload, [KEY]))
        assert detect(path.read_bytes()) == "sigstore"
        assert read(path).checked is Checked.DECLARED
        imported = read(path, PUBLIC)
        assert (imported.checked, imported.signers) == (Checked.SIGNED, (PUBLIC.fingerprint,))
        assert list_subjects(make_statements(imported)[-1])[0].digest == {"sha256": bytes.fromhex("ab" * 32)}
        with pytest.raises(OperatingError, match="IMPORT-08"):
            read(path, VerifyingKey(ec.generate_private_key(ec.SECP256R1()).public_key()))


def test_signed_model_is_told_by_its_predicate(tmp_path: Path) -> None:
    assert detect(make_bundle(measure_folder(make_folder(tmp_path / "m"), Serialization()), KEY)) == "oms"


def test_signature_of_a_file_is_verified_and_the_file_where_it_is_given(tmp_path: Path) -> None:
    path = blob(tmp_path / "m.sigstore.json", KEY.sign(CONTENT, ec.ECDSA(hashes.SHA256())))
    (tmp_path / "model.bin").write_bytes(CONTENT)
    declared, signed = read(path), read(path, PUBLIC)
    assert (declared.checked, signed.checked) == (Checked.DECLARED, Checked.SIGNED)
    assert "the file itself: it was not given" in signed.unchecked
    assert "`cosign sign-blob`" in signed.notes[0]
    for place in (tmp_path, tmp_path / "model.bin"):
        imported = read(path, PUBLIC, folder=place)
        assert imported.checked is Checked.REHASHED
        (statement,) = make_statements(imported)
        assert list_subjects(statement)[0].name == "model.bin"
        assert ImportRecord.read(statement).verdict == "rehashed"
    assert read(path, folder=tmp_path).checked is Checked.DECLARED
    (tmp_path / "model.bin").write_bytes(b"other")
    with pytest.raises(OperatingError, match=r"IMPORT-13 .*has no file that m\.sigstore\.json is about"):
        read(path, PUBLIC, folder=tmp_path)
    with pytest.raises(OperatingError, match="IMPORT-08"):
        read(blob(path, KEY.sign(b"other", ec.ECDSA(hashes.SHA256()))), PUBLIC)


def test_files_are_signed_with_other_keys_too(tmp_path: Path) -> None:
    long, short = rsa.generate_private_key(65_537, 2048), ed25519.Ed25519PrivateKey.generate()
    (tmp_path / "model.bin").write_bytes(CONTENT)
    signature = long.sign(CONTENT, padding.PKCS1v15(), hashes.SHA512())
    path = blob(tmp_path / "b", signature, "SHA2_512")
    assert read(path, VerifyingKey(long.public_key())).checked is Checked.SIGNED
    path = blob(tmp_path / "b", short.sign(CONTENT))
    with pytest.raises(OperatingError, match=r"IMPORT-09 .*Ed25519, which signs the file .*--folder FILE"):
        read(path, VerifyingKey(short.public_key()))
    assert read(path, VerifyingKey(short.public_key()), folder=tmp_path / "model.bin").checked is Checked.REHASHED


def test_spoilt_signature_of_a_file_is_refused(tmp_path: Path) -> None:
    good = json.loads(blob(tmp_path / "b", b"x").read_bytes())["messageSignature"]
    for digest in ({"algorithm": "MD5", "digest": ""}, {"algorithm": "SHA2_256", "digest": "YQ=="}):
        with pytest.raises(OperatingError, match="IMPORT-05"):
            read(bundle(tmp_path / "b", messageSignature={**good, "messageDigest": digest}))
