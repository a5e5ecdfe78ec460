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
from base64 import b64encode
from collections.abc import Iterable, Mapping
from contextlib import closing, suppress
from datetime import datetime
from email.utils import parsedate_to_datetime
from ipaddress import IPv6Address, ip_address
from string import punctuation
from threading import Lock, Timer
from types import MappingProxyType
from typing import NamedTuple, cast
from urllib.parse import quote, unquote, urljoin, urlsplit
from urllib.request import getproxies, proxy_bypass
from weakref import WeakSet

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
_REDIRECTS_MAX = 10
_IDLE_SECONDS = 30.0  # a NAT may have forgotten an older connection, which would then stay silent
_IDLE_MAX = 64
_LATER = frozenset((429, 502, 503, 504))
_BROKEN = (ConnectionResetError, ConnectionAbortedError, BrokenPipeError, http.client.IncompleteRead, ssl.SSLEOFError)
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
    """Send a GET, or a POST of ``body``, to an http or https URL, and return the response with any status.

    ``ends`` is a deadline on the monotonic clock for all attempts together. Only a GET follows redirects.

    Raises:
        NoResponseError: no complete response arrived in time.
    """
    with closing(ConnectionPool(url)) as pool:
        return pool.ask(None, size_max=size_max, body=body, headers=headers, ends=ends, tries=tries)


def _explain(error: Exception, ends: float, proxy: str | None) -> NoResponseError:
    if time.monotonic() >= ends:
        return NoResponseError("no complete response in time", proxy)
    if isinstance(error, TimeoutError):
        return NoResponseError(f"no data for {SILENCE_SECONDS:g} seconds", proxy)
    if isinstance(error, _BROKEN):
        return BrokenOffError("the connection broke off", proxy)
    return NoResponseError(str(error).lower() or type(error).__name__, proxy)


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


class _Route(NamedTuple):
    """How to reach a server: directly, or through ``proxy`` (``HOST:PORT``) with the header ``login``."""

    scheme: str
    host: str
    proxy: str | None = None
    is_proxy_tls: bool = False
    login: Mapping[str, str] = _NOTHING


def _find_route(scheme: str, host: str) -> _Route:
    """Return the route through the environment's proxy, unless the host is this machine or in ``no_proxy``."""
    if scheme == "unix":
        return _Route(scheme, host)
    name = urlsplit(f"//{host}").hostname
    if scheme not in ("http", "https") or not name:
        raise ValueError("the address does not start with http:// or https:// and a host")
    proxy = getproxies().get(scheme)
    if not proxy or is_local_host(name) or proxy_bypass(name) or proxy_bypass(host):
        return _Route(scheme, host)
    user, _, place = proxy.split("://", 1)[-1].rpartition("@")
    has_login = all(user.partition(":"))
    login = {"Proxy-Authorization": f"Basic {b64encode(unquote(user).encode()).decode()}"} if has_login else {}
    return _Route(scheme, host, unquote(place.partition("/")[0]), proxy.startswith("https://"), login)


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
        self._timer = Timer(max(0.0, ends - time.monotonic()), self.shut)
        self._timer.daemon = True
        self._timer.start()

    def add(self, connected: socket.socket) -> None:
        # Duplicate the descriptor, because TLS takes over the original.
        self._sockets.append(socket.socket(fileno=os.dup(connected.fileno())))
        if time.monotonic() >= self._ends:
            self.shut()

    def shut(self) -> None:
        """End the request now."""
        self._ends = 0.0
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
    idle_since = 0.0

    def connect(self) -> None:
        super().connect()
        self.watch.add(self.sock)


class _WatchedUnix(_Watched, UnixConnection):
    """A Unix socket connection with a deadline."""


class _WatchedTls(http.client.HTTPSConnection, _Watched):
    """A TLS connection with a deadline, which by the method resolution order also covers the handshake."""


# --- requests -----------------------------------------------------------------------------------


class ConnectionPool:
    """A thread-safe pool of keep-alive connections for requests under one base address, proxied or redirected too.

    The address is ``http://``, ``https://`` or ``unix:PATH``. A Retry-After delays all of the pool's requests.
    ``received`` counts the bytes of all responses.
    """

    def __init__(self, address: str) -> None:
        self.received = 0
        self._address = address
        self._routes: dict[tuple[str, str], _Route] = {}
        self._idle: list[tuple[_Route, _Watched]] = []  # oldest first
        self._busy: set[_Watched] = set()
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
    ) -> HttpResponse:
        """Return the response for a path below the address, or for the address itself. Otherwise as ``ask``."""
        url = self._address if path is None else f"{self._address}/{path}"
        sent = {"accept-encoding": _ACCEPTED, "user-agent": "glasslog", **headers}
        attempt = 0
        while True:
            attempt += 1
            if ends is None or self._resume_at < ends:
                time.sleep(max(0.0, self._resume_at - time.monotonic()))
            pause = PAUSE_SECONDS * 2 ** (attempt - 1) * random.uniform(0.75, 1.25)  # noqa: S311 - no secret
            until = time.monotonic() + ANSWER_SECONDS if ends is None else ends
            answer: HttpResponse | NoResponseError
            try:
                answer = self._follow(url, _Request(body, sent, size_max, until))
            except BrokenOffError as error:
                answer = error
            else:
                if answer.status not in _LATER:
                    return answer
                pause = max(pause, asked := answer.retry_after or 0.0)
                if asked <= WAIT_SECONDS_MAX:
                    self._resume_at = max(self._resume_at, time.monotonic() + asked)
            if attempt >= tries or pause > WAIT_SECONDS_MAX or (ends is not None and time.monotonic() + pause >= ends):
                if isinstance(answer, NoResponseError):
                    raise answer
                return answer
            time.sleep(pause)

    def close(self) -> None:
        """Close all connections. Requests in progress fail."""
        with self._lock:
            self._is_closed = True
            for connection in self._busy:
                connection.watch.shut()
            while self._idle:
                self._idle.pop()[1].close()

    def reset_in_child(self) -> None:
        """Release the connections that a forked process inherited, without disturbing its parent's use of them."""
        for _, connection in self._idle:
            connection.close()
        self._idle, self._busy, self._lock = [], set(), Lock()

    def _follow(self, url: str, request: _Request) -> HttpResponse:
        hops, proxy = 0, None
        try:
            while True:
                route, target = self._locate(url)
                proxy = route.proxy
                answer, location = self._send(route, url, target, request)
                if location is None:
                    return answer
                url, hops = urljoin(url, quote(location, punctuation, "latin-1")), hops + 1
                if not location or hops > _REDIRECTS_MAX or not url.startswith(("http://", "https://")):
                    raise NoResponseError(f"the server's redirect could not be followed ({answer.status})", proxy)
                if urlsplit(url)[:2] != urlsplit(answer.url)[:2]:  # a token is for one server
                    kept = {name: value for name, value in request.headers.items() if name.lower() != "authorization"}
                    request = request._replace(headers=kept)
        except (OSError, ValueError, http.client.HTTPException) as error:
            raise _explain(error, request.ends, proxy) from error

    def _locate(self, url: str) -> tuple[_Route, str]:
        """Return a URL's route and request target."""
        if url.startswith(UNIX_PREFIX):
            server, target = ("unix", self._address), url.removeprefix(self._address)
        else:
            parts = urlsplit(url)
            server, target = (parts.scheme, parts.netloc), (parts.path or "/") + (parts.query and f"?{parts.query}")
        route = self._routes.get(server) or self._routes.setdefault(server, _find_route(*server))
        return route, f"http://{route.host}{target}" if route.proxy and route.scheme == "http" else target

    def _send(self, route: _Route, url: str, target: str, request: _Request) -> tuple[HttpResponse, str | None]:
        with self._lock:
            expired = time.monotonic() - _IDLE_SECONDS
            while self._idle and (self._idle[0][1].idle_since < expired or len(self._idle) > _IDLE_MAX):
                self._idle.pop(0)[1].close()
            # The newest connection has the widest congestion window.
            at = max((at for at, idle in enumerate(self._idle) if idle[0] is route), default=None)
            kept = None if at is None or request.body is not None else self._idle.pop(at)[1]
        if kept is not None:
            with suppress(*_BROKEN, ssl.SSLError):  # servers close idle connections at any time, some with a 408
                result = self._exchange(kept, route, url, target, request)
                if result[0].status != http.client.REQUEST_TIMEOUT:
                    return result
        return self._exchange(self._connect(route), route, url, target, request)

    def _connect(self, route: _Route) -> _Watched:
        if route.scheme == "unix":
            return _WatchedUnix(route.host, SILENCE_SECONDS)
        if route.scheme == "http" and not route.is_proxy_tls:
            return _Watched(route.proxy or route.host, timeout=SILENCE_SECONDS)
        with self._lock:
            if self._tls is None:
                self._tls = ssl.create_default_context()  # loading the authorities is slow
                self._tls.set_alpn_protocols(["http/1.1"])
        connection = _WatchedTls(route.proxy or route.host, timeout=SILENCE_SECONDS, context=self._tls)
        if route.proxy and route.scheme == "https":
            connection.set_tunnel(route.host, headers=dict(route.login))
        return connection

    def _exchange(
        self, connection: _Watched, route: _Route, url: str, target: str, request: _Request
    ) -> tuple[HttpResponse, str | None]:
        """Return the response, and its location if it is a redirect to follow."""
        is_reusable, connection.watch = False, _Watch(request.ends)
        try:
            with self._lock:
                self._busy.add(connection)
                if self._is_closed or time.monotonic() >= request.ends:
                    raise TimeoutError("the deadline passed")
            if (connected := cast("socket.socket | None", connection.sock)) is not None:
                connection.watch.add(connected)
            else:
                connection.timeout = max(0.001, min(SILENCE_SECONDS, request.ends - time.monotonic()))
            headers = {**request.headers, **(route.login if route.scheme == "http" else {})}
            connection.request("GET" if request.body is None else "POST", target, request.body, headers)
            with connection.getresponse() as response:
                if response.status in _REDIRECTS and request.body is None and route.scheme != "unix":
                    if response.length is not None and response.length <= _PART_BYTES:  # another may be endless
                        response.read()
                    answer, location = HttpResponse(url, response.status, b""), response.headers.get("location", "")
                else:
                    answer, location = _read(response, url, request.size_max, route.proxy), None
                if time.monotonic() >= request.ends:
                    raise TimeoutError("the deadline passed")  # the shutdown may have truncated the body
                is_reusable = response.isclosed() and not response.will_close
            with self._lock:
                self.received += answer.received
            return answer, location
        finally:
            with self._lock:
                self._busy.discard(connection)
            connection.watch.close()
            with self._lock:
                if is_reusable and not self._is_closed:
                    connection.idle_since = time.monotonic()
                    self._idle.append((route, connection))
                else:
                    connection.close()


class _Request(NamedTuple):
    body: bytes | None
    headers: Mapping[str, str]
    size_max: int
    ends: float


def _reset_pools() -> None:
    for pool in _pools:
        pool.reset_in_child()


_pools = WeakSet[ConnectionPool]()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_reset_pools)
