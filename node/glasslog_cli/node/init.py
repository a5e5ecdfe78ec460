"""Initialise a node of a new network, or of a member that joins a running one."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Annotated

import typer

from glasslog.text.plurals import count_of
from glasslog_cli.network.genesis import read_genesis_files
from glasslog_cli.options import JsonFlag
from glasslog_cli.output import print_json, print_line, print_lines
from glasslog_host.errors import as_operating
from glasslog_host.keys.checkpoint_keys import parse_token_uri
from glasslog_host.shell_commands import format_command
from glasslog_node.member_cards import (
    check_addresses,
    read_bootstrap_files,
)
from glasslog_node.operations.bootstrap import (
    BIND,
    NewcomerNode,
    NodeSettings,
    check_time,
    create_node,
)

_CHECKPOINT_KEYS = "The pkcs11: URI of the hardware token with the log key and the cosigning keys."
_FILES = (
    "The members' cards (signed public keys), the genesis and the founders' signatures, in any order. With --log, only "
    "the cards of all who join."
)
_LOG = "To join a running network: the URL of one of its nodes or mirrors, a mirror's folder, or a backup."
_POLICY = "With --log: the network's trust policy."
_PEER = "With --log: the address of a member's node. Repeatable."
_RESTORED = "The keys come from a backup and were used before. The node then consults its peers before it votes."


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
    given, genesis = read_genesis_files(files)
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
        staged.mark_complete(node.config.name)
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
