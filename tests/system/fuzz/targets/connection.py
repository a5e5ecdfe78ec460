"""The bytes of a whole HTTP connection, through the real server and the node's application."""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress
from random import Random

import structlog.testing
import trio

from glasslog_host.errors import RequestError
from glasslog_node.api.http_server import Server
from system.fuzz import specimens
from system.fuzz.mutators import mutate_bytes, mutate_cbor, mutate_json
from system.fuzz.target import Target
from system.fuzz.targets.http import TOKEN, make_app

RESPONSE_HEAD = re.compile(rb"HTTP/1\.1 ([0-9]{3}) \r\n((?:[^\r\n]+\r\n)*)\r\n")
_SEGMENTS = (
    b"",
    b"0",
    b"1",
    b"00",
    b"-1",
    b"9" * 19,
    b"9" * 40,
    b"9" * 5_000,
    b"1.1",
    b"a" * 64,
    b"a" * 600,
    b"..",
    b"%2e%2e",
    b"%",
    b"%0a",
    b"%00",
    b"%ff",
    b"%ed%a0%80",
    b"%c3%bc",
    b"%d9%a3",
    b"%c2%b2",
    b"%2f",
    b"\xc3\xbc",
    b"*",
    b"#",
    b"[",
    b"x999",
    b"000.p",
    b"2026-13-45",
    b"0?size=1",
    b"1?size=0",
    b"0?version=2",
    b"0?%ff=%ff",
    b"statement",
    b"entries",
    b"?waive=%ff",
    b"?waive=0a1b2c3d&waive=",
    b"?as_is=true",
)
_FIELDS = (
    b"transfer-encoding: chunked",
    b"transfer-encoding: gzip",
    b"content-length: 0",
    b"content-length: 5, 5",
    b"content-length: " + b"9" * 20,
    b"expect: 100-continue",
    b"connection: close",
    b"connection: upgrade",
    b"upgrade: h2c",
    b"upgrade: websocket",
    b"http2-settings: A",
    b"host: [",
    b"host: \xff",
    b" folded",
    b"accept-encoding: gzip",
    b"if-none-match: *",
    b"accept: application/cbor",
    b"prefer: wait=0",
    b"origin: null",
    b"idempotency-key: \xff",
    b"authorization: Bearer \xff",
    b"content-type: \xff",
    b"content-encoding: gzip",
)


def run_connection(data: bytes) -> None:
    """Whatever arrives, the server sends only responses, none after its last, and logs no bug."""
    with structlog.testing.capture_logs() as logs:
        answer = trio.run(_exchange, Server(make_app()), data)
    assert not [line for line in logs if line["event"].startswith("bug")], logs
    assert not answer or RESPONSE_HEAD.match(answer)
    heads = RESPONSE_HEAD.findall(answer)
    assert all(int(status) < 500 or status == b"503" for status, _ in heads)
    assert not any(b"connection: close" in fields.lower() for _, fields in heads[:-1])
    if not heads or int(heads[-1][0]) >= 400:
        raise RequestError("HTTP", heads[-1][0].decode() if heads else "no response", "none", status=400)


async def _exchange(server: Server, data: bytes) -> bytes:
    ours, theirs = map(trio.SocketStream, trio.socket.socketpair())
    answer = bytearray()

    async def serve() -> None:
        async with theirs:
            await server.serve(theirs)

    async with ours, trio.open_nursery() as nursery:
        await ours.send_all(data)
        await ours.send_eof()
        nursery.start_soon(serve)
        with suppress(trio.BrokenResourceError):
            async for part in ours:
                answer += part
    return bytes(answer)


def format_request(line: str, *fields: str, body: bytes = b"") -> bytes:
    length = [f"content-length: {len(body)}"] if body else []
    return "\r\n".join([f"{line} HTTP/1.1", "host: n", *fields, *length, "", ""]).encode() + body


def format_post(path: str, media_type: str, body: bytes, *fields: str) -> bytes:
    fields = (f"authorization: Bearer {TOKEN}", f"content-type: {media_type}", *fields)
    return format_request(f"POST {path}", *fields, body=body)


def list_seeds() -> Sequence[bytes]:
    statement, path = specimens.statements()[0], "/v1/submissions"
    chunks = b"1;a=b\r\n%s\r\n%x\r\n%s\r\n0\r\nx: y\r\n\r\n" % (statement[:1], len(statement) - 1, statement[1:])
    return [
        format_post(path, "application/json", specimens.statements_json()[0], "idempotency-key: s"),
        format_post(path, "application/cbor", statement, "expect: 100-continue"),
        format_post(path, "application/cbor", b"", "transfer-encoding: chunked") + chunks,
        format_post(path, "application/cose", specimens.signed_statements()[0]),
        format_request("HEAD /checkpoint") + format_request("GET /v1/entries/2", "connection: close"),
        format_request("GET /v1/submissions/s?wait=sealed&timeout=0", body=b"unread") + format_request("GET /ready"),
        format_request("GET http://n/tile/entries/000.p/2", "accept-encoding: gzip"),
        format_request("GET /v1/bundles/4?version=2", "connection: upgrade", "upgrade: h2c"),
        b"GET /health HTTP/1.0\r\n\r\n" * 2,
    ]


def mutate_request(data: bytes, rng: Random) -> bytes:
    """Change a path segment, add a header, repeat the request, or change the body and correct its length."""
    head, _, body = data.partition(b"\r\n\r\n")
    line, *fields = head.split(b"\r\n")
    match rng.randrange(5):
        case 0 | 1 if len(words := line.split(b" ")) == 3:
            segments = words[1].split(b"/")
            at = rng.randrange(-len(segments) + 1, 1) - 1
            segments[at] = rng.choice((b"", segments[at])) + rng.choice(_SEGMENTS)
            line = b" ".join((words[0], b"/".join(segments), words[2]))
        case 2 if body and b"content-length" in head:
            body = rng.choice((mutate_json if b"json" in head else mutate_cbor, mutate_bytes))(body, rng)
            fields = [field for field in fields if not field.startswith(b"content-length")]
            fields.append(b"content-length: %d" % len(body))
        case 3:
            return data * 2
        case _:
            field = rng.choice(_FIELDS)
            fields = [other for other in fields if other[:6] != field[:6] or rng.random() < 0.3] + [field]
    return b"\r\n".join([line, *fields, b"", body])


TARGETS = (
    Target(
        "connection",
        run_connection,
        list_seeds,
        allowed=(RequestError,),
        tokens=(b"\r\n", b"\r\n\r\n", b"\n", b"HTTP/1.0", b"HTTP/2.0", b"CONNECT ", b"OPTIONS * ", b"0\r\n\r\n"),
        mutators=(mutate_request,),
        size_max=8_192,
        weight=0.5,
    ),
)
