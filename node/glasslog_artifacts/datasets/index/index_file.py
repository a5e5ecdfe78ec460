"""Write and read a dataset's index file: its record keys, and everything else an attestation needs (D12).

Version 2 is: magic, the keys of the exact records, the keys of the normal forms (unordered), a CBOR array per file, a
CBOR array of metadata, a CBOR array of section ends, and that array's length in 4 bytes. Version 1 is only the exact
keys. ``record_key_storage`` defines a key section. ``stored_index`` defines an index in an object store, whose head has
the same metadata and the digest and size of the same list of files.

An index holds file and column names but no record content. Without blinding, guesses can be tested against it. It can
be rebuilt from the dataset.
"""

from __future__ import annotations

import hmac
import os
from collections.abc import Callable, Iterable, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from functools import partial
from glob import escape
from hashlib import file_digest, sha256
from io import BytesIO
from itertools import pairwise
from pathlib import Path
from typing import BinaryIO, NamedTuple, Self

from glasslog.encoding import codec
from glasslog.encoding.codec import ArrayReader
from glasslog.errors import DecodeError
from glasslog.records import Blinding
from glasslog_artifacts.datasets.index import record_key_storage
from glasslog_artifacts.datasets.index.index_location import IndexLocation, add_suffix, locate_index
from glasslog_artifacts.datasets.index.key_proofs import KeyProver, RecordRoots
from glasslog_artifacts.datasets.index.record_key_storage import IndexSection, KeysReader, KeysWriter
from glasslog_artifacts.datasets.index.stored_index import (
    RECORDS_HEAD,
    Head,
    StoredKeys,
    find_parts,
    open_index_file,
    read_head,
    read_part,
    refuse_part,
)
from glasslog_artifacts.datasets.record_schema import RecordShape, RecordShapes
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import cannot_read
from glasslog_host.files.output_files import write_output

MAGIC = b"glasslog-records-index/v2\n"
LEVELS = ("exact", "normal", "sequences")
FILES_PART = "files"
KEPT_NAMES = (*LEVELS, "journal", "index", "lock")
_DOMAIN = "glasslog/records-index/v2"
_ABOUT_BYTES_MAX = 1 << 20
_FILE_BYTES_MAX = 8_192
_FILES_AT_ONCE = 4_096
MANIFEST_TYPE = "text/plain"
_SALT = b"glasslog/record-files/v1\x00"
_ESCAPES = str.maketrans({"\\": r"\\", "\n": r"\n", "\r": r"\r"})  # those of GNU coreutils 9


@dataclass(slots=True, unsafe_hash=True)  # never modified, but a frozen dataclass takes four times as long to create
class DatasetFile:
    """A file of a dataset. ``records`` is its record count, or None if it was not read for records."""

    name: str
    size: int
    sha256: bytes
    records: int | None


@dataclass(frozen=True, slots=True, kw_only=True)
class IndexMetadata:
    """The metadata of an index: ``reading`` is the reading version (D16), and ``record_form`` is defined in D3.

    ``contents`` are the content kinds of the records (D29); an index of version 2 may end before this field.
    """

    name: str
    reading: int
    record_form: str
    normal_fields: tuple[str, ...] = ()
    shapes: RecordShapes = field(default_factory=RecordShapes)
    contents: tuple[str, ...] = ()


def find_work_folder(index: Path) -> Path:
    """Return the folder that holds the unfinished work for an index."""
    return index.with_name(index.name + ".partial")


def list_leftovers(index: Path) -> list[Path]:
    """Return all files that an interrupted run may have left next to an index."""
    return [find_work_folder(index) / name for name in KEPT_NAMES]


def list_ngram_indexes(index: Path) -> list[Path]:
    """Return the n-gram indexes next to a record index."""
    return sorted(index.parent.glob(f"{escape(index.name)}.overlap*"))


def find_answerable_index[AnyLocation: IndexLocation](index: AnyLocation) -> AnyLocation:
    """Return the n-gram index from which questions about texts are answered (D31)."""
    return add_suffix(index, ".overlap-text")


def write_index(
    file: BinaryIO,
    writer: KeysWriter,
    exact: BinaryIO,
    normal: BinaryIO | None,
    about: IndexMetadata,
    files: Sequence[DatasetFile],
    *,
    order: bool,
) -> tuple[RecordRoots, RecordRoots | None]:
    """Write an index of the keys in ``exact`` and ``normal`` and return their roots; raises as ``KeysWriter.write``."""
    file.write(MAGIC)
    roots = writer.write(file, exact, order=order)
    ends = [file.tell()]
    normal_roots = None if normal is None else writer.write(file, normal, order=False)
    ends.append(file.tell())
    _write_files(file, files)
    ends.append(file.tell())
    file.write(_encode_about(about))
    ends.append(file.tell())
    trailer = codec.encode([_DOMAIN, *ends])
    file.write(trailer + len(trailer).to_bytes(4, "big"))
    return roots, normal_roots


def _write_files(file: BinaryIO, files: Sequence[DatasetFile]) -> None:
    """Write a CBOR array per file. For such plain values cbor2 gives the same bytes as ``codec``, much faster."""
    import cbor2

    for at in range(0, len(files), _FILES_AT_ONCE):
        rows = [(entry.name, entry.size, entry.sha256, entry.records) for entry in files[at : at + _FILES_AT_ONCE]]
        file.write(cbor2.dumps(rows)[len(codec.encode(len(rows))) :])  # without the outer array's header


def encode_stored_fields(about: IndexMetadata, files: Sequence[DatasetFile]) -> tuple[list[codec.Value], bytes]:
    """Return the fields of a stored record index's head, and the part ``FILES_PART`` that lists its files."""
    listed = BytesIO()
    _write_files(listed, files)
    data = listed.getvalue()
    return [_encode_about(about), len(data), sha256(data).digest()], data


class RecordsIndex:
    """A record index, open for proofs. ``normal`` and ``about`` are None for version 1."""

    def __init__(self, path: IndexLocation | str) -> None:
        """Open an index file or a stored index. A ``str`` can be a path or a URL.

        Raises:
            OperatingError: FILE-01 if it is unreadable; DATA-26 if it is invalid or damaged; LOCATION-nn.
        """
        if isinstance(path, str):
            path = locate_index(path)
        self._path = path
        self.exact: KeyProver
        self.normal: KeyProver | None = None
        self.about: IndexMetadata | None = None
        self._read_files: Callable[[], bytes] = bytes
        try:
            with ExitStack() as stack:
                self._file = stack.enter_context(open_index_file(path))
                if (head := read_head(path, self._file, RECORDS_HEAD)) is None:
                    self._open()
                else:
                    self._open_stored(head)
                stack.pop_all()
        except OSError as error:
            raise cannot_read(path, error) from error
        except DecodeError as error:
            raise OperatingError("DATA-26", f"{path} is not an index of records: {error.fact}") from error

    def _open_stored(self, head: Head) -> None:
        self.exact, *normal = (StoredKeys(self._path, head.build, level) for level in head.levels)
        self.normal = normal[0] if normal else None
        self.about = _decode_about(head.fields.bytes("about", most=_ABOUT_BYTES_MAX))
        size, digest = head.fields.uint("files' size"), head.fields.bytes("files' digest", exactly=32)
        part = add_suffix(find_parts(self._path, head.build), f"/{FILES_PART}")

        def read_files() -> bytes:
            data = read_part(part, 0, size)
            return data if sha256(data).digest() == digest else refuse_part(part, "is damaged")

        self._read_files = read_files

    def _open(self) -> None:
        whole = IndexSection(self._path, self._file, 0, self._file.seek(0, os.SEEK_END))
        if whole.read(0, len(MAGIC)) == record_key_storage.MAGIC:
            self.exact = KeysReader(whole)
            return
        r, last = whole.read_footer(MAGIC, _DOMAIN)
        ends = [len(MAGIC), *(r.uint("end") for _ in range(4))]
        r.end()
        if sorted(ends) != ends or ends[4] != last or ends[4] - ends[3] > _ABOUT_BYTES_MAX:
            refuse("DATA-26", f"{self._path} is damaged: its size does not match its footer")
        exact, normal, files, about = (whole._replace(start=at, size=end - at) for at, end in pairwise(ends))
        self._read_files = partial(files.read, 0, files.size)
        self.exact = KeysReader(exact)
        self.normal = KeysReader(normal) if normal.size else None
        self.about = _decode_about(about.read(0, about.size))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._file.close()

    def files(self) -> list[DatasetFile]:
        """Return the dataset's files (none for version 1); raises OperatingError DATA-26 if the list is damaged."""
        data, at = self._read_files(), 0
        found = list[DatasetFile]()
        try:
            while at < len(data):
                item, at = codec.read_item(data, at)
                found.append(_read_file(item))
        except DecodeError as error:
            raise OperatingError("DATA-26", f"{self._path} is damaged: {error.fact}") from error
        return found

    def own_files(self, count: int) -> tuple[DatasetFile, ...]:
        """Return the ``count`` files quickly and without validation, for an index that is known to be unmodified."""
        import cbor2

        data = self._read_files()
        decode = cbor2.CBORDecoder(BytesIO(data)).decode
        return tuple([DatasetFile(*decode()) for _ in range(count)])


def _read_file(item: codec.Value) -> DatasetFile:
    r = ArrayReader(item if isinstance(item, list) else [], "file")
    name, size, digest = r.text("name", most=_FILE_BYTES_MAX), r.uint("size"), r.bytes("sha256", exactly=32)
    records = None if r.skip_null() else r.uint("records")
    r.end()
    return DatasetFile(name, size, digest, records)


def _encode_about(about: IndexMetadata) -> bytes:
    shapes: list[codec.Value] = [
        [kind, None if members is None else [[name, word] for name, word in members]]
        for kind, members in about.shapes.seen
    ]
    fields: list[codec.Value] = [*about.normal_fields]
    one_line = about.shapes.one_line
    return codec.encode([about.name, about.reading, about.record_form, fields, shapes, one_line, *about.contents])


def _decode_about(data: bytes) -> IndexMetadata:
    value = codec.decode(data, size_max=_ABOUT_BYTES_MAX)
    r = ArrayReader(value if isinstance(value, list) else [], "index")
    name, reading, form = r.text("name", most=4_096), r.uint("reading"), r.text("form", most=4_096)
    fields = r.array("fields")
    chosen = tuple(fields.text("field", most=4_096) for _ in range(fields.left))
    listed, shapes = r.array("shapes"), list[RecordShape]()
    while listed.left:
        item = listed.array("shape")
        kind = item.text("kind", most=16)
        shapes.append((kind, None if item.skip_null() else _read_members(item.array("members"))))
        item.end()
    shown = RecordShapes(shapes, r.value("one line") is True)
    contents = tuple(r.text("content", most=64) for _ in range(r.left))
    return IndexMetadata(
        name=name, reading=reading, record_form=form, normal_fields=chosen, shapes=shown, contents=contents
    )


def _read_members(members: ArrayReader) -> tuple[tuple[str, str], ...]:
    found = list[tuple[str, str]]()
    while members.left:
        item = members.array("member")
        found.append((item.text("name", most=_ABOUT_BYTES_MAX), item.text("word", most=16)))
        item.end()
    return tuple(found)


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
    lines += [f"{file.sha256.hex()}  {file.name}" for file in files]
    if _needs_escape("".join(lines)):
        lines = ["\\" + line.translate(_ESCAPES) if _needs_escape(line) else line for line in lines]
    return "\n".join([*lines, ""]).encode()


def _needs_escape(text: str) -> bool:
    return "\\" in text or "\n" in text or "\r" in text


def keep_manifest(path: Path, digest: bytes, files: Iterable[DatasetFile], blinding: Blinding | None) -> None:
    """Write the manifest unless the file already has ``digest``; raises OperatingError FILE-08."""
    with suppress(OSError):
        if path.is_file():
            with path.open("rb") as file:
                if file_digest(file, sha256).digest() == digest:
                    return
    write_output(path, make_manifest(files, blinding))
