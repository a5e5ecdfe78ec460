"""No response holds or floods a client: one that is oversized, truncated, slow or redirected ends within its limits."""

import gzip
import itertools
import socket
import time
import tracemalloc
import zlib
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress

import pytest

from glasslog_host.http.http_client import ConnectionPool
from glasslog_host.http.http_messages import NoResponseError
from support.waiting import FOREVER, PATIENCE, wait_until

PLAIN = b"HTTP/1.1 200 OK\r\n\r\n"
GZIP = b"HTTP/1.1 200 OK\r\ncontent-encoding: gzip\r\n\r\n"
SIZE_MAX = 10_000


@contextmanager
def sending(first, repeated=b"", pause=0.0):
    """Yield connections to a server that sends ``first``, and then ``repeated`` for as long as the client listens."""
    sent = []

    def serve():
        with listener.accept()[0] as connection, suppress(ConnectionError):
            connection.recv(1 << 16)
            ends = time.monotonic() + PATIENCE
            for part in itertools.chain([first], itertools.repeat(repeated) if repeated else []):
                assert time.monotonic() < ends, "the client does not hang up"
                connection.sendall(part)
                sent.append(len(part))
                time.sleep(pause)

    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor(1) as threads:
        listener.settimeout(PATIENCE)
        served = threads.submit(serve)
        with closing(ConnectionPool(f"http://127.0.0.1:{listener.getsockname()[1]}")) as pool:
            yield pool, sent
        served.result()


def test_an_endless_body_is_read_only_to_its_limit():
    with sending(PLAIN, bytes(1 << 16)) as (pool, _):
        assert pool.send(None, size_max=SIZE_MAX).body == bytes(SIZE_MAX + 1)


def test_a_gzip_bomb_is_not_unpacked():
    bomb = gzip.compress(bytes(50 << 20))
    with sending(GZIP + bomb) as (pool, _):
        tracemalloc.start()
        try:
            assert pool.send(None, size_max=SIZE_MAX).body == bytes(SIZE_MAX + 1)
            _, peak = tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()
    assert peak < 25 << 20


def test_an_endless_gzip_stream_without_content_is_refused():
    packer = zlib.compressobj(wbits=16 + zlib.MAX_WBITS)
    start = packer.compress(b"") + packer.flush(zlib.Z_FULL_FLUSH)
    empty_blocks = b"\x00\x00\x00\xff\xff" * 10_000
    with sending(GZIP + start, empty_blocks) as (pool, _), pytest.raises(NoResponseError, match="too long"):
        pool.send(None, size_max=SIZE_MAX)


@pytest.mark.parametrize(
    ("response", "words"),
    [
        (b"HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\npart", "broke off"),
        (b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n4\r\npart\r\n", "broke off"),
        (GZIP + gzip.compress(b"entries")[:-1], "gzip stream is damaged"),
        (GZIP + gzip.compress(b"entries") + b"x", "gzip stream is damaged"),
        (GZIP.replace(b"gzip", b"gzip, gzip") + gzip.compress(gzip.compress(b"entries")), "unrequested encoding"),
        (b"SSH-2.0-OpenSSH\r\n\r\n", "not HTTP"),
    ],
    ids=["short", "no-last-chunk", "short-gzip", "extra-gzip", "nested-gzip", "other-protocol"],
)
def test_a_damaged_response_is_never_returned(response, words):
    with sending(response) as (pool, _), pytest.raises(NoResponseError, match=words):
        pool.send(None, size_max=SIZE_MAX)


@pytest.mark.parametrize(
    ("first", "repeated"),
    [(b"HTTP/1.1 200 OK\r\nx: ", b"x"), (b"", b"HTTP/1.1 100 Continue\r\n\r\n"), (PLAIN, b"x")],
    ids=["headers", "interim-responses", "body"],
)
def test_a_trickle_ends_at_the_deadline(first, repeated):
    with sending(first, repeated, pause=0.02) as (pool, _), pytest.raises(NoResponseError, match="in time"):
        pool.send(None, size_max=SIZE_MAX, ends=time.monotonic() + 0.5)


def test_the_endless_body_of_a_redirect_is_not_read():
    redirect = b"HTTP/1.1 302 Found\r\nlocation: /sign-in\r\n\r\n"
    with sending(redirect, bytes(1 << 16)) as (pool, _):
        assert pool.send(None, size_max=SIZE_MAX, body=b"posted").status == 302


def test_closing_ends_a_request_and_returns_no_part_of_its_body():
    with sending(PLAIN, b"x", pause=0.02) as (pool, sent), ThreadPoolExecutor(1) as threads:
        asked = threads.submit(pool.send, None, size_max=SIZE_MAX, silence=FOREVER)
        wait_until(lambda: len(sent) > 1)
        pool.close()
        assert isinstance(asked.exception(PATIENCE), NoResponseError)
