"""Compare the files that two attestations list, by name and by digest (verdict.md, VD1 and VD8).

An author chooses both digests of a file, and ``verify`` checks only one of them against the bytes: the *binding* one.
The other may be false, so no comparison here lets it help its author.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Literal

from glasslog.claims.index.typed_attestation import digest_of
from glasslog.predicates.field_types import File
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin

type Algorithm = Literal["sha256", "blake3"]
ALGORITHMS: tuple[Algorithm, ...] = ("sha256", "blake3")


def find_binding(files: Iterable[File]) -> Algorithm:
    """Return the algorithm by which ``verify`` compares these files with a download. BLAKE3 is the faster one."""
    return "blake3" if all("blake3" in file.digest for file in files) else "sha256"


def compare_digests(one: File, other: File) -> set[bool]:
    """Return whether two files' digests are equal, for each algorithm that both have."""
    pairs = ((digest_of(one, algorithm), digest_of(other, algorithm)) for algorithm in ALGORITHMS)
    return {ours == theirs for ours, theirs in pairs if ours and theirs}


@dataclass(frozen=True)
class LocalFiles:
    """What a reader knows about a download that matches an attestation.

    Attributes:
        absent: The listed files that it lacks.
        measured: Its files, with the digests that the reader computed from their bytes.
        manifest: The digest of the manifest that would list them, if the reader computed both digests.
        roots: The content roots that the reader computed. The attestation may omit them.
    """

    absent: Collection[str] = ()
    measured: Sequence[File] = ()
    manifest: bytes | None = None
    roots: Sequence[bytes] = ()

    def correct(self, listed: File) -> File:
        """Return a listed file, with its measured digests beside or instead of those that nobody checked."""
        # The name decides if it can, because a false digest may be that of another file. A single file may be renamed.
        candidates = [self._by_name[listed.name]] if listed.name in self._by_name else self.measured
        same = next((file for file in candidates if True in compare_digests(file, listed)), None)
        return listed if same is None else replace(listed, digest={**listed.digest, **same.digest})

    @cached_property
    def _by_name(self) -> dict[str, File]:
        return {file.name: file for file in self.measured}


NO_DOWNLOAD = LocalFiles()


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
    def of(cls, contents: Model | Pin, local: LocalFiles = NO_DOWNLOAD) -> Listing:
        """Return the listing of an attestation, corrected by what is known about a download of it."""
        files = {file.name: local.correct(file) for file in contents.files} if contents.manifest is None else {}
        commit = contents.commit if isinstance(contents, Pin) else None
        return cls(files, digest_of(contents.manifest, "sha256"), commit, local.absent)

    def __bool__(self) -> bool:
        """Return whether anything is listed."""
        return bool(self.files or self.manifest)

    @cached_property
    def binding(self) -> Algorithm:
        """The algorithm by which ``verify`` compares the files."""
        return find_binding(self.files.values())

    def _count(self, algorithm: Algorithm) -> Counter[bytes]:
        return Counter(filter(None, (digest_of(file, algorithm) for file in self.files.values())))

    @cached_property
    def _complete(self) -> set[Algorithm]:
        """The algorithms under which every file has a digest."""
        return {each for each in ALGORITHMS if self.files and self._count(each).total() == len(self.files)}

    @cached_property
    def _pairs(self) -> set[tuple[bytes, bytes]]:
        pairs = ((digest_of(file, "sha256"), digest_of(file, "blake3")) for file in self.files.values())
        return {(first, second) for first, second in pairs if first and second}

    def _lacks_digests_of(self, other: Listing) -> bool:
        return any(other._count(each) - self._count(each) for each in self._complete)

    def contradicts(self, other: Listing) -> bool:
        """Return whether a file of each has one digest in common and differs in the other, so that one is false."""
        new = other._pairs - self._pairs
        return any(not {ours[at] for ours in self._pairs}.isdisjoint(theirs[at] for theirs in new) for at in (0, 1))

    def matches(self, other: Listing) -> bool:
        """Return whether both have the same manifest, or the same files by either digest, under any names."""
        if self.manifest is not None or other.manifest is not None:
            return self.manifest == other.manifest
        return any(self._count(each) == other._count(each) for each in self._complete & other._complete)

    def agrees(self, other: Listing) -> bool | None:
        """Return whether both have the same files by all digests that they share; None if they share no algorithm."""
        if self.manifest is not None or other.manifest is not None:
            return self.manifest == other.manifest
        if self._lacks_digests_of(other) or other._lacks_digests_of(self):
            return False
        if not self._complete or not other._complete:  # such digests pair no files, so only an exact copy agrees
            return self.files == other.files
        if len(self.files) != len(other.files) or self.contradicts(other):
            return False
        return True if self._complete & other._complete else None

    def confirms(self, other: Listing, names: Iterable[str]) -> bool:
        """Return whether both list these files with equal digests, among them the one that binds the other listing."""
        return all(
            name in self.files
            and name in other.files
            and compare_digests(self.files[name], other.files[name]) == {True}
            and digest_of(self.files[name], other.binding) == digest_of(other.files[name], other.binding)
            for name in names
        )

    def covers(self, other: Listing) -> bool:
        """Return whether approving these files again also approves the other ones, despite a withdrawal (VD8)."""
        if self.manifest is not None or other.manifest is not None:
            return self.manifest == other.manifest
        if not self.confirms(other, (name for name in other.files if name in self.files or name not in other.absent)):
            return False
        # A missing file, such as a chat template, can change the model. Only the commit shows a mere selection.
        is_same_commit = self.commit is not None and self.commit == other.commit
        return is_same_commit or self.files.keys() <= other.files.keys()
