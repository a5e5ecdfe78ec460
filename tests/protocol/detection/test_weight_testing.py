"""The weight watermark's checks, N and recipient, on an audited log (WW8 to WW11).

A suspect is a z-score for one key: real residuals are tested through the commands.
"""

from __future__ import annotations

import math
from dataclasses import replace
from functools import partial
from hashlib import sha256
from typing import Any

import pytest

from glasslog.bundle.disclosure import open_bundle
from glasslog.claims.disputes.watermark_test_inputs import count_attempts, prove_entry
from glasslog.detection.grading import count_tries, recompute_grade
from glasslog.detection.watermark.g_value_scoring import derive_key
from glasslog.detection.watermark.hypothesis_testing import WatermarkInputs, evaluate
from glasslog.detection.watermark.key_commitment_proof import CaseFile, VerifiedCase, open_case
from glasslog.detection.watermark.multiple_testing import SUSPECTS
from glasslog.detection.watermark.weight_testing import (
    MeasuredMaster,
    WeightInputs,
    WeightResult,
    commit_to,
    evaluate_weights,
    make_weight_finding,
    make_weight_pending,
)
from glasslog.encoding.statement import Statement, encode_statement
from glasslog.errors import MissingError, ProofError
from glasslog.ledger.timestamps import format_timestamp
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.examiner_results import SuspectSource, WeightWatermarkFinding
from glasslog.predicates.field_types import SEALED, STATEMENT, TENSORS, Commitment, Organisation, Resource
from glasslog.predicates.watermark import WatermarkCommitment
from glasslog.predicates.weight_watermark import (
    WeightWatermarkCommitment,
    WeightWatermarkDelivery,
    WeightWatermarkPlan,
    WeightWatermarkReceipt,
)
from glasslog.sealing.commitments import Opening
from support.audit_ledger import seed
from support.graded_findings import CAVEATS
from support.watermark_ledger import (
    EXAMINER,
    INSTITUTE,
    MAKER,
    OWNER,
    SECRET,
    SUSPECT,
    Trial,
    broken,
    measure,
    states,
    think,
)

MASTER = MeasuredMaster(seed("master"), seed("vocabulary"), "embed.weight", "method-1")
NAMED = Resource(name="master", digest={TENSORS: MASTER.root})
PLAN = WeightWatermarkPlan(
    master=NAMED,
    vocabulary=commit_to(MASTER.vocabulary),
    token_table="embed.weight",
    method="method-1",
    strength="0.01",
).statement(Subject("master", {TENSORS: MASTER.root}))
MIRROR = SuspectSource(description="a public mirror", independent=True)
RECIPIENT, BY = "Acme Research", Organisation(name="Audit House")


class Leak(Trial):
    """A log in which the owner has the key of copy 1, and the suspect depends on that copy."""

    def __init__(self, *, owner: str = OWNER, is_plan_late: bool = False, z: float | None = 162.00009) -> None:
        super().__init__()
        self.owner, self.opened = owner, list[tuple[int, Opening]]()
        if owner != OWNER:
            self.admit(owner)
        self.draw()
        if not is_plan_late:
            self.say(owner, PLAN)
        self.announcement = self.announce_copy(SECRET, 1)
        root = self.world.state.root
        key = derive_key(SECRET, root, self.draw())
        if is_plan_late:
            self.say(owner, PLAN)
        self.given = WeightInputs(SUSPECT, None, MASTER, seed("residuals"), lambda tried: z if tried == key else 0.0)

    def announce_copy(self, secret: bytes, number: int, plan: Statement = PLAN) -> bytes:
        sealed = {SEALED: self.seal(secret, author=self.owner)}
        statement = WeightWatermarkCommitment(
            secret=Commitment(digest=sealed),
            plan=Resource(digest={STATEMENT: statement_id(plan)}),
            institute=INSTITUTE,
            use="weights",
            number=number,
        ).statement(Subject("secret", sealed))
        self.say(self.owner, statement)
        return statement_id(statement)

    def deliver(self, author: str | None = None, announcement: bytes | None = None, root: bytes = SUSPECT) -> int:
        named = {STATEMENT: announcement or self.announcement}
        delivery = WeightWatermarkDelivery(
            announcement=Commitment(digest=named), content_root=Commitment(digest={TENSORS: root}), recipient=RECIPIENT
        )
        return self._seal_for_case(delivery.statement(Subject("announcement", named)), author or self.owner)

    def confirm(self, author: str, root: bytes = SUSPECT) -> int:
        receipt = WeightWatermarkReceipt(content_root=Commitment(digest={TENSORS: root}))
        return self._seal_for_case(receipt.statement(Subject("copy", {TENSORS: root})), author)

    def _seal_for_case(self, statement: Statement, author: str) -> int:
        _, opening, index = self.seal_statement(statement, author)
        self.opened.append((index, opening))
        return index

    def commit(self, source: SuspectSource | None = MIRROR, author: str = EXAMINER, **changes: Any) -> int:
        given = replace(self.given, **changes)
        return self.say(author, make_weight_pending(given, "suspect", NAMED, source, BY, Resource(name="glasslog")))

    def reveal(self) -> VerifiedCase:
        claims = self.hear()
        case, prove = self.make_case(self.announcement, claims), partial(prove_entry, claims, self.world.reader())
        opened = [open_bundle(prove(index), opening) for index, opening in self.opened]
        return open_case(replace(case, logged=(*case.logged, *opened)), self.world.policy)

    def test(self, case: VerifiedCase | None = None, **changes: Any) -> WeightResult:
        case = case or self.reveal()
        counted = count_attempts(self.hear(), case, {TENSORS: SUSPECT}, {})
        return evaluate_weights(replace(self.given, **changes), case, counted)


def make_leak(source: SuspectSource | None = MIRROR, **options: Any) -> Leak:
    leak = Leak(**options)
    leak.deliver()
    leak.state_model()
    leak.commit(source)
    return leak


def test_a_leak_is_evidence_and_its_finding_never_has_the_recipient() -> None:
    leak = make_leak()
    case = leak.reveal()
    result = leak.test(case)
    assert (result.judged.grade, set(states(result.judged).values())) == ("evidence", {"held"})
    assert result.delivery is not None
    assert result.delivery.recipient == RECIPIENT
    assert f"copy 1 of “master”, which {OWNER} watermarked after log index" in result.judged.says
    assert all(caveat in result.judged.does_not_show for caveat in CAVEATS)
    statement = make_weight_finding(leak.given, case, result, BY)
    assert RECIPIENT.encode() not in encode_statement(statement)
    finding = WeightWatermarkFinding.read(statement)
    assert finding.copy is not None
    assert finding.copy.delivered == result.delivery.entry.index
    supported = recompute_grade(finding)
    assert (supported.grade, supported.faults) == ("evidence", ()), "rounding a large z must not overstate the bound"
    assert supported.log10_bound == pytest.approx(math.log10(SUSPECTS) - 162**2 / 2 / math.log(10), abs=0.01)


@pytest.mark.parametrize(
    "other",
    [
        {"root": seed("other")},
        {"vocabulary": seed("other")},
        {"vocabulary": None},
        {"token_table": "head"},
        {"method": "2"},
    ],
)
def test_another_master_or_vocabulary_gives_no_test(other: dict[str, Any]) -> None:
    judged = make_leak().test(master=replace(MASTER, **other)).judged
    assert (judged.outcome, broken(judged), judged.lean) == ("unable", ["COINS-32"], None)


def test_a_plan_later_than_the_beacon_gives_no_test() -> None:
    judged = make_leak(is_plan_late=True).test().judged
    assert (judged.outcome, broken(judged)) == ("unable", ["COINS-32"])


def test_changed_residuals_give_no_test() -> None:
    judged = make_leak().test(digest=seed("changed")).judged
    assert (judged.outcome, broken(judged)) == ("unable", ["COINS-01"])


def test_a_suspect_logged_after_the_opening_gives_no_test() -> None:
    leak = Leak()
    case = leak.reveal()
    leak.state_model()
    leak.commit()
    judged = leak.test(case).judged
    assert (judged.outcome, broken(judged)) == ("unable", ["COINS-01", "COINS-04"])


def test_a_logged_finding_opens_the_secret_for_a_later_case_too() -> None:
    leak = Leak()
    case = leak.reveal()
    leak.say(EXAMINER, make_weight_finding(replace(leak.given, suspect=seed("earlier")), case, leak.test(case), BY))
    leak.state_model()
    leak.commit()
    assert broken(leak.test().judged) == ["COINS-01", "COINS-04"]


@pytest.mark.parametrize(("source", "state"), [(replace(MIRROR, independent=False), "broken"), (None, "unknown")])
def test_files_from_the_owner_or_of_no_stated_source_give_a_lead(source: SuspectSource | None, state: str) -> None:
    leak = make_leak(source)
    case = leak.reveal()
    leak.commit(MIRROR)  # too late: the examiner knows the key
    judged = leak.test(case).judged
    assert (judged.grade, states(judged)["COINS-33"]) == ("lead", state)


def test_the_source_can_be_stated_until_the_reveal() -> None:
    leak = make_leak(None)
    leak.commit(MIRROR)
    assert leak.test().judged.grade == "evidence"


def test_the_owners_own_measurement_is_a_lead() -> None:
    leak = Leak()
    leak.state_model()
    leak.commit(author=OWNER)
    judged = leak.test().judged
    assert (judged.grade, broken(judged)) == ("lead", ["COINS-05"])


@pytest.mark.parametrize(("z", "outcome"), [(None, "unable"), (4.0, "not-linked")])
def test_without_a_link_nobody_is_named(z: float | None, outcome: str) -> None:
    result = make_leak(z=z).test()
    assert (result.judged.outcome, result.delivery, result.copy.delivered) == (outcome, None, None)
    assert (
        "nothing was measured" if z is None else "clears nobody"
    ) in result.judged.says + result.judged.does_not_show


@pytest.mark.parametrize("fault", ["late", "other author", "other copy", "undated", "older by the examiner's date"])
def test_the_recipient_is_omitted_unless_the_delivery_is_older_than_the_suspect(fault: str) -> None:
    leak, since = Leak(), None
    if fault == "late":
        leak.state_model()
    if fault == "older by the examiner's date":
        leak.draw()
        since = format_timestamp(leak.world.state.time)
    leak.deliver(MAKER if fault == "other author" else None, seed("other") if fault == "other copy" else None)
    if fault != "undated":
        leak.state_model()
    leak.commit()
    result = leak.test(since=since)
    assert (result.judged.grade, result.delivery) == ("lead" if fault == "undated" else "evidence", None)
    assert result.copy.delivered is None


def test_a_receipt_counts_only_for_the_delivered_weights_and_does_not_date_them() -> None:
    leak = Leak()
    leak.deliver()
    leak.confirm(OWNER)
    leak.confirm(MAKER, seed("other weights"))
    index = leak.confirm(MAKER)
    leak.state_model(author=INSTITUTE)
    leak.commit()
    case = leak.reveal()
    result = leak.test(case)
    assert result.delivery is not None
    assert result.delivery.receipt is not None
    assert result.delivery.receipt.index == index
    assert MAKER.encode() not in encode_statement(make_weight_finding(leak.given, case, result, BY))


def test_n_counts_every_copy_and_measurement_but_no_text_secret() -> None:
    leak = make_leak()
    leak.announce_copy(seed("second"), 2)
    leak.announce_copy(seed("third"), 1, leak.plan.statement(Subject("another master", {TENSORS: seed("another")})))
    leak.announce_many(5, OWNER)
    leak.commit(digest=seed("with another vocabulary"))
    assert count_tries(leak.test().judged.tries) == 3 * 2 * SUSPECTS
    text = leak.announce(leak.seal(seed("text")))
    leak.draw()
    assert count_attempts(leak.hear(), leak.open(text), {}, {}).statements == 6


def test_a_secret_that_was_announced_for_another_use_is_not_testable() -> None:
    """WW10: otherwise an owner could keep most of its keys out of N."""
    leak = make_leak()
    honest, sealed = leak.make_case(leak.announcement), {SEALED: leak.seal(seed("hidden"))}
    mislabelled = WatermarkCommitment(
        secret=Commitment(digest=sealed), plan=Resource(digest={STATEMENT: statement_id(PLAN)}), use="text"
    ).statement(Subject("secret", sealed))
    index = leak.say(OWNER, mislabelled)
    with pytest.raises(MissingError, match="does not have the plan"):
        leak.make_case(statement_id(mislabelled))
    bundle = prove_entry(leak.hear(), leak.world.reader(), index)
    with pytest.raises(ProofError, match="not a plan for the announced use"):
        open_case(CaseFile(honest.plan, bundle, honest.secret), leak.world.policy)
    table = measure(think("a model"), think("base"), leak)
    with pytest.raises(ProofError, match="the case is of a weight watermark"):
        evaluate(WatermarkInputs(table, sha256(table.encode()).digest()), leak.reveal(), None)
    text = leak.announce(leak.seal(seed("text")))
    leak.draw()
    with pytest.raises(ProofError, match="but the case is not"):
        evaluate_weights(leak.given, leak.open(text), None)


def test_a_publishers_copy_is_evidence_only_if_the_examiner_trusts_it() -> None:
    leak = make_leak(owner=f"acme@{OWNER}")
    doubted = leak.test()
    assert (doubted.judged.grade, states(doubted.judged)["PB13"]) == ("lead", "unknown")
    trusted = leak.test(trusted=frozenset([leak.publishers[leak.owner].id]))
    assert (trusted.judged.grade, trusted.delivery is not None) == ("evidence", True)
