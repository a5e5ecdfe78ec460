"""Read and write the files that bootstrap a network: member cards, the genesis and founders' signatures.

Each file's first line identifies its type, so file names do not matter. A card looks like this::

    glasslog-card/v1 institute-de.example <SHA-256 of the card, hexadecimal>
    validator institute-de.example DE
    members reach it at 192.0.2.1:7001
    appends at most 4096 entries and 1048576 bytes a height
    made 2026-12-24 21:30:48 UTC
    card <base64>
    signature <base64>

The readable lines cannot mislead: a file is accepted only if formatting its signed bytes reproduces it exactly.
"""

from __future__ import annotations

import base64
import binascii
import os
import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from hashlib import sha256
from pathlib import Path
from shlex import quote

from glasslog.crypto.identity import verify_ed25519
from glasslog.encoding.codec import is_name
from glasslog.errors import ProtocolError
from glasslog.ledger.entry import Member
from glasslog.reconfiguration.approvals import Approval, Decision, Stopped, approval_bytes
from glasslog.reconfiguration.bootstrap import Card, check_card, founding_bytes, founding_change, list_founders
from glasslog.rule_versions import FIRST, NEWEST, Rules
from glasslog_host.errors import OperatingError, as_operating, refuse
from glasslog_host.files.file_io import read_small
from glasslog_host.files.genesis_file import GENESIS_FILE_BYTES_MAX, NetworkGenesis, parse_genesis
from glasslog_host.node_address import split_address
from glasslog_host.text_files import trimmed_lines

_CARD, _SIGNATURE, _GENESIS, _KEY = "glasslog-card/", "glasslog-signature/", "glasslog-genesis/", "glasslog-key/"
_VERSION = "v1"
_WITH_RULES = "v2"  # of a signature that names a rules version
_ANY_FILE_BYTES_MAX = 2 * GENESIS_FILE_BYTES_MAX  # as for a change file
_URL = re.compile(r"https?://[!\"$-~]+")  # excludes #, which starts a comment in a trust policy
_AGAIN = "ask the sender to send the file again, as an attachment"
OTHER_GENESIS = "create and sign a different genesis, with another network name or a new card"


@dataclass(frozen=True, slots=True)
class Signature:
    """A founder's signature on a genesis, for a network that begins with the rules version ``rules``.

    For a later version than the first, it is the approval of the founding reconfiguration, which names the genesis
    (Y19). There is no second signature, so nobody can remove the approval from the file and use it later.
    """

    name: str
    genesis_hash: bytes
    signature: bytes
    rules: int


@dataclass(frozen=True, slots=True)
class BootstrapFiles:
    """The cards, genesis and signatures read from a set of files."""

    cards: dict[str, Card] = field(default_factory=dict[str, Card])
    genesis: NetworkGenesis | None = None
    signatures: tuple[Signature, ...] = ()


# --- cards ----------------------------------------------------------------------------------------


def print_card(card: Card, signature: bytes) -> str:
    """Return the text of a card."""
    member, data = card.member, card.encode()
    created = datetime.fromtimestamp(card.made // 1000, UTC)
    lines = [
        f"{_CARD}{_VERSION} {member.name} {sha256(data).hexdigest()}",
        f"{member.role.name.lower()} {member.name} {member.jurisdiction}",
        *(["waives the consortium's rules"] if member.waives else []),
        *([f"members reach it at {card.address}"] if card.address else []),
        *([f"anybody reads the log at {card.public}"] if card.public else []),
        f"appends at most {member.quota_entries} entries and {member.quota_bytes} bytes a height",
        f"made {created:%Y-%m-%d %H:%M:%S} UTC",
        f"card {base64.b64encode(data).decode()}",
        f"signature {base64.b64encode(signature).decode()}",
    ]
    return "\n".join(lines) + "\n"


def parse_card(text: str) -> Card:
    """Parse a member card and verify its signatures.

    Raises:
        OperatingError: FOUND-01, it is not a card, or was edited.
        ProtocolError: CHANGE-02 a key did not sign, or the encoded card is invalid.
    """
    *_, line, last, _ = ["", "", *text.split("\n")]
    data, signature = _decode(line, "card "), _decode(last, "signature ")
    card = Card.decode(data)
    check_card(card, signature)
    check_addresses(card.address, card.public)
    if print_card(card, signature) != text:
        raise OperatingError("FOUND-01", "its readable lines do not match its signed content", _AGAIN)
    return card


def check_addresses(address: str | None, public: str | None) -> None:
    """Validate a member's addresses, which end up in other members' configurations and trust policies.

    Raises:
        OperatingError: FOUND-09.
    """
    try:
        if address is not None:
            split_address(address)
    except ValueError as error:
        raise OperatingError("FOUND-09", f"{address}: {error}", "write it as institute-de.example:7001") from error
    if public is not None and not _URL.fullmatch(public):
        refuse("FOUND-09", f"{public} is not an http or https URL", "write it as https://institute-de.example")


# --- signatures -----------------------------------------------------------------------------------


def print_signature(signed: Signature) -> str:
    """Return the text of a founder's signature."""
    head = f"{_SIGNATURE}{_VERSION} {signed.name} {signed.genesis_hash.hex()}"
    if signed.rules != FIRST.version:
        head = f"{_SIGNATURE}{_WITH_RULES} {signed.name} {signed.genesis_hash.hex()} rules {signed.rules}"
    return f"{head}\nsignature {base64.b64encode(signed.signature).decode()}\n"


def parse_signature(text: str) -> Signature:
    """Parse a founder's signature file; ``check_signatures`` verifies it.

    Raises:
        OperatingError: FOUND-01.
    """
    head, line, *_ = [*text.split("\n"), ""]
    _, name, genesis_hash, _, rules, *_ = [*head.split(" "), "", "", "", ""]
    try:
        signed = Signature(name, bytes.fromhex(genesis_hash), _decode(line, "signature "), int(rules or FIRST.version))
    except ValueError:
        signed = None
    if signed is None or not is_name(name) or print_signature(signed) != text:
        raise OperatingError("FOUND-01", "the signature file is incomplete or was altered", _AGAIN)
    return signed


def check_signatures(genesis: NetworkGenesis, signatures: Sequence[Signature]) -> Decision | None:
    """Check that every founder has signed this genesis. Return their decision to begin with later rules, if any.

    Raises:
        OperatingError: FOUND-06 a signature is invalid, FOUND-05 some are missing, FOUND-13 they name different rules
            versions, RULES-01 an unknown one; the founders are named.
    """
    missing, chosen = list[str](), list[Signature]()
    for founder in list_founders(genesis.membership):
        own = [signed for signed in signatures if signed.name == founder.name]
        here = [signed for signed in own if signed.genesis_hash == genesis.hash]
        if any(not _is_signed_by(founder, genesis, signed) for signed in here):
            refuse("FOUND-06", f"the signature of {founder.name} was not made by its governance key")
        if not here:
            other = f" (it signed another genesis, {own[0].genesis_hash.hex()[:16]}…)" if own else ""
            missing.append(founder.name + other)
        # An approval cannot be revoked, so it takes precedence over the same founder's signature for version 1.
        chosen += {signed.rules: signed for signed in here if signed.rules != FIRST.version}.values() or here[:1]
    if missing:
        refuse("FOUND-05", f"not all founders have signed {genesis.hash.hex()[:16]}…: missing {', '.join(missing)}")
    rules = _require_same_rules(chosen)
    if rules == FIRST.version:
        return None
    approvals = tuple(Approval(signed.name, Stopped.SWITCHED_OFF, signed.signature) for signed in chosen)
    return Decision(founding_change(genesis.membership, rules), approvals)


def _require_same_rules(signatures: Sequence[Signature]) -> int:
    """Return the rules version that all founders chose. A stray approval could later halt the network (Y19)."""
    names = dict[int, list[str]]()
    for signed in signatures:
        names.setdefault(signed.rules, []).append(signed.name)
    if len(names) == 1:
        return signatures[0].rules
    choices = "; ".join(f"version {rules} by {', '.join(names[rules])}" for rules in sorted(names))
    fact = f"the founders signed for different rules ({choices}), and an approval of later rules cannot be revoked"
    step = f"all founders {OTHER_GENESIS}"
    if names.keys() == {FIRST.version, NEWEST.version}:
        late = ", ".join(names[FIRST.version])
        step = (
            f"if the network has run under version {FIRST.version}, use the founders' first signature files. "
            f"If no node was set up with this genesis, have {late} sign again with the newest release. Otherwise {step}"
        )
    return refuse("FOUND-13", fact, step)


def _is_signed_by(founder: Member, genesis: NetworkGenesis, signed: Signature) -> bool:
    message = founding_bytes(genesis.hash)
    if signed.rules != FIRST.version:
        with as_operating():
            change = founding_change(genesis.membership, Rules.of(signed.rules).version)
        message = approval_bytes(change, Stopped.SWITCHED_OFF)
    return founder.governance_key is not None and verify_ed25519(founder.governance_key, message, signed.signature)


# --- reading files --------------------------------------------------------------------------------


def is_card(path: Path) -> bool:
    """Return whether a file claims to be a member card. A pipe does not, because it can be read only once."""
    if not os.path.isfile(path):  # noqa: PTH113 - never raises
        return False
    return trimmed_lines(read_small(path, _ANY_FILE_BYTES_MAX), _ANY_FILE_BYTES_MAX).startswith(_CARD.encode())


def read_bootstrap_files(paths: Iterable[Path]) -> BootstrapFiles:
    """Read cards, signatures and a genesis, in any order. Duplicates count once.

    Raises:
        OperatingError: FILE-01 unreadable, FOUND-01 an unknown or altered file, FOUND-02 two files conflict, FOUND-08 a
            secret key.
    """
    cards, signatures = dict[str, Card](), list[Signature]()
    genesis: NetworkGenesis | None = None
    path_by_name = dict[str, Path]()
    for path in paths:
        if path.is_dir():
            refuse("FILE-01", f"{path} is a folder", f"pass the files in it: {quote(str(path))}/*")
        match _read(path):
            case Card() as card:
                name = card.member.name
                if cards.setdefault(name, card) != card:
                    refuse("FOUND-02", f"{path} and {path_by_name[name]} are two different cards of {name}")
                path_by_name.setdefault(name, path)
            case Signature() as signed:
                signatures.append(signed)
            case NetworkGenesis() as found:
                if genesis is not None and genesis.hash != found.hash:
                    refuse("FOUND-02", f"{path} and another file are two different genesis files")
                genesis = found
    return BootstrapFiles(cards, genesis, tuple(signatures))


def _read(path: Path) -> Card | Signature | NetworkGenesis:
    data = trimmed_lines(read_small(path, GENESIS_FILE_BYTES_MAX), GENESIS_FILE_BYTES_MAX)
    text = data.decode("ascii", "replace").rstrip("\n") + "\n"
    if text.startswith(_KEY):
        refuse("FOUND-08", f"{path} is a secret key")
    try:
        if text.startswith(_GENESIS):
            return parse_genesis(text)
        if text.startswith((f"{_CARD}{_VERSION} ", f"{_SIGNATURE}{_VERSION} ", f"{_SIGNATURE}{_WITH_RULES} ")):
            return parse_card(text) if text.startswith(_CARD) else parse_signature(text)
    except (ProtocolError, OperatingError) as error:
        if text.startswith(_GENESIS):  # the file may be intact but have an invalid membership
            raise OperatingError(error.code, f"{path}: {error.fact}", _AGAIN) from error
        raise OperatingError("FOUND-01", f"{path} was altered or truncated: {error.fact}", _AGAIN) from error
    if text.startswith((_CARD, _SIGNATURE)):
        refuse("FOUND-01", f"{path} has an unsupported version", "install a current glasslog")
    fact = f"{path} is not a card, a genesis or a signature"
    raise OperatingError("FOUND-01", fact, "pass the files that the founders exchanged")


def _decode(line: str, word: str) -> bytes:
    """Decode the base64 after a keyword. The keyword itself is checked when the file is formatted again."""
    try:
        return base64.b64decode(line[len(word) :], validate=True)
    except binascii.Error, ValueError:
        raise OperatingError("FOUND-01", f"its {word.strip()} line is incomplete", _AGAIN) from None
