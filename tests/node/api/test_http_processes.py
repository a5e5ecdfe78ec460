"""No request ends a process: a validator and ``serve-public`` as real processes."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from system.fuzz.live import Servers, exchange, fuzz, is_healthy, report, run_servers

# What `curl --http2-prior-knowledge --request-target /ü` sends: the preface, SETTINGS, and HEADERS.
_FIELDS = b"\x82\x86\x04\x03/\xc3\xbc\x01\x01n"
HTTP_2 = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0" + b"\0\0%c\1\5\0\0\0\1%s" % (len(_FIELDS), _FIELDS)
UPGRADE = b"GET /health HTTP/1.1\r\nhost: n\r\nupgrade: h2c\r\nhttp2-settings: A\r\n\r\n"


@pytest.fixture(scope="module")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Servers]:
    with run_servers(tmp_path_factory.mktemp("http") / "t") as running:
        yield running


@pytest.mark.parametrize("server", ["validator", "serve-public"])
@pytest.mark.parametrize("data", [UPGRADE, HTTP_2], ids=["upgrade", "prior-knowledge"])
def test_request_for_http_2_ends_only_its_connection(servers: Servers, server: str, data: bytes) -> None:
    assert exchange(servers.addresses[server], data).startswith(b"HTTP/1.1 400")
    assert is_healthy(servers.addresses[server])


def test_mutated_input_ends_no_process_and_finds_no_bug(servers: Servers) -> None:
    totals = fuzz(servers, 3)
    assert report(servers, totals)
    assert all(counts["connections"] for counts in totals.values())
