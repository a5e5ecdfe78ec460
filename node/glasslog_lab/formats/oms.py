"""Verify, import and create OpenSSF Model Signing (OMS) v1.0 bundles (M7, M8, M9, M10).

A bundle is a Sigstore bundle v0.3 containing a DSSE envelope, whose in-toto statement is a manifest of whole files or
shards. Following sections 5.2 and 6 of the specification, names are relative POSIX paths in code point order, four
top-level Git paths are always ignored, other paths are ignored only by exact match, symlinks are rejected unless
allowed, and an empty file counts as a file but never as a shard.
"""

from __future__ import annotations

import hashlib
from base64 import b64encode
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec

from glasslog_host.errors import OperatingError
from glasslog_lab.formats.certificates import read_certificate
from glasslog_lab.formats.dsse import (
    DsseEnvelope,
    dump_json,
    make_envelope,
    read_envelope,
    read_payload,
    require_intoto,
)
from glasslog_lab.formats.facts import Checked, FileFact, Imported, ModelFacts, Original
from glasslog_lab.formats.intoto import keep
from glasslog_lab.formats.keys import PrivateKey, VerifyingKey, check_public
from glasslog_lab.formats.oms_manifest import Manifest, Serialization, compare, measure_folder, measure_signed
from glasslog_lab.formats.oms_statement import OMS_TYPE_OLD, read_manifest, write_statement
from glasslog_lab.formats.reading import refusal
from glasslog_lab.formats.sigstore import BUNDLE_MEDIA_TYPE, Material, TrustedSigners, read_top, verify
from glasslog_lab.locations import Where, as_location

_SIGNED = (Checked.SIGNED, Checked.REHASHED)


@dataclass(frozen=True, slots=True)
class SignedModel:
    """A parsed, unverified OMS bundle."""

    material: Material
    envelope: DsseEnvelope
    manifest: Manifest
    is_old: bool

    def is_signed_by(self, key: VerifyingKey) -> bool:
        """Return whether the bundle's signature verifies under the key."""
        signature = self.envelope.signatures[0]
        if not isinstance(key.public, ec.EllipticCurvePublicKey):
            if self.material.method == "key":
                return False
            fact = "its certificate does not have an ECDSA key"
            raise refusal("IMPORT-09", self.envelope.file, fact, "trust nothing in it")
        if key.verifies(signature, self.envelope.message()):
            return True
        if not self.is_old:
            return False
        # model-signing 0.2 signed the payload's Python repr, and always used SHA-256 with certificates.
        kind, payload = self.envelope.payload_type, self.envelope.payload
        message = f"DSSEV1 {len(kind)} {kind} {len(payload)} {payload!r}".encode()
        algorithms = (hashes.SHA256(), hashes.SHA384(), hashes.SHA512())
        return any(key.verifies(signature, hashlib.new(algo.name, message).digest(), algo) for algo in algorithms)


def read_bundle(data: bytes, where: str) -> SignedModel:
    """Parse an OMS bundle without verifying it, or raise OperatingError IMPORT-02 to IMPORT-12."""
    top, material = read_top(data, where)
    envelope = read_envelope(top.need("dsseEnvelope"))
    if len(envelope.signatures) != 1:
        raise top.refuse(f"has {len(envelope.signatures)} signatures, one is allowed", "IMPORT-08")
    require_intoto(envelope)
    payload = read_payload(envelope)
    manifest = read_manifest(payload)
    return SignedModel(material, envelope, manifest, payload.need("predicateType").value == OMS_TYPE_OLD)


def import_bundle(
    data: bytes,
    where: str,
    *,
    trust: TrustedSigners | None = None,
    folder: Where | None = None,
    excluded: Sequence[Path] = (),
    allow_extra: bool = False,
) -> Imported:
    """Import an OMS bundle; verify its signature if signers are trusted, and its files if a folder is given.

    Raises:
        OperatingError: IMPORT-nn; FILE-nn if the folder cannot be read.
    """
    bundle = read_bundle(data, where)
    signing = verify(bundle.material, trust or TrustedSigners(), where, bundle.is_signed_by)
    checked, unchecked = signing.checked, signing.unchecked
    if folder is None:
        unchecked += ("the files themselves: no folder was given",)
    else:
        compare(bundle.manifest, measure_signed(folder, bundle.manifest, excluded=excluded), allow_extra=allow_extra)
        unchecked += ("files that are in the folder and were not signed",) if allow_extra else ()
        checked = Checked.REHASHED if checked is Checked.SIGNED else checked
    files = tuple(
        FileFact(name=name, size=size, digests=digests, is_rehashed=folder is not None)
        for name, (size, digests) in bundle.manifest.files().items()
    )
    model = ModelFacts(name=bundle.manifest.name, files=files)  # the subject's digest does not identify a model
    kept, notes = keep(bundle.envelope.payload) if checked in _SIGNED else ((), ())
    return Imported(
        format="oms", checked=checked, evidence=(Original.of(data, BUNDLE_MEDIA_TYPE, where),), models=(model,),
        statements=kept, signers=signing.signers, identities=signing.identities,
        unchecked=unchecked, notes=notes,
    )  # fmt: skip


def sign_folder(
    folder: Where,
    private: PrivateKey,
    *,
    serialization: Serialization | None = None,
    name: str | None = None,
    output: Path | None = None,
    certificates: Sequence[bytes] = (),
) -> bytes:
    """Sign a model folder or file, and return a bundle that ``model_signing verify`` accepts.

    The statement is deterministic; the ECDSA signature is not. An ``output`` path inside the folder is recorded as
    ignored. Passing ``certificates`` (DER, leaf first) selects the certificate signing method.

    Raises:
        OperatingError: EXPORT-04 for a key that OMS does not support; the errors of ``measure_folder``.
    """
    if not isinstance(private, ec.EllipticCurvePrivateKey):
        raise OperatingError("EXPORT-04", "OMS supports only ECDSA keys on P-256, P-384 and P-521")
    options = serialization or Serialization()
    folder = as_location(folder)
    path = folder.path if folder.is_folder else None
    if output is not None and path is not None and output.absolute().is_relative_to(path.absolute()):
        inside = output.absolute().relative_to(path.absolute()).as_posix()
        options = replace(options, ignore_paths=(*options.ignore_paths, inside))
    excluded = [output] if output is not None else []
    return make_bundle(measure_folder(folder, options, name=name, excluded=excluded), private, certificates)


def make_bundle(manifest: Manifest, private: ec.EllipticCurvePrivateKey, certificates: Sequence[bytes] = ()) -> bytes:
    """Sign a manifest and return the OMS bundle.

    Raises:
        OperatingError: EXPORT-04 or IMPORT-10 for an unsupported curve or a certificate for another key.
    """
    key = check_public(private.public_key(), "the signing key")
    material: dict[str, object] = {"publicKey": {"hint": key.pem_fingerprint}}
    if certificates:
        leaf = read_certificate(certificates[0], "the signing certificate")
        if check_public(leaf.public_key(), "the signing certificate").fingerprint != key.fingerprint:
            raise OperatingError("EXPORT-04", "the certificate is for another key", "give this key's certificate")
        chain = [{"rawBytes": b64encode(der).decode()} for der in certificates]
        material = {"x509CertificateChain": {"certificates": chain}}
    return dump_json(
        {
            "mediaType": BUNDLE_MEDIA_TYPE,
            "verificationMaterial": {**material, "tlogEntries": []},
            "dsseEnvelope": make_envelope(write_statement(manifest), [private]),  # no key ID: the material has it
        }
    )
