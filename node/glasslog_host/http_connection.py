"""The base of the HTTP client: responses, errors, and a single direct request to a node.

``http_client`` adds retries, redirects and proxies. Commands that only talk to their node skip its slower imports.
"""

from __future__ import annotations

import http.client
import re
import socket
import ssl
from base64 import b64encode
from collections.abc import Mapping
from contextlib import closing, suppress
from dataclasses import dataclass, field
from urllib.parse import quote, unquote, urlsplit

from glasslog_host.admin_socket import shorten_socket_path
from glasslog_host.node_address import UNIX_PREFIX

_UNQUOTED = "%/?:@!$&'()*+,;=[]"
_PAGE = re.compile(rb"(?:\xef\xbb\xbf)?\s*<(?:!doctype html|html|head|!--)\b", re.IGNORECASE)
_TITLE = re.compile(rb"<title[^>]*>([^<]{1,400})", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class HttpResponse:
    """A complete HTTP response from ``url``, after redirects. The body exceeds the size limit by at most a byte.

    ``retry_after`` is in seconds, and ``proxy`` names the proxy used, if any. ``received`` counts the header and body
    bytes as transferred.
    """

    url: str
    status: int
    body: bytes
    retry_after: float | None = None
    proxy: str | None = None
    received: int = 0
    headers: Mapping[str, str] = field(default_factory=dict[str, str])  # lower-case names; set by ``ask_node`` only

    @property
    def page(self) -> str | None:
        """The page title if the body is HTML rather than the expected file; otherwise None."""
        if not _PAGE.match(self.body[:1024]):
            return None
        from html import unescape

        found = _TITLE.search(self.body)
        title = "" if found is None else " ".join(unescape(found[1].decode("utf-8", "replace")).split())
        return "".join(letter for letter in title if letter.isprintable())[:60] or "without a title"


class NoResponseError(Exception):
    """A request that got no complete response. ``proxy`` names the proxy used, if any."""

    def __init__(self, fact: str, proxy: str | None = None) -> None:
        super().__init__(fact)
        self.proxy = proxy


class BrokenOffError(NoResponseError):
    """A connection that broke before the response was complete; a retry may succeed."""


class UnixConnection(http.client.HTTPConnection):
    """An HTTP connection to a ``unix:PATH`` address."""

    def __init__(self, address: str, timeout: float) -> None:
        super().__init__("node", timeout=timeout)
        self._path = address.removeprefix(UNIX_PREFIX)

    def connect(self) -> None:
        """Connect to the socket."""
        if not hasattr(socket, "AF_UNIX"):
            raise OSError("this system has no Unix sockets")
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(self.timeout)
        with shorten_socket_path(self._path) as path:
            self.sock.connect(path)


def ask_node(
    address: str, path: str, *, body: bytes | None, headers: Mapping[str, str], timeout: float
) -> HttpResponse:
    """Send one GET, or a POST of ``body``, without retries, redirects or a proxy, which would see the token.

    ``address`` is ``unix:PATH`` or a URL, which may have a path prefix and a login. ``timeout`` is the longest silence.

    Raises:
        NoResponseError: the address is invalid or there is no response; ``BrokenOffError`` if the connection broke.
    """
    try:
        connection, prefix, login = _open_node(address, timeout)
        with closing(connection):
            connection.connect()
            status, fields, data = _send(connection, quote(prefix + path, safe=_UNQUOTED), body, {**headers, **login})
    except (OSError, ValueError, http.client.HTTPException) as error:
        raise NoResponseError(str(error) or type(error).__name__) from error
    return HttpResponse(address + path, status, data, headers=fields)


def _open_node(address: str, timeout: float) -> tuple[http.client.HTTPConnection, str, dict[str, str]]:
    """Return an unconnected connection to a node, its path prefix, and the header for its login, if any."""
    if address.startswith(UNIX_PREFIX):
        return UnixConnection(address, timeout), "", {}
    url = urlsplit(address)
    if url.scheme not in ("http", "https") or not url.hostname:
        raise ValueError("the address does not start with http:// or https:// and a host")
    user = f"{unquote(url.username or '')}:{unquote(url.password or '')}"
    login = {} if user == ":" else {"authorization": f"Basic {b64encode(user.encode()).decode()}"}
    prefix, port = url.path.rstrip("/"), url.port
    if url.scheme == "http":
        return http.client.HTTPConnection(url.hostname, 80 if port is None else port, timeout), prefix, login
    import certifi  # the certificate authorities that httpx, and so the lab's client, trusts

    context, port = ssl.create_default_context(cafile=certifi.where()), 443 if port is None else port
    return http.client.HTTPSConnection(url.hostname, port, timeout=timeout, context=context), prefix, login


def _send(
    connection: http.client.HTTPConnection, target: str, body: bytes | None, headers: Mapping[str, str]
) -> tuple[int, dict[str, str], bytes]:
    try:
        with suppress(ConnectionError, ssl.SSLEOFError):  # a node may reject a body, and close before reading it all
            connection.request("GET" if body is None else "POST", target, body, headers)
        with connection.getresponse() as response:
            return response.status, {name.lower(): value for name, value in response.getheaders()}, response.read()
    except TimeoutError:
        raise
    except (OSError, http.client.HTTPException) as error:
        raise BrokenOffError(str(error) or type(error).__name__) from error
