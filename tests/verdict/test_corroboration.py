"""A warning refuses only if f + 1 validators, or an author whom the reader chose, stand behind it (verdict.md, VD5)."""

import pytest

from explorer.javascript import ask
from glasslog.claims.verdict.objections import ACCEPTABLE, LEVELS, Code, Level
from glasslog.claims.verdict.release_status import release_status
from support.audit_ledger import LAB, OTHER_LAB
from verdict.downloads import get_download
from verdict.log_writer import LogWriter
from verdict.readers import audit_world
from verdict.record import MODEL, Admission, Finding, KeySet, Model, Pin, Reference, Release, Withdrawal
from verdict.rivals import moves as m
from verdict.rivals.answers import Mirror, Question
from verdict.rivals.story import Story, Work
from verdict.rivals.test_named_stories import ALPHA, BETA, KEY, MEASUREMENT, OWNERS, train

OLDER, TUNED, OTHER = (get_download(f"tensors-{number}-plain").listed for number in range(3))
FIRST, SECOND = "institute-0.example", "institute-1.example"
COMMIT = "a" * 40


class Scene(LogWriter):
    """A log of four validators, so that f is 1."""

    def release(self, author, contents, *bases):
        model = self.attest(author, Model("tuned", contents, bases))
        return self.attest(author, Release(model.id, "1", contents))

    def admit(self, name, sponsor):
        publisher = self.create_publisher(f"{name}@{sponsor}")
        self.attest(sponsor, KeySet(publisher.id, 0, (publisher.name,), (0,)))
        self.attest(sponsor, Admission(publisher.name, publisher.id, "active"))
        return publisher

    def report_evidence(self, author):
        linked = Reference(MODEL, TUNED.root), Reference(MODEL, OLDER.root)
        return self.attest(author, Finding(*linked, "linked", "evidence", "evidence"))

    def pin_other_bytes(self, author):
        return self.attest(author, Pin("hf://acme/tuned", COMMIT, OTHER))

    def weigh(self, work, *, accepted=(), trust=()):
        """Return the level of each refusal and warning, by the log index of its cause."""
        self.world.publish()
        claims = audit_world(self.world).with_examiners(trust)
        status = release_status(claims, claims.with_publishers.at(work.index), accepted=accepted)
        return {each.indices[0]: each.level.value for each in status.objections if each.level is not Level.NOTE}


@pytest.fixture
def scene():
    scene = Scene()
    scene.attest(OTHER_LAB, Model("older", OLDER))
    return scene


@pytest.fixture(params=["evidence", "pins-disagree"])
def dispute(request, scene):
    """A work, and a function by which an author objects to it."""
    if request.param == "evidence":
        return scene.release(LAB, TUNED), scene.report_evidence
    return scene.attest(LAB, Pin("hf://acme/tuned", COMMIT, TUNED)), scene.pin_other_bytes


def test_one_validator_only_warns_however_often_it_repeats_itself(scene, dispute):
    work, object_as = dispute
    causes = [object_as(FIRST) for _ in range(3)]
    assert scene.weigh(work) == {cause.index: "warning" for cause in causes}


def test_a_validators_publishers_do_not_add_to_its_word(scene, dispute):
    work, object_as = dispute
    cause = object_as(FIRST)
    for name in ("one", "two"):
        object_as(scene.admit(name, FIRST).id)
    assert scene.weigh(work) == {cause.index: "warning"}


def test_f_plus_one_validators_refuse(scene, dispute):
    work, object_as = dispute
    first, second = object_as(FIRST), object_as(SECOND)
    assert scene.weigh(work) == {first.index: "refusal", second.index: "refusal"}


def test_a_withdrawn_entry_corroborates_nothing(scene, dispute):
    work, object_as = dispute
    first, second = object_as(FIRST), object_as(SECOND)
    scene.attest(SECOND, Withdrawal(Reference(MODEL, id=second.id), "error"))
    assert scene.weigh(work) == {first.index: "warning"}


@pytest.mark.parametrize("choice", ["accepted", "trust"])
def test_one_validator_refuses_for_a_reader_who_chose_it(scene, dispute, choice):
    work, object_as = dispute
    cause = object_as(FIRST)
    assert scene.weigh(work, **{choice: [FIRST]}) == {cause.index: "refusal"}


def test_the_authors_own_word_refuses_and_does_not_promote_a_validators(scene, dispute):
    work, object_as = dispute
    own, other = object_as(LAB), object_as(FIRST)
    assert scene.weigh(work) == {own.index: "refusal", other.index: "warning"}


def test_the_suspension_of_a_bases_publisher_does_not_discredit_the_base(scene):
    publisher = scene.admit("acme", FIRST)
    base = scene.attest(publisher.id, Model("base", OTHER))
    release = scene.release(LAB, TUNED, Reference(MODEL, OTHER.root, base.envelope.id))
    suspension = scene.attest(FIRST, Admission(publisher.name, publisher.id, "suspended"))
    assert scene.weigh(base) == {suspension.index: "refusal"}
    assert scene.weigh(release) == {}


def test_only_three_codes_can_be_warnings_and_a_reader_can_accept_them():
    warnings = {code for code, level in LEVELS.items() if level is Level.WARNING}
    assert warnings == {Code.EVIDENCE, Code.REPLAY_DIVERGED, Code.PINS_DISAGREE}
    assert warnings < ACCEPTABLE


@pytest.mark.parametrize(("examiners", "level"), [((FIRST,), "warning"), ((FIRST, SECOND), "refusal")])
@pytest.mark.parametrize("code", ["evidence", "replay-diverged"])
def test_every_reader_weighs_validators_alike(tmp_path, code, examiners, level):
    """One validator cannot make the default `verify` fail, and `assess` names it."""
    if code == "evidence":
        moves = [KEY, BETA, MEASUREMENT, *(m.Detect(examiner, "beta", "alpha", "linked") for examiner in examiners)]
    else:
        moves = [*train("beta"), *(m.Replay(examiner, "beta", "diverged") for examiner in examiners)]
    story = Story(0, tuple(Work(*each) for each in OWNERS.items()), (ALPHA, *moves))
    mirror, question = Mirror(story, tmp_path / "log", has_index=False), Question(story, "beta")

    assert mirror.read("verify", question).verdict == {"status": int(level == "refusal"), "objections": {code}}
    assessed = mirror.read("assess", question)
    assert (assessed.verdict["status"], assessed.plain["state"]) == (1, "flagged")
    assert FIRST in assessed.plain["rows"][0]["items"][0]["text"]

    release = mirror.find_last_entry(m.select(story.moves, m.Publish, work="beta")[0])
    [[reply]] = ask("claims", {"logs": [mirror.opened | {"questions": [("objections", str(release))]}]})["logs"]
    assert {each["level"] for each in reply["told"]["objections"] if each["code"] == code} == {level}
