"""Public HTTP routes: checkpoint, tiles (C2SP tlog-tiles), entries and proofs.

No response shows data beyond the published checkpoint. Tiles are served as immutable, and the checkpoint is revalidated
on each request.

C2SP tlog-tiles asks for entry bundles to be compressed by HTTP. Unauthenticated clients could make that expensive, so
only one bundle is compressed at a time, results are cached, and concurrent requests get uncompressed data.
"""

from __future__ import annotations

import base64
import json
import re
import zlib
from collections import OrderedDict
from collections.abc import Mapping
from functools import partial
from pathlib import Path

import trio
from blake3 import blake3
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from glasslog.crypto.tiles import TILE_WIDTH, TilePath, parse_tile_path
from glasslog.encoding.statement import decode_statement, to_json
from glasslog.errors import DecodeError
from glasslog.ledger.entry import SealedEntry, StatementEntry, decode_leaf
from glasslog_host.errors import RequestError
from glasslog_host.files.checked_folder import CheckedFolder
from glasslog_node.api.error_responses import PUBLIC
from glasslog_node.api.request_validation import read_number
from glasslog_node.store_io import read_without_blocking
from glasslog_store.published_log_reader import PublishedLog

IMMUTABLE = {"cache-control": "public, max-age=31536000, immutable", **PUBLIC}
CHANGING = {"cache-control": "no-cache", **PUBLIC}  # cacheable, but revalidated on each request
OCTETS = "application/octet-stream"

REMEMBERED_BYTES_MAX = 32 << 20
_COMPRESSED_FROM = 512  # bytes; below this the headers dominate
_FAST = 1  # gzip level: halves the entries in a tenth of the best level's time
_QUALITY = re.compile(r"\s*q\s*=\s*(0(?:\.[0-9]{0,3})?|1(?:\.0{0,3})?)\s*", re.ASCII | re.IGNORECASE)

_FRESH = {"cache-control": "no-store", **PUBLIC}
_BUNDLE = "application/vnd.glasslog.bundle+cbor"
_DAY = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}", re.ASCII)
_KINDS = {0: "statement", 1: "sealed", 2: "height seal", 3: "block header", 4: "genesis", 5: "membership", 6: "change"}


def read_routes(reader: PublishedLog, witnessed: Path | None = None) -> list[Route]:
    """Return the read-only routes of a log.

    The same tiles are also served under ``/witnessed``, with the checkpoint from the folder ``witnessed``
    (specs/protocol/witnessing.md, N4).
    """
    bundles = EntryBundleCache()

    async def checkpoint(request: Request) -> Response:
        note = reader.checkpoint()
        if note is None:
            raise RequestError(
                "HTTP-14", "no checkpoint is published yet", "wait until the first height is finalized", status=404
            )
        return file_response(request, note, CHANGING, "text/plain; charset=utf-8")

    async def witnessed_checkpoint(request: Request) -> Response:
        note = None if witnessed is None else CheckedFolder(witnessed).note("checkpoint")
        if note is None:
            fact = "no checkpoint has been cosigned by witnesses yet"
            raise RequestError(
                "HTTP-14", fact, "read /checkpoint, or ask the operator to run `glasslog log witness feed`", status=404
            )
        return file_response(request, note.format(), CHANGING, "text/plain; charset=utf-8")

    async def tile(request: Request) -> Response:
        try:
            # Not ``request.url``, which also decodes the query, and fails where that is not UTF-8.
            path = parse_tile_path(f"tile/{request.path_params['path']}")
        except DecodeError as error:
            raise RequestError(error.code, error.fact, "see C2SP tlog-tiles for the paths", status=404) from None
        is_archived = path.level is None and path.index * TILE_WIDTH < reader.archived_size()
        data = await read_without_blocking(partial(reader.tile, path), is_archived=is_archived)
        if data is None:
            fact = "the published log has no tile with this index and width"
            raise RequestError("HTTP-10", fact, "read /checkpoint for the size", status=404)
        if path.level is None:
            return await bundles.answer(request, path, data)
        return file_response(request, data, IMMUTABLE, OCTETS)

    async def entry(request: Request) -> Response:
        index = read_number(request.path_params["index"], "the index")
        leaf = await read_without_blocking(partial(reader.entry, index), is_archived=index < reader.archived_size())
        if leaf is None:
            fact = f"entry {index} is not published; the log has published {reader.published_size()} items"
            raise RequestError("HTTP-10", fact, "wait until it is published", status=404)
        headers = {**IMMUTABLE, "vary": "accept"}
        if "application/cbor" in request.headers.get("accept", ""):
            return Response(leaf, headers=headers, media_type="application/cbor")
        body = json.dumps(entry_value(index, leaf), ensure_ascii=False).encode()
        return Response(body, headers=headers, media_type="application/json")

    async def bundle(request: Request) -> Response:
        index = read_number(request.path_params["index"], "the index")
        return await bundle_response(request, reader, index)

    return [
        Route("/checkpoint", checkpoint),
        Route("/tile/{path:path}", tile),
        Route("/witnessed/checkpoint", witnessed_checkpoint),
        Route("/witnessed/tile/{path:path}", tile),
        *_date_routes(reader),
        *_epoch_routes(reader),
        Route("/v1/entries/{index}", entry),
        Route("/v1/bundles/{index}", bundle),
        Route("/health", health),
    ]


async def health(_request: Request) -> Response:
    """Answer a liveness probe, without touching the disk."""
    return Response(b'{"health":"ok"}', headers=_FRESH, media_type="application/json")


def _date_routes(reader: PublishedLog) -> list[Route]:
    """Return the routes for timestamp evidence, at the same paths as in a mirror (specs/protocol/mirror.md, P9)."""

    async def dates(request: Request) -> Response:
        return file_response(request, reader.dates(), CHANGING, "application/json")

    async def note_of_day(request: Request) -> Response:
        day = request.path_params["day"]
        note = reader.note_of_day(day) if _DAY.fullmatch(day) else None
        if note is None:
            raise RequestError(
                "HTTP-10", "there is no checkpoint for that day", "read /dates/list for the days", status=404
            )
        return file_response(request, note, IMMUTABLE, "text/plain; charset=utf-8")

    return [Route("/dates/list", dates), Route("/dates/{day}", note_of_day)]


def _epoch_routes(reader: PublishedLog) -> list[Route]:
    """Return the routes for reconfigurations and epoch transition proofs (specs/protocol/epochs.md, Y8 and Y11)."""

    async def change(request: Request) -> Response:
        epoch = read_number(request.path_params["epoch"], "the epoch")
        if (found := reader.change(epoch)) is None:
            raise RequestError("HTTP-10", f"epoch {epoch} has not ended in the published log", status=404)
        return file_response(request, found, CHANGING, "application/cbor")

    async def hand_over(request: Request) -> Response:
        epoch = read_number(request.path_params["epoch"], "the epoch")
        if (found := reader.hand_over(epoch)) is None:
            fact = f"this node has no complete transition proof for epoch {epoch}"
            step = (
                "try again later; if the epoch was ended by a repair there is none, so get the new trust policy "
                "from the operators"
            )
            raise RequestError("HTTP-10", fact, step, status=404)
        return file_response(request, found, CHANGING, "application/cbor")

    return [
        Route("/change/{epoch}", change),  # the paths in a mirror (specs/protocol/mirror.md, P10)
        Route("/handover/{epoch}", hand_over),
    ]


def entry_value(index: int, leaf: bytes) -> dict[str, object]:
    """Return a leaf as a JSON object, whose ``leaf`` field has the bytes that the Merkle tree hashes."""
    kind = "signed statement" if leaf[0] >> 5 == 6 else _KINDS[leaf[1]]
    value: dict[str, object] = {"index": index, "kind": kind}
    decoded = decode_leaf(leaf)
    match decoded:
        case StatementEntry():
            value |= {"author": decoded.author, "number": decoded.seq}
            value["statement"] = json.loads(to_json(decode_statement(decoded.statement)))
        case SealedEntry():
            value |= {"author": decoded.author, "number": decoded.seq, "commitment": decoded.commitment.hex()}
        case _:
            pass
    value["leaf"] = base64.b64encode(leaf).decode()
    return value


async def bundle_response(request: Request, reader: PublishedLog, index: int | None) -> Response:
    """Respond with the proof bundle of entry ``index``, in the version that ``?version=`` selects (default 1).

    Raises:
        RequestError: HTTP-13 (400), an unknown version; HTTP-14 (409), the entry is not published yet.
    """
    version = request.query_params.get("version", "1")
    if version not in ("1", "2"):
        raise RequestError(
            "HTTP-13", f"there is no proof bundle version {version[:40]!r}", "use version=1 or 2", status=400
        )
    if index is None or index >= reader.published_size():
        what = "the entry" if index is None else f"entry {index}"
        fact = f"{what} is not published yet; the published size is {reader.published_size()}"
        raise RequestError("HTTP-14", fact, status=409)
    make = partial(reader.bundle, index, dated=version == "2")
    return Response(
        await read_without_blocking(make, is_archived=index < reader.archived_size()),
        headers=_FRESH,
        media_type=_BUNDLE,
    )


def file_response(request: Request, data: bytes, headers: Mapping[str, str], media_type: str) -> Response:
    """Respond with a file and its ETag, or with 304 if the client already has it (RFC 9110, 13.1.2)."""
    tag = f'"{blake3(data).hexdigest(16)}"'
    tagged = {**headers, "etag": tag}
    known = {candidate.strip().removeprefix("W/") for candidate in request.headers.get("if-none-match", "").split(",")}
    if known & {tag, "*"}:
        return Response(status_code=304, headers=tagged)
    return Response(data, headers=tagged, media_type=media_type)


def prefers_gzip(accept_encoding: str) -> bool:
    """Return whether an Accept-Encoding header prefers gzip at least as much as identity (RFC 9110, 12.5.3)."""
    qualities: dict[str, float] = {}
    for item in accept_encoding.split(","):
        coding, _, weight = item.partition(";")
        found = _QUALITY.fullmatch(weight) if weight else None
        if weight and found is None:
            continue  # ignore a coding with a malformed weight
        qualities[coding.strip().lower()] = float(found[1]) if found else 1.0
    gzip_quality = qualities.get("gzip", qualities.get("x-gzip", qualities.get("*", 0.0)))
    return gzip_quality > 0 and gzip_quality >= qualities.get("identity", 0.0)


class EntryBundleCache:
    """A cache that serves entry bundles, with gzip for clients that accept it."""

    def __init__(self) -> None:
        self._compressing = False
        self._cache: OrderedDict[TilePath, bytes | None] = OrderedDict()  # None: compression does not help
        self._bytes = 0

    async def answer(self, request: Request, path: TilePath, data: bytes) -> Response:
        """Respond with the entry bundle at ``path``, or with 304 if the client already has it."""
        if path.has_stubs:  # it changes with each further order
            return file_response(request, data, CHANGING, OCTETS)
        headers = {**IMMUTABLE, "vary": "accept-encoding"}
        if len(data) >= _COMPRESSED_FROM and prefers_gzip(request.headers.get("accept-encoding", "")):
            compressed = await self._compress(path, data)
            if compressed is not None:
                return file_response(request, compressed, {**headers, "content-encoding": "gzip"}, OCTETS)
        return file_response(request, data, headers, OCTETS)

    async def _compress(self, path: TilePath, data: bytes) -> bytes | None:
        """Return an entry bundle gzipped; None if that would not shrink it, or another bundle is being compressed."""
        if path in self._cache:
            self._cache.move_to_end(path)
            return self._cache[path]
        if self._compressing:
            return None
        self._compressing = True
        try:
            compressed = await trio.to_thread.run_sync(compress, data)
        finally:
            self._compressing = False
        found = compressed if len(compressed) < len(data) else None
        self._cache[path] = found
        self._bytes += len(found or b"")
        while self._bytes > REMEMBERED_BYTES_MAX or len(self._cache) > REMEMBERED_BYTES_MAX >> 12:
            self._bytes -= len(self._cache.popitem(last=False)[1] or b"")
        return found


def compress(data: bytes) -> bytes:
    """Compress data with gzip."""
    packer = zlib.compressobj(_FAST, wbits=16 + zlib.MAX_WBITS)  # no timestamp, so the output is deterministic
    return packer.compress(data) + packer.flush()
