"""The interface of the destinations of ``publish --to``, and the check for files that are in the way."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from glasslog.bundle.model_proof import PROOF_BYTES_MAX
from glasslog_api.publish.unintended_files import list_names
from glasslog_artifacts.files.locations import Location
from glasslog_artifacts.model_layout import is_metadata
from glasslog_artifacts.weights.model_digests import measure
from glasslog_artifacts.weights.model_files import HashedFile, Progress, list_entries
from glasslog_host.errors import refuse

_PROOF_START = b"glasslog/model-proof/"
_PROOF_START_BYTES = 64


@dataclass(frozen=True, slots=True, kw_only=True)
class ReleaseCopy:
    """The files to copy.

    Attributes:
        title: The release's ``NAME@VERSION``.
        files: Each file's size and digests, by its name.
        paths: Where each file is stored.
        proof_name: The name of the proof file.
        is_folder: False for a model that is a single file, which may have other files beside it.
    """

    title: str
    files: Mapping[str, HashedFile]
    paths: Mapping[str, Path]
    proof_name: str
    is_folder: bool


class Destination(Protocol):
    """A place to which a release is copied. ``text`` is its path or URL."""

    text: str

    def check(self, release: ReleaseCopy) -> None:
        """Refuse a destination at which the copy would overwrite other files or fail to verify. Change nothing."""

    def prepare(self) -> None:
        """Create the destination if necessary, and check that it can be written."""

    def write(self, release: ReleaseCopy, proof: bytes, on_written: Progress) -> str:
        """Copy the files that the destination lacks, and the proof; return the path or URL of the result."""
        ...


def is_proof_file(start: bytes) -> bool:
    """Return whether a file that starts with these bytes is a proof file, which ``publish`` may replace."""
    return _PROOF_START in start[:_PROOF_START_BYTES]


def find_copied(location: Location, release: ReleaseCopy, *, ignored: Collection[str] = ()) -> set[str]:
    """Return the released files that a folder or bucket already has, such as after an interrupted copy.

    Raises:
        OperatingError: PUBLISH-10 it has other files, or other content under a released name.
    """
    entries = [entry for entry in list_entries(location, skip=is_metadata) if entry.name not in ignored]
    check_no_others(location.text, release, [entry.name for entry in entries])
    present = {entry.name: entry.size for entry in entries if entry.name in release.files}
    alike = {name for name, size in present.items() if size == release.files[name].size}
    copied = set[str]()
    if alike:
        found = measure(location, digests=["sha256"], as_files=True, skip=lambda name: name not in alike)
        copied = {file.name for file in found.files if file.sha256 == release.files[file.name].sha256}
    differing = sorted(present.keys() - copied)
    proof = location.read_file(release.proof_name, PROOF_BYTES_MAX)
    if proof is not None and not is_proof_file(proof):
        differing.append(release.proof_name)
    check_none_overwritten(location.text, differing)
    return copied


def check_no_others(where: str, release: ReleaseCopy, names: Collection[str]) -> None:
    """Refuse a destination with files that are not released, because ``verify`` would call them added."""
    others = [name for name in names if name not in release.files and not is_metadata(name)]
    if others and release.is_folder:
        fact = f"{where} has files that are not in the release, so the copy would not verify: {list_names(others)}"
        step = "give --to an empty destination, remove these files from it, or add them to the model's folder"
        refuse("PUBLISH-10", fact, step)


def check_none_overwritten(where: str, differing: Collection[str]) -> None:
    """Refuse a destination that has other content under the names of released files."""
    if differing:
        fact = f"{where} has other files under these names, which the copy would overwrite: {list_names(differing)}"
        refuse("PUBLISH-10", fact, "give --to an empty destination, or remove these files from it")
