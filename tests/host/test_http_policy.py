"""Every client of a node treats proxies, redirects and Retry-After alike (specs/reference/command-line.md)."""

import json
import logging
import socket
from contextlib import closing

import httpx2
import pytest

import glasslog
from glasslog_cli.node.client import NodeClient
from glasslog_host.errors import OperatingError
from glasslog_host.http.http_client import ConnectionPool, ask
from glasslog_host.http.http_messages import NoResponseError
from glasslog_lab.submission.node_address import NodeAddress
from glasslog_lab.submission.node_connection import NodeConnection
from support.web_server import PAGE, Reply, serve

ANSWER = Reply(body=b'{"name": "a"}')
TLS_HANDSHAKE = b"\x16\x03"


def ask_as_command(address, token=None):
    return NodeClient(address, token).request_json("/v1/status")


def ask_as_library(address, token=None):
    with closing(NodeConnection(NodeAddress(address, token), 0, None, None)) as connection:
        return connection.request_json("/v1/status")


@pytest.fixture(params=[ask_as_command, ask_as_library])
def client(request):
    return request.param


@pytest.fixture(autouse=True)
def _only_loopback(monkeypatch):
    """Start without proxies, and resolve no name, so that no request can leave the machine."""
    for name in ("http_proxy", "https_proxy", "all_proxy", "no_proxy"):
        monkeypatch.delenv(name, raising=False)
        monkeypatch.delenv(name.upper(), raising=False)
    resolve = socket.getaddrinfo

    def resolve_loopback(host, *rest, **options):
        if host != "127.0.0.1":
            raise socket.gaierror("unknown name")
        return resolve(host, *rest, **options)

    monkeypatch.setattr(socket, "getaddrinfo", resolve_loopback)


def test_a_request_without_credentials_uses_the_proxy(client, monkeypatch):
    with serve(lambda *_: ANSWER) as (proxy, asked):
        monkeypatch.setenv("http_proxy", proxy)
        assert client("http://node.example") == {"name": "a"}
    assert asked == ["http://node.example/v1/status"]


@pytest.mark.parametrize(
    ("address", "token"), [("http://node.example", "hunter2"), ("http://me:hunter2@node.example", None)]
)
def test_credentials_never_pass_a_proxy_in_clear_text(client, address, token, monkeypatch):
    with serve(lambda *_: ANSWER) as (proxy, asked):
        monkeypatch.setenv("http_proxy", proxy)
        with pytest.raises(OperatingError, match=r"was not used, because it could read .* https://") as raised:
            client(address, token)
    assert (asked, "hunter2" in str(raised.value)) == ([], False)


def test_a_token_does_not_follow_a_redirect_and_the_error_names_the_new_address(client):
    with (
        serve(lambda *_: ANSWER) as (new, asked),
        serve(lambda path, _: Reply(308, headers={"location": new + path})) as (old, _),
    ):
        with pytest.raises(OperatingError, match=f"CLIENT-02 {old} redirects to {new} .HTTP 308"):
            client(old, "token")
        assert asked == []
        assert client(old) == {"name": "a"}


@pytest.mark.parametrize(("status", "is_followed"), [(301, True), (302, True), (303, False), (307, True), (308, True)])
def test_a_post_follows_a_server_that_has_moved(status, is_followed):
    with (
        serve(lambda *_: ANSWER) as (new, _),
        serve(lambda path, _: Reply(status, headers={"location": new + path})) as (old, _),
    ):
        assert ask(f"{old}/v1/relay", size_max=99, body=b"signed").status == (200 if is_followed else status)


@pytest.mark.parametrize(
    ("reply", "words"),
    [
        (Reply(407), "went through the proxy .* give the proxy's login"),
        (Reply(403, PAGE), "went through the proxy .* no_proxy"),
        (Reply(200, PAGE), "a web page .Sign in to continue"),
        (Reply(429, headers={"retry-after": "3600"}), "asks to retry in 3600 seconds"),
    ],
)
def test_a_proxys_response_is_reported_as_what_it_is(client, reply, words, monkeypatch):
    with serve(lambda *_: reply) as (proxy, _):
        monkeypatch.setenv("http_proxy", proxy)
        with pytest.raises(OperatingError, match=words):
            client("http://node.example")


def test_the_library_waits_as_long_as_a_reverse_proxy_asks():
    pauses, busy = [], Reply(429, PAGE, {"retry-after": "7"})
    with (
        serve(lambda _, before: ANSWER if before else busy) as (url, _),
        closing(NodeConnection(NodeAddress(url), 600, None, pauses.append)) as connection,
    ):
        assert json.loads(connection.fetch("/v1/status")) == {"name": "a"}
    assert pauses == [7]


@pytest.mark.parametrize(
    ("listed", "is_direct"),
    [("a.test,.example", True), ("*", True), ("node.example:8443", True), ("node.example:80", False), ("e", False)],
)
def test_an_error_names_the_proxy_only_if_it_was_used(listed, is_direct, monkeypatch):
    with serve(lambda *_: Reply(403)) as (proxy, asked):
        monkeypatch.setenv("all_proxy", proxy)
        monkeypatch.setenv("no_proxy", listed)
        with pytest.raises(OperatingError) as raised:
            ask_as_command("http://node.example:8443")
    assert (not asked, "went through the proxy" not in str(raised.value)) == (is_direct, is_direct)


@pytest.mark.parametrize(
    "address",
    [
        "socks5://me:hunter2@127.0.0.1:1",
        '"http://me:hunter2@127.0.0.1:1"',
        "http://me:hunter2#@127.0.0.1:1",
        "http://hunter2:1/x@127.0.0.1:1",
    ],
)
def test_a_proxy_variable_that_cannot_be_used_is_named_without_its_password(client, address, monkeypatch):
    monkeypatch.setenv("ALL_PROXY", address)
    with pytest.raises(OperatingError, match=r"ALL_PROXY (names a SOCKS|is not the address)") as raised:
        client("https://node.example")
    assert "hunter2" not in str(raised.value)
    with serve(lambda *_: ANSWER) as (node, _):
        assert client(node) == {"name": "a"}, "this machine needs no proxy"


def test_a_login_for_an_https_proxy_is_not_sent_in_clear_text(monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as proxy:
        monkeypatch.setenv("https_proxy", f"https://me:hunter2@127.0.0.1:{proxy.getsockname()[1]}")
        with closing(ConnectionPool("https://node.example")) as pool, pytest.raises(NoResponseError):
            pool.send(None, size_max=9, silence=0.2)
        with proxy.accept()[0] as connection:
            received = connection.recv(1 << 16)
    assert received.startswith(TLS_HANDSHAKE)
    assert b"CONNECT" not in received


def test_a_secret_address_reaches_no_log_of_the_program(caplog):
    caplog.set_level(logging.DEBUG)
    with serve(lambda *_: ANSWER) as (url, _), closing(ConnectionPool(f"{url}/hunter2", is_secret=True)) as pool:
        assert pool.send(None, size_max=99, body=b"alert").is_success
        assert "hunter2" not in caplog.text
        httpx2.get(f"{url}/own", trust_env=False)
    assert "/own" in caplog.text


def test_a_token_that_cannot_be_sent_is_not_quoted(client):
    with serve(lambda *_: ANSWER) as (url, _), pytest.raises(OperatingError, match="does not allow") as raised:
        client(url, "hunter2\nmore")
    assert "hunter2" not in str(raised.value)


def test_a_transport_of_another_library_is_refused_with_the_next_step():
    with pytest.raises(OperatingError, match="give a transport of httpx2"):
        NodeConnection(NodeAddress("http://node.example"), 0, object(), None)


def test_publish_keeps_the_advice_about_a_proxy(monkeypatch, tmp_path):
    (tmp_path / "weights.txt").write_text("1")
    monkeypatch.setattr(NodeConnection, "_find_patience", lambda *_: 0.0)  # retries would only take time
    monkeypatch.setenv("https_proxy", "http://127.0.0.1:1")
    with pytest.raises(OperatingError, match="Next: ask the proxy's administrator"):
        glasslog.publish(tmp_path, name="m@1", license="MIT", node="https://node.example")
