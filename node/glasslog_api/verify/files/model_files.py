"""Read a download's files and tensors without the digest cache, and the files that a model attestation lists."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Sequence
from copy import copy
from dataclasses import dataclass, replace
from hashlib import sha256

from glasslog.bundle.model_proof import ModelProof
from glasslog.claims.index.file_listing import ALGORITHMS, LocalFiles
from glasslog.claims.index.typed_attestation import digest_of
from glasslog.predicates.field_types import File, Resource
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin
from glasslog_api.arguments import OnProgress
from glasslog_api.verify.files.difference_causes import LINK_CODE, explain_pointer
from glasslog_api.verify.search.evidence import Attested
from glasslog_artifacts.files.locations import Location
from glasslog_artifacts.model_layout import STANDARD_WEIGHTS, is_metadata
from glasslog_artifacts.progress_steps import READING_BYTES, count_steps
from glasslog_artifacts.weights.hashing.file_digests import Digest
from glasslog_artifacts.weights.hashing.job import HashedFiles
from glasslog_artifacts.weights.manifest import write_manifest
from glasslog_artifacts.weights.model_digests import MeasureOptions, ModelMeasurement, measure_as
from glasslog_artifacts.weights.model_file_grouping import FILES_FORMAT
from glasslog_artifacts.weights.model_files import list_entries
from glasslog_artifacts.weights.reading_versions import (
    ReadingVersion,
    find_attested_version,
    list_versions,
    newest_version,
)
from glasslog_host.errors import OperatingError, refuse

MAIN_FILE = {"role": "main"}
"""The annotation that marks which ``evidence`` entry names the main weights file, if a folder has several."""

ALL_DIGESTS: tuple[Digest, ...] = ("sha256", "blake3", "tensors")
_FAST_DIGESTS: tuple[Digest, ...] = ("blake3", "tensors")
_MANIFEST_FILES_MIN = 200  # with so many, an attestation may have only the digest of their list, which needs SHA-256


@dataclass(frozen=True, slots=True)
class SearchKeys:
    """The digests by which a log is searched for a download.

    Attributes:
        roots: The content root under each reading version; None if a version gives none.
        digests: Those of the largest file and version 1's root, and with SHA-256 also that of the file manifest.
        identity: A digest of the names and contents of all files.
        has_sha256: Whether these keys also find the attestations that have no BLAKE3 digests.
    """

    roots: Sequence[bytes | None]
    digests: Sequence[bytes]
    identity: bytes
    has_sha256: bool

    @classmethod
    def of(cls, measured: ModelMeasurement, roots: Sequence[bytes | None]) -> SearchKeys:
        """Return the keys of some hashed files."""
        identity = sha256(repr([(file.name.encode(), file.blake3) for file in measured.files]).encode()).digest()
        if not measured.files:
            return cls(roots, [], identity, has_sha256=True)
        largest = max(measured.files, key=lambda file: file.size)
        digests = [largest.blake3, measured.earlier_root]
        if has_sha256 := all(file.sha256 for file in measured.files):
            digests = [largest.sha256, digest_manifest(measured), *digests]
        return cls(roots, list(filter(None, digests)), identity, has_sha256)

    def match(self, file: File | Resource | None) -> bool:
        """Return whether an attested file or manifest has one of the ``digests``."""
        return any(digest_of(file, algorithm) in self.digests for algorithm in ("blake3", "sha256"))


@dataclass(frozen=True, slots=True)
class Reading:
    """Some files with their digests. ``error`` says why their tensors could not be read."""

    measured: ModelMeasurement
    error: OperatingError | None = None


class ModelFiles:
    """The files at a location. They are listed once, and hashed again only if other digests are needed."""

    def __init__(self, location: Location, on_progress: OnProgress, *, follow: bool = False) -> None:
        self.location = location
        self.entries = {entry.name: entry for entry in list_entries(location, follow=follow, skip=is_metadata)}
        self._top_names = {name.partition("/")[0] for name in self.entries}
        self._on_progress, self._follow = on_progress, follow
        self._hashed: dict[frozenset[Digest], HashedFiles] = {}
        self._readings: dict[tuple[frozenset[str], frozenset[Digest], str | None, ReadingVersion], Reading] = {}
        self._searched_versions: Sequence[ReadingVersion] = ()

    def select(self, names: Collection[str]) -> ModelFiles:
        """Return the same folder without its other files. No file is hashed a second time."""
        part = copy(self)
        part.entries = {name: entry for name, entry in self.entries.items() if name in names}
        return part

    def identify(self) -> SearchKeys:
        """Hash the files for a search. SHA-256 is left out if possible, because it is several times slower."""
        self._searched_versions = list_versions()  # from now on, one pass over a file serves all of them
        wanted = ALL_DIGESTS if len(self.entries) >= _MANIFEST_FILES_MIN else _FAST_DIGESTS
        found = [self._read_fetched(version, wanted) for version in self._searched_versions]
        return SearchKeys.of(found[0], list(dict.fromkeys(each.content_root for each in found)))

    def list_model_files(self) -> Collection[str]:
        """Return the files that hold the tensors of the content root. Call ``identify`` first."""
        return self._read_fetched(self._searched_versions[0], _FAST_DIGESTS).model_files

    def add_sha256(self, keys: SearchKeys, attested: Iterable[File]) -> SearchKeys:
        """Return the keys with SHA-256. The files are read again, unless ``attested`` has both digests of each.

        Attested digests only find further candidates, each of which is then compared with the files.
        """
        version = self._searched_versions[0]
        stated = {digest_of(file, "blake3"): digest_of(file, "sha256") for file in attested}
        measured = self._read_fetched(version, _FAST_DIGESTS)
        files = tuple(replace(file, sha256=stated.get(file.blake3)) for file in measured.files)
        completed = SearchKeys.of(replace(measured, files=files), keys.roots)
        return completed if completed.has_sha256 else self.measure_sha256(keys)

    def measure_sha256(self, keys: SearchKeys) -> SearchKeys:
        """Return the keys with SHA-256 digests that are computed from the bytes."""
        return SearchKeys.of(self._read_fetched(self._searched_versions[0], ALL_DIGESTS), keys.roots)

    def describe(self, absent: Collection[str] = ()) -> LocalFiles:
        """Return all digests that were computed so far, for a verdict on an attestation that also lists ``absent``."""
        known = dict[str, File]()
        for file in (file for reading in self._readings.values() for file in reading.measured.files):
            if file.name in self.entries or not self.location.is_folder:  # a single file may have further shards
                earlier = known[file.name].digest if file.name in known else file.digest
                known[file.name] = File(name=file.name, bytes=file.size, digest={**earlier, **file.digest})
        files = list(known.values())
        has_both = bool(files) and all(len(file.digest) == len(ALGORITHMS) for file in files)
        roots = {each.measured.content_root for key, each in self._readings.items() if key[0] <= self.entries.keys()}
        return LocalFiles(absent, files, _digest_listed(files) if has_both else None, sorted(filter(None, roots)))

    def _read_fetched(self, version: ReadingVersion, digests: Collection[Digest]) -> ModelMeasurement:
        """Hash all files, except links that are not followed and pointers to files that were never fetched."""
        names = [name for name, entry in self.entries.items() if entry.problem is None]
        try:
            return self.read(names, digests, None, version).measured
        except OperatingError as error:
            if error.code != "FILE-06":
                raise
            fetched = [name for name in names if explain_pointer(self.location, self.entries[name]) is None]
            if not fetched:
                raise
            return self.read(fetched, digests, None, version).measured

    def check_links(self) -> None:
        """Raise OperatingError FILE-02 if a link was not followed, and so may hide a released file."""
        for entry in self.entries.values():
            if entry.problem is not None and entry.problem.code == LINK_CODE:
                raise entry.problem

    def list_empty_folders(self) -> list[str]:
        """Return the top-level folders that have no file."""
        if self.location.path is None or not self.location.is_folder:
            return []
        others = (path for path in self.location.path.iterdir() if path.name not in self._top_names)
        return sorted(path.name for path in others if path.is_dir() and not is_metadata(f"{path.name}/"))

    def read_weights(self, released: Attested) -> ModelMeasurement:
        """Return the local model's tensors, read from the release's main weights file if it names one."""
        reading = self.read(
            self.entries, {"blake3", "tensors"}, find_main(released.contents), require_version(released)
        )
        if reading.error is not None:
            raise reading.error
        return reading.measured

    def read(
        self, names: Collection[str], digests: Collection[Digest], main: str | None, version: ReadingVersion
    ) -> Reading:
        """Hash some of the files. ``main`` holds the model if it is among them.

        Raises:
            OperatingError: A file cannot be read, or changed meanwhile.
        """
        algorithms = next((known for known in self._hashed if known.issuperset(digests)), frozenset(digests))
        key = (frozenset(names), algorithms, main if main in names else None, version)
        if key not in self._readings:
            self._readings[key] = self._read(*key)
        return self._readings[key]

    def _read(
        self, names: frozenset[str], digests: frozenset[Digest], main: str | None, version: ReadingVersion
    ) -> Reading:
        if not names:
            return Reading(ModelMeasurement(self.location.name, FILES_FORMAT, (), (), ()))
        hashed = self._hashed.setdefault(digests, {})

        def run(main: str | None, *, as_files: bool = False) -> ModelMeasurement:
            unread = sum(self.entries[name].size or 0 for name in names if name not in hashed)
            options = MeasureOptions(
                digests=digests,
                main=main,
                as_files=as_files,
                follow=self._follow,
                skip=lambda name: name not in names,
                on_read=count_steps(self._on_progress, READING_BYTES, unread) if unread else lambda _count: None,
                hashed=dict(hashed) if as_files else hashed,  # a file that is hashed without its tensors is not kept
            )
            return measure_as(self.location, version, self._searched_versions, options)

        def run_for_tensors() -> ModelMeasurement:
            try:
                return run(main)
            except OperatingError as error:
                standard = next((name for name in STANDARD_WEIGHTS if name in names), None)
                if error.code != "MODEL-01" or main is not None or standard is None:
                    raise
                return run(standard)  # among several models, the standard file name wins

        try:
            return Reading(run_for_tensors())
        except OperatingError as error:
            if error.code.startswith(("FILE-01", "FILE-05", "LOCATION-", "EXTRA-")):
                raise
            return Reading(run(None, as_files=True), error)  # a damaged file still has a digest


def require_version(released: Attested) -> ReadingVersion:
    """Return the reading version of a release or a pin.

    Raises:
        OperatingError: VERIFY-08 it is unknown. Other rules would find other tensors, and call honest files changed.
    """
    reading = released.contents.reading
    if (version := find_attested_version(reading)) is None:
        known = f"this glasslog knows only versions up to {newest_version().number}"
        fact = f"the {released.KIND} of {released.title} uses reading version {reading}, and {known}"
        refuse("VERIFY-08", fact, "upgrade glasslog, and verify again")
    return version


def cite_main(measured: ModelMeasurement, main: str) -> Resource:
    """Return the ``evidence`` entry that tells verifiers which file holds the model."""
    digest = next(file.digest for file in measured.files if file.name == main)
    return Resource(name=main, digest=dict(digest), annotations=dict(MAIN_FILE))


def find_main(model: Model | Pin) -> str | None:
    """Return the file that holds the content root, if the attestation names one among several."""
    return next((resource.name for resource in model.evidence if resource.annotations == MAIN_FILE), None)


def digest_manifest(measured: ModelMeasurement) -> bytes:
    """Return the SHA-256 of the manifest that would list these files."""
    return _digest_listed(File(name=file.name, bytes=file.size, digest=dict(file.digest)) for file in measured.files)


def _digest_listed(files: Iterable[File]) -> bytes:
    return sha256(write_manifest(tuple(sorted(files, key=lambda file: file.name.encode())))).digest()


def list_attested(model: Model | Pin, proof: ModelProof | None) -> dict[str, File] | None:
    """Return the attested files, from the attestation or its manifest; None if neither is at hand."""
    files: Sequence[File] = model.files
    if model.manifest is not None:
        manifest = None if proof is None else proof.attachment(digest_of(model.manifest, "sha256"))
        files = () if manifest is None else _parse_manifest(manifest)
    return {file.name: file for file in files if not is_metadata(file.name)} or None


def _parse_manifest(data: bytes) -> list[File]:
    try:
        return [
            File(
                name=str(row["name"]),
                bytes=int(row["bytes"]),
                digest={name: bytes.fromhex(digest) for name, digest in row["digest"].items()},
            )
            for row in map(json.loads, data.splitlines())
        ]
    except (AttributeError, KeyError, OverflowError, RecursionError, TypeError, ValueError) as error:
        fact = f"the file manifest that the publisher attested is malformed ({type(error).__name__})"
        raise OperatingError("VERIFY-08", fact, "ask the publisher to publish the model again") from error
