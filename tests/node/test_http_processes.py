"""No request ends a process: a validator and ``serve-public`` as real processes."""

from __future__ import annotations

import socket
import subprocess
from collections.abc import Iterator
from contextlib import suppress

import pytest

from glasslog_host.node_address import split_address
from glasslog_trials import testnet as testnets
from running_testnet import COMMAND, run_testnet, wait_until

Address = tuple[str, int]
HEALTH = b"GET /health HTTP/1.1\r\nhost: n\r\nconnection: close\r\n\r\n"
# What `curl --http2-prior-knowledge --request-target /ü` sends: the preface, SETTINGS, and HEADERS.
_FIELDS = b"\x82\x86\x04\x03/\xc3\xbc\x01\x01n"
HTTP_2 = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0" + b"\0\0%c\1\5\0\0\0\1%s" % (len(_FIELDS), _FIELDS)
UPGRADE = b"GET /health HTTP/1.1\r\nhost: n\r\nupgrade: h2c\r\nhttp2-settings: A\r\n\r\n"


def add_public_bind(made: testnets.Testnet) -> None:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        line = f'public_bind = "127.0.0.1:{probe.getsockname()[1]}"'
    path = made.validators[0].config_path
    path.write_text(path.read_text().replace("[http]", f"[http]\n{line}"))


@pytest.fixture(scope="module")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Address]]:
    with run_testnet(tmp_path_factory.mktemp("http") / "t", add_public_bind, labs=0) as made:
        node = made.validators[0]
        public = split_address(node.config.http.public_bind or "")
        with subprocess.Popen([*COMMAND, "node", "serve-public", "--config", str(node.config_path)]) as process:
            try:
                wait_until(lambda: is_healthy(public))
                yield {"validator": split_address(node.config.http.bind), "public": public}
            finally:
                process.terminate()


def exchange(address: Address, data: bytes) -> bytes:
    """Send these bytes, and return what the server sends until it closes."""
    answer = b""
    with suppress(ConnectionError), socket.create_connection(address, timeout=30) as client:
        client.sendall(data)
        while part := client.recv(1 << 16):
            answer += part
    return answer


def is_healthy(address: Address) -> bool:
    return exchange(address, HEALTH).startswith(b"HTTP/1.1 200")


@pytest.mark.parametrize("server", ["validator", "public"])
@pytest.mark.parametrize("data", [UPGRADE, HTTP_2], ids=["upgrade", "prior-knowledge"])
def test_request_for_http_2_ends_only_its_connection(servers: dict[str, Address], server: str, data: bytes) -> None:
    exchange(servers[server], data)
    assert is_healthy(servers[server])
