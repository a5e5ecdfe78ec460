"""A test whose commitments one operator or one jurisdiction ordered gives at most a lead (Z11)."""

import pytest

from support.audit_ledger import World, make_author, make_single_operator
from support.watermark_ledger import EXAMINER, MAKER, OWNER, begin, broken, measure, states, teach, think

AUTHORS = [make_author(name) for name in (OWNER, MAKER, EXAMINER)]


def judge_student(world, *, grows=False):
    trial, coins, key = begin(world=world)
    if grows:
        world.grow_to_consortium()
    trial.state_model()
    table = measure(teach(key), think("base"), trial)
    trial.log_finding(table, coins)
    return trial.judge(table, coins)


@pytest.mark.parametrize("grows", [False, True], ids=["single operator", "grown since the commitment"])
def test_a_key_that_a_single_operator_logged_gives_a_lead(grows):
    judged = judge_student(make_single_operator(AUTHORS), grows=grows)
    assert (judged.outcome, judged.grade, broken(judged)) == ("linked", "lead", ["Z11"])
    assert "institute-0.example alone ordered log entry" in judged.says


def test_a_key_that_one_country_logged_gives_a_lead():
    judged = judge_student(World(4, AUTHORS, speak=True, waives=True, country="DE"))
    assert (judged.grade, broken(judged)) == ("lead", ["Z11"])


def test_a_key_that_was_committed_after_growth_gives_evidence():
    world = make_single_operator(AUTHORS)
    world.grow_to_consortium()
    judged = judge_student(world)
    assert (judged.grade, states(judged)["Z11"]) == ("evidence", "held")


def test_a_log_that_never_had_the_waiver_has_no_such_rule():
    assert "Z11" not in states(judge_student(World(4, AUTHORS, speak=True)))
