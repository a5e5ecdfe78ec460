"""Create a member's keys and card."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Annotated, Literal

import typer

from glasslog.ledger.entry import Role
from glasslog.limits import BLOCK_BYTES_MAX, BLOCK_ENTRIES_MAX
from glasslog_cli.network.review_change import WaiverFlag
from glasslog_cli.options import JsonFlag
from glasslog_cli.output import print_json, print_line, print_lines
from glasslog_host.errors import OperatingError, as_operating
from glasslog_host.files.file_io import write_atomically
from glasslog_host.keys.checkpoint_keys import open_for_new_keys, parse_token_uri
from glasslog_host.keys.governance_key import describe_token_key, open_governance
from glasslog_node.member_cards import (
    print_card,
)
from glasslog_node.operations.bootstrap import (
    MemberDetails,
    create_member,
)

_ADDRESS = "The address at which other members reach your node. Validators need one."
_PUBLIC = "The public address of your copy of the log, as https://HOST."
_GOVERNANCE = "A folder for the governance key, or its pkcs11: URI in a hardware token. Default: NAME.governance."
_NEW_CHECKPOINT_KEYS = "Create the log key and the cosigning keys in the hardware token with this pkcs11: URI."
_QUOTA_BYTES = "The most bytes that the member may submit per consensus height, and on average per 30 s."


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
