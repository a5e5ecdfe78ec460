"""Compare the files and tensors at a location with a model attestation, without using the digest cache."""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass
from hashlib import sha256
from typing import Any

from glasslog.bundle.model_proof import ModelProof
from glasslog.claims.logged_releases import LoggedRelease
from glasslog.claims.typed_attestation import digest_of
from glasslog.errors import ProtocolError
from glasslog.predicates.field_types import File, Resource
from glasslog.predicates.model import Model
from glasslog.tensors import Tensor, content_root, decode_list
from glasslog_api.arguments import OnProgress
from glasslog_api.verify.result import Reason
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote
from glasslog_lab._locations import STANDARD_WEIGHTS, Location, is_metadata
from glasslog_lab._progress import READING_BYTES, count_steps
from glasslog_lab._weights.attestation import write_manifest
from glasslog_lab._weights.hashing.file_digests import Digest
from glasslog_lab._weights.model_digests import ModelMeasurement, measure
from glasslog_lab._weights.model_files import list_entries

MAIN_FILE = {"role": "main"}
"""The annotation that marks which ``evidence`` entry names the main weights file, if a folder has several."""

DOWNLOAD_AGAIN = "do not load it; download it again from the publisher"
_ALL_DIGESTS: tuple[Digest, ...] = ("sha256", "blake3", "tensors")
_LFS_POINTER = b"version https://git-lfs"
_LFS_POINTER_BYTES_MAX = 1_024


@dataclass(frozen=True, slots=True)
class _Reading:
    """The result of one pass over the files. ``error`` says why their tensors could not be read."""

    measured: ModelMeasurement
    error: OperatingError | None = None


class ModelFiles:
    """The files at a location. They are listed once, and hashed again only if other digests are needed."""

    def __init__(self, location: Location, on_progress: OnProgress) -> None:
        self.location = location
        self.entries = {entry.name: entry for entry in list_entries(location, skip=is_metadata)}
        self._on_progress = on_progress
        self._readings: list[tuple[frozenset[str], frozenset[Digest], str | None, _Reading]] = []

    def identify(self) -> tuple[bytes | None, list[bytes]]:
        """Return the content root, and other digests to search a log by: largest file, legacy root, file manifest."""
        names = [name for name, entry in self.entries.items() if entry.problem is None]
        if not names:
            return None, []
        try:
            measured = self._read(names, _ALL_DIGESTS, None).measured
        except OperatingError as error:
            fetched = [name for name in names if not self._is_lfs_pointer(name)] if error.code == "FILE-06" else []
            if not fetched:
                raise
            measured = self._read(fetched, _ALL_DIGESTS, None).measured
        largest = max(measured.files, key=lambda file: file.size)
        return measured.content_root, [
            *filter(None, [largest.sha256, measured.earlier_root]),
            _digest_manifest(measured),
        ]

    def compare(self, released: LoggedRelease, proof: ModelProof | None) -> list[Reason]:
        """Return every difference from a release: files that are changed, added or missing, and other tensors."""
        attested = _list_attested(released.model.predicate, proof)
        if attested is None:
            return self._compare_without_list(released, proof)
        if not self.location.is_folder and len(attested) == len(self.entries) == 1:  # a single file may be renamed
            attested = dict(zip(self.entries, attested.values(), strict=True))
        reasons = self._compare_listing(attested)
        differing = {reason.file for reason in reasons}
        names = [name for name in attested if name not in differing]
        algorithm: Digest = "blake3" if all("blake3" in file.digest for file in attested.values()) else "sha256"
        reading = self._read(names, {algorithm, "tensors"}, _find_main(released.model.predicate)) if names else None
        for file in () if reading is None else reading.measured.files:
            if file.digest[algorithm] != attested[file.name].digest.get(algorithm):
                fact = f"{quote(file.name)} was changed: its {algorithm} digest is not the published one"
                reasons.append(Reason("file-changed", fact, DOWNLOAD_AGAIN, file.name))
        if reading is not None and not (reasons and reading.measured.content_root is None):
            # Also when all files match: the lineage is about the content root, so it must be the root of these files.
            reasons += self._compare_tensors(released, proof, reading, files_match=not reasons)
        else:
            with suppress(OperatingError):  # already refused; the tensors may show that the proof is for another model
                found = self._compare_tensors(released, proof, _Reading(self.read_weights(released)))
                reasons += [reason for reason in found if reason.code == "other-model"]
        return sorted(reasons, key=lambda reason: reason.code != "other-model")

    def compare_weights(self, released: LoggedRelease, proof: ModelProof | None) -> list[Reason]:
        """Return the reason for refusal if the local tensors differ from a release's, regardless of file format."""
        if released.root is None:
            fact = f"{released.title} was published without readable tensors, so there are no weights to compare"
            refuse("VERIFY-08", fact, "leave out --weights-only")
        measured = self.read_weights(released)
        contents = {tensor.content for tensor in (*measured.tensors, *measured.optimizer)}
        attested = {
            file.digest.get("blake3") for file in (_list_attested(released.model.predicate, proof) or {}).values()
        }
        added = [  # such as an adapter, which from_pretrained would apply
            Reason(
                "file-added", f"{quote(file.name)} holds further weights", "do not load it; remove the file", file.name
            )
            for file in measured.files
            if file.blake3 not in attested and any(stored.tensor.content not in contents for stored in file.tensors)
        ]
        return self._compare_tensors(released, proof, _Reading(measured)) or added

    def read_weights(self, released: LoggedRelease) -> ModelMeasurement:
        """Return the local model's tensors, read from the release's main weights file if it names one."""
        main = _find_main(released.model.predicate)
        reading = self._read(self.entries, {"blake3", "tensors"}, main if main in self.entries else None)
        if reading.error is not None:
            raise reading.error
        return reading.measured

    def _compare_listing(self, attested: dict[str, File]) -> list[Reason]:
        reasons: list[Reason] = []
        for name in sorted(attested.keys() | self.entries.keys()):
            entry, file = self.entries.get(name), attested.get(name)
            if entry is None:
                reasons.append(Reason("file-missing", f"{quote(name)} is missing", DOWNLOAD_AGAIN, name))
            elif file is None:
                step = "do not load it; remove the file, or download the model again into an empty folder"
                reasons.append(Reason("file-added", f"{quote(name)} was added: it is not in the release", step, name))
            elif entry.problem is not None:
                fact = f"{quote(name)} is not the published file: {entry.problem.fact}"
                reasons.append(Reason("file-changed", fact, DOWNLOAD_AGAIN, name))
            elif entry.size != file.bytes and self._is_lfs_pointer(name):
                fact = f"{quote(name)} is a Git LFS pointer: its content was not downloaded"
                reasons.append(Reason("file-missing", fact, "run `git lfs pull` in the model's folder", name))
            elif entry.size != file.bytes:
                fact = f"{quote(name)} was changed: it has {entry.size:,} bytes, and {file.bytes:,} were published"
                reasons.append(Reason("file-changed", fact, DOWNLOAD_AGAIN, name))
        return reasons

    def _is_lfs_pointer(self, name: str) -> bool:
        is_small = (self.entries[name].size or 0) <= _LFS_POINTER_BYTES_MAX
        return is_small and (self.location.read_file(name, _LFS_POINTER_BYTES_MAX) or b"").startswith(_LFS_POINTER)

    def _compare_without_list(self, released: LoggedRelease, proof: ModelProof | None) -> list[Reason]:
        """Compare the files by their manifest's digest; the log has nothing else for a model with very many files."""
        if released.model.predicate.manifest is None:
            fact = f"the attestation of {released.title} lists no files"
            refuse("VERIFY-08", fact, "compare its tensors alone with --weights-only")
        if self.entries and not any(entry.problem for entry in self.entries.values()):
            reading = self._read(self.entries, _ALL_DIGESTS, _find_main(released.model.predicate))
            if _digest_manifest(reading.measured) == digest_of(released.model.predicate.manifest, "sha256"):
                return self._compare_tensors(released, proof, reading, files_match=True)
        fact = f"a file was changed, added or removed: the list of files is not that of {released.title}"
        return [Reason("files-differ", fact, "do not load it; with its glasslog.proof, verify names the file")]

    def _compare_tensors(
        self, released: LoggedRelease, proof: ModelProof | None, reading: _Reading, *, files_match: bool = False
    ) -> list[Reason]:
        root, measured = released.root, reading.measured
        if root is None or root == measured.content_root:
            return []
        # A version 1 root may cover only a side file; then only the file digests can confirm the weights.
        if root == measured.earlier_root and (files_match or measured.earlier_covers_weights):
            return []
        if reading.error is not None:
            raise reading.error
        published = _read_tensor_list(proof, root)
        if not measured.tensors:
            fact = f"{self.location} has no tensors that can be read: {measured.no_root}".removesuffix(": ")
            return [Reason("weights-changed", fact, DOWNLOAD_AGAIN)]
        if published is None:
            return [Reason("weights-changed", f"the tensors are not those of {released.title}", DOWNLOAD_AGAIN)]
        step = "do not load it; the weights were altered or the proof is another model's, so download both again"
        names = sorted({tensor.name for tensor in {*published} ^ {*measured.tensors}})
        if {*published}.isdisjoint(measured.tensors):
            return [Reason("other-model", f"the proof is for {released.title}, and no tensor here matches it", step)]
        count = len({tensor.name for tensor in (*published, *measured.tensors)})
        fact = f"{len(names):,} of {count:,} tensors differ from {released.title}, first {quote(names[0])}"
        fact += "; the proof may be for a related model"
        if len(names) == 1:
            fact = f"1 of {count:,} tensors differs from {released.title}: {quote(names[0])}"
        return [Reason("weights-changed", fact, step)]

    def _read(self, names: Collection[str], digests: Collection[Digest], main: str | None) -> _Reading:
        selected, algorithms = frozenset(names), frozenset(digests)
        for known_names, known_algorithms, known_main, known in self._readings:
            if known_names == selected and algorithms <= known_algorithms and known_main == main:
                return known

        def run(**options: Any) -> ModelMeasurement:  # noqa: ANN401  passed to measure
            return measure(
                self.location, skip=lambda name: name not in selected, on_read=self._count(selected), **options
            )

        def run_for_tensors() -> ModelMeasurement:
            try:
                return run(digests=algorithms, main=main)
            except OperatingError as error:
                standard = next((name for name in STANDARD_WEIGHTS if name in selected), None)
                if error.code != "MODEL-01" or main is not None or standard is None:
                    raise
                return run(digests=algorithms, main=standard)  # among several models, the standard file name wins

        try:
            reading = _Reading(run_for_tensors())
        except OperatingError as error:
            if error.code.startswith(("FILE-01", "FILE-05", "LOCATION-", "EXTRA-")):
                raise
            reading = _Reading(run(digests=algorithms, as_files=True), error)  # a damaged file still has a digest
        self._readings.append((selected, algorithms, main, reading))
        return reading

    def _count(self, names: Collection[str]) -> Callable[[int], None]:
        return count_steps(self._on_progress, READING_BYTES, sum(self.entries[name].size or 0 for name in names))


def cite_main(measured: ModelMeasurement, main: str) -> Resource:
    """Return the ``evidence`` entry that tells verifiers which file holds the model."""
    digest = next(file.digest for file in measured.files if file.name == main)
    return Resource(name=main, digest=dict(digest), annotations=dict(MAIN_FILE))


def _find_main(model: Model) -> str | None:
    return next((resource.name for resource in model.evidence if resource.annotations == MAIN_FILE), None)


def _digest_manifest(measured: ModelMeasurement) -> bytes:
    files = sorted(measured.files, key=lambda file: file.name.encode())
    listed = tuple(File(name=file.name, bytes=file.size, digest=dict(file.digest)) for file in files)
    return sha256(write_manifest(listed)).digest()


def _list_attested(model: Model, proof: ModelProof | None) -> dict[str, File] | None:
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


def _read_tensor_list(proof: ModelProof | None, root: bytes) -> Sequence[Tensor] | None:
    """Return the proof file's tensor list if it has the attested root.

    The list only serves to name differing tensors.
    """
    try:
        tensors = [] if proof is None else decode_list(proof.tensors)
    except ProtocolError:
        return None
    return tensors if tensors and content_root(tensors) == root else None
