"""Many attestations about one model cost an audit or an assessment in proportion to their number."""

import cProfile
from dataclasses import replace
from functools import cache
from itertools import combinations

import pytest

from glasslog.claims import Claims, ClaimsReader, Outcome, check_claims
from glasslog.claims.claim_store import Height, MemoryClaimStore
from glasslog.claims.model_assessment import assess
from glasslog.claims.rule_engine import KEPT_MAX
from glasslog.entry import number_entry
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.field_types import HEAD, STATEMENT, TENSORS, Quantity, Resource
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.statement import encode_statement
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import Story, evidence, fixes, names, root, subject

FEW = 34


@cache
def tell():
    story = Story()
    return story, story.tell()


def repeat(step, number, about=None, **changes):
    """Return another attestation like one of the honest history, with an ID of its own."""
    story, told = tell()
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
    predicate, about = evidence("tuned", "base")(tell()[0])
    return predicate.statement(replace(about, name=str(number)))


def report_usage(number):
    side = ("usage", "usage-there")[number % 2]
    return repeat(side, number, volumes=(Quantity(unit="requests", amount=str(500 + number)),))


TUNED = names(TENSORS, "tuned")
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
    "usage reports": lambda n: [report_usage(n)],
    **{
        f"copies of {step}": lambda n, step=step: [repeat(step, n)]
        for step in ("corpus", "corpus-terms", "tune-run", "tune-2", "evaluation", "summary", "replay", "notice")
    },
}


def flood(make, count):
    """Return the honest history followed by a flood from two authors. Signing it would add only time."""
    story, told = tell()
    leaves, reader = list(story.world.leaves), ClaimsReader()
    for number in range(count):
        for statement in make(number):
            leaves.append(number_entry((LAB, OTHER_LAB)[number % 2], len(leaves), encode_statement(statement)))
    for index, leaf in enumerate(leaves):
        reader.take_entry(index, leaf)
        reader.batch.heights.append(Height(index + 1, told.claims.time_of(index), b""))
    claims = Claims(MemoryClaimStore())
    claims.add(reader.batch)
    claims.epoch_history = told.claims.epoch_history
    return claims


def count_calls(read, claims):
    with cProfile.Profile() as profile:
        read(claims, tell()[1].report)
    return sum(entry.callcount for entry in profile.getstats())


READERS = {"audit": check_claims, "assess": lambda claims, report: assess(claims, report, root("tuned"))}


# An assessment traces the author's lineage once for each of its releases, and for each finding.
ONLY_AUDITED = ("releases", "claims with releases", "claims with findings")


@pytest.mark.parametrize(
    ("name", "reader"),
    [
        pytest.param(name, reader, marks=() if name == "claims" else pytest.mark.extended)
        for name in FLOODS
        for reader in (["audit"] if name in ONLY_AUDITED else READERS)
    ],
)
def test_each_further_attestation_costs_no_more_than_the_earlier_ones(name, reader):
    READERS[reader](flood(FLOODS[name], 2), tell()[1].report)  # fills the caches of the modules
    few, more, most = (count_calls(READERS[reader], flood(FLOODS[name], FEW * times)) for times in (1, 2, 4))
    assert most - more <= 1.1 * 2 * (more - few)


def test_every_differing_pair_of_usage_reports_is_counted_although_few_are_listed():
    def judge(count):
        results = check_claims(flood(lambda n: [report_usage(n)], count), tell()[1].report).results
        return next(result for result in results if result.rule.name == "terms-breached")

    story, told = tell()
    honest = [told.claims.at(story.indices[step]).predicate for step in ("usage", "usage-there")]
    reports = [(side, int(each.volumes[0].amount)) for side, each in enumerate(honest)]
    reports += [(number % 2, 500 + number) for number in range(FEW)]
    pairs = [(one, other) for (side, one), (other_side, other) in combinations(reports, 2) if side != other_side]
    result = judge(FEW)
    assert result.counts[Outcome.FAIL] == sum(100 * abs(one - other) > max(one, other) for one, other in pairs)
    assert [len(instance.indices) for instance in result.kept] == [2] * KEPT_MAX
