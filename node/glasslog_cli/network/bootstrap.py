"""Bootstrap a network by exchanging files: create members, create and sign the genesis, initialise nodes."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated, Literal

import typer

from glasslog.ledger.entry import Role
from glasslog.limits import BLOCK_BYTES_MAX, BLOCK_ENTRIES_MAX
from glasslog.reconfiguration.bootstrap import list_founders
from glasslog.text.plurals import count_of
from glasslog_cli.network.review_change import WaiverFlag, count_validators
from glasslog_cli.network.rules_option import RulesOption, require_newest
from glasslog_cli.options import JsonFlag
from glasslog_cli.output import print_json, print_line, print_lines
from glasslog_host.errors import OperatingError, as_operating, refuse
from glasslog_host.files.file_io import write_atomically
from glasslog_host.files.genesis_file import NetworkGenesis, print_genesis
from glasslog_host.files.output_files import write_output
from glasslog_host.keys.checkpoint_keys import open_for_new_keys, parse_token_uri
from glasslog_host.keys.governance_key import describe_token_key, open_governance
from glasslog_host.shell_commands import format_command
from glasslog_node.member_cards import (
    BootstrapFiles,
    check_addresses,
    print_card,
    print_signature,
    read_bootstrap_files,
)
from glasslog_node.operations.bootstrap import (
    BIND,
    MemberDetails,
    NewcomerNode,
    NodeSettings,
    check_time,
    create_member,
    create_node,
    make_genesis,
    sign_genesis,
)

_ADDRESS = "The address at which other members reach your node. Validators need one."
_PUBLIC = "The public address of your copy of the log, as https://HOST."
_GOVERNANCE = "A folder for the governance key, or its pkcs11: URI in a hardware token. Default: NAME.governance."
_NEW_CHECKPOINT_KEYS = "Create the log key and the cosigning keys in the hardware token with this pkcs11: URI."
_CHECKPOINT_KEYS = "The pkcs11: URI of the hardware token with the log key and the cosigning keys."
_OWN_KEY = "The folder of your governance key, or its pkcs11: URI in a hardware token."
_FILES = (
    "The members' cards (signed public keys), the genesis and the founders' signatures, in any order. With --log, only "
    "the cards of all who join."
)
_LOG = "To join a running network: the URL of one of its nodes or mirrors, a mirror's folder, or a backup."
_POLICY = "With --log: the network's trust policy."
_PEER = "With --log: the address of a member's node. Repeatable."
_QUOTA_BYTES = "The most bytes that the member may submit per consensus height, and on average per 30 s."
_RESTORED = "The keys come from a backup and were used before. The node then consults its peers before it votes."


def new_member(  # noqa: PLR0913, PLR0917 - a command's options
    name: Annotated[str, typer.Argument(help="The member's permanent name, such as institute-de.example.")],
    jurisdiction: Annotated[str, typer.Option(help="The member's jurisdiction, such as DE.")],
    address: Annotated[str | None, typer.Option(metavar="HOST:PORT", help=_ADDRESS)] = None,
    public: Annotated[str | None, typer.Option(metavar="URL", help=_PUBLIC)] = None,
    role: Annotated[
        Literal["validator", "author", "observer"],
        typer.Option(help="A validator votes, an author only submits, an observer only reads."),
    ] = "validator",
    quota_entries: Annotated[
        int, typer.Option(min=0, help="The most entries that the member may submit per consensus height.")
    ] = BLOCK_ENTRIES_MAX,
    quota_bytes: Annotated[int, typer.Option(min=0, help=_QUOTA_BYTES)] = BLOCK_BYTES_MAX,
    governance: Annotated[str | None, typer.Option(metavar="FOLDER|URI", help=_GOVERNANCE)] = None,
    waives: WaiverFlag = False,
    json: JsonFlag = False,
    checkpoint_keys: Annotated[str | None, typer.Option(metavar="URI", help=_NEW_CHECKPOINT_KEYS)] = None,
) -> None:
    """Create a member's keys, and a signed card with the public keys to send to the other members."""
    home, target = Path(name), Path(f"{name}.card")
    if target.exists():
        raise OperatingError("FILE-10", f"{target} already exists")
    quota = quota_entries, quota_bytes
    applicant = MemberDetails(name, Role[role.upper()], jurisdiction, address, public, *quota, waives)
    if checkpoint_keys is not None and applicant.role is not Role.VALIDATOR:
        raise typer.BadParameter("only a validator has checkpoint keys: leave out --checkpoint-keys")
    uri = None if checkpoint_keys is None else parse_token_uri(checkpoint_keys)
    with (
        as_operating(),
        open_governance(governance or Path(f"{name}.governance")) as offline,
        open_for_new_keys(uri) as token,
    ):
        card, signature = create_member(home, offline, applicant, time.time_ns() // 1_000_000, token=token)
        token_lines = [] if token is None else token.describe()
    text = print_card(card, signature)
    write_atomically(target, text.encode("ascii"), replace=False)
    digest = text.split(maxsplit=3)[2]
    has_governance = card.member.governance_key is not None
    if json:
        value = {"name": name, "card": str(target), "digest": digest, "keys": str(home / "keys")}
        print_json(
            value
            | ({"governance": str(offline if isinstance(offline, Path) else offline.uri)} if has_governance else {})
        )
        return
    print_line(f"{target}: the card, {digest[:16]}…")
    print_line(f"{home / 'keys'}: the node's keys. Keep a copy offline: they cannot be recreated")
    if token_lines:
        print_lines([*token_lines, "  Give `glasslog node init` the same --checkpoint-keys."])
    if has_governance and not isinstance(offline, Path):
        print_line(describe_token_key(offline))
        print_line(
            "  It approves reconfigurations of the network. Keep the token and its PIN safe: no node needs them."
        )
    elif has_governance:
        print_line(f"{offline}: the governance key, which approves reconfigurations of the network.")
        print_line("  Take this folder offline now, and keep a copy: no node needs it.")
    print_line("To join a running network, give the card to `glasslog node init` with --log")
    print_line("Next: exchange cards with the others who bootstrap or join together with you")


def create_genesis(
    network: Annotated[str, typer.Argument(help="The network's name, such as ai-log.example.")],
    files: Annotated[list[Path], typer.Argument(metavar="CARD...", help="The cards of all members, in any order.")],
    output: Annotated[Path, typer.Option("--output", "-o", help="The genesis file to write.")] = Path("genesis"),
    json: JsonFlag = False,
) -> None:
    """Create a network's genesis from the members' cards. The same cards always give the same genesis."""
    given = read_bootstrap_files(files)
    check_time(given.cards.values(), time.time_ns() // 1_000_000)
    with as_operating():
        genesis = make_genesis(network, [*given.cards.values()])
    text = print_genesis(genesis).encode("ascii")
    if not output.is_file() or output.read_bytes() != text:
        write_atomically(output, text, replace=False)
    if json:
        print_json({"genesis": genesis.hash.hex(), "file": str(output), **_describe(genesis)})
        return
    print_lines(describe_network(genesis))
    print_line(f"{output}: the genesis {genesis.hash.hex()}")
    print_line("Next: before anybody signs, compare this hash with the other founders by telephone")


def sign_as_founder(
    files: Annotated[list[Path], typer.Argument(metavar="FILE...", help="The genesis and your card, or all cards.")],
    governance: Annotated[str, typer.Option(metavar="FOLDER|URI", help=_OWN_KEY)],
    output: Annotated[
        Path | None, typer.Option("--output", "-o", help="The signature file to write. Default: NAME.signature.")
    ] = None,
    rules: RulesOption = None,
    json: JsonFlag = False,
) -> None:
    """Sign a genesis as a founder, on the machine with your governance key.

    The genesis must contain your own card unchanged. A signature cannot be revoked, so never sign again for a network
    that has run: every member has a copy of your first signature.
    """
    require_newest(rules)
    given, genesis = _read_genesis(files)
    with as_operating(), open_governance(governance) as place:
        signed = sign_genesis(genesis, given.cards, place)
    target = output or Path(f"{signed.name}.signature")
    write_output(target, print_signature(signed).encode("ascii"))
    if json:
        print_json(
            {"name": signed.name, "genesis": genesis.hash.hex(), "signature": str(target), "rules": signed.rules}
        )
        return
    print_lines(describe_network(genesis))
    print_line(f"{target}: the signature of {signed.name} on the genesis {genesis.hash.hex()}")
    print_line("Next: send the signature to the other members, and get theirs")


def init(  # noqa: PLR0913, PLR0917 - a command's options
    folder: Annotated[Path, typer.Argument(metavar="DIR", help="The node's folder, with its keys.")],
    files: Annotated[list[Path], typer.Argument(metavar="FILE...", help=_FILES)],
    listen: Annotated[
        str | None,
        typer.Option(metavar="HOST:PORT", help="The address to listen on for other members. Default: all interfaces."),
    ] = None,
    bind: Annotated[str, typer.Option(help="The address to listen on for your own clients.")] = BIND,
    restored: Annotated[bool, typer.Option("--restored", help=_RESTORED)] = False,
    log: Annotated[str | None, typer.Option(metavar="PATH|URL", help=_LOG)] = None,
    policy: Annotated[Path | None, typer.Option(help=_POLICY)] = None,
    peer: Annotated[list[str] | None, typer.Option(metavar="NAME=HOST:PORT", help=_PEER)] = None,
    json: JsonFlag = False,
    checkpoint_keys: Annotated[str | None, typer.Option(metavar="URI", help=_CHECKPOINT_KEYS)] = None,
) -> None:
    """Write a node's configuration, token, rollback guard and trust policy, once all founders have signed.

    With --log, the node joins a running network instead, and starts from an audited copy of its log.
    """
    token = None if checkpoint_keys is None else str(parse_token_uri(checkpoint_keys))
    if log is not None:
        if policy is None or restored:
            raise typer.BadParameter("--log needs --policy, and is only for keys that were never used")
        peers = dict(map(_read_peer, peer or []))
        joining = NodeSettings(listen, bind, explorer=True, is_newcomer=True, peers=peers, checkpoint_keys=token)
        _join(NewcomerNode.plan(folder, read_bootstrap_files(files).cards, joining), log, policy, json=json)
        return
    if policy is not None or peer:
        raise typer.BadParameter("--policy and --peer are for joining a running network: add --log")
    given, genesis = _read_genesis(files)
    check_time(given.cards.values(), time.time_ns() // 1_000_000)
    settings = NodeSettings(listen, bind, restored=restored, explorer=True, checkpoint_keys=token)
    create_node(folder, genesis, given.cards, given.signatures, settings)
    config = folder / "config.toml"
    if json:
        print_json({"config": str(config), "policy": str(folder / "policy")})
        return
    print_line(f"{config}: the node's settings, with the addresses of {count_of(len(given.cards) - 1, 'other member')}")
    print_line(f"{folder / 'policy'}: the trust policy. Publish it for auditors, for example on your website")
    print_line(f"Next: {format_command('node', 'check', node=config)}")


def _read_peer(text: str) -> tuple[str, str]:
    name, equals, address = text.partition("=")
    if not equals:
        raise typer.BadParameter(f"{text!r} is not NAME=HOST:PORT, such as acme.example=192.0.2.1:7001")
    check_addresses(address, None)
    return name, address


def _join(node: NewcomerNode, log: str, policy: Path, *, json: bool) -> None:
    """Set up a newcomer's node with a copy of the log that the trust policy confirms."""
    from glasslog.trust.policy import Policy
    from glasslog_cli.node.log_copies import Trust, read_copy_genesis, stage_audited
    from glasslog_host.unchecked_witnesses import skip_witnesses
    from glasslog_reader.trust_files import about_file, read_policy_file
    from glasslog_store.store import Store

    with about_file(policy):
        text = read_policy_file(policy)
        trust = Trust(skip_witnesses(Policy.parse(text), policy, "a node needs every entry"), policy)
    with as_operating():
        genesis = read_copy_genesis(log)
    with stage_audited(log, node.config, genesis.leaves, trust, ledger_only=True) as staged:
        with Store.open(staged.folder, readonly=True, genesis=genesis.leaves) as store:
            members = store.epochs()[-1].members
        node.check_new(genesis, members.members)
        node.write(genesis, text)
        staged.mark_complete()
        staged.put_in_place()
    config, name = node.folder / "config.toml", node.config.name
    if json:
        paths = {"config": str(config), "policy": str(node.folder / "policy")}
        print_json({**paths, "size": staged.size, "independence": members.independence.to_value()})
        return
    print_line(f"{config}: the node's settings, with the addresses of {len(node.config.network.peers)} peers")
    print_line(f"{node.folder / 'data'}: the log of {genesis.genesis.network} up to size {staged.size}, audited")
    print_lines(filter(None, [members.independence.caution]))
    request = ("network", "change", "propose", "--self", f"{name}.card", "-o", f"{name}.candidate")
    print_line(f"Next: {format_command(*request, node=config)}")


def _read_genesis(files: list[Path]) -> tuple[BootstrapFiles, NetworkGenesis]:
    given = read_bootstrap_files(files)
    if given.genesis is None:
        refuse(
            "FOUND-07",
            "the genesis is not among the files",
            "add the file that `glasslog network genesis create` wrote",
        )
    return given, given.genesis


# --- descriptions -----------------------------------------------------------------------------------


def describe_network(genesis: NetworkGenesis) -> Iterator[str]:
    """Yield lines that describe a genesis: validators, fault tolerance, jurisdictions and quotas."""
    members = genesis.membership
    strength = f"a quorum of {members.quorum}, {members.faults or 'none'} may fail"
    yield f"{genesis.genesis.network}: {count_validators(members)}, {strength}"
    yield from filter(None, [members.independence.caution])
    if members.is_waived:
        yield "The members waive the consortium's rules"
    places = Counter(member.jurisdiction for member in members.validators)
    yield f"jurisdictions: {', '.join(f'{place} {number}' for place, number in sorted(places.items()))}"
    founders = {founder.name for founder in list_founders(members)}
    for member in members.members:
        role = "founder, validator" if member.name in founders else member.role.name.lower()
        quota = f"at most {member.quota_entries} entries and {member.quota_bytes / (1 << 20):.3g} MiB per height"
        yield f"  {member.name} ({member.jurisdiction}): {role}{'' if member.author_key is None else f', {quota}'}"


def _describe(genesis: NetworkGenesis) -> dict[str, object]:
    members = genesis.membership
    return {
        "network": genesis.genesis.network,
        "time": genesis.genesis.time,
        "quorum": members.quorum,
        "faults": members.faults,
        "waived": members.is_waived,
        "independence": members.independence.to_value(),
        "members": [
            {
                "name": member.name,
                "role": member.role.name.lower(),
                "jurisdiction": member.jurisdiction,
                "quota_entries": member.quota_entries,
                "quota_bytes": member.quota_bytes,
            }
            for member in members.members
        ],
    }
