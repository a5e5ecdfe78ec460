"""Custody rules: an honest history passes all, and what is sealed, missing or a stranger's word fails none.

Dishonest histories, each with the rule that it fails, are in tests/system/tamperings/histories.py.
"""

from __future__ import annotations

import json
from datetime import UTC, datetime
from functools import partial

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from glasslog.audit import Report, Verdict, audit, audit_against
from glasslog.audit.log_fork_detection import Side
from glasslog.claims import (
    CUSTODY_RULES,
    Claims,
    ClaimsVerdict,
    Judgement,
    Outcome,
    Result,
    Severity,
    SignerVerdict,
    check_claims,
)
from glasslog.claims.index.claim_store import MemoryClaimStore
from glasslog.claims.rules.rule_engine import failed, undetermined
from glasslog.encoding.statement import Statement
from glasslog.ledger.block_body import build_block
from glasslog.ledger.entry import number_entry
from glasslog.ledger.timestamps import day_of, format_timestamp
from glasslog.predicates.base import Predicate, Subject
from glasslog.predicates.field_types import (
    HEAD,
    RECORDS,
    STATEMENT,
    TENSORS,
    Organisation,
    Period,
    Resource,
)
from glasslog.predicates.network_members import CompromiseNotice, SearchIndex, ValidatorRules
from glasslog.predicates.publishers import Admission, Envelope, KeySet
from glasslog.predicates.registry import PREDICATES
from glasslog.predicates.release import Source
from glasslog.predicates.usage_terms_and_reports import Constraint
from glasslog.predicates.usage_terms_and_reports import Rule as Term
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.predicates.withholding import Withholding
from support import claims_ledger as told
from support.audit_ledger import LAB, OTHER_LAB, START, World, make_keys, make_statement
from support.claims_ledger import LAB_ORG, OTHER_ORG, Step, Story, fixes, names, root, subject
from support.example_counts import few
from support.log_forging import leaves_of
from support.predicate_values import predicates, subjects
from system.tamperings.histories import (
    Edit,
    History,
    exact,
    foreign_base,
    make_source,
    mining_reserved,
    other_terms,
    undated,
)


def result_of(judgement: Judgement, rule: str) -> Result:
    return next(one for one in judgement.results if one.rule.name == rule)


@pytest.fixture(scope="module")
def honest() -> Judgement:
    return Story().tell()


def test_honest_history_passes_every_rule(honest: Judgement) -> None:
    outcomes = {one.rule.name: one.outcome for one in honest.results if one.outcome is not Outcome.PASS}
    # No examiner reports evidence in this history, so nothing has to be declared.
    assert outcomes == {"split-view": Outcome.UNABLE, "undeclared-derivation": Outcome.NOT_APPLICABLE}
    assert honest.ledger is Verdict.INTACT
    assert honest.signer is SignerVerdict.KNOWN
    assert honest.consistency is ClaimsVerdict.CONSISTENT


def test_every_rule_applies_to_the_honest_history(honest: Judgement) -> None:
    assert {one.rule.name for one in honest.results} == set(CUSTODY_RULES) - {"relay-rejected"}  # no publishers


@pytest.mark.parametrize(("seconds", "outcome"), [(-1, Outcome.FAIL), (1, Outcome.PASS)])
def test_entry_on_the_day_of_a_theft_is_judged_by_its_second(seconds: int, outcome: Outcome) -> None:
    grown = World()
    withdrawn = Withdrawal(target=names(RECORDS, "d"), reason="superseded", since="2027-03-01")
    grown.add_height([grown.say(LAB, withdrawn.statement(subject(RECORDS, "d")))])
    since = format_timestamp(grown.state.time + 1000 * seconds)
    notice = CompromiseNotice(key=told.key_of(LAB), use="blocks", since=since, cause="theft")
    grown.add_height([grown.say(LAB, notice.statement(Subject(LAB, dict(notice.key.digest))))])
    grown.publish()
    claims = Claims(MemoryClaimStore())
    report = audit(grown.source(), grown.policy, listener=claims)
    assert result_of(check_claims(claims, report), "signed-after-compromise").outcome is outcome


# --- what cannot be said ----------------------------------------------------------------------------

UNDECIDED = [
    History("a run that is not closed", "step-gap", lambda s: s.change("tune-2", closed="continues"), "tune-run"),
    History("a run without segments", "step-gap", lambda s: s.drop("tune-1", "tune-2"), "tune-run"),
    History(
        "parent without content root",
        "parent-mismatch",
        lambda s: s.change("tune-run", parent=undated("base")),
        "tune-run",
    ),
    History(
        "initial weights not committed to",
        "parent-mismatch",
        lambda s: s.change("tune-run", initial_weights=None),
        "tune-run",
    ),
    History(
        "order is a sampler's digest",
        "undeclared-data",
        lambda s: s.change("tune-run", data_order=fixes("sha256", "sampler")),
        "tune-run",
    ),
    History(
        "run not closed at the release",
        "output-mismatch",
        lambda s: s.change("tune-2", closed="checkpoint").about("release", subject(TENSORS, "later")),
        "release",
    ),
    History(
        "run outside the log",
        "output-mismatch",
        lambda s: s.change("release", runs=(names(HEAD, "elsewhere"),)),
        "release",
    ),
    History(
        "segment could not be carried out",
        "replay-diverged",
        lambda s: s.change("replay", outcome="unable", sampled=(exact("unable"),)),
        "replay",
    ),
    History(
        "bar outside the log",
        "bar-after-result",
        lambda s: s.change("evaluation", bar=Resource(digest={STATEMENT: root("no bar")})),
        "evaluation",
    ),
    History(
        "notice of one stranger",
        "signed-after-compromise",
        lambda s: s.by("notice", LAB).change("notice", last_trusted_entry=0),
        "finding",
    ),
    History(
        "notice about nobody's key",
        "signed-after-compromise",
        lambda s: s.change("notice", key=fixes("sha256", "a key")),
        "notice",
    ),
    History(
        "parent model without statement",
        "dangling-reference",
        lambda s: s.change("tune-run", parent=names(TENSORS, "wild")),
        "tune-run",
    ),
    History(
        "prohibition under bounds",
        "licence-forbids",
        lambda s: other_terms(s).change(
            "no",
            prohibitions=(Term(action="train", constraints=(Constraint(left="users", operator="gt", right="1"),)),),
        ),
        "no",
    ),
    History(
        "prohibition logged later, dated back",
        "licence-forbids",
        lambda s: other_terms(s, valid=Period(start="2026-01-01")).move("no", after="tuned"),
        "no",
    ),
    History(
        "licence of one's own", "licence-widened", lambda s: foreign_base(s, "LicenseRef-lab", "Apache-2.0"), "tuned"
    ),
    History(
        "licence in parentheses",
        "licence-widened",
        lambda s: foreign_base(s, "(MIT OR Apache-2.0)", "Apache-2.0"),
        "tuned",
    ),
    History("agreement outside the log", "terms-breached", lambda s: s.drop("agreement"), "usage"),
    History(
        "account of a third",
        "terms-breached",
        lambda s: s.drop("usage-there").change("agreement", assignee=LAB_ORG).by("usage", OTHER_LAB),
        "usage",
    ),
    History(
        "bound that nobody counts",
        "terms-breached",
        lambda s: s.change(
            "agreement",
            permissions=(Term(action="infer", constraints=(Constraint(left="users", operator="lt", right="5"),)),),
        ),
        "usage",
    ),
    History(
        "nothing said of reservations", "reservation-ignored", lambda s: s.change("corpus", reservation=None), "corpus"
    ),
    History(
        "evaluated model of no run",
        "contamination",
        lambda s: s.about("evaluation", subject(TENSORS, "wild")),
        "evaluation",
    ),
    History("segment without operations", "compute-mismatch", lambda s: s.change("tune-1", flop=None), "summary"),
    History(
        "no compute declared, lineage incomplete",
        "compute-mismatch",
        lambda s: s.change("summary", compute=None).change("tune-1", flop=None),
        "summary",
    ),
    History(
        "summary names data outside the log",
        "summary-mismatch",
        lambda s: s.change(
            "summary",
            sources=(
                make_source("crawled"),
                Source(category="synthetic", datasets=(names(RECORDS, "wild"),)),
            ),
        ),
        "summary",
    ),
    History(
        "beacon that is no height's root",
        "beacon-early",
        lambda s: s.change("replay", beacon=Resource(digest={"sha256": root("never")})),
        "replay",
    ),
    History("a seal that stays shut", "unopened-seals", lambda s: s.drop("opening"), "seal"),
]


@pytest.mark.extended
@pytest.mark.parametrize("case", UNDECIDED, ids=str)
def test_what_is_sealed_missing_or_elsewhere_is_unable_and_no_failure(case: History) -> None:
    story = Story()
    case.edit(story)
    judgement = story.tell()
    result = result_of(judgement, case.rule)
    assert result.outcome is Outcome.UNABLE, result.kept
    assert story.indices[case.at] in {index for one in result.kept for index in one.indices}
    assert judgement.signer is SignerVerdict.KNOWN


# --- strangers cannot spoil another's history -------------------------------------------------------


STRANGERS: list[tuple[str, Edit]] = [
    ("step-gap", lambda s: s.copy("false", "tune-2", flop="7").by("false", OTHER_LAB)),
    ("file-drawer", lambda s: s.copy("false", "bar", due="2027-12-31").by("false", OTHER_LAB)),
    ("withdrawn-used", lambda s: s.add("false", Step(OTHER_LAB, told.withdrawal("corpus")), after="corpus-terms")),
    (
        "bar-changed",
        lambda s: (
            s.about("bar", subject(TENSORS, "tuned"))
            .copy("false", "bar", threshold="0.10", due="2028-01-01")
            .by("false", OTHER_LAB)
        ),
    ),
    ("licence-forbids", lambda s: other_terms(s, assignee=Organisation(name="somebody else"))),
    ("licence-forbids", lambda s: other_terms(s, valid=Period(start="2020-01-01", end="2020-12-31"))),
    ("licence-forbids", lambda s: other_terms(s, by=OTHER_LAB).move("no", after="tuned")),
    ("licence-forbids", lambda s: other_terms(s, by=OTHER_LAB, assigner=OTHER_ORG)),
    ("reservation-ignored", lambda s: mining_reserved(s).by("no", OTHER_LAB)),
    ("output-mismatch", lambda s: s.copy("false", "tune-2", number=3).by("false", OTHER_LAB)),
    ("seal-mismatch", lambda s: s.add("false", Step(OTHER_LAB, told.seal_of_lab_1), after="announcement")),
]


@pytest.mark.parametrize(("rule", "edit"), STRANGERS)
def test_what_others_say_does_not_fail_a_history(rule: str, edit: Edit) -> None:
    story = Story()
    edit(story)
    assert result_of(story.tell(), rule).outcome is Outcome.PASS


def test_a_result_without_a_threshold_is_a_note_and_no_gap() -> None:
    story = Story().change("evaluation", comparator=None, threshold=None, passed=None)
    result = result_of(story.tell(), "released-below-bar")
    assert (result.outcome, len(result.notes)) == (Outcome.NOT_APPLICABLE, 1)


def test_agreement_lifts_its_assigner_s_policy() -> None:
    story = other_terms(Story())
    assert result_of(story.tell(), "licence-forbids").outcome is Outcome.FAIL
    story = other_terms(Story())
    allowed = {"kind": "agreement", "assignee": LAB_ORG, "permissions": (Term(action="train"),)}
    story.add("yes", story.steps["corpus-terms"], after="no").change("yes", **allowed)
    assert result_of(story.tell(), "licence-forbids").outcome is Outcome.PASS


def test_quantized_release_of_a_run_s_output_passes() -> None:
    story = Story().about("release", subject(TENSORS, "small")).change("summary", compute="3000")
    small = told.model("small", base_model=(names(TENSORS, "tuned"),), base_model_relation="quantized")
    story.add("small", Step(LAB, small), after="tuned")
    assert result_of(story.tell(), "output-mismatch").outcome is Outcome.PASS


# --- rules about signers and histories ----------------------------------------------------------------


def test_split_view_fails_only_where_another_history_is_shown() -> None:
    one, other = Story(), Story().change("release", version="2")
    judgement = one.tell()
    fork = other.grow()
    report, source = judgement.report, one.world.source()
    audit_against(report, source, [Side("other", fork.note, fork.source())], one.world.policy)
    again = check_claims(judgement.claims, report)
    result = result_of(again, "split-view")
    assert result.outcome is Outcome.FAIL
    assert one.indices["release"] in {index for each in result.kept for index in each.indices}
    assert again.ledger is Verdict.BROKEN
    assert again.consistency is ClaimsVerdict.UNABLE
    same = check_claims(judgement.claims, audited(one, [Side("same", one.world.note, one.world.source())]))
    assert result_of(same, "split-view").outcome is Outcome.PASS


def audited(story: Story, others: list[Side]) -> Report:
    report = audit(story.world.source(), story.world.policy)
    audit_against(report, story.world.source(), others, story.world.policy)
    return report


def test_block_of_nobody_makes_the_signer_unknown() -> None:
    story = Story()
    world = story.grow()
    entry = number_entry(LAB, story.next_number(LAB), make_statement(1))
    tip = world.state.tip(LAB, world.membership.genesis_hash)
    forged = build_block(
        [entry],
        genesis_hash=world.membership.genesis_hash,
        author=LAB,
        seq=tip.seq + 1,
        prev=tip.hash,
        first=tip.next_entry,
        time=START,
        sign=make_keys("stranger.example").author.sign,
    )
    world.forge_height([leaves_of(forged)], [forged.ref])
    claims = Claims(MemoryClaimStore())
    judgement = check_claims(claims, audit(world.source(), world.policy, listener=claims))
    result = result_of(judgement, "author-unadmitted")
    assert result.outcome is Outcome.FAIL
    assert len(world.leaves) - 2 in {index for one in result.kept for index in one.indices}
    assert judgement.signer is SignerVerdict.UNKNOWN
    assert judgement.ledger is Verdict.BROKEN
    assert judgement.consistency is ClaimsVerdict.UNABLE


def test_without_a_policy_the_signer_is_unknown_and_claims_are_judged_all_the_same() -> None:
    world = Story().grow()
    claims = Claims(MemoryClaimStore())
    judgement = check_claims(claims, audit(world.source(), listener=claims))
    assert (judgement.ledger, judgement.signer) == (Verdict.UNABLE, SignerVerdict.UNKNOWN)
    assert judgement.consistency is ClaimsVerdict.CONSISTENT


# --- results ------------------------------------------------------------------------------------------


def test_result_keeps_a_hundred_instances_and_prefers_failures() -> None:
    result = Result(CUSTODY_RULES["step-gap"])
    for index in range(150):
        result.add(undetermined("cannot be said", index))
    for index in range(20):
        result.add(failed("is wrong", index))
    assert result.outcome is Outcome.FAIL
    assert len(result.kept) == 100
    assert sum(one.outcome is Outcome.FAIL for one in result.kept) == 20
    assert result.counts == {Outcome.PASS: 0, Outcome.FAIL: 20, Outcome.UNABLE: 150, Outcome.NOT_APPLICABLE: 0}


def test_only_critical_and_major_failures_weigh() -> None:
    story = Story().change("tuned", license=None).copy("taken", "base").by("taken", OTHER_LAB)
    assert story.tell().consistency is ClaimsVerdict.CONSISTENT


def test_rules_come_by_severity_and_say_what_they_show(honest: Judgement) -> None:
    order = list(Severity)
    places = [order.index(one.rule.severity) for one in honest.results]
    assert places == sorted(places)
    value = honest.to_value()
    json.dumps(value)
    for one in honest.results:
        said = (one.rule.holds, one.rule.cites, one.rule.shows, one.rule.does_not_show)
        assert all(said), one.rule.name
        assert one.rule.shows.endswith(".")
        assert one.rule.does_not_show.endswith((".", "?"))


@given(st.integers(0, 253_402_300_799_999))
def test_day_of_a_time_is_the_calendar_s(time: int) -> None:
    assert day_of(time) == datetime.fromtimestamp(time // 1000, UTC).strftime("%Y-%m-%d").zfill(10)


# --- any history at all -------------------------------------------------------------------------------


@pytest.mark.extended
@settings(max_examples=few(60), suppress_health_check=[HealthCheck.too_slow])
@given(st.data())
def test_history_in_any_order_and_part_is_judged(data: st.DataObject) -> None:
    """Statements left out and in any order: every rule comes to something, and the same twice."""
    story = Story()
    order = data.draw(st.permutations(list(story.steps)))
    kept = order[: data.draw(st.integers(0, len(order)))]
    sealed = ("seal", "announcement", "opening")
    story.steps = {name: story.steps[name] for name in kept if name not in sealed}
    first = story.tell()
    again = check_claims(first.claims, first.report)
    assert first.to_value() == again.to_value()


def say(statement: Statement, _: Story) -> Statement:
    return statement


@pytest.mark.extended
@settings(max_examples=few(60), suppress_health_check=[HealthCheck.too_slow])
@given(st.lists(st.tuples(predicates(PREDICATES), subjects, st.sampled_from((LAB, OTHER_LAB))), max_size=12))
def test_any_statements_are_judged(said: list[tuple[Predicate, list[Subject], str]]) -> None:
    story = Story()
    statements = [(author, one.statement(*about)) for one, about, author in said]
    story.steps = {str(at): Step(author, partial(say, statement)) for at, (author, statement) in enumerate(statements)}
    judgement = story.tell()
    uncounted = (ValidatorRules, SearchIndex, Withholding, Admission, KeySet, Envelope)
    assert len(judgement.claims) == sum(not isinstance(one, uncounted) for one, _, _ in said)
    json.dumps(judgement.to_value())
