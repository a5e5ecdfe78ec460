"""Select the files that a Croissant description names, and verify its declared digests (D10).

``glasslog_lab._formats.croissant`` parses the description. Nothing is downloaded. An invalid digest (a URL, a wrong
length, one repeated digit) is reported as declared and unverified.
"""

from __future__ import annotations

import fnmatch
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path, PurePosixPath
from typing import TYPE_CHECKING
from unicodedata import normalize

from glasslog_host.errors import refuse
from glasslog_host.files.file_io import read_small
from glasslog_host.text_files import quote
from glasslog_lab._file_names import UnicodeNames

if TYPE_CHECKING:
    from glasslog_lab._formats.croissant import DescribedFile, Description

_BYTES_MAX = 16 << 20
_PATTERNS_MAX = 1_000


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
    """A Croissant description: its file name, its bytes and its parsed content."""

    name: str
    data: bytes
    read: Description

    def select(self, names: Iterable[str]) -> frozenset[str]:
        """Return the paths among ``names`` that the description lists as dataset files."""
        paths = {place for entry in self.read.files for place in _list_places(entry)}
        spellings = UnicodeNames(paths)
        return frozenset(
            name
            for name in names
            if spellings.find(name) in paths
            or any(_matches(name, entry.includes) and not _matches(name, entry.excludes) for entry in self.read.sets)
        )

    @property
    def wants_md5(self) -> frozenset[str]:
        """The files for which only an MD5 is declared, in both Unicode normalisations of their names."""
        paths = {place for entry in self.read.files if set(entry.digests) == {"md5"} for place in _list_places(entry)}
        return frozenset(paths | {normalize(form, path) for path in paths for form in ("NFC", "NFD")})

    def check(self, read: Mapping[str, Mapping[str, bytes]]) -> tuple[DeclaredFile, ...]:
        """Check every declared digest against ``read``, the computed digests by file name."""
        spellings = UnicodeNames(read)
        found = list[DeclaredFile]()
        for entry in self.read.files:
            own = (read.get(spellings.find(place)) for place in _list_places(entry))
            checked, why = _check_digests(entry, next((digests for digests in own if digests is not None), None))
            found.append(DeclaredFile(entry.identifier, entry.address, entry.stated, checked, why))
        for file_set in self.read.sets:
            why = "a file set, for which Croissant has no digest"
            found.append(DeclaredFile(file_set.identifier, None, (), DigestCheck.UNVERIFIED, why))
        return tuple(found)


def open_croissant(path: Path) -> Croissant:
    """Read a description from a file; raises as ``read_croissant``, FILE-01 or FILE-09."""
    return read_croissant(path.name, read_small(path, _BYTES_MAX))


def read_croissant(name: str, data: bytes) -> Croissant:
    """Parse a description; raises OperatingError DATA-24 for too many patterns, or IMPORT-nn."""
    from glasslog_lab._formats.croissant import read_description

    read = read_description(data, quote(name))
    if sum(len(entry.includes) + len(entry.excludes) for entry in read.sets) > _PATTERNS_MAX:
        refuse("DATA-24", f"{quote(name)} has more than {_PATTERNS_MAX} patterns of file names")
    return Croissant(name, data, read)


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
