"""Test a suspect's residuals for one copy's weight watermark, and build the finding (WW8 to WW12).

The order of entries, N and the grade are those of the text watermark. This adds the checks of the master and of the
suspect's source, and decides whether the recipient may be named. The caller computes z.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from glasslog.detection.finding_text import describe_copy
from glasslog.detection.watermark.finding import list_result_fields
from glasslog.detection.watermark.hypothesis_testing import (
    Score,
    State,
    SuspectHistory,
    WatermarkResult,
    check_examiner,
    describe_link,
    judge,
    list_owners,
    trace_suspect,
)
from glasslog.detection.watermark.key_commitment_proof import CaseEntry, VerifiedCase
from glasslog.detection.watermark.multiple_testing import LogCounts
from glasslog.encoding.statement import Statement
from glasslog.ledger.timestamps import format_timestamp
from glasslog.predicates.base import Subject
from glasslog.predicates.examiner_results import (
    WEIGHT_WATERMARK_TEST,
    MarkedCopy,
    Method,
    SuspectSource,
    TestedRule,
    WeightWatermarkFinding,
)
from glasslog.predicates.field_types import STATEMENT, TENSORS, Commitment, Organisation, Resource
from glasslog.predicates.weight_watermark import (
    WeightWatermarkCommitment,
    WeightWatermarkDelivery,
    WeightWatermarkPlan,
    WeightWatermarkReceipt,
)
from glasslog.text.quoting import truncate
from glasslog.text.sentences import say


@dataclass(frozen=True, slots=True)
class MeasuredMaster:
    """Everything from the owner that a measurement depends on, and that the plan must therefore fix."""

    root: bytes
    vocabulary: bytes | None
    token_table: str | None
    method: str

    def list_differences(self, plan: WeightWatermarkPlan) -> list[str]:
        """Return the names of the inputs that differ from the plan's."""
        pairs = {
            "master": (self.root, (plan.master.digest or {}).get(TENSORS)),
            "vocabulary": (commit_to(self.vocabulary), plan.vocabulary),
            "token table": (self.token_table, plan.token_table),
            "method": (self.method, plan.method),
        }
        return [name for name, (measured, planned) in pairs.items() if measured != planned]


@dataclass(frozen=True, slots=True)
class WeightInputs:
    """A residual file's header and SHA-256, and the examiner's claims, which are as in ``WatermarkInputs``.

    ``correlate`` returns the residuals' z-score for a key, or None if nothing was measured.
    """

    suspect: bytes
    vocabulary: bytes | None
    master: MeasuredMaster
    digest: bytes
    correlate: Callable[[bytes], float | None] = field(repr=False)
    since: str | None = None
    named: int = 0
    trusted: frozenset[bytes] = frozenset()


class Delivery(NamedTuple):
    """A revealed delivery's entry and recipient, and the entry of a receipt for the same weights."""

    entry: CaseEntry
    recipient: str
    receipt: CaseEntry | None


class WeightResult(NamedTuple):
    """A test's result and the copy that it looked for. ``delivery`` is None unless the recipient may be named."""

    judged: WatermarkResult
    copy: MarkedCopy
    delivery: Delivery | None


def commit_to(digest: bytes | None) -> Commitment | None:
    """Return a SHA-256 digest as a predicate's field."""
    return None if digest is None else Commitment(digest={"sha256": digest})


def evaluate_weights(given: WeightInputs, case: VerifiedCase, counted: LogCounts | None) -> WeightResult:
    """Test residuals against the key from a verified case file; ``counted`` is as for ``evaluate``.

    Raises:
        ProofError: COINS-14 if the case is of a text watermark.
    """
    plan, announced = case.weight_plan, case.announced.predicate
    assert isinstance(announced, WeightWatermarkCommitment), "a case's plan and announcement are of one watermark"
    history = trace_suspect({TENSORS: given.suspect}, given.digest, case, counted)
    own = [check_examiner(case, history.logged, counted), _check_plan(given, case), _check_source(history.logged)]
    judged = judge(
        given, case, counted, history, own, lambda key: None if (z := given.correlate(key)) is None else Score(z)
    )
    copy = MarkedCopy(owner=case.owner, number=announced.number, announced=case.announced.verified.index)
    what = describe_copy(copy, truncate(plan.master.name or case.master.hex()))
    if judged.outcome == "unable":
        return WeightResult(judged, copy, None)
    if judged.outcome != "linked":
        says, limits = say("detection.weights.not-linked", what=what), say("detection.weights.clears-nobody")
        return WeightResult(replace(judged, says=says, does_not_show=limits), copy, None)
    delivery = find_delivery(case, list_owners(case, counted))
    if delivery is not None and (counted is None or not _precedes(delivery.entry, history, judged, given.since)):
        delivery = None
    says = describe_link(case, judged, say("detection.weights.linked", what=what), say("detection.weights.so"))
    copy = replace(copy, delivered=None if delivery is None else delivery.entry.index)
    return WeightResult(replace(judged, says=says, does_not_show=say("finding.weights.caveats")), copy, delivery)


def _check_plan(given: WeightInputs, case: VerifiedCase) -> TestedRule:
    """Check that the owner's inputs are those that it fixed before the key existed (WW9)."""
    if case.plan_index > case.announced.ending:
        note = say("detection.weights.plan.late", leaf=case.plan_index, announced=case.announced.verified.index)
        return TestedRule(rule="COINS-32", state="broken", note=note)
    differences = given.master.list_differences(case.weight_plan)
    state: State = "broken" if differences else "held"
    note = say(f"detection.weights.plan.{state}", leaf=case.plan_index, what=" and ".join(differences))
    return TestedRule(rule="COINS-32", state=state, note=note)


def _check_source(logged: CaseEntry | None) -> TestedRule:
    """Check that the examiner declared, before the reveal, that none of the suspect's files came from the owner."""
    source = _read_source(logged)
    state: State = "unknown" if source is None else "held" if source.independent else "broken"
    note = say(f"detection.weights.source.{state}", source="" if source is None else truncate(source.description))
    return TestedRule(rule="COINS-33", state=state, note=note)


def _read_source(logged: CaseEntry | None) -> SuspectSource | None:
    pending = None if logged is None else logged.predicate
    return pending.source if isinstance(pending, WeightWatermarkFinding) else None


def find_delivery(case: VerifiedCase, owners: Collection[str]) -> Delivery | None:
    """Return the owner's first delivery of this copy in a case file, with a receipt by somebody outside ``owners``."""
    for entry in sorted(case.logged, key=lambda entry: entry.index):
        stated = entry.predicate
        if not isinstance(stated, WeightWatermarkDelivery) or entry.author != case.owner or entry.index <= case.born:
            continue
        if stated.announcement.digest.get(STATEMENT) == case.announced.id:
            receipts = (
                other
                for other in case.logged
                if isinstance(other.predicate, WeightWatermarkReceipt)
                and other.predicate.content_root == stated.content_root
                and other.author not in owners
            )
            return Delivery(entry, stated.recipient, next(receipts, None))
    return None


def _precedes(delivery: CaseEntry, history: SuspectHistory, judged: WatermarkResult, since: str | None) -> bool:
    """Return whether a delivery is known to be older than every sign of the suspect (WW11)."""
    is_dated = any((rule.rule, rule.state) == ("COINS-03", "held") for rule in judged.rules)
    is_first = all(delivery.index < entry.index and delivery.time < entry.time for entry in history.entries)
    return is_dated and is_first and (since is None or format_timestamp(delivery.time)[: len(since)] < since)


def make_weight_pending(
    given: WeightInputs,
    name: str,
    master: Resource,
    source: SuspectSource | None,
    examiner: Organisation,
    program: Resource,
) -> Statement:
    """Build the `pending` finding that commits to a residual file, for every copy of ``master`` at once (WW8).

    Raises:
        DecodeError: PRED-nn, STMT-nn.
    """
    digests = {TENSORS: given.suspect}
    return WeightWatermarkFinding(
        test=WEIGHT_WATERMARK_TEST,
        suspect=Resource(digest=digests),
        reference=master,
        access="weights",
        method=Method(name=given.master.method, program=program),
        outcome="pending",
        grade="nothing",
        measurement=commit_to(given.digest),
        vocabulary=commit_to(given.vocabulary),
        source=source,
        examiner=examiner,
        says=say("finding.watermark.pending"),
        does_not_show=say("finding.watermark.does-not-show.unable"),
    ).statement(Subject(name or "suspect", digests))


def make_weight_finding(
    given: WeightInputs, case: VerifiedCase, result: WeightResult, examiner: Organisation
) -> Statement:
    """Build the finding of a test. It gives the log index of the delivery, and never the recipient (WW11).

    Raises:
        DecodeError: PRED-nn, STMT-nn.
    """
    digests, logged = {TENSORS: given.suspect}, result.judged.logged
    master = Resource(name=case.weight_plan.master.name, digest={TENSORS: case.master, STATEMENT: case.announced.cited})
    return WeightWatermarkFinding(
        test=WEIGHT_WATERMARK_TEST,
        suspect=Resource(digest=digests),
        reference=master,
        access="weights",
        method=Method(name=given.master.method),
        vocabulary=commit_to(given.vocabulary),
        source=_read_source(logged),
        copy=result.copy,
        examiner=examiner,
        **list_result_fields(case, result.judged, given.digest),
    ).statement(Subject((logged and logged.subjects[0].name) or "suspect", digests))
