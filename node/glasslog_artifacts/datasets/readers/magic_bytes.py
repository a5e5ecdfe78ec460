"""Identify file formats by their magic bytes, so that a reader does not misread a file (D18).

A spreadsheet named ``.csv``, a sign-in page or a database gives meaningless records if read as text, and hides its rows
if taken as one record.
"""

from __future__ import annotations

import codecs
import re
from typing import Literal, NamedTuple

from glasslog_artifacts.file_names import split_suffix
from glasslog_artifacts.files.placeholder_files import recognise

HEAD_BYTES = 4_096


class DetectedFormat(NamedTuple):
    """A detected format: ``what`` completes "the file is ...", and ``step`` says how to get its records read."""

    what: str
    step: str
    holds_rows: bool = True


_SPREADSHEET = "save each sheet as CSV (UTF-8) and attest that"
_LOAD = "load it with the program that wrote it, save its records as Parquet or JSONL, and attest that"
_PACKED = "give it a name that ends in {}; if it was compressed twice, decompress it once"
_ZIP = "if it is an archive, give it a name that ends in .zip"
_KNOWN: tuple[tuple[int, bytes, DetectedFormat], ...] = (
    (0, b"\x1f\x8b", DetectedFormat("compressed with gzip", _PACKED.format(".gz"))),
    (0, b"\x28\xb5\x2f\xfd", DetectedFormat("compressed with zstd", _PACKED.format(".zst"))),
    (4, b"1AY&SY", DetectedFormat("compressed with bzip2", _PACKED.format(".bz2"))),
    (0, b"\xfd7zXZ\x00", DetectedFormat("compressed with xz", _PACKED.format(".xz"))),
    (0, b"\x04\x22\x4d\x18", DetectedFormat("compressed with LZ4", "unpack it with `lz4 -d` and attest the result")),
    (0, b"\xff\x06\x00\x00sNaPpY", DetectedFormat("compressed with Snappy", "unpack it and attest the result")),
    (0, b"\x1f\x9d", DetectedFormat("compressed with compress", "unpack it with `gzip -d` and attest the result")),
    (0, b"7z\xbc\xaf\x27\x1c", DetectedFormat("a 7z archive", "unpack it with `7z x` and attest the folder")),
    (0, b"Rar!\x1a\x07", DetectedFormat("a RAR archive", "unpack it with `unrar x` and attest the folder")),
    (257, b"ustar", DetectedFormat("a tar archive", "give it a name that ends in .tar")),
    (0, b"PAR1", DetectedFormat("a Parquet file", "add --format parquet, or give it a name that ends in .parquet")),
    (0, b"PARE", DetectedFormat("a Parquet file whose footer is encrypted", "decrypt it with its key and attest that")),
    (
        0,
        b"ARROW1\x00\x00",
        DetectedFormat("an Arrow file", "add --format arrow, or give it a name that ends in .arrow"),
    ),
    (0, b"FEA1", DetectedFormat("a Feather file of version 1", "convert it to Feather version 2 or Parquet")),
    (0, b"ORC", DetectedFormat("an ORC file", "convert it to Parquet, for example with pyarrow.orc, and attest that")),
    (0, b"Obj\x01", DetectedFormat("an Avro file", "write its records as JSONL, as `fastavro` does, and attest that")),
    (
        0,
        b"SQLite format 3\x00",
        DetectedFormat("an SQLite database", "export each table as CSV, as `sqlite3 -csv` does"),
    ),
    (
        8,
        b"DUCK",
        DetectedFormat("a DuckDB database", "export each table with COPY ... TO 'rows.parquet' and attest that"),
    ),
    (0, b"\x89HDF\r\n\x1a\n", DetectedFormat("an HDF5 file", _LOAD)),
    (0, b"CDF\x01", DetectedFormat("a NetCDF file", _LOAD)),
    (0, b"CDF\x02", DetectedFormat("a NetCDF file", _LOAD)),
    (0, b"\x93NUMPY", DetectedFormat("an array of NumPy", _LOAD)),
    (0, b"MATLAB 5.0", DetectedFormat("a MATLAB file", _LOAD)),
    (0, b"<stata_dta>", DetectedFormat("a Stata file", _LOAD)),
    (0, b"$FL2", DetectedFormat("an SPSS file", _LOAD)),
    (
        0,
        b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1",
        DetectedFormat("an old Office file, such as an Excel workbook", _SPREADSHEET),
    ),
    (0, b"MMIDIDX\x00\x00", DetectedFormat("an index of Megatron's token ids", "attest the text that was tokenised")),
    (0, b"%PDF-", DetectedFormat("a PDF file", "attest it as a file, with --format files", holds_rows=False)),
)
_ANY_KNOWN = re.compile(
    b"|".join((b".{%d}" % at if at else b"") + re.escape(magic) for at, magic, _ in _KNOWN), re.DOTALL
)
_CONTROL = bytes([*range(0x09), *range(0x0E, 0x1B)])  # never in text, which tells magic bytes from a column named ORCID
_PICKLES = tuple(bytes((0x80, version)) for version in (2, 3, 4, 5))
_BY_NAME = {
    ".br": DetectedFormat("compressed with Brotli, by its name", "unpack it with `brotli -d` and attest the result"),
    ".lz4": DetectedFormat("compressed with LZ4, by its name", "unpack it with `lz4 -d` and attest the result"),
    ".tfrecord": DetectedFormat("a TFRecord file, by its name", _LOAD),
    ".tfrecords": DetectedFormat("a TFRecord file, by its name", _LOAD),
}
_ZIPPED = {
    ".ods": DetectedFormat("an OpenDocument spreadsheet", _SPREADSHEET),
    ".xlsx": DetectedFormat("an Excel workbook", _SPREADSHEET),
    ".xlsm": DetectedFormat("an Excel workbook", _SPREADSHEET),
    ".npz": DetectedFormat("a set of NumPy arrays", _LOAD),
}


def identify_format(name: str, head: bytes) -> DetectedFormat | None:
    """Identify a file's format by its first bytes or a distinctive suffix; None if neither is conclusive."""
    suffix = split_suffix(name)[1]
    if head.startswith(b"PK\x03\x04"):
        return _ZIPPED.get(suffix) or _identify_zip(head)
    for at, magic, content in _KNOWN if _ANY_KNOWN.match(head) else ():
        if head.startswith(magic, at) and (not magic.isascii() or _has_control(head)):
            return content
    if head.startswith(_PICKLES):
        return DetectedFormat("a pickle of Python", _LOAD)
    return _BY_NAME.get(suffix)


def detect_container(head: bytes) -> Literal["warc", "parquet", "arrow", "samples"] | None:
    """Return the record format that these first bytes, after any decompression, indicate."""
    if re.match(rb"WARC/[01]\.[0-9]+\r?\n", head):
        return "warc"
    if head.startswith(b"PAR1\x15"):
        return "parquet"
    if head.startswith(b"ARROW1\0\0"):
        return "arrow"
    return "samples" if head.startswith((b"ustar\0", b"ustar  \0"), 257) else None


def is_text(head: bytes) -> bool:
    """Return whether bytes are the start of UTF-8 text; the last character may be cut off."""
    try:
        return codecs.utf_8_decode(head)[0] != "" and not _has_control(head)
    except UnicodeDecodeError:
        return False


def _has_control(head: bytes) -> bool:
    return len(head.translate(None, _CONTROL)) < len(head)


def _identify_zip(head: bytes) -> DetectedFormat:
    """Distinguish Office files from other ZIP archives by the name of the first member."""
    if b"opendocument.spreadsheet" in head[:120]:
        return _ZIPPED[".ods"]
    if head.startswith((b"[Content_Types].xml", b"_rels/", b"docProps/", b"xl/"), 30):
        return DetectedFormat("an Office file, such as an Excel workbook", _SPREADSHEET)
    return DetectedFormat("a ZIP archive", _ZIP)


class _Head:
    """A file-like wrapper of a file's first bytes for ``recognise``, sized too large to pass for a server error."""

    size = HEAD_BYTES + 1  # a short row with a `message` field is still a row

    def __init__(self, head: bytes) -> None:
        self._head = head

    def read_at(self, offset: int, count: int) -> bytes:
        """Read at most ``count`` bytes."""
        return self._head[offset : offset + count]


def identify_error_page(name: str, head: bytes) -> DetectedFormat | None:
    """Identify a web page or error that a server sent instead of the file; None if there is no sign of one."""
    found = recognise(name, _Head(head))
    return None if found is None else DetectedFormat(found.what, found.next_step)
