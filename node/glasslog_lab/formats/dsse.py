"""Parse, verify and sign DSSE envelopes (Dead Simple Signing Envelope 1.0.2) (M6).

Signatures cover the pre-authentication encoding (PAE) of the raw payload, so the payload is never re-encoded before
verification. ``keyid`` is an unsigned hint and is ignored.

securesystemslib encodes, signs and verifies. It does not parse envelopes here, because its release 1.6 refuses one that
has no ``keyid``, or two signatures with an empty one, as ``attest export dsse`` writes them.
"""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from dataclasses import dataclass

lazy from securesystemslib.dsse import Envelope
lazy from securesystemslib.signer import CryptoSigner

from glasslog_host.errors import OperatingError
from glasslog_lab.formats.dsse_keys import PrivateKey, VerifyingKey
from glasslog_lab.formats.import_result import Checked, Signing
from glasslog_lab.formats.parsing import Cursor, decode_base64
from glasslog_lab.strict_json import load_json, refusal

INTOTO_PAYLOAD = "application/vnd.in-toto+json"
_INTOTO_PAYLOADS = re.compile(r"application/vnd\.in-toto(\.[A-Za-z0-9_.-]+)?\+json")  # may name the predicate
ENVELOPE_MEDIA_TYPE = "application/vnd.dsse.envelope.v1+json"
_SIGNATURES_MAX = 64
_SIGNATURE_BYTES_MAX = 4_096


@dataclass(frozen=True, slots=True)
class DsseEnvelope:
    """A parsed, unverified DSSE envelope with its raw signatures in order."""

    file: str
    payload: bytes
    payload_type: str
    signatures: tuple[bytes, ...]

    def message(self) -> bytes:
        """Return the bytes that are signed."""
        return Envelope(self.payload, self.payload_type, {}).pae()


def read_envelope(cursor: Cursor) -> DsseEnvelope:
    """Parse a DSSE envelope.

    Raises:
        OperatingError: IMPORT-05 if malformed; IMPORT-06 for bad base64; IMPORT-08 for missing or duplicate signatures.
    """
    payload = cursor.need("payload")
    kind = cursor.need("payloadType").text()
    found = list[bytes]()
    for item in cursor.need("signatures").items():
        if len(found) >= _SIGNATURES_MAX:
            raise item.refuse(f"exceeds the limit of {_SIGNATURES_MAX} signatures", "IMPORT-08")
        keyid = item.get("keyid")
        if keyid is not None:
            keyid.text()
        signature = decode_base64(item.need("sig").text(), item.where)
        if not 0 < len(signature) <= _SIGNATURE_BYTES_MAX:
            raise item.refuse(f"is a signature of {len(signature)} bytes", "IMPORT-08")
        if signature in found:
            raise item.refuse("is a duplicate signature", "IMPORT-08")
        found.append(signature)
    if not found:
        raise cursor.refuse("is not signed: no signature in the envelope", "IMPORT-08")
    return DsseEnvelope(cursor.file, decode_base64(payload.text(), payload.where), kind, tuple(found))


def require_intoto(envelope: DsseEnvelope) -> None:
    """Raise OperatingError IMPORT-07 unless the signed payload type is that of an in-toto statement."""
    if not _INTOTO_PAYLOADS.fullmatch(envelope.payload_type):
        fact = f"its payload is of type {envelope.payload_type[:80]!r}, not {INTOTO_PAYLOAD}"
        raise refusal("IMPORT-07", envelope.file, fact, "sign an in-toto statement, or import the payload by itself")


def verify_envelope(envelope: DsseEnvelope, keys: Sequence[VerifyingKey], threshold: int = 1) -> Signing:
    """Verify that at least ``threshold`` distinct keys signed the envelope; without keys, verify nothing.

    Raises:
        OperatingError: IMPORT-08 if too few of the keys verify a signature.
    """
    if not keys:
        return Signing(unchecked=("the signatures: no key was given",))
    message = envelope.message()
    signers = {
        key.fingerprint for key in keys if any(key.verifies(signature, message) for signature in envelope.signatures)
    }
    if len(signers) < max(threshold, 1):
        fact = f"too few valid signatures: {len(signers)} of {len(keys)} given keys verify, {max(threshold, 1)} needed"
        raise refusal(
            "IMPORT-08",
            envelope.file,
            fact,
            "check that these are the signer's keys; until then, trust nothing in the envelope",
        )
    return Signing(Checked.SIGNED, tuple(sorted(signers)))


def make_envelope(
    payload: bytes, keys: Sequence[PrivateKey], payload_type: str = INTOTO_PAYLOAD, keyids: Sequence[str] = ()
) -> dict[str, object]:
    """Sign a payload with each key and return the DSSE envelope as a JSON value.

    Verifiers skip a signature whose ``keyid`` differs from their own name for the key, and tools name keys differently.
    The default, an empty ID, makes them try every signature.

    Raises:
        OperatingError: EXPORT-04 if ``keyids`` is given and its length differs from that of ``keys``.
    """
    if keyids and len(keyids) != len(keys):
        fact = f"got {len(keyids)} key IDs for {len(keys)} keys"
        raise OperatingError("EXPORT-04", fact, "give --keyid once for each key, in their order, or not at all")
    envelope = Envelope(payload, payload_type, {})
    for position, key in enumerate(keys):
        signature = CryptoSigner(key).sign(envelope.pae())
        signature.keyid = keyids[position] if keyids else ""
        envelope.signatures[str(position)] = signature  # by position, because key IDs may be equal
    return envelope.to_dict()


def read_payload(envelope: DsseEnvelope) -> Cursor:
    """Parse the payload as JSON, or raise OperatingError IMPORT-02 or IMPORT-03."""
    where = f"{envelope.file} payload"
    return Cursor(where, load_json(envelope.payload, where))


def dump_json(value: object) -> bytes:
    """Serialize JSON deterministically: fields in insertion order, two-space indent, final newline."""
    return (json.dumps(value, indent=2, ensure_ascii=False, allow_nan=False) + "\n").encode()
