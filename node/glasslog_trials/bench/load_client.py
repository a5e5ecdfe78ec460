"""A minimal HTTP client for the load generator, so that the benchmark measures the nodes and not the client.

httpx2 takes milliseconds per request, and more for each waiting connection. With all CPUs busy, requests would then
queue in the generator. This client reads only responses that state their length.
"""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Generator
from contextlib import closing, contextmanager
from typing import Any, NamedTuple

import trio

from glasslog_host.errors import OperatingError
from glasslog_host.http.admin_socket import shorten_socket_path
from glasslog_host.keys.key_files import read_token
from glasslog_host.node_address import UNIX_PREFIX
from glasslog_trials.testnet import TestnetNode

_FOLLOW_SECONDS = 50
_RETRY_SECONDS = 0.1
_IDLE_SECONDS = 2.0  # well below the node's keep-alive timeout


class Response(NamedTuple):
    """An HTTP response, with lowercase header names."""

    status: int
    headers: dict[str, str]
    body: bytes

    def json(self) -> dict[str, Any]:
        """Parse the body as a JSON object."""
        value: dict[str, Any] = json.loads(self.body)
        return value


class LoadClient:
    """A client for the node at an ``http.bind`` address, with one connection per request in flight."""

    def __init__(self, bind: str, token: str | None, timeout: float) -> None:
        self.refused = 0  # submissions that were repeated because the node was full
        self._bind, self._timeout = bind, timeout
        host = "node" if bind.startswith(UNIX_PREFIX) else bind
        self._headers = f"host: {host}\r\n" + ("" if token is None else f"authorization: Bearer {token}\r\n")
        self._idle = deque[tuple[float, trio.SocketStream]]()  # with the time of last use, oldest first

    @classmethod
    def of(cls, node: TestnetNode) -> LoadClient:
        """Return a client for a testnet's node."""
        return cls(node.config.http.bind, read_token(node.config.token_path), _FOLLOW_SECONDS + 10)

    async def submit(self, statements: bytes) -> str:
        """Submit attestations once the node has room, and return the submission's path. Raises BENCH-02."""
        while True:
            answer = await self.ask("/v1/submissions", statements)
            if answer.status == 202:
                return answer.headers["location"]
            if answer.status != 429:
                detail = answer.body.decode(errors="replace")[:200]
                raise OperatingError("BENCH-02", f"the lab answered {detail}", "read its node.log")
            self.refused += 1
            await trio.sleep(_RETRY_SECONDS)

    async def follow(self, location: str) -> dict[str, Any]:
        """Return a submission's state once it is published."""
        while True:
            state = (await self.ask(f"{location}?wait=published&timeout={_FOLLOW_SECONDS}")).json()
            if state.get("state") == "published":
                return state

    async def ask(self, target: str, statements: bytes | None = None) -> Response:
        """Send a GET request, or a POST if ``statements`` is given.

        Raises:
            OperatingError: BENCH-02 if no complete response arrives in time.
        """
        head = f"{'GET' if statements is None else 'POST'} {target} HTTP/1.1\r\n{self._headers}"
        if statements is not None:
            head += f"content-type: application/cbor\r\ncontent-length: {len(statements)}\r\n"
        try:
            with trio.fail_after(self._timeout):
                return await self._exchange(f"{head}\r\n".encode() + (statements or b""))
        except (OSError, EOFError, KeyError, ValueError, trio.BrokenResourceError, trio.TooSlowError) as error:
            fact = f"the node at {self._bind} sent no complete response to {target}: {error!r}"
            raise OperatingError("BENCH-02", fact, "read its node.log") from error

    def close(self) -> None:
        """Close the connections. No request may be in flight."""
        while self._idle:
            self._idle.pop()[1].socket.close()

    async def _exchange(self, request: bytes) -> Response:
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


@contextmanager
def connect_as_member(node: TestnetNode) -> Generator[LoadClient]:
    """Yield a client that may log admissions and envelopes, which the default token may not."""
    with (
        shorten_socket_path(node.config.http.admin_bind.removeprefix(UNIX_PREFIX)) as path,
        closing(LoadClient(UNIX_PREFIX + path, None, _FOLLOW_SECONDS + 10)) as client,
    ):
        yield client


async def _read_answer(stream: trio.SocketStream) -> Response:
    data = b""
    while b"\r\n\r\n" not in data:
        data += await _read_more(stream)
    head, _, body = data.partition(b"\r\n\r\n")
    first, *lines = head.decode("latin-1").split("\r\n")
    headers = {name.lower(): value.strip() for name, _, value in (line.partition(":") for line in lines)}
    while len(body) < int(headers["content-length"]):
        body += await _read_more(stream)
    return Response(int(first.partition(" ")[2][:3]), headers, body)


async def _read_more(stream: trio.SocketStream) -> bytes:
    if not (data := await stream.receive_some()):
        raise EOFError("the connection ended")
    return bytes(data)
