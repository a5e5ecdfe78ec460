"""Verify, import and create OpenSSF Model Signing (OMS) v1.0 bundles (M7, M8, M9, M10).

A bundle is a Sigstore bundle v0.3 containing a DSSE envelope, whose in-toto statement is a manifest of whole files or
shards. Following sections 5.2 and 6 of the specification, names are relative POSIX paths in code point order, four
top-level Git paths are always ignored, other paths are ignored only by exact match, symlinks are rejected unless
allowed, and an empty file counts as a file but never as a shard.

The reference implementation, model-signing 1.1.1, cannot replace this module (tests/lab/formats/test_oms_interop.py
compares the two):

- It accepts a model that was signed with a TLS server's certificate, or with a CA's own.
- It refuses four of the six combinations of digest and sharding that glasslog writes: all with shards or BLAKE2b.
- Its public interface verifies only with the files in a local folder, and does not return the manifest.
- It writes other statement bytes in each run, and cannot sign with a certificate that has no chain.
"""

from __future__ import annotations

import hashlib
import os
import stat
from base64 import b64encode
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from hashlib import sha256
from pathlib import Path, PurePosixPath
from typing import Literal

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec

from glasslog.bundle.model_proof import PROOF_BYTES_MAX, PROOF_HEADS
from glasslog.encoding.statement import STATEMENT_TYPE
from glasslog_artifacts.file_names import UnicodeNames, escapes_folder
from glasslog_artifacts.files.file_listing import Place, find_size
from glasslog_artifacts.files.locations import Location, Where, as_location
from glasslog_artifacts.model_layout import PROOF_NAME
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
from glasslog_lab.formats.dsse_keys import PrivateKey, VerifyingKey, check_public
from glasslog_lab.formats.file_digests import FileRange, hash_files, is_blob_link
from glasslog_lab.formats.import_result import Checked, FileFact, Imported, ModelFacts, Original
from glasslog_lab.formats.intoto import keep_loggable
from glasslog_lab.formats.parsing import Cursor, check_name, find_inside, is_digest
from glasslog_lab.formats.sigstore import BUNDLE_MEDIA_TYPE, Material, TrustedSigners, read_top, verify
from glasslog_lab.strict_json import refusal

OMS_TYPE = "https://model_signing/signature/v1.0"
OMS_TYPE_OLD = "https://model_signing/Digests/v0.1"
_RESOURCES_MAX = 1_000_000
SHARD_BYTES = 1_000_000_000
IGNORED_ALWAYS = (".git", ".gitattributes", ".github", ".gitignore")
HashType = Literal["sha256", "blake2b", "blake3"]
_HASH_TYPES: tuple[HashType, ...] = ("sha256", "blake2b", "blake3")
ITSELF = "."  # the name of a single-file model in model-signing 1.1.1 and older
_SIGNED = (Checked.SIGNED, Checked.REHASHED)


def write_statement(manifest: Manifest) -> bytes:
    """Serialize a manifest as a deterministic in-toto statement."""
    options = manifest.serialization
    serialization: dict[str, object] = {
        "method": options.method,
        "hash_type": options.hash_type,
        "allow_symlinks": options.allow_symlinks,
    }
    if options.method == "shards":
        serialization["shard_size"] = options.shard_size or SHARD_BYTES
    serialization["ignore_paths"] = sorted({*IGNORED_ALWAYS, *options.ignore_paths})
    resources = [
        {"name": name, "algorithm": options.hash_type, "digest": digest.hex()}
        for name, digest in sorted(manifest.resources.items())
    ]
    subject = {"name": manifest.name, "digest": {"sha256": manifest.root().hex()}}
    return dump_json(
        {
            "_type": STATEMENT_TYPE,
            "subject": [subject],
            "predicateType": OMS_TYPE,
            "predicate": {"resources": resources, "serialization": serialization},
        }
    )


def read_manifest(statement: Cursor) -> Manifest:
    """Parse the manifest in an OMS statement, strictly.

    Raises:
        OperatingError: IMPORT-05 if it is malformed; IMPORT-11 for a path outside the folder; IMPORT-12 if resources
            are unsorted, duplicated or inconsistent with the subject.
    """
    if statement.need("_type").text() != STATEMENT_TYPE:
        raise statement.need("_type").refuse(f"is not {STATEMENT_TYPE}")
    kind = statement.need("predicateType").text()
    if kind == OMS_TYPE_OLD:
        return _read_old(statement)
    if kind != OMS_TYPE:
        raise statement.need("predicateType").refuse(f"is not {OMS_TYPE}")
    _check_fields(statement, {"_type", "subject", "predicateType", "predicate"})
    subjects = list(statement.need("subject").items())
    if len(subjects) != 1:
        raise statement.refuse(f"has {len(subjects)} subjects, one is allowed", "IMPORT-12")
    predicate = statement.need("predicate")
    _check_fields(predicate, {"resources", "serialization"})
    serialization = _read_serialization(predicate.need("serialization"))
    resources = _read_resources(predicate.need("resources"), serialization)
    _check_order(list(resources), predicate, serialization)
    manifest = Manifest(subjects[0].need("name").text(), serialization, resources)
    stated = subjects[0].need("digest").need("sha256")
    if stated.text() != manifest.root().hex():
        raise stated.refuse("is not the digest of the listed resources", "IMPORT-12")
    return manifest


def _read_serialization(cursor: Cursor) -> Serialization:
    _check_fields(cursor, {"method", "hash_type", "shard_size", "allow_symlinks", "ignore_paths"})
    method = cursor.need("method").text()
    hash_type = hash_type_of(cursor.need("hash_type").text())
    links = cursor.need("allow_symlinks").value
    size = cursor.get("shard_size")
    ignored = tuple(check_ignored(path.text(), path.where) for path in cursor.list("ignore_paths"))
    if hash_type is None or not isinstance(links, bool):
        raise cursor.refuse("names an unknown hash, or does not say whether links were followed")
    if method == "files":
        # The specification forbids shard_size here, and the reference implementation writes none.
        if size is not None:
            raise size.refuse("is not allowed in a manifest of whole files")
        return Serialization(hash_type=hash_type, allow_symlinks=links, ignore_paths=ignored)
    if method != "shards" or size is None or size.integer() == 0:
        raise cursor.refuse("has a serialization method that is neither files nor shards with a shard size")
    return Serialization(
        method="shards", hash_type=hash_type, shard_size=size.integer(), allow_symlinks=links, ignore_paths=ignored
    )


def _read_resources(cursor: Cursor, serialization: Serialization) -> dict[str, bytes]:
    # model-signing 1.1.1 adds this suffix to a shard's algorithm; the specification does not.
    label = f"-sharded-{serialization.shard_size}" if serialization.method == "shards" else ""
    resources = dict[str, bytes]()
    for item in cursor.items():
        name, algorithm, digest = item.need("name").text(), item.need("algorithm").text(), item.need("digest").text()
        if len(resources) >= _RESOURCES_MAX:
            raise item.refuse(f"exceeds the limit of {_RESOURCES_MAX} resources", "IMPORT-03")
        algorithm = algorithm.removesuffix(label)
        if hash_type_of(algorithm) != serialization.hash_type or not is_digest(serialization.hash_type, digest):
            raise item.refuse(f"is not a {serialization.hash_type} digest in lowercase hexadecimal", "IMPORT-12")
        _check_resource(name, item, serialization)
        if name in resources:
            raise item.refuse(f"{name[:80]!r} occurs twice", "IMPORT-12")
        resources[name] = bytes.fromhex(digest)
    if not resources:
        raise cursor.refuse("lists no file", "IMPORT-12")
    if len(resources) > 1 and ITSELF in resources:
        raise cursor.refuse("describes a single-file model, but also lists other files", "IMPORT-12")
    return resources


def _check_resource(name: str, item: Cursor, serialization: Serialization) -> None:
    if serialization.method == "files":
        _check_path(name, item)
        return
    step = serialization.shard_size or SHARD_BYTES
    try:
        path, start, end = split_shard(name)
    except ValueError as error:
        raise item.refuse(f"{name[:80]!r} is not of the form path:start:end", "IMPORT-12") from error
    _check_path(path, item)
    if start % step or not start < end <= start + step:
        raise item.refuse(f"{name[:80]!r} is not a shard of {step} bytes", "IMPORT-12")


def _check_path(path: str, item: Cursor) -> None:
    if path != ITSELF:
        check_name(path, item.where)


def _check_order(names: list[str], predicate: Cursor, serialization: Serialization) -> None:
    """Require the specification's sort order, or the reference implementation's order by path components."""
    if names == sorted(names):
        return

    def key(name: str) -> tuple[tuple[str, ...], int]:
        path, start, _ = split_shard(name) if serialization.method == "shards" else (name, 0, 0)
        return PurePosixPath(path).parts, start

    if names != sorted(names, key=key):
        raise predicate.refuse("lists its resources out of order", "IMPORT-12")


def _read_old(statement: Cursor) -> Manifest:
    """Parse the ``Digests/v0.1`` format of model-signing 0.2, which lists files as subjects and no ignored paths."""
    resources = dict[str, bytes]()
    for subject in statement.need("subject").items():
        name, digest = check_name(subject.need("name").text(), subject.where), subject.need("digest").need("sha256")
        if not is_digest("sha256", digest.value) or name in resources:
            raise digest.refuse("is not a sha256 digest, or its file occurs twice", "IMPORT-12")
        resources[name] = bytes.fromhex(digest.text())
    if not resources:
        raise statement.refuse("lists no file", "IMPORT-12")
    return Manifest("model of Digests/v0.1", Serialization(), resources)


def _check_fields(cursor: Cursor, allowed: set[str]) -> None:
    if unknown := min(cursor.fields().keys() - allowed, default=None):
        raise cursor.refuse(f"has the field {unknown[:60]!r}, which the format does not allow")


@dataclass(frozen=True, slots=True, kw_only=True)
class Serialization:
    """The OMS options that determine how a model's files are listed, sharded and hashed."""

    method: Literal["files", "shards"] = "files"
    hash_type: HashType = "sha256"
    shard_size: int | None = None
    allow_symlinks: bool = False
    ignore_paths: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Manifest:
    """A model's name and the digest of each file or shard, in signing order."""

    name: str
    serialization: Serialization
    resources: Mapping[str, bytes] = field(default_factory=dict[str, bytes])

    def root(self) -> bytes:
        """Return the SHA-256 of the concatenated file digests. It omits file names, so it cannot identify a model."""
        return sha256(b"".join(self.resources.values())).digest()

    def files(self) -> dict[str, tuple[int | None, dict[str, str]]]:
        """Return each file's size (known only for shards) and digests (known only for whole files)."""
        if self.serialization.method == "files":
            return {
                self.name if name == ITSELF else name: (None, {self.serialization.hash_type: digest.hex()})
                for name, digest in self.resources.items()
            }
        sizes = dict[str, int]()
        for name in self.resources:
            path, _, end = split_shard(name)
            path = self.name if path == ITSELF else path
            sizes[path] = max(sizes.get(path, 0), end)
        return {path: (size, {}) for path, size in sizes.items()}


def measure_folder(
    root: Where, serialization: Serialization, *, name: str | None = None, excluded: Iterable[Path] = ()
) -> Manifest:
    """Hash a model folder or file into a manifest, skipping ignored paths and ``excluded`` files (the bundle).

    Raises:
        OperatingError: FILE-nn on a read error; IMPORT-11 for a forbidden link or name; IMPORT-05 if no file remains.
        OSError: A file or folder is missing or inaccessible.
    """
    root, out = as_location(root), {Path(os.path.realpath(path)) for path in excluded}
    parts = {
        label: FileRange(place, start, end)
        for file, place in _list(root, serialization, out)
        for label, start, end in _cut(file, place, serialization)
    }
    algorithm, labels = serialization.hash_type, sorted(parts)
    digests = hash_files([parts[label] for label in labels], [algorithm])
    resources = {label: bytes.fromhex(found[algorithm]) for label, found in zip(labels, digests, strict=True)}
    if not resources:
        raise refusal("IMPORT-05", str(root), "contains no file to sign", "give the model's folder")
    return Manifest(name or root.name, serialization, resources)


def measure_signed(folder: Where, signed: Manifest, *, excluded: Iterable[Path] = ()) -> Manifest:
    """Hash local files with a signed manifest's options, raising the errors of ``measure_folder``.

    For a single-file model, ``folder`` is either the file, under any name, or the folder that contains it.
    """
    names = {name if signed.serialization.method == "files" else split_shard(name)[0] for name in signed.resources}
    if names != {ITSELF}:
        return measure_folder(folder, signed.serialization, name=signed.name, excluded=excluded)
    file = as_location(folder)
    if file.is_folder and not escapes_folder(signed.name):
        file = file.find_file(signed.name)
    local = measure_folder(file, signed.serialization, name=signed.name)
    return replace(
        local, resources={ITSELF + name[len(file.name) :]: digest for name, digest in local.resources.items()}
    )


def compare(signed: Manifest, here: Manifest, *, allow_extra: bool = False) -> None:
    """Raise OperatingError IMPORT-13 for the first local file that is missing, changed or unsigned."""
    spellings = UnicodeNames(signed.resources)
    found = {spellings.find(name): digest for name, digest in here.resources.items()}
    where = signed.name
    if missing := sorted(signed.resources.keys() - found.keys()):
        raise refusal("IMPORT-13", where, f"{missing[0]} was signed but is missing, {len(missing)} in all")
    if changed := sorted(name for name, digest in signed.resources.items() if found[name] != digest):
        if changed == [PROOF_NAME]:
            fact = f"only {PROOF_NAME} is not what was signed: `glasslog publish` rewrites it each time it runs"
            step = f"ask the publisher to sign the folder again, with {PROOF_NAME} among the ignored paths"
            raise refusal("IMPORT-13", where, fact, step)
        raise refusal("IMPORT-13", where, f"{changed[0]} is not what was signed, {len(changed)} in all")
    if not allow_extra and (extra := sorted(found.keys() - signed.resources.keys())):
        fact = f"{extra[0]} is present but was not signed, {len(extra)} in all"
        raise refusal("IMPORT-13", where, fact, "remove it, or use --ignore-unsigned-files")


def check_ignored(path: str, where: str) -> str:
    """Normalise an ignored path, or raise OperatingError IMPORT-11 if it is a glob or is unsafe."""
    clean = path.rstrip("/")
    if any(letter in clean for letter in "*?["):
        raise refusal("IMPORT-11", where, f"the ignored path {path[:80]!r} is a pattern")
    return check_name(clean, where)


def split_shard(name: str) -> tuple[str, int, int]:
    """Split a shard name ``path:start:end`` at its last two colons, or raise ValueError."""
    path, start, end = name.rsplit(":", 2)
    if not (path and start.isdecimal() and end.isdecimal() and start.isascii() and end.isascii()):
        raise ValueError(name)
    if len(start) > 20 or len(end) > 20 or str(int(start)) != start or str(int(end)) != end:
        raise ValueError(name)
    return path, int(start), int(end)


def _list(location: Location, serialization: Serialization, out: set[Path]) -> list[tuple[str, Place]]:
    ignored = {*IGNORED_ALWAYS, *serialization.ignore_paths}
    if not isinstance(root := location.storage, Path):
        prefixes = tuple(f"{name}/" for name in ignored)
        return [
            (check_name(name, location.text), stored.require_file())
            for name, stored in root.list_files().items()
            if not (location.is_folder and f"{name}/".startswith(prefixes))
        ]
    if not root.is_dir():
        return [(check_name(root.name, str(root)), _follow(root, root.parent, serialization))]
    base = Path(os.path.realpath(root, strict=True))
    found = list[tuple[str, "Place"]]()
    for folder, folders, names in os.walk(base, onerror=_refuse):
        here = Path(folder).relative_to(base)
        folders[:] = sorted(name for name in folders if (here / name).as_posix() not in ignored)
        linked = [name for name in folders if Path(folder, name).is_symlink()]
        for name in sorted(names) + linked:
            path = Path(folder, name)
            label = (here / name).as_posix()
            if label in ignored or path in out:
                continue
            found.append((check_name(label, str(root)), _follow(path, base, serialization)))
    return found


def _follow(path: Path, base: Path, serialization: Serialization) -> Path:
    if path.is_symlink() and not serialization.allow_symlinks and not is_blob_link(base, path):
        raise refusal("IMPORT-11", str(path), "is a link", "copy the file in, or use --allow-symlinks")
    real = find_inside(base, path)
    if not stat.S_ISREG(real.stat().st_mode):
        raise refusal("IMPORT-11", str(path), "is neither a file nor a folder", "remove it, or copy its target")
    return real


def _cut(name: str, place: Place, serialization: Serialization) -> Iterable[tuple[str, int, int]]:
    size = find_size(place)
    if serialization.method == "files":
        return [(name, 0, size)]
    step = serialization.shard_size or SHARD_BYTES
    spans = [(start, min(start + step, size)) for start in range(0, size, step)]
    return [(f"{name}:{start}:{end}", start, end) for start, end in spans]


def hash_type_of(name: str) -> HashType | None:
    """Return the hash type for a name, or None; the reference implementation calls ``blake2b`` ``blake2``."""
    name = "blake2b" if name == "blake2" else name
    return next((kind for kind in _HASH_TYPES if kind == name), None)


def _refuse(error: OSError) -> None:
    raise error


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
        return any(key.verifies_digest(signature, hashlib.new(one.name, message).digest(), one) for one in algorithms)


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
        signed, folder = bundle.manifest, as_location(folder)
        if _has_unsigned_proof(folder, signed):
            ignored = (*signed.serialization.ignore_paths, PROOF_NAME)
            signed = replace(signed, serialization=replace(signed.serialization, ignore_paths=ignored))
            unchecked += (f"{PROOF_NAME}, which was not signed: `glasslog verify` checks it",)
        compare(signed, measure_signed(folder, signed, excluded=excluded), allow_extra=allow_extra)
        unchecked += ("files that are in the folder and were not signed",) if allow_extra else ()
        checked = Checked.REHASHED if checked is Checked.SIGNED else checked
    files = tuple(
        FileFact(name=name, size=size, digests=digests, is_rehashed=folder is not None)
        for name, (size, digests) in bundle.manifest.files().items()
    )
    model = ModelFacts(name=bundle.manifest.name, files=files)  # the subject's digest does not identify a model
    kept, notes = keep_loggable(bundle.envelope.payload) if checked in _SIGNED else ((), ())
    return Imported(
        format="oms",
        checked=checked,
        evidence=(Original.of(data, BUNDLE_MEDIA_TYPE, where),),
        models=(model,),
        statements=kept,
        signers=signing.signers,
        identities=signing.identities,
        unchecked=unchecked,
        notes=notes,
    )


def _has_unsigned_proof(folder: Location, signed: Manifest) -> bool:
    """Return whether a model was published after it was signed, by a signer that did not ignore the proof file."""
    if not folder.is_folder or PROOF_NAME in (*signed.files(), *signed.serialization.ignore_paths):
        return False
    return (folder.read_file(PROOF_NAME, PROOF_BYTES_MAX) or b"").startswith(PROOF_HEADS)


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
    ignored, and so is the proof file, which ``publish`` may write or rewrite later. Passing ``certificates`` (DER, leaf
    first) selects the certificate signing method.

    Raises:
        OperatingError: EXPORT-04 for a key that OMS does not support; the errors of ``measure_folder``.
    """
    if not isinstance(private, ec.EllipticCurvePrivateKey):
        raise OperatingError("EXPORT-04", "OMS supports only ECDSA keys on P-256, P-384 and P-521")
    options = serialization or Serialization()
    folder = as_location(folder)
    if folder.is_folder:
        options = replace(options, ignore_paths=(*options.ignore_paths, PROOF_NAME))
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
