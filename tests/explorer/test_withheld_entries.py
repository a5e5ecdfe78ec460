"""A copy with stubs is readable, shows their notices, and never gives a more favourable answer (WH1 to WH6, WH8)."""

from __future__ import annotations

from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from explorer.browser import host
from explorer.javascript import ask
from explorer.named_log import attest_model, release, withdraw
from explorer.published_folders import choose_folder, folder_of, publish, read_verdict, write_files
from explorer.published_folders import withdraw as withdraw_step
from explorer.sites import lengthen, tell, write_site
from explorer.test_pages import HOSTILE, OURS, SHOWN, find_barriers
from explorer.withheld_copies import FIRST, SECOND, confirm, stub_of, withhold
from glasslog.bundle.encoding import Bundle
from glasslog.crypto.merkle import hash_leaf
from glasslog.predicates.field_types import TENSORS
from glasslog.withholding.notices import make_notice
from support.audit_ledger import LAB, OTHER_LAB, World
from support.claims_ledger import HONEST, Step, Story, dataset, model, names, root, run, subject, withdrawal
from support.publisher_log import PublisherLog
from support.relayed_story import RelayedStory
from support.teacher_stories import Teaching
from support.web_server import Reply, serve

pytestmark = pytest.mark.xdist_group("browser")

# Each of these models is withdrawn, and the name says which notices its withdrawal has.
RECALLED = ("confirmed", "forged", "unnoticed", "one-validator", "crowded")
UNRELATED = ("their-data", "their-run", "their-model", "own-model")


@dataclass
class Site:
    world: World
    indices: dict[str, int]
    folder: Path

    def stub(self, name):
        """Return the stub of a step. The forged one passes a withdrawal off as another lab's dataset."""
        stub = stub_of(self.world, self.indices[name])
        if name != "recall forged":
            return stub
        return replace(stub_of(self.world, self.indices["their-data"]), leaf_hash=stub.leaf_hash)

    def without(self, copy, *steps):
        return withhold(self.world, self.folder, copy, {self.indices[name]: self.stub(name) for name in steps})

    def opened(self, folder):
        policy, genesis = self.world.policy.format().decode(), self.world.membership.genesis_hash.hex()
        return {"folder": str(folder), "policy": policy, "genesis": genesis}

    def answer(self, copies, *models):
        """Return for each copy the answers about some models."""
        questions = [("answer", root(name).hex()) for name in models]
        logs = ask("claims", {"logs": [{**self.opened(copy), "questions": questions} for copy in copies]})["logs"]
        return [[one["told"] for one in answers] for answers in logs]


def make_site(folder, *, is_indexed):
    story, derived = Story(), {"base_model": (names(TENSORS, "tuned"),), "base_model_relation": "finetune"}
    story.add("their-data", Step(OTHER_LAB, dataset("their-data")))
    story.add("their-run", Step(OTHER_LAB, run("their-run", "tuned", parent=names(TENSORS, "tuned"))))
    story.add("their-model", Step(OTHER_LAB, model("their-model", **derived)))
    story.add("own-model", Step(LAB, model("own-model", **derived)))
    for name in RECALLED:
        story.add(name, Step(LAB, model(name)))
        story.add(f"recall {name}", Step(LAB, withdrawal(name, TENSORS, reason="safety")))
    story.add("child", Step(LAB, model("child", **{**derived, "base_model": (names(TENSORS, "confirmed"),)})))
    world, at = tell(story).world, story.indices
    site = Site(world, at, folder)

    def notice(name):
        return make_notice("withhold", at[name], site.stub(name), "case 8")

    world.add_height([world.say(LAB, *[notice("recall crowded")] * 40)])
    # Neither the author's word nor one validator's, however often it is given, explains a stub.
    alone = [notice("recall forged"), notice("recall one-validator")]
    world.add_height([world.say(FIRST, *alone, *alone), world.say(LAB, *alone), world.say(OTHER_LAB, *alone)])
    confirmed = [*UNRELATED, "confirmed", "child", "recall confirmed", "recall forged", "recall crowded"]
    confirm(world, *(at[name] for name in confirmed), reference=HOSTILE)
    if is_indexed:
        lengthen(world, folder)
    world.publish()
    write_site(world, folder)
    return site


@pytest.fixture(scope="module")
def short(tmp_path_factory):
    return make_site(tmp_path_factory.mktemp("short"), is_indexed=False)


@pytest.fixture(scope="module")
def indexed(tmp_path_factory):
    return make_site(tmp_path_factory.mktemp("indexed"), is_indexed=True)


@pytest.fixture(params=["short", "indexed"])
def either(request):
    return request.getfixturevalue(request.param)


def list_reasons(answer):
    return [item["text"] for row in answer["rows"] if row["key"] == "why" for item in row["items"]]


def test_a_hidden_withdrawal_leaves_its_model_unknown_whatever_the_notices(either, tmp_path):
    assert {answer["state"] for answer in either.answer([either.folder], *RECALLED)[0]} == {"withdrawn"}
    copies = [either.without(tmp_path / name, f"recall {name}") for name in RECALLED]
    for place, answers in enumerate(either.answer(copies, *RECALLED)):
        name, hidden = RECALLED[place], answers.pop(place)
        is_explained = name in ("confirmed", "crowded")
        why = "the answer may depend on it" if is_explained else "too few validators confirm what it is"
        reason = f"This copy withholds entry {either.indices[f'recall {name}']} by {LAB}, and {why}."
        assert (hidden["state"], list_reasons(hidden)) == ("unknown", [reason]), name
        assert "not-stated" not in [row["key"] for row in hidden["rows"]]
        assert {answer["state"] for answer in answers} == {"withdrawn" if is_explained else "unknown"}, name


def test_only_an_unexplained_stub_concerns_every_model(either, tmp_path):
    copies = [either.without(tmp_path / name, f"recall {name}") for name in RECALLED]
    states = [answers[0]["state"] for answers in either.answer(copies, "tuned")]
    assert states == ["not-flagged", "unknown", "unknown", "unknown", "not-flagged"]


def test_an_unrelated_description_changes_no_answer(either, tmp_path):
    copies = [either.folder, either.without(tmp_path / "copy", *UNRELATED)]
    complete, withheld = either.answer(copies, "tuned", "base", "confirmed", "child")
    assert [answer["state"] for answer in complete] == ["not-flagged", "not-flagged", "withdrawn", "flagged"]
    assert withheld == complete


def test_a_stub_cannot_hide_a_withdrawn_ancestor(either, tmp_path):
    copies = [either.without(tmp_path / name, name) for name in ("confirmed", "recall confirmed", "child")]
    assert {answers[0]["state"] for answers in either.answer(copies, "child")} <= {"flagged", "unknown"}


def test_no_entry_of_a_flagged_lineage_can_be_withheld_to_clear_it(tmp_path):
    story = tell(Story().add("withdrawal", Step(LAB, withdrawal("corpus", reason="rights"))))
    steps = [name for name in HONEST if name != "seal"]
    confirm(story.world, *(story.indices[name] for name in steps))
    story.world.publish()
    site = Site(story.world, story.indices, write_site(story.world, tmp_path / "site"))
    copies = [site.folder, *(site.without(tmp_path / name, name) for name in steps)]
    complete, *states = [answers[0]["state"] for answers in site.answer(copies, "tuned")]
    assert (complete, {*states}) == ("flagged", {"flagged", "unknown"})


def test_only_a_stub_that_may_be_an_agreement_removes_a_prohibition(tmp_path):
    story = Teaching().prohibit("distil").load()
    story.add("remark", Step(OTHER_LAB, HONEST["usage-there"].make, about=subject(TENSORS, "student")))
    tell(story)
    confirm(story.world, story.indices["remark"])
    story.world.publish()
    site = Site(story.world, story.indices, write_site(story.world, tmp_path / "site"))
    unexplained = replace(site.stub("remark"), length=1)
    copies = [site.without(tmp_path / "explained", "remark")]
    copies.append(withhold(site.world, site.folder, tmp_path / "unexplained", {site.indices["remark"]: unexplained}))
    answers = [answers[0] for answers in site.answer(copies, "student")]
    assert [answer["state"] for answer in answers] == ["unknown", "unknown"]
    assert [["withholds" in reason for reason in list_reasons(answer)] for answer in answers] == [[False, True], [True]]


def test_a_publishers_withdrawal_and_key_set_cannot_be_hidden(tmp_path):
    log = PublisherLog()
    acme, other = log.admit("acme"), log.admit("other")
    log.relay(acme, attest_model("kept"), release("kept", "pkg:generic/kept@1"), attest_model("recalled"))
    at = {
        "withdrawal": log.relay(acme, withdraw("recalled"))[0],
        "key set": log.add(LAB, acme.key_set(keys=(0, 1)))[0],
        "unrelated": log.relay(other, attest_model("unrelated"))[0],
    }
    confirm(log.world, *at.values())
    log.world.publish()
    site = Site(log.world, at, write_site(log.world, tmp_path / "site"))
    copies = [site.folder, *(site.without(tmp_path / name, name) for name in at)]
    assert [[answer["state"] for answer in answers] for answers in site.answer(copies, "kept", "recalled")] == [
        ["not-flagged", "withdrawn"],
        ["not-flagged", "unknown"],
        ["unknown", "unknown"],
        ["not-flagged", "withdrawn"],
    ]


# --- the verifier ---------------------------------------------------------------------------------


def test_a_stub_has_no_entry_and_no_proof_but_its_neighbours_do(either, tmp_path):
    hidden, kept = either.indices["their-data"], either.indices["their-run"]
    calls = [("proof", kept), ("date", hidden), ("entry", hidden), ("proof", hidden)]
    copies = [either.folder, either.without(tmp_path / "copy", "their-data")]
    complete, withheld = ask("log", [{**either.opened(copy), "calls": calls} for copy in copies])
    assert withheld["answers"][:2] == complete["answers"][:2]
    assert [(one["refused"], one["state"]) for one in withheld["answers"][2:]] == [("withheld", "unable")] * 2
    assert not [path for path in complete["cost"]["paths"] if "withheld" in path]


def test_a_withheld_clock_declaration_leaves_no_lower_bound(short, tmp_path):
    index = next(at for at, leaf in enumerate(short.world.leaves) if b"validator-rules" in leaf)
    copies = [
        short.folder,
        withhold(short.world, short.folder, tmp_path / "copy", {index: stub_of(short.world, index)}),
    ]
    logs = ask("log", [{**short.opened(copy), "calls": [("date", short.indices["tuned"])]} for copy in copies])
    assert [log["answers"][0]["isBounded"] for log in logs] == [True, False]


def test_a_stub_in_a_proof_file_never_verifies(short):
    [log] = ask("log", [{**short.opened(short.folder), "calls": [("proof", short.indices["their-data"])]}])
    genuine = Bundle.decode(bytes.fromhex(log["answers"][0]))
    proofs = [genuine, replace(genuine, entry=short.stub("their-data").encode())]
    table = [short.world.policy.format().decode(), *({"bytes": proof.encode().hex()} for proof in proofs)]
    answers = ask("formats", {"table": table, "cases": [("bundle", {"at": at}, {"at": 0}, None) for at in (1, 2)]})
    assert ["read" in answer for answer in answers] == [True, False]


@pytest.mark.parametrize("after", [1, 2], ids=["header", "height end"])
def test_a_stub_for_another_leaf_than_an_entry_makes_the_copy_unreadable(either, tmp_path, after):
    index = either.indices["recall confirmed"] + after
    stub = replace(either.stub("their-data"), leaf_hash=hash_leaf(either.world.leaves[index]))
    copy = withhold(either.world, either.folder, tmp_path / "copy", {index: stub})
    calls = [("leaves", 0), ("leaf", index), ("entry", index), ("proof", index - after)]
    [log] = ask("log", [{**either.opened(copy), "calls": calls}])
    assert [(one["refused"], one["state"]) for one in log["answers"]] == [("unreadable", "unable")] * 4


def test_a_damaged_stub_is_an_altered_leaf(short, tmp_path):
    stub, at = short.stub("their-data").encode(), short.indices
    stubs = {at["their-data"]: stub[:-1] + bytes([stub[-1] ^ 1]), at["their-run"]: short.stub("their-run")}
    [log] = ask("log", [short.opened(withhold(short.world, short.folder, tmp_path / "copy", stubs))])
    assert log["refused"] == "altered"


@pytest.mark.parametrize(
    "absent", [Reply(451, b""), Reply(200, b"<!doctype html><p>Home", {"content-type": "text/html"})]
)
def test_the_second_path_is_read_however_a_server_refuses_the_first(either, tmp_path, absent):
    copy = either.without(tmp_path / "copy", "their-data")

    def answer(target, _):
        path = copy / target[1:]
        return Reply(200, path.read_bytes()) if path.is_file() else absent if "/tile/" in target else Reply(404, b"")

    with serve(answer) as (address, _):
        [log] = ask("log", [{**either.opened(copy), "url": address, "calls": [("entry", either.indices["tuned"])]}])
    assert log["answers"][0]["author"]["name"] == LAB


# --- pages ----------------------------------------------------------------------------------------


def test_the_notices_take_the_entrys_place(reader, short, tmp_path):
    index = short.indices["recall confirmed"]
    with host(short.without(tmp_path / "copy", "recall confirmed")) as site:
        assert reader.open(site.address, f"entry/{index}") == "checked"
        told = reader.told
        for text in (LAB, "It was logged on", "Enough validators have confirmed", "Withdrawal", f"reference: {SHOWN}"):
            assert text in told
        assert f"The node of {FIRST} withholds entry {index}." in told
        assert f"{SECOND} has entry {index}, and confirms its stub." in told
        assert "Does not match" not in told
        assert (reader.page.evaluate(OURS), find_barriers(reader)) == (0, [])
        with reader.turning():
            reader.page.locator("main .sources a").first.click()
        assert "notice of withholding" in reader.told.lower()
        assert f"The node of {FIRST} withholds entry {index}." in reader.told


def test_an_unconfirmed_stubs_type_is_not_shown(reader, short, tmp_path):
    with host(short.without(tmp_path / "copy", "recall forged", "recall unnoticed")) as site:
        reader.open(site.address, f"entry/{short.indices['recall forged']}")
        assert ("Too few validators" in reader.told, "dataset" in reader.told.lower()) == (True, False)
        assert reader.told.count("Does not match the stub") == 2, "the true notices do not describe the forged stub"
        reader.go(f"entry/{short.indices['recall unnoticed']}")
        assert "No member has logged a notice" in reader.told


def test_a_list_shows_the_notices_in_the_entrys_place(reader, short, tmp_path):
    with host(short.without(tmp_path / "copy", "their-model")) as site:
        reader.open(site.address, f"lab/{OTHER_LAB}")
        rows = reader.page.locator(".side .panel > div > ul > li")
        assert [text.startswith("Withheld entry") for text in rows.all_inner_texts()].count(True) == 1
        assert f"The node of {FIRST} withholds entry {short.indices['their-model']}." in reader.told


def test_no_page_says_that_a_withheld_model_was_not_found(reader, either, tmp_path):
    digest, index = root("their-model").hex(), either.indices["their-model"]
    with host(either.without(tmp_path / "copy", "their-model")) as site:
        reader.open(site.address, "about")
        for place in (f"model/{digest}", f"search/{digest}", "search/their-model", f"model/{digest}"):
            assert reader.go(place) == "checked"
            assert "not all of the log was searched" in reader.told, place
            assert f"withholds entry {index} by {OTHER_LAB}" in reader.status.inner_text(), place
        assert f"withholds entry {index}" in reader.page.locator("[data-answer=unknown]").inner_text()
        reader.go(f"model/{root('nobody').hex()}")
        assert ("No attestation with this digest" in reader.told, reader.status.inner_text()) == (True, "")
        reader.go(f"model/{root('tuned').hex()}")
        assert reader.page.locator("[data-answer]").get_attribute("data-answer") == "not-flagged"


def test_files_are_not_as_published_if_a_withdrawal_may_be_hidden(reader, tmp_path):
    story = RelayedStory()
    story.steps.clear()
    folders = {name: write_files(tmp_path / name, folder_of(seed)) for seed, name in enumerate(("kept", "recalled"))}
    for name, folder in folders.items():
        publish(story, name, folder)
    withdraw_step(story, "release of recalled", "safety")
    world, index = story.grow(), max(story.indices.values())
    confirm(world, index)
    world.publish()
    copy = withhold(world, write_site(world, tmp_path / "site"), tmp_path / "copy", {index: stub_of(world, index)})
    with host(copy) as site:
        reader.open(site.address, "file")
        choose_folder(reader, folders["recalled"])
        assert (read_verdict(reader), f"withholds entry {index}" in reader.status.inner_text()) == ("unsure", True)
        reader.open(site.address, "file")
        choose_folder(reader, folders["kept"])
        assert read_verdict(reader) == "same"


def test_files_are_not_refused_if_a_stub_may_lift_the_refusal(reader, tmp_path):
    story, folder = RelayedStory(), write_files(tmp_path / "files", folder_of(0))
    story.steps.clear()
    publish(story, "recalled", folder)
    withdraw_step(story, "release of recalled", "safety")
    world = story.grow()
    index = len(world.leaves)
    world.add_height([world.say(LAB, attest_model("unexplained"))])
    world.publish()
    site = write_site(world, tmp_path / "site")
    copy = withhold(world, site, tmp_path / "copy", {index: stub_of(world, index)})
    for served, verdict in ((site, "withdrawn"), (copy, "unsure")):
        with host(served) as hosted:
            reader.open(hosted.address, "file")
            choose_folder(reader, folder)
            assert read_verdict(reader) == verdict
