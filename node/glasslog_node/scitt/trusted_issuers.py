"""Verify Signed Statements against the operator's list of trusted issuers and their keys (E3).

RFC 9943 (section 5.1.1.1) requires checking the signature at registration against the operator's trust anchors. A
shared log has none for most issuers, so this is a local policy of one node, not a consensus rule.

Each line of the file is ``ISSUER KEY``: a statement's ``iss``, and a PEM public key's path relative to the file.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from shlex import quote

from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import padding
from cryptography.hazmat.primitives.asymmetric.ec import ECDSA, EllipticCurvePublicKey
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey
from cryptography.hazmat.primitives.asymmetric.mldsa import MLDSA44PublicKey, MLDSA65PublicKey, MLDSA87PublicKey
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicKey
from cryptography.hazmat.primitives.asymmetric.utils import encode_dss_signature
from cryptography.hazmat.primitives.hashes import SHA256, SHA384, SHA512, HashAlgorithm
from cryptography.hazmat.primitives.serialization import load_pem_public_key

from glasslog.crypto.cose import parse_signed_statement, signature_structure
from glasslog.encoding.codec import Value
from glasslog.scitt.transparent_statement import CWT_CLAIMS, ISS
from glasslog_host.errors import OperatingError, RequestError
from glasslog_host.files.file_io import read_small

MlDsaKey = MLDSA44PublicKey | MLDSA65PublicKey | MLDSA87PublicKey
IssuerKey = EllipticCurvePublicKey | Ed25519PublicKey | RSAPublicKey | MlDsaKey

FILE_BYTES_MAX = 1 << 20
# COSE algorithms (RFC 9053, RFC 8230, RFC 9864, RFC 9964) by the kind of key that they need.
_ECDSA: Mapping[Value, HashAlgorithm] = {
    -7: SHA256(),
    -9: SHA256(),
    -35: SHA384(),
    -51: SHA384(),
    -36: SHA512(),
    -52: SHA512(),
}
_RSA_PSS: Mapping[Value, HashAlgorithm] = {-37: SHA256(), -38: SHA384(), -39: SHA512()}
_EDDSA = (-8, -19)
_MLDSA: Mapping[Value, type[MlDsaKey]] = {-48: MLDSA44PublicKey, -49: MLDSA65PublicKey, -50: MLDSA87PublicKey}


class Issuers:
    """The trusted issuers and their public keys."""

    def __init__(self, keys: Mapping[str, Sequence[IssuerKey]]) -> None:
        self._keys = keys

    @classmethod
    def load(cls, path: Path) -> Issuers:
        """Read a file of issuers.

        Raises:
            OperatingError: FILE-01 the file or a key is unreadable, SCITT-20 a line or key is invalid.
        """
        keys: dict[str, list[IssuerKey]] = {}
        for number, line in enumerate(
            read_small(path, FILE_BYTES_MAX, "check http.scitt_issuers").decode("utf-8", "replace").splitlines(), 1
        ):
            words = line.split()
            if not words or words[0].startswith("#"):
                continue
            if len(words) != 2:
                fact = f"{path}: line {number} is not an issuer followed by a key file"
                raise OperatingError("SCITT-20", fact)
            keys.setdefault(words[0], []).append(_load_key(path.parent / words[1], path))
        return cls(keys)

    def check(self, leaf: bytes) -> None:
        """Check that a Signed Statement is signed by a trusted key of its issuer.

        Raises:
            RequestError: SCITT-07 (400), it is not.
        """
        signed = parse_signed_statement(leaf)
        claims = signed.headers.get(CWT_CLAIMS)
        issuer = str(claims.get(ISS)) if isinstance(claims, dict) else ""
        keys = self._keys.get(issuer)
        if keys is None:
            raise _refusal(f"this node does not accept statements from the issuer {issuer[:200]!r}")
        if signed.payload is None:
            raise _refusal("the payload is detached, so the signature cannot be checked")
        message = signature_structure(signed.protected, signed.payload)
        algorithm = signed.headers.get(1)
        if not any(_verify(key, algorithm, message, signed.signature) for key in keys):
            raise _refusal(f"the signature matches none of this node's keys for {issuer[:200]!r}")


def _refusal(fact: str) -> RequestError:
    return RequestError("SCITT-07", fact, status=400)


def _verify(key: IssuerKey, algorithm: Value, message: bytes, signature: bytes) -> bool:
    """Return whether the signature is valid and its algorithm fits the key type."""
    try:
        match key:
            case EllipticCurvePublicKey() if algorithm in _ECDSA:
                half = (key.curve.key_size + 7) // 8  # RFC 9053 section 2.1: r and s, each as long as the order
                if len(signature) != 2 * half:
                    return False
                numbers = int.from_bytes(signature[:half]), int.from_bytes(signature[half:])
                key.verify(encode_dss_signature(*numbers), message, ECDSA(_ECDSA[algorithm]))
            case Ed25519PublicKey() if algorithm in _EDDSA:
                key.verify(signature, message)
            case MLDSA44PublicKey() | MLDSA65PublicKey() | MLDSA87PublicKey() if isinstance(
                key, _MLDSA.get(algorithm, ())
            ):
                key.verify(signature, message)
            case RSAPublicKey() if algorithm in _RSA_PSS:
                chosen = _RSA_PSS[algorithm]  # RFC 8230: the salt is as long as the hash
                key.verify(signature, message, padding.PSS(padding.MGF1(chosen), chosen.digest_size), chosen)
            case _:
                return False
    except InvalidSignature:
        return False
    return True


def _load_key(path: Path, named_in: Path) -> IssuerKey:
    try:
        key = load_pem_public_key(read_small(path, FILE_BYTES_MAX, f"check its path in {named_in}"))
    except (ValueError, UnsupportedAlgorithm) as error:
        fact = f"{path}, listed in {named_in}, is not a PEM public key"
        step = f"openssl pkey -in KEY -pubout -out {quote(str(path))}, where KEY is the issuer's private key"
        raise OperatingError("SCITT-20", fact, step) from error
    if not isinstance(key, IssuerKey):
        fact = f"{path}, listed in {named_in}, has an unsupported key type"
        raise OperatingError("SCITT-20", fact, "use an ECDSA, Ed25519, RSA or ML-DSA key")
    return key
