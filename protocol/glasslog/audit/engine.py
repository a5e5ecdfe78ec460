"""Run an audit: recompute a log from its leaves and signatures, trusting only the trust policy (T8)."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from itertools import combinations
from typing import TYPE_CHECKING, cast

from glasslog.audit.clock_skew import LogClocks, report_clocks
from glasslog.audit.finality import FinalityCheck, check_evidence
from glasslog.audit.leaf_scan import EVIDENCE_MAX, AuditState, LeafScan, ScanAbortedError
from glasslog.audit.listener_groups import SplittableListener
from glasslog.audit.listeners import Listener
from glasslog.audit.log_fork_detection import Comparison, Side, compare, find_earlier
from glasslog.audit.log_source import Archive, LeafRun, Source, estimate_epochs, read_genesis_leaves, runs_from
from glasslog.audit.missing_leaves import downgrade_after_gap
from glasslog.audit.parallel_ranges import (
    RangeProvider,
    RangeResult,
    RangeTask,
    list_membership_hashes,
    runs_until,
    summarise_range,
)
from glasslog.audit.published_checkpoint import CheckpointCheck
from glasslog.audit.reconfigurations import ProposalChain, check_epochs
from glasslog.audit.report import NEVER_CHECKED, NO_ARCHIVE, FindingKind, ProvenEquivocation, Report
from glasslog.audit.tile_check import Tree
from glasslog.consensus.equivocation_evidence import add_caveat, decode_evidence
from glasslog.crypto.tiles import join_entries
from glasslog.encoding.statement import decode_statement
from glasslog.errors import ProtocolError
from glasslog.ledger.entry import StatementEntry, decode_leaf
from glasslog.ledger.independence import EpochLabels
from glasslog.ledger.ledger import Tip
from glasslog.ledger.membership import read_genesis
from glasslog.predicates.misbehaviour import EVIDENCE_TYPE, read_evidence
from glasslog.reconfiguration.epoch_history import EpochMembership

if TYPE_CHECKING:
    from glasslog.trust.policy import Policy


def audit(
    source: Source,
    policy: Policy | None = None,
    *,
    listener: Listener | None = None,
    progress: Callable[[int], None] | None = None,
    ahead: RangeProvider | None = None,
) -> Report:
    """Audit a snapshot of a log, and report its faults instead of raising them.

    ``progress`` is called with the number of audited leaves. ``ahead`` supplies ranges that were audited in parallel or
    earlier; the report is the same, but ``listener`` must then be splittable. Read errors of ``source`` propagate.

    Raises:
        ProofError: POLICY-10 or POLICY-11 if the trust policy is not in the layout that glasslog writes.
    """
    if policy is not None:
        policy.bft()
    run = _AuditRun(source, policy, listener, progress)
    try:
        if ahead is not None:
            run.follow(ahead)
        run.feed(runs_from(source, run.walk.index))
        run.walk.finish(source.size)
    except ScanAbortedError as lost:
        run.report.unchecked.append(f"what follows leaf {run.walk.index}: {lost}")
    else:
        run.finish()
    return run.conclude()


class _AuditRun:
    """An audit in progress: the scan over the leaves and its listeners."""

    def __init__(
        self,
        source: Source,
        policy: Policy | None,
        listener: Listener | None,
        progress: Callable[[int], None] | None,
    ) -> None:
        self.source, self.policy, self._listener, self._progress = source, policy, listener, progress
        self.report = Report(source.label)
        self.tree = Tree(source, self.report.findings)
        self.walk = LeafScan(self.tree, self.report.findings)
        assumed = estimate_epochs(source)
        self.epoch_history = assumed or ()
        self.published = CheckpointCheck(source.checkpoint(), policy, self.tree, self.report, assumed)
        self.clocks = LogClocks()
        self.proposal_chain = ProposalChain(self.report.findings) if self.epoch_history else None
        self.archive = source.archive()
        self.finality = None if self.archive is None else FinalityCheck(self.archive, self.report)
        self.walk.subscribe(self.published, self.clocks)
        self.walk.subscribe(
            *[optional for optional in (self.finality, self.proposal_chain, listener) if optional is not None]
        )

    def feed(self, runs: Iterable[LeafRun]) -> None:
        """Scan these leaves."""
        for run in runs:
            self.walk.feed(run)
            if self._progress is not None:
                self._progress(self.walk.index)

    def follow(self, ahead: RangeProvider) -> None:
        """Reuse each pre-audited range whose start state matches, and scan the others, until the first finding."""
        founding = read_genesis_leaves(self.source)
        try:
            genesis, founders = read_genesis(founding)
        except ProtocolError, IndexError:
            return  # the sequential scan reports what is wrong
        listener = None if self._listener is None else cast("SplittableListener", self._listener).part()
        if listener is not None:
            listener.founded(genesis, founders)
        checkpoint = self.published.checkpoint
        marked = 0 if checkpoint is None else checkpoint.size
        membership_hashes = list_membership_hashes(self.epoch_history or (EpochMembership(founders),))
        task = RangeTask(founding, marked, listener, self.epoch_history)
        ranges = ahead.audit_ranges(task)  # audited while signatures are verified here
        self.feed([LeafRun(0, join_entries(founding))])
        self.walk.conclude_founding()
        founded = self._current_state()
        assert founded is not None, "no audit state exists although the genesis and membership leaves were just read"
        for last, result in ranges:
            if last <= self.walk.index:
                continue  # the previous height already reached that far
            if result is not None and self._continues(result) and self.walk.budgets.can_pay(result.budgets):
                self._adopt(result)
            else:
                self.feed(runs_until(self.source, self.walk.index, last, membership_hashes))
            if self.report.findings.count or self.walk.stubs.size_findings.count:
                return
            state = self._current_state()
            if state is not None and state.edge.size <= marked:
                audited = summarise_range(founded, state, self.walk, self.report, self.clocks.snapshot(), state.closed)
                ahead.keep(audited if self.proposal_chain is None else replace(audited, tip=self.proposal_chain.final))

    def _current_state(self) -> AuditState | None:
        return self.walk.current_state(None if self.finality is None else self.finality.final)

    def _continues(self, result: RangeResult) -> bool:
        """Return whether a range's assumed start state, authors' tips included, equals the audit's current state."""
        assert self.walk.membership is not None, "founded"
        unbegun = Tip(0, self.walk.membership.genesis_hash, 0)
        tips = [(self.walk.frontier.get(author, unbegun), tip) for author, tip in result.assumed.items()]
        return self._current_state() == result.start and all(here == assumed for here, assumed in tips)

    def _adopt(self, result: RangeResult) -> None:
        """Advance to the end of a pre-audited range, and pass its results to the listeners."""
        self.walk.skip(result.end, result.epoch_history, result.tips, result.budgets, result.blocks, result.entries)
        self.walk.keep_evidence(result.evidence)
        self.walk.evidence_left += result.evidence_left
        self.walk.stubs.adopt(result.stubs, result.notices)
        self.report.certificates += result.certificates
        if result.certified[0]:
            self.report.certified, self.report.certified_height = result.certified
        for epoch_info in result.epoch_history:
            for listener in filter(None, (self.finality, self._listener)):
                listener.enter_epoch(epoch_info)
        if self.finality is not None and result.end.final is not None:
            self.finality.final = result.end.final
        if self.proposal_chain is not None:
            self.proposal_chain.join(result.heights)
            self.proposal_chain.final = result.tip or self.proposal_chain.final
        self.clocks.join(result.clocks)
        if result.marked is not None:
            self.published.close_height(result.marked)
        if result.part is not None:
            cast("SplittableListener", self._listener).join(result.part)
        if self._progress is not None:
            self._progress(self.walk.index)

    def finish(self) -> None:
        """Run the checks that need the whole log."""
        self.tree.finish()
        self.published.finish(self.walk.index)
        if self.finality is not None:
            self.finality.finish()

    def conclude(self) -> Report:
        """Complete and return the report."""
        self.report.followers = self.clocks.followers
        self.walk.stubs.report(self.report, self.walk.epoch_history)
        if self.archive is not None and self.walk.membership is not None and not self.walk.is_unread:
            _compare_tips(self.archive, self.walk, self.report)
            if not self.report.has_unexplained_stub:
                _compare_budgets(self.archive, self.walk, self.report)
        check_epochs(self.report, self.source, self.walk.epoch_history)
        downgrade_after_gap(self.report, self.source, self.published.checkpoint, self.walk.ended)
        _fill(self.report, self.walk, self.tree)
        report_clocks(self.report, self.clocks)
        _list_unchecked(self.report, self.published, self.policy, self.finality)
        return self.report


def audit_against(report: Report, source: Source, others: Sequence[Side], policy: Policy) -> None:
    """Compare an audited copy and the others pairwise, and add the results to its report.

    Only the trust policy decides whose signatures count, because a copy's own membership leaves may be forged.
    """
    bft = policy.bft()
    sides = [Side(source.label, source.checkpoint(), source), *others]
    logs = [side.source for side in sides if side.source is not None]
    earlier = find_earlier(sides, bft)
    for first, second in combinations(sides, 2):
        comparison = compare(first, second, bft, logs, earlier)
        report.comparisons.append(comparison)
        where = second.label if first is sides[0] else f"{first.label} and {second.label}"
        if comparison.is_fork:
            report.findings.add("AUDIT-22", where, comparison.fact, comparison.differing_leaf)
        for fact in comparison.votes.contradictions:
            report.findings.add("AUDIT-23", where, fact)
        _note_comparison(report, where, comparison)


def _note_comparison(report: Report, where: str, comparison: Comparison) -> None:
    add_notice, leaf = report.notices.append, comparison.differing_leaf
    if leaf is not None:
        add_notice(f"{where}: the two copies differ from leaf {leaf} on")
    for name in sorted(comparison.votes.unvouched):
        add_notice(f"{where}: a vote key listed for {name} signed both, but {name} never vouched for that key")


def _fill(report: Report, walk: LeafScan, tree: Tree) -> None:
    genesis, membership = walk.genesis, walk.membership
    if genesis is not None and membership is not None:
        report.network, report.origin = genesis.network, genesis.origin
        report.genesis_hash, report.members = membership.genesis_hash, len(membership.members)
        report.labels = EpochLabels.of(walk.epoch_history)
        _check_entered_evidence(report, walk)
    report.size, report.root, report.height = tree.edge.size, tree.edge.root(), walk.height
    report.blocks, report.entries = walk.blocks, walk.entries
    report.sealed = None if walk.last_ending is None else walk.last_ending.time


def _check_entered_evidence(report: Report, walk: LeafScan) -> None:
    """Verify the logged evidence of misbehaviour. A false accusation is only a notice, not a fault of the log."""
    for index, leaf in walk.evidence:
        try:
            entry = decode_leaf(leaf)
            if not isinstance(entry, StatementEntry):
                continue
            statement = decode_statement(entry.statement)
            if statement["predicateType"] != EVIDENCE_TYPE:
                continue
            evidence = decode_evidence(read_evidence(statement))
            check_evidence(evidence, walk.epoch_history)
        except ProtocolError as error:
            report.notices.append(f"leaf {index}: logged as evidence, but proves no misbehaviour: {error}")
        else:
            report.convicted.append(ProvenEquivocation(index, evidence.accused, evidence.fault.value))
            notice = f"leaf {index}: evidence proves {evidence.fault.value} by {evidence.accused}"
            report.notices.append(add_caveat(notice, evidence.fault.value))
    if walk.evidence_left:
        fact = f"{walk.evidence_left} more evidence entries were not checked: the limit is {EVIDENCE_MAX} per author"
        report.notices.append(fact)


def _compare_tips(archive: Archive, walk: LeafScan, report: Report) -> None:
    stated = dict(archive.tips())
    for author in sorted(stated.keys() | walk.frontier.keys()):
        if author not in stated:
            report.findings.add("AUDIT-21", f"tip of {author}", "it is missing", shows=FindingKind.MISSING)
        elif stated[author] != walk.frontier.get(author):
            report.findings.add("AUDIT-21", f"tip of {author}", "the stored tip is not where the author's chain ends")


def _compare_budgets(archive: Archive, walk: LeafScan, report: Report) -> None:
    """Check the stored budgets, by which a node that is restored from this copy would judge the next heights."""
    stated = archive.paid_until()
    computed = {author: use.paid_until for author, use in walk.budgets.uses.items()}
    for author in sorted(stated.keys() | computed.keys()):
        where = f"budget of {author}"
        if author not in stated:
            report.findings.add("AUDIT-21", where, "it is missing", shows=FindingKind.MISSING)
        elif stated[author] != computed.get(author):
            report.findings.add("AUDIT-21", where, "the stored budget does not follow from the author's blocks")


def _list_unchecked(
    report: Report, published: CheckpointCheck, policy: Policy | None, finality: FinalityCheck | None
) -> None:
    add_unchecked = report.unchecked.append
    if policy is None:
        add_unchecked("whose log this is: no policy was given")
    elif published.checkpoint is None:
        add_unchecked("whose log this is: no checkpoint is published here that the policy could confirm")
    if finality is None:
        add_unchecked(NO_ARCHIVE)
    final = max(report.published, report.certified)
    stated = 0 if published.checkpoint is None else published.checkpoint.size
    if report.size > report.published == stated:  # leaves that contradict the checkpoint are a finding instead
        word = "certificate" if report.certified > report.published else "nothing yet"
        count = report.size - report.published
        report.notices.append(f"{count} leaves from {report.published} on are not yet published (final by {word})")
    if finality is not None and report.size > max(final, 1 + report.members):
        report.notices.append(f"leaves from {final} on are shown final by neither certificate nor checkpoint")
    add_unchecked(NEVER_CHECKED)
