"""The HTTP client for logs, mirrors, witnesses and nodes, built on the standard library.

Broken connections and "try later" statuses are retried a few times, honouring Retry-After. A call returns a complete
response with any status, or raises an error that names the cause. Only ``ConnectionPool`` needs closing.


"""

from __future__ import annotations

import http.client
import os
import random
import socket
import ssl
import time
import zlib
from collections.abc import Callable, Generator, Iterable, Mapping
from contextlib import contextmanager, suppress
from datetime import datetime
from email.utils import parsedate_to_datetime
from functools import cached_property
from ipaddress import IPv6Address, ip_address
from threading import Lock, Timer
from types import MappingProxyType
from typing import cast
from urllib.error import HTTPError
from urllib.parse import urlsplit
from urllib.request import (
    AbstractHTTPHandler,
    BaseHandler,
    HTTPDefaultErrorHandler,
    HTTPRedirectHandler,
    OpenerDirector,
    ProxyHandler,
    Request,
    UnknownHandler,
    getproxies,
    proxy_bypass,
)

from glasslog_host.http_connection import BrokenOffError, HttpResponse, NoResponseError, UnixConnection
from glasslog_host.node_address import UNIX_PREFIX

NO_TLS = ssl.SSLContext(
    ssl.PROTOCOL_TLS_CLIENT
)  # trusts no certificate; spares plain-HTTP httpx clients loading the CA bundle
TRIES = 4
SILENCE_SECONDS = 30.0  # the longest wait for a single byte
ANSWER_SECONDS = 600.0  # the default deadline for a response: 16 MB over a slow line
PAUSE_SECONDS = 0.5  # before the second try; doubles
WAIT_SECONDS_MAX = 60.0  # a longer Retry-After is not waited for; the response is returned instead
_ACCEPTED = "gzip, identity"
_PART_BYTES = 64 << 10
_REDIRECTS = (301, 302, 303, 307, 308)
_LATER = frozenset((429, 502, 503, 504))
_BROKEN = (ConnectionResetError, ConnectionAbortedError, BrokenPipeError, http.client.IncompleteRead, ssl.SSLEOFError)
_NOTHING: Mapping[str, str] = MappingProxyType({})


class _Redirects(HTTPRedirectHandler):
    """A handler that follows redirects and returns every other status as a response, not an error."""

    def http_response(self, request: Request, response: http.client.HTTPResponse) -> http.client.HTTPResponse:
        """Follow the response if it is a redirect."""
        if response.status not in _REDIRECTS:
            return response
        response.close()  # unread: its body may be endless
        code, reason = response.status, response.reason
        led: http.client.HTTPResponse = self.parent.error("http", request, response, code, reason, response.headers)
        return led

    https_response = http_response


def ask(
    url: str,
    *,
    size_max: int,
    body: bytes | None = None,
    headers: Mapping[str, str] = _NOTHING,
    ends: float | None = None,
    tries: int = TRIES,
) -> HttpResponse:
    """Send a GET, or a POST of ``body``, to an http or https URL, and return the response with any status.

    ``ends`` is a deadline on the monotonic clock for all attempts together. Only a GET follows redirects.

    Raises:
        NoResponseError: no complete response arrived in time.
    """
    return _retry(lambda until: _ask_once(url, size_max, body, headers, until), ends, tries)


def _retry(ask_once: Callable[[float], HttpResponse], ends: float | None, tries: int) -> HttpResponse:
    attempt = 0
    while True:
        attempt += 1
        pause = PAUSE_SECONDS * 2 ** (attempt - 1) * random.uniform(0.75, 1.25)  # noqa: S311 - no secret
        until = time.monotonic() + ANSWER_SECONDS if ends is None else ends
        answer: HttpResponse | NoResponseError
        try:
            answer = ask_once(until)
        except BrokenOffError as error:
            answer = error
        else:
            if answer.status not in _LATER:
                return answer
            pause = max(pause, answer.retry_after or 0.0)
        if attempt >= tries or pause > WAIT_SECONDS_MAX or (ends is not None and time.monotonic() + pause >= ends):
            if isinstance(answer, NoResponseError):
                raise answer
            return answer
        time.sleep(pause)


def _ask_once(url: str, size_max: int, body: bytes | None, headers: Mapping[str, str], ends: float) -> HttpResponse:
    proxies = _Proxies()
    handlers: list[BaseHandler] = [proxies]
    if body is None:
        handlers += [_Redirects(), HTTPDefaultErrorHandler()]
    try:
        request = Request(url, body, {"accept-encoding": _ACCEPTED, **headers})  # noqa: S310 - no other scheme is opened
        with _open_until(request, ends, SILENCE_SECONDS, handlers) as response:
            return _read(response, response.url, size_max, proxies.used)
    except HTTPError as error:
        error.close()
        raise NoResponseError(f"the server's redirect could not be followed ({error.code})", proxies.used) from error
    except (OSError, ValueError, http.client.HTTPException) as error:
        raise _explain(error, ends, proxies.used) from error


def _explain(error: Exception, ends: float, proxy: str | None) -> NoResponseError:
    reason = getattr(error, "reason", error)
    if time.monotonic() >= ends:
        return NoResponseError("no complete response in time", proxy)
    if isinstance(reason, TimeoutError):
        return NoResponseError(f"no data for {SILENCE_SECONDS:g} seconds", proxy)
    if isinstance(reason, _BROKEN):
        return BrokenOffError("the connection broke off", proxy)
    return NoResponseError(str(reason).lower() or type(reason).__name__, proxy)


def _read(response: http.client.HTTPResponse, url: str, size_max: int, proxy: str | None) -> HttpResponse:
    headers, announced = response.headers, response.length
    try:
        body = read_encoded(response, headers.get("content-encoding", ""), size_max)
    except ValueError:
        _require_whole(response)  # report truncation rather than corruption
        raise
    if len(body) <= size_max:
        _require_whole(response)
    pause = _read_pause(headers.get("retry-after", ""), headers.get("date", ""))
    head = len(f"HTTP/1.1 200 {response.reason}\r\n\r\n") + sum(len(f"{k}: {v}\r\n") for k, v in headers.items())
    return HttpResponse(
        url, response.status, body, pause, proxy, head + (len(body) if announced is None else announced)
    )


def _require_whole(response: http.client.HTTPResponse) -> None:
    """Raise if the body is shorter than Content-Length, which the standard library skips for partial reads."""
    if response.length:
        raise http.client.IncompleteRead(b"", response.length)


def _read_pause(value: str, now: str) -> float | None:
    """Parse Retry-After into seconds; a date is taken relative to the server's Date header."""
    value = value.strip()
    if value.isascii() and value.isdigit() and len(value) < 10:
        return float(value)
    until = _read_date(value)
    if until is None:
        return None
    return max(0.0, until - (_read_date(now) or time.time()))


def _read_date(value: str) -> float | None:
    try:
        date: datetime = parsedate_to_datetime(value)
        return date.timestamp()
    except (ValueError, OverflowError):
        return None


def is_local_host(host: str) -> bool:
    """Return whether a host name or address refers to this machine, without a DNS lookup."""
    name = host.rstrip(".").lower()
    if name in ("localhost", socket.gethostname().lower()) or name.endswith(".localhost"):
        return True
    try:
        address = ip_address(name)
    except ValueError:
        return False
    if address.is_loopback:
        return True
    with socket.socket(socket.AF_INET6 if isinstance(address, IPv6Address) else socket.AF_INET) as probe:
        try:
            probe.bind((name, 0))  # succeeds only for a local address
        except OSError:
            return False
    return True


class _Proxies(ProxyHandler):
    """The environment's proxies. ``used`` is the one that the last request went through, as ``HOST:PORT``."""

    used: str | None = None

    def proxy_open(self, req: Request, proxy: str, type: str) -> object:  # noqa: A002 - the base class's name
        """Send a request through its proxy, unless it is for this machine or excepted by ``no_proxy``."""
        host = urlsplit(req.full_url).hostname or ""
        if is_local_host(host) or proxy_bypass(host):
            return None
        self.used = proxy.rpartition("@")[2].rstrip("/").rpartition("/")[2]  # without a password
        return super().proxy_open(req, proxy, type)


def read_encoded(body: http.client.HTTPResponse, encoding: str, size_max: int) -> bytes:
    """Read and decode a body by its Content-Encoding, returning at most ``size_max + 1`` bytes.

    Raises:
        ValueError: the encoding is unsupported or the data is corrupt.
    """
    match encoding.strip().lower():
        case "" | "identity":
            return bytes(body.read(size_max + 1))
        case "gzip" | "x-gzip":
            return gunzip(iter(lambda: body.read(_PART_BYTES), b""), size_max)
        case other:
            raise ValueError(f"the response uses the unrequested encoding {other[:40]!r}")


def gunzip(parts: Iterable[bytes], size_max: int) -> bytes:
    """Decompress one gzip stream to at most ``size_max + 1`` bytes, reading about as much input at most.

    Raises:
        ValueError: the stream is truncated, corrupt, too long, or followed by other data.
    """
    unpacker = zlib.decompressobj(wbits=16 + zlib.MAX_WBITS)
    output, taken = bytearray(), 0
    for part in parts:
        taken += len(part)
        # Empty deflate blocks can repeat forever without output, so the input is limited too.
        if taken > size_max + (size_max >> 8) + _PART_BYTES:
            raise ValueError("the response's gzip stream is too long for the size limit")
        if unpacker.eof:
            raise ValueError("extra data follows the response's gzip stream")
        try:
            output += unpacker.decompress(part, size_max + 1 - len(output))
        except zlib.error as error:
            raise ValueError(f"the response's gzip stream is damaged: {error}") from error
        if len(output) > size_max:
            return bytes(output)  # too large; the caller reports it
        if unpacker.unused_data:
            raise ValueError("extra data follows the response's gzip stream")
    if not unpacker.eof:
        raise ValueError("the response's gzip stream ends too early")
    return bytes(output)


# --- deadlines ----------------------------------------------------------------------------------


class _Watch:
    """A timer that shuts down its sockets at a deadline, which wakes their readers, even under TLS.

    The standard library's timeouts limit only silence, so a byte every few seconds would hold a client forever.
    """

    def __init__(self, ends: float) -> None:
        self._ends = ends
        self._sockets: list[socket.socket] = []
        self._timer = Timer(max(0.0, ends - time.monotonic()), self._shut)
        self._timer.daemon = True
        self._timer.start()

    def add(self, connected: socket.socket) -> None:
        # Duplicate the descriptor, because TLS takes over the original.
        self._sockets.append(socket.socket(fileno=os.dup(connected.fileno())))
        if time.monotonic() >= self._ends:
            self._shut()

    def _shut(self) -> None:
        for sock in tuple(self._sockets):
            with suppress(OSError):  # the other side closed it first
                sock.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        self._timer.cancel()
        self._timer.join()
        for sock in self._sockets:
            sock.close()


class _Watched(http.client.HTTPConnection):
    watch: _Watch

    def connect(self) -> None:
        super().connect()
        self.watch.add(self.sock)


class _WatchedUnix(_Watched, UnixConnection):
    """A Unix socket connection with a deadline."""


class _WatchedTls(http.client.HTTPSConnection, _Watched):
    """A TLS connection with a deadline, which by the method resolution order also covers the handshake."""


class _Handler(AbstractHTTPHandler):
    """An HTTP and HTTPS handler whose connections have a deadline."""

    http_request = https_request = AbstractHTTPHandler.do_request_

    def __init__(self, watch: _Watch) -> None:
        super().__init__()
        self._watch = watch

    def http_open(self, req: Request) -> http.client.HTTPResponse:
        return self.do_open(self._connect(_Watched), req)

    def https_open(self, req: Request) -> http.client.HTTPResponse:
        return self.do_open(self._connect(_WatchedTls), req)

    def _connect(self, kind: type[_Watched]) -> Callable[..., http.client.HTTPConnection]:
        def connect(host: str, *, timeout: float) -> _Watched:
            connection = kind(host, timeout=timeout)
            connection.watch = self._watch
            return connection

        return connect


@contextmanager
def _open_until(
    request: Request, ends: float, silence: float, handlers: Iterable[BaseHandler]
) -> Generator[http.client.HTTPResponse]:
    """Open a request whose response, body included, must finish by ``ends`` on the monotonic clock.

    ``silence`` is the longest wait for a byte, in seconds. ``handlers`` deal with redirects and proxies.

    Raises:
        OSError, http.client.HTTPException: the deadline passed, or the request failed.
    """
    left = ends - time.monotonic()
    if left <= 0:
        raise TimeoutError("the deadline passed")
    watch = _Watch(ends)
    try:
        # Like build_opener, but without file and FTP handlers, and without setting up TLS for plain HTTP.
        opener = OpenerDirector()
        for handler in (UnknownHandler(), *handlers, _Handler(watch)):
            opener.add_handler(handler)
        with opener.open(request, timeout=min(silence, left)) as answer:
            yield answer
            if time.monotonic() >= ends:
                raise TimeoutError("the deadline passed")  # the shutdown may have truncated the body
    finally:
        watch.close()


# --- many requests to one server ----------------------------------------------------------------


class ConnectionPool:
    """A thread-safe pool of keep-alive connections for GET requests under one base address.

    The address is ``http://``, ``https://`` or ``unix:PATH``. Proxied and redirected requests use ``ask``, with a new
    connection each. ``received`` counts the bytes of all responses.
    """

    def __init__(self, address: str) -> None:
        self.received = 0
        self._address = address
        self._idle: list[_Watched] = []
        self._lock = Lock()

    def ask(self, path: str, *, size_max: int, headers: Mapping[str, str], ends: float | None = None) -> HttpResponse:
        """Return the response for a path below the address. Retries and errors are those of ``ask``."""
        answer = _retry(lambda until: self._ask_once(path, size_max, headers, until), ends, TRIES)
        with self._lock:
            self.received += answer.received
        return answer

    def close(self) -> None:
        """Close the idle connections."""
        while self._idle:
            self._idle.pop().close()

    @cached_property
    def _is_direct(self) -> bool:
        if self._address.startswith(UNIX_PREFIX):
            return True
        url = urlsplit(self._address)
        host = url.hostname or ""
        return url.scheme not in getproxies() or is_local_host(host) or bool(proxy_bypass(host))

    def _ask_once(self, path: str, size_max: int, headers: Mapping[str, str], ends: float) -> HttpResponse:
        try:
            answer = self._ask_directly(path, size_max, headers, ends) if self._is_direct else None
        except (OSError, ValueError, http.client.HTTPException) as error:
            raise _explain(error, ends, None) from error
        return answer or _ask_once(f"{self._address}/{path}", size_max, None, headers, ends)

    def _ask_directly(self, path: str, size_max: int, headers: Mapping[str, str], ends: float) -> HttpResponse | None:
        """Return the response, or None for a redirect."""
        with self._lock:
            kept = self._idle.pop() if self._idle else None
        if kept is not None:
            with suppress(*_BROKEN):  # servers close idle connections at any time
                return self._exchange(kept, path, size_max, headers, ends)
        return self._exchange(self._connect(), path, size_max, headers, ends)

    def _connect(self) -> _Watched:
        if self._address.startswith(UNIX_PREFIX):
            return _WatchedUnix(self._address, SILENCE_SECONDS)
        url = urlsplit(self._address)
        if not url.hostname:
            raise ValueError("no host given")
        return (_WatchedTls if url.scheme == "https" else _Watched)(url.netloc, timeout=SILENCE_SECONDS)

    def _exchange(
        self, connection: _Watched, path: str, size_max: int, headers: Mapping[str, str], ends: float
    ) -> HttpResponse | None:
        is_unix, is_reusable = isinstance(connection, _WatchedUnix), False
        connection.watch = _Watch(ends)
        try:
            if (connected := cast("socket.socket | None", connection.sock)) is not None:
                connection.watch.add(connected)
            below = "" if is_unix else urlsplit(self._address).path
            connection.request("GET", f"{below}/{path}", headers={"accept-encoding": _ACCEPTED, **headers})
            with connection.getresponse() as response:
                if response.status in _REDIRECTS and not is_unix:
                    return None
                answer = _read(response, f"{self._address}/{path}", size_max, None)
                if time.monotonic() >= ends:
                    raise TimeoutError("the deadline passed")
                is_reusable = response.isclosed() and not response.will_close
                return answer
        finally:
            connection.watch.close()
            if is_reusable:
                with self._lock:
                    self._idle.append(connection)
            else:
                connection.close()
