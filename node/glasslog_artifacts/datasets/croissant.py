"""Select the files that a Croissant description names, and verify its declared digests (D10).

The caller parses the description, with ``glasslog_lab.formats.croissant_input``. Nothing is downloaded. An invalid
digest (a URL, a wrong length, one repeated digit) is reported as declared and unverified.
"""

from __future__ import annotations

import fnmatch
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path, PurePosixPath
from unicodedata import normalize

from glasslog_artifacts.file_names import UnicodeNames


@dataclass(frozen=True, slots=True, kw_only=True)
class DescribedFile:
    """A Croissant FileObject.

    ``path`` is relative to the description, or None for a remote file or one inside an archive. ``address`` is the raw
    ``contentUrl``. ``stated`` has the sha256 and md5 values as written, and ``digests`` only the valid ones.
    """

    identifier: str
    name: str
    address: str | None
    path: str | None
    inside: tuple[str, ...]
    size: int | None
    stated: tuple[tuple[str, str], ...]
    digests: Mapping[str, str]


@dataclass(frozen=True, slots=True, kw_only=True)
class DescribedSet:
    """A Croissant FileSet: glob patterns relative to the description or to the ``inside`` containers."""

    identifier: str
    includes: tuple[str, ...]
    excludes: tuple[str, ...]
    inside: tuple[str, ...]


class DigestCheck(StrEnum):
    """The result of checking a declared digest."""

    VERIFIED = "verified"
    VERIFIED_MD5 = "verified by MD5, which can be forged"
    MISMATCH = "mismatch"
    UNVERIFIED = "declared, unverified"


@dataclass(frozen=True, slots=True)
class DeclaredFile:
    """A file that a description declares, with the result of its digest check; ``why`` explains a failure."""

    name: str
    address: str | None
    digests: tuple[tuple[str, str], ...]
    checked: DigestCheck
    why: str | None


@dataclass(frozen=True, slots=True)
class Croissant:
    """A Croissant description: its path, its bytes, and the files and file sets that it lists."""

    path: Path
    data: bytes
    files: tuple[DescribedFile, ...]
    sets: tuple[DescribedSet, ...]

    def select(self, names: Iterable[str]) -> frozenset[str]:
        """Return the paths among ``names`` that the description lists as dataset files."""
        paths = {place for entry in self.files for place in _list_places(entry)}
        spellings = UnicodeNames(paths)
        return frozenset(
            name
            for name in names
            if spellings.find(name) in paths
            or any(_matches(name, entry.includes) and not _matches(name, entry.excludes) for entry in self.sets)
        )

    @property
    def wants_md5(self) -> frozenset[str]:
        """The files for which only an MD5 is declared, in both Unicode normalisations of their names."""
        paths = {place for entry in self.files if set(entry.digests) == {"md5"} for place in _list_places(entry)}
        return frozenset(paths | {normalize(form, path) for path in paths for form in ("NFC", "NFD")})

    def check(self, read: Mapping[str, Mapping[str, bytes]]) -> tuple[DeclaredFile, ...]:
        """Check every declared digest against ``read``, the computed digests by file name."""
        spellings = UnicodeNames(read)
        found = list[DeclaredFile]()
        for entry in self.files:
            own = (read.get(spellings.find(place)) for place in _list_places(entry))
            checked, why = _check_digests(entry, next((digests for digests in own if digests is not None), None))
            found.append(DeclaredFile(entry.identifier, entry.address, entry.stated, checked, why))
        for file_set in self.sets:
            why = "a file set, for which Croissant has no digest"
            found.append(DeclaredFile(file_set.identifier, None, (), DigestCheck.UNVERIFIED, why))
        return tuple(found)


def _list_places(entry: DescribedFile) -> tuple[str, ...]:
    """Return a file's possible paths: its URL decoded, and undecoded for a name that only looks escaped."""
    if entry.path is None or entry.address is None:
        return ()
    return tuple(dict.fromkeys((entry.path, PurePosixPath(entry.address).as_posix())))


def _check_digests(entry: DescribedFile, own: Mapping[str, bytes] | None) -> tuple[DigestCheck, str | None]:
    if entry.path is None:
        return DigestCheck.UNVERIFIED, "the file is not stored next to the Croissant description"
    if own is None:
        return DigestCheck.UNVERIFIED, "the file is not there"
    if not entry.digests:
        return DigestCheck.UNVERIFIED, "the declared value is not a digest" if entry.stated else "no digest is declared"
    for algorithm, text in entry.digests.items():
        if algorithm in own and own[algorithm].hex() != text:
            return DigestCheck.MISMATCH, f"the {algorithm} of the file is {own[algorithm].hex()}"
    if not entry.digests.keys() & own.keys():
        return DigestCheck.UNVERIFIED, f"only its {' and '.join(entry.digests)} is declared, which was not computed"
    return (DigestCheck.VERIFIED if "sha256" in entry.digests else DigestCheck.VERIFIED_MD5), None


def _matches(name: str, patterns: Sequence[str]) -> bool:
    return any(fnmatch.fnmatchcase(name, pattern) for pattern in patterns)
