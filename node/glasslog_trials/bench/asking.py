"""The load driver's HTTP: so little of it that a driver beside 26 busy nodes measures them, and not itself.

httpx takes milliseconds a request, and more for each connection that waits. Where all processors are busy, a process
gets no more than its share, and requests then queue in the driver. This speaks to a glasslog node and to nothing else.
"""

from __future__ import annotations

import json
from collections import deque
from typing import Any, NamedTuple

import trio

from glasslog_host.errors import OperatingError
from glasslog_host.node_address import UNIX_PREFIX

_IDLE_SECONDS = 2.0  # a node closes a connection that has rested for longer than several times this


class Answer(NamedTuple):
    """What a node answered; the names of its headers are in lower case."""

    status: int
    headers: dict[str, str]
    body: bytes

    def json(self) -> dict[str, Any]:
        """Return the object that the body is."""
        value: dict[str, Any] = json.loads(self.body)
        return value


class Asker:
    """Asks the node at an ``http.bind``, with a connection for each request that is under way."""

    def __init__(self, bind: str, token: str, patience: float) -> None:
        self._bind, self._patience = bind, patience
        host = "node" if bind.startswith(UNIX_PREFIX) else bind
        self._headers = f"host: {host}\r\nauthorization: Bearer {token}\r\n"
        self._idle = deque[tuple[float, trio.SocketStream]]()  # each with since when, the oldest first

    async def ask(self, target: str, statements: bytes | None = None) -> Answer:
        """Return the answer to a GET, or to a POST of ``statements``.

        Raises:
            OperatingError: BENCH-02, there is no whole answer in time.
        """
        head = f"{'GET' if statements is None else 'POST'} {target} HTTP/1.1\r\n{self._headers}"
        if statements is not None:
            head += f"content-type: application/cbor\r\ncontent-length: {len(statements)}\r\n"
        try:
            with trio.fail_after(self._patience):
                return await self._exchange(f"{head}\r\n".encode() + (statements or b""))
        except (OSError, EOFError, KeyError, ValueError, trio.BrokenResourceError, trio.TooSlowError) as error:
            fact = f"the lab at {self._bind} gave no whole answer to {target}: {error!r}"
            raise OperatingError("BENCH-02", fact, "read its node.log") from error

    def close(self) -> None:
        """Close the connections, once no request is under way."""
        while self._idle:
            self._idle.pop()[1].socket.close()

    async def _exchange(self, request: bytes) -> Answer:
        stream = await self._connect()
        try:
            await stream.send_all(request)
            answer = await _read_answer(stream)
        except BaseException:
            stream.socket.close()
            raise
        if answer.headers.get("connection") == "close":
            stream.socket.close()
        else:
            self._idle.append((trio.current_time(), stream))
        return answer

    async def _connect(self) -> trio.SocketStream:
        while self._idle and trio.current_time() - self._idle[0][0] > _IDLE_SECONDS:
            self._idle.popleft()[1].socket.close()
        if self._idle:
            return self._idle.pop()[1]
        if self._bind.startswith(UNIX_PREFIX):
            return await trio.open_unix_socket(self._bind.removeprefix(UNIX_PREFIX))
        host, _, port = self._bind.rpartition(":")
        return await trio.open_tcp_stream(host.strip("[]"), int(port))


async def _read_answer(stream: trio.SocketStream) -> Answer:
    data = b""
    while b"\r\n\r\n" not in data:
        data += await _read_more(stream)
    head, _, body = data.partition(b"\r\n\r\n")
    first, *lines = head.decode("latin-1").split("\r\n")
    headers = {name.lower(): value.strip() for name, _, value in (line.partition(":") for line in lines)}
    while len(body) < int(headers["content-length"]):
        body += await _read_more(stream)
    return Answer(int(first.partition(" ")[2][:3]), headers, body)


async def _read_more(stream: trio.SocketStream) -> bytes:
    if not (data := await stream.receive_some()):
        raise EOFError("the connection ended")
    return bytes(data)
