"""SCITT HTTP routes (draft-ietf-scitt-scrapi): public receipts and keys, and private registration.

The rules are in specs/protocol/scrapi.md. All responses, including errors, are CBOR.
"""

from __future__ import annotations

import re
from base64 import urlsafe_b64decode
from binascii import Error as Base64Error
from dataclasses import dataclass, replace
from hashlib import sha256
from typing import NamedTuple

import trio
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from glasslog.encoding import codec
from glasslog.errors import DecodeError
from glasslog.ledger.entry import SIGNED_START
from glasslog.scitt.receipt_keys import encode_key_set
from glasslog.scitt.transparent_statement import TRANSPARENT_BYTES_MAX, TransparentStatement, check_claims
from glasslog_host.errors import RequestError
from glasslog_node.api.access import Call
from glasslog_node.api.error_responses import PUBLIC, RETRY_SECONDS, extend_time_limit
from glasslog_node.api.private_routes import NodeServices
from glasslog_node.api.request_validation import (
    BodyLimits,
    read_as_is,
    read_media_type,
    read_number,
    read_waive,
    refuse_token,
)
from glasslog_node.api.submission_policy import authorize_batch
from glasslog_node.scitt.receipt_service import (
    Registration,
    TransparencyService,
    prove_consistency,
    prove_inclusion,
    submission_key,
)
from glasslog_node.scitt.trusted_issuers import Issuers
from glasslog_node.store_io import read_entry
from glasslog_node.submission.request_body_parser import CBOR, COSE, read_cose_batch
from glasslog_store.finalized_log_reader import Ledger
from glasslog_store.spool import Stage

_HEADERS = {"cache-control": "no-store", **PUBLIC}
_WAIT = re.compile(r"(?:^|[,;\s])wait\s*=\s*\"?([0-9]{1,6})", re.IGNORECASE)  # Prefer: wait=10 (RFC 7240)
_INDEX = re.compile(r"0|[1-9][0-9]{0,18}")
_DIGEST = re.compile(r"[0-9a-f]{64}")
_HALVES = re.compile(r"(0|[1-9][0-9]{0,38})\.(0|[1-9][0-9]{0,38})")


class PendingStatuses(NamedTuple):
    """The statuses for an entry that is not published yet, when it is registered and when it is polled (E4)."""

    registered: int
    polled: int


PENDING_BY_DRAFT = {10: PendingStatuses(303, 302), 11: PendingStatuses(202, 204)}


def scitt_read_routes(log: Ledger, service: TransparencyService, draft: int = 10) -> list[Route]:
    """Return the public routes for receipts of published entries and the keys that verify them."""
    pending = PENDING_BY_DRAFT[draft].polled

    async def receipt(request: Request) -> Response:
        size, index = await _find(request, log, service)
        if index is None:
            return _pending_response(pending, request.url.path + (f"?{request.url.query}" if request.url.query else ""))
        return _receipt(200, prove_inclusion(log, await service.sign(size), index), index)

    async def statement(request: Request) -> Response:
        size, index = await _find(request, log, service)
        if index is None:
            return _pending_response(pending, request.url.path)
        leaf = await read_entry(log, index) or b""
        if not leaf.startswith(SIGNED_START):
            fact = f"entry {index} is not a SCITT Signed Statement"
            raise RequestError("SCITT-03", fact, f"GET /v1/entries/{index}, or its bundle", status=404)
        receipt = prove_inclusion(log, await service.sign(size), index)
        return _receipt(200, TransparentStatement(leaf, (receipt,)).encode(), index)

    async def keys(_request: Request) -> Response:
        return Response(encode_key_set(await service.keys()), headers=_HEADERS, media_type=CBOR)

    async def key(request: Request) -> Response:
        kid = request.path_params["kid"]
        for receipt_key in await service.keys():
            if receipt_key.kid == _read_kid(kid):
                return Response(codec.encode(receipt_key.to_cose()), headers=_HEADERS, media_type=CBOR)
        fact = f"no receipt key here has the id {kid[:64]!r}"
        raise RequestError("SCITT-04", fact, status=404)

    async def consistency(request: Request) -> Response:
        older = read_number(request.path_params["older"], "the older size")
        published = log.published_size
        size = _read_size(request) or published
        if not 0 < older <= size <= published:
            fact = f"there is no consistency proof from size {older} to size {size} in the published log"
            raise RequestError("SCITT-03", fact, status=404)
        return _receipt(200, prove_consistency(log, await service.sign(size), older))

    return [
        Route("/.well-known/scitt-keys", keys),
        Route("/.well-known/scitt-keys/{kid}", key),
        Route("/entries/{id}", receipt),
        Route("/entries/{id}/statement", statement),
        Route("/v1/consistency/{older}", consistency),
    ]


@dataclass(frozen=True, slots=True)
class RegistrationPolicy:
    """The registration policy: ``is_open`` waives the bearer token (E5), and ``issuers`` limits the signers (E3)."""

    is_open: bool = False
    issuers: Issuers | None = None


def scitt_write_routes(
    writes: NodeServices, log: Ledger, service: TransparencyService, policy: RegistrationPolicy, draft: int = 10
) -> list[Route]:
    """Return the route that registers a Signed Statement."""
    pending = PENDING_BY_DRAFT[draft].registered
    limits = BodyLimits(min(writes.limits.bytes_max, TRANSPARENT_BYTES_MAX), writes.limits.seconds_max)

    async def register(request: Request, call: Call) -> Response:
        if policy.is_open and "origin" in request.headers:  # web pages must not use the unauthenticated route
            raise RequestError("HTTP-02", "requests from web pages are refused", "use a SCITT client", status=401)
        if read_media_type(request) != COSE:
            raise RequestError("HTTP-05", "the body is not COSE", f"send {COSE}", status=415)
        as_is, waivers = read_as_is(request), read_waive(request)
        await service.keys()  # reject early if this node cannot issue receipts
        async with writes.uploads.receive(request, limits) as body:
            leaf = read_statement(body)
            if policy.issuers is not None:
                policy.issuers.check(leaf)
            digest = sha256(leaf).digest()
            call.record["submission"] = submission_key(digest)
            registration = await service.find(digest)
            if registration is None or registration.rejection is not None:
                if not as_is:
                    refuse_token([leaf], call.secrets)
                batch = replace(read_cose_batch(leaf), as_is=as_is, waivers=waivers, is_charged=True)
                authorize_batch(call, batch)
                acknowledgement = await writes.submissions.submit(batch, key=submission_key(digest))
                writes.metrics.accepted.inc(
                    0 if acknowledgement.repeated else 1
                )  # two clients may have sent it at once
                registration = Registration(None)
        seconds = min(_read_wait(request), writes.wait_seconds_max)
        if not seconds:
            return _pending_response(pending, locate_pending(digest))
        if registration.index is None:
            extend_time_limit(request.scope, seconds)
            with trio.move_on_after(seconds):
                await writes.submissions.wait(submission_key(digest), Stage.PUBLISHED)
            registration = await service.find(digest) or registration
        size = log.published_size
        if registration.index is None or registration.index >= size:
            return _pending_response(pending, locate_pending(digest))
        return _receipt(201, prove_inclusion(log, await service.sign(size), registration.index), registration.index)

    return [writes.access.route("POST", "/entries", "submit", register, is_open=policy.is_open)]


def read_statement(body: bytes) -> bytes:
    """Return the log leaf for a posted Signed Statement (E3).

    Raises:
        RequestError: 400, CBOR-nn or COSE-nn, it is invalid.
    """
    try:
        leaf = TransparentStatement.parse(body).leaf
        check_claims(leaf)
    except DecodeError as error:
        step = "correct the statement; RFC 9943 section 6 gives its format"
        raise RequestError(error.code, error.fact, step, status=400) from error
    return leaf


def read_entry_id(text: str) -> int | bytes:
    """Parse an entry ID from a path (specs/protocol/scrapi.md, E2): a log index, or the SHA-256 of a leaf.

    Raises:
        RequestError: SCITT-02 (400), it is neither.
    """
    if _INDEX.fullmatch(text):
        return int(text)
    if _DIGEST.fullmatch(text):
        return bytes.fromhex(text)
    if found := _HALVES.fullmatch(text):
        halves = [int(half) for half in found.groups()]
        if max(halves) < 1 << 128:
            return b"".join(half.to_bytes(16) for half in halves)
    fact = f"{text[:80]!r} is not a valid entry ID"
    raise RequestError("SCITT-02", fact, status=400)


def locate_pending(digest: bytes) -> str:
    """Return the path of a pending entry: the two halves of its digest as decimal numbers.

    pyscitt follows only locations of the form ``/entries/NUMBER.NUMBER``; other clients treat them as opaque.
    """
    return f"/entries/{int.from_bytes(digest[:16])}.{int.from_bytes(digest[16:])}"


def locate_final(index: int) -> str:
    """Return the path of a published entry, the same at every node: its log index."""
    return f"/entries/{index}"


async def _find(request: Request, log: Ledger, service: TransparencyService) -> tuple[int, int | None]:
    """Return the log size to issue a receipt for, and the entry's log index (None until the entry is published).

    Raises:
        RequestError: SCITT-02 (400), an invalid ID; SCITT-03 (404), the entry is unknown or beyond the requested size;
            SUBMIT-12 (410), it was rejected.
    """
    text = request.path_params["id"]
    entry_id, size, final = read_entry_id(text), _read_size(request), log.size
    registration = Registration(entry_id) if isinstance(entry_id, int) else await service.find(entry_id)
    if registration is not None and registration.rejection is not None:
        raise registration.rejection
    index = None if registration is None else registration.index
    until = final if size is None else min(size, final)
    if registration is None or (size or 0) > final or (index is not None and index >= until):
        where = "" if size is None else f" in a log of {size} leaves"
        fact = f"this node knows of no entry {text}{where}"
        raise RequestError("SCITT-03", fact, "check the id; another node may know it already", status=404)
    published = log.published_size
    size = published if size is None else size
    return size, index if index is not None and index < published and size <= published else None


def _read_size(request: Request) -> int | None:
    """Return ``?size=``, which lets a client collect several validators' receipts for the same root (E6)."""
    text = request.query_params.get("size")
    return None if text is None else read_number(text, "size")


def _read_wait(request: Request) -> float:
    found = _WAIT.search(request.headers.get("prefer", ""))
    return float(found[1]) if found else 0.0


def _read_kid(text: str) -> bytes:
    try:
        return urlsafe_b64decode(text.encode("ascii", "replace") + b"=" * (-len(text) % 4))
    except Base64Error:
        return b""


def _pending_response(status: int, location: str) -> Response:
    headers = {**_HEADERS, "location": location, "retry-after": str(RETRY_SECONDS)}
    return Response(b"", status, headers, media_type=COSE)


def _receipt(status: int, body: bytes, index: int | None = None) -> Response:
    headers = _HEADERS if index is None else {**_HEADERS, "location": locate_final(index)}
    return Response(body, status, headers, media_type=COSE)
