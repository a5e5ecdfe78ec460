"""Describe a log's reconfigurations, and verify their approvals (specs/epochs.md, Y16; AUDIT-24)."""

from __future__ import annotations

from itertools import pairwise

from glasslog.audit.report import AuditedEpoch, Report, Shows
from glasslog.audit.source import Source
from glasslog.entry import Member
from glasslog.errors import ProtocolError
from glasslog.reconfiguration.epoch_history import EpochHistory, EpochMembership
from glasslog.reconfiguration.messages import decode_decision
from glasslog.reconfiguration.validation import check_approvals, list_new_keys


def judge_epochs(report: Report, source: Source, epoch_history: EpochHistory) -> None:
    """Add the log's epochs to a report, and verify the approvals stored beside the log."""
    for before, epoch_info in pairwise(epoch_history):
        report.epochs.append(_describe(before, epoch_info, _check_approvals(report, source, before, epoch_info)))


def _check_approvals(
    report: Report, source: Source, before: EpochMembership, epoch_info: EpochMembership
) -> tuple[str, ...] | None:
    data, where = source.approved(before.epoch), f"approvals of epoch {epoch_info.epoch}"
    if data is None or epoch_info.change is None:
        return None
    try:
        approved = decode_decision(data)
    except ProtocolError as error:
        report.findings.add("AUDIT-24", where, f"they cannot be read: {error}", epoch_info.begins - 1, Shows.MISSING)
        return None
    if approved.change != epoch_info.change:
        report.findings.add(
            "AUDIT-24", where, "they are for another reconfiguration than the logged one", epoch_info.begins - 1
        )
        return None
    try:
        check_approvals(approved.change, approved.approvals, before.members)
    except ProtocolError as error:
        is_short = len(approved.approvals) < before.members.quorum
        shows = Shows.MISSING if is_short else Shows.BROKEN
        report.findings.add("AUDIT-24", where, str(error), epoch_info.begins - 1, shows)
        return None
    return tuple([approval.name for approval in approved.approvals])


def _describe(
    before: EpochMembership, epoch_info: EpochMembership, approved_by: tuple[str, ...] | None
) -> AuditedEpoch:
    old, new = before.members, epoch_info.members
    names = {member.name for member in old.members}, {member.name for member in new.members}
    stayed = [(member, old.member(member.name)) for member in new.members if member.name in names[0]]
    renewed = tuple([member.name for member, earlier in stayed if list_new_keys(member, earlier)])
    altered = tuple([member.name for member, earlier in stayed if earlier and _terms(member) != _terms(earlier)])
    joined, left = tuple(sorted(names[1] - names[0])), tuple(sorted(names[0] - names[1]))
    by_copies = epoch_info.change is not None and epoch_info.change.by_copies
    place, counts = (epoch_info.epoch, epoch_info.begins, epoch_info.version), (len(new.validators), new.quorum)
    return AuditedEpoch(*place, *counts, joined, left, renewed, altered, by_copies, approved_by)


def _terms(member: Member) -> tuple[object, ...]:
    return member.role, member.jurisdiction, member.quota_entries, member.quota_bytes
