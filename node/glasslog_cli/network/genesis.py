"""Create a network's genesis from its members' cards, and sign it as a founder."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated

import typer

from glasslog.reconfiguration.bootstrap import list_founders
from glasslog_cli.network.review_change import count_validators
from glasslog_cli.network.rules_option import RulesOption, require_newest
from glasslog_cli.options import JsonFlag
from glasslog_cli.output import print_json, print_line, print_lines
from glasslog_host.errors import as_operating, refuse
from glasslog_host.files.file_io import write_atomically
from glasslog_host.files.genesis_file import NetworkGenesis, print_genesis
from glasslog_host.files.output_files import write_output
from glasslog_host.keys.governance_key import open_governance
from glasslog_node.member_cards import (
    BootstrapFiles,
    print_signature,
    read_bootstrap_files,
)
from glasslog_node.operations.bootstrap import (
    check_time,
    make_genesis,
    sign_genesis,
)

_OWN_KEY = "The folder of your governance key, or its pkcs11: URI in a hardware token."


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
    print_lines(_describe_network(genesis))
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
    given, genesis = read_genesis_files(files)
    with as_operating(), open_governance(governance) as place:
        signed = sign_genesis(genesis, given.cards, place)
    target = output or Path(f"{signed.name}.signature")
    write_output(target, print_signature(signed).encode("ascii"))
    if json:
        print_json(
            {"name": signed.name, "genesis": genesis.hash.hex(), "signature": str(target), "rules": signed.rules}
        )
        return
    print_lines(_describe_network(genesis))
    print_line(f"{target}: the signature of {signed.name} on the genesis {genesis.hash.hex()}")
    print_line("Next: send the signature to the other members, and get theirs")


def read_genesis_files(files: list[Path]) -> tuple[BootstrapFiles, NetworkGenesis]:
    """Read the files that founders exchange, which must include the genesis."""
    given = read_bootstrap_files(files)
    if given.genesis is None:
        refuse(
            "FOUND-07",
            "the genesis is not among the files",
            "add the file that `glasslog network genesis create` wrote",
        )
    return given, given.genesis


def _describe_network(genesis: NetworkGenesis) -> Iterator[str]:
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
