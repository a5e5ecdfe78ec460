"""Create admissions, key sets and envelopes, and run the checks on them that need no other log entry (PB2 to PB5)."""

from __future__ import annotations

import re
from base64 import b64decode, b64encode
from collections.abc import Iterable
from dataclasses import dataclass, field
from hashlib import sha256
from typing import cast

from glasslog.crypto.identity import ED25519_SIGNATURE_BYTES, Ed25519Key, verify_ed25519
from glasslog.encoding import codec
from glasslog.encoding.codec import Map
from glasslog.encoding.statement import ENVELOPE_TYPE, STATEMENT_TYPE, Statement, encode_statement
from glasslog.errors import AdmissionError, DecodeError, SignatureError
from glasslog.predicates.base import TYPE_PREFIX, Subject, read_subjects, statement_id
from glasslog.predicates.field_types import PUBLISHER, SEALED, STATEMENT, Commitment
from glasslog.predicates.publishers import Admission, DisownedKey, Envelope, KeySet, Sealed, is_publisher_name
from glasslog.predicates.schema import dump_record, load_record

ENVELOPE_DOMAIN = "glasslog/relayed/v1"
KEY_SET_DOMAIN = "glasslog/publisher-keys/v1"
SEAL_DOMAIN = "glasslog/publisher-seal/v1"
ID_BYTES = 32
INNER_BYTES_MAX = 59_000
RESTATED_FORMAT = "restated"  # marks a logged model attestation that is no claim and that readers ignore (PB10)
ADMISSION_TYPE, KEY_SET_TYPE = Admission.type_uri(), KeySet.type_uri()
OUTER_TYPES = frozenset((ADMISSION_TYPE, KEY_SET_TYPE, ENVELOPE_TYPE))

_NOT_RELAYED = re.compile(
    re.escape(TYPE_PREFIX)
    + r"(beacon|compromise-notice|validator-rules|search-index|receipt-key|publisher|publisher-keys|relayed):v\d+"
)
_STANDARD_FIELDS = frozenset(("_type", "subject", "predicateType", "predicate"))


@dataclass(frozen=True, slots=True)
class ParsedAdmission:
    """A well-formed admission of ``name`` for the publisher with the ID ``publisher``."""

    name: str
    publisher: bytes
    predicate: Admission


@dataclass(frozen=True, slots=True)
class VerifiedKeySet:
    """A key set whose root signature is valid. ``disowned`` pairs a key with the first log index that is denied."""

    publisher: bytes
    serial: int
    names: tuple[str, ...]
    keys: tuple[bytes, ...]
    disowned: tuple[tuple[bytes, int], ...]


@dataclass(frozen=True, slots=True)
class VerifiedEnvelope:
    """An envelope whose signature is valid. Only the registry can say whether the key and name were authorised.

    ``statement`` is the publisher's attestation, and ``id`` that attestation's ID, not the envelope's.
    """

    name: str
    publisher: bytes
    key: bytes
    seq: int
    id: bytes
    statement: Statement = field(repr=False, compare=False)


type PublisherEntry = ParsedAdmission | VerifiedKeySet | VerifiedEnvelope


def publisher_id(root: bytes) -> bytes:
    """Return the publisher ID that belongs to a root public key."""
    return sha256(root).digest()


def sponsor_of(author: str) -> str | None:
    """Return the sponsor in a publisher's name; None for a member's name."""
    return author.partition("@")[2] or None


def encode_key(key: bytes) -> str:
    """Return a key or signature as it is written in statements."""
    return b64encode(key).decode()


def decode_key(text: str) -> bytes:
    """Return the key that ``encode_key`` wrote."""
    return b64decode(text)


def make_admission(name: str, publisher: bytes, admission: Admission) -> Statement:
    """Return the statement in which a sponsor admits or suspends a name."""
    return admission.statement(Subject(name, {PUBLISHER: publisher}))


def sign_key_set(
    genesis_hash: bytes,
    root: Ed25519Key,
    serial: int,
    names: Iterable[str],
    keys: Iterable[bytes],
    disowned: Iterable[tuple[bytes, int]] = (),
) -> Statement:
    """Return a key set signed by the root key (PB3).

    Raises:
        DecodeError: PRED-nn, a name is invalid; ValueError: a list is over its limit.
    """
    key_set = KeySet(
        root=encode_key(root.public),
        serial=serial,
        names=tuple(names),
        keys=tuple(map(encode_key, keys)),
        disowned=tuple(DisownedKey(key=encode_key(key), from_index=index) for key, index in disowned),
        signature=encode_key(bytes(ED25519_SIGNATURE_BYTES)),
    )
    statement = key_set.statement(Subject(key_set.names[0], {PUBLISHER: publisher_id(root.public)}))
    cast("Map", statement["predicate"])["signature"] = encode_key(root.sign(_key_set_message(genesis_hash, statement)))
    return statement


def sign_envelope(
    genesis_hash: bytes, name: str, publisher: bytes, key: Ed25519Key, seq: int, inner: Statement
) -> Statement:
    """Return an attestation's envelope (PB4). Its bytes, and so its ID, do not depend on the sponsor's node.

    Raises:
        DecodeError: STMT-nn or ENVELOPE-01, an envelope cannot carry the attestation.
        AdmissionError: ENVELOPE-02, only members may attest its type.
    """
    identifier = check_relayable(inner)
    envelope = Envelope(
        name=name,
        publisher=Commitment(digest={PUBLISHER: publisher}),
        key=encode_key(key.public),
        seq=seq,
        statement_=Commitment(digest={STATEMENT: identifier}),
        predicate_type=str(inner["predicateType"]),
        predicate=cast("dict[str, object] | None", inner.get("predicate")),
        signature=encode_key(key.sign(_envelope_message(genesis_hash, name, publisher, seq, identifier))),
    )
    statement: Statement = {
        "_type": STATEMENT_TYPE,
        "subject": inner["subject"],
        "predicateType": ENVELOPE_TYPE,
        "predicate": dump_record(envelope),
    }
    encode_statement(statement)  # the predicate is now one level deeper
    return statement


def check_relayable(inner: Statement) -> bytes:
    """Check that a publisher may attest a statement, and return its ID. Raises as ``sign_envelope``."""
    data = encode_statement(inner)
    if extra := inner.keys() - _STANDARD_FIELDS:
        raise DecodeError("ENVELOPE-01", f"an envelope cannot carry the field {min(map(repr, extra))}")
    if len(data) > INNER_BYTES_MAX:
        fact = f"the attestation has {len(data):,} bytes, and an envelope carries at most {INNER_BYTES_MAX:,}"
        raise DecodeError("ENVELOPE-01", fact, "split the attestation")
    check_publisher_type(inner)
    return sha256(data).digest()


def check_publisher_type(statement: Statement) -> None:
    """Raise AdmissionError ENVELOPE-02 if only members may attest a statement's type (PB5)."""
    if match := _NOT_RELAYED.fullmatch(str(statement["predicateType"])):
        raise AdmissionError("ENVELOPE-02", f"only a member can attest the type {match[1]}")


def commit_as_publisher(genesis_hash: bytes, publisher: bytes, salt: bytes, content_root: bytes) -> bytes:
    """Return a publisher's commitment to hidden content (PB9)."""
    return sha256(codec.encode([SEAL_DOMAIN, genesis_hash, publisher, salt, content_root])).digest()


def make_sealed(commitment: bytes) -> Statement:
    """Return the attestation that logs a publisher's commitment."""
    return Sealed().statement(Subject("sealed", {SEALED: commitment}))


def verify_publisher_entry(statement: Statement, genesis_hash: bytes) -> PublisherEntry | None:
    """Parse an admission, key set or envelope and verify its signature; None for a statement of another type.

    The statement must be valid (L4), as every logged one is.

    Raises:
        ProtocolError: PRED-nn or ENVELOPE-01 to ENVELOPE-03.
    """
    kind, value = statement["predicateType"], statement.get("predicate", {})
    if kind == ENVELOPE_TYPE:
        return _verify_envelope(statement, load_record(Envelope, value, "predicate"), genesis_hash)
    if kind == KEY_SET_TYPE:
        return _verify_key_set(statement, load_record(KeySet, value, "predicate"), genesis_hash)
    if kind == ADMISSION_TYPE:
        return ParsedAdmission(*_read_subject(statement), load_record(Admission, value, "predicate"))
    return None


def unwrap(envelope: Statement) -> Statement:
    """Return the attestation inside a well-formed envelope, without verifying anything."""
    fields = cast("Map", envelope["predicate"])
    carried = {name: fields[name] for name in ("predicateType", "predicate") if name in fields}
    return {"_type": STATEMENT_TYPE, "subject": envelope["subject"], **cast("Map", carried)}


def _verify_envelope(statement: Statement, envelope: Envelope, genesis_hash: bytes) -> VerifiedEnvelope:
    inner, key = unwrap(statement), b64decode(envelope.key)
    identifier, publisher = check_relayable(inner), _read_id(envelope.publisher.digest.get(PUBLISHER))
    if envelope.statement_.digest.get(STATEMENT) != identifier:
        raise SignatureError("ENVELOPE-03", "the attestation in the envelope differs from the one that was signed")
    message = _envelope_message(genesis_hash, envelope.name, publisher, envelope.seq, identifier)
    if not verify_ed25519(key, message, b64decode(envelope.signature)):
        raise SignatureError("ENVELOPE-03", "the envelope's signature is invalid, or was made for another network")
    return VerifiedEnvelope(envelope.name, publisher, key, envelope.seq, identifier, inner)


def _verify_key_set(statement: Statement, key_set: KeySet, genesis_hash: bytes) -> VerifiedKeySet:
    root = b64decode(key_set.root)
    if _read_subject(statement)[1] != publisher_id(root):
        raise SignatureError("ENVELOPE-03", "the key set's root key does not match its publisher ID")
    if not verify_ed25519(root, _key_set_message(genesis_hash, statement), b64decode(key_set.signature)):
        raise SignatureError("ENVELOPE-03", "the key set's signature is invalid, or was made for another network")
    disowned = tuple((b64decode(item.key), item.from_index) for item in key_set.disowned)
    keys = tuple(map(b64decode, key_set.keys))
    return VerifiedKeySet(publisher_id(root), key_set.serial, key_set.names, keys, disowned)


def _read_subject(statement: Statement) -> tuple[str, bytes]:
    subject, *more = read_subjects(statement)
    if more or len(subject.digest) > 1 or not is_publisher_name(subject.name):  # or it could be indexed as another's
        raise DecodeError("ENVELOPE-01", "the statement must have one subject, named label@sponsor, with one digest")
    return subject.name, _read_id(subject.digest.get(PUBLISHER))


def _read_id(digest: bytes | str | None) -> bytes:
    if not isinstance(digest, bytes) or len(digest) != ID_BYTES:
        raise DecodeError("ENVELOPE-01", f"the publisher ID ({PUBLISHER}) is missing or not {ID_BYTES} bytes")
    return digest


def _envelope_message(genesis_hash: bytes, name: str, publisher: bytes, seq: int, identifier: bytes) -> bytes:
    return codec.encode([ENVELOPE_DOMAIN, genesis_hash, name, publisher, seq, identifier])


def _key_set_message(genesis_hash: bytes, statement: Statement) -> bytes:
    unsigned: Map = {name: value for name, value in cast("Map", statement["predicate"]).items() if name != "signature"}
    return codec.encode([KEY_SET_DOMAIN, genesis_hash, statement_id({**statement, "predicate": unsigned})])
