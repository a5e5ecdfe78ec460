"""Q6: no attestation of a third party, unless it is a graded finding or a replay, harms another author's claim.

PB11: no attestation of a publisher changes a member's verdict at all.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import cache
from typing import Literal

import pytest
from hypothesis import HealthCheck, Phase, given, settings
from hypothesis import strategies as st

from glasslog.claims import Claims, ClaimsReader, Judgement, Outcome, check_claims
from glasslog.claims.assessment.model_assessment import assess
from glasslog.claims.index.claim_store import Height, MemoryClaimStore, SealedCommitment
from glasslog.claims.index.typed_attestation import read_entry
from glasslog.encoding.statement import Statement, encode_statement
from glasslog.errors import ProtocolError
from glasslog.ledger.entry import STATEMENT_START, number_entry
from glasslog.predicates.base import Subject
from glasslog.predicates.examiner_results import GradedFinding, Replay, WeightWatermarkFinding
from glasslog.predicates.field_types import HEAD, RECORDS, STATEMENT, TENSORS, Quantity, Resource
from glasslog.predicates.model import pin_base
from glasslog.predicates.registry import PREDICATES
from glasslog.predicates.usage_terms_and_reports import Rule as Term
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.publishers.statements import check_relayable
from support import claims_ledger as told
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import Step, Story, names, root, subject
from support.example_counts import few
from support.predicate_values import predicates
from support.publishers import FakePublisher
from system.tamperings.histories import DISHONEST, Edit

THIRD_PARTIES = ("third.example", "fourth.example")
SPONSOR = "sponsor.example"
CHECKS = (GradedFinding, WeightWatermarkFinding, Replay)
CONTENT = [(TENSORS, "tuned"), (TENSORS, "base"), (RECORDS, "corpus"), (RECORDS, "holdout"), (HEAD, "tune-run")]
type Intrusion = tuple[int, str, Statement]  # before which step, by whom, what


def on_anothers_base(story: Story) -> Story:
    for name in ("corpus", "corpus-terms", "base-run", "base-1", "base"):
        story.by(name, OTHER_LAB)
    return story


def on_a_pinned_base(story: Story) -> Story:
    pin = pin_base("org/base", "ab" * 20, root("base"))
    story.drop("base-run", "base-1", "base", "summary", "finding")
    return story.change("tuned", base_model=(pin,)).change("release", content_summary=None)


HONEST: list[Edit] = [
    lambda story: story,
    lambda story: told.cite_base(on_anothers_base(story)),
    on_anothers_base,
    on_a_pinned_base,
]
FAULTY = [history.edit for history in DISHONEST[1::9]]


@cache
def tell(number: int) -> tuple[Story, Judgement]:
    story = Story()
    [*HONEST, *FAULTY][number](story)
    return story, story.tell()


def list_statements(story: Story) -> list[Statement]:
    leaves = (story.world.leaves[index] for index in story.indices.values())
    found = (read_entry(leaf)[2] for leaf in leaves if leaf.startswith(STATEMENT_START))
    return [statement for statement in found if statement["predicateType"] not in {k.type_uri() for k in CHECKS}]


@cache
def list_hostile() -> list[Statement]:
    """Restrictive licences and terms, bad references, other origins, and accounts and findings that disagree."""
    story, wild = Story(), names(TENSORS, "wild")
    for name in ("base", "tuned"):
        story.change(name, license="CC-BY-NC-ND-4.0", base_model=(wild, Resource(digest={STATEMENT: root("no id")})))
    story.change("corpus", license="CC-BY-NC-SA-4.0", languages=("de",), derived_from=(names(RECORDS, "holdout"),))
    story.change("corpus-terms", prohibitions=(Term(action="train"), Term(action="finetune")))
    story.add("base-terms", replace(story.steps["corpus-terms"], about=subject(TENSORS, "base")))
    story.change("base-terms", target=(names(TENSORS, "base"),))
    story.change("base-run", datasets=(names(RECORDS, "holdout"),)).change("tune-2", flop=str(10**26), first_step=9)
    story.change("evaluation", dataset=names(RECORDS, "corpus"), value="0.1").change("summary", compute="1")
    story.change("finding", reference=wild).change("release", evaluations=(), license="MIT")
    story.change("usage-there", volumes=(Quantity(unit="requests", amount="5000"),))
    for algorithm, name in CONTENT:
        story.add(f"gone {name}", Step(LAB, told.withdrawal(name, algorithm)))
    story.grow()
    return list_statements(story)


def withdraw(target: Subject, reason: Literal["error", "safety"]) -> Statement:
    return Withdrawal(target=Resource(digest=target.digest), reason=reason, since="2027-01-01").statement(target)


@st.composite
def intrusions(draw: st.DrawFn, story: Story) -> list[Intrusion]:
    digests = [{algorithm: root(name)} for algorithm, name in CONTENT] + [
        {STATEMENT: each} for each in story.ids.values()
    ]
    about = st.sampled_from(digests).map(lambda digest: Subject("it", digest))
    kinds = tuple(kind for kind in PREDICATES if kind not in CHECKS)
    withdrawals = st.builds(withdraw, about, st.sampled_from(["error", "safety"]))
    statements = st.one_of(
        st.sampled_from(list_hostile()),
        st.sampled_from(list_statements(story)),
        withdrawals,
        st.builds(lambda said, target: said.statement(target), predicates(kinds), about),
    )
    places = st.one_of(st.just(0), st.integers(0, len(story.steps)))
    found = draw(st.lists(st.tuples(places, st.sampled_from(THIRD_PARTIES), statements), min_size=1, max_size=6))
    whole = draw(st.sampled_from([[], list_hostile(), list_statements(story)]))  # a whole history, in its order
    place = draw(places)
    return [*((place, THIRD_PARTIES[0], statement) for statement in whole), *found]


class Reader(ClaimsReader):
    """Takes entries without blocks: signing and auditing each example would take a second."""

    def __init__(self, genesis_hash: bytes) -> None:
        super().__init__(None, genesis_hash)
        self.numbers: dict[str, int] = {}

    def take(self, author: str, statement: Statement | bytes, time: int, height_root: bytes = b"") -> None:
        index = len(self.batch.heights)
        if isinstance(statement, bytes):
            self.batch.sealed.append(SealedCommitment(index, author, statement[-32:]))
        else:
            number = self.numbers[author] = self.numbers.get(author, -1) + 1
            leaf = number_entry(author, number, encode_statement(statement))
            self._take(index, author, number, leaf, read_entry(leaf)[2])
        self.batch.heights.append(Height(index + 1, time, height_root))


@dataclass(frozen=True)
class Verdict:
    result: str
    failed: frozenset[str]
    undetermined: frozenset[str]


def collect(number: int, inserted: Sequence[Intrusion]) -> Claims:
    story, judgement = tell(number)
    reader = Reader(story.world.membership.genesis_hash)
    for place, name in enumerate([*story.steps, None]):
        time = judgement.claims.now if name is None else judgement.claims.time_of(story.indices[name])
        for _, author, statement in (intrusion for intrusion in inserted if intrusion[0] == place):
            reader.take(author, statement, time)
        if name is not None:
            leaf = story.world.leaves[story.indices[name]]
            said = read_entry(leaf)[2] if leaf.startswith(STATEMENT_START) else leaf
            reader.take(story.steps[name].author, said, time, story.roots[name])
    claims = Claims(MemoryClaimStore())
    claims.add(reader.batch)
    claims.epoch_history = judgement.claims.epoch_history
    return claims


def judge(number: int, inserted: Sequence[Intrusion]) -> Verdict:
    assessment = assess(collect(number, inserted), tell(number)[1].report, root("tuned"), publisher=LAB)
    failed, undetermined = (
        frozenset(result.rule.name for result in assessment.judgement.weighing if result.counts[outcome])
        for outcome in (Outcome.FAIL, Outcome.UNABLE)
    )
    return Verdict(assessment.result.value, failed, undetermined)


@cache
def judge_alone(number: int) -> Verdict:
    return judge(number, [])


@pytest.mark.parametrize("number", range(len(HONEST)))
def test_an_honest_claim_stays_consistent_behind_a_whole_hostile_or_copied_history(number: int) -> None:
    assert judge_alone(number).result == "consistent"
    for whole in (list_hostile(), list_statements(tell(number)[0])):
        assert judge(number, [(0, THIRD_PARTIES[0], statement) for statement in whole]) == judge_alone(number)


@pytest.mark.extended
@settings(max_examples=few(40), derandomize=True, deadline=None, suppress_health_check=list(HealthCheck))
@given(st.data())
def test_third_parties_cause_no_failure_and_no_gap(data: st.DataObject) -> None:
    number = data.draw(st.integers(0, len(HONEST) - 1) | st.integers(len(HONEST), len(HONEST) + len(FAULTY) - 1))
    story, _ = tell(number)
    inserted = data.draw(intrusions(story))
    before, after = judge_alone(number), judge(number, inserted)
    assert after.failed == before.failed
    assert before.result != "consistent" or after.result == "consistent"
    assert judge(number, [(len(story.steps), author, statement) for _, author, statement in inserted]) == before


# --- publishers ---


@cache
def list_accusations() -> list[Statement]:
    """A diverged replay, and findings of the highest grade, which would count if a member made them."""
    story = Story().change("replay", outcome="diverged").add("evidence", Step(LAB, told.evidence("tuned", "wild")))
    story.grow()
    return [read_entry(story.world.leaves[story.indices[name]])[2] for name in ("replay", "evidence")]


def is_relayable(statement: Statement) -> bool:
    try:
        check_relayable(statement)
    except ProtocolError:
        return False
    return True


def relay(number: int, inserted: Sequence[Intrusion]) -> list[Intrusion]:
    """Make each third party a publisher, and put its statements into envelopes."""
    genesis_hash, found = tell(number)[0].world.membership.genesis_hash, list[Intrusion]()
    publishers: dict[str, FakePublisher] = {}
    for place, author, statement in sorted(inserted, key=lambda intrusion: intrusion[0]):
        if author not in publishers:
            new = publishers[author] = FakePublisher(f"{author}@{SPONSOR}", genesis_hash)
            found += [(place, SPONSOR, new.key_set()), (place, SPONSOR, new.admission())]
        found += [(place, SPONSOR, publishers[author].envelope(statement))] if is_relayable(statement) else []
    return found


def summarize(number: int, claims: Claims) -> list[object]:
    """Return every verdict and count: of the whole log, and of the members' models without choosing their author."""
    story, report = tell(number)[0], tell(number)[1].report
    assessed = [assess(claims, report, root(name)) for name in ("tuned", "base") if name in story.steps]
    found: list[object] = [
        (
            each.status,
            each.result,
            each.lineage.publisher,
            len(each.lineage.missing),
            [card.tone == "missing" for card in each.cards],
        )
        for each in assessed
    ]
    for judgement in (check_claims(claims, report), *(each.judgement for each in assessed)):
        counts = {result.rule.name: result.counts for result in judgement.results}
        counts.pop("relay-rejected", None)
        found.append((judgement.result, judgement.signer, judgement.contested, counts))
    return found


@pytest.mark.extended
def test_a_thousand_hostile_publishers_change_no_members_verdict() -> None:
    story, _ = tell(1)
    hostile = list(filter(is_relayable, [*list_accusations(), *list_hostile(), *list_statements(story)]))
    places = (0, 0, len(story.steps) // 2, len(story.steps))
    inserted = [(places[n // len(hostile) % 4], f"p{n}", hostile[n % len(hostile)]) for n in range(1_000)]
    claims = collect(1, relay(1, inserted))
    assert claims.store.count_publishers() == (1_000, 1_000)
    assert summarize(1, claims) == summarize(1, collect(1, []))
    accusers = claims.with_examiners([f"p0@{SPONSOR}"])
    assert assess(accusers, tell(1)[1].report, root("tuned")).result.value == "contradictory"


@pytest.mark.extended
@settings(
    max_examples=few(25),
    derandomize=True,
    deadline=None,
    phases=[Phase.generate],
    suppress_health_check=list(HealthCheck),
)
@given(st.data())
def test_publishers_change_no_verdict_and_no_count(data: st.DataObject) -> None:
    number = data.draw(st.integers(0, len(HONEST) + len(FAULTY) - 1))
    story, _ = tell(number)
    place = data.draw(st.integers(0, len(story.steps)))
    inserted = [*data.draw(intrusions(story)), *((place, THIRD_PARTIES[1], each) for each in list_accusations())]
    assert summarize(number, collect(number, relay(number, inserted))) == summarize(number, collect(number, []))
