"""The files that a Croissant description names, and what becomes of the digests it declares (D10).

The description is read by ``glasslog_lab.formats.croissant``; here its files are held against bytes. Nothing is
fetched. A digest that is none (an address, another length, one digit over and over) is kept as declared.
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
from glasslog_host.files import read_small
from glasslog_host.text_files import quote
from glasslog_lab.names import Spellings

if TYPE_CHECKING:
    from glasslog_lab.formats.croissant import DescribedFile, Description

_BYTES_MAX = 16 << 20
_PATTERNS_MAX = 1_000


class DigestCheck(StrEnum):
    """What became of a declared digest."""

    VERIFIED = "verified"
    VERIFIED_MD5 = "verified by MD5, which can be forged"
    MISMATCH = "mismatch"
    UNVERIFIED = "declared, unverified"


@dataclass(frozen=True, slots=True)
class DeclaredFile:
    """A file that a description declares, and what became of its digests; ``why`` says more where they do not match."""

    name: str
    address: str | None
    digests: tuple[tuple[str, str], ...]
    checked: DigestCheck
    why: str | None


@dataclass(frozen=True, slots=True)
class Croissant:
    """A description, its bytes and the name of its file."""

    name: str
    data: bytes
    read: Description

    def select(self, names: Iterable[str]) -> frozenset[str]:
        """Return those of the names, paths below the description, that are files of the data set."""
        paths = {place for one in self.read.files for place in _list_places(one)}
        spellings = Spellings(paths)
        return frozenset(
            name
            for name in names
            if spellings.find(name) in paths
            or any(_matches(name, one.includes) and not _matches(name, one.excludes) for one in self.read.sets)
        )

    @property
    def wants_md5(self) -> frozenset[str]:
        """The files that only an MD5 is declared of, in each spelling that a system may give their names."""
        paths = {place for one in self.read.files if set(one.digests) == {"md5"} for place in _list_places(one)}
        return frozenset(paths | {normalize(form, path) for path in paths for form in ("NFC", "NFD")})

    def check(self, read: Mapping[str, Mapping[str, bytes]]) -> tuple[DeclaredFile, ...]:
        """Return what became of every declared digest; ``read`` has the digests of the files read, by name."""
        spellings = Spellings(read)
        found = list[DeclaredFile]()
        for one in self.read.files:
            own = (read.get(spellings.find(place)) for place in _list_places(one))
            checked, why = _judge(one, next((digests for digests in own if digests is not None), None))
            found.append(DeclaredFile(one.identifier, one.address, one.stated, checked, why))
        for among in self.read.sets:
            why = "a set of files, which Croissant has no digest for"
            found.append(DeclaredFile(among.identifier, None, (), DigestCheck.UNVERIFIED, why))
        return tuple(found)


def open_croissant(path: Path) -> Croissant:
    """Return the description in a file; raises as ``read_croissant``, FILE-01 or FILE-09."""
    return read_croissant(path.name, read_small(path, _BYTES_MAX))


def read_croissant(name: str, data: bytes) -> Croissant:
    """Return a description.

    Raises:
        OperatingError: DATA-24 too many patterns; IMPORT-nn as ``read_description``.
    """
    from glasslog_lab.formats.croissant import read_description

    read = read_description(data, quote(name))
    if sum(len(one.includes) + len(one.excludes) for one in read.sets) > _PATTERNS_MAX:
        refuse("DATA-24", f"{quote(name)} has more than {_PATTERNS_MAX} patterns of file names")
    return Croissant(name, data, read)


def _list_places(one: DescribedFile) -> tuple[str, ...]:
    """Return where a file may lie: at its address as a path, or under a name that only looks escaped."""
    if one.path is None or one.address is None:
        return ()
    return tuple(dict.fromkeys((one.path, PurePosixPath(one.address).as_posix())))


def _judge(one: DescribedFile, own: Mapping[str, bytes] | None) -> tuple[DigestCheck, str | None]:
    if one.path is None:
        return DigestCheck.UNVERIFIED, "not a file beside the description"
    if own is None:
        return DigestCheck.UNVERIFIED, "the file is not there"
    if not one.digests:
        return DigestCheck.UNVERIFIED, "what is declared is no digest" if one.stated else "no digest is declared"
    for algorithm, text in one.digests.items():
        if algorithm in own and own[algorithm].hex() != text:
            return DigestCheck.MISMATCH, f"the {algorithm} of the file is {own[algorithm].hex()}"
    if not one.digests.keys() & own.keys():
        return DigestCheck.UNVERIFIED, f"only its {' and '.join(one.digests)} is declared, which was not made"
    return (DigestCheck.VERIFIED if "sha256" in one.digests else DigestCheck.VERIFIED_MD5), None


def _matches(name: str, patterns: Sequence[str]) -> bool:
    return any(fnmatch.fnmatchcase(name, pattern) for pattern in patterns)
