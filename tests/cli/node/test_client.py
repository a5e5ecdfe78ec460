"""Between two epochs a node ends its connections, and keeps its address: commands that wait there ask again (Y9)."""

from __future__ import annotations

import json
import socket
from collections.abc import Generator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from glasslog_cli.node.client import NodeClient
from glasslog_host.http.client_errors import ClientError
from support.waiting import PATIENCE


@contextmanager
def answering(answers: Sequence[dict[str, object] | None]) -> Generator[NodeClient]:
    """Yield the client of a node that gives these answers in turn; for None it ends the connection without one."""
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor(1) as pool:
        listener.settimeout(PATIENCE)

        def serve() -> None:
            for answer in answers:
                with listener.accept()[0] as connection:
                    connection.recv(1 << 16)
                    if answer is not None:
                        body = json.dumps(answer)
                        head = f"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {len(body)}\r\n\r\n"
                        connection.sendall((head + body).encode())

        served = pool.submit(serve)
        with NodeClient(f"http://127.0.0.1:{listener.getsockname()[1]}", None) as node:
            yield node
        served.result()


def test_waiting_for_a_submission_outlasts_the_end_of_an_epoch() -> None:
    published = {"submission": "s", "state": "published", "runs": [{"index": 1, "count": 1}], "checkpoint": 2}
    with answering([{"submission": "s", "state": "sealed"}, None, published]) as node:
        assert node.wait_published("s") == published


def test_what_may_have_been_taken_is_sent_again_only_where_that_does_no_harm() -> None:
    with answering([None, None, {"epoch": 2}]) as node:
        with pytest.raises(ClientError, match="CLIENT-01"):
            node.post("/v1/submissions", b"", {})
        assert json.loads(node.post("/v1/epoch/change", b"", {}, again=True).body) == {"epoch": 2}
