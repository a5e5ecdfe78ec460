"""Searches, lineages and assessments: what a log says of one digest or model, and of nothing else."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from glasslog.audit import Report, audit
from glasslog.claims import (
    Claims,
    ClaimsVerdict,
    Judgement,
    Lineage,
    Outcome,
    Search,
    list_terms,
    standing_sentence,
    trace,
)
from glasslog.claims.assessment.compliance_profiles import PROFILES, Coverage
from glasslog.claims.assessment.model_assessment import Assessment, assess
from glasslog.claims.index.claim_store import MemoryClaimStore
from glasslog.claims.index.digest_search import HITS_MAX
from glasslog.claims.lineage.lineage_parts import PartKind
from glasslog.claims.lineage.usage_terms import Trait, read_traits
from glasslog.encoding.codec import Value
from glasslog.encoding.statement import decode_statement
from glasslog.ledger.timestamps import format_timestamp
from glasslog.predicates.field_types import HEAD, RECORDS, TENSORS, Resource
from glasslog.predicates.model import Operation, RecordedState
from support import claims_ledger as told
from support.audit_ledger import LAB, OTHER_LAB, make_dated_world, make_statement
from support.claims_ledger import Step, Story, fixes, model, names, root, subject
from support.example_counts import few

Edit = Callable[[Story], Story]


def searched(story: Story, *digests: bytes, runs: str = "spans") -> tuple[Search, Report]:
    search = Search(digests)
    world = story.grow()
    return search, audit(world.source(runs=runs), world.policy, listener=search)


# --- searches -----------------------------------------------------------------------------------------


@pytest.mark.parametrize("runs", ["spans", "bundles of 256"])
def test_search_finds_all_that_names_a_model_with_its_height_s_time(runs: str) -> None:
    story = Story()
    search, report = searched(story, root("tuned"), runs=runs)
    found = {name for name, index in story.indices.items() if index in {hit.index for hit in search.hits}}
    assert found == {
        "tune-2",
        "tuned",
        "evaluation",
        "secret-result",
        "summary",
        "release",
        "agreement",
        "usage",
        "usage-there",
        "finding",
    }
    assert report.size == len(story.world.leaves)
    times = [hit.time for hit in search.hits]
    assert times == sorted(times)
    assert times[0] > 0
    assert [hit.subject for hit in search.hits if hit.index == story.indices["tuned"]] == ["tuned"]
    assert search.sealed == 1


def test_search_finds_digests_as_text_in_statements_of_others() -> None:
    story = Story()
    foreign = decode_statement(make_statement(1))
    foreign = {**foreign, "predicate": {"mirror": f"sha256-{root('tuned').hex()}"}}
    story.steps = {"foreign": Step(OTHER_LAB, lambda _: foreign), "tuned": story.steps["tuned"]}
    search, _ = searched(story, root("tuned"))
    assert [(hit.index, hit.subject) for hit in search.hits] == [
        (story.indices["foreign"], None),
        (story.indices["tuned"], "tuned"),
    ]


@pytest.mark.parametrize(
    ("predicate", "is_found"),
    [
        ({"mirror": "sha256:{}"}, True),
        ({"mirror": "see https://mirror.example/sha256/{}"}, True),
        ({"mirror": '{"SHA256": "{}"}'}, True),
        ({"sha256": "{}"}, True),
        ({"digest": {"sha256": b""}}, True),
        ({"mirror": "{}"}, False),
        ({"mirror": "xsha256:{}"}, False),
        ({"mirror": "sha256: see {}"}, False),
        ({"digest": {"blake3": b""}}, False),
    ],
)
@pytest.mark.parametrize("upper", [False, True])
def test_search_under_an_algorithm_counts_the_rest_apart(predicate: Value, is_found: bool, upper: bool) -> None:
    text = root("file").hex().upper() if upper else root("file").hex()

    def fill(value: Value) -> Value:
        if isinstance(value, dict):
            return {key: fill(one) for key, one in value.items()}
        return value.replace("{}", text) if isinstance(value, str) else root("file")

    said = {**decode_statement(make_statement(1)), "predicate": fill(predicate)}
    story = Story()
    story.steps = {"foreign": Step(OTHER_LAB, lambda _: said)}
    world = story.grow()
    for algorithm, count in (("sha256", int(is_found)), (None, 1)):
        search = Search([root("file")], algorithm)
        audit(world.source(), world.policy, listener=search)
        assert (search.count, search.elsewhere) == (count, 1 - count)


def test_search_for_what_is_not_there_finds_nothing() -> None:
    search, _ = searched(Story(), root("not here"), root("nor this"))
    assert (search.hits, search.count) == ([], 0)


def test_statement_that_has_several_of_the_digests_is_counted_once() -> None:
    one, other = root("tensors"), root("file")
    both: Value = {"both": [other.hex(), one.hex()]}
    said = {**decode_statement(make_statement(1)), "predicate": both}
    story = Story()
    story.steps = {"foreign": Step(OTHER_LAB, lambda _: said)}
    search, _ = searched(story, one, other)
    assert (search.entries, [hit.digest for hit in search.hits]) == (1, [one, other])


def test_search_keeps_a_bounded_number_and_counts_all(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("glasslog.claims.index.digest_search.HITS_MAX", 3)
    search, _ = searched(Story(), root("tuned"))
    assert (len(search.hits), search.count) == (3, 10)
    assert HITS_MAX > 3


# --- lineages -----------------------------------------------------------------------------------------


def lineage_of(story: Story, *name: object) -> Lineage:
    return trace(story.tell().claims, root(*name))


def test_lineage_of_the_released_model() -> None:
    lineage = lineage_of(Story(), "tuned")
    names_of = {digest: node.name for digest, node in lineage.nodes.items()}
    assert {(names_of[edge.source], names_of[edge.target], edge.relation) for edge in lineage.edges} == {
        ("base", "tuned", "finetune"),
        ("tune-run", "tuned", "trained by"),
        ("base", "tune-run", "continued from"),
        ("corpus", "tune-run", "trained on"),
        ("base-run", "base", "trained by"),
        ("corpus", "base-run", "trained on"),
    }
    assert lineage.missing == []


def test_lineage_says_what_is_missing_and_who_names_it() -> None:
    story = Story().drop("corpus", "base").change("tuned", base_model=(Resource(name="foreign"),))
    lineage = lineage_of(story, "tuned")
    facts = dict(lineage.missing)
    assert facts == {
        f"dataset {root('corpus').hex()[:16]} has no attestation": story.indices["tune-run"],
        f"model {root('base').hex()[:16]} has no attestation": story.indices["tune-run"],
        f"{LAB} gives the model foreign by name only, without its content root": story.indices["tuned"],
    }


def tell_release(**members: Any) -> tuple[Judgement, Lineage]:
    """The released model is one that the run's author states as its state after a step inside a segment."""
    state = RecordedState(run=fixes(HEAD, "tune-run"), step=3, params_root=fixes(TENSORS, "best"))
    said = model("best", recorded=(replace(state, **members),))
    story = Story().add("tuned", Step(LAB, said), after="tune-2").about("release", subject(TENSORS, "best"))
    judgement = story.tell()
    return judgement, trace(judgement.claims, root("best"))


def test_a_checkpoint_of_mid_run_is_followed_to_its_run() -> None:
    judgement, lineage = tell_release()
    assert [edge.relation for edge in lineage.edges if edge.target == root("best")] == ["trained by"]
    assert lineage.missing == []
    outcomes = {one.rule.name: one.outcome for one in judgement.results}
    assert (outcomes["output-mismatch"], outcomes["orphan-weights"]) == (Outcome.PASS, Outcome.PASS)


@pytest.mark.parametrize("members", [{"step": 5}, {"step": 40}, {"step": 0}], ids=str)
def test_a_state_that_the_run_cannot_have_come_to_is_no_output_of_it(members: dict[str, Any]) -> None:
    """The segment that ends with step 5 has other weights; no segment has step 40; a run did not make its beginning."""
    judgement, _ = tell_release(**members)
    assert {one.rule.name: one.outcome for one in judgement.results}["output-mismatch"] is Outcome.FAIL


def test_a_stranger_s_word_makes_no_run_of_another_its_own() -> None:
    state = RecordedState(run=fixes(HEAD, "tune-run"), step=3, params_root=fixes(TENSORS, "theirs"))
    story = Story().add("theirs", Step(OTHER_LAB, model("theirs", recorded=(state,))))
    assert lineage_of(story, "theirs").runs == {}


def test_a_trained_part_leaves_the_rest_to_be_said() -> None:
    state = RecordedState(run=fixes(HEAD, "tune-run"), step=10, params_root=fixes(TENSORS, "tuned"))
    part = Operation(name="part", parameters={"below": "net.", "others": 7}, repeated="exact")
    story = Story().add("whole", Step(LAB, model("whole", recorded=(state,), operations=(part,))))
    lineage = lineage_of(story, "whole")
    assert [run.predicate.name for run in lineage.runs.values()] == ["tune-run", "base-run"]
    assert [fact for fact, _ in lineage.missing] == ["no run and no base model is attested for 7 tensors of whole"]


def test_models_that_name_one_another_are_no_training() -> None:
    story = Story().add("a", Step(LAB, model("a", base_model=(names(TENSORS, "b"),))))
    story.add("b", Step(LAB, model("b", base_model=(names(TENSORS, "a"),))))
    judgement = story.tell()
    assessment = assess(judgement.claims, judgement.report, root("a"))
    assert ([fact for fact, _ in assessment.lineage.missing], assessment.result.value) == (
        ["no run is attested for any of these models"],
        "incomplete",
    )


def test_circles_end() -> None:
    story = Story().change("base", base_model=(names(TENSORS, "tuned"),), base_model_relation="merge")
    story.change("corpus", derived_from=(names(RECORDS, "corpus"),), generated_by=(names(TENSORS, "tuned"),))
    lineage = lineage_of(story, "tuned")
    assert len(lineage.nodes) == 5
    assert {node.kind for node in lineage.nodes.values()} == set(PartKind)


@pytest.mark.extended
@settings(max_examples=few(30))
@given(st.data())
def test_every_edge_of_any_history_rests_on_a_leaf_that_names_both_ends(data: st.DataObject) -> None:
    story = Story()
    drop = data.draw(st.sets(st.sampled_from(["corpus", "base", "base-1", "tune-1", "tune-2", "tuned", "release"])))
    story.drop(*drop)
    judgement = story.tell()
    lineage = trace(judgement.claims, root("tuned"))
    for edge in lineage.edges:
        leaf = story.world.leaves[edge.index]
        assert edge.source in leaf or lineage.nodes[edge.source].kind is PartKind.RUN
        assert edge.target in leaf
    assert {edge.source for edge in lineage.edges} <= lineage.nodes.keys()


def test_terms_say_by_what_right() -> None:
    story = Story().copy("corpus-2", "corpus", license="MIT", records=1).by("corpus-2", OTHER_LAB)
    story.change("base", license=None)
    claims = story.tell().claims
    terms = {digest: str(one) for digest, one in list_terms(claims, trace(claims, root("tuned"))).items()}
    at = story.indices
    assert terms == {
        root("tuned"): f"Apache-2.0; terms to {OTHER_LAB} by {LAB} (log index {at['agreement']})",
        root("base"): "no licence stated",
        root("corpus"): "1,000 records, crawled, CC-BY-4.0; "
        f"terms to everybody by {LAB} (log index {at['corpus-terms']}), who also trained on it",
    }


def test_terms_by_another_than_who_grants_them_say_so() -> None:
    claims = Story().by("corpus-terms", OTHER_LAB).tell().claims
    said = str(list_terms(claims, trace(claims, root("tuned")))[root("corpus")])
    assert f"terms to everybody by {LAB} as {OTHER_LAB} states" in said
    assert "who also" not in said


# --- assessments --------------------------------------------------------------------------------------


def assessed(story: Story, *name: object, at: str | None = None, profile: str = "eu-gpai") -> Assessment:
    world = story.grow()
    size = None if at is None else story.indices[at] + 3  # its header and its seal follow
    claims = Claims(MemoryClaimStore(), size)
    report = audit(world.source(), world.policy, listener=claims)
    return assess(claims, report, root(*name), PROFILES[profile])


def answered(assessment: Assessment, coverage: Coverage) -> list[str]:
    return [requirement.name for requirement, answer in assessment.documented if answer.coverage is coverage]


def test_assessment_counts_only_what_concerns_the_model() -> None:
    """Another's faults in the same ledger leave a model's verdict alone, and its own do not."""
    story = Story().add("foreign", Step(OTHER_LAB, told.run("foreign-run", "noise", parent=names(TENSORS, "base-x"))))
    assert story.tell().consistency is ClaimsVerdict.INCONSISTENT
    story = Story().add("foreign", Step(OTHER_LAB, told.run("foreign-run", "noise", parent=names(TENSORS, "base-x"))))
    assert assessed(story, "tuned").judgement.consistency is not ClaimsVerdict.INCONSISTENT
    assert assessed(Story().change("summary", compute="1"), "tuned").judgement.consistency is ClaimsVerdict.INCONSISTENT


def test_assessment_as_of_an_earlier_size_knows_nothing_later() -> None:
    assessment = assessed(Story(), "tuned", at="tuned")
    assert assessment.size == assessment.judgement.claims.size < assessment.judgement.report.size
    assert "training" in answered(assessment, Coverage.STATED)
    assert {"release", "content-summary"} <= set(answered(assessment, Coverage.MISSING))
    later = {result.rule.name: result.outcome for result in assessment.judgement.results}
    assert later["output-mismatch"] is Outcome.NOT_APPLICABLE
    assert later["file-drawer"] is not Outcome.FAIL


def test_model_that_the_log_does_not_know() -> None:
    assessment = assessed(Story(), "unknown")
    assert (assessment.known, assessment.status) == (False, 3)


def test_standing_sentence_is_the_specification_s() -> None:
    report = Story().tell().report
    assert report.cosigned is not None
    sentence = standing_sentence(report, leaf=7, time=1_800_000_000_100, author=LAB, said="S")
    assert sentence.startswith(f"At size {report.published}, finalized by institute-0.example (DE), ")
    assert sentence.endswith(
        f"author {LAB} had attested S no later than {format_timestamp(1000 * report.cosigned)}. Its date in the log is"
        " 2027-01-15T08:00:00Z, claimed by the leader. This does not show that S is true."
    )


def test_standing_sentence_has_one_date_where_validators_vouch_for_it() -> None:
    world = make_dated_world()
    report = audit(world.source(), world.policy)
    sentence = standing_sentence(report, leaf=report.size - 2, time=1_800_000_000_100, author=LAB, said="S")
    assert "had attested S. Its date in the log is 2027-01-15T08:00:00Z, within 30 s. This does not" in sentence


# --- licences -----------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("expression", "traits"),
    [
        ("MIT", set()),
        ("Apache-2.0 WITH LLVM-exception", set()),
        ("GPL-2.0+", {Trait.SHARE_ALIKE}),
        ("AGPL-3.0-or-later", {Trait.SHARE_ALIKE}),
        ("CC-BY-4.0", set()),
        ("CC-BY-NC-4.0", {Trait.NON_COMMERCIAL}),
        ("CC-BY-NC-SA-3.0-IGO", {Trait.NON_COMMERCIAL, Trait.SHARE_ALIKE}),
        ("CC-BY-ND-4.0", {Trait.NO_DERIVATIVES}),
        ("MIT OR GPL-3.0-only", set()),
        ("CC-BY-NC-4.0 AND GPL-3.0-only", {Trait.NON_COMMERCIAL, Trait.SHARE_ALIKE}),
        ("GPL-3.0-only OR CC-BY-SA-4.0", {Trait.SHARE_ALIKE}),
        ("LicenseRef-own", None),
        ("MIT AND LicenseRef-own", None),
        ("(MIT OR ISC)", None),
        ("mit", None),
        ("", None),
        (None, None),
    ],
)
def test_conditions_of_licences(expression: str | None, traits: set[Trait] | None) -> None:
    assert read_traits(expression) == (None if traits is None else frozenset(traits))
