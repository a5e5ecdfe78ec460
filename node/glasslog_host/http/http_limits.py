"""The limits of time and size within which a response is read, so that no server can hold or flood a client."""

from __future__ import annotations

import time
from collections.abc import Iterator
from fractions import Fraction
from http import HTTPStatus
from math import inf
from typing import SupportsFloat, cast

import httpx2

from glasslog_host.http.http_messages import REDIRECTS, Condense

_SLACK_BYTES = 128 << 10  # two reads from a socket


class Deadline:
    """The monotonic time at which a request ends, and its longest wait for a single byte."""

    def __init__(self, ends: float, silence: float) -> None:
        self._ends = ends
        self.silence = silence

    @property
    def has_passed(self) -> bool:
        """Whether no time is left."""
        return time.monotonic() >= self._ends

    def expire(self) -> None:
        """End the request at its next read or write. Any thread may call this."""
        self._ends = -inf

    def find_timeout(self) -> float:
        """Return the timeout for the next socket operation. Raises TimeoutError after the deadline."""
        left = self._ends - time.monotonic()
        if left <= 0:
            raise TimeoutError("the deadline passed")
        return min(left, self.silence)

    def list_timeouts(self) -> dict[str, SupportsFloat]:
        """Return the ``timeout`` extension of an httpx2 request."""
        first = self.find_timeout()
        countdown = _Countdown(first)
        countdown.deadline = self
        return {"connect": first, "pool": first, "read": countdown, "write": countdown}


class _Countdown(Fraction):
    """A timeout that shrinks, because a socket converts it to a float before every read and write.

    httpx2 has no deadline. With a constant timeout, a server could hold a client for days by trickling its headers.
    """

    __slots__ = ("deadline",)
    deadline: Deadline

    def __float__(self) -> float:
        return float(self.deadline.find_timeout())


class _LimitedStream(httpx2.SyncByteStream):
    """A body as it arrives. Empty gzip blocks can repeat forever without output, so this is limited too."""

    def __init__(self, stream: httpx2.SyncByteStream, deadline: Deadline, size_max: float) -> None:
        self._stream = stream
        self._deadline = deadline
        self._size_max = size_max

    def __iter__(self) -> Iterator[bytes]:
        size = 0
        for part in self._stream:
            self._deadline.find_timeout()
            if size > self._size_max:
                raise ValueError("the response's gzip stream is too long for the size limit")
            size += len(part)
            yield part

    def close(self) -> None:
        self._stream.close()


def read_body(response: httpx2.Response, deadline: Deadline, size_max: int, condense: Condense | None) -> bytes:
    """Return at most ``size_max + 1`` bytes of a decoded body, or what ``condense`` makes of one with status 200.

    Raises:
        httpx2.HTTPError, TimeoutError, ValueError: the body is incomplete, damaged or late.
    """
    if response.status_code in REDIRECTS:
        length = response.headers.get("content-length", "")
        if length.isdecimal() and int(length) <= _SLACK_BYTES and not response.is_closed:
            list(response.iter_raw())  # so that the connection can be kept
        return b""

    # httpx2 would also decode a chain of encodings, whose inner streams no limit reaches.
    encoding = response.headers.get("content-encoding", "").strip().lower()
    if encoding not in ("", "identity", "gzip"):
        raise ValueError(f"the response uses the unrequested encoding {encoding[:40]!r}")

    stream = cast("httpx2.SyncByteStream", response.stream)
    if condense is not None and response.status_code == HTTPStatus.OK:
        response.stream = _LimitedStream(stream, deadline, inf)
        return condense(response.iter_bytes())

    response.stream = _LimitedStream(stream, deadline, size_max + (size_max >> 8) + _SLACK_BYTES)
    body = bytearray()
    for part in response.iter_bytes():
        body += part[: size_max + 1 - len(body)]
        if len(body) > size_max:
            break
    return bytes(body)
