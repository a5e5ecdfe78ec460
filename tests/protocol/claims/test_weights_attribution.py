"""Q2, Q5, Q6: competing claims, how references resolve, and whom a finding is charged to."""

from __future__ import annotations

import pytest

from glasslog.claims import ClaimsResult, Outcome
from glasslog.claims.assessment.model_assessment import Assessment, assess
from glasslog.claims.index.weights_attribution import Basis
from glasslog.errors import ProtocolError
from glasslog.predicates.field_types import STATEMENT, TENSORS, Resource
from support import claims_ledger as told
from support.answer_rows import list_cited
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import Step, Story, names, root


def story_of(**steps: Step) -> Story:
    story = Story()
    story.steps = steps
    return story


def assess_story(story: Story, name: str, publisher: str | None = None) -> Assessment:
    judgement = story.tell()
    return assess(judgement.claims, judgement.report, root(name), publisher=publisher)


def test_conflicting_licences_are_contested_until_a_publisher_is_chosen() -> None:
    judgement = Story().drop("finding").copy("taken", "tuned", license="MIT").by("taken", OTHER_LAB).tell()
    claims, report = judgement.claims.with_examiners([OTHER_LAB]), judgement.report
    assert assess(judgement.claims, report, root("tuned")).result.value == "consistent", (
        "a later claim counts only if it is trusted"
    )
    first, chosen = (assess(claims, report, root("tuned"), publisher=name).to_value() for name in (None, LAB))
    assert (first["result"], first["status"], first["contested"]) == ("contested", 1, True)
    assert (chosen["result"], chosen["status"], chosen["contested"]) == ("consistent", 1, True)
    assert first["claims"] == chosen["claims"]
    assert (judgement.result, judgement.contested) == (ClaimsResult.CONTESTED, (root("tuned"),))
    with pytest.raises(ProtocolError, match=f"ASSESS-03 .* {LAB}, {OTHER_LAB}"):
        assess(claims, report, root("tuned"), publisher="nobody.example")


def test_a_copied_run_makes_the_weights_contested() -> None:
    story = Story()
    for name in ("tune-run", "tune-1", "tune-2", "tuned"):
        story.copy(f"copied {name}", name).by(f"copied {name}", OTHER_LAB)
    assert assess_story(story, "tuned").lineage.conflicts == ("runs",)
    assert (
        assess_story(story_of(a=Step(LAB, told.model("m")), b=Step(OTHER_LAB, told.model("m"))), "m").lineage.conflicts
        == ()
    )


@pytest.mark.parametrize(
    ("is_cited", "basis", "result"), [(True, Basis.ID, "contradictory"), (False, Basis.DIGEST, "incomplete")]
)
def test_only_a_cited_attestation_brings_its_licence_and_its_withdrawal(
    is_cited: bool, basis: Basis, result: str
) -> None:
    story = story_of(
        base=Step(OTHER_LAB, told.model("base", license="CC-BY-NC-4.0")),
        tuned=Step(LAB, told.model("tuned")),
        gone=Step(OTHER_LAB, told.withdrawal("base", TENSORS)),
    )

    def refer(s: Story) -> tuple[Resource]:
        return (
            Resource(name="my base", digest={TENSORS: root("base")} | ({STATEMENT: s.id("base")} if is_cited else {})),
        )

    assessment = assess_story(story.change("tuned", base_model=refer), "tuned")
    (edge,), node = assessment.lineage.edges, assessment.lineage.nodes[root("base")]
    assert (edge.basis, edge.called, node.author, bool(node.withdrawals)) == (basis, "my base", OTHER_LAB, is_cited)
    assert assessment.result.value == result


def test_an_attestation_logged_after_the_reference_fills_no_gap() -> None:
    tuned = Step(LAB, told.model("tuned", base_model=(names(TENSORS, "base"),)))
    lineage = assess_story(story_of(tuned=tuned, base=Step(OTHER_LAB, told.model("base"))), "tuned").lineage
    assert lineage.edges[0].basis is Basis.NONE
    assert lineage.missing[0][0].startswith(f"{LAB} neither attests")


def test_an_own_attestation_that_is_later_withdrawn_as_an_error_resolves_nothing() -> None:
    lineage = assess_story(told.cite_base(Story()).add("undo", Step(LAB, told.withdrawal_of("base"))), "tuned").lineage
    assert {edge.basis for edge in lineage.edges if edge.source == root("base")} == {Basis.NONE}
    assert "withdrawn as an error" in lineage.missing[0][0]


def test_what_a_cited_author_logs_later_changes_nothing() -> None:
    story = told.cite_base(Story())
    for name in ("corpus", "corpus-terms", "base-run", "base-1", "base"):
        story.by(name, OTHER_LAB)
    story.copy("fork", "base-1", flop="7").add("undo", Step(OTHER_LAB, told.withdrawal_of("base")))
    assessment = assess_story(story, "tuned")
    assert assessment.result.value == "consistent"
    assert [found.predicate.reason for found in assessment.lineage.nodes[root("base")].withdrawals] == ["error"]


def test_a_cited_ancestors_failure_counts_and_names_its_model_and_author() -> None:
    story = told.cite_base(Story()).change("base-1", first_step=3)
    for name in ("corpus", "corpus-terms", "base-run", "base-1", "base"):
        story.by(name, OTHER_LAB)
    results = assess_story(story, "tuned").judgement.results
    (found,) = (judged for result in results for judged in result.kept if judged.outcome is Outcome.FAIL)
    assert (found.author, found.model) == (OTHER_LAB, "base")


def test_a_release_of_another_authors_model_follows_the_cited_attestation() -> None:
    story = Story().copy("resold", "release", runs=(), evaluations=(), content_summary=None).by("resold", OTHER_LAB)
    assessment = assess_story(story, "tuned", OTHER_LAB)
    assert (assessment.lineage.missing, len(assessment.lineage.runs)) == ([], 2)
    assert assessment.result is ClaimsResult.INCOMPLETE


def test_an_ungraded_finding_is_only_quoted() -> None:
    story = Story().change("finding", reference=names(TENSORS, "foreign"))
    assessment = assess_story(story, "tuned")
    (result,) = (result for result in assessment.judgement.results if result.rule.name == "undeclared-derivation")
    assert (assessment.result.value, result.kept, assessment.notices) == ("consistent", [], ())
    assert list_cited(assessment.answer, "statements") == [story.indices["finding"]]
