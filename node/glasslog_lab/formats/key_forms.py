"""Keys that are not read here, told by how they begin: what each is, and a command that makes one that is (M5).

Every command was tried with the tool that it names; ``{key}`` is the file, quoted for a shell.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path
from shlex import quote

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
        b"-----BEGIN OPENSSH PRIVATE KEY-----", "a password-protected SSH key",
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
)  # fmt: skip
_PKCS12 = b"\x02\x01\x03\x30"  # version 3, followed by a SEQUENCE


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
    except (ValueError, RecursionError):
        return False
    return isinstance(value, dict) and ("kty" in value or "keys" in value)
