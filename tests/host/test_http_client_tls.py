"""The HTTP client over TLS and through CONNECT tunnels: trust, kept connections, redirects and credentials."""

from __future__ import annotations

import select
import socket
import ssl
from base64 import b64encode
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from glasslog_host.http.http_client import ConnectionPool, ask
from glasslog_host.http.http_messages import NoResponseError
from support.web_server import run_server

LOGIN = f"Basic {b64encode(b'me:p@ss').decode()}"
TOKEN = {"Authorization": "Bearer token"}


@dataclass
class Network:
    """A TLS server that redirects ``/to/URL``, a proxy that tunnels every host to it, and what they received."""

    server: str = ""
    proxy: str = ""
    requests: list[dict[str, str]] = field(default_factory=list[dict[str, str]])
    tunnels: list[tuple[str, str | None]] = field(default_factory=list[tuple[str, str | None]])
    connections: list[socket.socket] = field(default_factory=list[socket.socket])


def write_certificate(file: Path) -> ssl.SSLContext:
    """Write a self-signed certificate and its key, and return a server's context for them."""
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.now(UTC)
    name = x509.Name.from_rfc4514_string("CN=test")
    hosts = x509.SubjectAlternativeName([x509.DNSName(host) for host in ("localhost", "log.example", "cdn.example")])
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, now - timedelta(1), now + timedelta(1))
    certificate = builder.add_extension(hosts, critical=False).sign(key, hashes.SHA256())
    secret = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    file.write_bytes(certificate.public_bytes(Encoding.PEM) + secret)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(file)
    context.set_alpn_protocols(["http/1.1"])
    return context


@pytest.fixture
def network(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Network]:
    seen = Network()

    class Server(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self) -> None:
            if self.connection not in seen.connections:
                seen.connections.append(self.connection)
            protocol = self.request.selected_alpn_protocol()
            seen.requests.append({"alpn": protocol} | {name.lower(): value for name, value in self.headers.items()})
            head = f"302 Found\r\nlocation: {self.path[4:]}" if self.path.startswith("/to/") else "200 OK"
            self.wfile.write(f"HTTP/1.1 {head}\r\ncontent-length: {len(self.path)}\r\n\r\n{self.path}".encode())

    class Proxy(BaseHTTPRequestHandler):
        def do_CONNECT(self) -> None:
            seen.tunnels.append((self.path, self.headers["proxy-authorization"]))
            if self.path == "log.example:502" and len(seen.tunnels) == 1:
                self.wfile.write(b"HTTP/1.1 502 Bad Gateway\r\n\r\n")
                return
            if self.headers["proxy-authorization"] != LOGIN:
                self.wfile.write(b"HTTP/1.1 407 Login required\r\n\r\n")
                return
            with socket.create_connection(("127.0.0.1", urlsplit(seen.server).port)) as server:
                self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
                other = {server: self.connection, self.connection: server}
                while data := (ready := select.select(list(other), [], [])[0][0]).recv(1 << 16):
                    other[ready].sendall(data)

    tls = write_certificate(tmp_path / "tls.pem")
    with run_server(Server, tls) as server, run_server(Proxy) as proxy:
        seen.server, seen.proxy = server.replace("127.0.0.1", "localhost"), proxy.removeprefix("http://")
        monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "tls.pem"))
        monkeypatch.setenv("https_proxy", f"http://me:p%40ss@{seen.proxy}/")
        monkeypatch.setenv("no_proxy", "")
        yield seen


@pytest.mark.parametrize("is_tunneled", [False, True])
def test_a_tls_connection_is_kept_and_replaced_when_the_server_closes_it(network: Network, is_tunneled: bool) -> None:
    with closing(ConnectionPool("https://log.example" if is_tunneled else network.server)) as pool:
        for name in "abc":
            response = pool.ask(name, size_max=9, headers={})
            assert (response.body.decode(), response.proxy) == (f"/{name}", network.proxy if is_tunneled else None)
        (kept,) = network.connections
        socket.socket.shutdown(kept, socket.SHUT_RDWR)
        assert pool.ask("d", size_max=9, headers={}).body == b"/d"
    assert network.tunnels == [("log.example:443", LOGIN)] * 2 * is_tunneled
    assert {(seen["alpn"], seen.get("proxy-authorization")) for seen in network.requests} == {("http/1.1", None)}


def test_a_wrong_name_or_an_unknown_authority_is_refused(network: Network, monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(NoResponseError, match="hostname mismatch") as raised:
        ask("https://other.example", size_max=9)
    assert raised.value.proxy == network.proxy
    monkeypatch.delenv("SSL_CERT_FILE")
    with pytest.raises(NoResponseError, match="certificate verify failed"):
        ask(network.server, size_max=9)
    assert not network.requests


@pytest.mark.parametrize(("user", "login"), [("", None), ("me@", "Basic bWU6")])
def test_a_proxy_that_wants_a_login_is_named(network: Network, user, login, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("https_proxy", f"{user}{network.proxy}")
    with pytest.raises(NoResponseError, match="407 login required") as raised:
        ask("https://log.example:8443", size_max=9)
    assert (raised.value.proxy, network.tunnels) == (network.proxy, [("log.example:8443", login)])


def test_no_proxy_exempts_a_host(network: Network, monkeypatch: pytest.MonkeyPatch) -> None:
    resolve = socket.getaddrinfo
    monkeypatch.setattr(socket, "getaddrinfo", lambda _host, *rest, **named: resolve("127.0.0.1", *rest, **named))
    monkeypatch.setenv("no_proxy", "other.example, log.example")
    assert ask(network.server.replace("localhost", "log.example"), size_max=9).proxy is None
    assert (len(network.requests), network.tunnels) == (1, [])


def test_credentials_do_not_follow_a_redirect_to_another_server(network: Network) -> None:
    url = f"https://log.example/to//to/https://cdn.example/to/{network.server}/file"
    assert ask(url, size_max=9, headers=TOKEN).status == 302
    assert [(seen["host"], "authorization" in seen) for seen in network.requests] == [("log.example", True)] * 2
    response = ask(url, size_max=9)
    assert (response.url, response.body, response.proxy) == (f"{network.server}/file", b"/file", None)
    assert not any("proxy-authorization" in seen for seen in network.requests)
    assert network.tunnels == [("log.example:443", LOGIN)] * 2 + [("cdn.example:443", LOGIN)]


@pytest.mark.parametrize("variable", ["REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE"])
def test_the_authorities_of_other_programs_are_trusted(network, variable, tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "misspelt.pem"))
    with pytest.raises(NoResponseError) as raised:
        ask(network.server, size_max=9)
    fact, step = raised.value.explain()
    assert "misspelt.pem, which cannot be read" in fact
    assert "SSL_CERT_FILE" in step
    monkeypatch.setenv(variable, str(tmp_path / "tls.pem"))
    assert ask(network.server, size_max=9).status == 200


def test_a_tunnel_that_a_proxy_fails_to_open_is_asked_for_again(network: Network) -> None:
    assert ask("https://log.example:502/file", size_max=9).body == b"/file"
    assert len(network.tunnels) == 2


def test_an_absolute_name_matches_the_certificate_without_its_dot(network: Network) -> None:
    assert ask("https://log.example./file", size_max=9).body == b"/file"
    assert network.tunnels == [("log.example.:443", LOGIN)]
