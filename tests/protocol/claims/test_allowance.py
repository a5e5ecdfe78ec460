"""An audit's cost is proportional to a flood, and the allowance that ensures this harms only the flood's author."""

import random
import sys
from dataclasses import replace
from datetime import date, timedelta

import pytest

from glasslog.claims import Outcome, check_claims
from glasslog.claims.index import allowance
from glasslog.claims.index.allowance import ALLOWANCE
from glasslog.claims.rules.check_dependencies import RecordingChecker
from glasslog.claims.rules.rule_engine import Case
from glasslog.claims.rules.single_pass import SinglePass
from glasslog.claims.rules.verdicts import list_rules
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.field_types import HEAD, ORDER, RECORDS, STATEMENT, TENSORS, Period, Resource
from glasslog.predicates.registry import BY_TYPE, read_statement
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import fixes, subject
from support.floods import JUDGED, KINDS, OWN, Flood, Works, collect, draw_floods, list_floods, tell_story

FEW = 2 * ALLOWANCE
FORMERLY_QUADRATIC = [
    Flood(("models with other licences", "fine-tunes"), is_own=True),
    Flood(("runs", "releases by segment"), is_own=True),
    Flood(("models based on themselves",)),
    Flood(("models with other bases", "summaries"), is_own=True),
    Flood(("identical models", "fine-tunes by ID"), is_own=True),
    Flood(("terms with other assigners", "fine-tunes")),
    Flood(("agreements", "fine-tunes"), is_own=True),
    Flood(("withdrawals of dataset (safety)", "further runs"), is_own=True),
    Flood(("runs", "next segments"), is_own=True),
    Flood(("next segments", "summaries"), is_own=True),
    Flood(("next segments", "exact replays"), is_own=True),
    Flood(("models with other bases", "graded findings"), is_own=True),
]


def log_flood(flood, count):
    victim = Works(model_id=tell_story()[0].id("tuned"))
    return collect((OTHER_LAB, each) for each in flood.statements(count, victim))


def audit(claims):
    return check_claims(claims, tell_story()[1].report)


def count_operations(claims):
    """Count the calls and the executed lines of an audit's rules. Calls alone would miss comprehensions."""
    count, previous = 0, sys.gettrace()

    def trace(_frame, _event, _argument):
        nonlocal count
        count += 1
        return trace

    sys.settrace(trace)
    try:
        audit(claims)
    finally:
        sys.settrace(previous)
    return count


def test_the_floods_have_every_type_and_are_well_formed():
    assert {read_statement(make(OWN, 1)).type_uri() for make in KINDS.values()} == set(BY_TYPE)


FLOODS = dict.fromkeys([*FORMERLY_QUADRATIC, *list_floods(), *draw_floods(1, 10), *draw_floods(2, 30, JUDGED)])


@pytest.mark.parametrize(
    "flood",
    [pytest.param(each, marks=pytest.mark.extended if place else ()) for place, each in enumerate(FLOODS)],
    ids=str,
)
def test_ten_times_the_flood_costs_at_most_twelve_times_as_much(flood, record_property):
    audit(log_flood(flood, 1))  # imports modules, and fills their caches
    few, many = (count_operations(log_flood(flood, count)) for count in (FEW, 10 * FEW))
    record_property("ratio", many / few)
    assert many <= 12 * few


def list_problems(claims, author=None):
    """Return the worst outcome of each rule for each attestation, unless it passes."""
    checks, found = SinglePass(Case(claims.effective(), None), list_rules()), {}
    for claim in claims.by(author).all():
        for rule, instance in checks.check(claim).instances:
            if instance.outcome is Outcome.FAIL:
                found[claim.index, rule] = Outcome.FAIL
            elif instance.outcome is Outcome.UNABLE:
                found.setdefault((claim.index, rule), Outcome.UNABLE)
    return found


def list_problems_without_limit(claims, author=None):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(allowance.LimitedClaims, "over", lambda view: view)
        return list_problems(claims, author)


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.extended) for seed in range(1, 30))])
def test_the_allowance_changes_a_result_only_to_undetermined_and_only_for_the_flooding_author(seed):
    chance = random.Random(seed)
    kinds = [*chance.sample(list(JUDGED)[:24], 3), *chance.sample(list(JUDGED), 2)]
    works = chance.choice([OWN, Works()])
    statements = Flood(tuple(kinds), works is OWN).statements(ALLOWANCE + 6)
    statements += [JUDGED[kind](works, chance.randrange(20)) for kind in chance.sample(list(JUDGED), 25)]
    chance.shuffle(statements)
    claims = collect((OTHER_LAB, each) for each in statements)
    limited, complete = list_problems(claims), list_problems_without_limit(claims)
    for key, _ in limited.items() ^ complete.items():
        assert (limited.get(key), claims.at(key[0]).author) == (Outcome.UNABLE, OTHER_LAB)


def like(step, about=None, **changes):
    story, told = tell_story()
    claim = told.claims.at(story.indices[step])
    return replace(claim.predicate, **changes).statement(about or claim.subjects[0])


def cite(statement):
    return Resource(digest={STATEMENT: statement_id(statement), **statement["subject"][0]["digest"]})


def withdraw(statement, reason):
    target = {STATEMENT: statement_id(statement)}
    return like("withdrawal", Subject("withdrawn", target), target=Resource(digest=target), reason=reason)


def judge(rule, entries):
    return next(result for result in audit(collect(entries)).results if result.rule.name == rule)


def attest_nightly(night):
    day = str(date(2020, 1, 1) + timedelta(night))
    source = like("corpus", subject(RECORDS, "source"), version=day)
    changes = {"issued": day, "collected": Period(start="2020-01-01", end=day), "order_root": fixes(ORDER, night)}
    return [source, like("corpus", version=day, derived_from=(cite(source),), **changes)]


def test_a_nightly_job_keeps_its_result_for_years():
    def list_outcomes(nights):
        entries = [(LAB, each) for night in range(nights) for each in attest_nightly(night)]
        return [(result.rule.name, result.outcome) for result in audit(collect(entries)).results]

    assert list_outcomes(2 * 365) == list_outcomes(1)


@pytest.mark.parametrize("reason", ["superseded", "error"])
def test_a_job_that_withdraws_each_previous_attestation_is_not_accused(reason):
    statements, previous = [], like("corpus")
    for night in range(FEW):
        source, dataset = attest_nightly(night)
        run = like("base-run", subject(HEAD, night), data_order=fixes(ORDER, night))
        statements += [source, dataset, withdraw(previous, reason), run]
        previous = dataset
    entries = [(LAB, each) for each in statements]
    assert judge("withdrawn-used", entries).outcome is Outcome.PASS
    assert list_problems(collect(entries)) == list_problems_without_limit(collect(entries))


def test_one_late_collection_date_among_equal_attestations_contradicts_the_summary():
    entries = [(LAB, each) for night in (*range(FEW), 2_500, *range(FEW)) for each in attest_nightly(night)]
    assert judge("summary-mismatch", entries).outcome is Outcome.FAIL


def vary_base(count):
    return [(LAB, like("base", parameters=number + 1)) for number in range(count)]


def test_an_attestation_beyond_the_allowance_is_not_taken_to_agree():
    restricted = (LAB, like("base", license="CC-BY-NC-4.0"))
    assert judge("licence-widened", vary_base(ALLOWANCE - 1)).outcome is Outcome.PASS
    result = judge("licence-widened", [*vary_base(FEW), restricted, *vary_base(1)])
    assert result.outcome is Outcome.UNABLE
    assert result.kept[0].fact.startswith(f"{LAB} has more than 16 different attestations")


def test_a_flood_erases_no_failure():
    restricted = (LAB, like("base", license="CC-BY-NC-4.0"))
    assert judge("licence-widened", [restricted, *vary_base(FEW)]).outcome is Outcome.FAIL


def test_withdrawing_the_excess_as_errors_restores_the_result():
    withdrawals = [(LAB, withdraw(each, "error")) for _, each in vary_base(FEW)]
    assert judge("licence-widened", [*vary_base(FEW), *withdrawals]).outcome is Outcome.PASS


def test_a_withdrawal_for_cause_counts_beyond_the_allowance():
    entries = vary_base(FEW)
    run = like("tune-run", subject(HEAD, "later"), parent=cite(like("base")))
    entries += [(LAB, withdraw(entries[-3][1], "safety")), (OTHER_LAB, run)]
    assert judge("withdrawn-used", entries).outcome is Outcome.FAIL


def test_only_an_earlier_overflow_by_a_cited_author_affects_a_user():
    terms = [(LAB, like("corpus-terms", license=f"LicenseRef-{number}")) for number in range(FEW)]
    use = (OTHER_LAB, like("base-run", subject(HEAD, "use"), datasets=(cite(like("corpus")),)))
    assert OTHER_LAB in {each.author for each in judge("licence-forbids", [*terms, use]).kept}
    assert OTHER_LAB not in {each.author for each in judge("licence-forbids", [use, *terms]).kept}
    by_third_party = [("lab-3.example", each) for _, each in terms]
    assert judge("licence-forbids", [*by_third_party, use]).outcome is Outcome.PASS


def test_a_model_can_have_any_number_of_customers():
    assert (
        judge("licence-forbids", ((LAB, each) for each in Flood(("agreements", "fine-tunes")).statements(FEW))).outcome
        is Outcome.PASS
    )


def test_a_copy_of_terms_does_not_hide_their_breach():
    terms = KINDS["terms"](Works(), 1)
    use = like("tuned", subject(TENSORS, "use"), base_model=(cite(like("tuned")),))
    assert judge("licence-forbids", [(LAB, terms), (OTHER_LAB, use), (OTHER_LAB, terms)]).outcome is Outcome.FAIL


def test_a_result_does_not_depend_on_what_was_checked_before():
    claims = log_flood(Flood(("models with other bases", "summaries"), is_own=True), ALLOWANCE + 2)
    alone = (
        RecordingChecker(claims.store, claims.epoch_history, claims.examiners).check(at).checked
        for at in claims.store.every()
    )
    assert check_claims(claims, tell_story()[1].report, alone).to_value() == audit(claims).to_value()
