"""Connections to the HTTP interface: clients that are slow, silent, ahead of their answers, or speak otherwise."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest
import trio
import trio.testing

from glasslog_node.api.plain import read_head
from node.api_world import Api, check_problem, open_api, open_stream, request_head, with_api
from node.author_world import Office
from node.store_world import statement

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


def test_a_client_of_http_2_is_answered_beside_its_own_long_poll(office: Office) -> None:
    async def work(api: Api) -> None:
        async with httpx.AsyncClient(base_url=api.client.base_url, http1=False, http2=True, trust_env=False) as client:
            api.client, states = client, list[str]()
            taken = await api.post(statement(0), CBOR)
            assert (taken.status_code, taken.http_version) == (202, "HTTP/2")

            async def follow() -> None:
                states.append((await client.get(taken.headers["location"] + "?wait=published")).json()["state"])

            async with trio.open_nursery() as nursery:
                nursery.start_soon(follow)
                assert (await client.get(taken.headers["location"] + "?wait=sealed")).json()["state"] == "sealed"
                api.publish()
            assert states == ["published"]

    with_api(office, work)


@pytest.mark.parametrize("odd", ["", "\r\nx: 1\r\nx: 2"])
def test_a_node_that_ends_under_a_request_hangs_up_and_claims_no_bug(office: Office, odd: str) -> None:
    async def main() -> bytes:
        async with open_api(office) as api:
            stream = await open_stream(api.address)
            await stream.send_all(request_head("content-length: 1000" + odd))
            await trio.testing.wait_all_tasks_blocked(0.05)
        with trio.fail_after(10):
            async with stream:
                return b"".join([part async for part in stream])

    assert trio.run(main) == b""


def test_a_websocket_is_refused_and_is_no_bug(office: Office) -> None:
    async def work(api: Api) -> None:
        head = b"GET /health HTTP/1.1\r\nhost: n\r\nconnection: upgrade\r\nupgrade: websocket\r\n"
        head += b"sec-websocket-version: 13\r\nsec-websocket-key: %s==\r\n\r\n" % (b"A" * 22)
        async with await open_stream(api.address) as stream:
            await stream.send_all(head)
            assert (await stream.receive_some()).startswith(b"HTTP/1.1 403")

    with_api(office, work)


@pytest.mark.parametrize(
    "line", ["GET /health", "HEAD /health", "GET /v1/entries/%30?a=%ff", "GET /no", "POST /health"]
)
def test_plain_requests_are_answered_as_hypercorn_answers_the_others(office: Office, line: str) -> None:
    async def work(api: Api) -> None:
        api.publish()
        answers = []
        for odd in ("", "x: 1\r\nx: 2\r\n"):
            request = f"{line} HTTP/1.1\r\nhost: n\r\n{odd}connection: close\r\n\r\n".encode()
            assert (read_head(request) is None) == bool(odd)
            head, _, body = (await api.raw(request)).partition(b"\r\n\r\n")
            answers.append((sorted(re.sub(rb"date: .* gmt", b"date", head.lower()).split(b"\r\n")), body))
        assert answers[0] == answers[1]
        assert b"date" in answers[0][0]

    with_api(office, work)


@pytest.mark.parametrize("size", [100, 300_000])
def test_a_body_that_nobody_reads_is_not_taken_for_a_request(office: Office, size: int) -> None:
    async def work(api: Api) -> None:
        body = b"GET /v1/status HTTP/1.1\r\nhost: n\r\n\r\n".ljust(size)
        first = b"POST /no HTTP/1.1\r\nhost: n\r\ncontent-length: %d\r\n\r\n%s" % (size, body)
        plain, other = b"GET /health HTTP/1.1\r\nhost: n\r\n\r\n", b"GET /health HTTP/1.0\r\n\r\n"
        answers = (await api.raw(first + plain + other)).split(b"HTTP/1.1 ")[1:]
        assert [(answer[:3], b'"health"' in answer) for answer in answers] == [(b"404", False), *[(b"200", True)] * 2]

    with_api(office, work)


def test_a_client_that_sends_a_large_body_before_it_reads_hears_why_it_was_refused(office: Office) -> None:
    async def work(api: Api) -> None:
        answer = await api.raw(request_head("content-length: 20000000") + bytes(20_000_000))
        check_problem(int(answer.split()[1]), answer.partition(b"\r\n\r\n")[2], 413, "HTTP-04")

    with_api(office, work)


@pytest.mark.parametrize("requests", [0, 1])
def test_client_that_says_nothing_is_cut_off(office: Office, monkeypatch: pytest.MonkeyPatch, requests: int) -> None:
    monkeypatch.setattr("glasslog_node.api.app.HEADER_SECONDS_MAX", 0.5)

    async def work(api: Api) -> None:
        async with await open_stream(api.address) as stream:
            await stream.send_all(b"GET /health HTTP/1.1\r\nhost: n\r\n\r\n" * requests)
            assert b"".join([part async for part in stream]).count(b"HTTP/1.1 200") == requests

    with_api(office, work)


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
    monkeypatch.setattr("glasslog_node.api.app.HEADER_SECONDS_MAX", 0.1)

    async def work(api: Api) -> None:
        assert await api.raw(b"POST /v1/submissions HTTP/1.1\r\nhost: n\r\nx-slow: ") == b""

    with_api(office, work)


@pytest.mark.parametrize(
    "data", [b"\x00\xff garbage\r\n\r\n", b"GET / HTTP/9.9\r\n\r\n", b"G" * 70_000, b"GET / HTTP/1.1\r\n: x\r\n\r\n"]
)
def test_bytes_that_are_not_http_end_the_connection_only(
    office: Office, monkeypatch: pytest.MonkeyPatch, data: bytes
) -> None:
    monkeypatch.setattr("glasslog_node.api.app.HEADER_SECONDS_MAX", 0.3)

    async def work(api: Api) -> None:
        assert b"Traceback" not in await api.raw(data)
        assert (await api.client.get("/health")).json() == {"health": "ok"}

    with_api(office, work)
