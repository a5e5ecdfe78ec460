"""One HTTP connection, and one exchange on it within limits of size and time. ``http_client`` is its only user."""

from __future__ import annotations

import http.client
import io
import re
import socket
import ssl
import time
import zlib
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from email.utils import parsedate_to_datetime
from typing import TYPE_CHECKING, NamedTuple, cast

from glasslog_host.http.admin_socket import shorten_socket_path
from glasslog_host.http.http_messages import REDIRECTS, Condense, HttpResponse
from glasslog_host.http.http_routes import Route
from glasslog_host.node_address import UNIX_PREFIX

if TYPE_CHECKING:
    from _typeshed import WriteableBuffer

_PART_BYTES = 64 << 10
_SECONDS = re.compile(r"[0-9]{1,9}(\.[0-9]+)?")


class Request(NamedTuple):
    """A GET, or a POST of ``body``, with its limits.

    Attributes:
        size_max: The most bytes of the response that are read, apart from one that shows an excess.
        ends: The deadline, on the monotonic clock.
        silence: The longest wait for a single byte, in seconds.
        is_secret: Whether the address or the headers contain credentials.
        condense: Reads the body of a response with status 200, without a size limit.
    """

    body: bytes | None
    headers: Mapping[str, str]
    size_max: int
    ends: float
    silence: float
    is_secret: bool
    condense: Condense | None = None


class _Limits:
    """The time limits of one exchange, which another thread can end early."""

    def __init__(self, ends: float, silence: float) -> None:
        self._ends, self._silence = ends, silence
        self._sockets: list[socket.socket] = []

    def find_timeout(self) -> float:
        """Return the timeout for the next socket operation. Raises TimeoutError after the deadline."""
        left = self._ends - time.monotonic()
        if left <= 0:
            raise TimeoutError("the deadline passed")
        return min(left, self._silence)

    def watch(self, connected: socket.socket) -> None:
        """Let ``abort`` shut down this socket. It is duplicated, because TLS takes over the original."""
        self._sockets.append(socket.fromfd(connected.fileno(), connected.family, connected.type))
        connected.settimeout(self.find_timeout())

    def abort(self) -> None:
        """End the exchange now, and wake the thread that waits for it."""
        self._ends = 0.0
        for duplicate in tuple(self._sockets):
            with suppress(OSError):  # one side closed it first
                duplicate.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        for duplicate in self._sockets:
            duplicate.close()


class _TimedReader(io.RawIOBase):
    """A socket's incoming bytes. Each read gets only the remaining time, so that a trickle cannot hold a client."""

    def __init__(self, connected: socket.socket, limits: _Limits) -> None:
        self._socket, self._limits = connected, limits
        self._file = connected.makefile("rb", buffering=0)  # keeps the socket open after its connection is closed

    def makefile(self, _mode: str) -> io.BufferedReader:
        """Stand in for the socket, from which ``http.client.HTTPResponse`` needs only this method."""
        return io.BufferedReader(self)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: WriteableBuffer) -> int | None:
        self._socket.settimeout(self._limits.find_timeout())
        return self._file.readinto(buffer)

    def close(self) -> None:
        self._file.close()
        super().close()


class Connection(http.client.HTTPConnection):
    """A connection over a route, which it opens for its first exchange. ``tls`` is needed if the route has TLS."""

    def __init__(self, route: Route, tls: ssl.SSLContext | None) -> None:
        self.default_port = http.client.HTTP_PORT if tls is None else http.client.HTTPS_PORT
        super().__init__("node" if route.scheme == "unix" else route.proxy or route.host)
        self.route, self.idle_since, self.is_reusable = route, 0.0, False
        self._tls, self._tls_name = tls, self.host
        self._limits = _Limits(0.0, 0.0)
        self._proxy_login = {} if route.proxy_login is None else {"Proxy-Authorization": route.proxy_login}
        if route.proxy is not None and route.scheme == "https":
            self.set_tunnel(route.host, headers=self._proxy_login)
            self._tls_name, self._proxy_login = route.name, {}

    def prepare(self, request: Request) -> None:
        """Set the limits of the next exchange. From now on, ``abort`` ends it."""
        self._limits, self.is_reusable = _Limits(request.ends, request.silence), False

    def abort(self) -> None:
        """End the current exchange, from any thread."""
        self._limits.abort()

    def connect(self) -> None:
        """Open the socket, and then the tunnel and the TLS session if the route has them."""
        self.timeout = self._limits.find_timeout()
        if self.route.scheme == "unix":
            self._connect_unix()
        else:
            super().connect()
        self._limits.watch(self.sock)
        if self._tls is not None:
            name = self._tls_name.removesuffix(".")  # certificates and SNI have no final dot (RFC 6066)
            self.sock = self._tls.wrap_socket(self.sock, server_hostname=name)

    def _connect_unix(self) -> None:
        if not hasattr(socket, "AF_UNIX"):
            raise OSError("this system has no Unix sockets")
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(self.timeout)
        with shorten_socket_path(self.route.host.removeprefix(UNIX_PREFIX)) as path:
            self.sock.connect(path)

    def response_class(self, connected: socket.socket, method: str | None = None) -> http.client.HTTPResponse:  # type: ignore[override]  # the base class only calls it
        """Return the parser for a response, reading within the limits."""
        return http.client.HTTPResponse(cast("socket.socket", _TimedReader(connected, self._limits)), method=method)

    def exchange(self, url: str, target: str, request: Request) -> HttpResponse:
        """Send the request that ``prepare`` announced, and return the response.

        Raises:
            OSError, ValueError, http.client.HTTPException: there is no complete response.
        """
        try:
            if cast("socket.socket | None", self.sock) is None:
                self.connect()
            else:
                self._limits.watch(self.sock)
            self._send(target, request)
            with self.getresponse() as response:
                answer = _read(response, url, request, self.route.proxy)
                self._limits.find_timeout()  # an abort may have truncated the body
                self.is_reusable = response.isclosed() and not response.will_close
            return answer
        finally:
            self._limits.close()

    def _send(self, target: str, request: Request) -> None:
        headers = {**request.headers, **self._proxy_login}
        if request.body is None:
            self.request("GET", target, None, headers)
            return
        headers["content-length"] = str(len(request.body))
        with suppress(ConnectionError, ssl.SSLEOFError):  # a server may reject a body, and close before reading it all
            self.request("POST", target, self._split(request.body), headers)

    def _split(self, body: bytes) -> Iterator[bytes]:
        """Yield a body in parts, because a timeout applies to a whole write, and a large body may take long."""
        for start in range(0, len(body), _PART_BYTES):
            self.sock.settimeout(self._limits.find_timeout())
            yield body[start : start + _PART_BYTES]


def _read(response: http.client.HTTPResponse, url: str, request: Request, proxy: str | None) -> HttpResponse:
    headers, announced = {name.lower(): value for name, value in response.getheaders()}, response.length
    if response.status in REDIRECTS:
        if announced is not None and announced <= _PART_BYTES:  # another body may be endless
            response.read()
        return HttpResponse(url, response.status, b"", None, proxy, 0, headers)
    encoding = headers.get("content-encoding", "")
    condense = request.condense if response.status == http.client.OK else None
    try:
        if condense is None:
            body = read_encoded(response, encoding, request.size_max)
        else:
            body = condense(_read_parts(response, encoding))
    except ValueError:
        _require_whole(response)  # report truncation rather than corruption
        raise
    if condense is None and len(body) <= request.size_max:
        _require_whole(response)
    head = len(f"HTTP/1.1 200 {response.reason}\r\n\r\n") + sum(len(f"{k}: {v}\r\n") for k, v in headers.items())
    received = head + (len(body) if announced is None else announced)
    return HttpResponse(url, response.status, body, read_retry_after(headers), proxy, received, headers)


def _read_parts(response: http.client.HTTPResponse, encoding: str) -> Iterator[bytes]:
    """Yield a body in parts, decompressed if its Content-Encoding is gzip. Raises ValueError if that is damaged."""
    from gzip import GzipFile  # few commands stream a response

    body = GzipFile(fileobj=response, mode="rb") if encoding.strip().lower() in ("gzip", "x-gzip") else response
    try:
        while part := body.read(_PART_BYTES):
            yield part
    except (EOFError, zlib.error) as error:
        raise ValueError(f"the response's gzip stream is damaged: {error}") from error
    _require_whole(response)


def _require_whole(response: http.client.HTTPResponse) -> None:
    """Raise if the body is shorter than Content-Length, which the standard library skips for partial reads."""
    if response.length:
        raise http.client.IncompleteRead(b"", response.length)


def read_retry_after(headers: Mapping[str, str]) -> float | None:
    """Return the seconds to wait: Azure's ``retry-after-ms``, or ``Retry-After`` as a number or a date.

    A date is taken relative to the server's Date header, because the two clocks may differ.
    """
    for name, per_second in (("retry-after-ms", 1_000), ("retry-after", 1)):
        if _SECONDS.fullmatch(value := headers.get(name, "").strip()):
            return float(value) / per_second
    until = _read_date(headers.get("retry-after", ""))
    if until is None:
        return None
    return max(0.0, until - (_read_date(headers.get("date", "")) or time.time()))


def _read_date(value: str) -> float | None:
    try:
        return parsedate_to_datetime(value).timestamp() if value else None
    except ValueError, OverflowError:
        return None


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
