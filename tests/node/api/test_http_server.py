"""Connections to the HTTP interface: clients that are slow, silent, ahead of their answers, or speak otherwise."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest
import trio
import trio.testing

from node.api_world import Api, check_problem, open_api, open_stream, request_head, with_api
from node.author_world import Office
from node.store_world import statement
from support.waiting import PATIENCE

CBOR = "application/cbor"


@pytest.fixture
def office(tmp_path: Path) -> Iterator[Office]:
    made = Office.new(tmp_path / "store")
    yield made
    made.close()


def test_requests_sent_ahead_are_answered_whole_and_in_order(office: Office) -> None:
    """A body in more pieces than wait for the application, then an answer without a body, then one with."""

    async def work(api: Api) -> None:
        pieces = b"".join(b"1\r\n%c\r\n" % byte for byte in statement(0)) + b"0\r\n\r\n"
        reads = b"HEAD /health HTTP/1.1\r\nhost: n\r\n\r\nGET /health HTTP/1.1\r\nhost: n\r\nconnection: close\r\n\r\n"
        answers = (await api.raw(request_head("transfer-encoding: chunked") + pieces + reads)).split(b"HTTP/1.1 ")[1:]
        assert [answer[:3] for answer in answers] == [b"202", b"200", b"200"]
        taken, head, health = (answer.partition(b"\r\n\r\n")[2] for answer in answers)
        assert (json.loads(taken)["count"], head, json.loads(health)) == (1, b"", {"health": "ok"})

    with_api(office, work)


def test_a_node_that_ends_under_a_request_hangs_up_and_claims_no_bug(office: Office) -> None:
    async def main() -> bytes:
        async with open_api(office) as api:
            stream = await open_stream(api.address)
            await stream.send_all(request_head("content-length: 1000"))
            await trio.testing.wait_all_tasks_blocked(0.05)
        with trio.fail_after(PATIENCE):
            async with stream:
                return b"".join([part async for part in stream])

    assert trio.run(main) == b""


@pytest.mark.parametrize("size", [100, 300_000])
def test_a_body_that_nobody_reads_is_not_taken_for_a_request(office: Office, size: int) -> None:
    async def work(api: Api) -> None:
        body = b"GET /v1/status HTTP/1.1\r\nhost: n\r\n\r\n".ljust(size)
        first = b"POST /no HTTP/1.1\r\nhost: n\r\ncontent-length: %d\r\n\r\n%s" % (size, body)
        plain, other = b"GET /health HTTP/1.1\r\nhost: n\r\n\r\n", b"GET /health HTTP/1.0\r\n\r\n"
        answers = (await api.raw(first + plain + other)).split(b"HTTP/1.1 ")[1:]
        assert [(answer[:3], b'"health"' in answer) for answer in answers] == [(b"404", False), *[(b"200", True)] * 2]

    with_api(office, work)


def test_a_client_that_sends_a_large_body_before_it_reads_hears_why_it_was_refused(
    office: Office, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("glasslog_node.api.http_server._LINGER_SECONDS", PATIENCE)  # the time to send the whole body

    async def work(api: Api) -> None:
        answer = await api.raw(request_head("content-length: 20000000") + bytes(20_000_000))
        check_problem(int(answer.split()[1]), answer.partition(b"\r\n\r\n")[2], 413, "HTTP-04")

    with_api(office, work)


@pytest.mark.parametrize("requests", [0, 1])
def test_client_that_says_nothing_is_cut_off(office: Office, monkeypatch: pytest.MonkeyPatch, requests: int) -> None:
    clock, timeout = trio.testing.MockClock(rate=1), PATIENCE / 3
    monkeypatch.setattr("glasslog_node.api.http_server.HEAD_SECONDS_MAX", timeout)

    async def main() -> None:
        with trio.fail_after(PATIENCE):
            async with open_api(office) as api, await open_stream(api.address) as stream:
                await stream.send_all(b"GET /health HTTP/1.1\r\nhost: n\r\n\r\n" * requests)
                received = await stream.receive_some() if requests else b""
                await trio.testing.wait_all_tasks_blocked(0.02)
                clock.jump(timeout)
                received += b"".join([part async for part in stream])
                assert received.count(b"HTTP/1.1 200") == requests

    trio.run(main, clock=clock)


def test_slow_body_is_given_up(office: Office) -> None:
    async def work(api: Api) -> None:
        answer = await api.raw(request_head("content-length: 1000") + b"x")
        check_problem(int(answer.split()[1]), answer.partition(b"\r\n\r\n")[2], 408, "HTTP-12")

    with_api(office, work, body_seconds=0.1)


def test_client_that_goes_away_mid_body_leaves_nothing(office: Office) -> None:
    async def work(api: Api) -> None:
        await api.raw(request_head("content-length: 1000") + b"x", wait=False)
        assert (await api.post(statement(0), CBOR)).status_code == 202
        assert api.office.store.spool_depth().unfinal == 1

    with_api(office, work)


def test_client_that_never_ends_its_head_is_cut_off(office: Office, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("glasslog_node.api.http_server.HEAD_SECONDS_MAX", 0.1)

    async def work(api: Api) -> None:
        with suppress(trio.BrokenResourceError):  # the timeout can expire before the server has read anything
            assert await api.raw(b"POST /v1/submissions HTTP/1.1\r\nhost: n\r\nx-slow: ") == b""

    with_api(office, work)


HEALTH = b"GET /health HTTP/1.1\r\nhost: n\r\n\r\n"
LAST = b"GET /health HTTP/1.1\r\nhost: n\r\nconnection: close\r\n\r\n"
CHUNKED = request_head("transfer-encoding: chunked")
REFUSED = {
    "binary": (b"\x00\xff garbage\r\n\r\n", 400),
    "tls": (b"\x16\x03\x01\x02\x00\x01", 400),
    "version": (b"GET / HTTP/9.9\r\n\r\n", 400),
    "no-host": (b"GET /health HTTP/1.1\r\n\r\n", 400),
    "no-name": (b"GET / HTTP/1.1\r\n: x\r\n\r\n", 400),
    "space-before-colon": (request_head("content-length : 0"), 400),
    "non-ascii": ("GET /ü HTTP/1.1\r\nhost: n\r\n\r\n".encode(), 400),
    "relative": (b"GET health HTTP/1.1\r\nhost: n\r\n\r\n", 400),
    "connect": (b"CONNECT n:1 HTTP/1.1\r\nhost: n\r\n\r\n", 400),
    "length-and-chunked": (request_head("content-length: 5\r\ntransfer-encoding: chunked") + b"0\r\n\r\n", 400),
    "two-lengths": (request_head("content-length: 0\r\ncontent-length: 1"), 400),
    "chunked-in-1.0": (b"GET /health HTTP/1.0\r\ntransfer-encoding: chunked\r\n\r\n0\r\n\r\n", 400),
    "unknown-coding": (request_head("transfer-encoding: gzip"), 400),
    "bad-chunk": (CHUNKED + b"1\r\nxyz\r\n", 400),
    "endless-line": (b"G" * 70_000, 431),
    "many-headers": (request_head("x: 1\r\n" * 256 + "x: 1"), 431),
    "huge-header": (request_head("x: " + "x" * 33_000), 431),
}


@pytest.mark.parametrize(("data", "status"), REFUSED.values(), ids=list(REFUSED))
def test_malformed_request_is_refused_and_nothing_behind_it_is_read(office: Office, data: bytes, status: int) -> None:
    async def work(api: Api) -> None:
        head, _, body = (await api.raw(data + HEALTH)).partition(b"\r\n\r\n")
        check_problem(int(head.split()[1]), body, status, "HTTP-04" if status == 431 else "HTTP-13")
        assert b"connection: close" in head.lower()
        assert (await api.client.get("/health")).json() == {"health": "ok"}

    with_api(office, work)


def with_target(target: bytes, fields: bytes = b"") -> bytes:
    return b"GET %s HTTP/1.1\r\nhost: n\r\n%s\r\n" % (target, fields)


ANSWERED = {
    "1.0-is-last": (b"GET /health HTTP/1.0\r\n\r\n", [200]),
    "1.0-keep-alive": (b"GET /health HTTP/1.0\r\nconnection: keep-alive\r\n\r\n", [200]),
    "close-is-last": (LAST, [200]),
    "empty-lines": (b"\r\n" + HEALTH + b"\r\n", [200, 200]),
    "absolute-form": (with_target(b"HTTP://n:1/health?a=%ff"), [200, 200]),
    "percent-encoded": (with_target(b"/%68ealth"), [200, 200]),
    "odd-escapes": (with_target(b"/%ff%%00%zz") + with_target(b"/health%0a"), [404, 404, 200]),
    "asterisk": (b"OPTIONS * HTTP/1.1\r\nhost: n\r\n\r\n", [404, 200]),
    "large-header": (with_target(b"/health", b"x: %s\r\n" % (b"x" * 32_000)), [200, 200]),
    "h2c": (
        with_target(b"/health", b"connection: upgrade\r\nupgrade: h2c\r\nhttp2-settings: AAMAAABkAAQCAAAA\r\n"),
        [200, 200],
    ),
    "websocket": (with_target(b"/health", b"connection: upgrade\r\nupgrade: websocket\r\n"), [200, 200]),
    "unread-chunks": (with_target(b"/health", b"transfer-encoding: chunked\r\n"), [200]),
    "unwanted-body": (with_target(b"/health", b"expect: 100-continue\r\ncontent-length: 9\r\n"), [200]),
}


@pytest.mark.parametrize(("data", "statuses"), ANSWERED.values(), ids=list(ANSWERED))
def test_unusual_request_is_answered(office: Office, data: bytes, statuses: list[int]) -> None:
    async def work(api: Api) -> None:
        answers = (await api.raw(data + LAST)).split(b"HTTP/1.1 ")[1:]
        assert [int(answer[:3]) for answer in answers] == statuses

    with_api(office, work)


def test_client_that_expects_100_continue_is_asked_for_its_body(office: Office) -> None:
    async def work(api: Api) -> None:
        async with await open_stream(api.address) as stream:
            await stream.send_all(request_head(f"expect: 100-continue\r\ncontent-length: {len(statement(0))}"))
            assert (await stream.receive_some()).startswith(b"HTTP/1.1 100")
            await stream.send_all(statement(0))
            assert (await stream.receive_some()).startswith(b"HTTP/1.1 202")

    with_api(office, work)
