"""The plainest requests of HTTP/1.1 (RFC 9112), which nearly all are, and the heads of their answers. No I/O.

A general parser and its state machines cost a lab's node more than the statement does. What is not plain beyond doubt
is not read here, nor refused: ``connections`` leaves it to Hypercorn.
"""

from __future__ import annotations

import re
import time
from collections.abc import Iterable
from dataclasses import dataclass
from functools import lru_cache
from urllib.parse import unquote
from wsgiref.handlers import format_date_time

from starlette.types import Scope

HEAD_BYTES_MAX = 4 << 10
_FIELD = rb"[A-Za-z0-9-]+: [!-~](?:[ -~]*[!-~])?\r\n"
_REQUEST = re.compile(rb"(GET|HEAD|POST) (/[!-~]*) HTTP/1\.1\r\n((?:%s)+)\r\n" % _FIELD)
_ANSWER_FIELD = re.compile(rb"[A-Za-z0-9-]+: [^\0\r\n]*\r\n")
_NOT_PLAIN = frozenset((b"transfer-encoding", b"upgrade", b"expect"))
_IS_LAST = {b"keep-alive": False, b"close": True}
_LENGTH_DIGITS_MAX = 12


@dataclass(frozen=True, slots=True)
class PlainRequest:
    """What the application is told of a request, and where the request ends."""

    scope: Scope
    head_bytes: int
    body_bytes: int
    is_last: bool


def read_head(data: bytes) -> PlainRequest | None:
    """Return the request that these bytes begin with; None where its head is not all there, or not plain."""
    match = _REQUEST.match(data)
    if match is None:
        return None
    method, target, block = match.groups()
    lines = [line.partition(b": ") for line in block[:-2].split(b"\r\n")]
    fields = {name.lower(): value for name, _, value in lines}
    length = fields.get(b"content-length", b"0")
    is_last = _IS_LAST.get(fields.get(b"connection", b"keep-alive").lower())
    if len(fields) < len(lines) or b"host" not in fields or not _NOT_PLAIN.isdisjoint(fields) or is_last is None:
        return None
    if not length.isdigit() or len(length) > _LENGTH_DIGITS_MAX:
        return None
    path, _, query = target.partition(b"?")
    scope = {
        "type": "http", "asgi": {"spec_version": "2.1", "version": "3.0"}, "http_version": "1.1", "scheme": "http",
        "method": method.decode(), "root_path": "", "path": unquote(path.decode()), "raw_path": path,
        "query_string": query, "headers": list(fields.items()),
    }  # fmt: skip
    return PlainRequest(scope, match.end(), int(length), is_last)


def format_head(status: int, fields: Iterable[tuple[bytes, bytes]]) -> bytes:
    """Return an answer's head, with today's date.

    Raises:
        ValueError: a field would end its line, and so could add others.
    """
    lines = [b"%s: %s\r\n" % field for field in fields]
    if not all(map(_ANSWER_FIELD.fullmatch, lines)):
        raise ValueError("a field of an answer is more than one line")
    return b"HTTP/1.1 %d \r\n%sdate: %s\r\n\r\n" % (status, b"".join(lines), _format_date(int(time.time())))


@lru_cache(maxsize=1)
def _format_date(second: int) -> bytes:
    return format_date_time(second).encode()
