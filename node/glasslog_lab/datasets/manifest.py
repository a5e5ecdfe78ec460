"""The list of a data set's files, which stands beside a statement that cannot or must not hold them (D8)."""

from __future__ import annotations

import hmac
from collections.abc import Iterable, Sequence
from contextlib import suppress
from hashlib import file_digest, sha256
from pathlib import Path
from typing import NamedTuple

from glasslog.records import Blinding
from glasslog_host.files import write_whole
from glasslog_lab.datasets.index import DatasetFile

MANIFEST_TYPE = "text/plain"
_SALT = b"glasslog/record-files/v1\x00"
_ESCAPES = str.maketrans({"\\": r"\\", "\n": r"\n", "\r": r"\r"})  # those of GNU coreutils 9


class FileTotals(NamedTuple):
    """What a statement says of all files together: how many they are, their bytes, and the SHA-256 of their list."""

    files: int
    size: int
    manifest: bytes


def total_files(files: Sequence[DatasetFile], blinding: Blinding | None) -> FileTotals:
    """Return what these files come to."""
    return FileTotals(len(files), sum(file.size for file in files), sha256(make_manifest(files, blinding)).digest())


def make_manifest(files: Iterable[DatasetFile], blinding: Blinding | None) -> bytes:
    """Return the list of a data set's files as ``sha256sum`` reads it, salted where the data set is blinded."""
    salt = b"" if blinding is None else hmac.digest(blinding.secret, _SALT, "sha256")
    lines = [f"# glasslog files v1 {salt.hex()}".rstrip()]
    lines += [_escape(f"{file.sha256.hex()}  {file.name}") for file in files]
    return "\n".join([*lines, ""]).encode()


def _escape(line: str) -> str:
    """Return a file's line as one line, whatever its name is."""
    return "\\" + line.translate(_ESCAPES) if "\\" in line or "\n" in line or "\r" in line else line


def keep_manifest(path: Path, digest: bytes, files: Iterable[DatasetFile], blinding: Blinding | None) -> None:
    """Write the list, unless the file has its ``digest`` already; raises OperatingError FILE-08."""
    with suppress(OSError):
        if path.is_file():
            with path.open("rb") as file:
                if file_digest(file, sha256).digest() == digest:
                    return
    write_whole(path, make_manifest(files, blinding))
