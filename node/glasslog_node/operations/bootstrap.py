"""Bootstrap a network: create members' keys and cards (public details), the genesis, and each node's folder.

Institutes call these functions separately and exchange files; a testnet calls them all on one machine. The procedure is
in specs/guides/operators/grow-to-a-consortium.md.
"""

from __future__ import annotations

import json
import secrets
import tomllib
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING

from glasslog.encoding.codec import is_name
from glasslog.ledger.entry import Member, MembershipLeaf, Role, decode_leaf, encode_leaf
from glasslog.limits import BLOCK_BYTES_MAX, BLOCK_ENTRIES_MAX, CLOCK_SKEW_MS_MAX
from glasslog.reconfiguration.approvals import Stopped
from glasslog.reconfiguration.bootstrap import NO_EPOCH, Card, founding_change
from glasslog.reconfiguration.messages import NO_NETWORK, RULES_MIN, Candidate, candidate_bytes
from glasslog.reconfiguration.validation import check_governed, list_new_keys
from glasslog.rule_versions import NEWEST
from glasslog.trust.policy import Policy, make_policy, select_validators, write_addresses
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import write_atomically, write_private
from glasslog_host.files.genesis_file import NetworkGenesis, found_network, print_genesis
from glasslog_host.keys.checkpoint_keys import NewTokenKeys
from glasslog_host.keys.governance_approval import has_approved, sign_approval
from glasslog_host.keys.governance_key import Governance
from glasslog_host.keys.key_files import (
    Purpose,
    SecretKey,
    create_key,
    key_path,
    read_key,
)
from glasslog_host.keys.membership_requests import KEYS_OF_ROLE, MEMBER_KEYS, list_folders, read_owner, signing_key
from glasslog_host.node_address import split_address
from glasslog_node.config import InvalidConfigError, NodeConfig, parse_config
from glasslog_node.member_cards import OTHER_GENESIS, Signature, check_addresses, check_signatures
from glasslog_store.operator_requests import OperatorRequests
from glasslog_store.rollback_guard import NEW_KEYS, adopt_guard, create_guard, default_guard_path, read_guard

if TYPE_CHECKING:
    from glasslog_host.keys.pkcs11_keys import TokenKey

PORT = 7001  # the default peer-to-peer port
BIND = "127.0.0.1:8001"
_FOLDER_HINT = "pass the folder {} that `glasslog network member new` created"


@dataclass(frozen=True, slots=True)
class MemberDetails:
    """The public details for a member's card. Peers reach its node at ``address``, and readers at ``public``."""

    name: str
    role: Role
    jurisdiction: str
    address: str | None = None
    public: str | None = None
    quota_entries: int = BLOCK_ENTRIES_MAX  # so that a full block fits in each height
    quota_bytes: int = BLOCK_BYTES_MAX
    waives: bool = False


# --- a member's keys and card ----------------------------------------------------------------------


def create_member(
    folder: Path,
    governance: Governance,
    applicant: MemberDetails,
    created_ms: int,
    *,
    has_governance_key: bool = False,
    token: NewTokenKeys | None = None,
) -> tuple[Card, bytes]:
    """Create a member's keys; return its card, dated ``created_ms`` (Unix time), and the card's signature.

    A validator's governance key goes into a separate folder or a token, which may already have it. All other keys go
    into the node's ``keys`` folder, except the checkpoint keys that ``token`` can hold. ``has_governance_key`` accepts
    the key that an interrupted attempt has left.

    Raises:
        ProtocolError: MEMBER-nn, the jurisdiction or a quota is invalid.
        OperatingError: FOUND-09 the name or an address is invalid, FILE-10 a key exists, KEY-03 others can access a
            folder, FILE-08 it cannot be written, PKCS11-nn.
    """
    _check(applicant)
    purposes = [*KEYS_OF_ROLE[applicant.role], *([] if applicant.role is Role.OBSERVER else [Purpose.RECEIPT_ES256])]
    homes = {purpose: governance if purpose is Purpose.GOVERNANCE else folder / "keys" for purpose in purposes}
    kept = {Purpose.GOVERNANCE} if has_governance_key else set[Purpose]()
    for purpose, home in homes.items():
        if isinstance(home, Path) and purpose not in kept and key_path(home, purpose).exists():
            raise OperatingError("FILE-10", f"{key_path(home, purpose)} already exists")
    # Create the keys in tokens and the governance key first, so that a failure leaves no files to block a retry.
    in_token = {} if token is None else {purpose: token.take(purpose, applicant.name) for purpose in purposes}
    keys = {
        purpose: in_token.get(purpose)
        or signing_key(
            (read_key if purpose in kept else create_key)(home, purpose, applicant.name)
            if isinstance(home, Path)
            else home.take_key(applicant.name)
        )
        for purpose, home in sorted(homes.items(), key=lambda item: item[0] is not Purpose.GOVERNANCE)
    }
    public = {purpose: key.public for purpose, key in keys.items()}
    member = _make_member(applicant, public)
    message = candidate_bytes(NO_NETWORK, NO_EPOCH, member)
    proofs = tuple([keys[MEMBER_KEYS[place]].sign(message) for place in list_new_keys(member, None)])
    card = Card(Candidate(member, proofs), applicant.address, applicant.public, created_ms)
    create_guard(default_guard_path(folder / "data"), NEW_KEYS)
    return card, keys[Purpose.NETWORK].sign(card.encode())


def _make_member(applicant: MemberDetails, public: Mapping[Purpose, bytes]) -> Member:
    return Member(
        applicant.name,
        applicant.role,
        applicant.jurisdiction,
        network_key=public.get(Purpose.NETWORK),
        vote_key=public.get(Purpose.VOTE),
        log_key=public.get(Purpose.LOG),
        cosign_ed25519=public.get(Purpose.COSIGN_ED25519),
        cosign_mldsa44=public.get(Purpose.COSIGN_MLDSA44),
        author_key=public.get(Purpose.AUTHOR),
        governance_key=public.get(Purpose.GOVERNANCE),
        quota_entries=applicant.quota_entries,
        quota_bytes=applicant.quota_bytes,
        waives=applicant.waives,
    )


def _check(applicant: MemberDetails) -> None:
    """Validate a member's details before any key is created."""
    if not is_name(applicant.name):
        refuse("FOUND-09", f"{applicant.name!r} is not a valid member name")
    if applicant.address is None and applicant.role is Role.VALIDATOR:
        refuse(
            "FOUND-09",
            f"the validator {applicant.name} has no address at which peers can reach it",
            "add --address HOST:PORT",
        )
    stand_in = _make_member(replace(applicant, role=Role.OBSERVER), {Purpose.NETWORK: bytes(32)})
    decode_leaf(encode_leaf(MembershipLeaf(1, stand_in)))
    check_addresses(applicant.address, applicant.public)


# --- the genesis -----------------------------------------------------------------------------------


def make_genesis(network: str, cards: Sequence[Card]) -> NetworkGenesis:
    """Build the genesis from the members' cards. It is deterministic: its time is that of the latest card.

    Raises:
        AdmissionError: MEMBER-nn, the membership is invalid; CHANGE-04, it could never be reconfigured.
        OperatingError: FOUND-09, the network name is invalid, or two members share an address.
    """
    if not is_name(network):
        refuse("FOUND-09", f"{network!r} is not a valid network name")
    name_by_address = dict[str, str]()
    for card in cards:
        if (
            card.address is not None
            and (other := name_by_address.setdefault(card.address, card.member.name)) != card.member.name
        ):
            fact = f"{other} and {card.member.name} have the same address, {card.address}"
            refuse("FOUND-09", fact, "ask both members, and get a corrected card")
    time = max([card.made for card in cards], default=0)
    genesis = found_network(network, f"{network}/ai-provenance", time, [card.member for card in cards])
    check_governed(genesis.membership)
    return genesis


def check_time(cards: Iterable[Card], now: int) -> None:
    """Reject cards dated in the future, because every log entry is dated after the latest card.

    Raises:
        OperatingError: FOUND-03.
    """
    for card in cards:
        if card.made - now > CLOCK_SKEW_MS_MAX:
            ahead = f"{(card.made - now) // 1000} s in the future by this machine's clock"
            refuse("FOUND-03", f"the card of {card.member.name} is dated {ahead}")


def check_cards(genesis: NetworkGenesis, cards: Mapping[str, Card]) -> None:
    """Check that the genesis lists every member exactly as that member's card (its public details) describes it.

    Raises:
        OperatingError: FOUND-04.
    """
    for name, card in cards.items():
        found = genesis.membership.member(name)
        if found is None:
            refuse("FOUND-04", f"{name} is not in the genesis")
        if found != card.member:
            refuse(
                "FOUND-04", f"the genesis gives {name} {_describe_difference(card.member, found)} than its card does"
            )


def _describe_difference(card: Member, found: Member) -> str:
    facts = (
        (card.jurisdiction != found.jurisdiction, "a different jurisdiction"),
        (card.waives != found.waives, "a different waiver"),
        (card.role != found.role, "a different role"),
        ((card.quota_entries, card.quota_bytes) != (found.quota_entries, found.quota_bytes), "different quotas"),
    )
    return next((fact for differs, fact in facts if differs), "different keys")


def sign_genesis(genesis: NetworkGenesis, cards: Mapping[str, Card], governance: Governance) -> Signature:
    """Sign the genesis as a founder, after checking it against the founder's own card and any others given.

    The signature approves the founding reconfiguration, with which the network begins under the newest rules (Y19).

    Raises:
        OperatingError: FOUND-04 a card does not match, FOUND-07 the founder's card is missing, FOUND-10 the wrong key;
            KEY-nn, FILE-01 or PKCS11-nn, the key cannot be read; FOUND-13 or CHANGE-09, it has approved something else.
    """
    found = _find_founder_key(genesis, cards, governance)
    name, key = found.owner, signing_key(found)
    if name not in cards:
        refuse("FOUND-07", f"the card of {name} is not among the files")
    check_cards(genesis, cards)
    if key.public != cards[name].member.governance_key:
        refuse("FOUND-10", f"the key in {governance} is not the one on the card of {name}")
    for older in range(RULES_MIN, NEWEST.version):
        if has_approved(founding_change(genesis.membership, older), found, governance):
            fact = f"{name} has already signed this genesis for rules version {older}, which cannot be revoked"
            refuse("FOUND-13", fact, f"use the signature file that was written then; or all founders {OTHER_GENESIS}")
    change = founding_change(genesis.membership, NEWEST.version)
    approval = sign_approval(change, found, governance, Stopped.SWITCHED_OFF)
    return Signature(name, genesis.hash, approval.signature, NEWEST.version)


def _find_founder_key(genesis: NetworkGenesis, cards: Mapping[str, Card], place: Governance) -> SecretKey | TokenKey:
    """Return the governance key in a folder or PKCS#11 token; in a token, the one that the cards or genesis name."""
    if isinstance(place, Path):
        name = read_owner(place, Purpose.GOVERNANCE, _FOLDER_HINT.format("NAME.governance"))
        return read_key(place, Purpose.GOVERNANCE, name)
    members = [*genesis.membership.members, *(card.member for card in cards.values())]
    key = place.find_key({member.governance_key: member.name for member in members})
    if key is None:
        fact = f"no key that the URI selects in {place} is in the genesis or on these cards"
        refuse(
            "FOUND-10", fact, place.suggest_all_keys() or "pass your own card and the token that it was created with"
        )
    return key


# --- a node's folder -------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class NodeSettings:
    """The machine-specific settings of a new node.

    ``shared`` is the folder for the genesis and trust policy. ``restored`` means that the keys were used before and may
    have voted. ``explorer`` enables the search index and lists the members' public addresses as copies of the log.
    With ``relay_bind``, the node sponsors publishers at that address. A newcomer joins a running network, and reaches
    its members at the addresses in ``peers``. ``checkpoint_keys`` is the URI of the token with those keys.
    """

    listen: str | None = None
    bind: str = BIND
    shared: str = "."
    restored: bool = False
    explorer: bool = False
    relay_bind: str | None = None
    is_on_demand: bool = False
    is_newcomer: bool = False
    peers: Mapping[str, str] = field(default_factory=dict[str, str])
    checkpoint_keys: str | None = None

    def check(self) -> None:
        """Raise ``OperatingError`` CONFIG-nn if a node could not use these addresses. ``listen`` must be set."""
        _parse_new_config(_write_config("node", {}, self), Path("config.toml"))


def create_node(
    folder: Path,
    genesis: NetworkGenesis,
    cards: Mapping[str, Card],
    signatures: Sequence[Signature],
    settings: NodeSettings,
) -> None:
    """Write a node's configuration, token, rollback guard, genesis and trust policy next to its keys.

    Raises:
        OperatingError: FOUND-05 or -06 a founder has not signed, FOUND-04 or -07 the cards do not match the genesis,
            FOUND-11 the rollback guard is missing, FILE-10 a configuration exists, KEY-nn the keys are wrong,
            FOUND-13 the founders chose different rules.
    """
    from glasslog_node.startup import check_keys  # slow to import: it loads the node's runtime

    founding = check_signatures(genesis, signatures)
    check_cards(genesis, cards)
    missing = [member.name for member in genesis.membership.members if member.name not in cards]
    if missing:
        refuse("FOUND-07", f"cards are missing: {', '.join(missing)}")
    name = read_owner(folder / "keys", Purpose.NETWORK, _FOLDER_HINT.format("NAME"))
    if name not in cards:
        refuse(
            "FOUND-04", f"the keys in {folder} belong to {name}, which is not in the genesis", "pass a member's folder"
        )
    path = folder / "config.toml"
    if path.exists():
        raise OperatingError("FILE-10", f"{path} already exists")
    _require_token(folder, settings)
    text = _write_config(name, cards, settings)
    config = _parse_new_config(text, path)
    if not settings.restored:  # restored keys may have been rotated since the genesis
        check_keys(config, genesis.member(name), genesis)
    mark = default_guard_path(folder / "data")
    if settings.restored:
        mark.unlink(missing_ok=True)  # without a guard, the node treats its state as lost and recovers from its peers
    elif not adopt_guard(mark, genesis.hash):
        refuse(
            "FOUND-11", f"the rollback guard {mark} is missing; `glasslog network member new` creates it with the keys"
        )
    guard = read_guard(mark, genesis.hash)
    if guard is not None and not guard.generation:  # a node that has run before learns any decision from its peers
        OperatorRequests(config.data).keep_founding(founding)
    _write_shared(folder / settings.shared, genesis, cards)
    _write_own(folder, text, _list_public(cards), settings)


def _require_token(folder: Path, settings: NodeSettings) -> None:
    """Raise FILE-01 if a validator's log key is in no file, and no token is given."""
    folders = list(list_folders(folder / "keys"))
    is_validator = any(key_path(each, Purpose.VOTE).exists() for each in folders)
    has_log_key = any(key_path(each, Purpose.LOG).exists() for each in folders)
    if is_validator and not has_log_key and settings.checkpoint_keys is None:
        step = "if it is in a token, add --checkpoint-keys with that token's URI; otherwise restore the file"
        refuse("FILE-01", f"{key_path(folder / 'keys', Purpose.LOG)} does not exist", step)


def _write_own(folder: Path, config: str, public: Mapping[str, str], settings: NodeSettings) -> None:
    """Write a node's list of copies and its token, and last its configuration, which marks the folder as set up."""
    if settings.explorer and not (copies := folder / settings.shared / "copies").exists():
        write_atomically(copies, _list_copies(public))
    if not (folder / "token").exists():
        write_private(folder / "token", (secrets.token_hex(32) + "\n").encode("ascii"))
    write_atomically(folder / "config.toml", config.encode(), replace=False)


@dataclass(frozen=True, slots=True)
class NewcomerNode:
    """The node of a future member of a running network, checked but not written yet.

    ``cards`` are its own and those of others that join with it.
    """

    folder: Path
    cards: Mapping[str, Card]
    settings: NodeSettings
    text: str
    config: NodeConfig

    @classmethod
    def plan(cls, folder: Path, cards: Mapping[str, Card], settings: NodeSettings) -> NewcomerNode:
        """Check the keys in a folder against their card, and prepare the configuration.

        Raises:
            OperatingError: FOUND-07 its own card is missing, FOUND-04 it has other keys, FOUND-11 the rollback guard is
                missing, FILE-10 a configuration exists, CONFIG-nn an address is invalid.
        """
        name, path = read_owner(folder / "keys", Purpose.NETWORK, _FOLDER_HINT.format("NAME")), folder / "config.toml"
        if name not in cards:
            refuse("FOUND-07", f"the card of {name} is not among the files", "give the cards of all who join")
        if signing_key(read_key(folder / "keys", Purpose.NETWORK, name)).public != cards[name].member.network_key:
            refuse("FOUND-04", f"the keys in {folder} are not those on the card of {name}", "give its current card")
        if path.exists():
            raise OperatingError("FILE-10", f"{path} already exists")
        _require_token(folder, settings)
        text = _write_config(name, cards, settings)
        return cls(folder, cards, settings, text, _parse_new_config(text, path))

    def check_new(self, genesis: NetworkGenesis, members: Iterable[Member]) -> None:
        """Check that the keys have never signed in this log, and that its current ``members`` include every peer.

        Raises:
            OperatingError: FOUND-11, FOUND-12; CONFIG-20, a peer is unknown.
        """
        name, mark = self.config.name, default_guard_path(self.config.data)
        names = {member.name for member in members}
        if name in names:
            refuse("FOUND-12", f"{name} is already a member of {genesis.genesis.network}")
        if unknown := sorted({*self.settings.peers} - names):
            step = f"name one of {', '.join(sorted(names)[:8])}"
            refuse("CONFIG-20", f"--peer names {unknown[0]}, which is not a member", step)
        if not adopt_guard(mark, genesis.hash):
            fact = f"the rollback guard {mark} is missing; `glasslog network member new` creates it with the keys"
            refuse("FOUND-11", fact, "copy it from where the keys were made")
        if (guard := read_guard(mark, genesis.hash)) is None or guard.generation:
            refuse("FOUND-12", f"a node has already used the keys in {self.folder} with this log")

    def write(self, genesis: NetworkGenesis, policy: bytes) -> None:
        """Write the genesis, trust policy, copies, token and configuration. Raises as ``write_atomically``."""
        write_atomically(self.folder / "policy", policy)
        write_atomically(self.folder / "genesis", print_genesis(genesis).encode("ascii"))
        validators = select_validators(Policy.parse(policy))
        named = zip(validators.bft().members, validators.logs, strict=True)
        public = {member.name: url for member, (_, url) in named if url}
        _write_own(self.folder, self.text, public | _list_public(self.cards), self.settings)


@dataclass(frozen=True, slots=True)
class RebuiltNode:
    """The node of a single operator whose folder has lost everything but its keys, planned but not written yet."""

    folder: Path
    settings: NodeSettings
    text: str
    config: NodeConfig

    @classmethod
    def plan(cls, folder: Path, settings: NodeSettings) -> RebuiltNode:
        """Prepare a configuration for the owner of the folder's keys. ``settings.listen`` must be set.

        Raises:
            OperatingError: FILE-01 or KEY-nn the keys cannot be read, CONFIG-nn an address is invalid.
        """
        name = read_owner(folder / "keys", Purpose.NETWORK, f"put your saved keys back into {folder / 'keys'}")
        _require_token(folder, settings)
        text = _write_config(name, {}, settings)
        return cls(folder, settings, text, _parse_new_config(text, folder / "config.toml"))

    def write(self, genesis: NetworkGenesis) -> None:
        """Write the files that the folder lacks. A saved trust policy is kept, because it may require witnesses."""
        policy = make_policy(genesis.genesis.origin, genesis.genesis.network, genesis.membership)
        for name, content in {"policy": policy.format(), "genesis": print_genesis(genesis).encode("ascii")}.items():
            if not (self.folder / name).exists():
                write_atomically(self.folder / name, content)
        _write_own(self.folder, self.text, {}, self.settings)


def _parse_new_config(text: str, path: Path) -> NodeConfig:
    try:
        return parse_config(tomllib.loads(text), path)
    except InvalidConfigError as error:
        option = {"network.listen": "--listen", "http.public_bind": "--public-bind"}.get(
            error.problems[0].where, "--bind"
        )
        refuse(error.code, error.fact, f"give {option} another address")


def _write_shared(folder: Path, genesis: NetworkGenesis, cards: Mapping[str, Card]) -> None:
    """Write the genesis and trust policy, unless another node already wrote them to this folder."""
    path, policy_path, text = folder / "genesis", folder / "policy", print_genesis(genesis).encode("ascii")
    if policy_path.exists() and path.exists() and path.read_bytes() == text:
        return
    policy = make_policy(genesis.genesis.origin, genesis.genesis.network, genesis.membership)
    write_atomically(policy_path, write_addresses(policy, _list_public(cards)).format())
    write_atomically(path, text)


def _list_public(cards: Mapping[str, Card]) -> dict[str, str]:
    return {name: card.public for name, card in cards.items() if card.public is not None}


def _list_copies(public: Mapping[str, str]) -> bytes:
    """Return the explorer's list of log copies, from members' public addresses."""
    from glasslog_node.operations.explorer_site import format_copies  # lazy: it loads the node's HTTP server

    return format_copies(public)


def _write_config(name: str, cards: Mapping[str, Card], settings: NodeSettings) -> str:
    others = {other: card.address for other, card in cards.items() if other != name and card.address is not None}
    peers = "\n".join(f"{_quote(other)} = {_quote(address)}" for other, address in {**others, **settings.peers}.items())
    if settings.is_newcomer:  # the log does not have the other newcomers' keys yet
        keys = {other: card.member.network_key or b"" for other, card in cards.items() if other != name}
        peers += "\n\n[network.keys]" + "".join(f'\n{_quote(other)} = "{key.hex()}"' for other, key in keys.items())
    shared = "" if settings.shared == "." else f"{settings.shared}/"
    explorer = f"copies = {_quote(f'{shared}copies')}\nindex = true" if settings.explorer else "index = false"
    on_demand = "on_demand = true\n" if settings.is_on_demand else ""
    newcomer = "newcomer = true\n" if settings.is_newcomer else ""
    token = "" if settings.checkpoint_keys is None else f"checkpoint_keys = {_quote(settings.checkpoint_keys)}\n"
    relay = "" if settings.relay_bind is None else f"public_bind = {_quote(settings.relay_bind)}\nrelay = true\n"
    return f"""# Made by glasslog. Paths are relative to this file.
name = {_quote(name)}
data = "data"
genesis = {_quote(f"{shared}genesis")}
keys = "keys"
{token}{on_demand}{newcomer}
[network]
listen = {_quote(settings.listen or _listen_everywhere(cards[name].address))}

[network.peers]
{peers}

[explorer]
{explorer}

[http]
bind = {_quote(settings.bind)}
token_file = "token"
token_scopes = ["submit"]
admin_bind = "unix:admin.sock"
{relay}"""


def _quote(text: str) -> str:
    """Quote a string for TOML, whose escapes match JSON's."""
    return json.dumps(text, ensure_ascii=False)


def _listen_everywhere(address: str | None) -> str:
    """Return the wildcard listen address for the port of ``address``."""
    host, port = split_address(address) if address is not None else ("", PORT)
    return f"[::]:{port}" if ":" in host else f"0.0.0.0:{port}"
