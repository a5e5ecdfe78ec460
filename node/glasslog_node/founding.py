"""Founding a network by exchanging files: a member's keys and card, the genesis from all cards, a node's folder.

Whoever does it, the same functions do it: institutes each for themselves, or one person for a whole testnet.
specs/founding.md has the procedure.
"""

from __future__ import annotations

import json
import secrets
import tomllib
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from glasslog.change.deciding import check_governed, list_new_keys
from glasslog.change.forms import NO_NETWORK, Candidate, candidate_bytes
from glasslog.change.founding import NO_EPOCH, Card, founding_bytes
from glasslog.codec import is_name
from glasslog.entry import Member, MembershipLeaf, Role, decode_leaf, encode_leaf
from glasslog.limits import BLOCK_BYTES_MAX, BLOCK_ENTRIES_MAX, CLOCK_SKEW_MS_MAX
from glasslog.policy import make_policy, write_addresses
from glasslog_explorer.page import COPIES_MAX, spell_address
from glasslog_host.candidates import KEYS_OF_ROLE, MEMBER_KEYS, read_owner, signing_key
from glasslog_host.cards import Signature, check_addresses, check_signatures
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files import destroy, make_private_folder, write_private, write_whole
from glasslog_host.genesis import NetworkGenesis, found_network, print_genesis
from glasslog_host.governance import Governance
from glasslog_host.keys import (
    Purpose,
    SecretKey,
    check_private_folder,
    create_key,
    key_path,
    read_key,
    read_private_file,
)
from glasslog_host.node_address import split_address
from glasslog_node.config import InvalidConfigError, parse_config
from glasslog_store.rollback_guard import NEW_KEYS, adopt_mark, create_mark, default_mark_path

if TYPE_CHECKING:
    from glasslog_host.pkcs11_keys import TokenKey

PORT = 7001  # where members reach a node that says nothing else
BIND = "127.0.0.1:8001"
_MADE = "name the folder {} that `glasslog member new` made"


@dataclass(frozen=True, slots=True)
class Applicant:
    """What a member says of itself on its card. ``address``: where others reach its node; ``public``: readers."""

    name: str
    role: Role
    jurisdiction: str
    address: str | None = None
    public: str | None = None
    quota_entries: int = BLOCK_ENTRIES_MAX  # so that each height can take a whole block
    quota_bytes: int = BLOCK_BYTES_MAX


# --- a member's keys and card ----------------------------------------------------------------------


def create_member(folder: Path, governance: Governance, who: Applicant, made: int) -> tuple[Card, bytes]:
    """Make a member's keys, and return its card with the signature over it; ``made`` in milliseconds since 1970.

    The governance key of a validator comes into a folder of its own or a token, all others into ``keys`` of the node's
    folder. A token may have it already.

    Raises:
        ProtocolError: MEMBER-nn, the jurisdiction or a quota cannot be.
        OperatingError: FOUND-09 the name or an address cannot be, FILE-10 a key is there already, KEY-03 a folder is
            open to others, FILE-08 it cannot be written, PKCS11-nn.
    """
    _check(who)
    purposes = [*KEYS_OF_ROLE[who.role], *([] if who.role is Role.OBSERVER else [Purpose.RECEIPT_ES256])]
    homes = {purpose: governance if purpose is Purpose.GOVERNANCE else folder / "keys" for purpose in purposes}
    for purpose, home in homes.items():
        if isinstance(home, Path) and key_path(home, purpose).exists():
            raise OperatingError("FILE-10", f"{key_path(home, purpose)} is there already")
    # The governance key first: where its token or folder refuses, nothing is in the way of the next try.
    keys = {
        purpose: signing_key(create_key(home, purpose, who.name) if isinstance(home, Path) else home.take_key(who.name))
        for purpose, home in sorted(homes.items(), key=lambda each: each[0] is not Purpose.GOVERNANCE)
    }
    public = {purpose: key.public for purpose, key in keys.items()}
    member = _make_member(who, public)
    asked = candidate_bytes(NO_NETWORK, NO_EPOCH, member)
    proofs = tuple([keys[MEMBER_KEYS[place]].sign(asked) for place in list_new_keys(member, None)])
    card = Card(Candidate(member, proofs), who.address, who.public, made)
    create_mark(default_mark_path(folder / "data"), NEW_KEYS)
    return card, keys[Purpose.NETWORK].sign(card.encode())


def _make_member(who: Applicant, public: Mapping[Purpose, bytes]) -> Member:
    return Member(
        who.name,
        who.role,
        who.jurisdiction,
        network_key=public.get(Purpose.NETWORK),
        vote_key=public.get(Purpose.VOTE),
        log_key=public.get(Purpose.LOG),
        cosign_ed25519=public.get(Purpose.COSIGN_ED25519),
        cosign_mldsa44=public.get(Purpose.COSIGN_MLDSA44),
        author_key=public.get(Purpose.AUTHOR),
        governance_key=public.get(Purpose.GOVERNANCE),
        quota_entries=who.quota_entries,
        quota_bytes=who.quota_bytes,
    )


def _check(who: Applicant) -> None:
    """Refuse what no card can say, before a key is made."""
    if not is_name(who.name):
        refuse("FOUND-09", f"{who.name!r} is not a member's name")
    if who.address is None and who.role is Role.VALIDATOR:
        refuse("FOUND-09", f"the others could not reach the validator {who.name}", "add --address HOST:PORT")
    stand_in = _make_member(replace(who, role=Role.OBSERVER), {Purpose.NETWORK: bytes(32)})
    decode_leaf(encode_leaf(MembershipLeaf(1, stand_in)))
    check_addresses(who.address, who.public)


# --- the genesis -----------------------------------------------------------------------------------


def make_genesis(network: str, cards: Sequence[Card]) -> NetworkGenesis:
    """Return the network that these cards found: the same from the same cards, in any order and on any machine.

    So its time is that of the latest card.

    Raises:
        AdmissionError: MEMBER-nn, no membership may be so; CHANGE-04, it could never change again.
        OperatingError: FOUND-09, not a network's name, or two members have one address.
    """
    if not is_name(network):
        refuse("FOUND-09", f"{network!r} is not a network's name")
    whose = dict[str, str]()
    for card in cards:
        if card.address is not None and (other := whose.setdefault(card.address, card.member.name)) != card.member.name:
            fact = f"{other} and {card.member.name} both say that they are at {card.address}"
            refuse("FOUND-09", fact, "ask both, and get a new card from who is not")
    time = max([card.made for card in cards], default=0)
    genesis = found_network(network, f"{network}/ai-provenance", time, [card.member for card in cards])
    check_governed(genesis.membership)
    return genesis


def check_time(cards: Iterable[Card], now: int) -> None:
    """Refuse cards of the future: the genesis has the time of the latest, and all that is logged is dated after it.

    Raises:
        OperatingError: FOUND-03.
    """
    for card in cards:
        if card.made - now > CLOCK_SKEW_MS_MAX:
            ahead = f"{(card.made - now) // 1000} s in the future by the clock of this machine"
            refuse("FOUND-03", f"the card of {card.member.name} was made {ahead}")


def check_cards(genesis: NetworkGenesis, cards: Mapping[str, Card]) -> None:
    """Check that each of these cards stands in the genesis whole.

    Raises:
        OperatingError: FOUND-04.
    """
    for name, card in cards.items():
        found = genesis.membership.member(name)
        if found is None:
            refuse("FOUND-04", f"{name} is not in the genesis")
        if found != card.member:
            refuse("FOUND-04", f"{name} has {_tell_difference(card.member, found)} in the genesis as on its card")


def _tell_difference(card: Member, found: Member) -> str:
    facts = (
        (card.jurisdiction != found.jurisdiction, "not the same jurisdiction"),
        (card.role != found.role, "not the same role"),
        ((card.quota_entries, card.quota_bytes) != (found.quota_entries, found.quota_bytes), "not the same quotas"),
    )
    return next((fact for differs, fact in facts if differs), "not the same keys")


def sign_genesis(genesis: NetworkGenesis, cards: Mapping[str, Card], governance: Governance) -> Signature:
    """Return a founder's signature, once its own card and all others at hand are in the genesis whole.

    Raises:
        OperatingError: FOUND-04 a card is not, FOUND-07 its own is not at hand, FOUND-10 the key is another,
            KEY-nn, FILE-01 or PKCS11-nn, the key cannot be read.
    """
    found = _find_founder_key(genesis, cards, governance)
    name, key = found.owner, signing_key(found)
    if name not in cards:
        refuse("FOUND-07", f"the card of {name} is not among the files")
    check_cards(genesis, cards)
    if key.public != cards[name].member.governance_key:
        refuse("FOUND-10", f"the key in {governance} is not the one on the card of {name}")
    return Signature(name, genesis.hash, key.sign(founding_bytes(genesis.hash)))


def _find_founder_key(genesis: NetworkGenesis, cards: Mapping[str, Card], place: Governance) -> SecretKey | TokenKey:
    """Return the key in a folder or token. A token does not say whose its keys are: cards and genesis do."""
    if isinstance(place, Path):
        name = read_owner(place, Purpose.GOVERNANCE, _MADE.format("NAME.governance"))
        return read_key(place, Purpose.GOVERNANCE, name)
    members = [*genesis.membership.members, *(card.member for card in cards.values())]
    key = place.find_key({member.governance_key: member.name for member in members})
    if key is None:
        fact = f"no key that the URI names in {place} is in the genesis, or on one of these cards"
        refuse("FOUND-10", fact, place.suggest_all_keys() or "name your own card, and the token that it was made with")
    return key


# --- a node's folder -------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Settings:
    """What is particular to a node's machine.

    ``shared`` is where genesis and policy lie. ``restored``: the keys were in use before, and may have voted.
    ``explorer``: the node keeps the page's search index, and knows the members' public addresses as copies.
    """

    listen: str | None = None
    bind: str = BIND
    shared: str = "."
    restored: bool = False
    explorer: bool = False


def create_node(
    folder: Path,
    genesis: NetworkGenesis,
    cards: Mapping[str, Card],
    signatures: Sequence[Signature],
    settings: Settings,
) -> None:
    """Write what a node needs besides its keys: configuration, token, mark, genesis and policy.

    Raises:
        OperatingError: FOUND-05 or -06 not all founders signed, FOUND-04 or -07 the cards are not those of the genesis,
            FOUND-11 there is no mark beside the keys, FILE-10 there is a configuration, KEY-nn the keys are another's.
    """
    from glasslog_node.node import check_keys  # and with it a node's whole runtime

    check_signatures(genesis, signatures)
    check_cards(genesis, cards)
    missing = [member.name for member in genesis.membership.members if member.name not in cards]
    if missing:
        refuse("FOUND-07", f"cards are missing: {', '.join(missing)}")
    name = read_owner(folder / "keys", Purpose.NETWORK, _MADE.format("NAME"))
    if name not in cards:
        refuse("FOUND-04", f"the keys in {folder} are of {name}, who is not in the genesis", "name a member's folder")
    path = folder / "config.toml"
    if path.exists():
        raise OperatingError("FILE-10", f"{path} is there already")
    text = _write_config(name, cards, settings)
    try:
        config = parse_config(tomllib.loads(text), path)
    except InvalidConfigError as error:
        refuse(error.code, error.fact, "give --listen or --bind another address")
    if not settings.restored:  # a change may have renewed the keys since
        check_keys(config, genesis.member(name), genesis)
    mark = default_mark_path(folder / "data")
    if settings.restored:
        mark.unlink(missing_ok=True)  # without it, the node takes its state for lost, and asks the others first
    elif not adopt_mark(mark, genesis.hash):
        refuse("FOUND-11", f"there is no {mark}, which `glasslog member new` puts beside the keys")
    _write_shared(folder / settings.shared, genesis, cards)
    if settings.explorer and not (copies := folder / settings.shared / "copies").exists():
        write_whole(copies, _list_copies(cards))
    if not (folder / "token").exists():
        write_private(folder / "token", (secrets.token_hex(32) + "\n").encode("ascii"))
    write_whole(path, text.encode(), replace=False)


def _write_shared(folder: Path, genesis: NetworkGenesis, cards: Mapping[str, Card]) -> None:
    """Write genesis and policy, unless another node has them there already."""
    path, policy_path, text = folder / "genesis", folder / "policy", print_genesis(genesis).encode("ascii")
    if policy_path.exists() and path.exists() and path.read_bytes() == text:
        return
    policy = make_policy(genesis.genesis.origin, genesis.genesis.network, genesis.membership)
    public = {name: card.public for name, card in cards.items() if card.public is not None}
    write_whole(policy_path, write_addresses(policy, public).format())
    write_whole(path, text)


def _list_copies(cards: Mapping[str, Card]) -> bytes:
    """Return the file of copies that the cards make: the same at every member."""
    lines = ["# Copies of the log that the explorer's page compares: NAME ADDRESS. Keep it the same at all members."]
    listed = set[str]()
    for name, public in sorted((name, card.public) for name, card in cards.items() if card.public is not None):
        try:
            address = spell_address(public)
        except ValueError as error:
            lines.append(f"# The address of {name} {error}.")
            continue
        if address not in listed and len(listed) < COPIES_MAX:
            listed.add(address)
            lines.append(f"{name} {address}")
    return "".join(f"{line}\n" for line in lines).encode()


def _write_config(name: str, cards: Mapping[str, Card], settings: Settings) -> str:
    others = {other: card.address for other, card in cards.items() if other != name and card.address is not None}
    peers = "\n".join(f"{_quote(other)} = {_quote(address)}" for other, address in others.items())
    shared = "" if settings.shared == "." else f"{settings.shared}/"
    explorer = f"[explorer]\ncopies = {_quote(f'{shared}copies')}\nindex = true\n\n" if settings.explorer else ""
    return f"""# Made by glasslog. Paths are relative to this file.
name = {_quote(name)}
data = "data"
genesis = {_quote(f"{shared}genesis")}
keys = "keys"

[network]
listen = {_quote(settings.listen or _listen_everywhere(cards[name].address))}

[network.peers]
{peers}

{explorer}[http]
bind = {_quote(settings.bind)}
token_file = "token"
"""


def _quote(text: str) -> str:
    """Return a text as TOML has it, which is also how JSON does."""
    return json.dumps(text, ensure_ascii=False)


def _listen_everywhere(address: str | None) -> str:
    """Return all interfaces of the machine, at the port at which others reach it."""
    host, port = split_address(address) if address is not None else ("", PORT)
    return f"[::]:{port}" if ":" in host else f"0.0.0.0:{port}"


def move_governance_key(keys: Path, target: Path, owner: str) -> Path:
    """Take a governance key out of a node's folder, where testnets had it; return where it lies now.

    The files stay as they are: what a passphrase encrypts stays encrypted. What the key approved comes along. A
    move that was cut off is ended by the next one.

    Raises:
        OperatingError: FILE-01 there is none, KEY-nn it cannot be used, FILE-10 one is there, FILE-08 not writable.
    """
    source = key_path(keys, Purpose.GOVERNANCE)
    read_key(keys, Purpose.GOVERNANCE, owner)
    make_private_folder(target)
    check_private_folder(target)
    for path in (*sorted(keys.glob("approved-*")), source):
        _copy_private(path, target / path.name)
    destroy(source)
    return key_path(target, Purpose.GOVERNANCE)


def _copy_private(source: Path, path: Path) -> None:
    text = read_private_file(source)
    if path.exists() and not path.samefile(source) and read_private_file(path) == text:
        return
    write_private(path, text.encode("ascii"))
