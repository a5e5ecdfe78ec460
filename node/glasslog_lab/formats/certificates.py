"""Certificate chains of signed models, up to roots that the reader gives (M8).

pyca/cryptography builds and validates the path (RFC 5280): signatures, dates, basic constraints, path lengths, name
constraints, algorithms, critical extensions. What a leaf may be used for is the one rule of ours. Revocation is not
looked up, and without a trusted time the chain is judged at the moment the leaf became valid, as model-signing does;
both are said in the result.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.x509.oid import ExtendedKeyUsageOID
from cryptography.x509.verification import (
    Criticality,
    ExtensionPolicy,
    Policy,
    PolicyBuilder,
    Store,
    VerificationError,
)

from glasslog_host.files import read_small
from glasslog_host.text_files import on_one_line
from glasslog_lab.formats.reading import refusal

_ROOTS_BYTES_MAX = 16 << 20
_ISSUERS = ("1.3.6.1.4.1.57264.1.8", "1.3.6.1.4.1.57264.1.1")  # Fulcio: who vouched for the identity, new form first


def read_certificate(data: bytes, where: str) -> x509.Certificate:
    """Return a DER certificate whose parts can be read.

    Raises:
        OperatingError: IMPORT-10.
    """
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
        raise refusal("IMPORT-10", where, "is no certificate that can be read") from error
    return certificate


def read_roots(path: Path) -> list[x509.Certificate]:
    """Return the certificates of a PEM file.

    Raises:
        OperatingError: IMPORT-10, there is none or one cannot be read; FILE-nn.
    """
    try:
        return x509.load_pem_x509_certificates(read_small(path, _ROOTS_BYTES_MAX))
    except (ValueError, TypeError) as error:
        raise refusal("IMPORT-10", str(path), "holds no certificate in PEM", "give the roots as PEM") from error


def list_signers(chain: Sequence[x509.Certificate]) -> list[x509.Certificate]:
    """Return the certificates that go with a signature: the leaf and what issued it, without roots (M10).

    A root in a bundle shows nothing, since whoever verifies has to have it already, and verifiers refuse it. A leaf
    that is its own root is all there is, and stays.
    """
    return [*chain[:1], *(one for one in chain[1:] if not _signs_itself(one))]


def _signs_itself(certificate: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(certificate)
    except (ValueError, TypeError, InvalidSignature):
        return False
    return True


def verify_chain(
    chain: Sequence[x509.Certificate], roots: Sequence[x509.Certificate], where: str, at: datetime | None = None
) -> None:
    """Verify that the first certificate leads to a root, and may sign.

    Args:
        chain: the leaf, then any certificates that may issue it.
        roots: the certificates that are trusted.
        where: what the chain is of, for refusals.
        at: the time at which all have to be valid; the leaf's first moment where none is given.

    Raises:
        OperatingError: IMPORT-10.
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
    """Return whom a certificate names: its alternative names, or its subject, and who vouched, as claimed."""
    try:
        names = leaf.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        said = ", ".join(str(name.value) for name in names)
    except x509.ExtensionNotFound:
        said = _name(leaf)
    for oid in _ISSUERS:
        for extension in leaf.extensions:
            if extension.oid.dotted_string == oid and isinstance(extension.value, x509.UnrecognizedExtension):
                raw = extension.value.value
                text = raw[2:] if raw[:2] == bytes((0x0C, max(len(raw) - 2, 0) & 0xFF)) else raw  # a DER UTF8String
                return on_one_line(f"{said} (according to {text.decode('utf-8', 'replace')})")
    return on_one_line(said)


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
        raise ValueError("the leaf is an authority")


def _check_usage(_: Policy, leaf: x509.Certificate, usage: x509.KeyUsage | None) -> None:
    if usage is not None and not usage.digital_signature:
        raise ValueError("the leaf may not sign")
    if usage is None and not any(isinstance(one.value, x509.ExtendedKeyUsage) for one in leaf.extensions):
        raise ValueError("the leaf does not say that it may sign")


def _check_code_signing(_: Policy, __: x509.Certificate, extended: x509.ExtendedKeyUsage | None) -> None:
    if extended is not None and ExtendedKeyUsageOID.CODE_SIGNING not in extended:
        raise ValueError("the leaf may not sign code")


def _check_authority(_: Policy, __: x509.Certificate, basic: x509.BasicConstraints) -> None:
    if not basic.ca:
        raise ValueError("an issuer is no authority")


def _check_issuing(_: Policy, __: x509.Certificate, usage: x509.KeyUsage | None) -> None:
    if usage is not None and not usage.key_cert_sign:
        raise ValueError("an issuer may not issue")


def _name(certificate: x509.Certificate) -> str:
    return certificate.subject.rfc4514_string() or "a certificate without a subject"
