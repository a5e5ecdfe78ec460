"""Read WARC and WET files: each response, resource and conversion payload is a record (D30).

warcio parses the headers and HTTP chunking. Its own iterator accepts truncated files, so lengths are checked here.
"""

from __future__ import annotations

import io
import re
import zlib
from collections.abc import Iterator
from importlib import import_module
from typing import Any, NoReturn

from glasslog_artifacts.datasets.chunks import Chunk
from glasslog_artifacts.datasets.options import ReaderNotes, ReadOptions
from glasslog_artifacts.datasets.readers.content_kinds import classify_file
from glasslog_artifacts.datasets.readers.magic_bytes import HEAD_BYTES, is_text
from glasslog_artifacts.datasets.readers.source_files import ByteStream
from glasslog_artifacts.datasets.readers.tar import group_into_chunks
from glasslog_artifacts.datasets.readers.whole_files import CONTENT_BYTES_MAX, FilesChunk
from glasslog_artifacts.datasets.record_digests import RECORD_BYTES_MAX, Record, read_file
from glasslog_host.errors import OperatingError
from glasslog_host.install_hints import lacks_package
from glasslog_host.text_files import quote

_HEADER_BYTES_MAX = 1 << 20
_BLANK_LINE = re.compile(rb"\n\r?\n")
_WITH_PAYLOAD = {"conversion", "resource", "response"}
_END, _LF_END = b"\r\n\r\n", b"\n\n"  # the standard's, and what some tools write


def read_warc(name: str, stream: ByteStream, options: ReadOptions, notes: ReaderNotes) -> Iterator[Chunk]:
    """Yield chunks of records from a decompressed WARC file.

    Raises:
        OperatingError: DATA-19 it is truncated or malformed, EXTRA-01 warcio is not installed.
    """
    payloads = _WarcReader(name, stream, options, notes).list_payloads()
    return group_into_chunks(name, stream, payloads, lambda contents: FilesChunk(name, contents, options.texts))


class _WarcReader:
    def __init__(self, name: str, stream: ByteStream, options: ReadOptions, notes: ReaderNotes) -> None:
        try:
            self._loader = import_module("warcio.recordloader").ArcWarcRecordLoader(verify_http=False)
            self._chunked = import_module("warcio.bufferedreaders").ChunkedDataReader
            self._malformed = import_module("warcio.exceptions").ArchiveLoadFailed
        except ImportError as error:
            raise lacks_package(name, "warcio") from error
        self._name, self._stream, self._options, self._notes = name, stream, options, notes
        self._number, self._end = 0, _END

    def list_payloads(self) -> Iterator[bytes | Record]:
        """Yield each small payload as bytes, and each large payload as an already hashed record."""
        while first := self._stream.peek(1):
            if first in b"\r\n":
                self._stream.read(1)
                continue
            self._number += 1
            header, size = self._read_header()
            block = self._read_block(size)
            if header.rec_type == "continuation" or header.rec_headers.get_header("WARC-Segment-Number"):
                self._refuse("is one segment of a larger record", "join the segments, or add --format files")
            if header.rec_type in _WITH_PAYLOAD:
                yield from self._read_payload(header, block, size)
            else:
                self._notes.add(f"its WARC records of type {quote(header.rec_type)} hold no content", self._name)
            for _ in block:
                pass
            if (end := self._stream.read(len(self._end))) != self._end:
                is_cut = self._end.startswith(end)
                self._refuse_length("is truncated" if is_cut else "does not end where its Content-Length says")

    def _read_header(self) -> tuple[Any, int]:
        head = self._stream.head
        if not _BLANK_LINE.search(head):
            head = self._stream.peek(_HEADER_BYTES_MAX)
        if not head.startswith(b"WARC/"[: len(head)]):
            self._refuse(f"does not begin with WARC/ but with {quote(head[:20])}")
        if (blank := _BLANK_LINE.search(head)) is None:
            self._refuse("is truncated" if len(head) < _HEADER_BYTES_MAX else "has a header of more than 1 MiB")
        self._end = _LF_END if blank[0] == _LF_END else _END
        data = io.BytesIO(self._stream.read(blank.end()))
        try:
            header = self._loader.parse_record_stream(data, known_format="warc", no_record_parse=True)
        except self._malformed:
            self._refuse(f"is of the unknown version {quote(head.splitlines()[0][:20])}")
        size: str = header.rec_headers.get_header("Content-Length", "")
        if not (size.isascii() and size.isdigit() and len(size) < 19 and header.rec_type):
            self._refuse("has no WARC-Type or no valid Content-Length")
        return header, int(size)

    def _read_block(self, size: int) -> Iterator[bytes]:
        while size:
            if not (data := self._stream.read(min(size, CONTENT_BYTES_MAX))):
                self._refuse_length(f"is truncated: {size} of its bytes are missing")
            size -= len(data)
            yield data

    def _read_payload(self, header: Any, block: Iterator[bytes], size: int) -> Iterator[bytes | Record]:  # noqa: ANN401  warcio has no types
        payload = ByteStream(block)
        if header.rec_type == "response" and payload.peek(5) == b"HTTP/":
            head = io.BytesIO(payload.peek(_HEADER_BYTES_MAX))
            http = self._loader.http_parser.parse(head)
            payload.read(head.tell())
            if size <= RECORD_BYTES_MAX:
                payload = ByteStream(iter([self._decode_body(http, payload.read(size))]))
        if header.rec_headers.get_header("WARC-Truncated") is not None:
            self._notes.add("its crawler cut some payloads short (WARC-Truncated)", self._name)
        if not (first := payload.peek(CONTENT_BYTES_MAX + 1)):
            return
        is_extracted = header.rec_type == "conversion" and is_text(first[:HEAD_BYTES])  # one page, whatever it quotes
        self._notes.contents |= {"text"} if is_extracted else classify_file("", first, len(first))
        is_small = len(first) <= CONTENT_BYTES_MAX
        yield first if is_small else read_file(self._name, payload.chunks(), texts=self._options.texts)

    def _decode_body(self, http: Any, body: bytes) -> bytes:  # noqa: ANN401  warcio has no types
        """Undo HTTP's chunks and gzip or deflate. A body that does not decode within the limit stays as it is."""
        if http.get_header("Transfer-Encoding", "").lower() == "chunked":
            body = self._chunked(io.BytesIO(body)).read()
        if http.get_header("Content-Encoding", "").lower() not in {"gzip", "x-gzip", "deflate"}:
            return body
        inflater = zlib.decompressobj(zlib.MAX_WBITS | 32)  # not warcio's, which has no bound
        try:
            decoded = inflater.decompress(body, RECORD_BYTES_MAX)
        except zlib.error:
            return body
        return decoded if inflater.eof else body

    def _refuse_length(self, fact: str) -> NoReturn:
        if self._end == _END:
            self._refuse(fact)
        cause = "it has LF line ends, so it may have been converted from CRLF, which changes lengths"
        self._refuse(f"does not match its Content-Length: {cause}", "get the original file, without text conversion")

    def _refuse(self, fact: str, step: str = "download the file again") -> NoReturn:
        raise OperatingError("DATA-19", f"WARC record {self._number} of {quote(self._name)} {fact}", step)
