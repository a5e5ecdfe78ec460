"""``glasslog network change show`` and ``approve``: describe and approve a reconfiguration, without a node."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterator
from dataclasses import replace
from math import ceil
from pathlib import Path
from typing import Annotated, Any, Literal

import typer

from glasslog.consensus.closing_statement import list_claims
from glasslog.errors import AdmissionError
from glasslog.ledger import budget
from glasslog.ledger.entry import Member, Role
from glasslog.ledger.membership import Membership
from glasslog.ledger.timestamps import format_timestamp
from glasslog.reconfiguration.approvals import Stopped
from glasslog.reconfiguration.validation import list_new_keys, list_next_members
from glasslog.reconfiguration_file import ChangeFile
from glasslog.rule_versions import BUDGETS_FROM
from glasslog.text.durations import format_duration
from glasslog.trust.policy import make_policy
from glasslog_cli.options import JsonFlag
from glasslog_cli.output import print_error, print_json, print_line, print_lines, print_result
from glasslog_host.errors import as_operating, refuse
from glasslog_host.files.output_files import write_output
from glasslog_host.files.reconfiguration_file import is_expired, load_change, require_unexpired, write_change
from glasslog_host.keys.governance_approval import approve_change, approve_terms, find_governance_key
from glasslog_host.keys.governance_key import open_governance
from glasslog_host.keys.membership_requests import MEMBER_KEYS
from glasslog_host.shell_commands import format_command

_ROLES = {Role.VALIDATOR: "a validator", Role.AUTHOR: "an author", Role.OBSERVER: "an observer"}
_LINKS_MBIT = (10, 100, 1_000, 10_000)
_NEW_POLICY = "Write the next epoch's trust policy to this file, for readers that cannot follow the transition."
ADD_STATEMENT = (
    "ask whether any institute has approved this change. If none has, add the statement with --closing. Otherwise "
    "keep the file, because a new fingerprint would split the approvals, and see 'A validator closes late' in the "
    "manual"
)
OVERRIDDEN = (
    "the validators had already certified a reconfiguration, so this closing must complete that one. If yours "
    "differs, propose it again in the next epoch"
)
_FINGERPRINT = "The reconfiguration's fingerprint, as compared with all other institutes."
_GOVERNANCE_HELP = "The folder of your governance key, or its pkcs11: URI in a hardware token."
_STOPPED = (
    "After a closing: confirm that your validator has closed the epoch, or stays off until it applies the change."
)
_TIP = "After a closing: confirm that you know of nothing certified or published above the epoch's last height."
_WAIVER = "Accept a log that one validator or one jurisdiction could halt or fork. Its readers are told so."
WaiverFlag = Annotated[bool, typer.Option("--waive-consortium-rules", help=_WAIVER)]
_STOPPED_BY_OPTION = {"closed": Stopped.CLOSED, "off": Stopped.SWITCHED_OFF}


def format_fingerprint(digest: bytes) -> str:
    """Format a change's fingerprint for reading aloud: eight groups of eight digits."""
    text = digest.hex()
    return "-".join(text[at : at + 8] for at in range(0, len(text), 8))


def _list_next(file: ChangeFile) -> dict[str, Member]:
    members = (
        file.following.members if file.is_overridden else list_next_members(file.present, file.candidates, file.drop)
    )
    return {member.name: member for member in members}


def _next_version(file: ChangeFile) -> int:
    return file.version if file.change is None else file.change.version


def _try_next_membership(file: ChangeFile) -> Membership | AdmissionError:
    """Return the next membership, or the error if one member's request is valid only together with others.

    Raises:
        ProtocolError: the file has more than one member's request, and the next membership breaks a rule.
    """
    try:
        return file.following
    except AdmissionError as error:
        if len(file.candidates) > 1 or file.drop or file.closings:
            raise
        return error


def describe_file(file: ChangeFile) -> Iterator[str]:
    """Yield lines that describe a change file.

    Raises:
        ProtocolError: the next membership breaks a rule.
    """
    before, requested, after = file.present, _list_next(file), _try_next_membership(file)
    yield f"Reconfiguration of {file.founded.network}, ending epoch {before.epoch}"
    names = sorted({member.name for member in before.members} | {*requested})
    lines = [line for name in names for line in _describe_member(before.member(name), requested.get(name))]
    yield from lines or ["  no membership changes"]
    yield f"  rules version {_next_version(file)}"
    if isinstance(after, AdmissionError):
        yield (
            f"This is valid only if other members join or leave in the same change. By itself: {after.code} "
            f"{after.fact}"
        )
        return
    yield describe_strength(before, after)
    yield from _describe_budgets(after, _next_version(file))
    yield from _describe_independence(before, after)
    yield from _describe_readers(file)
    if (terms := file.terms) is None:
        yield from _describe_progress(file)
        return
    expiry = format_timestamp(terms.expires)
    if is_expired(terms.expires):
        yield f"Expired at {expiry}"
    else:
        yield f"This needs no closing. Once it is approved, any member can apply it until {expiry}"
    yield from _describe_approvals(file, terms.digest)


def _sum_budgets(members: Membership) -> tuple[float, int]:
    """Return the rate of all authors' byte budgets in Mbit/s, and the bytes of their bursts (L18)."""
    quotas = sum(member.quota_bytes for member in members.members if member.author_key and member.quota_entries)
    return quotas * 8 / budget.PERIOD_MS / 1000, quotas * budget.BURST_MS // budget.PERIOD_MS


def _describe_budgets(members: Membership, version: int) -> Iterator[str]:
    """Yield what the slowest validator's link must carry, and the pause that the bursts can cause on it."""
    if version < BUDGETS_FROM:
        return
    rate, burst_bytes = _sum_budgets(members)
    yield f"The byte budgets add up to {rate:,.2f} Mbit/s, which every validator's link must carry"
    links = [link for link in _LINKS_MBIT if link > rate][:2] or [ceil(2 * rate)]
    times = [f"{format_duration(ceil(burst_bytes * 8 / link / 1e6))} at {link:,} Mbit/s" for link in links]
    yield f"  all bursts together, {burst_bytes / (1 << 20):,.0f} MiB, take {' and '.join(times)}"
    yield "  the log can pause for that long if a quorum needs a validator with such a link"


def _describe_independence(before: Membership, after: Membership) -> Iterator[str]:
    """Yield the next epoch's label, and whether the waiver of the consortium's rules continues (L17)."""
    if after.is_waived:
        yield " ".join(filter(None, ["The consortium's rules stay waived.", after.independence.caution]))
    elif before.is_waived:
        yield "This ends the waiver for good: the log becomes a consortium. Earlier entries keep their label"


def _describe_readers(file: ChangeFile) -> Iterator[str]:
    """Warn about readers that cannot follow the log past the reconfiguration without a step of their own."""
    if _next_version(file) > file.present.version:
        yield f"Every node, auditor and pipeline needs a release that knows rules version {_next_version(file)}"
    lost = {closing.name for closing in file.closings} - _list_kept(file)  # one that is merely off signs on its return
    if file.change is not None and (file.change.by_copies or len(lost) > file.present.faults):
        yield (
            "Light clients cannot follow this transition: publish the new trust policy, and tell users to switch to it"
        )


def _describe_progress(file: ChangeFile) -> Iterator[str]:
    closed = {closing.name for closing in file.closings}
    if not closed:
        yield "Not final yet: every validator must first close the epoch"
        return
    lost = sorted(closed - _list_kept(file))
    missing = [member.name for member in file.present.validators if member.name not in closed]
    yield f"Closed by {len(closed)} of {count_validators(file.present)}"
    yield from [f"  closed after losing its state: {name}" for name in lost]
    advice = "add it before anybody approves, or keep that node off until it applies this"
    if file.is_closed_by_quorum:
        advice = "it closes and checks this file, or stays off until it applies this"
    yield from [f"  no closing statement from {name}: {advice}" for name in missing]
    if file.change is None:
        yield "Not final yet"
        return
    if file.run:
        yield f"The epoch ends at height {file.run[-1].height}, log size {file.run[-1].size}"
    claims = list_claims(file.closings, file.run[-1].size if file.run else 0)
    yield from [f"  {name} reports a larger published log: ask it for that checkpoint" for name in claims]
    if file.change.by_copies:
        yield "Too few validators kept their state: the most recently published entries may be lost"
    if file.is_overridden:
        yield f"Note: {OVERRIDDEN}"
    elif missing and not file.is_closed_by_quorum:
        yield "Before approving, ask the missing validators whether their nodes are already in the next epoch"
    yield from _describe_approvals(file, file.change.digest)


def _describe_approvals(file: ChangeFile, digest: bytes) -> Iterator[str]:
    if (operator := file.present.independence.operator) is None:
        count = f"Approved by {len(file.approvals)} institutes" if file.approvals else "This file contains no approvals"
        yield f"{count}; {file.present.quorum} are required"
    else:
        yield "Approved by:" if file.approvals else f"Not approved yet: the governance key of {operator} is required"
    yield from [f"  {approval.name}" for approval in file.approvals]
    yield f"Fingerprint: {format_fingerprint(digest)}"


def _list_kept(file: ChangeFile) -> set[str]:
    """Return the validators that closed the epoch with their state intact."""
    lost = {closing.name for closing in file.closings if not closing.kept}
    return {closing.name for closing in file.closings} - lost


def count_validators(members: Membership) -> str:
    """Return the number of validators with its noun."""
    return "1 validator" if len(members.validators) == 1 else f"{len(members.validators)} validators"


def describe_strength(before: Membership, after: Membership) -> str:
    """Return a line on the next epoch's number of validators, quorum and fault tolerance."""
    places = len({member.jurisdiction for member in after.validators})
    still = "still " if before.faults == after.faults else ""
    faults = {0: "no fault", 1: "one fault"}.get(after.faults, f"{after.faults} faults")
    size = f"{count_validators(after)} in {places} jurisdiction{'s' * (places > 1)}"
    return f"Next epoch: {size}, a quorum of {after.quorum}, {still}{faults} tolerated"


def _describe_member(before: Member | None, after: Member | None) -> Iterator[str]:
    if after is None:
        assert before is not None, "each name is a member before or after the change"
        yield f"  {before.name} ({before.jurisdiction}) leaves (was {_ROLES[before.role]})"
        return
    if before is None:
        yield f"  {after.name} ({after.jurisdiction}) joins as {_ROLES[after.role]}, with {_format_quota(after)}"
        yield f"    its network key: {(after.network_key or b'').hex()}"
        return
    if before.role is not after.role:
        yield f"  {after.name} becomes {_ROLES[after.role]} (was {_ROLES[before.role]})"
    if before.jurisdiction != after.jurisdiction:
        yield f"  {after.name} moves from {before.jurisdiction} to {after.jurisdiction}"
    if new := list_new_keys(after, before):
        yield f"  {after.name} gets new keys: {', '.join(MEMBER_KEYS[place].value for place in new)}"
        yield "    anybody can request keys in its name: ask it to check this file and confirm the fingerprint"
    gone = [
        purpose.value
        for purpose, old, key in zip(MEMBER_KEYS, before.key_fields, after.key_fields, strict=True)
        if old is not None and key is None
    ]
    if gone:
        yield f"  {after.name} gives up these keys: {', '.join(gone)}"
    if (before.quota_entries, before.quota_bytes) != (after.quota_entries, after.quota_bytes):
        yield f"  {after.name} may submit {_format_quota(after)} (was {_format_quota(before)})"


def _format_quota(member: Member) -> str:
    return f"{member.quota_entries} entries and {member.quota_bytes} bytes per height"


def change_value(file: ChangeFile) -> dict[str, Any]:
    """Return the JSON description of a change file."""
    before, requested, outcome = file.present, _list_next(file), _try_next_membership(file)
    after = outcome if isinstance(outcome, Membership) else None
    names = [{member.name for member in before.members}, {*requested}]
    kept = {name: replace(member, waives=before.is_waived) for name, member in requested.items()}
    approvable = None if after is None else file.terms or file.change
    has_budgets = _next_version(file) >= BUDGETS_FROM
    rate, burst_bytes = _sum_budgets(after) if after is not None and has_budgets else (None, None)
    return {
        "network": file.founded.network,
        "ends": before.epoch,
        "rules": _next_version(file),
        "joins": sorted(names[1] - names[0]),
        "leaves": sorted(names[0] - names[1]),
        "changes": [name for name in sorted(names[0] & names[1]) if before.member(name) != kept[name]],
        "validators": None if after is None else len(after.validators),
        "quorum": None if after is None else after.quorum,
        "faults": None if after is None else after.faults,
        "independence": None if after is None else after.independence.to_value(),
        "budgets_mbit_per_second": rate,
        "bursts_bytes": burst_bytes,
        "ends_waiver": None if after is None else before.is_waived and not after.is_waived,
        "closed": sorted({closing.name for closing in file.closings}),
        "kept_state": sorted(_list_kept(file)),
        "height": file.run[-1].height if file.run else None,
        "size": file.run[-1].size if file.run else None,
        "by_copies": None if file.change is None else file.change.by_copies,
        "fingerprint": None if approvable is None else approvable.digest.hex(),
        "expires": None if file.expires is None else format_timestamp(file.expires),
        "approved_by": [approval.name for approval in file.approvals],
    }


def show(
    file: Annotated[Path, typer.Argument(help="A change file, complete or partial.")],
    new_policy: Annotated[Path | None, typer.Option(metavar="FILE", help=_NEW_POLICY)] = None,
    json: JsonFlag = False,
) -> None:
    """Describe a reconfiguration: who joins, leaves or rotates keys, and how many faults the network then tolerates."""
    change = load_change(file)
    with as_operating():
        if change.change is not None or new_policy is not None:
            change.approvable()
        if new_policy is not None:
            founded = change.founded
            write_output(new_policy, make_policy(founded.origin, founded.network, change.following).format())
        if json:
            print_json(change_value(change))
            return
        print_lines(describe_file(change))


def approve(
    file: Annotated[Path, typer.Argument(help="The change file.")],
    output: Annotated[Path, typer.Option("--output", "-o", help="Write the approval to this file.")],
    fingerprint: Annotated[str, typer.Option(help=_FINGERPRINT)],
    governance: Annotated[str, typer.Option(metavar="FOLDER|URI", help=_GOVERNANCE_HELP)] = ".",
    validator: Annotated[Literal["closed", "off"] | None, typer.Option(help=_STOPPED)] = None,
    nothing_above: Annotated[bool, typer.Option("--nothing-above", help=_TIP)] = False,
    json: JsonFlag = False,
) -> None:
    """Approve a reconfiguration with your governance key. No node is needed.

    An approval cannot be withdrawn. After a closing, a key approves at most one reconfiguration per epoch.
    """
    change = load_change(file)
    with as_operating(), open_governance(governance) as place:
        terms, digest = change.terms, change.approvable().digest
        if terms is not None and (validator or nothing_above):
            step = "to approve it while the log runs, leave out --validator and --nothing-above"
            refuse("CHANGE-08", f"{file} has no closing statements", step)
        require_unexpired(change.expires)
        if re.sub(r"[\s-]", "", fingerprint).lower() != digest.hex():
            refuse("CHANGE-10", f"{file} has a different fingerprint: {format_fingerprint(digest)}")
        name = find_governance_key(change, place).owner
        for line in describe_file(change):
            (print_error if json else print_line)(line)  # the operator reads this before confirming
        if terms is None:
            stopped = _ask_stopped(change, name, validator)
            if not nothing_above and not _confirm(_describe_tip(change)):
                fact = "you did not confirm that nothing is certified or published above the change's last height"
                refuse("CHANGE-11", fact, "check that, and answer yes or add --nothing-above")
            approved = approve_change(change, place, stopped)
        else:
            approved = approve_terms(change, terms, place)
    write_change(output, approved)
    value = {"approval": str(output), "name": name, "fingerprint": digest.hex()}
    step = "send it to the other members" if terms is None else "send it to the member who applies the change"
    if change.present.independence.operator is not None:
        step = f"on the node's machine, {format_command('network', 'change', 'apply', file, output, node='FILE')}"
    print_result(value, [f"{output}: the approval of {name}. Next: {step}"], json=json)


def _ask_stopped(change: ChangeFile, name: str, option: str | None) -> Stopped:
    """Return why the institute's validator no longer votes, from the option or by asking the operator."""
    has_closed = any(closing.name == name for closing in change.closings)
    if option is None:
        if not has_closed and change.is_closed_by_quorum and _confirm(f"{name} has closed the epoch since"):
            return Stopped.CLOSED
        state = "has closed the epoch" if has_closed else "is switched off, and stays off until it applies this change"
        if not _confirm(f"{name} no longer votes: it {state}"):
            fact = f"you did not confirm that {name} no longer votes in epoch {change.present.epoch}"
            answer = "closed" if has_closed else "off"
            refuse("CHANGE-11", fact, f"check that, and answer yes or add --validator {answer}")
        return Stopped.CLOSED if has_closed else Stopped.SWITCHED_OFF
    if option == "closed" and not (has_closed or change.is_closed_by_quorum):
        step = f"switch the machine off and pass --validator off; or {ADD_STATEMENT}"
        refuse("CHANGE-11", f"the closing statement of {name} is not in this change", step)
    return _STOPPED_BY_OPTION[option]


def _describe_tip(change: ChangeFile) -> str:
    if not change.run:
        return "Your institute knows of no height that is certified or published"
    tip = change.run[-1]
    if change.decided().by_copies:
        return f"Your institute knows of no copy with a complete height above view {tip.view}"
    view = tip.view if change.adopted is None else change.adopted.proposal.view
    return f"Your institute knows of nothing certified above view {view}, or published above log size {tip.size}"


def _confirm(statement: str) -> bool:
    """Ask the operator to confirm a claim. Return False if there is no terminal."""
    return sys.stdin.isatty() and typer.confirm(f"{statement}. Is this correct?", err=True)
