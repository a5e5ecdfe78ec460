"""``glasslog member new``, ``network found``, ``network sign`` and ``node init``: a network by exchanging files."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated, Literal

import typer

from glasslog.change.founding import list_founders
from glasslog.entry import Role
from glasslog.limits import BLOCK_BYTES_MAX, BLOCK_ENTRIES_MAX
from glasslog_cli.node.connection import CONFIG_HELP
from glasslog_cli.output import print_json, print_line
from glasslog_host.cards import Exchanged, print_card, print_signature, read_exchanged
from glasslog_host.commands import spell_command
from glasslog_host.errors import OperatingError, as_operating, refuse
from glasslog_host.files import write_whole
from glasslog_host.genesis import NetworkGenesis, print_genesis
from glasslog_host.governance import describe_token_key, open_governance
from glasslog_host.pkcs11_uri import is_uri
from glasslog_node.config import load_config
from glasslog_node.founding import (
    BIND,
    Applicant,
    Settings,
    check_time,
    create_member,
    create_node,
    make_genesis,
    move_governance_key,
    sign_genesis,
)

_ADDRESS = "Where other members reach its node, as HOST:PORT. Validators need one."
_PUBLIC = "Where anybody will read the log from it, as https://HOST."
_GOVERNANCE = "The folder of the governance key, by default NAME.governance; or its pkcs11: URI in a token."
_OWN_KEY = "The folder of your governance key, or its pkcs11: URI in a token."
_FILES = "Cards, the genesis and signatures, in any order."
_RESTORED = "The keys are from a backup, and were in use: the node asks the others before it votes."
_JSON = "Print one JSON object."


def new_member(  # noqa: PLR0913, PLR0917 - a command's options
    name: Annotated[str, typer.Argument(help="The member's name for good, such as institute-de.example.")],
    jurisdiction: Annotated[str, typer.Option(help="Whose law it is under, such as DE.")],
    address: Annotated[str | None, typer.Option(metavar="HOST:PORT", help=_ADDRESS)] = None,
    public: Annotated[str | None, typer.Option(metavar="URL", help=_PUBLIC)] = None,
    role: Annotated[
        Literal["validator", "author", "observer"], typer.Option(help="Vote, only submit, or only read.")
    ] = "validator",
    quota_entries: Annotated[int, typer.Option(min=0, help="The most entries a height.")] = BLOCK_ENTRIES_MAX,
    quota_bytes: Annotated[int, typer.Option(min=0, help="The most bytes a height.")] = BLOCK_BYTES_MAX,
    governance: Annotated[str | None, typer.Option(metavar="FOLDER|URI", help=_GOVERNANCE)] = None,
    json: Annotated[bool, typer.Option("--json", help=_JSON)] = False,
) -> None:
    """Make a member's keys here, and a card that proves who holds them. The card goes to the other members."""
    home, target = Path(name), Path(f"{name}.card")
    if target.exists():
        raise OperatingError("FILE-10", f"{target} is there already")
    who = Applicant(name, Role[role.upper()], jurisdiction, address, public, quota_entries, quota_bytes)
    with as_operating(), open_governance(governance or Path(f"{name}.governance")) as offline:
        card, signature = create_member(home, offline, who, time.time_ns() // 1_000_000)
    text = print_card(card, signature)
    write_whole(target, text.encode("ascii"), replace=False)
    digest = text.split(maxsplit=3)[2]
    has_governance = card.member.governance_key is not None
    if json:
        made = {"name": name, "card": str(target), "digest": digest, "keys": str(home / "keys")}
        print_json(
            made
            | ({"governance": str(offline if isinstance(offline, Path) else offline.uri)} if has_governance else {})
        )
        return
    print_line(f"{target}: the card, {digest[:16]}…")
    print_line(f"{home / 'keys'}: the node's keys. Keep a copy offline: nothing replaces them")
    if has_governance and not isinstance(offline, Path):
        print_line(describe_token_key(offline))
        print_line(
            "  By it the institute decides about the network. Keep the token and its PIN safe: no node needs them."
        )
    elif has_governance:
        print_line(f"{offline}: the governance key, by which the institute decides about the network.")
        print_line("  Take this folder offline now, and keep a copy: no node needs it.")
    print_line("Next: send the card to the other members, and get theirs")


def found(
    network: Annotated[str, typer.Argument(help="The network's name, such as ai-log.example.")],
    files: Annotated[list[Path], typer.Argument(metavar="CARD...", help="The cards of all members, in any order.")],
    output: Annotated[Path, typer.Option("--output", "-o", help="The genesis.")] = Path("genesis"),
    json: Annotated[bool, typer.Option("--json", help=_JSON)] = False,
) -> None:
    """Found a network of these cards: the same genesis from the same cards, wherever this runs."""
    given = read_exchanged(files)
    check_time(given.cards.values(), time.time_ns() // 1_000_000)
    with as_operating():
        genesis = make_genesis(network, [*given.cards.values()])
    text = print_genesis(genesis).encode("ascii")
    if not output.is_file() or output.read_bytes() != text:
        write_whole(output, text, replace=False)
    if json:
        print_json({"genesis": genesis.hash.hex(), "file": str(output), **_describe(genesis)})
        return
    for line in describe_network(genesis):
        print_line(line)
    print_line(f"{output}: the genesis {genesis.hash.hex()}")
    print_line("Next: compare this number with the other founders, by telephone, before anybody signs")


def sign(
    files: Annotated[list[Path], typer.Argument(metavar="FILE...", help="The genesis and your card, or all cards.")],
    governance: Annotated[str, typer.Option(metavar="FOLDER|URI", help=_OWN_KEY)],
    output: Annotated[Path | None, typer.Option("--output", "-o", help="By default NAME.signature.")] = None,
    json: Annotated[bool, typer.Option("--json", help=_JSON)] = False,
) -> None:
    """Sign a genesis as its founder, where the governance key lies. Your own card has to be in it whole."""
    given, genesis = _read_genesis(files)
    with open_governance(governance) as place:
        signed = sign_genesis(genesis, given.cards, place)
    target = output or Path(f"{signed.name}.signature")
    write_whole(target, print_signature(signed).encode("ascii"))
    if json:
        print_json({"name": signed.name, "genesis": genesis.hash.hex(), "signature": str(target)})
        return
    for line in describe_network(genesis):
        print_line(line)
    print_line(f"{target}: {signed.name} founds this network, {genesis.hash.hex()}")
    print_line("Next: send the signature to the other members, and get theirs")


def init(
    folder: Annotated[Path, typer.Argument(metavar="DIR", help="The node's folder, with its keys.")],
    files: Annotated[list[Path], typer.Argument(metavar="FILE...", help=_FILES)],
    listen: Annotated[
        str | None, typer.Option(metavar="HOST:PORT", help="Where to listen for members; by default everywhere.")
    ] = None,
    bind: Annotated[str, typer.Option(help="Where to listen for your own clients.")] = BIND,
    restored: Annotated[bool, typer.Option("--restored", help=_RESTORED)] = False,
    json: Annotated[bool, typer.Option("--json", help=_JSON)] = False,
) -> None:
    """Write a node's configuration, token, mark and policy, once all founders have signed."""
    given, genesis = _read_genesis(files)
    check_time(given.cards.values(), time.time_ns() // 1_000_000)
    settings = Settings(listen, bind, restored=restored, explorer=True)
    create_node(folder, genesis, given.cards, given.signatures, settings)
    config = folder / "config.toml"
    if json:
        print_json({"config": str(config), "policy": str(folder / "policy")})
        return
    print_line(f"{config}: the node's settings, with the addresses of {len(given.cards) - 1} other members")
    print_line(f"{folder / 'policy'}: for auditors. Publish it where they find your institute")
    print_line(f"Next: {spell_command('node', 'check', config=config)}")


def move_key(
    folder: Annotated[Path, typer.Argument(metavar="DIR", help="A new folder, which you then take offline.")],
    config: Annotated[Path, typer.Option(help=CONFIG_HELP)],
    json: Annotated[bool, typer.Option("--json", help=_JSON)] = False,
) -> None:
    """Take the governance key out of a node's folder, where testnets of earlier releases have it."""
    if is_uri(str(folder)):
        step = "name a folder. For a key in a token, ask for a new one in the next change, with --new-key governance"
        refuse("PKCS11-10", "a key that lay in a file is not moved into a token", step)
    settings = load_config(config)
    path = move_governance_key(settings.keys, folder, settings.name)
    if json:
        print_json({"governance": str(path)})
        return
    print_line(f"{path}: the governance key. Take this folder offline; the node does not need it")


def _read_genesis(files: list[Path]) -> tuple[Exchanged, NetworkGenesis]:
    given = read_exchanged(files)
    if given.genesis is None:
        refuse("FOUND-07", "the genesis is not among the files", "name it too: `glasslog network found` makes it")
    return given, given.genesis


# --- in words ---------------------------------------------------------------------------------------


def describe_network(genesis: NetworkGenesis) -> Iterator[str]:
    """Yield what a genesis founds, in words: who decides, what it withstands, who submits how much."""
    members = genesis.membership
    count, faults = len(members.validators), members.faults
    yield f"{genesis.genesis.network}: {count} validators, a quorum of {members.quorum}, {faults} may fail"
    places = Counter(member.jurisdiction for member in members.validators)
    yield f"jurisdictions: {', '.join(f'{place} {number}' for place, number in sorted(places.items()))}"
    founders = {founder.name for founder in list_founders(members)}
    for member in members.members:
        role = "founder, validator" if member.name in founders else member.role.name.lower()
        quota = f"at most {member.quota_entries} entries and {member.quota_bytes / (1 << 20):.3g} MiB a height"
        yield f"  {member.name} ({member.jurisdiction}): {role}{'' if member.author_key is None else f', {quota}'}"


def _describe(genesis: NetworkGenesis) -> dict[str, object]:
    members = genesis.membership
    return {
        "network": genesis.genesis.network,
        "time": genesis.genesis.time,
        "quorum": members.quorum,
        "faults": members.faults,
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
