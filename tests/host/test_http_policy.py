"""Every client of a node treats proxies, redirects and Retry-After alike (specs/reference/command-line.md)."""

import json
import socket
from contextlib import closing

import pytest

import glasslog
from glasslog_cli.node.client import NodeClient
from glasslog_host.errors import OperatingError
from glasslog_host.http.http_client import ask
from glasslog_host.http.http_routes import find_route
from glasslog_lab.submission.node_address import NodeAddress
from glasslog_lab.submission.node_connection import NodeConnection
from support.web_server import PAGE, Reply, serve

ANSWER = Reply(body=b'{"name": "a"}')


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

    def resolve_loopback(host, *rest):
        if host != "127.0.0.1":
            raise socket.gaierror("unknown name")
        return resolve(host, *rest)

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
    ("variables", "proxy"),
    [
        ({"HTTPS_PROXY": "proxy.example:3128"}, "proxy.example:3128"),
        ({"all_proxy": "http://proxy.example:3128/"}, "proxy.example:3128"),
        ({"all_proxy": "socks5://proxy.example:1080"}, None),
        ({"https_proxy": "proxy.example:3128", "no_proxy": ".svc, 192.0.2.0/24"}, None),
        ({"https_proxy": "proxy.example:3128", "no_proxy": "198.51.100.0/24"}, "proxy.example:3128"),
    ],
)
def test_proxy_variables_are_read_as_other_programs_read_them(variables, proxy, monkeypatch):
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    assert find_route("https", "192.0.2.7:8443", is_secret=True).proxy == proxy


def test_a_login_for_an_https_proxy_is_not_sent_in_clear_text(client, monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as proxy:
        monkeypatch.setenv("https_proxy", f"https://me:hunter2@127.0.0.1:{proxy.getsockname()[1]}")
        with pytest.raises(OperatingError, match=r"only in clear text\. Next: set that variable"):
            client("https://node.example")
        proxy.setblocking(False)
        with pytest.raises(BlockingIOError):
            proxy.accept()


@pytest.mark.parametrize("listed", ["*.example", "a, *", "a node.example", "a;.example", '"node.example"'])
def test_no_proxy_is_read_as_other_programs_read_it(listed, monkeypatch):
    monkeypatch.setenv("https_proxy", '"http://token@proxy.test:3128"')
    assert find_route("https", "node.example", is_secret=False).proxy_login is not None
    monkeypatch.setenv("no_proxy", listed)
    assert find_route("https", "node.example", is_secret=False).proxy is None
    assert (find_route("https", "badexample", is_secret=False).proxy is None) == (listed == "a, *")


@pytest.mark.parametrize(
    ("host", "is_direct"),
    [
        ("node.example:8443", True),
        ("node.example", False),
        ("a.other.example", True),
        ("192.0.2.1:81", True),
        ("[2001:db8::1]:82", True),
        ("[2001:db8::1]:83", False),
        ("[2001:db8::2]:83", True),
    ],
)
def test_no_proxy_may_name_ports_in_a_list_with_spaces(host, is_direct, monkeypatch):
    monkeypatch.setenv("https_proxy", "http://proxy.test:3128")
    monkeypatch.setenv("no_proxy", "node.example:8443 .other.example:443 192.0.2.1:81 [2001:db8::1]:82 2001:db8::2")
    assert (find_route("https", host, is_secret=False).proxy is None) == is_direct


def test_publish_keeps_the_advice_about_a_proxy(monkeypatch, tmp_path):
    (tmp_path / "weights.txt").write_text("1")
    monkeypatch.setattr(NodeConnection, "_find_patience", lambda *_: 0.0)  # retries would only take time
    monkeypatch.setenv("https_proxy", "http://127.0.0.1:1")
    with pytest.raises(OperatingError, match="Next: ask the proxy's administrator"):
        glasslog.publish(tmp_path, name="m@1", license="MIT", node="https://node.example")


@pytest.mark.parametrize(("host", "listed"), [("node.example.", ".example"), ("node.example", "node.example.")])
def test_no_proxy_ignores_the_final_dot_of_a_name(host, listed, monkeypatch):
    monkeypatch.setenv("https_proxy", "proxy.test:3128")
    monkeypatch.setenv("no_proxy", listed)
    assert find_route("https", host, is_secret=False).proxy is None
