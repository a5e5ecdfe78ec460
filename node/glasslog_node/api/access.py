"""Authenticate, authorize, rate-limit and audit requests (specs/guides/operators/keys.md)."""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime

import structlog
import trio
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.routing import Route

from glasslog.codes import find_next_step
from glasslog_host.errors import RequestError
from glasslog_node.api.audit_log import AuditLog, Record, Stream
from glasslog_node.api.client_addresses import list_forwarded
from glasslog_node.api.error_responses import describe
from glasslog_node.api.token_store import Tokens, TokenStore
from glasslog_node.config import SCOPES, NamedToken, TokenScope
from glasslog_node.operations.status import Cause, NodeStatus
from glasslog_node.operations.telemetry import Metrics

ON_ADMIN_SOCKET = "glasslog.admin"  # a key of the ASGI scope, set by the listener and never by the client
ADMINISTRATIVE: frozenset[TokenScope] = frozenset(("epoch", "admit"))
_WATCH_SECONDS = 2.0
_DENIALS = frozenset(("HTTP-02", "SCITT-07", *(f"ACCESS-0{number}" for number in range(1, 7))))


@dataclass(slots=True)
class Call:
    """An authorized request. Its handler may add fields to its audit ``record``, and must not publish ``secrets``."""

    record: Record
    scopes: Collection[TokenScope] = SCOPES
    secrets: Collection[bytes] = field(default=(), repr=False)


Handler = Callable[[Request, Call], Awaitable[Response]]


class Access:
    """A node's access control. It outlives epochs, so ``metrics`` is replaced in each."""

    def __init__(self, store: TokenStore, audit: AuditLog) -> None:
        self.metrics = Metrics()
        self._store = store
        self._audit = audit
        self._reported: Tokens | None = None
        self._buckets: dict[str, tuple[float, float]] = {}  # token name -> requests left, and when

    def route(self, method: str, path: str, scope: TokenScope, handler: Handler, *, is_open: bool = False) -> Route:
        """Return a route that needs ``scope``, or no token if it ``is_open``, and is audited in either case."""
        is_change = scope in ADMINISTRATIVE and method != "GET"

        async def endpoint(request: Request) -> Response:
            call = Call({"token": None, **describe_peer(request), "route": f"{method} {path}"})
            outcome: Record = {"result": "interrupted"}
            try:
                await self._authorize(request, call, scope, is_open=is_open)
                if is_change:
                    await self._audit.commit(call.record | {"result": "started"})
                response = await handler(request, call)
                outcome = {"result": "ok", "status": response.status_code}
            except ClientDisconnect:
                raise
            except Exception as error:
                fault = describe(error)
                status, code = (500, "HTTP-99") if fault is None else (fault.status, fault.code)
                outcome = {"result": "denied" if code in _DENIALS else "failed", "status": status, "code": code}
                raise
            finally:
                self._record(call.record | outcome, "admin" if is_change or "types" in call.record else "requests")
            return response

        return Route(path, endpoint, methods=[method])

    async def _authorize(self, request: Request, call: Call, scope: TokenScope, *, is_open: bool) -> None:
        tokens, is_admin = await self._refresh(), ON_ADMIN_SOCKET in request.scope
        header = request.headers.get("authorization")
        call.secrets = {tokens.default_secret} - {b""}
        if is_open or (is_admin and header is None):  # the socket's file mode has authenticated the caller
            return
        scheme, _, given = (header or "").partition(" ")
        secret = given.strip().encode("utf-8", "replace") if scheme.lower() == "bearer" else b""
        token = tokens.find(secret) if secret else None
        call.record["token"] = None if token is None else token.name
        is_unknown = tokens.problem if token is None else token in tokens.named and tokens.named_problem
        if secret and is_unknown:
            raise RequestError("ACCESS-06", "the node cannot check this token: a token file is invalid", status=503)
        if token is None:
            raise RequestError("HTTP-02", "the bearer token is missing, wrong or revoked", status=401)
        if token.expires is not None and token.expires <= datetime.now(UTC):
            raise RequestError("ACCESS-01", f"the token {token.name} expired at {token.expires}", status=401)
        if scope in ADMINISTRATIVE and not is_admin:
            raise RequestError("ACCESS-03", "this route is served only on the node's admin socket", status=403)
        if scope not in token.scopes:
            raise RequestError("ACCESS-02", f"the token {token.name} lacks the scope {scope}", status=403)
        self._charge(token)
        withheld = frozenset[TokenScope]() if is_admin else ADMINISTRATIVE
        call.scopes, call.secrets = set(token.scopes) - withheld, {*call.secrets, secret}

    def _charge(self, token: NamedToken) -> None:
        """Take one request from the token's bucket, which holds a minute's worth."""
        if (limit := token.requests_per_minute) is None:
            return
        now = trio.current_time()
        left, then = self._buckets.get(token.name, (limit, now))
        left = min(limit, left + (now - then) * limit / 60)
        if left < 1:
            seconds = math.ceil((1 - left) * 60 / limit)
            fact = f"the token {token.name} is limited to {limit} requests per minute"
            step = f"try again in {seconds} s, and send larger batches"
            raise RequestError("ACCESS-05", fact, step, status=429, members={"retry_after": seconds})
        self._buckets[token.name] = (left - 1, now)

    def _record(self, record: Record, stream: Stream) -> None:
        if record["result"] == "denied":
            self.metrics.denied.labels(token=record["token"] or "", code=record["code"]).inc()
            if self._audit.is_repeated_denial(record):
                return
            stream = "denials"
            if record["token"] is not None:  # strangers must not be able to fill the node's own log
                structlog.get_logger("access").warning("request denied", **record)
        elif stream == "admin":
            structlog.get_logger("access").info("administrative request", **record)
        if not self._audit.add(stream, record):
            self.metrics.audit_lost.inc()

    async def _refresh(self) -> Tokens:
        """Return fresh tokens, and record any change."""
        tokens = await self._store.refresh()
        if tokens is not self._reported and tokens != self._reported:
            log: structlog.typing.FilteringBoundLogger = structlog.get_logger("access")
            if tokens.problem is not None:
                log.error("tokens are invalid", code="ACCESS-06", fact=tokens.problem)
                self._audit.add("admin", {"event": "tokens invalid", "problem": tokens.problem})
            else:
                listed = [token.model_dump(mode="json") | {"hash": token.hash[:15]} for token in tokens.listed]
                self._audit.add("admin", {"event": "tokens loaded", "tokens": listed})
                if self._reported is not None:
                    log.info("tokens reloaded", count=len(listed))
        self._reported = tokens
        return tokens

    async def run(self) -> None:
        """Write the audit log and notice edits of the tokens, even without requests, until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._audit.run)
            while True:
                await self._refresh()
                await trio.sleep(_WATCH_SECONDS)

    def update_metrics(self) -> None:
        """Set the gauges that describe the tokens."""
        tokens = self._store.tokens
        self.metrics.tokens_loaded.set(tokens.problem is None)
        self.metrics.token_expiry.clear()
        for token in tokens.named:
            if token.expires is not None:
                self.metrics.token_expiry.labels(token=token.name).set(token.expires.timestamp())

    def add_causes(self, status: NodeStatus) -> NodeStatus:
        """Return a status with the problems of access control, which do not make the node unready."""
        problems = {"ACCESS-06": self._store.tokens.problem, "ACCESS-07": self._audit.problem}
        causes = list[Cause]()
        for code, problem in problems.items():
            if problem is not None:
                fact, _, step = problem.partition(". Next: ")
                causes.append(Cause(code, fact, step or find_next_step(code), blocks=False))
        return replace(status, causes=(*status.causes, *causes))


def describe_peer(request: Request) -> Record:
    """Return who connected. ``forwarded_for`` is a proxy's unverified claim, kept only if it is an IP address."""
    peer: Record = dict(request.scope.get("peer", {"peer": None}))
    if ON_ADMIN_SOCKET in request.scope:
        peer["peer"] = "admin-socket"
    claimed = next(reversed(list_forwarded(request)), None)
    return peer if claimed is None else peer | {"forwarded_for": str(claimed)}
