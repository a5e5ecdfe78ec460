"""Receipt signing keys, and the attestations that bind them to validators (receipts.md, R4; scrapi.md, E9, E10).

A receipt key is used for nothing else. It is ES256 on P-256, which SCITT clients accept, or EdDSA with Ed25519. Signing
is deterministic (RFC 6979, RFC 8032).

A key set from a server does not prove who owns the keys. A key is attributed to a member only if that member declared
it in the log, and the key signed the member's name.
"""

from __future__ import annotations

import base64
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from hashlib import sha256, sha512
from typing import Protocol

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ec import (
    ECDSA,
    SECP256R1,
    EllipticCurvePublicNumbers,
    derive_private_key,
)
from cryptography.hazmat.primitives.asymmetric.utils import decode_dss_signature, encode_dss_signature
from cryptography.hazmat.primitives.hashes import SHA256

from glasslog.crypto.cose import SIGNATURE_BYTES
from glasslog.crypto.identity import ED25519_KEY_BYTES, SEED_BYTES, Ed25519Key, decode_base64, verify_ed25519
from glasslog.encoding import codec
from glasslog.encoding.codec import Map, Value
from glasslog.encoding.statement import Statement, decode_statement
from glasslog.errors import DecodeError, ProtocolError
from glasslog.ledger.entry import StatementEntry, decode_leaf
from glasslog.predicates.base import Subject
from glasslog.predicates.network_members import CompromiseNotice, DeclaredReceiptKey

ES256, EDDSA = -7, -8
KEY_SET_BYTES_MAX = 65_536
_KTY, _KID, _ALG, _CRV, _X, _Y = 1, 2, 3, -1, -2, -3
_OKP, _EC2 = 1, 2
_ED25519, _P256 = 6, 1
_COORDINATE_BYTES = 32
_P256_ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551
_SCALAR_LABEL = b"glasslog receipt key ES256\n"


@dataclass(frozen=True, slots=True)
class ReceiptKey:
    """A public key: for ``ES256`` the two coordinates, 64 bytes; for ``EDDSA`` the 32 bytes of Ed25519."""

    algorithm: int
    public: bytes

    @property
    def _required(self) -> Map:
        if self.algorithm == EDDSA:
            return {_KTY: _OKP, _CRV: _ED25519, _X: self.public}
        x, y = self.public[:_COORDINATE_BYTES], self.public[_COORDINATE_BYTES:]
        return {_KTY: _EC2, _CRV: _P256, _X: x, _Y: y}

    @property
    def kid(self) -> bytes:
        """The COSE key thumbprint with SHA-256, 32 bytes (RFC 9679)."""
        return sha256(codec.encode(self._required)).digest()

    def to_cose(self) -> Map:
        """Return the COSE_Key with its id and algorithm (RFC 9052 section 7)."""
        return {**self._required, _KID: self.kid, _ALG: self.algorithm}

    @classmethod
    def from_cose(cls, value: Value) -> ReceiptKey:
        """Return the key of a COSE_Key; an id or algorithm it carries must be its own.

        Raises ``DecodeError``: ``RECEIPT-07``, not a key of either kind, not on its curve, or named wrongly.
        """
        if not isinstance(value, dict) or not set(value) <= {_KTY, _KID, _ALG, _CRV, _X, _Y}:
            raise DecodeError("RECEIPT-07", "not a COSE key with the fields of a receipt key")
        x, y = value.get(_X), value.get(_Y)
        kind = (value.get(_KTY), value.get(_CRV))
        if kind == (_OKP, _ED25519) and isinstance(x, bytes) and len(x) == ED25519_KEY_BYTES and y is None:
            key = cls(EDDSA, x)
        elif kind == (_EC2, _P256) and isinstance(x, bytes) and isinstance(y, bytes) and _is_point(x, y):
            key = cls(ES256, x + y)
        else:
            raise DecodeError("RECEIPT-07", "not a key of P-256 or Ed25519")
        if codec.encode({**key.to_cose(), **value}) != codec.encode(key.to_cose()):  # to Python, true and 1.0 are 1
            raise DecodeError("RECEIPT-07", "the COSE key's id or algorithm does not match its key material")
        return key

    def verify(self, message: bytes, signature: bytes) -> bool:
        """Return whether ``signature`` over ``message`` is valid (RFC 9053 section 2); False for a wrong size."""
        if self.algorithm == EDDSA:
            return verify_ed25519(self.public, message, signature)
        if len(signature) != SIGNATURE_BYTES:
            return False
        r, s = int.from_bytes(signature[:_COORDINATE_BYTES]), int.from_bytes(signature[_COORDINATE_BYTES:])
        x, y = int.from_bytes(self.public[:_COORDINATE_BYTES]), int.from_bytes(self.public[_COORDINATE_BYTES:])
        try:
            point = EllipticCurvePublicNumbers(x, y, SECP256R1()).public_key()
            point.verify(encode_dss_signature(r, s), message, ECDSA(SHA256()))
        except InvalidSignature, ValueError:
            return False
        return True


def _is_point(x: bytes, y: bytes) -> bool:
    if len(x) != _COORDINATE_BYTES or len(y) != _COORDINATE_BYTES:
        return False
    try:
        EllipticCurvePublicNumbers(int.from_bytes(x), int.from_bytes(y), SECP256R1()).public_key()
    except ValueError:
        return False
    return True


def encode_key_set(keys: Sequence[ReceiptKey]) -> bytes:
    """Return the COSE_KeySet of these keys, in their order (RFC 9052 section 7)."""
    return codec.encode([key.to_cose() for key in keys])


def decode_key_set(data: bytes) -> tuple[ReceiptKey, ...]:
    """Return the keys of a COSE_KeySet. Raises ``DecodeError``: ``CBOR-nn``, ``RECEIPT-07``."""
    value = codec.decode(data, size_max=KEY_SET_BYTES_MAX)
    if not isinstance(value, list) or not value:
        raise DecodeError("RECEIPT-07", "the key set is not an array of at least one key")
    return tuple(ReceiptKey.from_cose(item) for item in value)


class ReceiptSigner(Protocol):
    """A signer of receipts."""

    @property
    def public(self) -> ReceiptKey:
        """The signer's public key."""
        ...

    def sign(self, message: bytes) -> bytes:
        """Return a signature of 64 bytes."""
        ...


class Es256Signer:
    """An ES256 signer from a 32-byte seed; 256 extra bits keep the scalar unbiased (FIPS 186-5 A.2.1)."""

    def __init__(self, seed: bytes) -> None:
        if len(seed) != SEED_BYTES:
            raise ValueError(f"a seed has {SEED_BYTES} bytes")
        scalar = int.from_bytes(sha512(_SCALAR_LABEL + seed).digest()) % (_P256_ORDER - 1) + 1
        self._key = derive_private_key(scalar, SECP256R1())
        numbers = self._key.public_key().public_numbers()
        self.public = ReceiptKey(ES256, _coordinate(numbers.x) + _coordinate(numbers.y))

    def sign(self, message: bytes) -> bytes:
        """Return r and s, 32 bytes each (RFC 9053 section 2.1)."""
        r, s = decode_dss_signature(self._key.sign(message, ECDSA(SHA256(), deterministic_signing=True)))
        return _coordinate(r) + _coordinate(s)


class EdDsaSigner:
    """EdDSA with Ed25519 from a seed of 32 bytes (RFC 9053 section 2.2)."""

    def __init__(self, seed: bytes) -> None:
        self._key = Ed25519Key(seed)
        self.public = ReceiptKey(EDDSA, self._key.public)

    def sign(self, message: bytes) -> bytes:
        """Return the signature of 64 bytes."""
        return self._key.sign(message)


def _coordinate(value: int) -> bytes:
    return value.to_bytes(_COORDINATE_BYTES)


KEYRING_BYTES_MAX = 1 << 20
DOMAIN = "glasslog/receipt-key/v1"
TYPES = (DeclaredReceiptKey.type_uri(), CompromiseNotice.type_uri())


def declare(signer: ReceiptSigner, origin: str, name: str) -> Statement:
    """Return the attestation by which the member ``name`` declares its receipt key."""
    encoded = base64.b64encode(codec.encode(signer.public.to_cose())).decode()
    proof = base64.b64encode(signer.sign(_claimed(origin, name))).decode()
    declaration = DeclaredReceiptKey(key=encoded, proof=proof)
    return declaration.statement(Subject(name, {"sha256": signer.public.kid}))


def _claimed(origin: str, name: str) -> bytes:
    return codec.encode([DOMAIN, origin, name])


def read_declaration(statement: Statement, origin: str, name: str) -> ReceiptKey:
    """Return the receipt key that the member ``name`` declares, after verifying its proof of possession.

    Raises:
        DecodeError: PRED-nn, STMT-nn or CBOR-nn for a malformed declaration; RECEIPT-07 for an invalid key or proof.
    """
    declaration = DeclaredReceiptKey.read(statement)
    key = ReceiptKey.from_cose(codec.decode(base64.b64decode(declaration.key), size_max=KEY_SET_BYTES_MAX))
    if not key.verify(_claimed(origin, name), base64.b64decode(declaration.proof)):
        raise DecodeError("RECEIPT-07", f"the receipt key that {name} declares has no valid proof of possession")
    return key


def read_attestation(leaf: bytes) -> tuple[str, Statement] | None:
    """Return the author and statement of an attestation entry, or None for any other leaf."""
    try:
        entry = decode_leaf(leaf)
        return (entry.author, decode_statement(entry.statement)) if isinstance(entry, StatementEntry) else None
    except ProtocolError:
        return None


def read_receipt_keys(stated: Iterable[tuple[str, Statement]], origin: str) -> dict[str, tuple[ReceiptKey, ...]]:
    """Return every member's receipt keys, from (author, statement) pairs in log order.

    Rotated keys are included. A key reported as compromised is excluded for all times, because a thief could backdate a
    receipt.
    """
    keys: dict[str, dict[bytes, ReceiptKey]] = {}
    lost: set[tuple[str, object]] = set()
    for author, statement in stated:
        try:
            if statement["predicateType"] == CompromiseNotice.type_uri():
                notice = CompromiseNotice.read(statement)
                if notice.use == "receipts":
                    lost.add((author, notice.key.digest.get("sha256")))
                continue
            key = read_declaration(statement, origin, author)
        except ProtocolError:
            continue  # not a valid declaration
        keys.setdefault(author, {})[key.kid] = key
    trusted = {
        name: tuple(key for kid, key in member_keys.items() if (name, kid) not in lost)
        for name, member_keys in keys.items()
    }
    return {name: member_keys for name, member_keys in sorted(trusted.items()) if member_keys}


def format_keyring(keys: Mapping[str, Sequence[ReceiptKey]]) -> bytes:
    """Return the text of a keys file: a validator's name and a COSE_Key in base64 on each line, in the order given."""
    lines = [
        f"{name} {base64.b64encode(codec.encode(key.to_cose())).decode()}\n"
        for name, member_keys in keys.items()
        for key in member_keys
    ]
    return "".join(lines).encode()


def parse_keyring(data: bytes) -> dict[str, tuple[ReceiptKey, ...]]:
    """Parse a keys file into keys by validator, ignoring empty lines and ``#`` comments.

    Raises:
        DecodeError: RECEIPT-08 for a malformed file or a key under two names; CBOR-nn or RECEIPT-07 for an invalid key.
    """
    if len(data) > KEYRING_BYTES_MAX:
        raise DecodeError("RECEIPT-08", f"the keys file is larger than {KEYRING_BYTES_MAX} bytes")
    keys: dict[str, tuple[ReceiptKey, ...]] = {}
    owners: dict[bytes, str] = {}
    for number, line in enumerate(data.split(b"\n"), 1):
        if not line.strip() or line.startswith(b"#"):
            continue
        words = line.decode("ascii", "replace").split()
        if len(words) != 2 or not codec.is_name(words[0]):
            raise DecodeError("RECEIPT-08", f"line {number} is not a validator's name and a key")
        encoded = decode_base64(words[1])
        if encoded is None:
            raise DecodeError("RECEIPT-08", f"the key in line {number} is not base64")
        key = ReceiptKey.from_cose(codec.decode(encoded, size_max=KEY_SET_BYTES_MAX))
        if owners.setdefault(key.kid, words[0]) != words[0]:
            raise DecodeError(
                "RECEIPT-08", f"line {number} repeats a key of {owners[key.kid]}: validators cannot share a key"
            )
        if key not in keys.get(words[0], ()):
            keys[words[0]] = (*keys.get(words[0], ()), key)
    if not keys:
        raise DecodeError("RECEIPT-08", "there is no key in the file")
    return keys
