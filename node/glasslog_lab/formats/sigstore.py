"""Verify Sigstore bundles, and import those that sign an in-toto statement or a single file (M8, M11).

A signature is verified with a trusted key, with a certificate that chains to a trusted root, or keyless. The sigstore
library checks a keyless signature against Fulcio and Rekor, offline. It reads no other kind of bundle.
"""

from __future__ import annotations

import json
import logging
from base64 import b64encode
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path
from typing import Literal

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ed25519
lazy from sigstore.errors import Error as SigstoreError
lazy from sigstore.hashes import Hashed
lazy from sigstore.models import Bundle
lazy from sigstore.verify import Verifier

from glasslog_artifacts.files.file_listing import Place, find_size
from glasslog_artifacts.files.locations import Where
from glasslog_host.files.file_io import read_small
from glasslog_host.text_files import on_one_line
from glasslog_lab.formats.certificates import describe_identity, read_certificate, verify_chain
from glasslog_lab.formats.dsse import read_envelope, read_payload, require_intoto
from glasslog_lab.formats.dsse_keys import VerifyingKey, check_public
from glasslog_lab.formats.file_digests import find_file
from glasslog_lab.formats.import_result import Checked, FileFact, Imported, ModelFacts, Original, Signing
from glasslog_lab.formats.intoto import import_payload
from glasslog_lab.formats.parsing import DOCUMENT_BYTES_MAX, Cursor, decode_base64
from glasslog_lab.strict_json import load_json, refusal

BUNDLE_MEDIA_TYPE = "application/vnd.dev.sigstore.bundle.v0.3+json"
_MEDIA_TYPES = {
    "application/vnd.dev.sigstore.bundle+json;version=0.1",
    "application/vnd.dev.sigstore.bundle+json;version=0.2",
    "application/vnd.dev.sigstore.bundle+json;version=0.3",
    BUNDLE_MEDIA_TYPE,
}
_HASHES: dict[str, hashes.HashAlgorithm] = {
    "SHA2_256": hashes.SHA256(),
    "SHA2_384": hashes.SHA384(),
    "SHA2_512": hashes.SHA512(),
}
_CHAIN_MAX = 10
_NO_REVOCATION = "whether a certificate was revoked"
_NO_TIME = "the signing time: the certificate chain was validated as of the leaf certificate's start date"
_NO_REKOR = "that Rekor's log holds the signature, and that it was logged while the certificate was valid"
_NO_IDENTITY = "that the identity in the certificate is the one you expect"
_UPDATE_TRUST_ROOT = "run `python -m sigstore plumbing update-trust-root`"


@dataclass(frozen=True, slots=True, kw_only=True)
class TrustedSigners:
    """The keys and root certificates that the user trusts, and the time at which to validate certificates."""

    keys: Sequence[VerifyingKey] = ()
    roots: Sequence[x509.Certificate] = ()
    at: datetime | None = None


@dataclass(frozen=True, slots=True)
class Material:
    """A bundle's verification material; ``hint`` is the signer's identifier for the key.

    The method is ``sigstore`` (keyless) if a certificate comes with an entry of Rekor's log.
    """

    method: Literal["key", "certificate", "sigstore"]
    hint: str | None
    certificates: tuple[x509.Certificate, ...]
    bundle: Cursor


def read_top(data: bytes, where: str) -> tuple[Cursor, Material]:
    """Parse a Sigstore bundle and its verification material, without verifying anything.

    Raises:
        OperatingError: IMPORT-02 to IMPORT-06, IMPORT-10.
    """
    top = Cursor(where, load_json(data, where))
    kind = top.need("mediaType")
    if kind.text() not in _MEDIA_TYPES:
        raise kind.refuse(f"is {kind.text()[:80]!r}; bundle versions 0.1 to 0.3 are supported")
    return top, _read_material(top)


def verify(material: Material, trust: TrustedSigners, where: str, verifies: Callable[[VerifyingKey], bool]) -> Signing:
    """Verify a bundle as far as the trusted keys and roots allow; ``verifies`` tests the signature under a key.

    Raises:
        OperatingError: IMPORT-08 for a bad signature; IMPORT-09 if no key matches; IMPORT-10 for an untrusted chain.
    """
    if not trust.keys and not trust.roots and material.method != "sigstore":
        return Signing(unchecked=("the signature: neither key nor root was given",))
    if material.method == "key":
        return _verify_key(material, trust, where, verifies)
    if material.method == "certificate" and not trust.roots:
        raise refusal("IMPORT-10", where, "is signed by certificate and no root is given", "give --root FILE")
    leaf = material.certificates[0]
    if trust.roots:
        verify_chain(material.certificates, trust.roots, where, trust.at)
    else:
        _verify_keyless(material, where)

    # Also for a keyless bundle: sigstore decodes base64 less strictly, so it may have read another payload.
    key = check_public(leaf.public_key(), where)
    if not verifies(key):
        raise refusal("IMPORT-08", where, "its signature does not verify under its certificate")

    signers = (key.fingerprint,)
    identities = (describe_identity(leaf),)
    if not trust.roots:
        # Fulcio certifies anybody who has an account, so the signer is not yet somebody whom the user trusts.
        return Signing(Checked.ENCLOSED, signers, identities, (_NO_IDENTITY,))
    unchecked = [_NO_REVOCATION, _NO_IDENTITY]
    if trust.at is None:
        unchecked.append(_NO_TIME)
    if material.method == "sigstore":
        unchecked.append(_NO_REKOR)
    return Signing(Checked.SIGNED, signers, identities, tuple(unchecked))


class _AnyIdentity:
    """The sigstore policy of an import, which shows the certified identity and leaves the decision to the user."""

    def verify(self, cert: x509.Certificate) -> None:
        """Accept the certificate."""


def _verify_keyless(material: Material, where: str) -> None:
    """Verify that Sigstore's public Fulcio issued the leaf, and that Rekor logged the signature while it was valid."""
    verifier = _load_verifier()
    stated = material.bundle.get("messageSignature", "messageDigest")
    try:
        bundle = Bundle.from_json(json.dumps(material.bundle.value))
        if stated is None:
            verifier.verify_dsse(bundle, _AnyIdentity())
        else:
            digest = decode_base64(stated.need("digest").text(), stated.where)
            hashed = Hashed.model_validate({"algorithm": stated.need("algorithm").text(), "digest": digest})
            verifier.verify_artifact(hashed, bundle, _AnyIdentity())
    except Exception as error:  # sigstore passes on the errors of its parsers, which have no common class
        cause = on_one_line(" ".join(str(error).split())[:200])
        fact = f"its keyless signature does not verify against Sigstore's public Fulcio and Rekor: {cause}"
        step = (
            f"do not trust it yet; {_UPDATE_TRUST_ROOT} and try again, "
            "or give the certificates of the Fulcio that issued it with --root"
        )
        raise refusal("IMPORT-08", where, fact, step) from error
    if bundle.signing_certificate != material.certificates[0]:
        raise refusal("IMPORT-10", where, "has a certificate that can be read in two ways", "trust nothing in it")


def _load_verifier() -> Verifier:
    """Load the trust root from sigstore's cache, which starts as a copy of the one in its package."""
    logging.getLogger("sigstore").setLevel(logging.ERROR)  # it warns of every offline use
    try:
        return Verifier.production(offline=True)
    except (SigstoreError, ValueError) as error:
        fact = "is damaged in the cache of the sigstore package"
        raise refusal("IMPORT-10", "Sigstore's trust root", fact, _UPDATE_TRUST_ROOT) from error


def import_sigstore(data: bytes, where: str, trust: TrustedSigners, files: Where | None = None) -> Imported:
    """Import a Sigstore bundle, or raise OperatingError IMPORT-nn.

    ``files`` is the signed file or its folder.
    """
    top, material = read_top(data, where)
    evidence = Original.of(data, BUNDLE_MEDIA_TYPE, where)
    if top.get("messageSignature") is not None:
        return _import_blob(top.need("messageSignature"), material, evidence, trust, files)
    envelope = read_envelope(top.need("dsseEnvelope"))
    require_intoto(envelope)
    message = envelope.message()
    signing = verify(
        replace(material, hint=None),
        trust,
        where,
        lambda key: any(key.verifies(signature, message) for signature in envelope.signatures),
    )
    imported = import_payload(envelope.payload, read_payload(envelope), evidence, signing)
    return replace(imported, format="sigstore")


def _import_blob(
    message: Cursor, material: Material, evidence: Original, trust: TrustedSigners, files: Where | None
) -> Imported:
    """Import a ``cosign sign-blob`` signature, which has the file's digest but not its name."""
    stated = message.need("messageDigest")
    algorithm = stated.need("algorithm")
    if algorithm.text() not in _HASHES:
        raise algorithm.refuse(f"is {algorithm.text()[:40]!r}, not one of {', '.join(_HASHES)}")
    hash_type = _HASHES[algorithm.text()]
    digest = decode_base64(stated.need("digest").text(), stated.where)
    if len(digest) != hash_type.digest_size:
        raise stated.refuse(f"has {len(digest)} bytes, the wrong length for {hash_type.name}")
    signature = decode_base64(message.need("signature").text(), message.where)
    found = None if files is None else find_file(files, hash_type.name, digest.hex(), Path(evidence.name))
    signing = verify(
        replace(material, hint=None),
        trust,
        evidence.name,
        lambda key: _verifies_digest(key, signature, digest, hash_type, found),
    )
    digests = {hash_type.name: digest.hex()}
    called = found.name.rpartition("/")[2] if found is not None else Path(evidence.name).name
    size = None if found is None else find_size(found)
    file = FileFact(name=called, digests=digests, size=size, is_rehashed=found is not None)
    is_verified = signing.checked is Checked.SIGNED and found is not None
    return Imported(
        format="sigstore",
        checked=Checked.REHASHED if is_verified else signing.checked,
        evidence=(evidence,),
        models=(ModelFacts(name=called, digests=digests, files=(file,)),),
        signers=signing.signers,
        identities=signing.identities,
        unchecked=(*signing.unchecked, *(("the file itself: it was not given",) if found is None else ())),
        notes=("it is a `cosign sign-blob` signature of one file, and makes no claim about the file",),
    )


def _verifies_digest(
    key: VerifyingKey, signature: bytes, digest: bytes, algorithm: hashes.HashAlgorithm, file: Place | None
) -> bool:
    """Return whether the signature covers the digest; Ed25519 signs the content, so it needs the file."""
    if not isinstance(key.public, ed25519.Ed25519PublicKey):
        return key.verifies_digest(signature, digest, algorithm)
    if file is None:
        fact = "is signed with Ed25519, which signs the file and not its digest"
        raise refusal("IMPORT-09", "the signature", fact, "give the signed file too: --folder FILE")
    if isinstance(file, str | Path):
        return key.verifies(signature, read_small(Path(file), DOCUMENT_BYTES_MAX))
    if file.size > DOCUMENT_BYTES_MAX:
        raise refusal("FILE-09", str(file), f"has more than {DOCUMENT_BYTES_MAX} bytes")
    return key.verifies(signature, file.read_whole())


def _read_material(bundle: Cursor) -> Material:
    material = bundle.need("verificationMaterial")
    kinds = [name for name in ("publicKey", "x509CertificateChain", "certificate") if material.get(name) is not None]
    if len(kinds) != 1:
        raise material.refuse("does not have exactly one of publicKey, x509CertificateChain and certificate")
    entries = list(material.list("tlogEntries"))
    if kinds[0] == "publicKey":
        public = material.need("publicKey")
        hint = public.text_of("hint")
        if hint is None and public.get("rawBytes") is not None:
            decode_base64(public.need("rawBytes").text(), public.where)
        return Material("key", hint, (), bundle)
    if kinds[0] == "certificate":
        chain = [material.need("certificate")]
    else:
        chain = list(material.need("x509CertificateChain", "certificates").items())
    if not 0 < len(chain) <= _CHAIN_MAX:
        raise material.refuse(f"has a chain of {len(chain)} certificates, 1 to {_CHAIN_MAX} are allowed", "IMPORT-10")
    certificates = tuple(_read_der(item) for item in chain)
    return Material("sigstore" if entries else "certificate", None, certificates, bundle)


def _read_der(cursor: Cursor) -> x509.Certificate:
    return read_certificate(decode_base64(cursor.need("rawBytes").text(), cursor.where), cursor.where)


def _verify_key(
    material: Material, trust: TrustedSigners, where: str, verifies: Callable[[VerifyingKey], bool]
) -> Signing:
    if not trust.keys:
        raise refusal("IMPORT-09", where, "is signed by key and no key is given", "give --key FILE")
    fits = [key for key in trust.keys if material.hint in (None, *_list_hints(key))]
    if not fits:
        raise refusal(
            "IMPORT-09", where, "is signed by a key that is not among the given keys", "give the signer's public key"
        )
    for key in fits:
        if verifies(key):
            return Signing(Checked.SIGNED, (key.fingerprint,))
    raise refusal("IMPORT-08", where, "its signature does not verify under the given keys")


def _list_hints(key: VerifyingKey) -> tuple[str, ...]:
    """Return the key hints that model-signing, glasslog and cosign use."""
    return key.pem_fingerprint, key.fingerprint, b64encode(bytes.fromhex(key.fingerprint)).decode()
