"""Keyless Sigstore bundles are checked against Fulcio and Rekor, offline (M8)."""

from __future__ import annotations

import json
import socket
import sys
from pathlib import Path
from typing import Any

import pytest
from sigstore.models import ClientTrustConfig

from glasslog.encoding.statement import to_json
from glasslog_host.errors import OperatingError
from glasslog_lab.formats.autodetect import ImportOptions, import_data
from glasslog_lab.formats.import_result import Checked, Imported
from glasslog_lab.formats.oms import Serialization, measure_folder, write_statement
from glasslog_lab.formats.sigstore import TrustedSigners
from lab.formats.sigstore_instance import IDENTITY, ISSUER, SigstoreInstance, encode
from lab.formats.test_oms_interop import rename_model, verify
from lab.formats.world import change, make_folder, make_statements, model_statement

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="XDG_CACHE_HOME moves sigstore's cache only on Linux")

SIGSTORE = SigstoreInstance()
PAYLOAD = change(to_json(model_statement()).encode(), "predicateType", "https://example.org/p/v1")
BUNDLE = SIGSTORE.sign_statement(PAYLOAD)
ENTRY = "verificationMaterial.tlogEntries.0"


@pytest.fixture(autouse=True)
def trust_root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Put the stand-in's trust root into an empty cache of sigstore, and forbid the network."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: pytest.fail("the import used the network"))
    ClientTrustConfig.production(offline=True)
    (path,) = (tmp_path / "cache").rglob("trusted_root.json")
    path.write_text(json.dumps(SIGSTORE.trusted_root()))
    return path


def read(data: bytes, folder: Path | None = None, **trusted: Any) -> Imported:
    return import_data(data, "bundle", ImportOptions(trust=TrustedSigners(**trusted), folder=folder))


def refused(data: bytes, code: str = "IMPORT-08") -> str:
    with pytest.raises(OperatingError, match=code) as caught:
        read(data)
    assert "\n" not in str(caught.value)
    return str(caught.value)


def test_certified_identity_is_shown_but_neither_trusted_nor_logged() -> None:
    imported = read(BUNDLE)
    assert (imported.checked, imported.statements) == (Checked.ENCLOSED, ())
    assert imported.identities == (f"{IDENTITY} (according to {ISSUER})",)
    assert "that the identity in the certificate is the one you expect" in imported.unchecked
    assert not any(IDENTITY in to_json(statement) for statement in make_statements(imported))


def test_signature_of_a_file_is_verified(tmp_path: Path) -> None:
    (tmp_path / "model.bin").write_bytes(b"weights")
    bundle = SIGSTORE.sign_file(b"weights")
    assert read(bundle, tmp_path / "model.bin").checked is Checked.ENCLOSED
    unlogged = json.loads(SIGSTORE.sign_file(b"other"))["messageSignature"]
    refused(change(bundle, "messageSignature", unlogged))


def test_trust_root_that_sigstore_ships_refuses_another_fulcio(trust_root: Path) -> None:
    trust_root.unlink()
    assert "--root" in refused(BUNDLE)


@pytest.mark.parametrize("part", ["certificateAuthorities", "ctlogs", "tlogs"])
def test_each_service_must_be_the_trusted_one(trust_root: Path, part: str) -> None:
    trust_root.write_text(json.dumps(SIGSTORE.trusted_root() | {part: SigstoreInstance().trusted_root()[part]}))
    refused(BUNDLE)


def test_signature_that_was_logged_after_the_certificate_expired_is_refused() -> None:
    refused(SIGSTORE.sign_statement(PAYLOAD, minutes_later=11))


@pytest.mark.parametrize(
    ("path", "value"),
    [
        ("dsseEnvelope.payload", encode(PAYLOAD + b" ")),
        ("dsseEnvelope", json.loads(SIGSTORE.sign_statement(PAYLOAD + b" "))["dsseEnvelope"]),
        (f"{ENTRY}.integratedTime", "1767225601"),
        (f"{ENTRY}.inclusionProof.rootHash", encode(bytes(32))),
        (f"{ENTRY}.inclusionProof", ...),
        (ENTRY, {"logIndex": "1"}),
    ],
    ids=["payload", "not logged", "time", "root", "no proof", "no entry"],
)
def test_altered_bundle_is_refused(path: str, value: Any) -> None:
    refused(change(BUNDLE, path, value))


def test_bundle_without_an_entry_of_rekor_is_unverified_unless_a_root_is_given() -> None:
    """GitHub's attestations of private repositories have only a timestamp."""
    bundle = change(BUNDLE, "verificationMaterial.tlogEntries", ...)
    imported = read(bundle)
    assert (imported.checked, imported.identities) == (Checked.DECLARED, ())
    assert read(bundle, roots=[SIGSTORE.root]).checked is Checked.SIGNED


def test_private_instance_is_trusted_by_its_root() -> None:
    private = SigstoreInstance()
    imported = read(private.sign_statement(PAYLOAD), roots=[private.root])
    assert imported.checked is Checked.SIGNED
    assert any("Rekor" in claim for claim in imported.unchecked)
    with pytest.raises(OperatingError, match="IMPORT-10"):
        read(BUNDLE, roots=[private.root])


def test_damaged_trust_root_is_named(trust_root: Path) -> None:
    trust_root.write_text("{")
    assert "update-trust-root" in refused(BUNDLE, "IMPORT-10")


@pytest.mark.journey
def test_model_signing_gives_the_same_verdicts(tmp_path: Path, trust_root: Path) -> None:
    config = {
        "mediaType": "application/vnd.dev.sigstore.clienttrustconfig.v0.1+json",
        "trustedRoot": SIGSTORE.trusted_root(),
        "signingConfig": json.loads(next(trust_root.parent.glob("signing_config*")).read_text()),
    }
    (tmp_path / "trust.json").write_text(json.dumps(config))
    options = ("--identity", IDENTITY, "--identity_provider", ISSUER, "--trust_config", tmp_path / "trust.json")
    folder = make_folder(tmp_path / "model")
    signature = tmp_path / "model.sig"

    signature.write_bytes(SIGSTORE.sign_statement(write_statement(measure_folder(folder, Serialization()))))
    assert verify("sigstore", folder, signature, *options)
    assert read(signature.read_bytes(), folder).checked is Checked.ENCLOSED

    signature.write_bytes(rename_model(signature.read_bytes()))
    assert not verify("sigstore", folder, signature, *options)
    refused(signature.read_bytes())
