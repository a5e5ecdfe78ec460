"""Describe a log's reconfigurations, and verify their approvals (specs/protocol/epochs.md, Y16; AUDIT-24)."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise

from glasslog.audit.listeners import ClosedHeight, Listener
from glasslog.audit.log_source import Source
from glasslog.audit.report import AuditedEpoch, FindingKind, Findings, Report
from glasslog.consensus.change_validation import check_decision
from glasslog.consensus.messages import Proposal
from glasslog.errors import ProtocolError
from glasslog.ledger.entry import Genesis, Member
from glasslog.ledger.membership import Membership
from glasslog.reconfiguration.approvals import decode_decision
from glasslog.reconfiguration.epoch_history import EpochHistory, EpochMembership
from glasslog.reconfiguration.validation import list_new_keys

type RangeEvents = Sequence[ClosedHeight | EpochMembership]


class HeightRecorder(Listener):
    """An audit listener that records a range's heights and epochs, for ``ProposalChain`` to replay later."""

    def __init__(self) -> None:
        self.events: list[ClosedHeight | EpochMembership] = []

    def close_height(self, closed: ClosedHeight) -> None:
        """Record a height for later replay."""
        self.events.append(closed)

    def enter_epoch(self, epoch_info: EpochMembership) -> None:
        """Record an epoch change for later replay."""
        self.events.append(epoch_info)


class ProposalChain(Listener):
    """An audit listener that checks that each reconfiguration extends the height before it (Y8; A17).

    A reconfiguration names its tip by a proposal digest. The leaves determine each proposal except for its parent, so
    the digests can be rebuilt from the first height on, without an archive. Only reconfigured logs need this. ``final``
    is the view and digest of the last height's proposal, if known.
    """

    def __init__(self, findings: Findings) -> None:
        self.final: tuple[int, bytes] | None = None
        self._before: tuple[int, bytes] | None = None  # of the height before the last
        self._findings = findings

    def founded(self, genesis: Genesis, membership: Membership) -> None:
        """Start from the genesis, which counts as height 0."""
        del genesis
        self.final = (0, membership.genesis_hash)

    def close_height(self, closed: ClosedHeight) -> None:
        """Rebuild a height's proposal and its digest."""
        self._before, ending = self.final, closed.ending
        if ending is None or self.final is None:
            self.final = None
            return
        place, advance = (ending.epoch, ending.view, closed.height), closed.advance
        proposal = Proposal(*place, *self.final, ending.time, advance, closed.size, closed.root)
        self.final = ending.view, proposal.digest

    def enter_epoch(self, epoch_info: EpochMembership) -> None:
        """Check that the reconfiguration that was just read extends the height before it."""
        assert epoch_info.change is not None, "an epoch after the first has no reconfiguration"
        if self._before is not None and self._before[1] != epoch_info.change.tip:
            fact = "the reconfiguration was approved for another height than the one before it"
            self._findings.at_leaf("AUDIT-25", epoch_info.begins - 1 - len(epoch_info.leaves), fact)
            self.final = None  # avoids reporting every later reconfiguration too
        self.final = None if self.final is None else (0, self.final[1])

    def join(self, events: RangeEvents) -> None:
        """Check the heights and epoch changes that were recorded for the next log range."""
        for event in events:
            if isinstance(event, EpochMembership):
                self.enter_epoch(event)
            else:
                self.close_height(event)


def check_epochs(report: Report, source: Source, epoch_history: EpochHistory) -> None:
    """Add the log's epochs to a report, and verify the approvals stored beside the log."""
    for before, epoch_info in pairwise(epoch_history):
        report.epochs.append(describe_epoch(before, epoch_info, _check_approvals(report, source, before, epoch_info)))


def _check_approvals(
    report: Report, source: Source, before: EpochMembership, epoch_info: EpochMembership
) -> tuple[str, ...] | None:
    data, where = source.approved(before.epoch), f"approvals of epoch {epoch_info.epoch}"
    if data is None or epoch_info.change is None:
        return None
    try:
        approved = decode_decision(data)
    except ProtocolError as error:
        report.findings.add(
            "AUDIT-24", where, f"the approvals cannot be read: {error}", epoch_info.begins - 1, FindingKind.MISSING
        )
        return None
    if approved.change != epoch_info.change:
        report.findings.add(
            "AUDIT-24",
            where,
            "the approvals are for another reconfiguration than the logged one",
            epoch_info.begins - 1,
        )
        return None
    try:
        check_decision(approved, before.members)
    except ProtocolError as error:
        is_short = len(approved.approvals) < before.members.quorum
        shows = FindingKind.MISSING if is_short else FindingKind.BROKEN
        report.findings.add("AUDIT-24", where, str(error), epoch_info.begins - 1, shows)
        return None
    return tuple([approval.name for approval in approved.approvals])


def describe_epoch(
    before: EpochMembership, epoch_info: EpochMembership, approved_by: tuple[str, ...] | None
) -> AuditedEpoch:
    """Summarise how an epoch's members differ from those of the one before."""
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
