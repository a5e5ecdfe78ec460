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
    """The totals of a dataset's files: their number, their bytes, and the SHA-256 of their manifest."""

    files: int
    size: int
    manifest: bytes


def total_files(files: Sequence[DatasetFile], blinding: Blinding | None) -> FileTotals:
    """Return the totals of a dataset's files."""
    return FileTotals(len(files), sum(file.size for file in files), sha256(make_manifest(files, blinding)).digest())


def make_manifest(files: Iterable[DatasetFile], blinding: Blinding | None) -> bytes:
    """Return the manifest of a dataset's files in ``sha256sum`` format, salted if the dataset is blinded (D8)."""
    salt = b"" if blinding is None else hmac.digest(blinding.secret, _SALT, "sha256")
    lines = [f"# glasslog files v1 {salt.hex()}".rstrip()]
    lines += [_escape(f"{file.sha256.hex()}  {file.name}") for file in files]
    return "\n".join([*lines, ""]).encode()


def _escape(line: str) -> str:
    """Escape a manifest line whose file name has a backslash or a line break."""
    return "\\" + line.translate(_ESCAPES) if "\\" in line or "\n" in line or "\r" in line else line


def keep_manifest(path: Path, digest: bytes, files: Iterable[DatasetFile], blinding: Blinding | None) -> None:
    """Write the manifest unless the file already has ``digest``; raises OperatingError FILE-08."""
    with suppress(OSError):
        if path.is_file():
            with path.open("rb") as file:
                if file_digest(file, sha256).digest() == digest:
                    return
    write_whole(path, make_manifest(files, blinding))
