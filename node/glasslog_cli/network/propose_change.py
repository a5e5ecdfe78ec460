"""``glasslog network change propose``: create a change file, or merge other members' parts into one."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer

from glasslog.ledger.entry import Role
from glasslog.ledger.membership import Membership
from glasslog.reconfiguration.bootstrap import Card
from glasslog.reconfiguration.messages import Candidate
from glasslog.reconfiguration.validation import decide_members
from glasslog.reconfiguration_file import ChangeFile
from glasslog.rule_versions import NEWEST, ONLINE_CHANGES_FROM, Rules
from glasslog_cli.expiry import parse_expiry
from glasslog_cli.network.review_change import OVERRIDDEN, WaiverFlag, change_value, describe_file
from glasslog_cli.network.rules_option import RulesOption, require_newest
from glasslog_cli.network.single_operator_closing import close_alone, require_single_operator
from glasslog_cli.network.token_rotation import IN_FILES, open_next_token
from glasslog_cli.node.client import connect_admin
from glasslog_cli.options import ConfigOption, JsonFlag
from glasslog_cli.output import print_error, print_line, print_result
from glasslog_host.errors import as_operating, refuse
from glasslog_host.files.locks import is_held
from glasslog_host.files.reconfiguration_file import is_expired, join_file, load_change, write_change
from glasslog_host.keys.checkpoint_keys import NewTokenKeys
from glasslog_host.keys.governance_key import Governance, describe_token_key, open_governance
from glasslog_host.keys.key_files import Purpose, key_path
from glasslog_host.keys.membership_requests import (
    MEMBER_KEYS,
    MemberRequest,
    alter_quota,
    create_candidate,
    find_new_folder,
)
from glasslog_host.shell_commands import format_command
from glasslog_node.config import NodeConfig, load_config
from glasslog_node.member_cards import is_card, read_bootstrap_files
from glasslog_node.operations.peer_settings import add_peers
from glasslog_node.operations.reconfiguration import begin_change, decide_change, open_log
from glasslog_store.lmdb_environment import OWNER_FILE
from glasslog_store.rollback_guard import adopt_guard, create_guard, default_guard_path

type Report = Callable[[str], None]

_FILES = (
    "Change files to merge, and newcomers' cards, which become your node's peers. Without --output, the first change "
    "file is updated."
)
_LISTEN = "Make your node accept its peers at this address."
_CLOSE = "For a single operator: wait until new validators follow the log, close the epoch and complete the change."
_SELF = "Request your own membership, with new keys."
_NEW_KEY = "With --self: rotate only this key."
_GOVERNANCE = "With --self: the folder of your governance key, or the pkcs11: URI of a new one in a hardware token."
_CHECKPOINT_KEYS = (
    f"With --self: the pkcs11: URI of a hardware token for the new log key and cosigning keys, or {IN_FILES}. "
    "Default: the node's token, if it has one."
)
_JURISDICTION = "With --self: the code of your country, such as DE."
_NEW_FINGERPRINT = (
    "the change has a new fingerprint, and a key approves only one per epoch. If any institute has approved the "
    "earlier one, do not send this file: continue with that institute's approval file, which contains the change"
)
_EXPIRES = "How long approvals remain valid, as a duration such as 7d or 12h, or a date."
_VALIDITY, _VALIDITY_MAX = "30d", "366d"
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
    rules: RulesOption = None,
    closing: Annotated[list[Path] | None, typer.Option(help="Include a validator's closing statement.")] = None,
    waives: WaiverFlag = False,
    listen: Annotated[str | None, typer.Option(metavar="HOST:PORT", help=_LISTEN)] = None,
    closes: Annotated[bool, typer.Option("--close", help=_CLOSE)] = False,
    config: ConfigOption = Path("config.toml"),
    json: JsonFlag = False,
    expires: Annotated[str | None, typer.Option(metavar="WHEN", help=_EXPIRES, show_default=_VALIDITY)] = None,
    checkpoint_keys: Annotated[str | None, typer.Option(metavar="URI", help=_CHECKPOINT_KEYS)] = None,
) -> None:
    """Create a reconfiguration, or a part of one. It takes effect only once institutes approve and apply it.

    Every new reconfiguration also adopts the newest version of the log's rules.
    """
    require_newest(rules)
    carded = [path for path in files or [] if is_card(path)]
    named, cards = [path for path in files or [] if path not in carded], read_bootstrap_files(carded).cards
    target = output or next(iter(named), None)
    if target is None:
        raise typer.BadParameter("give the output file with -o FILE")
    request = _read_request(own, new_key, governance, role, jurisdiction, waives=waives)
    if checkpoint_keys is not None and not own:
        raise typer.BadParameter("--checkpoint-keys describes your own membership: add --self")
    quotas, report = dict(map(_read_quota, quota or [])), print_error if json else print_line
    original = load_change(named[0]) if named else _begin(load_config(config))
    file = _merge(original, [*named[1:], *(put or []), *(closing or [])])
    # Institutes may already have checked or approved an existing change, so its fingerprint must not change unasked.
    is_new = output is not None and not (original.closings or original.approvals)
    if is_new or rules is not None:
        file = file.ask(version=NEWEST.version)
    if expires is not None:
        file = _set_expiry(file, expires, closes=closes)
    with as_operating(), ExitStack() as stack:
        if closes:
            require_single_operator(file, load_config(config).name)
        if request is not None:
            name = load_config(config).name
            request = _complete_request(request, cards.get(name), quotas.pop(name, None))
            with open_next_token(config, checkpoint_keys, file.present, cards.get(name), report) as token:
                candidate = _ask_for_own(
                    config, request, file.present, governance, report, token=token, has_card=name in cards
                )
            file = file.ask(candidate)
        file = file.ask(*[alter_quota(file, *quota_entry) for quota_entry in quotas.items()], drop=drop or [])
        if file.closings and file.change is None:
            with open_log(load_config(config)) as store:
                file = decide_change(store, file)
        Rules.of(file.version)
        file = ChangeFile.decode(file.encode())  # never write a file that cannot be decoded
        if closes or not own:  # one member's request may be valid only together with others
            decide_members(file.present, file.candidates, file.drop, file.version)
        _check_cards(file, cards.values())
        if closes:  # before the configuration changes, so that a node that runs on demand still starts
            stack.enter_context(connect_admin(config))
        _connect_peers(config, cards, listen, report)
        if closes:
            file = close_alone(file, target, config, report)
        lines, value = list(describe_file(file)), {**change_value(file), "file": str(target)}
        write_change(target, file)
    _warn_of_differences(original, file, is_in_place=output is None)
    if closing and original.change is not None and original.change == file.change:
        report("The change needs no further closing statement, so its fingerprint and its approvals remain valid")
    print_result(value, [*lines, f"{target}: {_describe_next_step(file, target, config, own=own)}"], json=json)


def _begin(settings: NodeConfig) -> ChangeFile:
    """Return an empty change, which needs no closing if the epoch's rules allow that."""
    file = begin_change(settings)
    return replace(file, expires=_read_expiry(_VALIDITY)) if file.present.version >= ONLINE_CHANGES_FROM else file


def _merge(file: ChangeFile, paths: Iterable[Path]) -> ChangeFile:
    """Merge files into a change. A change has one request per member, so warn about each that is replaced."""
    for path in paths:
        before, file = file, join_file(file, path)
        kept = [candidate.member for candidate in file.candidates]
        for candidate in before.candidates:
            if candidate.member not in kept:
                name = candidate.member.name
                print_error(f"warning: {path} replaces an earlier, different request for {name}, which is left out")
    return file


def _set_expiry(file: ChangeFile, text: str, *, closes: bool) -> ChangeFile:
    if closes or file.expires is None:
        refuse("CHANGE-18", "--expires is only for a reconfiguration without a closing")
    expires = _read_expiry(text)
    return file if expires == file.expires else replace(file.undecided(), expires=expires)


def _read_expiry(text: str) -> int:
    """Return an expiry in milliseconds. It is limited, because an approval cannot be withdrawn."""
    moment = parse_expiry(text)
    if moment > parse_expiry(_VALIDITY_MAX):
        refuse("CONFIG-05", f"--expires {text} is more than a year ahead", f"use --expires {_VALIDITY_MAX} or less")
    return int(moment.timestamp()) * 1000


def _warn_of_differences(original: ChangeFile, file: ChangeFile, *, is_in_place: bool) -> None:
    """Warn if the file no longer says what other institutes may expect, or may already have approved."""
    if original.change not in (None, file.change):
        print_error(f"warning: {_NEW_FINGERPRINT}")
    elif is_in_place and file.expires is not None and file.undecided() != original.undecided():
        print_error("warning: the change has a new fingerprint, so approvals of the earlier one do not count for it")
    if file.is_overridden:
        print_error(f"warning: {OVERRIDDEN}")


def _read_request(
    own: bool,
    new_key: list[Purpose] | None,
    governance: str | None,
    role: str | None,
    jurisdiction: str | None,
    *,
    waives: bool,
) -> MemberRequest | None:
    """Validate the options that belong to --self, and return its request; None without --self."""
    if not own and (new_key or governance or role or jurisdiction or waives):
        options = "--new-key, --governance, --role, --jurisdiction and --waive-consortium-rules"
        raise typer.BadParameter(f"{options} describe your own membership: add --self")
    if role is not None and role not in _ROLES:
        raise typer.BadParameter(f"--role must be one of {', '.join(_ROLES)}")
    if {*(new_key or [])} - {*MEMBER_KEYS}:
        raise typer.BadParameter(f"--new-key must be one of {', '.join(purpose.value for purpose in MEMBER_KEYS)}")
    return MemberRequest(_ROLES.get(role or ""), jurisdiction, None, new_key, waives) if own else None


def _complete_request(request: MemberRequest, card: Card | None, quota: tuple[int, int] | None) -> MemberRequest:
    """Add the member's quota to its request, and take what the options leave open from its card."""
    if card is None:
        return replace(request, quota=quota)
    member = card.member
    return replace(
        request,
        role=member.role if request.role is None else request.role,
        jurisdiction=request.jurisdiction or member.jurisdiction,
        quota=quota or (member.quota_entries, member.quota_bytes),
        waives=request.waives or member.waives,
    )


def _check_cards(file: ChangeFile, cards: Iterable[Card]) -> None:
    """Check that a newcomer requests membership with its card's keys, because members compare only the cards."""
    requested = {candidate.member.name: candidate.member for candidate in file.candidates}
    for card in cards:
        name = card.member.name
        if name in requested and file.present.member(name) is None:
            pairs = zip(requested[name].key_fields, card.member.key_fields, strict=True)
            if any(key not in (None, known) for key, known in pairs):
                step = f"ask {name} for its current card and request"
                refuse("CHANGE-02", f"the request of {name} has other keys than its card", step)


def _connect_peers(config: Path, cards: Mapping[str, Card], listen: str | None, report: Report) -> None:
    """Write other members' addresses and keys into the node's configuration, and have a running node use them."""
    if not cards and listen is None:
        return
    settings = load_config(config)
    others = [card for name, card in cards.items() if name != settings.name]
    if not others and listen is None:
        return
    if add_peers(config, others, listen):
        added = [f"peer {card.member.name}" for card in others] + ([f"listening on {listen}"] if listen else [])
        report(f"{config}: {', '.join(added)}")
    if settings.on_demand:
        report(f"The node no longer starts on demand. Keep it running: {format_command('node', 'run', node=config)}")
    if is_held(settings.data / OWNER_FILE):
        with connect_admin(config) as node:
            node.post("/v1/epoch/peers", b"", {}, again=True)


def _describe_next_step(file: ChangeFile, target: Path, config: Path, *, own: bool) -> str:
    operator = file.present.independence.operator
    approve = ("network", "change", "approve", target, "--fingerprint", "FINGERPRINT", "-o", "approval")
    step = format_command(*approve, governance="FOLDER")
    if file.change is not None and operator is not None:
        return f"the complete change. The log waits until it is applied. Next, where the governance key is: {step}"
    if file.change is not None:
        return "the complete change. Next: send it to all validators, who check it and compare its fingerprint"
    if own and operator != load_config(config).name:
        later = "" if file.expires is None else ", whose fingerprint can differ"
        return f"your request. Next: send it to the member who assembles the change{later}"
    if file.expires is not None and is_expired(file.expires):
        renew = format_command("network", "change", "propose", target, expires=_VALIDITY)
        return f"the change, which has expired. Next: {renew}"
    if file.expires is not None and len(file.approvals) >= file.present.quorum:
        return f"the change. Next: {format_command('network', 'change', 'apply', target, node=config)}"
    if file.expires is not None:
        who = "send it to all validators, who compare its fingerprint and run" if operator is None else "run"
        return f"the change. Next: {who}, where the governance key is: {step}"
    if operator is not None:
        step = format_command("network", "change", "propose", target, "--close", node=config)
        return f"the change. Next, when it has every request: {step}"
    return "the change. Next: send it to all validators, who check it"


def _ask_for_own(
    config: Path,
    request: MemberRequest,
    present: Membership,
    governance: str | None,
    report: Report,
    *,
    token: NewTokenKeys | None,
    has_card: bool,
) -> Candidate:
    """Return the membership request of this node's institute, and report where a new governance key is."""
    settings = load_config(config)
    if request.waives and not present.is_waived:
        refuse("CHANGE-16", "this network follows the consortium's rules, and no member can waive them")
    with open_governance(governance or _find_governance(settings.keys, config.absolute().parent, settings.name)) as key:
        is_new = request.role is Role.VALIDATOR and present.member(settings.name) is None
        if has_card and is_new and isinstance(key, Path) and not key_path(key, Purpose.GOVERNANCE).exists():
            fact = f"the card's governance key must sign the request, and is not in {key}"
            refuse("FILE-01", fact, "name its folder or token with --governance")
        candidate = _create_own(settings, request, present, key, token)
        for line in _describe_new_key(candidate, present, key):
            report(line)
    return candidate


def _create_own(
    settings: NodeConfig,
    request: MemberRequest,
    present: Membership,
    governance: Governance,
    token: NewTokenKeys | None,
) -> Candidate:
    """Create any missing keys, and sign the request with the new ones.

    A newcomer's keys have never been used, so they have lost no state. The rollback guard records that as soon as the
    first key exists, even if creating another key fails.
    """
    places = {purpose: governance if purpose is Purpose.GOVERNANCE else settings.keys for purpose in MEMBER_KEYS}
    guard, first = default_guard_path(settings.data), key_path(settings.keys, Purpose.NETWORK)
    is_new = present.member(settings.name) is None and not first.exists()
    try:
        return create_candidate(settings.name, request, present, places, token)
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


def _read_quota(text: str) -> tuple[str, tuple[int, int]]:
    if (match := _QUOTA_FORM.fullmatch(text)) is None:
        raise typer.BadParameter(f"{text!r} is not NAME=ENTRIES,BYTES, such as lab-1.example=100,1048576")
    return match[1], (int(match[2]), int(match[3]))
