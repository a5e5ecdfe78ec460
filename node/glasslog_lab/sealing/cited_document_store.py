"""Content-addressed store for the original documents that attestations cite (specs/protocol/attestations.md, V7).

Each original is stored as ``<first two digits>/<SHA-256 in hex>`` with mode 0600. Its file name appears only in the
attestation, so untrusted names never become paths. Erasing an original invalidates no proof, because the log holds only
its digest. Overwriting is not reliable on flash, copy-on-write or journalling file systems (X7).
"""

from __future__ import annotations

import os
import re
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from hashlib import sha256
from io import BufferedReader
from pathlib import Path
from typing import NoReturn

from glasslog.predicates.field_types import Resource
from glasslog_artifacts.file_names import is_name
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import cannot_read, cannot_write, destroy, digest_file, open_plain, sync_folder
from glasslog_host.files.temporary_files import temporary_file

ORIGINAL_BYTES_MAX = 1 << 30
_DIGEST = re.compile("[0-9a-f]{64}")
_CHUNK_BYTES = 1 << 20


@dataclass(frozen=True, slots=True)
class Originals:
    """The result of checking the document store: digests of intact and damaged documents, and unrelated files."""

    whole: tuple[str, ...]
    damaged: tuple[str, ...]
    foreign: tuple[str, ...]


def keep_original(folder: Path, path: Path, media_type: str | None = None) -> Resource:
    """Copy a file into the store atomically; return the resource descriptor for an attestation's ``evidence``.

    Raises:
        OperatingError: FILE-01 unreadable; FILE-09 too large; FILE-08 the store is not writable; EVID-05 the file's
            name is not UTF-8 or exceeds 255 characters.
    """
    if not is_name(path.name) or len(path.name) > 255:
        raise OperatingError("EVID-05", f"the name {path.name[:80]!r} is not 1 to 255 characters of UTF-8")
    with _open(path) as source:
        digest = _copy(source, folder, path)
    return Resource(name=path.name, digest={"sha256": digest}, media_type=media_type)


def verify_originals(folder: Path) -> Originals:
    """Rehash every stored document and compare the digest with its file name; raise FILE-01 if one is unreadable."""
    whole, damaged, foreign = list[str](), list[str](), list[str]()
    for path in _list_files(folder):
        if path.name.startswith("."):
            continue  # being written, or left by a crash
        if path.is_symlink() or not _DIGEST.fullmatch(path.name) or path != _stored_path(folder, path.name):
            foreign.append(path.relative_to(folder).as_posix())
            continue
        (whole if digest_file(path) == path.name else damaged).append(path.name)
    return Originals(tuple(whole), tuple(damaged), tuple(foreign))


def erase_original(folder: Path, digest: str) -> bool:
    """Overwrite and delete an original, even a damaged one; return whether it existed.

    Raises:
        OperatingError: FILE-08 not writable; EVID-03 malformed digest.
    """
    return destroy(_stored_path(folder, digest))


def _copy(source: BufferedReader, folder: Path, origin: Path) -> bytes:
    """Copy and hash in one pass, so that the digest matches the copy even if the source changes."""
    digest, size = sha256(), 0
    try:
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        with temporary_file(folder) as (partial, descriptor):
            with open(descriptor, "wb") as file:  # noqa: PTH123 - opens a descriptor
                while data := source.read(_CHUNK_BYTES):
                    size += len(data)
                    if size > ORIGINAL_BYTES_MAX:
                        raise OperatingError("FILE-09", f"{origin} has more than {ORIGINAL_BYTES_MAX} bytes")
                    digest.update(data)
                    file.write(data)
                file.flush()
                os.fsync(file.fileno())
            path = _stored_path(folder, digest.hexdigest())
            path.parent.mkdir(mode=0o700, exist_ok=True)
            partial.replace(path)
        sync_folder(path.parent)
        sync_folder(folder)
    except OSError as error:
        raise cannot_write(folder, error) from error
    return digest.digest()


def _stored_path(folder: Path, digest: str) -> Path:
    if not _DIGEST.fullmatch(digest):
        fact = f"{digest[:80]!r} is not a hexadecimal SHA-256 digest"
        raise OperatingError("EVID-03", fact, "give the 64 digits printed by `vault originals add`")
    return folder / digest[:2] / digest


def _list_files(folder: Path) -> Iterator[Path]:
    for place, folders, names in os.walk(folder, onerror=_refuse):
        folders.sort()
        links = [name for name in folders if Path(place, name).is_symlink()]
        yield from (Path(place, name) for name in sorted([*names, *links]))


@contextmanager
def _open(path: Path) -> Generator[BufferedReader]:
    try:
        with open_plain(path) as file:
            yield file
    except OSError as error:
        raise cannot_read(path, error) from error


def _refuse(error: OSError) -> NoReturn:
    raise cannot_read(error.filename, error) from error
