"""Keys and certificates that people sign with: read in the forms they have, or named for what they are (M5, M10)."""

from __future__ import annotations

import json
from base64 import b64encode
from pathlib import Path

import pytest
import typer
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
)
from cryptography.hazmat.primitives.serialization.pkcs12 import serialize_key_and_certificates
from cryptography.x509 import load_pem_x509_certificate
from typer.testing import CliRunner

from glasslog_cli.attest.export_formats import export
from glasslog_host.errors import OperatingError
from glasslog_lab.formats.dsse_keys import read_private_key, read_public_key
from lab.formats.world import make_certificate, make_folder, write_private

KEY = ec.generate_private_key(ec.SECP256R1())
PASSWORD = BestAvailableEncryption(b"x")
PEM, DER, PKCS8 = Encoding.PEM, Encoding.DER, PrivateFormat.PKCS8


@pytest.mark.parametrize(
    "data",
    [
        KEY.private_bytes(PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption()),
        KEY.private_bytes(DER, PKCS8, NoEncryption()),
        KEY.private_bytes(PEM, PrivateFormat.OpenSSH, NoEncryption()),
    ],
)
def test_private_key_is_read_in_the_forms_that_people_have(tmp_path: Path, data: bytes) -> None:
    (tmp_path / "k").write_bytes(data)
    assert read_private_key(tmp_path / "k").public_key() == KEY.public_key()
    with pytest.raises(OperatingError, match=r"IMPORT-09 .*is a private key.*> public\.pem"):
        read_public_key(tmp_path / "k")


@pytest.mark.parametrize(
    ("data", "said"),
    [
        (b"-----BEGIN ENCRYPTED SIGSTORE PRIVATE KEY-----\neyJ9\n", "a cosign key.* cosign import-key-pair --key"),
        (b"-----BEGIN ENCRYPTED COSIGN PRIVATE KEY-----\neyJ9\n", "older cosign.* cosign import-key-pair --key"),
        (KEY.private_bytes(PEM, PKCS8, PASSWORD), "password-protected.*openssl pkey -in '.*a key' -out"),
        (KEY.private_bytes(PEM, PrivateFormat.TraditionalOpenSSL, PASSWORD), "password-protected.*openssl pkey"),
        (serialize_key_and_certificates(None, KEY, None, None, PASSWORD), "a PKCS #12 file.*openssl pkey"),
        (b'{"kty":"EC","crv":"P-256","d":"AA"}', "a JSON Web Key.*--new-key"),
        (KEY.public_key().public_bytes(PEM, PublicFormat.SubjectPublicKeyInfo), "is a public key.*the private key"),
        (b"ssh-ed25519 AAAA somebody", "a public SSH key.*the private key"),
        (b"\xfe\xed\xfe\xed\0\0\0\2", "a Java keystore.*keytool -importkeystore"),
        (b"PuTTY-User-Key-File-3: ssh-ed25519\r\n", "a PuTTY key.*puttygen '.*a key' -O private-openssh"),
        (b"", "not a private key in PEM or DER"),
    ],
)
def test_key_that_cannot_be_read_is_named_for_what_it_is(tmp_path: Path, data: bytes, said: str) -> None:
    (tmp_path / "a key").write_bytes(data)
    with pytest.raises(OperatingError, match=f"EXPORT-04 .*{said}") as caught:
        read_private_key(tmp_path / "a key")
    assert "\n" not in str(caught.value)


def test_public_key_is_read_from_certificates_and_as_ssh_has_it(tmp_path: Path) -> None:
    certificate = make_certificate("lab", KEY, ("lab", KEY))
    line = KEY.public_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH)
    for data in (certificate.public_bytes(PEM), certificate.public_bytes(DER), line + b" somebody\n"):
        (tmp_path / "k").write_bytes(data)
        assert read_public_key(tmp_path / "k").public == KEY.public_key()


def test_roots_stay_out_of_a_signed_folder(tmp_path: Path) -> None:
    """Verifiers refuse signers that bring their root; a leaf that signed itself is all there is."""
    app = typer.Typer()
    app.command()(export)
    root_key, folder = ec.generate_private_key(ec.SECP256R1()), make_folder(tmp_path / "model")
    leaf = make_certificate("lab", KEY, ("root", root_key)).public_bytes(PEM)
    root = make_certificate("root", root_key, ("root", root_key), ca=True).public_bytes(PEM)
    own = make_certificate("lab", KEY, ("lab", KEY)).public_bytes(PEM)
    write_private(KEY, tmp_path / "k")
    for chain, kept in ((leaf + root, leaf), (own, own), (own + root, own)):
        (tmp_path / "chain").write_bytes(chain)
        words = ("oms", folder, "--key", tmp_path / "k", "--certificate", tmp_path / "chain")
        done = CliRunner().invoke(app, [str(word) for word in words], catch_exceptions=False)
        material = json.loads(done.stdout)["verificationMaterial"]["x509CertificateChain"]["certificates"]
        assert [one["rawBytes"] for one in material] == [
            b64encode(load_pem_x509_certificate(kept).public_bytes(DER)).decode()
        ]
