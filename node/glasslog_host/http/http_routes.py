"""The proxy and the certificate authorities through which a server is reached (specs/reference/command-line.md)."""

from __future__ import annotations

import os
import re
import socket
import ssl
from base64 import b64encode
from collections.abc import Iterable
from contextlib import suppress
from importlib import import_module
from ipaddress import IPv6Address, ip_address, ip_network
from typing import NamedTuple
from urllib.parse import unquote, urlsplit

from glasslog_host.node_address import UNIX_PREFIX
from glasslog_host.text_files import trim_variable

AUTHORITY_VARIABLES = ("SSL_CERT_FILE", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE")
_DEFAULT_PORTS = {"http": 80, "https": 443}
_HOST_AND_PORT = re.compile(r"(?:\[(?P<address>[^]]*)\]|(?P<name>[^:]*))(?::(?P<port>[0-9]{1,5}))?")
_LOGIN_IN_URL = re.compile(r"(?<=://)[^/]*@")


class ProxySettingError(ValueError):
    """A proxy in the environment that cannot be used."""


class Route(NamedTuple):
    """The way to one server. ``host`` is ``HOST[:PORT]``, or the whole address of a Unix socket.

    Attributes:
        proxy: The proxy's ``HOST:PORT``, if one is used.
        proxy_login: The value of ``Proxy-Authorization``, if the proxy's address has a login.
        avoided_proxy: The proxy that is not used, because it could read the request's credentials.
    """

    scheme: str
    host: str
    proxy: str | None = None
    is_proxy_tls: bool = False
    proxy_login: str | None = None
    avoided_proxy: str | None = None

    @property
    def name(self) -> str:
        """The server's name or IP address, without the port."""
        return urlsplit(f"//{self.host}").hostname or ""


def check_address(address: str) -> None:
    """Raise ValueError, with the reason, unless an address is an HTTP(S) URL or ``unix:PATH``."""
    if address.startswith(UNIX_PREFIX):
        return
    parts = urlsplit(address)
    if parts.scheme not in ("http", "https") or not parts.hostname:
        raise ValueError("the address does not start with http:// or https:// and a host")
    if parts.port == 0:  # reading the port also rejects one that is not a number
        raise ValueError("the address has the port 0")


def find_route(scheme: str, host: str, *, is_secret: bool) -> Route:
    """Return the route through the environment's proxy, unless the host is this machine or is in ``no_proxy``.

    A request that ``is_secret`` uses a proxy only for a TLS tunnel, because a proxy can read plain HTTP.

    Raises:
        ValueError: the address is invalid, or the proxy does not speak HTTP.
    """
    if scheme == "unix":
        return Route(scheme, host)
    check_address(f"{scheme}://{host}")
    direct = Route(scheme, host)
    proxy = _find_proxy(scheme, direct.name, host)
    if proxy is None:
        return direct
    proxy_scheme, _, rest = proxy.rpartition("://")
    login, _, place = rest.rpartition("@")
    place = unquote(place.partition("/")[0])
    if is_secret and scheme == "http":
        return direct._replace(avoided_proxy=place)
    if proxy_scheme.lower() not in ("", "http", "https"):
        raise ProxySettingError(
            f"{scheme}_proxy names a {proxy_scheme[:10]} proxy, and only HTTP proxies are supported"
        )
    is_proxy_tls = proxy_scheme.lower() == "https"
    if login and is_proxy_tls and scheme == "https":
        # The standard library has no TLS inside TLS, so it asks for the tunnel in clear text.
        raise ProxySettingError("https_proxy names an https:// proxy, but its login could be sent only in clear text")
    return Route(scheme, host, place, is_proxy_tls, encode_login(login) if login else None)


def _find_proxy(scheme: str, name: str, host: str) -> str | None:
    if is_local_host(name):
        return None
    from urllib.request import getproxies, proxy_bypass  # lazy: slow to import, and most nodes are local

    proxies = {kind: trim_variable(value) for kind, value in getproxies().items()}
    general = proxies.get("all", "")
    # all_proxy often names a SOCKS proxy for other programs, on a machine that also has a direct route.
    proxy = proxies.get(scheme) or (None if general.lower().startswith("socks") else general)
    port = urlsplit(f"//{host}").port or _DEFAULT_PORTS[scheme]
    if not proxy or proxy_bypass(name) or proxy_bypass(host) or _is_listed(name, port, proxies.get("no", "")):
        return None
    return proxy


def _is_listed(name: str, port: int, no_proxy: str) -> bool:
    """Read what the standard library does not: ranges such as 10.0.0.0/8, wildcards, and other separators."""
    for entry in re.findall(r"[^\s,;]+", no_proxy.lower()):
        parts = _HOST_AND_PORT.fullmatch(entry)  # None for an IPv6 address or range without brackets
        if parts is not None and int(parts["port"] or port) != port:
            continue
        item = entry if parts is None else parts["address"] or parts["name"] or ""
        domain = item.lstrip("*.").removesuffix(".")
        if item == "*" or f".{name.removesuffix('.')}".endswith(f".{domain}"):
            return True
        with suppress(ValueError):
            if ip_address(name) in ip_network(item, strict=False):
                return True
    return False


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


def encode_login(login: str) -> str:
    """Return the Basic authorization for a URL's ``USER:PASSWORD``."""
    user, _, password = login.partition(":")
    return "Basic " + b64encode(f"{unquote(user)}:{unquote(password)}".encode()).decode()


def hide_login(url: str) -> str:
    """Return a URL for a message, with ``***`` in place of its login."""
    return _LOGIN_IN_URL.sub("***@", url, count=1)


def load_authorities() -> ssl.SSLContext:
    """Return a TLS context that trusts the system's authorities, certifi's, and those that the environment names.

    A file that cannot be loaded is skipped, because the server may not need it. ``find_unusable_authorities`` names it.
    """
    context = ssl.create_default_context()  # also reads SSL_CERT_FILE and SSL_CERT_DIR
    # Python's strict checks reject the authorities of many companies that other programs accept.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.set_alpn_protocols(["http/1.1"])
    files = {os.environ.get(name) for name in AUTHORITY_VARIABLES}
    with suppress(ImportError):  # Python from python.org has no system authorities on macOS
        files.add(import_module("certifi").where())
    for file in files - {ssl.get_default_verify_paths().cafile}:
        if file:
            with suppress(OSError):
                _add_authorities(context, file)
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
