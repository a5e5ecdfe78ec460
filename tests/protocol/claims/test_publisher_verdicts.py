"""PB11: a publisher's attestations weigh only in its own assessment, or where the assessed author cites them."""

import json
from dataclasses import replace

import pytest

from glasslog.claims import ClaimsVerdict, Outcome
from glasslog.claims.assessment.model_assessment import assess
from glasslog.claims.lineage.lineage import describe_withdrawn
from glasslog.errors import ProtocolError
from glasslog.predicates.field_types import HEAD, RECORDS, STATEMENT, TENSORS
from glasslog.predicates.usage_terms_and_reports import Rule as Term
from glasslog.publishers.statements import commit_as_publisher, make_sealed
from glasslog.report.lineage_notes import list_notes
from glasslog.sealing.commitments import decode_item
from glasslog.sealing.field_commitments import seal_statement
from glasslog.sealing.sealed_evaluation_thresholds import announce_threshold
from support import claims_ledger as told
from support.answer_rows import read_rows
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import Step, names, root, subject
from support.relayed_story import ACME, RIVAL, RelayedStory
from support.reports import report_story

BASE = ("corpus", "corpus-terms", "base-run", "base-1", "base")


def judge(story, *, trust=(), **options):
    whole = story.tell()
    return assess(whole.claims.with_examiners(trust), whole.report, root("tuned"), **options)


def rules(judgement, outcome):
    return {result.rule.name for result in judgement.weighing if result.counts[outcome]}


def by_acme():
    """Lab 1's history as a publisher's, without lab 2's part in it."""
    story = RelayedStory().hand_over(ACME).drop("agreement", "usage")
    return story.drop(*[name for name, step in story.steps.items() if step.author != ACME])


def diverged(story, author):
    return story.add("replay", Step(author, told.replay, members={"outcome": "diverged"}))


def on_acmes_base():
    """Lab 2 fine-tunes a publisher's model on its dataset, citing both by their envelopes."""
    story = by_acme().hand_over(ACME, *BASE)
    story.hand_over(OTHER_LAB, *(name for name in story.steps if name not in BASE)).drop("summary")
    story.change("release", content_summary=None)
    story.change("tune-run", parent=base_of, datasets=lambda s: (s.cite("corpus", **{RECORDS: root("corpus")}),))
    return story.change("tuned", base_model=lambda s: (base_of(s),))


def base_of(story):
    return story.cite("base", **{TENSORS: root("base")})


def test_a_publishers_history_is_assessed_like_a_members() -> None:
    story = by_acme()
    own, members = judge(story), judge(by_acme().hand_over(LAB, *by_acme().steps))
    assert (own.result.value, own.lineage.publisher) == ("consistent", ACME)
    assert [r.counts for r in own.judgement.weighing] == [r.counts for r in members.judgement.weighing]
    assert {node.author for node in own.lineage.nodes.values()} == {ACME}
    assert own.to_value()["publishers"][0]["publisher"] == story.publisher(ACME).id.hex()
    assert not {"publishers", "unweighed"} & members.to_value().keys()


def test_a_publishers_contradiction_fails_its_own_assessment_and_not_the_whole_log() -> None:
    def faulty():
        return by_acme().change("tune-2", first_step=9)

    assert rules(judge(faulty()).judgement, Outcome.FAIL) == {"step-gap"}
    assert not rules(faulty().tell(), Outcome.FAIL) | rules(faulty().tell(), Outcome.UNABLE)


def test_a_publisher_that_attests_first_does_not_displace_or_contest_a_member() -> None:
    story = RelayedStory()
    story.steps = {"theirs": Step(RIVAL, told.model("tuned", license="CC-BY-NC-4.0")), **story.steps}
    whole = story.tell()
    found = assess(whole.claims, whole.report, root("tuned"))
    assert (found.result.value, found.lineage.publisher, len(found.lineage.claimants), whole.contested) == (
        "consistent",
        LAB,
        1,
        (),
    )
    assert [claim.author for claim in found.lineage.unweighed.listed] == [RIVAL]
    assert all(r.outcome is Outcome.PASS for r in found.judgement.results if r.rule.name == "same-tensors-elsewhere")
    for name in (RIVAL, story.publisher(RIVAL).id.hex()):
        assert assess(whole.claims, whole.report, root("tuned"), publisher=name).lineage.publisher == RIVAL
    assert assess(whole.claims.with_examiners([RIVAL, LAB]), whole.report, root("tuned")).result.value == "contested"
    with pytest.raises(ProtocolError, match=f"ASSESS-03.*{LAB}, {RIVAL}"):
        assess(whole.claims, whole.report, root("tuned"), publisher=ACME)


def test_a_publishers_replay_counts_only_if_it_is_trusted() -> None:
    def story():
        return diverged(RelayedStory().drop("finding"), RIVAL)

    found = judge(story())
    assert (found.result.value, found.cards[3].value) == ("consistent", "Nobody")
    assert "outcome diverged" in found.lineage.unweighed.describe()[0]
    assert any(RIVAL in item.what for item in report_story(story(), model=root("tuned")).not_checked)
    trusted = judge(story(), trust=[RIVAL])
    assert (rules(trusted.judgement, Outcome.FAIL), trusted.cards[3].tone) == ({"replay-diverged"}, "flagged")
    assert trusted.lineage.unweighed.count == 0


def test_no_sponsor_of_a_publisher_is_an_independent_checker() -> None:
    def story():
        return by_acme().add("replay", Step(OTHER_LAB, told.replay))

    assert judge(story(), trust=[OTHER_LAB]).cards[3].tone == "checked"
    second = Step(OTHER_LAB, lambda s: s.publisher(ACME).admission(f"acme@{OTHER_LAB}"))
    for dependent in (story().by("replay", LAB), story().add("second sponsor", second)):
        found = judge(dependent, trust=[LAB, OTHER_LAB])
        assert found.cards[3].value == "Nobody"
        assert "No examiner replayed it." in read_rows(found.answer, "training")
        assert "a party's sponsor" in read_rows(found.answer, "statements")


def test_a_member_that_cites_an_envelope_is_bound_by_the_publishers_earlier_terms_only() -> None:
    found = judge(on_acmes_base())
    assert (found.result.value, found.lineage.nodes[root("base")].author) == ("consistent", ACME)
    assert on_acmes_base().tell().consistency is ClaimsVerdict.CONSISTENT
    forbids = {"prohibitions": (Term(action="finetune"),)}
    assert rules(judge(on_acmes_base().change("corpus-terms", **forbids)).judgement, Outcome.FAIL) == {
        "licence-forbids"
    }
    later = on_acmes_base().copy("later", "corpus-terms", **forbids)
    later.add("replay", Step(ACME, told.replay, members={"outcome": "diverged"}, about=subject(HEAD, "base-run")))
    assert judge(later).result.value == "consistent"


def test_a_publishers_attestation_is_not_found_by_digest_or_inner_id() -> None:
    story = on_acmes_base().change("tune-run", parent=names(TENSORS, "base"), datasets=(names(RECORDS, "corpus"),))
    story.change("tuned", base_model=lambda s: (replace(base_of(s), digest={STATEMENT: s.id("base")}),))
    found = judge(story)
    assert found.result.value == "incomplete"
    dangling = next(r for r in found.judgement.results if r.rule.name == "dangling-reference")
    assert ["lacks the id of that envelope" in instance.fact for instance in dangling.kept] == [True] * 4


def test_a_cited_model_that_is_disowned_later_is_marked() -> None:
    found = judge(on_acmes_base().disown(ACME, "base"))
    assert found.lineage.nodes[root("base")].disowned_at is not None
    assert f"“base”, which may not come from {ACME}" in read_rows(found.answer, "why")
    assert judge(on_acmes_base().disown(ACME, "base", after="base")).result.value == "incomplete"


def test_a_disowned_model_and_release_do_not_pass_as_the_publishers() -> None:
    found = judge(by_acme().disown(ACME, "tuned"))
    assert (found.result.value, found.lineage.releases, found.lineage.claimants) == ("incomplete", [], [])
    assert "denies having signed" in read_rows(found.answer, "why")
    assert [line.split()[:2] for line in describe_withdrawn(found.lineage)] == [
        ["DISOWNED:", "model"],
        ["DISOWNED:", "release"],
    ]
    json.dumps(found.to_value())
    stated = report_story(by_acme().disown(ACME, "tuned"), model=root("tuned")).standing.stated
    assert all("disowned" in each.sentence for each in stated if each.predicate in ("model", "release"))


def test_attack_copies_a_statement_and_enters_it_first() -> None:
    """The sponsor logs the publisher's model and threshold as its own, and then withdraws its copies."""
    story = by_acme()
    copies = {f"copy of {name}": replace(story.steps[name], author=LAB) for name in ("bar", "tuned")}
    story.steps = {**copies, **story.steps}
    story.add("gone", Step(LAB, told.withdrawal_of("copy of tuned")), after="copy of tuned")
    found = judge(story, publisher=ACME)
    assert story.ids["copy of tuned"] == story.id("tuned")
    assert found.result.value == "consistent"
    assert not {story.indices[name] for name in copies} & set(found.lineage.indices)
    late = by_acme().move("bar", after="evaluation").change("evaluation", bar=lambda s: s.ref("copy of bar"))
    late.steps = {"copy of bar": copies["copy of bar"], **late.steps}
    assert "bar-after-result" in rules(judge(late, publisher=ACME).judgement, Outcome.FAIL)


def test_attack_disowns_an_awkward_bar() -> None:
    story = by_acme().add("awkward", Step(ACME, told.bar, members={"metric": "f1"}, about=subject(TENSORS, "tuned")))
    found = judge(story.disown(ACME, "awkward"))
    assert rules(found.judgement, Outcome.UNABLE) == {"file-drawer"}
    assert found.judgement.claims.at(story.indices["awkward"]).disowned_at == story.indices["disowning"]


@pytest.mark.parametrize("reason", ["error", "safety"])
def test_attack_withdraws_the_victims_models(reason: str) -> None:
    def stolen():
        return by_acme().add("theft", Step(ACME, told.withdrawal("tuned", TENSORS), members={"reason": reason}))

    assert "withdrew" in read_rows(judge(stolen()).answer)
    found = judge(stolen().disown(ACME, "theft"))
    assert (found.result.value, [release.withdrawal for release in found.lineage.releases]) == ("consistent", [None])
    assert "withdrew" not in read_rows(found.verbose_answer)


def test_attack_abandons_a_bad_record() -> None:
    """A new identity starts with a clean record, and readers see when it was admitted."""
    story, fresh = by_acme().change("tune-2", first_step=9), f"fresh@{LAB}"
    story.add("keys", Step(LAB, lambda s: s.publisher(fresh).key_set(), 30 * told.DAY))
    story.add("admission", Step(LAB, lambda s: s.publisher(fresh).admission()))
    story.add("again", Step(LAB, lambda s: s.publisher(fresh).envelope(s._say(Step(LAB, told.model("tuned"))))))
    found = judge(story, publisher=fresh)
    assert not rules(found.judgement, Outcome.FAIL)
    admitted = found.judgement.date(story.indices["admission"])
    assert any(f"admitted on {admitted}" in note for note in list_notes(found))
    assert ACME in {claim.author for claim in found.lineage.unweighed.listed}


@pytest.mark.parametrize(("author", "count"), [(ACME, 1), (LAB, 0)])
def test_only_a_relayed_sealed_statement_is_a_commitment(author: str, count: int) -> None:
    story, plain = by_acme(), told.BAR.statement(subject(TENSORS, "tuned"))
    salt, content = decode_item(seal_statement(plain, told.SECRET, whole=True).item)[:2]
    commitment = commit_as_publisher(story.world.membership.genesis_hash, story.publisher(ACME).id, salt, content)
    story.add("seal", Step(author, lambda _: make_sealed(commitment)))
    story.add("announcement", Step(author, lambda _: announce_threshold(commitment, name="b", open_by="2027-12-01")))
    claims = story.tell().claims
    assert claims.sealed_entries == count
    assert claims.store.sealed(author, commitment) == (story.indices["seal"] if count else None)
    assert list(claims.seals()) == []
