"""The page of one network: the same from the same, and nothing in it leaves its place (P11)."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

from glasslog.ledger.entry import Role
from glasslog_explorer.page import BUILT, make_page, parse_copies, read_copies
from glasslog_host.errors import OperatingError
from glasslog_host.files.page_settings import Copy, Network, find_network
from glasslog_node.operations.bootstrap import MemberDetails, _list_copies, create_member

pytestmark = pytest.mark.unit

GENESIS = bytes(range(32))
COPIES = (Copy("a.example", "https://log.a.example/"), Copy("b.example", "https://b.example:8443/ai/log/"))


def test_only_the_two_places_are_filled_and_nothing_leaves_them() -> None:
    hostile = '</script><!-- @COPIES@ @NETWORK@ \\1 " &\n'
    page = make_page(hostile, GENESIS, hostile + "\u2028é", COPIES[::-1])
    (filled,) = re.findall(rb'<script type="application/json" id="network">(.*?)</script>', page)
    assert re.fullmatch(rb"[ -;=?-~]+", filled), "printable ASCII without < and >"
    assert json.loads(filled) == {
        "origin": hostile + "\u2028é",
        "genesis": GENESIS.hex(),
        "policy": hostile,
        "copies": [{"name": name, "address": address} for name, address in COPIES],
    }
    sources = b"connect-src 'self' https://log.a.example/ https://b.example:8443/ai/log/;"
    assert page.replace(filled, b"@NETWORK@").replace(sources, b"connect-src 'self'@COPIES@;") == BUILT.read_bytes()
    assert find_network(page) == Network(hostile, GENESIS, hostile + "\u2028é", COPIES)


def test_address_that_came_by_no_file_is_judged_too() -> None:
    with pytest.raises(ValueError, match="is not https"):
        make_page("", GENESIS, "", [Copy("a", "https://a.example/; script-src *")])


@pytest.mark.parametrize(
    "told",
    [
        "",
        "[]",
        "{}",
        "[" * 100_000,
        '{"copies":[1]}',
        '{"copies":[],"policy":1}',
        '{"copies":[],"policy":"\\ud800","genesis":"","origin":""}',
        '{"copies":[{"name":1,"address":"https://a.example"}],"policy":"","genesis":"","origin":""}',
        '{"copies":[{"name":"a","address":"https://a.example *"}],"policy":"","genesis":"","origin":""}',
    ],
    ids=range(9),
)
def test_damaged_page_is_no_explorer(told: str) -> None:
    assert find_network(f'<script type="application/json" id="network">{told}</script>'.encode()) is None


@pytest.mark.parametrize(
    "saved",
    [
        b"a.example https://log.a.example/\nb.example https://b.example:8443/ai/log/\n",
        b"# ours\r\n\r\nb.example\thttps://b.example:8443/ai/log/checkpoint # B\r\n a.example HTTPS://Log.A.example:443",
        "a.example\xa0https://log.a.example/index.html\rb.example https://b.example:8443/ai/log\r".encode("utf-16"),
        b"\xef\xbb\xbfa.example https://log.a.example\nb.example https://b.example:8443/ai/log\na.example https://log.a.example/",
    ],
    ids=range(4),
)
def test_list_is_read_as_people_save_it(tmp_path: Path, saved: bytes) -> None:
    (tmp_path / "copies").write_bytes(saved)
    assert read_copies(tmp_path / "copies") == COPIES


@pytest.mark.parametrize("address", ["http://localhost:8000/", "http://127.0.0.2/", "https://192.0.2.1/"])
def test_http_is_for_this_machine_alone(address: str) -> None:
    assert parse_copies(f"a {address}".encode(), "copies") == (Copy("a", address),)


@pytest.mark.parametrize(
    ("line", "says"),
    [
        ("https://b.example", "line 2 is not a name and an address"),
        ("The Times https://b.example", "line 2 is not a name and an address"),
        ("<b> https://b.example", "line 2: the name '<b>'"),
        *[(f"b http://{host}", "line 2: .* is http") for host in ("b.example", "192.0.2.1", "127.0.0.1.b.example")],
        ("b https://[::1]:8000", "IPv6"),
        ("b https://b.example:65536", "port above"),
        *[(f"b https://{host}", "neither a host name") for host in ("127.1", "0x7f", "010.0.0.1")],
        *[
            (f"b {address}", "line 2: the address .* is not https://HOST")
            for address in (
                "b.example",
                "*",
                "https://*.example",
                "data:x",
                "https://user@b.example",
                "https://b.example/?x",
                "https://b.example/#x",
                "https://b.example/a;b",
                "https://b.example/a,b",
                'https://b.example/"',
                "https://b.example/../",
                "https://b.example//",
                "https://b.example/%2e",
                "https://bücher.example",
                "https://\u212a.example",
                "https://b.example:0",
                "https://" + "b" * 300,
            )
        ],
        ("a https://b.example", "has a in line 1 and in line 2"),
        ("b https://A.example:443", "has https://a.example/ in line 1 and in line 2"),
        pytest.param("\n".join(f"m{n} https://m{n}.example" for n in range(256)), "lists 257 copies", id="many"),
    ],
)
def test_what_no_page_can_name_is_refused_with_its_line(line: str, says: str) -> None:
    with pytest.raises(OperatingError, match=rf"^SITE-01 copies.*{says}.* Next: "):
        parse_copies(f"a https://a.example\n{line}".encode(), "copies")


def test_founders_list_begins_with_what_a_page_can_ask_and_says_what_it_cannot(tmp_path: Path) -> None:
    publics = {"d": "https://a.example/", "c": None, "b": "http://b.example", "a": "https://a.example"}
    cards = {
        name: create_member(tmp_path / name, tmp_path, MemberDetails(name, Role.OBSERVER, "DE", None, public), 1)[0]
        for name, public in publics.items()
    }
    listed = _list_copies({name: card.public for name, card in cards.items() if card.public})
    assert parse_copies(listed, "copies") == (Copy("a", "https://a.example/"),)
    assert b"# The address of b is http" in listed
