"""The HTTP client for logs, nodes, sponsors, witnesses, webhooks and model APIs (specs/reference/command-line.md).

It decides which redirects are followed and which failures are retried. A call returns a complete response with any
status, or raises an error that names the cause. Only ``ConnectionPool`` needs closing.
"""

from __future__ import annotations

import http.client
import os
import random
import ssl
import time
from collections.abc import Mapping
from contextlib import closing, suppress
from string import punctuation
from threading import Lock
from types import MappingProxyType
from urllib.parse import quote, urljoin, urlsplit
from weakref import WeakSet

from glasslog_host.http.http_connection import Connection, Request
from glasslog_host.http.http_messages import (
    REDIRECTS,
    TEMPORARY,
    BrokenOffError,
    Condense,
    HttpResponse,
    NoResponseError,
)
from glasslog_host.http.http_routes import Route, encode_login, find_route, load_authorities
from glasslog_host.node_address import UNIX_PREFIX

# Trusts no certificate. It spares a node's asynchronous clients, which only use loopback, loading the authorities.
NO_TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
TRIES = 4
SILENCE_SECONDS = 30.0  # the default for the longest wait for a single byte
ANSWER_SECONDS = 600.0  # the default deadline for a response, beyond one silence: 16 MB over a slow line
PAUSE_SECONDS = 0.5  # before the second try; doubles
WAIT_SECONDS_MAX = 60.0  # a longer Retry-After is not waited for; the response is returned instead
_USUAL_HEADERS = {"accept-encoding": "gzip, identity", "user-agent": "glasslog"}
_REDIRECTS_MAX = 10
_IDLE_SECONDS = 30.0  # a NAT may have forgotten an older connection, which would then stay silent
_IDLE_MAX = 64
_BROKEN = (
    ConnectionResetError,
    ConnectionAbortedError,
    BrokenPipeError,
    http.client.IncompleteRead,
    ssl.SSLEOFError,
)
_NOTHING: Mapping[str, str] = MappingProxyType({})


def ask(
    url: str,
    *,
    size_max: int,
    body: bytes | None = None,
    headers: Mapping[str, str] = _NOTHING,
    ends: float | None = None,
    tries: int = TRIES,
) -> HttpResponse:
    """Send one request to a URL on a connection of its own, as ``ConnectionPool.ask`` does."""
    with closing(ConnectionPool(url)) as pool:
        return pool.ask(None, size_max=size_max, body=body, headers=headers, ends=ends, tries=tries)


class ConnectionPool:
    """A thread-safe pool of keep-alive connections for requests under one base address, proxied or redirected too.

    The address is ``http://``, ``https://`` or ``unix:PATH``. ``received`` counts the bytes of all responses.
    A request is secret if it has an Authorization header or a login in its address, or if the pool ``is_secret``.
    A secret request never passes a proxy in clear text, and never follows a redirect to another origin.

    A request is sent again if the server has closed a kept connection, so it must be safe to repeat.
    """

    def __init__(
        self, address: str, *, is_secret: bool = False, follows_redirects: bool = True, accepts_gzip: bool = True
    ) -> None:
        self._usual_headers = _USUAL_HEADERS if accepts_gzip else _USUAL_HEADERS | {"accept-encoding": "identity"}
        self.received = 0
        self._address, self._login = _split_login(address)
        self._is_secret, self._follows_redirects = is_secret, follows_redirects
        self._routes: dict[tuple[str, str, bool], Route] = {}
        self._idle: list[Connection] = []  # oldest first
        self._busy: set[Connection] = set()
        self._tls: ssl.SSLContext | None = None
        self._resume_at = 0.0
        self._is_closed = False
        self._lock = Lock()
        _pools.add(self)

    def ask(
        self,
        path: str | None,
        *,
        size_max: int,
        headers: Mapping[str, str],
        body: bytes | None = None,
        ends: float | None = None,
        tries: int = TRIES,
        condense: Condense | None = None,
    ) -> HttpResponse:
        """Send a request as ``send`` does, and retry broken connections and temporary statuses.

        ``ends`` is the deadline for all attempts together. A Retry-After delays all of the pool's calls of ``ask``.
        """
        attempt = 0
        while True:
            attempt += 1
            if ends is None or self._resume_at < ends:
                time.sleep(max(0.0, self._resume_at - time.monotonic()))
            pause = PAUSE_SECONDS * 2 ** (attempt - 1) * random.uniform(0.75, 1.25)  # noqa: S311 - no secret
            answer: HttpResponse | NoResponseError
            try:
                answer = self.send(path, size_max=size_max, headers=headers, body=body, ends=ends, condense=condense)
            except BrokenOffError as error:
                answer = error
            else:
                if answer.status not in TEMPORARY:
                    return answer
                pause = max(pause, asked := answer.retry_after or 0.0)
                if asked <= WAIT_SECONDS_MAX:
                    self._resume_at = max(self._resume_at, time.monotonic() + asked)
            if attempt >= tries or pause > WAIT_SECONDS_MAX or (ends is not None and time.monotonic() + pause >= ends):
                if isinstance(answer, NoResponseError):
                    raise answer
                return answer
            time.sleep(pause)

    def send(
        self,
        path: str | None,
        *,
        size_max: int,
        headers: Mapping[str, str] = _NOTHING,
        body: bytes | None = None,
        ends: float | None = None,
        silence: float | None = None,
        condense: Condense | None = None,
    ) -> HttpResponse:
        """Send a GET, or a POST of ``body``, once, and return the response with any status.

        Args:
            path: A path below the pool's address, or None for the address itself.
            size_max: The most bytes to read. A longer body is returned with one byte more.
            headers: Further headers.
            body: What to post.
            ends: A deadline on the monotonic clock.
            silence: The longest wait for a single byte, in seconds.
            condense: Replaces the body of a response with status 200, to which ``size_max`` then does not apply.

        Raises:
            NoResponseError: no complete response arrived in time.
        """
        url = self._address if path is None else f"{self._address.rstrip('/')}/{path.removeprefix('/')}"
        sent = self._usual_headers | {name.lower(): value for name, value in headers.items()} | self._login
        silence = SILENCE_SECONDS if silence is None else silence
        ends = time.monotonic() + silence + ANSWER_SECONDS if ends is None else ends
        request = Request(body, sent, size_max, ends, silence, self._is_secret or "authorization" in sent, condense)
        route = None
        try:
            for _ in range(_REDIRECTS_MAX + 1):
                route, target = self._locate(url, is_secret=request.is_secret)
                answer = self._send_over(route, url, target, request)
                if not self._follows_redirects or (location := _find_redirect(answer, request)) is None:
                    return answer
                url = location
        except (OSError, ValueError, http.client.HTTPException) as error:
            raise _explain(error, request, route) from error
        raise NoResponseError("the server's redirects could not be followed, because they do not end", route)

    def close(self) -> None:
        """Close all connections. Requests in progress fail."""
        with self._lock:
            self._is_closed = True
            for connection in self._busy:
                connection.abort()
            while self._idle:
                self._idle.pop().close()

    def reset_in_child(self) -> None:
        """Release the connections that a forked process inherited, without disturbing its parent's use of them."""
        for connection in self._idle:
            connection.close()
        self._idle, self._busy, self._lock = [], set(), Lock()

    def _locate(self, url: str, *, is_secret: bool) -> tuple[Route, str]:
        """Return a URL's route and request target."""
        if url.startswith(UNIX_PREFIX):
            scheme, host, target = "unix", self._address, url.removeprefix(self._address)
        else:
            parts = urlsplit(url)
            scheme, host, target = parts.scheme, parts.netloc, (parts.path or "/") + (parts.query and f"?{parts.query}")
        server = (scheme, host, is_secret)
        route = self._routes.get(server) or self._routes.setdefault(
            server, find_route(scheme, host, is_secret=is_secret)
        )
        target = quote(target, safe=punctuation)
        return route, f"http://{route.host}{target}" if route.proxy and route.scheme == "http" else target

    def _send_over(self, route: Route, url: str, target: str, request: Request) -> HttpResponse:
        kept = self._take_idle(route)
        if kept is not None:
            with suppress(*_BROKEN, ssl.SSLError):  # servers close idle connections at any time, some with a 408
                answer = self._exchange(kept, url, target, request)
                if answer.status != http.client.REQUEST_TIMEOUT:
                    return answer
        return self._exchange(Connection(route, self._find_tls(route)), url, target, request)

    def _take_idle(self, route: Route) -> Connection | None:
        with self._lock:
            expired = time.monotonic() - _IDLE_SECONDS
            while self._idle and (self._idle[0].idle_since < expired or len(self._idle) > _IDLE_MAX):
                self._idle.pop(0).close()
            # The newest connection has the widest congestion window.
            at = max((at for at, idle in enumerate(self._idle) if idle.route is route), default=None)
            return None if at is None else self._idle.pop(at)

    def _find_tls(self, route: Route) -> ssl.SSLContext | None:
        if route.scheme != "https" and not route.is_proxy_tls:
            return None
        with self._lock:
            self._tls = self._tls or load_authorities()  # slow, so only once, and only if needed
            return self._tls

    def _exchange(self, connection: Connection, url: str, target: str, request: Request) -> HttpResponse:
        connection.prepare(request)
        with self._lock:
            self._busy.add(connection)
            if self._is_closed:
                connection.abort()
        received = 0
        try:
            answer = connection.exchange(url, target, request)
            received = answer.received
            return answer
        finally:
            with self._lock:
                self.received += received
                self._busy.discard(connection)
                if connection.is_reusable and not self._is_closed:
                    connection.idle_since = time.monotonic()
                    self._idle.append(connection)
                else:
                    connection.close()


def _split_login(address: str) -> tuple[str, dict[str, str]]:
    """Return an address without its ``USER:PASSWORD@``, and the header for that login."""
    scheme, separator, rest = address.partition("://")
    login, at, _ = rest.partition("/")[0].rpartition("@")
    if not at or address.startswith(UNIX_PREFIX):
        return address, {}
    return f"{scheme}{separator}{rest.removeprefix(login + at)}", {"authorization": encode_login(login)}


def _find_redirect(answer: HttpResponse, request: Request) -> str | None:
    """Return where to repeat a request; None if the response is no redirect, or one that it must not follow.

    Raises:
        ValueError: the redirect has no usable location.
    """
    if answer.status not in REDIRECTS or answer.url.startswith(UNIX_PREFIX):
        return None
    given = answer.headers.get("location", "")
    location = urljoin(answer.url, quote(given, punctuation, "latin-1"))
    old, new = urlsplit(answer.url), urlsplit(location)
    if not given or new.scheme not in ("http", "https"):
        raise ValueError(f"the server's redirect could not be followed ({answer.status})")
    if request.is_secret and (new.scheme, new.netloc) != (old.scheme, old.netloc):
        return None
    if request.body is None:
        return location
    # A sign-in page would answer a POST with 200. A server that has only moved keeps the path.
    is_downgrade = (old.scheme, new.scheme) == ("https", "http")
    keeps_path = (new.path, new.query) == (old.path, old.query)
    return location if keeps_path and not is_downgrade and answer.status != http.client.SEE_OTHER else None


def _explain(error: Exception, request: Request, route: Route | None) -> NoResponseError:
    if time.monotonic() >= request.ends:
        return NoResponseError("no complete response in time", route)
    if isinstance(error, TimeoutError):
        return NoResponseError(f"no data for {request.silence:g} seconds", route)
    if isinstance(error, _BROKEN):
        return BrokenOffError("the connection broke off", route)
    if str(error).startswith("Tunnel connection failed: 5"):  # the standard library gives the status only as text
        return BrokenOffError(str(error).lower(), route)
    if isinstance(error, http.client.BadStatusLine):
        return NoResponseError("its response is not HTTP", route)
    return NoResponseError(str(error).lower() or type(error).__name__, route)


def _reset_pools() -> None:
    for pool in _pools:
        pool.reset_in_child()


_pools = WeakSet[ConnectionPool]()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_reset_pools)
