"""Q23: a proof file and a search have the stages that led to a release, and a proof has no unneeded segment."""

import pytest

from explorer.mirrors import write_mirror
from glasslog.claims.index.logged_releases import list_releases
from glasslog.claims.verdict.release_status import release_status
from glasslog.predicates.field_types import HEAD, TENSORS
from glasslog.predicates.model import RecordedState
from glasslog_api.parts.runs import check_training
from glasslog_api.publish.author_search import AuthorSearch
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_api.withdraw.dependents import find_dependents
from glasslog_reader.entry_claims import make_claims
from glasslog_reader.log_view import open_lookup
from glasslog_reader.proof_entries import list_proof_entries
from glasslog_reader.searching.related_attestations import find_origins
from glasslog_reader.verdict_claims import VerdictStore
from support import claims_ledger as told
from support.audit_ledger import LAB
from support.claims_ledger import Step, fixes, names, root
from support.training_stories import Training, gap, resume, train_twice


def open_story(story, folder):
    (folder / "policy").write_text(write_mirror(story.grow(), folder / "site")["policy"])
    return open_lookup(folder / "site", folder / "policy")


def prove(story, weights, folder):
    """Return the steps in the proof, and the requirements that it does not meet offline."""
    with open_story(story, folder) as lookup:
        entries = list_proof_entries(lookup, [], root(weights), LAB)
    claims, indices = make_claims(entries), {entry.index for entry in entries}
    (released,) = list_releases(claims.by(LAB))
    unmet = check_training(claims, released, "", allows_self_reported=False, needs_replay=True)
    return {name for name, index in story.indices.items() if index in indices}, {reason.code for reason in unmet}


@pytest.mark.parametrize("closed", ["checkpoint", "continues"])
def test_a_proof_has_the_earlier_stage_up_to_the_weights_that_were_continued(closed, tmp_path):
    story = train_twice(closed).train("unused", "one").train("later", "two", seams=resume(11))
    steps, unmet = prove(story, "two", tmp_path)
    assert (set(story.steps) - steps, unmet) == ({"unused", "later"}, {"no-replay"})


@pytest.mark.parametrize(
    ("later", "needed", "unmet"),
    [
        (lambda s: s.train("c", "b", seams=gap(25)), set(), {"no-replay"}),
        (
            lambda s: s.train("c", "b", seams=gap(25, "w, within the last 20 steps")),
            {"b", "c"},
            {"no-run", "no-replay"},
        ),
        (lambda s: s.train("c", "first"), {"c"}, {"no-run", "no-replay"}),
        (lambda s: s.train("c", "first", seams=resume(1)), set(), {"no-replay"}),
        (lambda s: s.replay("b", "a").train("c", "b"), {"b"}, set()),
    ],
)
def test_a_proof_has_later_segments_only_if_they_decide_something(later, needed, unmet, tmp_path):
    story = later(Training().start("first", "noise", "books").train("a", "first").train("b", "a"))
    steps, found = prove(story.publish("a", "first"), "a", tmp_path)
    assert (steps & {"b", "c"}, found) == (needed, unmet)


def save_at_once():
    """The second run starts from inside a segment of the first, and its own first segment ends in those weights."""
    story = Training().start("first", "noise", "books").train("one", "first")
    state = RecordedState(run=fixes(HEAD, "first"), step=5, params_root=fixes(TENSORS, "inside"))
    story.add("link", Step(LAB, told.model("inside", recorded=(state,)))).start("second", "inside", "maths")
    return story.train("saved", "second", weights="inside").train("two", "saved").publish("two", "second")


TWO_STAGES = [lambda: train_twice("checkpoint"), lambda: train_twice("continues"), save_at_once]


@pytest.mark.parametrize("make", TWO_STAGES)
def test_a_proof_has_the_withdrawal_of_the_first_stages_data(make, tmp_path):
    with open_story(make().withdraw_data("books"), tmp_path) as lookup:
        claims = make_claims(list_proof_entries(lookup, [], root("two"), LAB))
    (released,) = list_releases(claims.by(LAB))
    assert "source-withdrawn" in {each.code.value for each in release_status(claims, released.release).objections}


@pytest.mark.parametrize("make", TWO_STAGES)
def test_a_verdict_lists_the_first_stage_and_the_segment_that_links_it(make, tmp_path):
    story = make()
    with open_story(story, tmp_path) as lookup:
        works = [lookup.entry(story.indices[name]) for name in ("model two", "release two")]
        listed = find_origins(lookup, works, LAB, segments=False).entries
    assert {story.indices[name] for name in ("books", "first", "one")} <= {entry.index for entry in listed}


@pytest.mark.parametrize("make", TWO_STAGES)
def test_a_search_finds_the_withdrawal_of_the_first_stages_data(make, tmp_path):
    story = make().withdraw_data("books")
    with open_story(story, tmp_path) as lookup:
        works = [lookup.entry(story.indices[name]) for name in ("model two", "release two")]
        claims = VerdictStore(lookup, works, LAB).claims
        (released,) = list_releases(claims.by(LAB))
        assert "source-withdrawn" in {each.code.value for each in release_status(claims, released.release).objections}


def test_a_verdict_reads_no_segment_that_only_precedes_the_released_weights(tmp_path):
    story = Training().start("first", "noise", "books").train("a", "first").train("b", "a").train("c", "b")
    state = RecordedState(run=fixes(HEAD, "first"), step=30, params_root=fixes(TENSORS, "c"))
    story.add("recorded", Step(LAB, told.model("c", recorded=(state,)))).publish("c", "first")
    with open_story(story, tmp_path) as lookup:
        store = VerdictStore(lookup, [lookup.entry(story.indices[name]) for name in ("model c", "release c")], LAB)
        release_status(store.claims, store.claims.read(story.indices["release c"]))
    assert [name for name in "abc" if story.indices[name] in store.loaded] == ["c"]


def test_the_dependents_of_a_base_include_the_models_of_later_stages(tmp_path):
    story = Training().start("zero", "random", "code").train("noise", "zero").publish("noise", "zero")
    story.start("first", "noise", "books", parent=names(TENSORS, "noise")).train("one", "first", "continues")
    story.start("second", "one", "maths").train("two", "second").publish("two", "second")
    with open_story(story, tmp_path) as lookup:
        base = make_claims([lookup.entry(story.indices["model noise"])]).read(story.indices["model noise"])
        found = find_dependents(AuthorSearch(OwnEntries(LAB, lookup)), [base], [base])
    assert [(each.name, each.cites) for each in found] == [("two", True)]
