"""Custody rules on pending attestations and a partial view agree with an audit of the whole log (J16, J17)."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace
from pathlib import Path

import pytest

from explorer.mirrors import write_mirror
from glasslog.bundle.verifier import verify_bundle
from glasslog.claims import Judgement, Outcome, Question, trace
from glasslog.claims.index.logged_releases import list_releases
from glasslog.claims.verdict.release_status import release_status
from glasslog.encoding.statement import Statement
from glasslog.predicates.field_types import HEAD, RECORDS, TENSORS
from glasslog_api.verify.start.facts import list_weights_claims
from glasslog_reader.entry_claims import make_claims
from glasslog_reader.lineage_rules_precheck import Problem, find_problems, precheck
from glasslog_reader.log_view import open_lookup
from glasslog_reader.lookup import Entry
from glasslog_reader.searching.related_attestations import find_lineage
from support.audit_ledger import LAB, OTHER_LAB, World
from support.claims_ledger import HONEST, Step, Story, cite_base, fixes, model, names, root, withdrawal, withdrawal_of

PUBLICATION = ("tune-run", "tune-1", "tune-2", "tuned", "evaluation", "summary", "release")


def story_until(last: str) -> Story:
    steps = list(HONEST)
    return Story().drop(*steps[steps.index(last) + 1 :]).drop("secret-result")


def statement_of(story: Story, name: str) -> Statement:
    entry = Entry.parse(0, story.world.leaves[story.indices[name]])
    assert entry is not None
    return entry.statement


def mirror(world: World, folder: Path) -> tuple[Path, Path]:
    (folder / "policy").write_text(write_mirror(world, folder / "site")["policy"])
    return folder / "site", folder / "policy"


def check(make: Callable[[], Story], pending: Iterable[str], folder: Path, logged: Iterable[str] = ()) -> list[Problem]:
    """Precheck some steps of a story against a log of the others, and of those that are ``logged`` as well."""
    whole = make()
    whole.grow()
    before = make().drop(*(name for name in pending if name not in logged))
    with open_lookup(*mirror(before.grow(), folder)) as lookup:
        return precheck([statement_of(whole, name) for name in pending], LAB, lookup)


def contradictions(problems: Iterable[Problem]) -> set[str]:
    return {problem.rule for problem in problems if problem.is_contradiction}


def failures(judgement: Judgement) -> set[str]:
    weighing = (result for result in judgement.weighing if result.rule.question is Question.CLAIMS)
    return {result.rule.name for result in weighing if result.outcome is Outcome.FAIL}


def others_base(story: Story) -> Story:
    return story.by("base-run", OTHER_LAB).by("base-1", OTHER_LAB).by("base", OTHER_LAB).by("corpus", OTHER_LAB)


CHANGES: dict[str, Callable[[Story], Story]] = {
    "parent-mismatch": lambda story: story.change("tune-run", initial_weights=fixes(TENSORS, "other")),
    "step-gap": lambda story: story.change("tune-2", first_step=8),
    "contamination": lambda story: story.change("evaluation", dataset=names(RECORDS, "corpus"), bar=None),
    "bar-changed": lambda story: story.change("evaluation", threshold="0.80"),
    "output-mismatch": lambda story: story.change("release", runs=(names(HEAD, "base-run"),)).change(
        "tuned", base_model=(), base_model_relation=None
    ),
    "compute-mismatch": lambda story: story.change("summary", compute="100"),
    "licence-widened": lambda story: cite_base(others_base(story)).change("base", license="CC-BY-NC-SA-4.0"),
    "withdrawn-used": lambda story: cite_base(others_base(story)).add(
        "gone", Step(OTHER_LAB, withdrawal("base", TENSORS)), after="base"
    ),
}


@pytest.mark.parametrize("rule", CHANGES)
def test_precheck_finds_the_contradictions_that_an_audit_would_find_after_submission(rule: str, tmp_path: Path) -> None:
    def make() -> Story:
        return CHANGES[rule](story_until("release"))

    expected = failures(make().tell())
    assert rule in expected
    assert contradictions(check(make, PUBLICATION, tmp_path)) == expected


@pytest.mark.parametrize("first", range(len(PUBLICATION)))
def test_no_part_of_an_honest_publication_is_a_contradiction(first: int, tmp_path: Path) -> None:
    def make() -> Story:
        return others_base(story_until("release"))

    story = make()
    assert failures(story.tell()) == set()
    assert contradictions(check(make, PUBLICATION[first:], tmp_path)) == set()
    statements = [statement_of(story, name) for name in PUBLICATION]
    for part in (statements[first:], statements[:first] + statements[first + 1 :]):
        assert contradictions(precheck(part, LAB, None)) == set()


def test_another_members_attestation_that_is_not_cited_blocks_nothing(tmp_path: Path) -> None:
    def make() -> Story:
        story = others_base(story_until("release")).change("base", license="CC-BY-NC-ND-4.0")
        return story.add("gone", Step(OTHER_LAB, withdrawal("base", TENSORS)), after="base")

    problems = check(make, PUBLICATION, tmp_path)
    assert not any(problem.is_failure for problem in problems)
    assert {problem.rule for problem in problems} >= {"licence-widened", "licence-forbids", "withdrawn-used"}


def test_a_logged_attestation_counts_at_its_logged_index(tmp_path: Path) -> None:
    pending = ("tune-run", "corpus", "tune-1", "tune-2")
    assert (
        contradictions(check(lambda: story_until("release").drop(*PUBLICATION[3:]), pending, tmp_path, ["corpus"]))
        == set()
    )


def test_a_dataset_attested_after_its_run_is_no_problem(tmp_path: Path) -> None:
    problems = check(lambda: Story().drop(*set(HONEST) - {"corpus", "base-run"}), ["corpus"], tmp_path)
    assert [problem for problem in problems if problem.is_failure or problem.rule == "data-committed-late"] == []


def test_a_failure_that_is_already_in_the_log_is_not_reported(tmp_path: Path) -> None:
    def make() -> Story:
        return CHANGES["parent-mismatch"](story_until("release"))

    assert contradictions(check(make, PUBLICATION, tmp_path, PUBLICATION[:2])) == set()


def test_repeating_an_attestation_that_was_withdrawn_as_an_error_is_judged_again(tmp_path: Path) -> None:
    def make() -> Story:
        story = CHANGES["parent-mismatch"](story_until("release").drop(*PUBLICATION[1:]))
        return story.add("undo", Step(LAB, withdrawal_of("tune-run")))

    assert contradictions(check(make, ["tune-run"], tmp_path, ["tune-run"])) == {"parent-mismatch"}


@pytest.mark.parametrize(("rule", "is_certain"), [("step-gap", True), ("parent-mismatch", False)])
def test_without_a_log_only_self_contradictions_count(rule: str, *, is_certain: bool) -> None:
    story = CHANGES[rule](story_until("release"))
    story.grow()
    problems = precheck([statement_of(story, name) for name in PUBLICATION], LAB, None)
    assert [problem.rule for problem in problems if problem.is_failure] == [rule]
    assert contradictions(problems) == ({rule} if is_certain else set())


def test_many_attestations_of_a_base_by_others_do_not_hide_a_contradiction(tmp_path: Path) -> None:
    def make() -> Story:
        story = CHANGES["parent-mismatch"](story_until("release"))
        for number in range(20):
            story.add(f"copy {number}", Step(OTHER_LAB, model("base", version=str(number))), after="base")
        return story

    assert contradictions(check(make, PUBLICATION, tmp_path)) == {"parent-mismatch"}


@pytest.mark.parametrize("change", [lambda story: story, others_base], ids=["own base", "another member's base"])
def test_the_bundles_of_a_lineage_give_the_same_trace_as_the_whole_log(
    change: Callable[[Story], Story], tmp_path: Path
) -> None:
    story = change(Story())
    story.add("sibling", Step(OTHER_LAB, model("sibling", base_model=(names(TENSORS, "base"),))))
    story.add("own sibling", replace(story.steps["sibling"], author=LAB)).change("own sibling", version="2")
    story.add("undo", Step(LAB, withdrawal_of("secret-result")))
    whole = story.tell().claims
    with open_lookup(*mirror(story.world, tmp_path)) as lookup:
        entries = find_lineage(lookup, root("tuned"))
        assert lookup.omitted == []
        shorter = find_lineage(lookup, root("tuned"), LAB, segments=False)
        assert [entry.index for entry in entries if entry not in shorter] == [story.indices["tune-1"]]
        verified = [verify_bundle(lookup.bundle(entry.index), story.world.policy) for entry in entries]
        claims = make_claims(
            [Entry.parse(each.index, each.leaf) for each in verified],
            {entry.index: lookup.time_of(entry.index) for entry in entries},
        )
    found = {name for name, index in story.indices.items() if index in {entry.index for entry in entries}}
    assert found >= {*PUBLICATION, "corpus", "holdout", "corpus-terms", "base-run", "base-1", "base", "replay", "undo"}
    assert not found & {"sibling", "own sibling", "usage"}
    assert trace(claims, root("tuned")) == trace(whole, root("tuned"))
    assert contradictions(find_problems(claims)) == set()


def test_verify_shows_competing_claims_and_no_third_partys_withdrawal(tmp_path: Path) -> None:
    story = story_until("release")
    story.add("squatted", Step(OTHER_LAB, model("base", version="theirs")), after="corpus")
    story.add("taken", Step(OTHER_LAB, model("tuned", license="MIT")), after="corpus")
    story.add("their gone", Step(OTHER_LAB, withdrawal("base", TENSORS))).add("gone", Step(LAB, withdrawal("corpus")))
    with open_lookup(*mirror(story.grow(), tmp_path)) as lookup:
        entries = find_lineage(lookup, root("tuned"), LAB, segments=False)
    found = make_claims(entries)
    (released,) = list_releases(found.by(LAB))
    claims, is_contested = list_weights_claims(found, released)
    assert [(claim.author, claim.licenses) for claim in claims] == [(OTHER_LAB, ("MIT",)), (LAB, ("Apache-2.0",))]
    assert is_contested
    objections = release_status(found, released.release).objections
    assert [objection.code for objection in objections] == ["source-replaced", "competing-claim"]
    assert objections[0].indices == (story.indices["gone"],)
