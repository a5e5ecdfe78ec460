"""An audit applies the rules in one pass over the log, with the results that each rule has by itself."""

import random
from collections import Counter
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from glasslog.claims import CUSTODY_RULES, Outcome, Result, check_claims
from glasslog.claims.index import attestation_index
from glasslog.claims.rules.rule_engine import KEPT_MAX, Case, RuleInstance, for_each
from glasslog.claims.rules.single_pass import SinglePass
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun
from support.audit_ledger import LAB
from support.claims_ledger import Step, Story, fixes, subject


@pytest.fixture(scope="module")
def case():
    judgement = Story().tell()
    return Case(judgement.claims.effective(), judgement.report)


def run_in_one_pass(case, rules):
    checks = SinglePass(case, rules)
    return checks.conclude(map(checks.check, case.claims.logged.all()))[0]


def test_every_rule_has_the_result_that_it_has_alone(case):
    rules = list(CUSTODY_RULES.values())
    assert run_in_one_pass(case, rules) == [Result.of(rule, rule.check(case)) for rule in rules]


@given(st.permutations([Release, Model, TrainingRun, Dataset]), st.integers(), st.integers(1, 3 * KEPT_MAX))
def test_the_same_instances_are_listed_when_there_are_too_many(case, kinds, seed, most):
    def check(_case, claim):
        chance = random.Random(f"{seed} {claim.index}")
        for _ in range(chance.randrange(most)):
            yield RuleInstance(chance.choice(list(Outcome)), (claim.index,), f"fact {chance.randrange(2 * KEPT_MAX)}")

    rule = replace(CUSTODY_RULES["step-gap"], check=for_each(*kinds)(check))
    assert run_in_one_pass(case, [rule]) == [Result.of(rule, rule.check(case))]


def test_a_model_that_nothing_refers_to_is_read_once(monkeypatch):
    monkeypatch.setattr(attestation_index, "_CACHED_LEAF_BYTES_MAX", 0)  # the cache would hide a second pass
    model = Model(name="alone", format="safetensors", content_root=fixes(TENSORS, "alone"), license="MIT")
    story = Story().drop("notice").add("alone", Step(LAB, lambda _: (model, subject(TENSORS, "alone"))))
    told, reads = story.tell(), Counter()
    read_leaf = told.claims.store.leaf
    monkeypatch.setattr(told.claims.store, "leaf", lambda index: reads.update([index]) or read_leaf(index))
    check_claims(told.claims, told.report)
    assert reads[story.indices["alone"]] == 1
