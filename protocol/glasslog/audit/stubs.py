"""Collect a copy's stubs and their notices during an audit, and report on them (specs/protocol/withholding.md, WH7)."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable
from dataclasses import replace

from glasslog.audit.log_source import Source, runs_from
from glasslog.audit.report import FindingKind, Findings, Report
from glasslog.crypto.tiles import split_complete_entries
from glasslog.ledger.block import Header
from glasslog.ledger.clock_rule import ClockRuleTracker
from glasslog.ledger.stub import Stub
from glasslog.predicates.network_members import ValidatorRules
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.reconfiguration.epoch_history import EpochHistory
from glasslog.withholding.notices import NOTICES_MAX, Notice, is_explained, read_notice
from glasslog.withholding.withheld_entry import WithheldEntry

STUBS_MAX = 4_096  # in one copy; a hostile one could consist of nothing else
_CLOCK_TYPES = (ValidatorRules.type_uri(), Withdrawal.type_uri())


class StubCollector:
    """The stubs of a scan, and the leaves of the notices about them.

    ``size_findings`` are those about quotas that follow a stub. Its length is not signed, so they count only if it is
    confirmed. A scan that begins at ``start`` also keeps the notices about earlier entries, which may be stubs.
    """

    def __init__(self) -> None:
        self.entries: dict[int, WithheldEntry] = {}
        self.notices: list[tuple[int, bytes]] = []
        self.size_findings = Findings()
        self.start = 0
        self._undated: list[int] = []
        self._counts = Counter[tuple[int, str]]()

    def add(self, index: int, header: Header, place: int, stub: Stub) -> None:
        """Add the stub at a place in a block."""
        self.entries[index] = WithheldEntry(index, header.author, header.first + place, 0, stub)
        self._undated.append(index)

    def date(self, time: int) -> None:
        """Give the stubs of the height that ends now its time."""
        for index in self._undated:
            self.entries[index] = replace(self.entries[index], time=time)
        self._undated.clear()

    def keep_notices(self, leaves: Iterable[tuple[int, bytes]]) -> None:
        """Keep the notices about stubs among some leaves."""
        for index, leaf in leaves:
            notice = read_notice(index, leaf)
            if notice is not None and (notice.says.index in self.entries or notice.says.index < self.start):
                self._counts[notice.says.index, notice.author] += 1
                if self._counts[notice.says.index, notice.author] <= NOTICES_MAX:
                    self.notices.append((index, leaf))

    def adopt(self, entries: Iterable[WithheldEntry], notices: Iterable[tuple[int, bytes]]) -> None:
        """Add what the scan of the next range has collected."""
        self.entries.update((entry.index, entry) for entry in entries)
        self.keep_notices(notices)

    def report(self, report: Report, epochs: EpochHistory) -> None:
        """Add the stubs to a report, with a finding for each that is not explained."""
        about = defaultdict[int, list[Notice]](list)
        for notice in filter(None, (read_notice(*each) for each in self.notices)):
            about[notice.says.index].append(notice)
        validators = {validator.name for epoch in epochs for validator in epoch.members.validators}
        for index, found in self.entries.items():
            is_confirmed = is_explained(index, found.stub, about[index], epochs)
            entry = replace(found, notices=tuple(about[index]), is_explained=is_confirmed)
            report.withheld.append(entry)
            if not is_confirmed:
                fact = f"this copy withholds an entry of {entry.author}, and too few validators confirm what it is"
                report.findings.at_leaf("AUDIT-26", index, fact, FindingKind.UNCONFIRMED)
            if entry.author in validators and entry.may_have_type(_CLOCK_TYPES):
                report.followers = ClockRuleTracker((), 1)  # the entry may have withdrawn a clock declaration (O5)
        if report.has_unexplained_stub:
            report.unchecked.append("quotas and budgets from the first withheld entry on: its length is not confirmed")
            return
        for finding in self.size_findings.kept:
            report.findings.add(finding.rule, finding.where, finding.fact, finding.leaf)


def read_leaf(source: Source, index: int) -> bytes:
    """Return one leaf of a copy, unverified; empty if the copy lacks it."""
    run = next(runs_from(source, index), None) if index < source.size else None
    leaves = [] if run is None or run.first_index != index else split_complete_entries(run.bundle)
    return leaves[0] if leaves else b""
