"""Read the settings in an explorer page: its trust policy, and the other copies of the log (mirror.md, P11)."""

from __future__ import annotations

import json
import re
from ipaddress import IPv4Address
from typing import NamedTuple

from glasslog.encoding.codec import is_name

PAGE_BYTES_MAX = 16 << 20
COPIES_MAX = 256
_ADDRESS_CHARS_MAX = 300
_FILLED = re.compile(rb'<script type="application/json" id="network">([^<]*)</script>')
_LABEL = r"[a-z0-9](?:[a-z0-9-]*[a-z0-9])?"
_ADDRESS = re.compile(
    rf"(https?)://({_LABEL}(?:\.{_LABEL})*)(?::([1-9][0-9]{{0,4}}))?((?:/(?!\.\.?(?:/|$))[\w.~-]+)*)/?",
    re.ASCII | re.IGNORECASE,
)
_NUMBER = re.compile(r"[0-9]+|0x[0-9a-f]*")  # browsers parse a host with such a last label as an IPv4 address
_PORTS = {"http": "80", "https": "443"}


class Copy(NamedTuple):
    """A copy of the log: its operator's name, and the base URL under which ``checkpoint`` is served."""

    name: str
    address: str


class Network(NamedTuple):
    """The network settings that are embedded in an explorer page."""

    policy: str
    genesis: bytes
    origin: str
    copies: tuple[Copy, ...]


def find_network(page: bytes) -> Network | None:
    """Extract the network settings from an explorer page of any release; None if it is not a valid page."""
    found = _FILLED.search(page) if len(page) <= PAGE_BYTES_MAX else None
    try:
        settings = json.loads(found[1] if found else b"")
        copies = tuple([Copy(copy["name"], normalize_address(copy["address"])) for copy in settings["copies"]])
        if len(copies) > COPIES_MAX or not all(is_name(name) for name, _ in copies) or not settings["policy"].isascii():
            return None
        return Network(settings["policy"], bytes.fromhex(settings["genesis"]), settings["origin"], copies)
    except ValueError, KeyError, TypeError, AttributeError, RecursionError:
        return None


def normalize_address(text: str) -> str:
    """Return a copy's URL in canonical form, which is safe in both JSON and a Content-Security-Policy.

    Raises:
        ValueError: if the URL is unusable. The message continues the phrase "the address".
    """
    found = _ADDRESS.fullmatch(text) if len(text) <= _ADDRESS_CHARS_MAX else None
    if found is None:
        if "://[" in text:
            raise ValueError("is an IPv6 address, which a Content-Security-Policy cannot list: give the host's name")
        if re.match(r"https?://[^/]*(?:_|\.(?:[:/]|$))", text):
            raise ValueError("has an underscore or a final dot in its host, which an explorer's page cannot list")
        raise ValueError("is not https://HOST[:PORT][/PATH], in ASCII letters, digits and . _ ~ -")
    scheme, host, port = found[1].lower(), found[2].lower(), found[3]
    is_local = _parse_ipv4(host).is_loopback if _NUMBER.fullmatch(host.rpartition(".")[2]) else host == "localhost"
    if scheme == "http" and not is_local:
        raise ValueError("is http, which browsers block on an https page: give the https address")
    if port is not None and int(port) > 65_535:
        raise ValueError("has a port above 65535")
    path = re.sub(r"/(?:checkpoint|index\.html)$", "", found[4])  # accept a URL copied from a browser
    return f"{scheme}://{host}{'' if port in (None, _PORTS[scheme]) else f':{port}'}{path}/"


def _parse_ipv4(host: str) -> IPv4Address:
    try:
        return IPv4Address(host)
    except ValueError:
        raise ValueError("has neither a host name nor an IPv4 address") from None
