"""A stand-in for Sigstore's Fulcio, certificate transparency log and Rekor, which issues complete keyless bundles."""

from __future__ import annotations

import datetime as dt
import json
import struct
from base64 import b64encode
from hashlib import sha256
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from cryptography.x509.oid import ExtendedKeyUsageOID, ExtensionOID

from glasslog_lab.formats.dsse import INTOTO_PAYLOAD
from glasslog_lab.formats.sigstore import BUNDLE_MEDIA_TYPE
from lab.formats.world import START, pae, sign

IDENTITY = "lab@example.org"
ISSUER = "https://accounts.example.org"
_ISSUER_OID = x509.ObjectIdentifier("1.3.6.1.4.1.57264.1.1")
_FULCIO = x509.Name.from_rfc4514_string("CN=fulcio")
_VALID_FOR = {"start": "2025-01-01T00:00:00Z"}


def encode(data: bytes) -> str:
    return b64encode(data).decode()


def _public(key: ec.EllipticCurvePrivateKey) -> bytes:
    return key.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)


def _key_id(key: ec.EllipticCurvePrivateKey) -> bytes:
    return sha256(_public(key)).digest()


def _with_length(data: bytes, size: int = 2) -> bytes:
    return len(data).to_bytes(size) + data


def _describe_log(key: ec.EllipticCurvePrivateKey) -> dict[str, Any]:
    public = {"rawBytes": encode(_public(key)), "keyDetails": "PKIX_ECDSA_P256_SHA_256", "validFor": _VALID_FOR}
    log_id = {"keyId": encode(_key_id(key))}
    return {"baseUrl": "https://log.invalid", "hashAlgorithm": "SHA2_256", "publicKey": public, "logId": log_id}


class SigstoreInstance:
    """Three services, and one signer to whom Fulcio gave a certificate for ten minutes."""

    def __init__(self) -> None:
        self._fulcio = ec.generate_private_key(ec.SECP256R1())
        self._certificate_log = ec.generate_private_key(ec.SECP256R1())
        self._rekor = ec.generate_private_key(ec.SECP256R1())
        self._signer = ec.generate_private_key(ec.SECP256R1())
        self.root = self._begin_certificate(self._fulcio, is_root=True).sign(self._fulcio, hashes.SHA256())
        self.leaf = self._issue_leaf()

    def trusted_root(self) -> dict[str, Any]:
        authority = {
            "subject": {"organization": "example", "commonName": "fulcio"},
            "uri": "https://fulcio.invalid",
            "certChain": {"certificates": [{"rawBytes": encode(self.root.public_bytes(Encoding.DER))}]},
            "validFor": _VALID_FOR,
        }
        return {
            "mediaType": "application/vnd.dev.sigstore.trustedroot+json;version=0.1",
            "certificateAuthorities": [authority],
            "ctlogs": [_describe_log(self._certificate_log)],
            "tlogs": [_describe_log(self._rekor)],
        }

    def sign_statement(self, payload: bytes, minutes_later: int = 1) -> bytes:
        signature = encode(sign(self._signer, pae(INTOTO_PAYLOAD, payload)))
        envelope = {"payload": encode(payload), "payloadType": INTOTO_PAYLOAD, "signatures": [{"sig": signature}]}
        logged = {
            "envelopeHash": {"algorithm": "sha256", "value": sha256(json.dumps(envelope).encode()).hexdigest()},
            "payloadHash": {"algorithm": "sha256", "value": sha256(payload).hexdigest()},
            "signatures": [{"signature": signature, "verifier": encode(self.leaf.public_bytes(Encoding.PEM))}],
        }
        return self._bundle({"dsseEnvelope": envelope}, self._log("dsse", logged, minutes_later))

    def sign_file(self, content: bytes) -> bytes:
        signature = encode(sign(self._signer, content))
        digest = sha256(content).digest()
        message = {"messageDigest": {"algorithm": "SHA2_256", "digest": encode(digest)}, "signature": signature}
        logged = {
            "data": {"hash": {"algorithm": "sha256", "value": digest.hex()}},
            "signature": {"content": signature, "publicKey": {"content": encode(self.leaf.public_bytes(Encoding.PEM))}},
        }
        return self._bundle({"messageSignature": message}, self._log("hashedrekord", logged, 1))

    def _bundle(self, content: dict[str, Any], entry: dict[str, Any]) -> bytes:
        material = {"certificate": {"rawBytes": encode(self.leaf.public_bytes(Encoding.DER))}, "tlogEntries": [entry]}
        return json.dumps({"mediaType": BUNDLE_MEDIA_TYPE, "verificationMaterial": material, **content}).encode()

    def _log(self, kind: str, spec: dict[str, Any], minutes_later: int) -> dict[str, Any]:
        """Return Rekor's entry, as the only leaf of its tree."""
        body = json.dumps({"apiVersion": "0.0.1", "kind": kind, "spec": spec}).encode()
        time = int(START.timestamp()) + 60 * minutes_later
        log_id = _key_id(self._rekor)
        promised = {"body": encode(body), "integratedTime": time, "logID": log_id.hex(), "logIndex": 0}
        promise = sign(self._rekor, json.dumps(promised, separators=(",", ":")).encode())
        root = encode(sha256(b"\0" + body).digest())
        note = f"log.invalid\n1\n{root}\n"
        signature = encode(log_id[:4] + sign(self._rekor, note.encode()))
        checkpoint = {"envelope": f"{note}\n\N{EM DASH} log.invalid {signature}\n"}
        proof = {"logIndex": "0", "rootHash": root, "treeSize": "1", "hashes": [], "checkpoint": checkpoint}
        return {
            "logIndex": "0",
            "logId": {"keyId": encode(log_id)},
            "kindVersion": {"kind": kind, "version": "0.0.1"},
            "integratedTime": str(time),
            "inclusionPromise": {"signedEntryTimestamp": encode(promise)},
            "inclusionProof": proof,
            "canonicalizedBody": encode(body),
        }

    def _begin_certificate(self, key: ec.EllipticCurvePrivateKey, *, is_root: bool) -> x509.CertificateBuilder:
        usage = x509.KeyUsage(
            digital_signature=not is_root,
            content_commitment=False,
            key_encipherment=False,
            data_encipherment=False,
            key_agreement=False,
            key_cert_sign=is_root,
            crl_sign=is_root,
            encipher_only=False,
            decipher_only=False,
        )
        lifetime = dt.timedelta(days=365) if is_root else dt.timedelta(minutes=10)
        authority = x509.AuthorityKeyIdentifier.from_issuer_public_key(self._fulcio.public_key())
        return (
            x509.CertificateBuilder()
            .subject_name(_FULCIO if is_root else x509.Name([]))
            .issuer_name(_FULCIO)
            .public_key(key.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(START)
            .not_valid_after(START + lifetime)
            .add_extension(x509.BasicConstraints(ca=is_root, path_length=None), critical=True)
            .add_extension(usage, critical=True)
            .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
            .add_extension(authority, critical=False)
        )

    def _issue_leaf(self) -> x509.Certificate:
        """Issue the signer's certificate, with a signed certificate timestamp (RFC 6962, section 3.2)."""
        builder = (
            self._begin_certificate(self._signer, is_root=False)
            .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CODE_SIGNING]), critical=False)
            .add_extension(x509.SubjectAlternativeName([x509.RFC822Name(IDENTITY)]), critical=True)
            .add_extension(x509.UnrecognizedExtension(_ISSUER_OID, ISSUER.encode()), critical=False)
        )
        precertificate = builder.sign(self._fulcio, hashes.SHA256()).tbs_certificate_bytes
        milliseconds = int(START.timestamp()) * 1000
        signed = struct.pack("!BBQH", 0, 0, milliseconds, 1) + _key_id(self._fulcio) + _with_length(precertificate, 3)
        signature = sign(self._certificate_log, signed + _with_length(b""))
        head = struct.pack("!B32sQHBB", 0, _key_id(self._certificate_log), milliseconds, 0, 4, 3)  # SHA-256, ECDSA
        timestamps = _with_length(_with_length(head + _with_length(signature)))
        octet_string = b"\x04" + _with_length(timestamps, 1)
        extension = x509.UnrecognizedExtension(ExtensionOID.PRECERT_SIGNED_CERTIFICATE_TIMESTAMPS, octet_string)
        return builder.add_extension(extension, critical=False).sign(self._fulcio, hashes.SHA256())
