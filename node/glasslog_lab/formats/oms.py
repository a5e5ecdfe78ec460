"""OpenSSF Model Signing bundles, v1.0: verified, imported, and made (M7 to M10).

A bundle is a sigstore bundle v0.3 (``sigstore``) around a DSSE envelope around a statement that lists files.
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
    """A bundle as it was read, nothing verified yet."""

    material: Material
    envelope: DsseEnvelope
    manifest: Manifest
    is_old: bool

    def is_signed_by(self, key: VerifyingKey) -> bool:
        """Whether the signature is by a key."""
        signature = self.envelope.signatures[0]
        if not isinstance(key.public, ec.EllipticCurvePublicKey):
            if self.material.method == "key":
                return False
            fact = "its certificate is not of an ECDSA key"
            raise refusal("IMPORT-09", self.envelope.file, fact, "trust nothing in it")
        if key.verifies(signature, self.envelope.message()):
            return True
        if not self.is_old:
            return False
        # Release 0.2 signed the text that Python prints of the payload, and by certificate always with SHA-256.
        kind, payload = self.envelope.payload_type, self.envelope.payload
        message = f"DSSEV1 {len(kind)} {kind} {len(payload)} {payload!r}".encode()
        algorithms = (hashes.SHA256(), hashes.SHA384(), hashes.SHA512())
        return any(key.verifies(signature, hashlib.new(one.name, message).digest(), one) for one in algorithms)


def read_bundle(data: bytes, where: str) -> SignedModel:
    """Return what a bundle holds.

    Raises:
        OperatingError: IMPORT-02 to IMPORT-12.
    """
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
    """Import a bundle: verified where keys or roots are given, compared with files where a folder is given.

    Raises:
        OperatingError: IMPORT-nn; FILE-nn where the folder cannot be read.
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
    model = ModelFacts(name=bundle.manifest.name, files=files)  # the subject's digest names nothing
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
    """Return a bundle over a folder or file that ``model_signing verify`` accepts.

    The statement inside is the same bytes every time; an ECDSA signature is not. ``output``, where it lies inside the
    folder, is left out and recorded as ignored. ``certificates`` (DER, leaf first) make it one of the certificate
    method.

    Raises:
        OperatingError: EXPORT-04 a key that OMS does not have, FILE-nn, IMPORT-11, IMPORT-05 as ``measure_folder``.
    """
    if not isinstance(private, ec.EllipticCurvePrivateKey):
        raise OperatingError("EXPORT-04", "OMS has ECDSA keys on P-256, P-384 and P-521 only")
    options = serialization or Serialization()
    folder = as_location(folder)
    path = folder.path if folder.is_folder else None
    if output is not None and path is not None and output.absolute().is_relative_to(path.absolute()):
        inside = output.absolute().relative_to(path.absolute()).as_posix()
        options = replace(options, ignore_paths=(*options.ignore_paths, inside))
    excluded = [output] if output is not None else []
    return make_bundle(measure_folder(folder, options, name=name, excluded=excluded), private, certificates)


def make_bundle(manifest: Manifest, private: ec.EllipticCurvePrivateKey, certificates: Sequence[bytes] = ()) -> bytes:
    """Return the bundle of a manifest.

    Raises:
        OperatingError: EXPORT-04, IMPORT-10, a curve OMS does not have or a certificate of another key.
    """
    key = check_public(private.public_key(), "the signing key")
    material: dict[str, object] = {"publicKey": {"hint": key.pem_fingerprint}}
    if certificates:
        leaf = read_certificate(certificates[0], "the signing certificate")
        if check_public(leaf.public_key(), "the signing certificate").fingerprint != key.fingerprint:
            raise OperatingError("EXPORT-04", "the certificate is of another key", "give the certificate of this key")
        chain = [{"rawBytes": b64encode(one).decode()} for one in certificates]
        material = {"x509CertificateChain": {"certificates": chain}}
    return dump_json(
        {
            "mediaType": BUNDLE_MEDIA_TYPE,
            "verificationMaterial": {**material, "tlogEntries": []},
            "dsseEnvelope": make_envelope(write_statement(manifest), [private]),  # the material names the key
        }
    )
