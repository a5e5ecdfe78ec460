from __future__ import annotations

import json
from base64 import b64encode
from collections.abc import Awaitable, Callable, Generator
from contextlib import contextmanager
from functools import partial

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from glasslog.consensus.reconfiguration_file import ChangeFile
from glasslog.errors import ProtocolError
from glasslog_host.errors import OperatingError, RequestError
from glasslog_node.api.requests import BodyLimits, check_token, read_body
from glasslog_node.changing import ChangeDesk, Ending


def change_routes(service: ChangeDesk, token: str, limits: BodyLimits) -> list[Route]:
    """Return the authenticated routes that close an epoch and apply a reconfiguration (specs/epochs.md)."""

    async def show(request: Request) -> Response:
        check_token(request, token)
        with _as_conflict():
            return _epoch_response(service.state())

    def take(action: Callable[[], None]) -> Callable[[Request], Awaitable[Response]]:
        async def answer(request: Request) -> Response:
            check_token(request, token)
            with _as_conflict():
                action()
            return _epoch_response(service.state())

        return answer

    async def apply(request: Request) -> Response:
        check_token(request, token)
        body = await read_body(request, limits)
        with _as_conflict():
            service.apply(ChangeFile.decode(body))
        return _epoch_response(service.state())

    return [
        Route("/v1/epoch", show),
        Route("/v1/epoch/close", take(service.close), methods=["POST"]),
        Route("/v1/epoch/close-now", take(partial(service.close, at_once=True)), methods=["POST"]),
        Route("/v1/epoch/reopen", take(service.reopen), methods=["POST"]),
        Route("/v1/epoch/change", apply, methods=["POST"]),
    ]


@contextmanager
def _as_conflict() -> Generator[None]:
    """Report a rejected reconfiguration request as 409 with its reason, rather than as a server error."""
    try:
        yield
    except (OperatingError, ProtocolError) as error:
        raise RequestError(error.code, error.fact, error.next_step, status=409) from error


def _epoch_response(ending: Ending) -> Response:
    """Return the epoch's progress: ``closing`` is the statement in base64, ``change`` the pending file's digest."""
    pending = None if ending.change is None else ending.change.change  # validated when it was stored
    value = {
        "epoch": ending.epoch,
        "standing": ending.standing.name.lower(),
        "closing": None if ending.closing is None else b64encode(ending.closing.encode()).decode(),
        "change": None if pending is None else pending.digest.hex(),
    }
    return Response(json.dumps(value), headers={"cache-control": "no-store"}, media_type="application/json")
