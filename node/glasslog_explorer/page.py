"""The explorer of one network: the release's page, told whom to believe and where copies are (specs/mirror.md, P11).

Nothing of a machine, a time or an institute goes into it, so that everybody makes the same bytes.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable
from ipaddress import IPv4Address
from pathlib import Path
from typing import NamedTuple

from glasslog.codec import is_name
from glasslog_host.errors import refuse
from glasslog_host.files import read_small
from glasslog_host.texts import TextError, decode_text, quote

BUILT = Path(__file__).with_name("built") / "explorer.html"
PAGE_BYTES_MAX = 16 << 20
COPIES_MAX = 256
COPIES_BYTES_MAX = 1 << 20
_ADDRESS_CHARS_MAX = 300

_PLACEHOLDER = re.compile(rb"@NETWORK@|@COPIES@")
_FILLED = re.compile(rb'<script type="application/json" id="network">([^<]*)</script>')
_MARKUP = {ord(letter): f"\\u{ord(letter):04x}" for letter in "<>&"}
_COMMENT = re.compile(r"(?:^|\s)#.*")
_LABEL = r"[a-z0-9](?:[a-z0-9-]*[a-z0-9])?"
_ADDRESS = re.compile(
    rf"(https?)://({_LABEL}(?:\.{_LABEL})*)(?::([1-9][0-9]{{0,4}}))?((?:/(?!\.\.?(?:/|$))[\w.~-]+)*)/?",
    re.ASCII | re.IGNORECASE,
)
_NUMBER = re.compile(r"[0-9]+|0x[0-9a-f]*")  # a host that ends so is an IPv4 address to browsers
_PORTS = {"http": "80", "https": "443"}


class Copy(NamedTuple):
    """Who serves a copy of the log, and the address below which its ``checkpoint`` lies."""

    name: str
    address: str


class Network(NamedTuple):
    """All that a page knows before it asks anybody."""

    policy: str
    genesis: bytes
    origin: str
    copies: tuple[Copy, ...]


def make_page(policy: str, genesis: bytes, origin: str, copies: Iterable[Copy] = ()) -> bytes:
    """Return the page of the network with this policy, genesis hash and origin.

    Raises:
        ValueError: a copy has an address that ``spell_address`` refuses.
        OperatingError: FILE-01, the release's page is not installed.
    """
    listed = sorted({Copy(name, spell_address(address)) for name, address in copies})
    network = {
        "origin": origin,
        "genesis": genesis.hex(),
        "policy": policy,
        "copies": [{"name": name, "address": address} for name, address in listed],
    }
    filling = {
        b"@NETWORK@": json.dumps(network, sort_keys=True, separators=(",", ":")).translate(_MARKUP),
        b"@COPIES@": "".join(f" {copy.address}" for copy in listed),
    }
    built = read_small(BUILT, PAGE_BYTES_MAX, "install glasslog again")
    assert sorted(_PLACEHOLDER.findall(built)) == sorted(filling), "the build leaves each place once"
    return _PLACEHOLDER.sub(lambda place: filling[place[0]].encode("ascii"), built)


def find_network(page: bytes) -> Network | None:
    """Return what a page of any release was made from; None where it is no explorer, or a damaged one."""
    found = _FILLED.search(page) if len(page) <= PAGE_BYTES_MAX else None
    try:
        told = json.loads(found[1] if found else b"")
        copies = tuple([Copy(copy["name"], spell_address(copy["address"])) for copy in told["copies"]])
        if len(copies) > COPIES_MAX or not all(is_name(name) for name, _ in copies) or not told["policy"].isascii():
            return None
        return Network(told["policy"], bytes.fromhex(told["genesis"]), told["origin"], copies)
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError):
        return None


def spell_address(text: str) -> str:
    """Return an address in its one spelling, which means the same in JSON and in a content policy.

    Raises:
        ValueError: it cannot be a copy's; the text goes on from "the address".
    """
    found = _ADDRESS.fullmatch(text) if len(text) <= _ADDRESS_CHARS_MAX else None
    if found is None:
        if "://[" in text:
            raise ValueError("has an IPv6 number, which no content policy can name: give the host's name")
        raise ValueError("is not https://HOST[:PORT][/PATH], in ASCII letters, digits and . _ ~ -")
    scheme, host, port = found[1].lower(), found[2].lower(), found[3]
    is_near = _read_number(host).is_loopback if _NUMBER.fullmatch(host.rpartition(".")[2]) else host == "localhost"
    if scheme == "http" and not is_near:
        raise ValueError("is http, which browsers do not ask from a page that came by https: give the https address")
    if port is not None and int(port) > 65_535:
        raise ValueError("has a port above 65535")
    path = re.sub(r"/(?:checkpoint|index\.html)$", "", found[4])  # as it is copied from a browser
    return f"{scheme}://{host}{'' if port in (None, _PORTS[scheme]) else f':{port}'}{path}/"


def _read_number(host: str) -> IPv4Address:
    try:
        return IPv4Address(host)
    except ValueError:
        raise ValueError("has neither a host's name nor an IPv4 number") from None


def read_copies(path: Path) -> tuple[Copy, ...]:
    """Return the copies that a file lists, by name.

    Raises:
        OperatingError: FILE-01 or FILE-09 it cannot be read; SITE-01 it is no such list.
    """
    return parse_copies(read_small(path, COPIES_BYTES_MAX), str(path))


def parse_copies(data: bytes, where: str) -> tuple[Copy, ...]:
    """Return the copies of lines ``NAME ADDRESS``, by name; ``where`` names the file in a refusal.

    Raises:
        OperatingError: SITE-01, it is no such list.
    """
    try:
        lines = decode_text(data).split("\n")
    except TextError as error:
        refuse("SITE-01", f"{where} {error.fact}", error.next_step)
    first = dict[str, tuple[int, Copy]]()  # by name, and by address
    for number, line in enumerate(lines, 1):
        words = _COMMENT.sub("", line).split()
        if not words:
            continue
        copy = _read_line(words, f"{where}, line {number}")
        for word in copy:
            before, other = first.setdefault(word, (number, copy))
            if other != copy:
                refuse("SITE-01", f"{where} has {word} in line {before} and in line {number}", "keep one of the two")
    copies = sorted({copy for _, copy in first.values()})
    if len(copies) > COPIES_MAX:
        refuse("SITE-01", f"{where} lists {len(copies)} copies, and a page knows {COPIES_MAX} at most", "list fewer")
    return tuple(copies)


def _read_line(words: list[str], where: str) -> Copy:
    if len(words) != 2:
        refuse("SITE-01", f"{where} is not a name and an address")
    name, address = words
    if not is_name(name):
        refuse("SITE-01", f"{where}: the name {quote(name)} is not 1 to 63 of a-z, 0-9, '.' and '-'")
    try:
        return Copy(name, spell_address(address))
    except ValueError as error:
        refuse("SITE-01", f"{where}: the address {quote(address)} {error}")
