"""Single requests to a node: addresses, and responses that come early, late or in part."""

from __future__ import annotations

import socket
from collections.abc import Generator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from glasslog_host.http.http_client import ConnectionPool
from glasslog_host.http.http_messages import BrokenOffError, NoResponseError
from support.waiting import PATIENCE

WHOLE = b"HTTP/1.1 413 Large\r\nRetry-After: 3\r\ncontent-length: 2\r\n\r\n{}"


def ask_node(address, path, *, body, headers, timeout):
    with closing(ConnectionPool(address)) as pool:
        return pool.send(path, size_max=99, body=body, headers=headers, silence=timeout)


@contextmanager
def answering(answer: bytes, path: Path | None = None) -> Generator[tuple[str, Future[bytes]]]:
    """Yield an address that answers once, as soon as a request begins, and the beginning of that request."""
    place, family = (("127.0.0.1", 0), socket.AF_INET) if path is None else (str(path), socket.AF_UNIX)
    with socket.create_server(place, family=family) as listener, ThreadPoolExecutor(1) as pool:
        listener.settimeout(PATIENCE)

        def serve() -> bytes:
            with listener.accept()[0] as connection:
                asked = connection.recv(4096)
                connection.sendall(answer)
                return asked

        yield f"http://127.0.0.1:{listener.getsockname()[1]}" if path is None else f"unix:{path}", pool.submit(serve)


def test_address_may_have_a_path_and_a_login() -> None:
    with answering(WHOLE) as (address, asked):
        answer = ask_node(
            address.replace("//", "//me:p%40ss@") + "/below/", "/v1/é x?a=%41", body=None, headers={}, timeout=60
        )
        assert asked.result().startswith(b"GET /below/v1/%C3%A9%20x?a=%41 HTTP/1.1\r\n")
        assert b"Authorization: Basic bWU6cEBzcw==\r\n" in asked.result()
    assert (answer.status, answer.headers["retry-after"], answer.body) == (413, "3", b"{}")


def test_refusal_is_heard_though_the_body_was_not_read(tmp_path_factory: pytest.TempPathFactory) -> None:
    with answering(WHOLE, tmp_path_factory.mktemp("u") / "s") as (address, _):
        assert ask_node(address, "/", body=bytes(16 << 20), headers={}, timeout=PATIENCE).status == 413


@pytest.mark.parametrize("answer", [b"", WHOLE[:-1]])
def test_part_of_an_answer_is_none(answer: bytes) -> None:
    with answering(answer) as (address, _), pytest.raises(BrokenOffError):
        ask_node(address, "/", body=None, headers={}, timeout=PATIENCE)


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_silence_is_not_taken_for_a_broken_connection(scheme: str) -> None:
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        pytest.raises(NoResponseError, match="no data for") as error,
    ):
        ask_node(f"{scheme}://127.0.0.1:{listener.getsockname()[1]}", "/", body=None, headers={}, timeout=0.05)
    assert type(error.value) is NoResponseError


@pytest.mark.parametrize("address", ["", "nonsense", "ftp://127.0.0.1", "http://", "http://127.0.0.1:x", "http://[::1"])
def test_what_is_no_address_is_said(address: str) -> None:
    with pytest.raises(NoResponseError):
        ask_node(address, "/", body=None, headers={}, timeout=1)
