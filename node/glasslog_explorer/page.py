"""Build a network's explorer page: the release's HTML plus its trust policy and mirrors (P11).

The page depends on no machine, time or institute, so everybody builds identical bytes.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable
from hashlib import sha256
from pathlib import Path

from glasslog.encoding.codec import is_name
from glasslog_host.errors import refuse
from glasslog_host.files.file_io import read_small
from glasslog_host.files.page_settings import COPIES_MAX, PAGE_BYTES_MAX, Copy, Network, normalize_address
from glasslog_host.text_files import TextError, decode_text, quote
from glasslog_host.version import read_version

BUILT = Path(__file__).with_name("built") / "explorer.html"
COPIES_BYTES_MAX = 1 << 20
RELEASED_PAGES = {
    "0.2.0": "453f712d330a728a5cbba315e336a49150cf132bd5f548ba190f3f352b1e5ffd",
    "0.3.0": "27d163fd3680940bb0e1051cd304505535c2e22edf694ec5c9d7dd6d8f64cab0",
    "0.4.0": "dc0071d8a58489a7d0edaa4aaee8cf31550e6cf79c0ddd37fd48b10709cc83fd",
    "0.5.0": "1d9db772dacbffe42eedd6a36eb4e6ee24db34fbadc7b0bac6acdd8087cc90b7",
    "0.6.0": "b8da9c8f58b0b1dab083581d21dde88bdc399eaf4e443c772604a670d82738ac",
    "0.7.0": "7516b9e4a6f1b585e28e81ffb79cef972ccaa9791e819f92adddd76e72b6b625",
    "0.8.0": "a7670d9d1863bf014569729d0db4495da6dc3fc1f6445c69d51699c2e01ba3db",
}
"""The SHA-256 of each release's ``built/explorer.html``, oldest first. Sites keep serving the page they exported."""

_PLACEHOLDER = re.compile(rb"@NETWORK@|@COPIES@")
# The text that precedes each placeholder in every release's page.
_BEFORE_PLACEHOLDER = {
    b"@NETWORK@": b'<script type="application/json" id="network">',
    b"@COPIES@": b"connect-src 'self'",
}
_MARKUP = {ord(letter): f"\\u{ord(letter):04x}" for letter in "<>&"}
_COMMENT = re.compile(r"(?:^|\s)#.*")


def make_page(policy: str, genesis: bytes, origin: str, copies: Iterable[Copy] = ()) -> bytes:
    """Return the explorer page for the network with this trust policy, genesis hash and origin.

    Raises:
        ValueError: if ``normalize_address`` rejects the address of a copy.
        OperatingError: FILE-01 if the release's page is not installed.
    """
    return _fill(_read_built(), _encode_settings(Network(policy, genesis, origin, tuple(copies))))


def identify_release(page: bytes, network: Network) -> str | None:
    """Return the earliest version of glasslog that builds exactly this page for this network; None if none is known to.

    Only the digests of earlier pages are kept. So this puts the placeholders back, and looks up the result.

    Raises:
        OperatingError: FILE-01 if the installed version's page is missing.
    """
    settings = _encode_settings(network)
    template = page
    for placeholder, before in _BEFORE_PLACEHOLDER.items():
        template = template.replace(before + settings[placeholder], before + placeholder, 1)
    digest = sha256(template).hexdigest()
    release = next((version for version, released in RELEASED_PAGES.items() if released == digest), None)
    if release is None and template == _read_built():
        release = read_version()
    # A page that still has a placeholder gives a known template too, but no release would have written it.
    if release is None or _fill(template, settings) != page:
        return None
    return release


def _read_built() -> bytes:
    return read_small(BUILT, PAGE_BYTES_MAX, "reinstall glasslog")


def _encode_settings(network: Network) -> dict[bytes, bytes]:
    """Return the text for each placeholder. Earlier releases' pages are recognised only while this stays the same."""
    listed = sorted({Copy(name, normalize_address(address)) for name, address in network.copies})
    fields = {
        "origin": network.origin,
        "genesis": network.genesis.hex(),
        "policy": network.policy,
        "copies": [{"name": name, "address": address} for name, address in listed],
    }
    return {
        b"@NETWORK@": json.dumps(fields, sort_keys=True, separators=(",", ":")).translate(_MARKUP).encode("ascii"),
        b"@COPIES@": "".join(f" {copy.address}" for copy in listed).encode("ascii"),
    }


def _fill(template: bytes, settings: dict[bytes, bytes]) -> bytes:
    assert sorted(_PLACEHOLDER.findall(template)) == sorted(settings), "a built page has each placeholder exactly once"
    return _PLACEHOLDER.sub(lambda place: settings[place[0]], template)


def read_copies(path: Path) -> tuple[Copy, ...]:
    """Read a file that lists copies of the log, and return them sorted by name.

    Raises:
        OperatingError: FILE-01 or FILE-09 if the file cannot be read; SITE-01 if it is invalid.
    """
    return parse_copies(read_small(path, COPIES_BYTES_MAX), str(path))


def parse_copies(data: bytes, where: str) -> tuple[Copy, ...]:
    """Parse ``NAME ADDRESS`` lines into copies, sorted by name. ``where`` names the file in errors.

    Raises:
        OperatingError: SITE-01 if the list is invalid.
    """
    try:
        lines = decode_text(data).split("\n")
    except TextError as error:
        refuse("SITE-01", f"{where} {error.fact}", error.next_step)
    first = dict[str, tuple[int, Copy]]()  # keyed by both name and address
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
        refuse("SITE-01", f"{where} lists {len(copies)} copies, but the limit is {COPIES_MAX}", "list fewer")
    return tuple(copies)


def _read_line(words: list[str], where: str) -> Copy:
    if len(words) != 2:
        refuse("SITE-01", f"{where} is not a name and an address")
    name, address = words
    if not is_name(name):
        refuse("SITE-01", f"{where}: the name {quote(name)} is not 1 to 63 of a-z, 0-9, '.' and '-'")
    try:
        return Copy(name, normalize_address(address))
    except ValueError as error:
        refuse("SITE-01", f"{where}: the address {quote(address)} {error}")
