"""The load driver's own HTTP, against the standard library's server."""

from __future__ import annotations

from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler

import pytest
import trio

from glasslog_host.errors import OperatingError
from glasslog_trials.bench import load_client
from glasslog_trials.bench.load_client import LoadClient
from support.waiting import PATIENCE
from support.web_server import run_server


class Echo(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        if self.path == "/late":
            self.connection.settimeout(PATIENCE)
            self.rfile.read(1)  # blocks until the client gives up and closes the connection
        self.send_response(202 if self.command == "POST" else 200)
        self.send_header("X-Seen", f"{self.headers['authorization']} from {self.client_address[1]}")
        if self.path != "/unbounded":
            self.send_header("Content-Length", str(len(body) + (self.path == "/cut")))
        if self.path in {"/cut", "/last"}:
            self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_GET  # noqa: N815 - the base class's name


@pytest.fixture(scope="module")
def bind() -> Iterator[str]:
    with run_server(Echo) as address:
        yield address.removeprefix("http://")


def test_connection_is_used_again_unless_it_may_be_closed(bind: str, monkeypatch: pytest.MonkeyPatch) -> None:
    async def ask() -> list[str]:
        asker, large = LoadClient(bind, "t", PATIENCE), b"\r\n\r\n" * 100_000
        answers = [await asker.ask("/", large), await asker.ask("/last"), await asker.ask("/")]
        monkeypatch.setattr(load_client, "_IDLE_SECONDS", -1)
        answers.append(await asker.ask("/"))
        asker.close()
        assert [(one.status, one.body) for one in answers] == [(202, large), *[(200, b"")] * 3]
        return [one.headers["x-seen"] for one in answers]

    monkeypatch.setattr(load_client, "_IDLE_SECONDS", PATIENCE)
    first, second, third, fourth = trio.run(ask)
    assert first.startswith("Bearer t from ")
    assert first == second != third != fourth


@pytest.mark.parametrize("target", ["/cut", "/unbounded", "/late"])
def test_what_is_no_whole_answer_in_time_is_refused(bind: str, target: str) -> None:
    with pytest.raises(OperatingError, match=f"BENCH-02 .* sent no complete response to {target}"):
        trio.run(LoadClient(bind, "t", 0.3 if target == "/late" else PATIENCE).ask, target)
