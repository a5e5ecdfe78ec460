"""Convert request errors to HTTP problem documents with ``code``, ``fact`` and ``next`` (RFC 9457)."""

from __future__ import annotations

import json
import math
from collections.abc import Callable, Mapping, Sequence
from http import HTTPStatus

import structlog
import trio
from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect
from starlette.responses import Response
from starlette.routing import BaseRoute, Match
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from glasslog.encoding import codec
from glasslog.errors import ProtocolError
from glasslog_host.errors import OperatingError, RequestError

REQUEST_SECONDS_MAX = 30.0  # until a response begins, apart from the time for the body and for a long poll
RETRY_SECONDS = 1  # a height and its checkpoint take less
CONCISE = "application/concise-problem-details+cbor"
PUBLIC = {"access-control-allow-origin": "*", "x-content-type-options": "nosniff"}
"""Headers that allow cross-origin reads and stop browsers from sniffing log content as HTML."""
_TIME_LIMIT = "glasslog.time_limit"  # a key of the ASGI scope
_TITLE, _DETAIL = -1, -2


def speaks_cbor(path: str) -> bool:
    """Return whether a path belongs to SCRAPI, whose clients expect errors in CBOR (specs/protocol/scrapi.md, E7)."""
    return path == "/entries" or path.startswith(("/entries/", "/.well-known/scitt-keys"))


def concise_problem(error: RequestError, headers: Mapping[str, str]) -> Response:
    """Return an error as concise problem details (RFC 9290): code and message as title, suggested fix as detail."""
    body = codec.encode({_TITLE: _plain(f"{error.code} {error.fact}"), _DETAIL: _plain(f"Next: {error.next_step}")})
    return Response(body, error.status, _headers(error, headers), media_type=CONCISE)


def _plain(text: str) -> str:
    return text.encode("utf-8", "replace").decode()


def problem(error: RequestError, headers: Mapping[str, str]) -> Response:
    """Return the problem document of an error."""
    value: dict[str, object] = {
        "type": "about:blank",
        "title": HTTPStatus(error.status).phrase,
        "status": error.status,
        "code": error.code,
        "fact": error.fact,
        "next": error.next_step,
        **error.members,
    }
    body = json.dumps(value, ensure_ascii=False).encode("utf-8", "replace")
    return Response(body, error.status, _headers(error, headers), media_type="application/problem+json")


def _headers(error: RequestError, headers: Mapping[str, str]) -> dict[str, str]:
    status = error.status
    extra = {"cache-control": "no-store", **headers}  # or caches would keep a 404 for a tile that soon exists
    if status in (401, 408, 413, 415):
        # The rest of the body is not going to be read, so the connection cannot carry another request.
        extra["connection"] = "close"
    if status in (409, 429, 503) and error.code not in ("SUBMIT-09", "ENVELOPE-08", "ENVELOPE-09"):
        extra.setdefault("retry-after", str(error.members.get("retry_after", RETRY_SECONDS)))
    if status == 401:
        extra["www-authenticate"] = 'Bearer realm="glasslog"'
    return extra


def describe(error: Exception) -> RequestError | None:
    """Return the error to send to the client, or None if the exception is a bug in glasslog."""
    match error:
        case RequestError():
            return error
        case ProtocolError():
            return RequestError(error.code, error.fact, "correct the request", status=422)
        case OperatingError():
            # A server-side fault: the client gets the code, and the details go to the log.
            return RequestError("HTTP-08", f"the node cannot handle this request now ({error.code})", status=503)
        case HTTPException(status_code=404):
            return RequestError("HTTP-10", "no such path", status=404)
        case HTTPException(status_code=405):
            return RequestError("HTTP-11", "this path does not support this method", status=405)
        case HTTPException():
            return RequestError("HTTP-13", error.detail, "correct the request", status=error.status_code)
        case _:
            return None


def extend_time_limit(scope: Scope, seconds: float) -> None:
    """Give a request more time, for a wait that has a limit of its own."""
    if (limit := scope.get(_TIME_LIMIT)) is not None:
        limit.deadline += seconds


def _too_slow(scope: Scope) -> RequestError:
    fact = f"the node could not answer within {REQUEST_SECONDS_MAX:g} s: it is overloaded, or its disk is stalled"
    step = "try again in a moment"
    if scope["method"] == "POST":
        fact += "; it may still carry out the request"
        step += ", with the same Idempotency-Key"
    return RequestError("HTTP-08", fact, step, status=503)


class ErrorMiddleware:
    """The outermost ASGI middleware, which turns every exception and every overlong wait into a response.

    Errors of public routes allow cross-origin reads, so that a page can tell "not found" from a network failure.
    """

    def __init__(self, app: ASGIApp, refused: Callable[[str], object], private: Sequence[BaseRoute] = ()) -> None:
        self._app = app
        self._private = private
        self._refused = refused

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Run the application for one request (ASGI)."""
        scope["app"] = self._app  # makes the router raise its errors instead of answering in plain text
        limit = scope[_TIME_LIMIT] = trio.move_on_after(REQUEST_SECONDS_MAX)
        started = False

        async def send_once(message: Message) -> None:
            nonlocal started
            if message["type"] == "http.response.start":
                started = True
                limit.deadline = math.inf  # the server limits the time for a response
            await send(message)

        try:
            if scope["path"].endswith("\n"):  # the router's patterns end in "$", which matches before a line feed
                raise HTTPException(404)  # noqa: TRY301 - answered like the router's own
            with limit:
                await self._app(scope, receive, send_once)
            if limit.cancelled_caught:
                raise _too_slow(scope)  # noqa: TRY301 - answered like any other refusal
        except ClientDisconnect:
            return
        except Exception as error:  # noqa: BLE001 - the boundary: a client's request must not end the node
            if not started:
                await self.answer(error, scope, receive, send)
            elif describe(error) is None:
                await _log_bug(error, scope)

    async def answer(self, error: Exception, scope: Scope, receive: Receive, send: Send) -> None:
        """Send the problem document for an exception."""
        fault = describe(error)
        if fault is None:
            await _log_bug(error, scope)
            fact = "this is a bug in glasslog; the details are in the node's log"
            fault = RequestError("HTTP-99", fact, status=500)
        if isinstance(error, OperatingError) and not isinstance(error, RequestError):
            structlog.get_logger().error("request failed", code=error.code, fact=error.fact, path=scope["path"])
        self._refused(fault.code)
        headers = (error.headers if isinstance(error, HTTPException) else None) or {}
        if all(route.matches(scope)[0] is Match.NONE for route in self._private):
            headers = {**headers, **PUBLIC}
        answer = concise_problem if speaks_cbor(scope["path"]) else problem
        await answer(fault, headers)(scope, receive, send)


async def _log_bug(error: Exception, scope: Scope) -> None:
    structlog.get_logger().error("bug: request failed", path=scope["path"], method=scope["method"], exc_info=error)
