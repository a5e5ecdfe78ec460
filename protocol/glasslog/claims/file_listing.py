"""Compare the files that two attestations list, by name and by digest (verdict.md, VD1 and VD8).

An author chooses both digests of a file, and ``verify`` checks only one of them against the bytes: the *binding* one.
The other may be false, so no comparison here lets it help its author.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import Literal, TypeAlias

from glasslog.claims.typed_attestation import digest_of
from glasslog.predicates.field_types import File
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin

Algorithm: TypeAlias = Literal["sha256", "blake3"]
ALGORITHMS: tuple[Algorithm, ...] = ("sha256", "blake3")


def find_binding(files: Iterable[File]) -> Algorithm:
    """Return the algorithm by which ``verify`` compares these files with a download. BLAKE3 is the faster one."""
    return "blake3" if all("blake3" in file.digest for file in files) else "sha256"


def compare_digests(one: File, other: File) -> set[bool]:
    """Return whether two files' digests are equal, for each algorithm that both have."""
    pairs = ((digest_of(one, algorithm), digest_of(other, algorithm)) for algorithm in ALGORITHMS)
    return {ours == theirs for ours, theirs in pairs if ours and theirs}


@dataclass(frozen=True)
class Listing:
    """The files that a pin or a model attestation lists. It is false if it has neither files nor a manifest.

    Attributes:
        files: The files by name; none beside a manifest, because ``verify`` then reads only that.
        manifest: The SHA-256 of the manifest.
        commit: The commit of a pin.
        absent: The listed files that a download lacks.
    """

    files: Mapping[str, File] = field(default_factory=dict[str, File])
    manifest: bytes | None = None
    commit: str | None = None
    absent: Collection[str] = ()

    @classmethod
    def of(cls, contents: Model | Pin, absent: Collection[str] = ()) -> Listing:
        """Return the listing of an attestation."""
        files = {file.name: file for file in contents.files} if contents.manifest is None else {}
        commit = contents.commit if isinstance(contents, Pin) else None
        return cls(files, digest_of(contents.manifest, "sha256"), commit, absent)

    def __bool__(self) -> bool:
        """Return whether anything is listed."""
        return bool(self.files or self.manifest)

    @cached_property
    def binding(self) -> Algorithm:
        """The algorithm by which ``verify`` compares the files."""
        return find_binding(self.files.values())

    def confirms(self, other: Listing, names: Iterable[str]) -> bool:
        """Return whether both list these files with equal digests, among them the one that binds the other listing."""
        return all(
            name in self.files
            and name in other.files
            and compare_digests(self.files[name], other.files[name]) == {True}
            and digest_of(self.files[name], other.binding) == digest_of(other.files[name], other.binding)
            for name in names
        )

    def covers(self, other: Listing, withdrawn: Listing) -> bool:
        """Return whether approving these files again also approves the other ones, despite a withdrawal (VD8)."""
        if self.manifest is not None or other.manifest is not None:
            return self.manifest == other.manifest
        if not self.confirms(other, (name for name in other.files if name in self.files or name not in other.absent)):
            return False
        # The other files may be a selection from these. But a deleted file may be the very reason for the withdrawal.
        is_same_commit = self.commit is not None and self.commit == other.commit
        return is_same_commit or self.files.keys() - other.files.keys() <= withdrawn.files.keys()
