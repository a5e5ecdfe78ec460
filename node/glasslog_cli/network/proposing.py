"""``glasslog network change propose``: make a change file, or join what others sent into one."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Annotated

import typer

from glasslog.agreement.change_file import ChangeFile
from glasslog.change.deciding import decide_members
from glasslog.change.forms import Candidate
from glasslog.entry import Role
from glasslog.errors import ProtocolError
from glasslog.membership import Membership
from glasslog.rules import Rules
from glasslog_cli.network.describing import describe_file
from glasslog_cli.output import print_line
from glasslog_host.candidates import MEMBER_KEYS, Wish, alter_quota, ask_for, find_new_folder
from glasslog_host.change_file import load_change, write_change
from glasslog_host.errors import OperatingError, as_operating
from glasslog_host.governance import Governance, describe_token_key, open_governance
from glasslog_host.keys import Purpose, key_path
from glasslog_node.changing import begin_change, decide_change, open_log
from glasslog_node.config import NodeConfig, load_config
from glasslog_store.rollback_guard import adopt_mark, create_mark, default_mark_path

CONFIG_HELP = "Your node's configuration file."
_FILES = "Files to join; the first is written again where no --output is named."
_SELF = "Ask for your own institute's place, with new keys."
_NEW_KEY = "With --self: only this key is new. May be repeated."
_GOVERNANCE = "With --self: the folder of your governance key, or the pkcs11: URI of a new one in a token."
_JURISDICTION = "With --self: the code of your country, such as DE."
_QUOTA = "What a member may submit in one height: NAME=ENTRIES,BYTES. May be repeated."
_QUOTA_FORM = re.compile(r"([^=]+)=(\d{1,10}),(\d{1,10})")
_ROLES = {role.name.lower(): role for role in Role}


def propose(  # noqa: PLR0913, PLR0917 - a command's options
    files: Annotated[list[Path] | None, typer.Argument(help=_FILES)] = None,
    output: Annotated[Path | None, typer.Option("--output", "-o", help="Write the change to this file.")] = None,
    own: Annotated[bool, typer.Option("--self", help=_SELF)] = False,
    new_key: Annotated[list[Purpose] | None, typer.Option(help=_NEW_KEY)] = None,
    governance: Annotated[str | None, typer.Option(metavar="FOLDER|URI", help=_GOVERNANCE)] = None,
    role: Annotated[str | None, typer.Option(help="With --self: validator, author or observer.")] = None,
    jurisdiction: Annotated[str | None, typer.Option(help=_JURISDICTION)] = None,
    quota: Annotated[list[str] | None, typer.Option(help=_QUOTA)] = None,
    put: Annotated[list[Path] | None, typer.Option(help="Take in what a member asks for. May be repeated.")] = None,
    drop: Annotated[list[str] | None, typer.Option(help="This member leaves. May be repeated.")] = None,
    rules: Annotated[int, typer.Option(help="The version of the rules from then on.")] = 0,
    closing: Annotated[list[Path] | None, typer.Option(help="Take in a closing statement. May be repeated.")] = None,
    config: Annotated[Path, typer.Option(help=CONFIG_HELP)] = Path("config.toml"),
) -> None:
    """Make a change of the network, or a part of one. Nothing happens until institutes approve and apply it."""
    named = files or []
    target = output or next(iter(named), None)
    if target is None:
        raise typer.BadParameter("name the file to write, with -o FILE")
    if not own and (new_key or governance or role or jurisdiction):
        raise typer.BadParameter("--new-key, --governance, --role and --jurisdiction are of your own place: add --self")
    if role is not None and role not in _ROLES:
        raise typer.BadParameter(f"a member is one of {', '.join(_ROLES)}")
    if {*(new_key or [])} - {*MEMBER_KEYS}:
        raise typer.BadParameter(f"a member's keys are {', '.join(each.value for each in MEMBER_KEYS)}")
    quotas = dict(map(_read_quota, quota or []))
    file = load_change(named[0]) if named else begin_change(load_config(config))
    for path in (*named[1:], *(put or []), *(closing or [])):
        file = join_file(file, path)
    with as_operating():
        if own:
            settings = load_config(config)
            home = governance or _find_governance(settings.keys, config.absolute().parent, settings.name)
            wish = Wish(_ROLES.get(role or ""), jurisdiction, quotas.pop(settings.name, None), new_key)
            with open_governance(home) as place:
                asked = _ask_for_own(settings, wish, file.present, place)
                _tell_new_key(asked, file.present, place)
            file = file.ask(asked)
        file = file.ask(*[alter_quota(file, *each) for each in quotas.items()], drop=drop or [], version=rules)
        if file.closings and file.change is None:
            with open_log(load_config(config)) as store:
                file = decide_change(store, file)
        Rules.of(file.version)
        file = ChangeFile.decode(file.encode())  # what nobody could read is never written
        if not own:  # one's own place may need others beside it; who puts a change together hears that it cannot be
            decide_members(file.present, file.candidates, file.drop, file.version)
        lines = list(describe_file(file))
    write_change(target, file)
    for line in lines:
        print_line(line)
    print_line(f"{target}: {_tell_next(file, own=own)}")


def _tell_next(file: ChangeFile, *, own: bool) -> str:
    if file.change is not None:
        return "the complete change. Next: send it to all validators, who check it and read out its fingerprint"
    if own:
        return "what you ask for. Next: send it to whoever puts the change together"
    return "the change. Next: send it to all validators, who check it"


def _ask_for_own(settings: NodeConfig, wish: Wish, present: Membership, governance: Governance) -> Candidate:
    """Return the candidate of this node's institute.

    Keys that a newcomer makes here were never used, and have lost no state. The mark says so from the first key on,
    also where another one could not be made.
    """
    places = {purpose: governance if purpose is Purpose.GOVERNANCE else settings.keys for purpose in MEMBER_KEYS}
    mark, first = default_mark_path(settings.data), key_path(settings.keys, Purpose.NETWORK)
    is_new = present.member(settings.name) is None and not first.exists()
    try:
        return ask_for(settings.name, wish, present, places)
    finally:
        if not adopt_mark(mark, present.genesis_hash) and is_new and first.exists():
            create_mark(mark, present.genesis_hash)


def _tell_new_key(asked: Candidate, present: Membership, place: Governance) -> None:
    """Say where a new governance key lies: who forgot to name its token has one in a file now."""
    name = asked.member.name
    before = present.member(name)
    if asked.member.governance_key in (None, before and before.governance_key):
        return
    if isinstance(place, Path):
        print_line(f"{find_new_folder(place, name, present)}: the governance key, in a file. Take it offline")
    else:
        print_line(describe_token_key(place))


def _find_governance(keys: Path, node: Path, name: str) -> Path:
    """Return where `glasslog member new` makes a governance key: beside the node's folder, unless it lies in that."""
    return keys if key_path(keys, Purpose.GOVERNANCE).exists() else node.with_name(f"{name}.governance")


def join_file(file: ChangeFile, path: Path) -> ChangeFile:
    """Return a change with what another file has besides; errors as of ``load_change`` and ``ChangeFile.join``."""
    part = load_change(path)
    try:
        return file.join(part)
    except ProtocolError as error:
        raise OperatingError(error.code, f"{path}: {error.fact}", error.next_step) from error


def _read_quota(text: str) -> tuple[str, tuple[int, int]]:
    if (said := _QUOTA_FORM.fullmatch(text)) is None:
        raise typer.BadParameter(f"{text!r} is not NAME=ENTRIES,BYTES, such as lab-1.example=100,1048576")
    return said[1], (int(said[2]), int(said[3]))
