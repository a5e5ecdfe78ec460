"""A model's page says what ``model assess`` says (specs/protocol/claims.md, Q5, Q6 and Q12), of the same entries."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import Any

import pytest

from explorer.assessed_pages import compare_answer, compare_flags, compare_lineage, list_texts
from explorer.page_content import list_edges, list_said, tell
from glasslog.claims import Judgement
from glasslog.claims.assessment.model_assessment import assess
from glasslog.claims.lineage.lineage import trace
from glasslog.predicates.coverage import Coverage
from glasslog.predicates.field_types import HEAD, RECORDS, TENSORS, Resource
from glasslog.predicates.model import Operation, RecordedState
from glasslog.predicates.training import Seam
from support.audit_ledger import LAB, OTHER_LAB
from support.budgeted_runs import make_budgeted
from support.claims_ledger import Step, Story, dataset, fixes, model, names, root, subject, withdrawal, withdrawal_of
from support.graded_findings import (
    CAVEATS,
    EXAMINER,
    NEGATIVE,
    OF_WEIGHTS,
    graded,
    make_case,
    make_leak,
    make_story,
    rule,
)
from support.hostile_attestations import SPOILERS, STRANGER, make_unspoilt
from support.published_attestations import COMMIT, PIN, REPOSITORY, correct, make_published

MODELS = ("tuned", "base", "student", "cast", "wild", "aside")


def make_thin() -> Story:
    """Statements are missing, or name things in a circle or without a root; the lab checks itself."""
    story = Story().drop("base", "corpus", "finding").by("replay", LAB).change("evaluation", threshold="0.10")
    bases = (names(TENSORS, "base"), Resource(name="old"))
    story.steps["tuned"] = replace(story.steps["tuned"], members={"name": "😀" * 250, "base_model": bases})
    story.change("tuned", license=None)
    story.add("cast", Step(LAB, model("cast", base_model=(names(TENSORS, "cast"),), license=None)))
    part = Operation(name="part", repeated="exact", parameters={"others": 3})
    return story.add("wild", Step(LAB, model("wild", operations=(part,))))


def make_rich() -> Story:
    """A model of a step inside a segment, data that a model made, many results, and a run that came out otherwise."""
    story = Story().change("replay", outcome="diverged").add("gone", Step(LAB, withdrawal_of("release")))
    state = RecordedState(run=fixes(HEAD, "tune-run"), step=3, params_root=fixes(TENSORS, "third step"))
    story.add("cast", Step(LAB, model("cast", recorded=(state,), operations=(Operation(name="cast", repeated="no"),))))
    beyond = RecordedState(run=fixes(HEAD, "tune-run"), step=30, params_root=fixes(TENSORS, "no step"))
    story.add("wild", Step(LAB, model("wild", recorded=(beyond,))))
    made = dataset("corpus", generated_by=(names(TENSORS, "wild"),), derived_from=(names(RECORDS, "holdout"),))
    story.add("corpus", Step(LAB, made), after="holdout")
    for number in range(5):
        story.copy(f"again-{number}", "evaluation", value=f"0.{number}", passed=number == 1)
    story.copy("mistaken", "replay", outcome="diverged", note="on another machine")
    story.add("void", Step(OTHER_LAB, withdrawal_of("mistaken"))).add("wrong", Step(LAB, withdrawal_of("evaluation")))
    return story.by("again-2", OTHER_LAB)


def make_spoilt() -> Story:
    story = make_unspoilt().add("described", Step(STRANGER, dataset("own data", records=5)))
    # The stranger's run comes first, because a run after its release of the weights would not join its lineage (Q5).
    for name in sorted(SPOILERS, key=lambda name: name != "says to have trained it"):
        SPOILERS[name](story)
    return story


def make_corrected() -> Story:
    """Dataset, run, model and release are each attested with a mistake, withdrawn as errors and attested again."""
    story = correct(make_published(), "corpus", license="MIT")
    correct(story, "tune-run", parent=names(TENSORS, "wild"), name="mistaken run")
    correct(story, "tuned", name="mistaken", base_model=(names(TENSORS, "aside"),))
    correct(story, "release", license="MIT")
    return story.change("release-again", model=lambda told: told.ref("tuned-again"))


def make_withdrawn() -> Story:
    """Errors that were not corrected: a dataset by its id, a model by its content root."""
    story = make_published().add("gone", Step(LAB, withdrawal_of("corpus")))
    story.add("cast", Step(LAB, model("cast", base_model=(PIN,)))).add("wild", Step(LAB, model("wild")))
    return story.add("wrong", Step(LAB, withdrawal("wild", TENSORS))).change("wrong", reason="error")


def make_sparse() -> Story:
    """Every clause of a coverage, a run that is not closed, and a state inside a segment without a commitment."""
    story = make_budgeted().change("replay", segments=3, eligible=2).change("base-1", coverage=Coverage(steps=10))
    sparse = Coverage(steps=5_000, committed=1, distance=4_999, trailing=1, frozen_reads=1, frozen_reused=2, unbound=2)
    story.change("tune-2", coverage=sparse, closed="checkpoint", seams=(Seam(kind="gap", step=7, lost=1),))
    state = RecordedState(run=fixes(HEAD, "tune-run"), step=3, params_root=fixes(TENSORS, "third step"))
    return story.add("cast", Step(LAB, model("cast", recorded=(state,))))


def make_contaminated() -> Story:
    """The fine-tune is tested on its own corpus; a stranger tests the base model on it too."""
    story = Story().change("evaluation", dataset=names(RECORDS, "corpus"))
    return story.copy("theirs", "evaluation").about("theirs", subject(TENSORS, "base")).by("theirs", OTHER_LAB)


def make_mixed() -> Story:
    """Data under several licences, under none, unattested and only named; a model with only a summary of its data."""
    story = Story().change("corpus", license="CC-BY-NC-4.0").change("corpus", source_category=())
    story.add(
        "bought", Step(LAB, dataset("bought", license=None, source_category=("licensed-private",))), after="corpus"
    )
    story.add("bare", Step(LAB, dataset("bare", license=None)), after="corpus")
    data = (*(names(RECORDS, name) for name in ("bought", "bare", "absent")), Resource(name="the web"))
    story.change("tune-run", datasets=data).change("replay", outcome="unable")
    story.add("cast", Step(LAB, model("cast", base_model=(names(TENSORS, "tuned"),), base_model_relation="quantized")))
    return story.add("wild", Step(LAB, model("wild"))).copy("told", "summary").about("told", subject(TENSORS, "wild"))


def make_doubted() -> Story:
    """A watermark finding that claims evidence although a check failed, and a match with a declared base."""
    story = make_story().add("doubted", Step(EXAMINER, graded(rules=(rule("COINS-03", "broken"),))))
    story.add("cast", Step(OTHER_LAB, model("cast", base_model=(names(TENSORS, "base"),))))
    declared = {**OF_WEIGHTS, "suspect": names(TENSORS, "cast"), "reference": names(TENSORS, "base")}
    story.add("declared", Step(EXAMINER, graded(subject(TENSORS, "cast"), **declared)))
    negative = graded(subject(TENSORS, "base"), suspect=names(TENSORS, "base"), **NEGATIVE)
    return story.add("negative", Step(EXAMINER, negative)).change("corpus", license=None)


STORIES: Mapping[str, Callable[[], Story]] = {
    "honest": Story,
    "thin": make_thin,
    "budgeted": make_budgeted,
    "sparse": make_sparse,
    "rich": make_rich,
    "findings": lambda: make_case().add("retracted", Step(EXAMINER, withdrawal_of("by-imprint"))),
    "leak": make_leak,
    "contaminated": make_contaminated,
    "mixed": make_mixed,
    "doubted": make_doubted,
    "stolen-key": lambda: make_story().change("notice", last_trusted_entry=0),
    "pinned": make_published,
    "corrected": make_corrected,
    "withdrawn": make_withdrawn,
    "spoilt": make_spoilt,
    "snatched": lambda: make_unspoilt().add("snatched", Step(STRANGER, model("tuned")), after="tune-2"),
}


@dataclass(frozen=True)
class Both:
    story: Story
    judgement: Judgement
    pages: dict[str, Any]
    statuses: dict[str, Any]


@pytest.fixture(scope="module")
def told(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Both]:
    stories = {name: make() for name, make in STORIES.items()}
    judged = {name: story.tell() for name, story in stories.items()}
    questions = [(what, root(name)) for name in MODELS for what in ("model", "status")]
    found = tell({name: (story.world, questions) for name, story in stories.items()}, tmp_path_factory.mktemp("told"))
    return {
        name: Both(
            story,
            judged[name],
            *({one: found[name][what, root(one)]["told"] for one in MODELS} for what in ("model", "status")),
        )
        for name, story in stories.items()
    }


@pytest.mark.parametrize("name", STORIES)
def test_answers_are_those_of_assess(told: dict[str, Both], name: str) -> None:
    claims, report = told[name].judgement.claims, told[name].judgement.report
    for one, page in told[name].pages.items():
        assessment = assess(claims, report, root(one))
        assert (page is not None) == assessment.known
        if page is not None:
            compare_answer(page, assessment)
            compare_flags(page, assessment)


@pytest.mark.parametrize("name", STORIES)
def test_a_list_row_has_the_state_name_flags_and_notes_of_the_page(told: dict[str, Both], name: str) -> None:
    for one, page in told[name].pages.items():
        status = told[name].statuses[one]
        if page is None:
            assert status["state"] == "unknown"
            continue
        for key in ("state", "name", "warnings", "notes", "competing"):
            assert status[key] == page[key]
        assert status["state"] == page["answer"]["state"]
        assert status["name"] in page["answer"]["heading"]


def test_the_answer_has_the_data_the_result_and_the_replay(told: dict[str, Both]) -> None:
    page = told["honest"].pages["tuned"]
    assert f"Declared data: {LAB}'s corpus (1,000 records, crawled)." in list_texts(page["answer"], "made-from")
    [evaluated] = list_texts(page["answer"], "evaluation")
    assert evaluated == (
        f"Result: accuracy 0.95. On “holdout”, says {LAB}. It met the threshold of 0.90."
        " The threshold was logged in advance. Other results: 1."
    )
    assert list_texts(page["answer"], "training")[1].startswith(f"{EXAMINER} replayed 1 of 2 segments exactly.")
    assert page["about"]["licences"] == ["Apache-2.0"]


def test_the_answer_does_not_pass_off_a_part_or_an_ancestor_as_the_whole(told: dict[str, Both]) -> None:
    tuned, cast, wild = (told["mixed"].pages[name]["answer"] for name in ("tuned", "cast", "wild"))
    assert list_texts(tuned, "made-from")[1].endswith("and 2 more.")
    assert "the licence of some of its data" in list_texts(tuned, "not-stated")[0]
    assert list_texts(cast, "made-from") == [f"Declared as quantized from {LAB}'s tuned@1."]
    assert (list_texts(cast, "training"), list_texts(cast, "evaluation")) == ([], [])
    assert list_texts(wild, "made-from") == ["Data, according to its author's summary: corpus."]
    assert "No examiner replayed it." in list_texts(told["thin"].pages["tuned"]["answer"], "training"), "its own replay"


@pytest.mark.parametrize(
    ("name", "one", "is_flagged"),
    [
        ("contaminated", "tuned", True),
        ("rich", "tuned", True),
        ("contaminated", "base", False),
        ("honest", "tuned", False),
    ],
)
def test_a_result_on_training_data_is_flagged_where_the_rule_fails(
    told: dict[str, Both], name: str, one: str, *, is_flagged: bool
) -> None:
    judgement, page = told[name].judgement, told[name].pages[one]
    results = assess(judgement.claims, judgement.report, root(one)).judgement.results
    (result,) = (result for result in results if result.rule.name == "contamination")
    assert (result.outcome.value == "fail") == is_flagged
    assert any(warning["kind"] == "contaminated" for warning in page["warnings"]) == is_flagged
    assert any("own training data" in reason for reason in list_texts(page["answer"], "why")) == is_flagged


def test_a_finding_is_one_sentence_and_one_number_under_its_recomputed_grade(told: dict[str, Both]) -> None:
    coins, overlap = (warning["link"] for warning in told["findings"].pages["student"]["warnings"])
    assert (coins["headline"], coins["figure"]) == (
        (
            f"Evidence, says {EXAMINER}: “student” by {OTHER_LAB} correlates with the watermark in outputs of "
            f"“tuned” (version 1) by {LAB}."
        ),
        "At most 1 in 1,000 million by chance",
    )
    assert [side["digest"] for side in coins["others"]] == [root("tuned").hex()]
    assert overlap["figure"] == "163 of 400 sampled n-grams"
    (doubted,) = told["doubted"].pages["student"]["warnings"]
    assert (doubted["kind"], doubted["link"]["headline"][:7]) == ("lead", "A lead,")
    assert doubted["link"]["figure"].endswith("if every check had passed")
    declared = told["doubted"].pages["cast"]
    assert "lead" not in [each["kind"] for each in declared["warnings"]]
    assert "reports a lead" in list_texts(declared["answer"], "tests")[0]
    tests = " ".join(list_texts(told["doubted"].pages["base"]["answer"], "tests"))
    assert "Similarity score 24, where unrelated models score about 0 and a match needs 3" in tests


def test_a_weight_watermark_keeps_its_caveats_on_both_pages(told: dict[str, Both]) -> None:
    pages = told["leak"].pages
    [reason] = list_texts(pages["student"]["answer"], "why")
    [test] = list_texts(pages["tuned"]["answer"], "tests")
    assert all(text in reason and text in test for text in CAVEATS)


@pytest.mark.parametrize("name", STORIES)
def test_lineage_is_that_of_assess(told: dict[str, Both], name: str) -> None:
    for one, page in told[name].pages.items():
        if page is not None:
            compare_lineage(page, trace(told[name].judgement.claims, root(one)))


def test_pinned_base_is_shown_as_cited_and_without_an_author(told: dict[str, Both]) -> None:
    base = told["pinned"].pages["tuned"]["up"]["branches"][0]["thing"]
    assert (base["name"], base["author"]) == (REPOSITORY, None)
    assert base["pin"] == {
        "repository": REPOSITORY,
        "commit": COMMIT,
        "author": LAB,
        "index": told["pinned"].story.indices["tuned"],
    }


def test_only_uncorrected_errors_are_shown(told: dict[str, Both]) -> None:
    corrected = told["corrected"].pages["tuned"]
    assert (corrected["thing"]["name"], corrected["warnings"], len(corrected["about"]["releases"])) == ("tuned", [], 1)
    assert corrected["notes"] == []
    pages, at = told["withdrawn"].pages, told["withdrawn"].story.indices
    assert [(each["kind"], each["indices"]) for each in pages["wild"]["warnings"]] == [("withdrawn", [at["wrong"]])]
    assert pages["tuned"]["warnings"] == [], "an error in a source's attestation says nothing against the data"
    assert [each["indices"] for each in pages["tuned"]["notes"]] == [[at["gone"]]]


def test_only_standing_findings_against_a_model_flag_it(told: dict[str, Both]) -> None:
    both = told["findings"]
    page = both.pages["student"]
    on_top = [both.story.indices["by-coins"], both.story.indices["by-overlap"]]
    assert [one["indices"][0] for one in page["warnings"]] == on_top, "the lead is withdrawn"
    assert both.pages["tuned"]["warnings"] == [], "that others learned from it is nothing against it"


def test_what_strangers_add_stays_in_their_own_claims(told: dict[str, Both]) -> None:
    both = told["spoilt"]
    page, at = both.pages["tuned"], both.story.indices
    assert list_said(page["warnings"]) == [f"{LAB} withdrew “tuned@1” as of 2027-03-01. Reason: superseded."]
    assert (page["thing"]["author"], page["about"]["releases"][0]["index"]) == (LAB, at["release"])
    theirs = {index for name, index in at.items() if both.story.steps[name].author == STRANGER}
    assert theirs.isdisjoint(index for *_, index in list_edges(page["up"]))
    own, strangers = page["competing"]["claims"]
    assert list_said(own["origins"]) == ["produced by its own run “tune-run”", "fine-tuned from “base”"]
    assert list_said(strangers["origins"]) == ["produced by its own run “false-run”", "made from “aside”"]
    assert len(page["competing"]["contested"]) == 2


def test_withdrawn_release_and_diverged_replay_stand_on_top(told: dict[str, Both]) -> None:
    assert list_said(told["rich"].pages["tuned"]["warnings"]) == [
        f"{LAB} withdrew a release of “tuned@1” as of 2027-03-01. Reason: error.",
        (
            f"About the training run “tune-run” of {LAB}: {EXAMINER} says that it replayed 1 of 2 segments of the"
            " training run, and that the result diverged."
        ),
        (
            f"{LAB} measured accuracy on “holdout”, which is in the model's own training data."
            " The result says little about new data."
        ),
    ]
