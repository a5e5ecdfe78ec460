"""Verify X.509 certificate chains of model signatures against roots that the user trusts (M8).

pyca/cryptography builds and validates the path (RFC 5280); glasslog adds only the key usage checks. Revocation is not
checked. Without a trusted time, the chain is validated at the start of the leaf's validity period, as model-signing
does. The import result reports both limits.

model-signing's own check is not used, because it accepts the certificate of a TLS server or of a CA as the signer.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.x509.oid import ExtendedKeyUsageOID
from cryptography.x509.verification import Criticality, ExtensionPolicy, Policy, PolicyBuilder, Store, VerificationError

from glasslog_host.files.file_io import read_small
from glasslog_host.text_files import in_utf8, on_one_line
from glasslog_lab.strict_json import refusal

_ROOTS_BYTES_MAX = 16 << 20
_ISSUERS = ("1.3.6.1.4.1.57264.1.8", "1.3.6.1.4.1.57264.1.1")  # Fulcio's OIDC issuer extension, newer OID first


def read_certificate(data: bytes, where: str) -> x509.Certificate:
    """Parse a DER certificate, including its lazily parsed parts, or raise OperatingError IMPORT-10."""
    try:
        certificate = x509.load_der_x509_certificate(data)
        _ = (certificate.extensions, certificate.issuer, certificate.subject, certificate.not_valid_before_utc)
        certificate.public_key()
    except (
        ValueError,
        TypeError,
        UnsupportedAlgorithm,
        x509.DuplicateExtension,
        x509.UnsupportedGeneralNameType,
    ) as error:
        raise refusal("IMPORT-10", where, "is not a valid certificate") from error
    return certificate


def read_roots(path: Path) -> list[x509.Certificate]:
    """Read the certificates in a PEM file, or raise OperatingError IMPORT-10 or FILE-nn."""
    try:
        return x509.load_pem_x509_certificates(in_utf8(read_small(path, _ROOTS_BYTES_MAX)))
    except (ValueError, TypeError) as error:
        raise refusal(
            "IMPORT-10", str(path), "contains no PEM certificate", "give the root certificates as PEM"
        ) from error


def list_signers(chain: Sequence[x509.Certificate]) -> list[x509.Certificate]:
    """Return the certificates to embed in a signature: the leaf and its intermediates, without roots (M10).

    Verifiers must already have the root, and reject a bundle that includes it. A self-signed leaf is kept.
    """
    return [*chain[:1], *(issuer for issuer in chain[1:] if not _signs_itself(issuer))]


def _signs_itself(certificate: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(certificate)
    except ValueError, TypeError, InvalidSignature:
        return False
    return True


def verify_chain(
    chain: Sequence[x509.Certificate], roots: Sequence[x509.Certificate], where: str, at: datetime | None = None
) -> None:
    """Verify that the leaf (``chain[0]``) chains to a trusted root and may sign code.

    Raises:
        OperatingError: IMPORT-10 if the chain is invalid at time ``at`` (default: the leaf's notBefore).
    """
    leaf = chain[0]
    try:
        builder = PolicyBuilder().store(Store(list(roots))).time(at or leaf.not_valid_before_utc)
        verifier = builder.extension_policies(ca_policy=_authorities(), ee_policy=_leaves()).build_client_verifier()
        verifier.verify(leaf, list(chain[1:]))
    except (VerificationError, ValueError) as error:
        fact = f"no chain from {_name(leaf)} to a given root: {str(error).removeprefix('validation failed: ')[:200]}"
        raise refusal("IMPORT-10", where, fact) from error


def describe_identity(leaf: x509.Certificate) -> str:
    """Return a certificate's subject alternative names (or its subject), with the claimed OIDC issuer."""
    try:
        names = leaf.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        identity = ", ".join(str(name.value) for name in names)
    except x509.ExtensionNotFound:
        identity = _name(leaf)
    for oid in _ISSUERS:
        for extension in leaf.extensions:
            if extension.oid.dotted_string == oid and isinstance(extension.value, x509.UnrecognizedExtension):
                raw = extension.value.value
                text = raw[2:] if raw[:2] == bytes((0x0C, max(len(raw) - 2, 0) & 0xFF)) else raw  # a DER UTF8String
                return on_one_line(f"{identity} (according to {text.decode('utf-8', 'replace')})")
    return on_one_line(identity)


def _leaves() -> ExtensionPolicy:
    policy = ExtensionPolicy.permit_all()
    policy = policy.may_be_present(x509.BasicConstraints, Criticality.AGNOSTIC, _check_no_authority)
    policy = policy.may_be_present(x509.KeyUsage, Criticality.AGNOSTIC, _check_usage)
    return policy.may_be_present(x509.ExtendedKeyUsage, Criticality.AGNOSTIC, _check_code_signing)


def _authorities() -> ExtensionPolicy:
    policy = ExtensionPolicy.permit_all()
    policy = policy.require_present(x509.BasicConstraints, Criticality.AGNOSTIC, _check_authority)
    return policy.may_be_present(x509.KeyUsage, Criticality.AGNOSTIC, _check_issuing)


def _check_no_authority(_: Policy, __: x509.Certificate, basic: x509.BasicConstraints | None) -> None:
    if basic is not None and basic.ca:
        raise ValueError("the leaf is a CA certificate")


def _check_usage(_: Policy, leaf: x509.Certificate, usage: x509.KeyUsage | None) -> None:
    if usage is not None and not usage.digital_signature:
        raise ValueError("the leaf may not sign")
    if usage is None and not any(isinstance(field.value, x509.ExtendedKeyUsage) for field in leaf.extensions):
        raise ValueError("the leaf has no key usage extension")


def _check_code_signing(_: Policy, __: x509.Certificate, extended: x509.ExtendedKeyUsage | None) -> None:
    if extended is not None and ExtendedKeyUsageOID.CODE_SIGNING not in extended:
        raise ValueError("the leaf may not sign code")


def _check_authority(_: Policy, __: x509.Certificate, basic: x509.BasicConstraints) -> None:
    if not basic.ca:
        raise ValueError("an issuer is not a CA")


def _check_issuing(_: Policy, __: x509.Certificate, usage: x509.KeyUsage | None) -> None:
    if usage is not None and not usage.key_cert_sign:
        raise ValueError("an issuer may not sign certificates")


def _name(certificate: x509.Certificate) -> str:
    return certificate.subject.rfc4514_string() or "a certificate without a subject"
