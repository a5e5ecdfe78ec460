"""Read each member of a ZIP archive as if it were a separate file, without extracting the archive (D18).

A member that a library must seek in is copied to an anonymous temporary file.
"""

from __future__ import annotations

import re
import struct
import zlib
from collections.abc import Generator
from contextlib import closing, contextmanager
from lzma import LZMAError
from pathlib import Path
from typing import BinaryIO
from zipfile import ZIP_BZIP2, ZIP_DEFLATED, ZIP_LZMA, ZIP_STORED, BadZipFile, ZipFile, ZipInfo

from glasslog_artifacts.datasets.options import ReadOptions
from glasslog_artifacts.datasets.readers.magic_bytes import HEAD_BYTES, identify_error_page, identify_format
from glasslog_artifacts.datasets.readers.source_files import CHUNK_BYTES, EXPANSION_FREE_BYTES, ByteStream, SourceFile
from glasslog_artifacts.file_names import escapes_folder
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote

_DIRECTORY_BYTES_MAX = 256 << 20  # the central directory is held in memory: about two million names
_END_BYTES_MAX = (1 << 16) + 200  # a comment may follow the end-of-archive record
_ENCRYPTED = 0x1
_LINK = 0o120000
_KIND = 0o170000
# The exceptions of zipfile on untrusted bytes; RuntimeError for features that it does not support.
_DAMAGED = (
    ArithmeticError,
    BadZipFile,
    EOFError,
    LZMAError,
    OSError,
    RuntimeError,
    ValueError,
    struct.error,
    zlib.error,
)
_READ = {ZIP_STORED, ZIP_DEFLATED, ZIP_BZIP2, ZIP_LZMA}
_METHODS = {9: "Deflate64", 93: "zstd", 95: "xz", 97: "WavPack", 98: "PPMd", 99: "AES encryption"}


class ZipArchive:
    """An open ZIP archive; ``files`` are sorted by name as bytes, like the files of a folder."""

    def __init__(self, name: str, file: ZipFile, size: int, options: ReadOptions) -> None:
        self._name, self._file, self._tmp = name, file, options.tmp
        members = [member for member in file.infolist() if not member.is_dir()]
        self._members = dict[str, ZipInfo]()
        for member in members:
            plain = self._check(member)
            if plain in self._members:
                refuse("DATA-19", f"{quote(name)} holds {quote(plain)} twice")
            self._members[plain] = member
        self.files = [SourceFile(f"{name}/{plain}", Path(name)) for plain in sorted(self._members, key=str.encode)]
        # A member never yields more bytes than it declares.
        if sum(member.file_size for member in members) > max(EXPANSION_FREE_BYTES, options.expansion_max * size):
            refuse("DATA-21", f"{quote(name)} expands to more than {options.expansion_max} times its size")

    @contextmanager
    def open(self, source: SourceFile) -> Generator[ByteStream]:
        """Open a member as a stream; raises OperatingError DATA-19 if it is encrypted, unsupported or damaged."""
        member, shown = self._members[source.name.removeprefix(f"{self._name}/")], source.name
        if member.flag_bits & _ENCRYPTED:
            step = "unpack it with its password and attest the folder"
            raise OperatingError("DATA-19", f"{quote(shown)} is encrypted", step)
        if member.compress_type not in _READ:
            method = _METHODS.get(member.compress_type, f"method {member.compress_type}")
            fact = f"{quote(shown)} is packed with {method}, which is not supported"
            raise OperatingError("DATA-19", fact, "unpack it and attest the folder")
        with closing(self._read(member, shown)) as chunks:
            yield ByteStream(chunks, self._tmp)

    def _read(self, member: ZipInfo, shown: str) -> Generator[bytes]:
        try:
            with self._file.open(member) as stream:
                while data := stream.read(CHUNK_BYTES):
                    yield data
        except _DAMAGED as error:
            raise OperatingError("DATA-19", f"{quote(shown)} is damaged: {error}") from error

    def _check(self, member: ZipInfo) -> str:
        name = (
            member.filename if "/" in member.filename else member.filename.replace("\\", "/")
        )  # old Windows tools wrote backslashes
        while name.startswith("./"):
            name = name[2:]
        if not name or escapes_folder(name) or re.match(r"[A-Za-z]:", name):
            refuse("DATA-19", f"{quote(self._name)} holds {quote(name)}, a path that leads out of the archive")
        if member.create_system == 3 and (member.external_attr >> 16) & _KIND == _LINK:
            refuse("DATA-19", f"{quote(self._name)} holds {quote(name)}, a symbolic link")
        return name


def _find_directory_size(stream: BinaryIO, size: int) -> int:
    """Return the declared size of the central directory, before it is read; 0 if none is declared."""
    stream.seek(max(0, size - _END_BYTES_MAX))
    tail = stream.read(_END_BYTES_MAX)
    end, wide = tail.rfind(b"PK\x05\x06"), tail.rfind(b"PK\x06\x06")  # the ZIP64 record precedes the plain one
    if wide >= 0:
        return int.from_bytes(tail[wide + 40 : wide + 48], "little")
    return int.from_bytes(tail[end + 12 : end + 16], "little") if end >= 0 else 0


@contextmanager
def open_archive(name: str, stream: BinaryIO, options: ReadOptions) -> Generator[ZipArchive]:
    """Open a ZIP archive.

    Raises:
        OperatingError: DATA-19 not a ZIP archive, damaged, a path traversal, a duplicate name or a link; DATA-21 it
            expands too much.
    """
    head = stream.read(HEAD_BYTES)
    size = stream.seek(0, 2)
    if not size:
        raise OperatingError("DATA-19", f"{quote(name)} is empty, not a ZIP archive")
    if (listed := _find_directory_size(stream, size)) > _DIRECTORY_BYTES_MAX:
        refuse("DATA-19", f"{quote(name)} has a file list of {listed} bytes, at most {_DIRECTORY_BYTES_MAX} allowed")
    try:
        file = ZipFile(stream)
    except _DAMAGED as error:
        if head.startswith(b"PK\x03\x04"):
            step = "download the archive again, or salvage its intact files with `zip -FF`"
            raise OperatingError(
                "DATA-19", f"{quote(name)} is cut off or damaged: its list of files is missing", step
            ) from error
        found = identify_error_page(name, head) or identify_format("", head)
        if found is not None:
            raise OperatingError(
                "DATA-19", f"{quote(name)} is not a ZIP archive but {found.what}", found.step
            ) from error
        raise OperatingError("DATA-19", f"{quote(name)} is not a complete ZIP archive: {error}") from error
    with file:
        yield ZipArchive(name, file, size, options)
