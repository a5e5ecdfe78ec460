"""Load, generate and use the keys that sign and verify DSSE envelopes (M5).

Supported are ECDSA (P-256, P-384 and P-521 with SHA-256, SHA-384 and SHA-512), Ed25519, and RSA of at least 2,048 bits
(PSS or PKCS #1 v1.5, with SHA-256). securesystemslib verifies signatures, except those of a bare digest.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path
from shlex import quote

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa
from cryptography.hazmat.primitives.asymmetric.utils import Prehashed
lazy from securesystemslib.exceptions import UnverifiedSignatureError
lazy from securesystemslib.signer import CryptoSigner, Signature, SSlibKey

from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import read_small, write_atomically
from glasslog_host.text_files import in_utf8
from glasslog_lab.strict_json import refusal

_MAKE_ONE = ""  # use the default next step of EXPORT-04
_PLAIN = "make an unencrypted copy: openssl pkey -in {key} -out plain.pem"
_COSIGN = (
    "create a key that both tools read, openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out both.pem, "
    "and give it to cosign too: cosign import-key-pair --key both.pem"
)
_KEYSTORE = (
    "make it PKCS #12, keytool -importkeystore -srckeystore {key} -destkeystore key.p12 -deststoretype PKCS12, "
    "then openssl pkey -in key.p12 -out plain.pem"
)
_PUBLIC = "give the private key that belongs to it"

# Unsupported key files, tried in order: leading bytes, description, next step ({key} is the shell-quoted path).
_FORMS: Sequence[tuple[bytes, str, str]] = (
    (b"-----BEGIN ENCRYPTED SIGSTORE PRIVATE KEY-----", "a cosign key, which only cosign can decrypt", _COSIGN),
    (b"-----BEGIN ENCRYPTED COSIGN PRIVATE KEY-----", "an older cosign key, which only cosign can decrypt", _COSIGN),
    (b"-----BEGIN ENCRYPTED PRIVATE KEY-----", "a password-protected private key", _PLAIN),
    (b"Proc-Type: 4,ENCRYPTED", "a password-protected private key", _PLAIN),
    (
        b"-----BEGIN OPENSSH PRIVATE KEY-----",
        "a password-protected SSH key",
        "make an unencrypted copy: cp {key} plain && ssh-keygen -p -N '' -f plain",
    ),
    (b"PuTTY-User-Key-File-", "a PuTTY key", "convert it: puttygen {key} -O private-openssh -o plain"),
    (b"-----BEGIN PGP PRIVATE KEY BLOCK-----", "a PGP key, which cannot sign DSSE envelopes", _MAKE_ONE),
    (b"-----BEGIN PUBLIC KEY-----", "a public key", _PUBLIC),
    (b"-----BEGIN RSA PUBLIC KEY-----", "a public key", _PUBLIC),
    (b"-----BEGIN CERTIFICATE-----", "a certificate", f"{_PUBLIC}, and the certificate with --certificate"),
    (b"ssh-", "a public SSH key", _PUBLIC),
    (b"ecdsa-sha2-", "a public SSH key", _PUBLIC),
    (b"AGE-SECRET-KEY-", "an age key, which can only encrypt", _MAKE_ONE),
    (b"untrusted comment:", "a minisign or signify key, which cannot sign DSSE envelopes", _MAKE_ONE),
    (b"\xfe\xed\xfe\xed", "a Java keystore", _KEYSTORE),
)
_PKCS12 = b"\x02\x01\x03\x30"  # version 3, followed by a SEQUENCE
_KEY_BYTES_MAX = 1 << 16
_RSA_BITS_MIN = 2048
_RSA_BITS_MAX = 16_384
type PublicKey = ec.EllipticCurvePublicKey | ed25519.Ed25519PublicKey | rsa.RSAPublicKey
type PrivateKey = ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey | rsa.RSAPrivateKey

_PUBLIC_READERS: Sequence[Callable[[bytes], object]] = (
    lambda data: x509.load_pem_x509_certificate(data).public_key(),
    serialization.load_pem_public_key,
    serialization.load_der_public_key,
    serialization.load_ssh_public_key,
    lambda data: x509.load_der_x509_certificate(data).public_key(),
)
_PRIVATE_READERS: Sequence[Callable[[bytes, None], object]] = (
    serialization.load_pem_private_key,
    serialization.load_der_private_key,
    serialization.load_ssh_private_key,
)
_CURVES = ("secp256r1", "secp384r1", "secp521r1")
_RSA_SCHEMES = ("rsassa-pss-sha256", "rsa-pkcs1v15-sha256")


def describe_key(data: bytes, path: Path) -> tuple[str, str] | None:
    """Return a description and a next step for an unsupported key file, or None if it is not recognised."""
    named = quote(str(path))
    start = data.lstrip(b"\xef\xbb\xbf \t\r\n")
    for prefix, what, step in _FORMS:
        if start.startswith(prefix) or (prefix.startswith((b"-----", b"Proc-")) and prefix in data):
            return what, step.replace("{key}", named)
    if data[:1] == b"\x30" and _PKCS12 in data[:12]:
        return "a PKCS #12 file", f"extract the key: openssl pkey -in {named} -out plain.pem"
    return ("a JSON Web Key, which is not supported", _MAKE_ONE) if _is_jwk(start) else None


def _is_jwk(data: bytes) -> bool:
    try:
        value: object = json.loads(data)
    except ValueError, RecursionError:
        return False
    return isinstance(value, dict) and ("kty" in value or "keys" in value)


@dataclass(frozen=True, slots=True)
class VerifyingKey:
    """A public key of a supported type, with its fingerprints."""

    public: PublicKey

    @property
    def fingerprint(self) -> str:
        """SHA-256 of the DER SubjectPublicKeyInfo, hexadecimal."""
        return sha256(_write_public(self.public, serialization.Encoding.DER)).hexdigest()

    @property
    def pem_fingerprint(self) -> str:
        """SHA-256 of the PEM text: what model-signing writes into ``publicKey.hint``."""
        return sha256(_write_public(self.public, serialization.Encoding.PEM)).hexdigest()

    def verifies(self, signature: bytes, message: bytes) -> bool:
        """Return whether the signature of a message is valid."""
        # An envelope does not name its scheme, and only RSA has more than one.
        schemes = _RSA_SCHEMES if isinstance(self.public, rsa.RSAPublicKey) else (None,)
        for scheme in schemes:
            key = SSlibKey.from_crypto(self.public, scheme=scheme)
            with suppress(UnverifiedSignatureError):
                key.verify_signature(Signature(key.keyid, signature.hex()), message)
                return True
        return False

    def verifies_digest(self, signature: bytes, digest: bytes, algorithm: hashes.HashAlgorithm) -> bool:
        """Return whether an ECDSA or RSA signature is valid for a message of which only the digest is known."""
        if isinstance(self.public, ec.EllipticCurvePublicKey):
            with suppress(InvalidSignature):
                self.public.verify(signature, digest, ec.ECDSA(Prehashed(algorithm)))
                return True
        if isinstance(self.public, rsa.RSAPublicKey):
            for scheme in (padding.PSS(padding.MGF1(algorithm), padding.PSS.AUTO), padding.PKCS1v15()):
                with suppress(InvalidSignature):
                    self.public.verify(signature, digest, scheme, Prehashed(algorithm))
                    return True
        return False


def _write_public(public: PublicKey, encoding: serialization.Encoding) -> bytes:
    return public.public_bytes(encoding, serialization.PublicFormat.SubjectPublicKeyInfo)


def check_public(public: object, where: str) -> VerifyingKey:
    """Wrap a public key, or raise OperatingError IMPORT-09 for an unsupported type, curve or size."""
    if isinstance(public, ec.EllipticCurvePublicKey):
        if public.curve.name not in _CURVES:
            raise refusal("IMPORT-09", where, f"is a key on {public.curve.name}", "use P-256, P-384 or P-521")
        return VerifyingKey(public)
    if isinstance(public, rsa.RSAPublicKey):
        if not _RSA_BITS_MIN <= public.key_size <= _RSA_BITS_MAX:
            raise refusal(
                "IMPORT-09",
                where,
                f"is an RSA key of {public.key_size} bits, which is an unsupported size",
                "use 2,048 to 16,384 bits",
            )
        return VerifyingKey(public)
    if isinstance(public, ed25519.Ed25519PublicKey):
        return VerifyingKey(public)
    raise refusal("IMPORT-09", where, "is a key of an unsupported type", "use ECDSA, Ed25519 or RSA")


def read_public_key(path: Path) -> VerifyingKey:
    """Read a public key from a PEM, DER or OpenSSH file, or from a certificate.

    Raises:
        OperatingError: FILE-01 on a read error; IMPORT-09 if the file has no usable public key.
    """
    data = in_utf8(read_small(path, _KEY_BYTES_MAX))
    for read in _PUBLIC_READERS:
        with suppress(ValueError, TypeError, UnsupportedAlgorithm):
            return check_public(read(data), str(path))
    described = describe_key(data, path)
    if _load_private(data) is not None:
        write = "ssh-keygen -y -f" if b"OPENSSH" in data else "openssl pkey -pubout -in"
        fact, step = (
            "is a private key, but verification needs the public key",
            f"{write} {quote(str(path))} > public.pem",
        )
    elif described is not None:
        fact, step = f"is {described[0]}, but verification needs a public key", "give the public key that belongs to it"
    else:
        fact, step = "is not a public key in PEM or DER", "export it with openssl pkey"
    raise refusal("IMPORT-09", str(path), fact, step)


def read_private_key(path: Path) -> PrivateKey:
    """Read an unencrypted private key from a PEM, DER or OpenSSH file.

    Raises:
        OperatingError: FILE-01 on a read error; EXPORT-04 if the key is encrypted or unsupported.
    """
    data = in_utf8(read_small(path, _KEY_BYTES_MAX))
    key = _load_private(data)
    if key is None:
        what, step = describe_key(data, path) or ("not a private key in PEM or DER", None)
        raise OperatingError("EXPORT-04", f"{path} is {what}", step)
    if isinstance(key, ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey | rsa.RSAPrivateKey):
        check_public(key.public_key(), str(path))
        return key
    raise OperatingError("EXPORT-04", f"{path} is a key of an unsupported type")


def _load_private(data: bytes) -> object:
    """Parse an unencrypted private key, or return None."""
    for read in _PRIVATE_READERS:
        with suppress(ValueError, TypeError, UnsupportedAlgorithm):
            return read(data, None)
    return None


def make_signing_key(path: Path) -> VerifyingKey:
    """Generate a P-256 key pair, write it to ``path`` (PKCS #8, mode 0600) and ``<path>.pub``; return the public key.

    Raises:
        OperatingError: FILE-08 on a write error; FILE-10 if the key file already exists.
    """
    write_atomically(path, CryptoSigner.generate_ecdsa().private_bytes, mode=0o600, replace=False)
    public = read_private_key(path).public_key()
    write_atomically(path.with_name(path.name + ".pub"), _write_public(public, serialization.Encoding.PEM))
    return VerifyingKey(public)
