"""``glasslog network change propose``: create a change file, or merge other members' parts into one."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Annotated

import typer

from glasslog.consensus.reconfiguration_file import ChangeFile
from glasslog.entry import Role
from glasslog.errors import ProtocolError
from glasslog.membership import Membership
from glasslog.reconfiguration.messages import Candidate
from glasslog.reconfiguration.validation import decide_members
from glasslog.rule_versions import Rules
from glasslog_cli.network.review_change import change_value, describe_file
from glasslog_cli.options import ConfigOption, JsonFlag
from glasslog_cli.output import print_error, print_line, print_result
from glasslog_host.errors import OperatingError, as_operating
from glasslog_host.governance_key import Governance, describe_token_key, open_governance
from glasslog_host.key_files import Purpose, key_path
from glasslog_host.membership_requests import MEMBER_KEYS, MemberRequest, alter_quota, create_candidate, find_new_folder
from glasslog_host.reconfiguration_file import load_change, write_change
from glasslog_node.config import NodeConfig, load_config
from glasslog_node.operations.reconfiguration import begin_change, decide_change, open_log
from glasslog_store.rollback_guard import adopt_guard, create_guard, default_guard_path

_FILES = "Change files to merge. Without --output, the first one is updated."
_SELF = "Request your own membership, with new keys."
_NEW_KEY = "With --self: rotate only this key."
_GOVERNANCE = "With --self: the folder of your governance key, or the pkcs11: URI of a new one in a hardware token."
_JURISDICTION = "With --self: the code of your country, such as DE."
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
    quota: Annotated[
        list[str] | None, typer.Option(metavar="NAME=ENTRIES,BYTES", help="Set a member's quota per height.")
    ] = None,
    put: Annotated[list[Path] | None, typer.Option(help="Include a member's request, as written by --self.")] = None,
    drop: Annotated[list[str] | None, typer.Option(metavar="NAME", help="Remove this member.")] = None,
    rules: Annotated[
        int,
        typer.Option(
            help="The version of the protocol rules for the next epoch.", show_default="unchanged, but at least 2"
        ),
    ] = 0,
    closing: Annotated[list[Path] | None, typer.Option(help="Include a validator's closing statement.")] = None,
    config: ConfigOption = Path("config.toml"),
    json: JsonFlag = False,
) -> None:
    """Create a reconfiguration, or a part of one. It takes effect only once institutes approve and apply it."""
    named = files or []
    target = output or next(iter(named), None)
    if target is None:
        raise typer.BadParameter("give the output file with -o FILE")
    if not own and (new_key or governance or role or jurisdiction):
        raise typer.BadParameter(
            "--new-key, --governance, --role and --jurisdiction describe your own membership: add --self"
        )
    if role is not None and role not in _ROLES:
        raise typer.BadParameter(f"--role must be one of {', '.join(_ROLES)}")
    if {*(new_key or [])} - {*MEMBER_KEYS}:
        raise typer.BadParameter(f"--new-key must be one of {', '.join(purpose.value for purpose in MEMBER_KEYS)}")
    quotas = dict(map(_read_quota, quota or []))
    file = load_change(named[0]) if named else begin_change(load_config(config))
    for path in (*named[1:], *(put or []), *(closing or [])):
        file = join_file(file, path)
    with as_operating():
        if own:
            settings = load_config(config)
            home = governance or _find_governance(settings.keys, config.absolute().parent, settings.name)
            request = MemberRequest(_ROLES.get(role or ""), jurisdiction, quotas.pop(settings.name, None), new_key)
            with open_governance(home) as place:
                candidate = _ask_for_own(settings, request, file.present, place)
                for line in _describe_new_key(candidate, file.present, place):
                    (print_error if json else print_line)(line)
            file = file.ask(candidate)
        file = file.ask(
            *[alter_quota(file, *quota_entry) for quota_entry in quotas.items()], drop=drop or [], version=rules
        )
        if file.closings and file.change is None:
            with open_log(load_config(config)) as store:
                file = decide_change(store, file)
        Rules.of(file.version)
        file = ChangeFile.decode(file.encode())  # never write a file that cannot be decoded
        if not own:  # one member's request may be valid only together with others
            decide_members(file.present, file.candidates, file.drop, file.version)
        lines, value = list(describe_file(file)), {**change_value(file), "file": str(target)}
    write_change(target, file)
    print_result(value, [*lines, f"{target}: {_describe_next_step(file, own=own)}"], json=json)


def _describe_next_step(file: ChangeFile, *, own: bool) -> str:
    if file.change is not None:
        return "the complete change. Next: send it to all validators, who check it and compare its fingerprint"
    if own:
        return "your request. Next: send it to the member who assembles the change"
    return "the change. Next: send it to all validators, who check it"


def _ask_for_own(
    settings: NodeConfig, request: MemberRequest, present: Membership, governance: Governance
) -> Candidate:
    """Return the membership request of this node's institute.

    A newcomer's keys have never been used, so they have lost no state. The rollback guard records that as soon as the
    first key exists, even if creating another key fails.
    """
    places = {purpose: governance if purpose is Purpose.GOVERNANCE else settings.keys for purpose in MEMBER_KEYS}
    guard, first = default_guard_path(settings.data), key_path(settings.keys, Purpose.NETWORK)
    is_new = present.member(settings.name) is None and not first.exists()
    try:
        return create_candidate(settings.name, request, present, places)
    finally:
        if not adopt_guard(guard, present.genesis_hash) and is_new and first.exists():
            create_guard(guard, present.genesis_hash)


def _describe_new_key(candidate: Candidate, present: Membership, place: Governance) -> list[str]:
    """Return a line that says where a new governance key is stored, in case the operator wanted a hardware token."""
    name = candidate.member.name
    before = present.member(name)
    if candidate.member.governance_key in (None, before and before.governance_key):
        return []
    if isinstance(place, Path):
        return [f"{find_new_folder(place, name, present)}: the governance key, in a file. Take it offline"]
    return [describe_token_key(place)]


def _find_governance(keys: Path, node: Path, name: str) -> Path:
    """Return the governance key's folder: the node's key folder if it is there, else NAME.governance beside it."""
    return keys if key_path(keys, Purpose.GOVERNANCE).exists() else node.with_name(f"{name}.governance")


def join_file(file: ChangeFile, path: Path) -> ChangeFile:
    """Merge another change file into a change. Errors are those of ``load_change`` and ``ChangeFile.join``."""
    part = load_change(path)
    try:
        return file.join(part)
    except ProtocolError as error:
        raise OperatingError(error.code, f"{path}: {error.fact}", error.next_step) from error


def _read_quota(text: str) -> tuple[str, tuple[int, int]]:
    if (match := _QUOTA_FORM.fullmatch(text)) is None:
        raise typer.BadParameter(f"{text!r} is not NAME=ENTRIES,BYTES, such as lab-1.example=100,1048576")
    return match[1], (int(match[2]), int(match[3]))
