"""One request to a node and its answer, by the standard library: httpx takes longer to load than a command to run.

No proxy is asked: one from the environment would see the token, and cannot reach loopback anyway.
"""

from __future__ import annotations

import json
import socket
from base64 import b64encode
from collections.abc import Mapping
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException, HTTPSConnection, RemoteDisconnected
from ssl import SSLEOFError
from typing import Any, NamedTuple
from urllib.parse import quote, unquote, urlsplit

from glasslog_host.node_address import UNIX_PREFIX

_UNQUOTED = "%/?:@!$&'()*+,;=[]"


class Response(NamedTuple):
    """A whole answer, whatever its status; the names of its headers are in lower case."""

    status_code: int
    headers: Mapping[str, str]
    content: bytes

    def json(self) -> Any:  # noqa: ANN401 - whoever asked knows what it is
        """Return what it holds; raises ``ValueError``."""
        return json.loads(self.content)


class NoAnswerError(Exception):
    """There is no whole answer; the text says why."""


class BrokenOffError(NoAnswerError):
    """There was a connection, and it ended before the answer did."""


class _UnixConnection(HTTPConnection):
    def __init__(self, path: str, timeout: float) -> None:
        super().__init__("node", timeout=timeout)
        self._path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(self.timeout)
        self.sock.connect(self._path)


def exchange(address: str, path: str, body: bytes | None, headers: Mapping[str, str], timeout: float) -> Response:
    """Return the answer to a POST of ``body``, or to a GET. ``timeout`` is the longest silence, in seconds.

    Raises:
        NoAnswerError: there is none, or the address is none.
    """
    try:
        connection, below, login = _locate(address, timeout)
        target = quote(below + path, safe=_UNQUOTED)
        with closing(connection):
            connection.connect()
            return _ask(connection, target, body, {**headers, **login})
    except (OSError, HTTPException, ValueError) as error:
        raise NoAnswerError(str(error) or type(error).__name__) from error


def _locate(address: str, timeout: float) -> tuple[HTTPConnection, str, dict[str, str]]:
    """Return a connection that is not open yet, the path below which the node answers, and a header to log in by."""
    if address.startswith(UNIX_PREFIX):
        return _UnixConnection(address[len(UNIX_PREFIX) :], timeout), "", {}
    url = urlsplit(address)
    if url.scheme not in ("http", "https") or not url.hostname:
        raise ValueError("Request URL is missing an 'http://' or 'https://' protocol.")
    user = f"{unquote(url.username or '')}:{unquote(url.password or '')}"
    login = {} if user == ":" else {"authorization": f"Basic {b64encode(user.encode()).decode()}"}
    below, port = url.path.rstrip("/"), url.port
    if url.scheme == "http":
        return HTTPConnection(url.hostname, 80 if port is None else port, timeout), below, login
    from httpx import create_ssl_context  # the authorities that the lab's client trusts

    context = create_ssl_context(trust_env=False)
    return HTTPSConnection(url.hostname, 443 if port is None else port, timeout=timeout, context=context), below, login


def _ask(connection: HTTPConnection, target: str, body: bytes | None, headers: Mapping[str, str]) -> Response:
    try:
        with suppress(ConnectionError, SSLEOFError):  # a node that refuses a body says why, and does not read it all
            connection.request("GET" if body is None else "POST", target, body, headers)
        with connection.getresponse() as answer:
            return Response(answer.status, {name.lower(): value for name, value in answer.getheaders()}, answer.read())
    except TimeoutError:
        raise
    except RemoteDisconnected as error:
        raise BrokenOffError("Server disconnected without sending a response.") from error
    except (OSError, HTTPException) as error:
        raise BrokenOffError(str(error) or type(error).__name__) from error
