"""Limit the memory for request bodies, without letting silent uploads keep live ones out (http-api.md).

A large body needs one of a few slots. While others wait, an upload that has sent nothing for a moment loses its slot to
the newest request, which is the most likely to be live. A slot that is given up normally goes to the oldest.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from math import inf

import trio
from starlette.requests import Request

from glasslog_host.errors import RequestError
from glasslog_node.api.request_validation import BodyLimits, check_declared_size, read_body

SLOTS = 8  # limits the memory for request bodies to this many times the body limit
SILENCE_SECONDS_MAX = 2.0
WAIT_SECONDS_MAX = 20.0
WAITING_MAX = 256  # well below the limit on connections, which small requests need too
_SMALL_BODY_BYTES = 16 << 10  # such a body needs no slot: the limit on connections bounds all of them to 64 MiB


@dataclass(slots=True, eq=False)
class _Upload:
    """A request that waits for a slot or has one. ``scope`` ends its wait, and then its reading."""

    scope: trio.CancelScope = field(default_factory=trio.CancelScope)
    has_slot: bool = False
    heard_at: float = 0.0
    is_silent: bool = False


class UploadSlots:
    """The slots of one server."""

    def __init__(self) -> None:
        self._free = SLOTS
        self._waiting: list[_Upload] = []  # the oldest first
        self._reading: set[_Upload] = set()

    @asynccontextmanager
    async def receive(self, request: Request, limits: BodyLimits) -> AsyncGenerator[bytes]:
        """Yield a request's body, and keep its slot until the block ends.

        Raises:
            RequestError: HTTP-08 (503), it got no slot or lost it; as ``read_body``.
        """
        size = check_declared_size(request, limits)
        if size is not None and size <= _SMALL_BODY_BYTES:
            yield await read_body(request, limits)
            return
        upload = _Upload()
        try:
            await self._acquire(upload)
            yield await self._read(upload, request, limits)
        finally:
            if upload.has_slot:
                self._release(to_newest=upload.is_silent)

    async def _acquire(self, upload: _Upload) -> None:
        if self._free:
            self._free -= 1
            upload.has_slot = True
            return
        if len(self._waiting) == WAITING_MAX:
            self._waiting.pop(0).scope.cancel()
        self._waiting.append(upload)
        self._set_deadlines()
        try:
            with upload.scope:
                await trio.sleep(WAIT_SECONDS_MAX)
        finally:
            if upload in self._waiting:
                self._waiting.remove(upload)
                self._set_deadlines()
        if not upload.has_slot:
            raise _refuse("the node is busy with other large requests")

    async def _read(self, upload: _Upload, request: Request, limits: BodyLimits) -> bytes:
        def note_data() -> None:
            upload.heard_at = trio.current_time()
            self._set_deadline(upload)

        upload.scope = trio.CancelScope()
        self._reading.add(upload)
        note_data()
        try:
            with upload.scope:
                return await read_body(request, limits, note_data)
        finally:
            self._reading.remove(upload)
        upload.is_silent = True
        raise _refuse(f"no data arrived for {SILENCE_SECONDS_MAX:g} s, while other large requests were waiting")

    def _release(self, *, to_newest: bool) -> None:
        if not self._waiting:
            self._free += 1
            return
        successor = self._waiting.pop(-1 if to_newest else 0)
        successor.has_slot = True
        successor.scope.cancel()
        self._set_deadlines()

    def _set_deadlines(self) -> None:
        for upload in self._reading:
            self._set_deadline(upload)

    def _set_deadline(self, upload: _Upload) -> None:
        upload.scope.deadline = upload.heard_at + SILENCE_SECONDS_MAX if self._waiting else inf


def _refuse(fact: str) -> RequestError:
    return RequestError("HTTP-08", f"{fact}; nothing was accepted", "try again in a moment", status=503)
