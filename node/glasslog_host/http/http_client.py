"""The HTTP client for logs, nodes, sponsors, witnesses, webhooks and model APIs (specs/reference/command-line.md).

httpx2 makes the connections, and chooses proxies as it does for the Hub. This module decides where credentials may go,
which redirects are followed and which failures are retried. A call returns a complete response with any status, or
raises an error that names the cause. Only ``ConnectionPool`` needs closing.
"""

from __future__ import annotations

import logging
import os
import ssl
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack, closing
from contextvars import ContextVar
from functools import cached_property
from http import HTTPStatus
from math import inf
from threading import Lock
from types import MappingProxyType
from typing import Any

import httpx2

from glasslog_host.http.http_limits import Deadline, read_body
from glasslog_host.http.http_messages import (
    REDIRECTS,
    TEMPORARY,
    BrokenOffError,
    Condense,
    HttpResponse,
    NoResponseError,
    find_os_error,
    read_retry_after,
)
from glasslog_host.http.http_routes import (
    NO_TLS,
    check_address,
    find_proxy,
    is_local_host,
    load_authorities,
    open_client,
    open_unix_transport,
)
from glasslog_host.http.retries import RETRY_AFTER_SECONDS_MAX, keep_trying
from glasslog_host.node_address import UNIX_PREFIX

TRIES = 6
SILENCE_SECONDS = 30.0  # the default for the longest wait for a single byte
ANSWER_SECONDS = 600.0  # the default deadline for a response, beyond one silence: 16 MB over a slow line
_REDIRECTS_MAX = 10
_UNIX_ORIGIN = "http://node"
_NOTHING: Mapping[str, str] = MappingProxyType({})

# httpx2 logs every URL, and that of a webhook or a model API may be a secret. A program's own requests stay logged.
_is_sending = ContextVar("is_sending", default=False)
logging.getLogger("httpx2").addFilter(lambda _record: not _is_sending.get())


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


class _TemporaryError(Exception):
    """An attempt whose outcome may be better next time."""

    def __init__(self, outcome: HttpResponse | BrokenOffError, retry_after: float) -> None:
        self.outcome = outcome
        self.retry_after = retry_after


class ConnectionPool:
    """A thread-safe pool of keep-alive connections for requests under one base address, proxied or redirected too.

    The address is ``http://``, ``https://`` or ``unix:PATH``. ``received`` counts the bytes of all responses.
    A request is secret if it has an Authorization header or a login in its address, or if the pool ``is_secret``.
    A secret request never passes a proxy in clear text, and never follows a redirect to another origin.
    A ``transport`` alone decides about proxies and certificates.
    """

    def __init__(
        self,
        address: str,
        *,
        is_secret: bool = False,
        follows_redirects: bool = True,
        accepts_gzip: bool = True,
        transport: httpx2.BaseTransport | None = None,
    ) -> None:
        self.received = 0
        self.is_final: Callable[[HttpResponse], bool] | None = None  # tells ``ask`` not to retry a temporary status
        self._address = address
        self._is_secret = is_secret
        self._follows_redirects = follows_redirects and not address.startswith(UNIX_PREFIX)
        self._headers = {"accept-encoding": "gzip, identity" if accepts_gzip else "identity", "user-agent": "glasslog"}
        self._transport = transport
        self._clients: dict[tuple[int, str, str, bool], httpx2.Client] = {}
        self._proxies: dict[tuple[str, bytes], str | None] = {}  # by the server's scheme and place
        self._resources = ExitStack()
        self._running: set[Deadline] = set()
        self._resume_at = 0.0
        self._is_closed = False
        self._lock = Lock()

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
        deadline = inf if ends is None else ends
        tries_left = tries

        def attempt(_failures: int) -> HttpResponse:
            nonlocal tries_left
            tries_left -= 1
            if time.monotonic() < self._resume_at < deadline:
                time.sleep(max(0.0, self._resume_at - time.monotonic()))
            try:
                answer = self.send(path, size_max=size_max, headers=headers, body=body, ends=ends, condense=condense)
            except BrokenOffError as error:
                raise _TemporaryError(error, 0.0) from error
            if answer.status not in TEMPORARY or (self.is_final is not None and self.is_final(answer)):
                return answer
            asked = answer.retry_after or 0.0
            if asked <= RETRY_AFTER_SECONDS_MAX:
                self._resume_at = max(self._resume_at, time.monotonic() + asked)
            raise _TemporaryError(answer, asked)

        def find_patience(error: _TemporaryError) -> float:
            wait_max = min(RETRY_AFTER_SECONDS_MAX, deadline - time.monotonic())
            return inf if tries_left > 0 and error.retry_after <= wait_max else 0.0

        try:
            return keep_trying(attempt, _TemporaryError, find_patience)
        except _TemporaryError as error:
            outcome = error.outcome
        if isinstance(outcome, BrokenOffError):
            raise outcome
        return outcome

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
        if silence is None:
            silence = SILENCE_SECONDS
        if ends is None:
            ends = time.monotonic() + silence + ANSWER_SECONDS
        deadline = Deadline(ends, silence)
        sent = self._headers | {name.lower(): value for name, value in headers.items()}
        with self._lock:
            if self._is_closed:
                raise NoResponseError("the connection was closed")
            self._running.add(deadline)
        token = _is_sending.set(True)
        try:
            return self._follow_redirects(path, sent, body, deadline, size_max, condense)
        finally:
            _is_sending.reset(token)
            with self._lock:
                self._running.remove(deadline)
                self._release_if_unused()

    def close(self) -> None:
        """Close all connections. Requests in progress fail at their next read."""
        with self._lock:
            self._is_closed = True
            for deadline in self._running:
                deadline.expire()
            self._release_if_unused()

    def _release_if_unused(self) -> None:
        # If a socket were closed under a waiting thread, that thread could read the next file that gets its number.
        if self._is_closed and not self._running:
            self._resources.close()

    def _follow_redirects(
        self,
        path: str | None,
        headers: Mapping[str, str],
        body: bytes | None,
        deadline: Deadline,
        size_max: int,
        condense: Condense | None,
    ) -> HttpResponse:
        shown = _join(self._address, path)
        url = self._parse_url(path)
        login = (url.username, url.password) if url.userinfo else None
        is_secret = self._is_secret or login is not None or "authorization" in headers
        for _ in range(_REDIRECTS_MAX + 1):
            is_exposed = is_secret and url.scheme == "http"  # a proxy could read the credentials
            try:
                request = httpx2.Request("GET" if body is None else "POST", url, headers=headers, content=body)
                with closing(self._open_response(request, login, deadline, is_exposed=is_exposed)) as response:
                    content = read_body(response, deadline, size_max, condense)
            except (httpx2.HTTPError, httpx2.InvalidURL, OSError, ValueError) as error:
                failure = _explain(error, deadline, self._proxies.get((url.scheme, url.netloc)))
                if is_exposed and not self._is_local(url):
                    failure.avoided_proxy = find_proxy(url)
                raise failure from find_os_error(error) or error

            answer = self._record(response, shown, content)
            if not self._follows_redirects or answer.status not in REDIRECTS:
                return answer
            if response.next_request is None or response.next_request.url.scheme not in ("http", "https"):
                raise NoResponseError(f"the server's redirect could not be followed ({answer.status})", answer.proxy)
            if not _may_follow(response, response.next_request.url, is_secret=is_secret):
                return answer
            url = response.next_request.url
            shown = str(url)
        raise NoResponseError("the server's redirects could not be followed, because they do not end", answer.proxy)

    def _parse_url(self, path: str | None) -> httpx2.URL:
        base = _UNIX_ORIGIN if self._address.startswith(UNIX_PREFIX) else self._address
        try:
            check_address(base)
            return httpx2.URL(_join(base, path))
        except (httpx2.InvalidURL, ValueError) as error:
            raise NoResponseError(str(error).lower()) from ValueError(error)

    def _open_response(
        self, request: httpx2.Request, login: tuple[str, str] | None, deadline: Deadline, *, is_exposed: bool
    ) -> httpx2.Response:
        url = request.url
        client = self._find_client(url, is_exposed=is_exposed)
        request.extensions["timeout"] = deadline.list_timeouts()

        def note_proxy(event: str, details: Mapping[str, Any]) -> None:
            # httpx2 does not say which proxy it chose, but it says where it connects to.
            if event == "connection.connect_tcp.started":
                host, port = details["host"], details["port"]
                is_server = host == url.raw_host.decode() and port == url.origin.port
                self._proxies[url.scheme, url.netloc] = None if is_server else f"{host}:{port}"

        if client.trust_env:
            request.extensions["trace"] = note_proxy
        return client.send(request, auth=login, stream=True)

    def _find_client(self, url: httpx2.URL, *, is_exposed: bool) -> httpx2.Client:
        key = (os.getpid(), url.scheme, url.host, is_exposed)  # a forked process must not share connections
        with self._lock:
            if key not in self._clients:
                transport = self._transport
                if transport is None and self._address.startswith(UNIX_PREFIX):
                    transport = self._resources.enter_context(open_unix_transport(self._address))
                tls = self._authorities if url.scheme == "https" else NO_TLS
                client = open_client(tls, transport, is_direct=is_exposed or self._is_local(url))
                self._clients[key] = self._resources.enter_context(client)
            return self._clients[key]

    def _is_local(self, url: httpx2.URL) -> bool:
        return self._address.startswith(UNIX_PREFIX) or is_local_host(url.host)

    @cached_property
    def _authorities(self) -> ssl.SSLContext:
        return load_authorities()  # slow, so only once, and only if needed

    def _record(self, response: httpx2.Response, shown: str, content: bytes) -> HttpResponse:
        """Count a response's bytes, and return it without its connection."""
        headers = dict(response.headers.items())
        head = f"HTTP/1.1 200 {response.reason_phrase}\r\n\r\n"
        head += "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        with self._lock:
            self.received += len(head) + response.num_bytes_downloaded
        proxy = self._proxies.get((response.url.scheme, response.url.netloc))
        return HttpResponse(shown, response.status_code, content, read_retry_after(headers), proxy, headers)


def _join(address: str, path: str | None) -> str:
    if path is None:
        return address
    return f"{address.rstrip('/')}/{path.removeprefix('/')}"


def _may_follow(redirect: httpx2.Response, new: httpx2.URL, *, is_secret: bool) -> bool:
    """Return whether to repeat a request unchanged at a redirect's address."""
    old = redirect.url
    if is_secret and new.origin != old.origin:
        return False
    if redirect.request.method == "GET":
        return True
    # A sign-in page would answer a POST with 200. A server that has only moved keeps the path.
    is_downgrade = old.scheme == "https" and new.scheme == "http"
    return new.raw_path == old.raw_path and not is_downgrade and redirect.status_code != HTTPStatus.SEE_OTHER


def _explain(error: Exception, deadline: Deadline, proxy: str | None) -> NoResponseError:
    cause = find_os_error(error)
    if deadline.has_passed:
        return NoResponseError("no complete response in time", proxy)
    if isinstance(error, httpx2.TimeoutException):
        return NoResponseError(f"no data for {deadline.silence:g} seconds", proxy)
    if isinstance(cause, ConnectionResetError | ConnectionAbortedError | BrokenPipeError | ssl.SSLEOFError):
        return BrokenOffError("the connection broke off", proxy)
    if isinstance(error, httpx2.RemoteProtocolError):
        return BrokenOffError("the connection broke off, or its response is not HTTP", proxy)
    if isinstance(error, httpx2.LocalProtocolError):  # its text would quote the header, which may be a token
        return NoResponseError("a header of the request has a character that HTTP does not allow", proxy)
    if isinstance(error, httpx2.DecodingError):
        return NoResponseError(f"the response's gzip stream is damaged: {str(error).lower()}", proxy)
    if isinstance(error, httpx2.ProxyError):  # its text begins with the status
        kind = BrokenOffError if str(error).startswith("5") else NoResponseError
        return kind(f"tunnel connection failed: {str(error).lower()}", proxy)
    return NoResponseError(str(error).lower() or type(error).__name__, proxy)
