"""Report wrong clocks in an audit, as notices and never as faults (specs/protocol/auditing.md; times.md, O5 and O6).

A clock that is wrong for a year affects a million blocks, so each author gets one notice, with the count and the worst
case.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from math import isinf
from typing import NamedTuple

from glasslog.audit.listeners import AuditedBlock, ClosedHeight, Listener
from glasslog.audit.report import ClockFinding, Report
from glasslog.bundle.verifier import Finalizer
from glasslog.ledger.clock_rule import ClockRuleTracker
from glasslog.ledger.entry import Genesis
from glasslog.ledger.membership import Membership
from glasslog.ledger.timestamps import (
    BY_OPERATOR,
    DATE_WITHIN_SECONDS,
    ClockDeclaration,
    Voting,
    read_clock_declaration,
)
from glasslog.reconfiguration.epoch_history import EpochMembership
from glasslog.text.durations import format_duration

AHEAD_SECONDS = 40  # more than a bounded date and an honest author's clock can differ
APART_SECONDS = 20  # between cosignatures: 10 s, plus 10 s for one that is not yet renewed on an idle log (L9)
_LEADS_MAX = 100  # authors that are listed
_RANGES_MAX = 3


class ClockLead(NamedTuple):
    """An author's blocks dated later than the heights that contain them: count, largest lead in ms, and its leaf."""

    blocks: int
    most: int
    leaf: int


class ClockReader(Listener):
    """An audit listener for one log range that collects clock-rule declarations and blocks dated in the future."""

    def __init__(self, validators: Sequence[str] = ()) -> None:
        self.declarations: list[
            tuple[int, ClockDeclaration | Voting]
        ] = []  # each with the index of its height-end leaf
        self.leads: dict[str, ClockLead] = {}
        self._validators = frozenset(validators)
        self._open: list[ClockDeclaration] = []
        self._blocks: list[tuple[str, int, int]] = []  # of the open height: author, time, first leaf

    def founded(self, genesis: Genesis, membership: Membership) -> None:
        """Record the first epoch's validators."""
        del genesis
        self._validators = frozenset(validator.name for validator in membership.validators)

    def enter_epoch(self, epoch_info: EpochMembership) -> None:
        """Record the new epoch's validators and quorum size."""
        self._validators = frozenset(epoch_info.voting.validators)
        self.declarations.append((epoch_info.begins - 1, epoch_info.voting))

    def take_block(self, block: AuditedBlock) -> None:
        """Record a block's time and any clock-rule declarations in it."""
        self._blocks.append((block.header.author, block.header.time, block.first_index))
        if block.header.author in self._validators:
            self._open += filter(None, map(read_clock_declaration, block.entries))

    def close_height(self, closed: ClosedHeight) -> None:
        """Compare the blocks' times with their height's time, and apply the height's clock-rule declarations."""
        self.declarations += [(closed.index, declaration) for declaration in self._open]
        if closed.ending is not None:
            for author, time, leaf in self._blocks:
                if time - closed.ending.time > 1000 * AHEAD_SECONDS:
                    self._lead(author, ClockLead(1, time - closed.ending.time, leaf))
        self._open, self._blocks = [], []

    def _lead(self, author: str, lead: ClockLead) -> None:
        known = self.leads.get(author, ClockLead(0, 0, 0))
        worst = lead if lead.most > known.most else known
        self.leads[author] = ClockLead(known.blocks + lead.blocks, worst.most, worst.leaf)


class LogClocks(ClockReader):
    """The clock observations of a whole log, read directly or merged from ranges in log order."""

    def __init__(self) -> None:
        super().__init__()
        self.followers = ClockRuleTracker((), 1)

    def founded(self, genesis: Genesis, membership: Membership) -> None:
        """Record the first epoch's validators and quorum size."""
        super().founded(genesis, membership)
        self.followers = ClockRuleTracker(self._validators, membership.quorum)

    def close_height(self, closed: ClosedHeight) -> None:
        """Process a height that the main audit scanned itself, rather than a worker."""
        super().close_height(closed)
        self._settle()

    def enter_epoch(self, epoch_info: EpochMembership) -> None:
        """Process an epoch change that the main audit scanned itself, rather than a worker."""
        super().enter_epoch(epoch_info)
        self._settle()

    def join(self, reader: ClockReader) -> None:
        """Merge the observations of the next range."""
        self.declarations += reader.declarations
        self._settle()
        for author, lead in reader.leads.items():
            self._lead(author, lead)

    def snapshot(self) -> ClockReader:
        """Return all observations so far as one range, to save for a later audit."""
        reader = ClockReader()
        reader.declarations, reader.leads = list(self.followers.changes), dict(self.leads)
        return reader

    def _settle(self) -> None:
        for index, declaration in self.declarations:
            if isinstance(declaration, Voting):
                self._validators = frozenset(declaration.validators)
            self.followers.add(index, declaration)
        self.declarations = []


def report_clocks(report: Report, clocks: LogClocks) -> None:
    """Add the clock notices to a report, unless the log is broken or incomplete."""
    if not report.is_whole:
        return
    leads = sorted(clocks.leads.items())
    report.clocks += [_note_lead(report, author, lead) for author, lead in leads[:_LEADS_MAX]]
    if len(leads) > _LEADS_MAX:
        count = len(leads) - _LEADS_MAX
        fact = f"blocks of {count} more authors are dated over {AHEAD_SECONDS} s after their heights"
        report.clocks.append(ClockFinding("CLOCK-02", "blocks", None, fact))
    report.clocks += _note_cosigners(report.finalized_by)
    report.clocks.append(_note_dates(report, clocks.followers))


def _note_lead(report: Report, author: str, lead: ClockLead) -> ClockFinding:
    count = "1 block states" if lead.blocks == 1 else f"{lead.blocks} blocks state"
    most = format_duration(lead.most // 1000)
    fact = f"{count} a time over {AHEAD_SECONDS} s after their height's, at most {most} (leaf {lead.leaf})"
    cause = f"the clock of {author} was ahead"
    if not (date := report.date(lead.leaf, 0)).is_bounded:
        cause += f", or the {'operator' if date.is_operators else 'leader'} gave the height too early a time"
    return ClockFinding("CLOCK-02", author, lead.leaf, f"{fact}: {cause}")


def _note_cosigners(signers: Sequence[Finalizer]) -> list[ClockFinding]:
    first = min(signers, key=lambda signer: signer.time, default=None)
    late = [signer for signer in signers if first is not None and signer.time - first.time > APART_SECONDS]
    if first is None or not late:
        return []
    named = ", ".join(f"{signer.name} {format_duration(signer.time - first.time)}" for signer in late)
    fact = f"dated after {first.name}, the first: {named}. They signed later, or a clock is wrong"
    return [ClockFinding("CLOCK-03", "checkpoint", None, fact)]


def _note_dates(report: Report, followers: ClockRuleTracker) -> ClockFinding:
    """Describe whose clocks date the entries: a single operator's, and after it the validators'."""
    until = followers.single_until
    if isinf(until):
        return ClockFinding("CLOCK-04", "dates", None, f"{BY_OPERATOR}, which nobody else checks")
    note = _note_bounds(report, followers)
    return replace(note, fact=f"{BY_OPERATOR} up to leaf {until - 1}; later ones {note.fact}") if until else note


def _note_bounds(report: Report, followers: ClockRuleTracker) -> ClockFinding:
    """Describe the log ranges in which entries' dates have a proven lower bound, not just the proposer's claim."""
    ranges = followers.bounded
    if not report.is_confirmed:
        fact = "are only claimed by the leaders: no trust policy confirms these validators"
        return ClockFinding("CLOCK-04", "dates", None, fact)
    if not ranges:
        declared = f"{len(followers.declared)} validators have declared the clock rule"
        fact = f"claimed by the leaders: {declared}, and {followers.quorum} are needed"
        return ClockFinding("CLOCK-04", "dates", None, fact)
    spans = [f"from leaf {first} on" if last is None else f"from leaf {first} to {last}" for first, last in ranges]
    earlier = f"in {len(spans) - _RANGES_MAX} earlier ranges, " if len(spans) > _RANGES_MAX else ""
    where = earlier + ", ".join(spans[-_RANGES_MAX:])
    fact = f"within {DATE_WITHIN_SECONDS} s {where}; others are claimed by the leaders"
    return ClockFinding("CLOCK-04", "dates", ranges[-1][0], fact)
