"""OpenSSF's own ``model_signing`` command and glasslog accept each other's signatures, and refuse altered ones."""

from __future__ import annotations

import base64
import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import ExtendedKeyUsageOID
from model_signing import hashing, signing, verifying

from glasslog_host.errors import OperatingError
from glasslog_lab.formats.dsse_keys import VerifyingKey
from glasslog_lab.formats.import_result import Checked
from glasslog_lab.formats.oms import Serialization, import_bundle, sign_folder
from glasslog_lab.formats.sigstore import TrustedSigners
from lab.formats.world import change, make_certificate, make_folder, write_private, write_public
from support.command_line import run_cli
from support.waiting import PATIENCE

KEY = ec.generate_private_key(ec.SECP256R1())
AUTHORITY = ec.generate_private_key(ec.SECP256R1())
ROOT = make_certificate("root", AUTHORITY, ("root", AUTHORITY), ca=True)
MODEL, SIGNATURE = Path("model"), Path("model/model.sig")
# For each method, the options of model_signing and of glasslog.
SIGNING = {
    "key": ("--private_key key", "--key key"),
    "certificate": (
        "--private_key key --signing_certificate leaf.pem --certificate_chain root.pem",
        "--key key --certificate leaf.pem",
    ),
}
VERIFYING = {
    "key": ("--public_key key.pub", "--key key.pub"),
    "certificate": ("--certificate_chain root.pem", "--root root.pem"),
}


@pytest.fixture(autouse=True)
def _model_and_keys(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    make_folder(MODEL)
    write_private(KEY, Path("key"))
    write_public(KEY, Path("key.pub"))
    Path("root.pem").write_bytes(ROOT.public_bytes(Encoding.PEM))
    Path("leaf.pem").write_bytes(make_certificate("lab", KEY, ("root", AUTHORITY)).public_bytes(Encoding.PEM))


def run(*words: object) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "model_signing", *map(str, words)]
    return subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=False)


def verify(method: str, folder: Path, signature: Path, *options: object) -> bool:
    """Return the verdict of ``model_signing verify``, which must not be a crash."""
    done = run("verify", method, folder, "--signature", signature, *options)
    verdict = "Verification succeeded" if done.returncode == 0 else "Verification failed"
    assert verdict in done.stdout + done.stderr, done.stderr
    return done.returncode == 0


def rename_model(bundle: bytes) -> bytes:
    """Alter a bundle's statement so that only the signature can show it."""
    payload = base64.b64decode(json.loads(bundle)["dsseEnvelope"]["payload"])
    altered = change(payload, "subject.0.name", "another")
    return change(bundle, "dsseEnvelope.payload", base64.b64encode(altered).decode())


@pytest.mark.journey
@pytest.mark.parametrize("signer", ["glasslog", "model_signing"])
@pytest.mark.parametrize("method", ["key", "certificate"])
def test_both_commands_accept_a_signature_and_refuse_an_altered_one(signer: str, method: str) -> None:
    theirs, ours = SIGNING[method]
    if signer == "glasslog":
        assert run_cli("attest", "export", "oms", MODEL, "-o", SIGNATURE, *ours.split()).returncode == 0
    else:
        done = run("sign", method, MODEL, "--signature", SIGNATURE, *theirs.split())
        assert done.returncode == 0, done.stderr

    theirs, ours = VERIFYING[method]
    importing = ("attest", "import", SIGNATURE, "--folder", MODEL, *ours.split())
    assert verify(method, MODEL, SIGNATURE, *theirs.split())
    assert "oms: signed by a key you gave, and every file hashed here" in run_cli(*importing).stderr

    genuine = SIGNATURE.read_bytes()
    SIGNATURE.write_bytes(rename_model(genuine))
    assert not verify(method, MODEL, SIGNATURE, *theirs.split())
    assert "IMPORT-08" in run_cli(*importing).stderr

    SIGNATURE.write_bytes(genuine)
    (MODEL / "weights" / "model.bin").write_bytes(b"w" * 4999 + b"v")
    assert not verify(method, MODEL, SIGNATURE, *theirs.split())
    assert "IMPORT-13" in run_cli(*importing).stderr


@pytest.mark.parametrize(
    ("curve", "options"),
    [
        (ec.SECP384R1(), Serialization()),
        (ec.SECP521R1(), Serialization()),
        (ec.SECP256R1(), Serialization(hash_type="blake3")),
    ],
)
def test_its_library_accepts_our_other_curves_and_blake3(curve: ec.EllipticCurve, options: Serialization) -> None:
    """Its command hashes with SHA-256 whatever the manifest says; its library reads what the manifest says."""
    key = ec.generate_private_key(curve)
    SIGNATURE.write_bytes(sign_folder(MODEL, key, serialization=options, output=SIGNATURE))
    verifier = verifying.Config().use_elliptic_key_verifier(public_key=write_public(key, Path("key.pub")))
    verifier.verify(MODEL, SIGNATURE)
    (MODEL / "config.json").write_text("{ }")
    with pytest.raises(ValueError, match="mismatch"):
        verifier.verify(MODEL, SIGNATURE)


@pytest.mark.parametrize(("method", "name"), [("files", "blake2"), ("files", "blake3"), ("shards", "sha256")])
def test_its_other_serializations_are_accepted_by_us(method: str, name: Any) -> None:
    """More than ten shards of a file: it orders them by number, the specification by text."""
    config = hashing.Config()
    if method == "files":
        config.use_file_serialization(hashing_algorithm=name)
    else:
        config.use_shard_serialization(hashing_algorithm=name, shard_size=100)
    signing.Config().use_elliptic_key_signer(private_key="key").set_hashing_config(config).sign(MODEL, "model.sig")
    trust = TrustedSigners(keys=[VerifyingKey(KEY.public_key())])
    imported = import_bundle(Path("model.sig").read_bytes(), "model.sig", trust=trust, folder=MODEL)
    assert imported.checked is Checked.REHASHED


@pytest.mark.parametrize(
    "leaf",
    [
        make_certificate("web", KEY, ("root", AUTHORITY), usage=ExtendedKeyUsageOID.SERVER_AUTH),
        make_certificate("issuer", KEY, ("root", AUTHORITY), ca=True),
    ],
    ids=["TLS server", "CA"],
)
def test_only_glasslog_refuses_a_certificate_that_is_not_for_signing_code(leaf: x509.Certificate) -> None:
    """When model-signing refuses these too, reconsider why ``oms.py`` does not verify with it."""
    SIGNATURE.write_bytes(sign_folder(MODEL, KEY, output=SIGNATURE, certificates=[leaf.public_bytes(Encoding.DER)]))
    verifying.Config().use_certificate_verifier(certificate_chain=["root.pem"]).verify(MODEL, SIGNATURE)
    with pytest.raises(OperatingError, match="IMPORT-10"):
        import_bundle(SIGNATURE.read_bytes(), "model.sig", trust=TrustedSigners(roots=[ROOT]), folder=MODEL)


# --- the specification's own schemas and vectors ---------------------------------------------------


@pytest.fixture(scope="session")
def specification() -> Path:
    """A checkout of ossf/model-signing-spec."""
    given = os.environ.get("GLASSLOG_OMS_SPEC")
    if given is None:
        pytest.skip("GLASSLOG_OMS_SPEC names no checkout of ossf/model-signing-spec: its schemas and vectors")
    return Path(given)


def test_our_bundles_keep_the_specification_s_schemas(specification: Path, tmp_path: Path) -> None:
    referencing = pytest.importorskip("referencing", reason="jsonschema judges the schemas")
    jsonschema = pytest.importorskip("jsonschema", reason="jsonschema judges the schemas")
    names = ("bundle", "envelope", "statement", "predicate")
    folder = specification / "schemas" / "v1.0"
    schemas = {name: json.loads((folder / f"{name}.schema.json").read_text()) for name in names}
    resources = [(one["$id"], referencing.Resource.from_contents(one)) for one in schemas.values()]
    registry = referencing.Registry().with_resources(resources)

    def faults(name: str, value: Any) -> list[str]:
        validator = jsonschema.Draft202012Validator(schemas[name], registry=registry)
        return [error.message for error in validator.iter_errors(value)]

    key, model = ec.generate_private_key(ec.SECP256R1()), make_folder(tmp_path / "model")
    leaf = make_certificate("lab", key, ("lab", key)).public_bytes(Encoding.DER)
    ways = [Serialization(), Serialization(hash_type="blake3"), Serialization(method="shards", shard_size=999)]
    for way in ways:
        for certificates in ([], [leaf]):
            bundle = json.loads(sign_folder(model, key, serialization=way, certificates=certificates))
            statement = json.loads(base64.b64decode(bundle["dsseEnvelope"]["payload"]))
            assert faults("bundle", bundle) == []
            assert faults("envelope", bundle["dsseEnvelope"]) == []
            assert faults("statement", statement) == []
            assert faults("predicate", statement["predicate"]) == []
            assert faults("statement", {**statement, "extra": 1})


def test_specification_s_vectors_are_judged_as_it_says(specification: Path) -> None:
    found = {path: path.parent.name for path in (specification / "test-vectors" / "v1.0").glob("*/*.json")}
    assert set(found.values()) == {"valid", "invalid", "invalid-payload"}
    for path, kind in found.items():
        if kind == "valid":
            assert import_bundle(path.read_bytes(), path.name).models[0].files
            continue
        with pytest.raises(OperatingError, match="IMPORT-"):
            import_bundle(path.read_bytes(), path.name)
