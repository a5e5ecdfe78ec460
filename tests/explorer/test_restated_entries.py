"""The explorer applies restatements, and doubts flags, as `glasslog.assess` does (WH5 and WH6)."""

from __future__ import annotations

from zipfile import ZipFile

import pytest

import glasslog
from explorer.browser import host
from explorer.javascript import ask
from explorer.named_log import attest_model, release, withdraw
from explorer.sites import lengthen, tell, write_site
from explorer.test_withheld_entries import Site
from explorer.withheld_copies import confirm
from glasslog.claims.index.stub_description import FREE_TEXT_FIELDS, digest_structure
from glasslog.claims.index.typed_attestation import read_entry
from glasslog.encoding.statement import ENVELOPE_TYPE, encode_statement
from glasslog.ledger.entry import STATEMENT_START
from glasslog.publishers.statements import unwrap
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import HONEST, Step, Story, root, withdrawal
from support.publisher_log import PublisherLog
from verdict.readers import NEVER_STALE
from verdict.withheld_lives import write_log

pytestmark = pytest.mark.xdist_group("browser")


def change(statement, **fields):
    return statement | {"predicate": statement["predicate"] | fields}


def restate(world, index, author=None, **fields):
    """Log a member's entry again with other free text."""
    member, _, statement = read_entry(world.leaves[index])
    world.add_height([world.say(author or member, change(statement, description="Other words.", **fields))])


def make_site(world, indices, folder, *, is_indexed=False):
    confirm(world, *indices.values())
    if is_indexed:
        lengthen(world, folder / "site")
    world.publish()
    return Site(world, indices, write_site(world, folder / "site"))


def list_states(site, copies, name):
    """Return a model's state in each copy, on which the explorer and the Python must agree."""
    policy = site.folder.parent / "policy"
    policy.write_bytes(site.world.policy.format())
    states = [answers[0]["state"] for answers in site.answer(copies, name)]
    assessed = [glasslog.assess(root(name).hex(), log=copy, policy=policy, max_age=NEVER_STALE) for copy in copies]
    assert states == [result.answer["state"] for result in assessed]
    return states


def list_citations(answer):
    return [(row["key"], item["indices"]) for row in answer["rows"] for item in row["items"]]


@pytest.mark.parametrize("is_indexed", [False, True])
@pytest.mark.parametrize("state", ["not-flagged", "flagged"])
def test_a_restated_lineage_has_the_answer_of_the_complete_log(tmp_path, state, is_indexed):
    story, steps = Story(), ["tuned", "base", "corpus"]
    if state == "flagged":
        story.add("withdrawal", Step(LAB, withdrawal("corpus", reason="rights")))
        steps.append("withdrawal")
    tell(story)
    indices = {name: story.indices[name] for name in steps}
    for index in indices.values():
        restate(story.world, index)
    site = make_site(story.world, indices, tmp_path, is_indexed=is_indexed)
    copies = [site.folder, site.without(tmp_path / "copy", *steps)]
    assert list_states(site, copies, "tuned") == [state, state]
    [complete], [restated] = site.answer(copies, "tuned")
    assert list_citations(restated) == list_citations(complete)


@pytest.mark.parametrize("other", [{"license": "Other-1.0"}, {"author": OTHER_LAB}], ids=["field", "author"])
def test_any_other_change_restores_nothing(tmp_path, other):
    story = tell(Story())
    restate(story.world, story.indices["tuned"], **other)
    site = make_site(story.world, {"tuned": story.indices["tuned"]}, tmp_path)
    [[answer]] = site.answer([site.without(tmp_path / "copy", "tuned")], "tuned")
    assert answer["state"] == "unknown"


def test_an_unexplained_stub_and_an_earlier_entry_restore_nothing(tmp_path):
    story = tell(Story().add("again", Step(LAB, HONEST["tuned"].make, members={"description": "Other words."})))
    site = make_site(story.world, {"again": story.indices["again"]}, tmp_path)
    site.indices = story.indices
    copies = [site.without(tmp_path / name, name) for name in ("tuned", "again")]
    assert [answers[0]["state"] for answers in site.answer(copies, "tuned")] == ["unknown", "unknown"]


def test_a_restated_envelope_counts_under_its_own_id_and_credit(tmp_path):
    log = PublisherLog()
    acme, other = log.admit("acme"), log.admit("other")
    statements = {
        "kept": attest_model("kept"),
        "release": release("kept", "pkg:generic/kept@1"),
        "recalled": attest_model("recalled"),
        "withdrawal": withdraw("recalled"),
    }
    indices = dict(zip(statements, log.relay(acme, *statements.values()), strict=True))
    [indices["copied"]] = log.relay(acme, attest_model("copied"))
    log.relay(acme, *(change(statement, description="Other words.") for statement in statements.values()))
    log.relay(other, change(attest_model("copied"), description="Another publisher's words."))
    site = make_site(log.world, indices, tmp_path)
    copies = [site.folder, site.without(tmp_path / "copy", *statements)]
    assert list_states(site, copies, "kept") == ["not-flagged"] * 2
    assert list_states(site, copies, "recalled") == ["withdrawn"] * 2
    questions = [("credit", indices[name]) for name in statements]
    logs = ask("claims", {"logs": [{**site.opened(copy), "questions": questions} for copy in copies]})["logs"]
    assert logs[0] == logs[1]
    assert site.answer([site.without(tmp_path / "copied", "copied")], "copied")[0][0]["state"] == "unknown"


def test_a_flag_does_not_stay_beside_a_stub_that_may_lift_it(tmp_path):
    log = PublisherLog()
    acme = log.admit("acme")
    log.relay(acme, attest_model("kept"), release("kept", "pkg:generic/kept@1"))
    log.add(LAB, acme.admission(status="suspended"))
    [index] = log.add(LAB, acme.admission())
    site = make_site(log.world, {"admission": index}, tmp_path)
    copy = site.without(tmp_path / "copy", "admission")
    assert list_states(site, [site.folder], "kept") == ["not-flagged"]
    questions = [(what, root("kept").hex()) for what in ("answer", "status")]
    [answers] = ask("claims", {"logs": [{**site.opened(copy), "questions": questions}]})["logs"]
    answer, status = (one["told"] for one in answers)
    assert (answer["state"], status["warnings"], status["isCut"]) == ("unknown", [], True)
    assert "suspended" in status["notes"][0]["sentence"]


def test_a_flag_stays_beside_a_withheld_description(tmp_path):
    story = tell(Story().add("withdrawal", Step(LAB, withdrawal("corpus", reason="rights"))))
    segment = next(at for at, leaf in enumerate(story.world.leaves) if b"predicate:training-segment" in leaf)
    site = make_site(story.world, {"segment": segment}, tmp_path)
    assert list_states(site, [site.without(tmp_path / "copy", "segment")], "tuned") == ["flagged"]


def test_both_languages_compute_the_same_structure():
    worlds = [tell(Story()).world, *(write_log(seed)[0].world for seed in (2, 3, 4, 5, 6, 7))]
    leaves = [leaf for world in worlds for leaf in world.leaves if leaf.startswith(STATEMENT_START)]
    statements = [read_entry(leaf)[2] for leaf in leaves]
    statements += [unwrap(each) for each in statements if each["predicateType"] == ENVELOPE_TYPE]
    model = attest_model("odd")
    segment = next(each for each in statements if "training-segment" in each["predicateType"])
    free = {"whole": [1.0, 1, -0.0], "empty": [], "other": [{"note": "text"}], "scope": 1.0}
    statements += [
        change(model, evidence=[{"name": "a", "undeclared": 1, "annotations": annotations}], baseModel=[])
        for annotations in (free, dict.fromkeys(FREE_TEXT_FIELDS, "text"))
    ]
    statements += [
        change(model, name=7),
        change(segment, coverage={"steps": 3}),
        model | {"subject": [{"digest": {"note": "text"}, "uri": "https://lab.example"}]},
    ]
    expected = [digest_structure(each) for each in statements]
    found = ask("claims", {"structure": [encode_statement(each).hex() for each in statements]})["structure"]
    assert found == [digest and digest.hex() for digest in expected]


def test_the_pages_of_a_restated_model_name_the_restatement_and_offer_the_other_proofs(reader, tmp_path):
    story = tell(Story())
    index, restatement = story.indices["tuned"], len(story.world.leaves)
    restate(story.world, index)
    site = make_site(story.world, {"tuned": index}, tmp_path)
    with host(site.without(tmp_path / "copy", "tuned")) as served:
        assert reader.open(served.address, f"entry/{index}") == "checked"
        assert "Its author has logged it again" in reader.told
        assert reader.page.locator(f"main a[href$='entry/{restatement}']").count() == 1
        assert reader.go(f"model/{root('tuned').hex()}") == "checked"
        assert reader.page.locator("[data-answer]").get_attribute("data-answer") == "not-flagged"
        reader.page.get_by_role("button", name="Proofs", exact=True).click()
        with ZipFile(reader.save("Download the proofs", tmp_path)) as archive:
            proofs = archive.namelist()
    assert f"{story.indices['base']}-{LAB}.bundle" in proofs
    assert f"{index}-{LAB}.bundle" not in proofs
