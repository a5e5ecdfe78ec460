"""The proxy and the certificate authorities through which a server is reached (specs/reference/command-line.md)."""

from __future__ import annotations

import os
import re
import socket
import ssl
from collections.abc import Generator, Iterable
from contextlib import contextmanager, suppress
from http.cookiejar import CookieJar, DefaultCookiePolicy
from ipaddress import IPv6Address, ip_address
from urllib.parse import urlsplit
from urllib.request import getproxies, proxy_bypass

import httpx2

from glasslog_host.http.admin_socket import shorten_socket_path
from glasslog_host.node_address import UNIX_PREFIX

# Trusts no certificate. It spares clients that use no TLS loading the authorities.
NO_TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
AUTHORITY_VARIABLES = ("SSL_CERT_FILE", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE")
_LIMITS = httpx2.Limits(max_connections=None, max_keepalive_connections=64)
_LOGIN_IN_URL = re.compile(r"(?<=://)[^/]*@")


class ProxySettingError(ValueError):
    """A proxy in the environment that cannot be used."""

    def __init__(self, fact: str, next_step: str) -> None:
        super().__init__(fact)
        self.next_step = next_step


def check_address(address: str) -> None:
    """Raise ValueError, with the reason, unless an address is an HTTP(S) URL or ``unix:PATH``."""
    if address.startswith(UNIX_PREFIX):
        return
    parts = urlsplit(address)
    if parts.scheme not in ("http", "https") or not parts.hostname:
        raise ValueError("the address does not start with http:// or https:// and a host")
    if parts.port == 0:  # reading the port also rejects one that is not a number
        raise ValueError("the address has the port 0")


def open_client(tls: ssl.SSLContext, transport: httpx2.BaseTransport | None, *, is_direct: bool) -> httpx2.Client:
    """Return a client without cookies. Unless it ``is_direct``, it uses the environment's proxies.

    Raises:
        ProxySettingError: a proxy variable cannot be used.
    """
    uses_proxies = transport is None and not is_direct
    if uses_proxies and (unusable := find_unusable_proxy()) is not None:
        raise unusable
    no_cookies = CookieJar(DefaultCookiePolicy(allowed_domains=[]))
    return httpx2.Client(verify=tls, transport=transport, trust_env=uses_proxies, limits=_LIMITS, cookies=no_cookies)


@contextmanager
def open_unix_transport(address: str) -> Generator[httpx2.HTTPTransport]:
    """Yield a transport to the socket at ``unix:PATH``. The client that gets it closes it."""
    if not hasattr(socket, "AF_UNIX"):
        raise OSError("this system has no Unix sockets")
    with shorten_socket_path(address.removeprefix(UNIX_PREFIX)) as path:
        yield httpx2.HTTPTransport(uds=path, verify=NO_TLS, limits=_LIMITS)


def find_unusable_proxy() -> ProxySettingError | None:
    """Return the error for a proxy variable that cannot be used, if there is one. It does not quote the value."""
    proxies = getproxies()
    if "*" in proxies.get("no", "").replace(" ", "").split(","):
        return None
    for scheme in ("http", "https", "all"):
        names = [name for name in os.environ if name.lower() == f"{scheme}_proxy"] or [f"{scheme}_proxy"]
        unset = f"unset {' '.join(names)}"
        try:
            _check_proxy(proxies.get(scheme, ""))
        except ImportError:
            return ProxySettingError(f"{names[0]} names a SOCKS proxy", f"install the package socksio, or {unset}")
        except ValueError, httpx2.InvalidURL:
            form = "http://[USER:PASSWORD@]HOST:PORT, without spaces or quotation marks and with a URL-encoded password"
            return ProxySettingError(f"{names[0]} is not the address of an HTTP proxy", f"write {form}, or {unset}")
    return None


def _check_proxy(address: str) -> None:
    if not address:
        return
    url = httpx2.URL(address if "://" in address else f"http://{address}")
    if "@" in address and not url.userinfo:
        raise ValueError("a slash in the password would make the login a host and a port")
    httpx2.HTTPTransport(proxy=url, verify=NO_TLS)


def find_proxy(url: httpx2.URL) -> str | None:
    """Return the ``HOST:PORT`` of the proxy that the environment names for a URL. This serves only messages."""
    proxies = getproxies()
    proxy = proxies.get(url.scheme) or proxies.get("all")
    if not proxy or proxy_bypass(url.netloc.decode()):
        return None
    return proxy.rpartition("://")[2].rpartition("@")[2].partition("/")[0]


def is_local_host(host: str) -> bool:
    """Return whether a host name or address refers to this machine, without a DNS lookup."""
    name = host.rstrip(".").lower()
    if name in ("localhost", socket.gethostname().lower()) or name.endswith(".localhost"):
        return True
    try:
        address = ip_address(name)
    except ValueError:
        return False
    if address.is_loopback:
        return True
    with socket.socket(socket.AF_INET6 if isinstance(address, IPv6Address) else socket.AF_INET) as probe:
        try:
            probe.bind((name, 0))  # succeeds only for a local address
        except OSError:
            return False
    return True


def hide_login(url: str) -> str:
    """Return a URL for a message, with ``***`` in place of its login."""
    return _LOGIN_IN_URL.sub("***@", url, count=1)


def load_authorities() -> ssl.SSLContext:
    """Return a TLS context that trusts the system's authorities, and those that the environment names.

    httpx2 would trust only the latter, but one command may ask both a company's node and a public mirror.
    A file that cannot be loaded is skipped, because the server may not need it. ``find_unusable_authorities`` names it.
    """
    context = httpx2.create_ssl_context(trust_env=False)
    # Python's strict checks reject the authorities of many companies that other programs accept.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    paths = {os.environ.get(name, "") for name in AUTHORITY_VARIABLES}
    paths.update(os.environ.get("SSL_CERT_DIR", "").split(os.pathsep))
    for path in paths - {""}:
        with suppress(OSError):
            _add_authorities(context, path)
    return context


def _add_authorities(context: ssl.SSLContext, path: str) -> None:
    if os.path.isdir(path):  # noqa: PTH112  raises nothing
        context.load_verify_locations(capath=path)
    else:
        context.load_verify_locations(path)


def find_unusable_authorities(names: Iterable[str] = AUTHORITY_VARIABLES) -> str | None:
    """Return a clause about a variable whose file of authorities cannot be loaded, if there is one."""
    for name in names:
        if not (file := os.environ.get(name)):
            continue
        try:
            _add_authorities(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), file)
        except ssl.SSLError:
            return f"{name} names {file}, which has no certificate in PEM format"
        except OSError as error:
            return f"{name} names {file}, which cannot be read ({error.strerror})"
    return None
