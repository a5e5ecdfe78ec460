"""Validate a request's media type, query parameters and body size before doing any work."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import aclosing
from dataclasses import dataclass

import trio
from starlette.requests import Request

from glasslog.errors import ProtocolError
from glasslog.gate.rejections_and_waivers import Fault, GateError, read_waivers
from glasslog_host.errors import RequestError
from glasslog_node.api.error_responses import extend_time_limit
from glasslog_node.submission.request_body_parser import CBOR, COSE, JSON, NDJSON, SEALED, PresubmissionError

_ALIASES = {
    JSON: JSON,
    "application/vnd.in-toto+json": JSON,
    NDJSON: NDJSON,
    "application/jsonl": NDJSON,
    CBOR: CBOR,
    "application/cbor-seq": CBOR,
    COSE: COSE,
    SEALED: SEALED,
}
KEY_CHARS_MAX = 64
_KEY = re.compile(r"[A-Za-z0-9._~-]{1,64}")  # safe in a URL path, where it names the submission
ENTRY_NUMBER_MAX = (1 << 63) - 1


@dataclass(frozen=True, slots=True)
class BodyLimits:
    """A request body's maximum size in bytes and maximum transfer time in seconds."""

    bytes_max: int
    seconds_max: float


def read_media_type(request: Request) -> str:
    """Return the body's media type: ``JSON``, ``NDJSON``, ``CBOR``, ``COSE`` or ``SEALED``.

    Raises:
        RequestError: HTTP-05 (415).
    """
    content_type = request.headers.get("content-type", "")
    media_type = _ALIASES.get(content_type.partition(";")[0].strip().lower())
    if media_type is None or request.headers.get("content-encoding", "identity").lower() != "identity":
        fact = f"the body is compressed or has the unsupported type {content_type[:80] or 'none'!r}"
        raise RequestError(
            "HTTP-05", fact, f"send {JSON}, {NDJSON}, {CBOR}, {COSE} or {SEALED}, uncompressed", status=415
        )
    return media_type


def read_idempotency_key(request: Request) -> str | None:
    """Return the Idempotency-Key header without the quotes that the IETF draft puts around it, or None.

    Raises:
        RequestError: HTTP-13 (400), not 1 to 64 unreserved characters.
    """
    key = request.headers.get("idempotency-key")
    if key is None:
        return None
    if key.startswith('"') and key.endswith('"'):
        key = key[1:-1]
    if not _KEY.fullmatch(key) or key.isdigit():  # a number would be mistaken for a log index
        fact = f"Idempotency-Key must have 1 to {KEY_CHARS_MAX} characters of A-Z a-z 0-9 . _ ~ -, and not only digits"
        raise RequestError("HTTP-13", fact, "use a UUID", status=400)
    return key


def has_token(data: bytes, secrets: Iterable[bytes]) -> bool:
    """Return whether data contains the caller's token or the default one, which only the node can recognise (V15)."""
    return any(secret in data for secret in secrets)


def refuse_token(items: Sequence[bytes], secrets: Collection[bytes]) -> None:
    """Reject the first item that ``has_token``.

    Raises:
        HeldBackError: GATE-05.
    """
    for position, item in enumerate(items):
        if has_token(item, secrets):
            fault = Fault("GATE-05", "", "it contains this node's bearer token", position)
            raise PresubmissionError(GateError([fault], len(items)))


def read_as_is(request: Request) -> bool:
    """Return ``?as_is=``, which skips the pre-submission check (specs/protocol/attestations.md, V14).

    Raises:
        RequestError: HTTP-13 (400), neither true nor false.
    """
    text = request.query_params.get("as_is", "false")
    if text not in ("true", "false"):
        raise RequestError("HTTP-13", f"as_is is {text[:40]!r}, neither true nor false", "use ?as_is=true", status=400)
    return text == "true"


def read_waive(request: Request) -> frozenset[str]:
    """Return ``?waive=``, the pre-submission findings to ignore (specs/protocol/attestations.md, V14).

    Raises:
        RequestError: GATE-06 (400), a malformed waiver.
    """
    try:
        return read_waivers(request.query_params.getlist("waive"))
    except ProtocolError as error:
        raise RequestError(error.code, error.fact, error.next_step, status=400) from error


async def read_body(request: Request, limits: BodyLimits, on_data: Callable[[], None] = lambda: None) -> bytes:
    """Read the request body. A Content-Length over the limit is rejected before anything is read.

    Raises:
        RequestError: HTTP-04 (413) too large, HTTP-12 (408) too slow.
    """
    check_declared_size(request, limits)
    began = trio.current_time()
    extend_time_limit(request.scope, limits.seconds_max)
    parts: list[bytes] = []
    size = 0
    with trio.move_on_after(limits.seconds_max) as deadline:
        async with aclosing(request.stream()) as stream:
            async for part in stream:
                size += len(part)
                if size > limits.bytes_max:
                    raise _too_large(limits)
                parts.append(part)
                on_data()
    extend_time_limit(request.scope, trio.current_time() - began - limits.seconds_max)  # take back the unused time
    if deadline.cancelled_caught:
        fact = f"the body did not arrive within {limits.seconds_max:g} s"
        raise RequestError("HTTP-12", fact, status=408)
    return b"".join(parts)


def check_declared_size(request: Request, limits: BodyLimits) -> int | None:
    """Return a body's Content-Length, if it has one. The server reads no more than that.

    Raises:
        RequestError: HTTP-04 (413), it is too large.
    """
    length = request.headers.get("content-length", "")
    if not (length.isascii() and length.isdigit()):
        return None
    if int(length[:20]) > limits.bytes_max:
        raise _too_large(limits)
    return int(length[:20])


def _too_large(limits: BodyLimits) -> RequestError:
    return RequestError("HTTP-04", f"the body is larger than {limits.bytes_max} bytes", status=413)


def read_number(text: str, what: str) -> int:
    """Parse a canonical decimal number below 2^63; ``what`` names it in errors.

    Raises:
        RequestError: HTTP-13 (400).
    """
    if not (text.isascii() and text.isdigit() and len(text) <= 19) or (text[0] == "0" and text != "0"):
        raise RequestError("HTTP-13", f"{what} is not a decimal number", status=400)
    number = int(text)
    if number > ENTRY_NUMBER_MAX:
        raise RequestError("HTTP-13", f"{what} is not a decimal number below 2^63", status=400)
    return number
