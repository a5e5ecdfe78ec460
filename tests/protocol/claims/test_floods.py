"""Many attestations about one model cost an audit or an assessment in proportion to their number."""

import gc
import sys
from collections import Counter
from dataclasses import replace
from itertools import combinations

import pytest

from glasslog.claims import Outcome, check_claims
from glasslog.claims.assessment.model_assessment import assess
from glasslog.claims.index.weights_attribution import resolve
from glasslog.claims.rules.rule_engine import KEPT_MAX
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.field_types import HEAD, ORDER, RECORDS, STATEMENT, TENSORS, Quantity, Resource
from glasslog.predicates.model import Model
from glasslog.predicates.training import TrainingRun
from glasslog.predicates.withdrawal import Withdrawal
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import evidence, fixes, names, root, subject
from support.floods import collect, tell_story

FEW = 34


def repeat(step, number, about=None, **changes):
    """Return another attestation like one of the honest history, with an ID of its own."""
    story, told = tell_story()
    claim = told.claims.at(story.indices[step])
    return replace(claim.predicate, **changes).statement(about or replace(claim.subjects[0], name=f"copy {number}"))


def cite(statement):
    return Resource(digest={STATEMENT: statement_id(statement)})


def withdraw(target, number, reason):
    return Withdrawal(target=target, reason=reason, since="2027-01-01").statement(Subject(str(number), target.digest))


def claim(number):
    return repeat("tuned", number, name=f"claim {number}")


def descendant(number, base):
    return repeat("tuned", number, subject(TENSORS, number), content_root=fixes(TENSORS, number), base_model=(base,))


def finding(number):
    predicate, about = evidence("tuned", "base")(tell_story()[0])
    return predicate.statement(replace(about, name=str(number)))


def report_usage(number):
    side = ("usage", "usage-there")[number % 2]
    return repeat(side, number, volumes=(Quantity(unit="requests", amount=str(500 + number)),))


def train(number, **changes):
    return repeat("tune-run", number, subject(HEAD, number), **changes)


def pipeline(number):
    """Attest the corpus again, train on it, and publish the result."""
    run, weights = fixes(HEAD, number), subject(TENSORS, number)
    model = descendant(number, names(TENSORS, "base"))
    return [
        repeat("corpus", number),
        train(number),
        repeat("base-1", number, weights, run=run, previous_head=run, params_root=fixes(TENSORS, number)),
        model,
        repeat("evaluation", number, weights),
        repeat("summary", number, weights, compute="2000"),
        repeat("release", number, weights, version=str(number), model=cite(model), runs=(names(HEAD, number),)),
    ]


def release_run(number, *, has_base=True):
    """Release the first author's weights as the output of a run that no other release names."""
    step = "tuned" if has_base else "base"
    changes = {"version": str(number), "model": tell_story()[0].ref(step), "runs": (names(HEAD, number),)}
    return repeat("release", number, subject(TENSORS, step), **changes)


def across(attest, refer):
    """Return a flood in which one author attests, and withdraws once, while the other one refers to the digest."""
    return lambda n: [refer(n)] if n % 2 else [attest(n), *([withdraw(cite(attest(2)), n, "error")] if n == 8 else [])]


TUNED, CORPUS = names(TENSORS, "tuned"), names(RECORDS, "corpus")
BY_DIGEST = {
    "base models": (claim, lambda n: descendant(n, TUNED)),
    "parents": (claim, lambda n: train(n, parent=TUNED)),
    "training data": (lambda n: repeat("corpus", n), train),
    "reordered data": (
        lambda n: repeat("corpus", n, order_root=fixes(ORDER, n)),
        lambda n: train(n, data_order=fixes(ORDER, n)),
    ),
    "source data": (lambda n: repeat("corpus", n), lambda n: repeat("holdout", n, derived_from=(CORPUS,))),
    "runs": (lambda n: repeat("tune-run", n), lambda n: repeat("release", n, version=str(n))),
}
FLOODS = {
    "claims": lambda n: [claim(n)],
    "claims with releases": lambda n: [claim(n), repeat("release", n, version=str(n), model=cite(claim(n)))],
    "withdrawn claims": lambda n: [claim(n), withdraw(cite(claim(n)), n, "safety")],
    "retracted claims": lambda n: [claim(n), withdraw(cite(claim(n)), n, "error")],
    "claims with descendants": lambda n: [claim(n), descendant(n, cite(claim(n)))],
    "claims with findings": lambda n: [claim(n), finding(n)],
    "withdrawals": lambda n: [withdraw(TUNED, n, "safety")],
    "retractions": lambda n: [withdraw(TUNED, n, "error")],
    "findings": lambda n: [finding(n), repeat("finding", n)],
    "descendants": lambda n: [descendant(n, TUNED)],
    "further training": lambda n: [repeat("tune-run", n, subject(HEAD, n), parent=TUNED)],
    "releases": lambda n: [repeat("release", n, version=str(n))],
    "releases of unlogged runs": lambda n: [release_run(n)],
    "releases of different runs": lambda n: [train(n), release_run(n)],
    "base releases of unlogged runs": lambda n: [release_run(n, has_base=False)],
    "base releases of different runs": lambda n: [train(n), release_run(n, has_base=False)],
    "pipelines": pipeline,
    **{f"own {name}": lambda n, pair=pair: [make(n) for make in pair] for name, pair in BY_DIGEST.items()},
    **{f"another's {name}": across(*pair) for name, pair in BY_DIGEST.items()},
    "usage reports": lambda n: [report_usage(n)],
    **{
        f"copies of {step}": lambda n, step=step: [repeat(step, n)]
        for step in ("corpus", "corpus-terms", "tune-run", "tune-2", "evaluation", "summary", "replay", "notice")
    },
}


def flood(make, count):
    """Return the honest history followed by a flood from two authors."""
    return collect(((LAB, OTHER_LAB)[number % 2], each) for number in range(count) for each in make(number))


def count_calls(read, claims):
    """Count the calls of one reading, without those of earlier tests' threads and finalizers."""
    events = Counter()

    def count(frame, event, argument):
        events[event] += 1

    gc.disable()
    sys.setprofile(count)  # cProfile would count all threads
    try:
        read(claims, tell_story()[1].report)
    finally:
        sys.setprofile(None)
        gc.enable()
    return events["call"] + events["c_call"]


READERS = {"audit": check_claims, "assess": lambda claims, report: assess(claims, report, root("tuned"))}


# An assessment traces the lineage as it was before each finding, and checks every attested run for each release.
ONLY_AUDITED = ("claims with findings", "releases of different runs", "own runs")


@pytest.mark.parametrize(
    ("name", "reader"),
    [
        pytest.param(name, reader, marks=() if name == "claims" else pytest.mark.extended)
        for name in FLOODS
        for reader in (["audit"] if name in ONLY_AUDITED else READERS)
    ],
)
def test_each_further_attestation_costs_no_more_than_the_earlier_ones(name, reader):
    READERS[reader](flood(FLOODS[name], 2), tell_story()[1].report)  # fills the caches of the modules
    few, more, most = (count_calls(READERS[reader], flood(FLOODS[name], FEW * times)) for times in (1, 2, 4))
    assert most - more <= 1.1 * 2 * (more - few)


def test_every_differing_pair_of_usage_reports_is_counted_although_few_are_listed():
    def judge(count):
        results = check_claims(flood(lambda n: [report_usage(n)], count), tell_story()[1].report).results
        return next(result for result in results if result.rule.name == "terms-breached")

    story, told = tell_story()
    honest = [told.claims.at(story.indices[step]).predicate for step in ("usage", "usage-there")]
    reports = [(side, int(each.volumes[0].amount)) for side, each in enumerate(honest)]
    reports += [(number % 2, 500 + number) for number in range(FEW)]
    pairs = [(one, other) for (side, one), (other_side, other) in combinations(reports, 2) if side != other_side]
    result = judge(FEW)
    assert result.counts[Outcome.FAIL] == sum(100 * abs(one - other) > max(one, other) for one, other in pairs)
    assert [len(instance.indices) for instance in result.kept] == [2] * KEPT_MAX


def test_a_reference_to_many_attestations_ignores_what_their_author_logs_later():
    def make(number):
        if number % 2:
            return [descendant(number, TUNED)]
        return [claim(number), *([withdraw(cite(claim(number - 4)), number, "error")] if number % 10 == 8 else [])]

    claims = flood(make, 2 * FEW).effective()
    for model in claims.by(OTHER_LAB).every(Model):
        (found,) = resolve(claims, model, Model, TUNED).candidates
        assert list(found.attestations) == claims.by(LAB, model.index).of(Model, TENSORS, root("tuned"))


def test_a_repeated_run_that_is_named_by_a_segment_counts_each_attestation_once():
    claims, indices = flood(lambda n: [repeat("tune-run", n)], 6).effective(), tell_story()[0].indices
    by_segment = Resource(digest={HEAD: claims.at(indices["tune-2"]).digest(HEAD)})
    (found,) = resolve(claims, claims.at(indices["release"]), TrainingRun, by_segment).candidates
    assert len(found.attestations) == 1 + 3
