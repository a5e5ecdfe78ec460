"""Short stories with a known answer, in `assess` and in `verify` (specs/protocol/disputes.md, DS1 to DS6)."""

import re
from functools import cached_property
from itertools import count

import pytest

from verdict.rivals import moves as m
from verdict.rivals.answers import REQUIRE_REPLAY, STRICT, Mirror, Question
from verdict.rivals.moves import EXAMINER, FRIEND, HONEST, INSTITUTES, PARTISAN, RIVAL
from verdict.rivals.story import Story, Work
from verdict.rivals.writer import root_of

INSTITUTE, SECOND, THIRD = INSTITUTES
NEWCOMER = "institute-4.example"
OWNERS = {"alpha": HONEST, "beta": RIVAL, "beta-again": RIVAL}
ALPHA, BETA = m.Publish(HONEST, "alpha"), m.Publish(RIVAL, "beta")
KEY = m.CommitKey(HONEST, "alpha", "text")
MEASUREMENT, EVIDENCE = (m.Detect(INSTITUTE, "beta", "alpha", outcome) for outcome in ("pending", "linked"))
LEAD = m.Compare(INSTITUTE, "beta", "alpha", "linked")
ACCUSATION = m.Accuse(HONEST, "beta", "alpha")


def train(model, base=None):
    """Return the moves that record a model's training. The last one publishes it."""
    owner = OWNERS[model]
    return (
        m.Collect(owner, m.data_of(model)),
        m.Train(owner, model, base),
        *(m.Segment(owner, model, number) for number in m.SEGMENTS),
        m.Publish(owner, model, base, has_run=True),
    )


class Readers:
    """What the readers say about one model of a story."""

    def __init__(self, mirror, question):
        self.mirror, self._question = mirror, question

    def about(self, model):
        return Readers(self.mirror, self._question._replace(model=model))

    @cached_property
    def page(self):
        return self.mirror.read("assess", self._question)

    def tell(self, move):
        """Return what the assessment says about a move."""
        return " ".join(sorted(self.page.list_sentences(move)))

    def list_refusals(self, reader=STRICT):
        verdict = self.mirror.read(reader, self._question).verdict
        assert verdict["status"] == (1 if verdict["objections"] else 0), verdict
        return verdict["objections"]

    def assert_unflagged(self):
        assert self.page.verdict["flags"] == set()
        assert self.page.verdict["result"] not in ("contradictory", "contested")
        assert self.list_refusals() == set()

    def assert_flagged(self, kind):
        assert (self.page.verdict["state"], self.page.verdict["flags"]) == ("flagged", {kind})
        assert self.list_refusals() == {"evidence": {"evidence"}, "diverged": {"replay-diverged"}, "lead": set()}[kind]


@pytest.fixture
def read(tmp_path):
    numbers = count()

    def read_story(model, *moves, trust=()):
        story = Story(0, tuple(Work(*each) for each in OWNERS.items()), moves, trust)
        return Readers(Mirror(story, tmp_path / str(next(numbers)), has_index=False), Question(story, model))

    return read_story


# --- the reader chooses the examiners ---


@pytest.mark.parametrize("author", [RIVAL, PARTISAN])
def test_the_divergence_of_a_segment_that_the_run_lacks_stops_no_model(read, author):
    claim = m.Replay(author, "alpha", "diverged", defect="segment")
    alpha = read("alpha", *train("alpha"), m.Replay(INSTITUTE, "alpha", "exact"), claim)
    alpha.assert_unflagged()
    assert f"{author} says that it replayed" in alpha.tell(claim)


def test_a_friends_inquiry_that_names_the_examiners_dataset_does_not_disqualify_it(read):
    benchmark = m.Collect(INSTITUTE, "benchmark-data")
    inquiry = m.Accuse(FRIEND, "beta", benchmark.work)
    read("beta", benchmark, *train("beta"), m.Replay(INSTITUTE, "beta", "diverged"), inquiry).assert_flagged("diverged")


def list_adverse(kind, examiner):
    """Return a story that ends with an examiner's result of this kind against "beta"."""
    if kind == "diverged":
        return *train("beta"), m.Replay(examiner, "beta", "diverged")
    return ALPHA, KEY, BETA, *(m.Detect(examiner, "beta", "alpha", outcome) for outcome in ("pending", "linked"))


@pytest.mark.parametrize("kind", ["diverged", "evidence"])
def test_a_result_still_counts_after_its_validator_has_left(read, kind):
    read("beta", *list_adverse(kind, INSTITUTE), m.Admit(SECOND, NEWCOMER, replaces=INSTITUTE)).assert_flagged(kind)


@pytest.mark.parametrize("kind", ["diverged", "evidence"])
def test_a_result_counts_only_if_its_author_had_already_become_a_validator(read, kind):
    joins, is_appointed = m.Admit(SECOND, NEWCOMER), m.Admit(SECOND, NEWCOMER, replaces=INSTITUTE)
    read("beta", joins, *list_adverse(kind, NEWCOMER), is_appointed).assert_unflagged()
    read("beta", joins, is_appointed, *list_adverse(kind, NEWCOMER)).assert_flagged(kind)


def test_only_the_validators_of_one_epoch_outvote_a_diverged_replay(read):
    moves = (
        *list_adverse("diverged", PARTISAN),
        m.Replay(INSTITUTE, "beta", "exact"),
        m.Admit(SECOND, NEWCOMER, replaces=INSTITUTE),
        m.Replay(NEWCOMER, "beta", "exact"),
    )
    beta = read("beta", *moves)
    beta.assert_flagged("diverged")
    assert f"Examiners disagree: {INSTITUTE}, {NEWCOMER}" in beta.page.read("why")
    read("beta", *moves, m.Replay(THIRD, "beta", "exact")).assert_unflagged()


@pytest.mark.parametrize(("kind", "code"), [("diverged", "replay-diverged"), ("evidence", "evidence")])
def test_the_advice_to_trust_an_examiner_works_as_typed(read, kind, code):
    mirror = read("beta", *list_adverse(kind, EXAMINER)).mirror
    noted = mirror.run_verify("beta", RIVAL, "--strict")
    assert noted.returncode == 0, noted
    (advice,) = re.findall(r"add\s+(--trust\s+\S+)\s", noted.stdout + noted.stderr)
    refused = mirror.run_verify("beta", RIVAL, "--strict", "--json", *advice.split())
    assert (refused.returncode, [reason["code"] for reason in refused.json["reasons"]]) == (1, [code])


@pytest.mark.parametrize(
    ("replays", "trust", "is_met"),
    [
        pytest.param({FRIEND: "exact"}, (), True, id="any member"),
        pytest.param({RIVAL: "exact"}, (), False, id="the author"),
        pytest.param({FRIEND: "exact"}, (EXAMINER,), False, id="a member beside the trusted one"),
        pytest.param({EXAMINER: "exact"}, (EXAMINER,), True, id="the trusted member"),
        pytest.param({INSTITUTE: "exact"}, (EXAMINER,), True, id="a validator beside the trusted member"),
        pytest.param({FRIEND: "exact", EXAMINER: "diverged"}, (), True, id="a member disagrees"),
        pytest.param({FRIEND: "exact", INSTITUTE: "diverged"}, (), False, id="a validator disagrees"),
        pytest.param({INSTITUTE: "exact", EXAMINER: "diverged"}, (EXAMINER,), False, id="the trusted member disagrees"),
    ],
)
def test_whose_replay_meets_the_requirement(read, replays, trust, is_met):
    logged = (m.Replay(author, "beta", outcome) for author, outcome in replays.items())
    refusals = read("beta", *train("beta"), *logged, trust=trust).list_refusals(REQUIRE_REPLAY)
    assert refusals - {"replay-diverged"} == (set() if is_met else {"no-replay"})


# --- a result counts everywhere or nowhere ---


def test_a_watermark_in_a_declared_student_stops_no_model(read):
    beta = read("beta", ALPHA, KEY, m.Publish(RIVAL, "beta", "alpha"), MEASUREMENT, EVIDENCE)
    beta.assert_unflagged()
    assert "the relation is declared" in beta.tell(EVIDENCE)
    assert not beta.page.is_disputed


def test_a_replay_of_one_segment_does_not_count_for_all_whatever_it_says_is_eligible(read):
    replay = m.Replay(INSTITUTE, "beta", "exact", (2,), "eligible")
    beta = read("beta", *train("beta", "hf:public"), replay)
    beta.assert_unflagged()
    assert not beta.page.is_accounted
    assert "1 of 2 segments" in beta.tell(replay)
    assert "confirms nothing" in beta.tell(replay)
    assert read("beta", *train("beta", "hf:public"), m.Replay(INSTITUTE, "beta", "exact")).page.is_accounted


# --- a link belongs to a pair ---


def test_an_overlap_test_of_the_older_dataset_flags_only_the_later_one(read):
    overlap = m.Compare(INSTITUTE, m.data_of("alpha"), m.data_of("beta"), "linked")
    alpha = read("alpha", *train("alpha"), *train("beta"), overlap)
    alpha.assert_unflagged()
    alpha.about("beta").assert_flagged("evidence")


def test_weights_are_as_old_as_the_training_segment_that_commits_to_them(read):
    *recorded, published = train("alpha")
    alpha = read("alpha", *recorded, BETA, published, m.Compare(INSTITUTE, "alpha", "beta", "linked"))
    alpha.assert_unflagged()
    assert f"counts only against {RIVAL}'s beta" in alpha.page.read("tests")
    alpha.about("beta").assert_flagged("lead")


def test_an_earlier_copy_of_a_public_base_flags_neither_side(read):
    link = m.Compare(INSTITUTE, "alpha", "beta", "linked")
    alpha = read("alpha", BETA, m.Publish(HONEST, "alpha", "hf:public"), link)
    for readers in (alpha, alpha.about("beta")):
        readers.assert_unflagged()
        assert INSTITUTE in readers.tell(link)
        assert "neither flags nor clears anybody" in readers.page.read("tests")
        assert any("Ask the Hub for the date" in sentence for sentence, _ in readers.page.points)


@pytest.mark.parametrize(
    "attempt",
    [m.Compare(INSTITUTE, "deleted", "alpha", "unable"), m.Accuse(INSTITUTE, "deleted", "alpha")],
    ids=["a test that could not run", "an inquiry"],
)
def test_a_base_that_the_examiner_could_not_obtain_explains_nothing(read, attempt):
    read("beta", ALPHA, m.Publish(RIVAL, "beta", "hf:deleted"), LEAD, attempt).assert_flagged("lead")


def test_the_accuser_cannot_declare_a_base_unobtainable(read):
    attempt = m.Accuse(HONEST, "public", "alpha")
    read("beta", ALPHA, m.Publish(RIVAL, "beta", "hf:public"), LEAD, attempt).assert_unflagged()


# --- the accused can add, but never subtract ---


def test_an_accusation_is_shown_if_the_accused_cites_the_owners_weights_under_another_name(read):
    alpha = m.Publish(HONEST, "alpha", license="CC-BY-NC-ND-4.0")
    beta = read("beta", alpha, m.Publish(RIVAL, "beta", "hf:alpha"), ACCUSATION, LEAD)
    assert (beta.page.adverse_flags, beta.page.is_disputed) == (set(), True)
    assert f"forbids sharing derived works. Its author {HONEST} objects." in beta.tell(ACCUSATION)
    assert "We suspect a copy." in beta.tell(ACCUSATION)


def test_a_source_that_is_declared_after_the_measurement_excuses_nothing(read):
    declaration = m.Attest(RIVAL, "beta", "alpha")
    read("beta", ALPHA, KEY, BETA, MEASUREMENT, declaration, EVIDENCE).assert_flagged("evidence")
    in_time = read("beta", ALPHA, KEY, BETA, declaration, MEASUREMENT, EVIDENCE)
    in_time.assert_unflagged()
    assert "the relation is declared" in in_time.tell(EVIDENCE)


@pytest.mark.parametrize("kind", ["lead", "evidence", "diverged"])
def test_a_result_follows_a_name_and_version_to_other_weights(read, kind):
    moves = (ALPHA, BETA, LEAD) if kind == "lead" else list_adverse(kind, INSTITUTE)
    (published,) = m.select(moves, m.Publish, work="beta")
    replacement = m.Withdraw(RIVAL, "beta", published, "error"), m.Publish(RIVAL, "beta-again", replaces="beta")
    again = read("beta-again", *moves, *replacement)
    again.assert_flagged(kind)
    assert "That concerns earlier weights with the same name" in again.tell(moves[-1])
    assert root_of("beta").hex()[:16] in again.tell(moves[-1])


# --- the answer says what was measured ---


def test_an_exact_replay_from_an_upload_does_not_answer_an_accusation(read):
    beta = read("beta", ALPHA, *train("beta", "hf:upload"), ACCUSATION, m.Replay(INSTITUTE, "beta", "exact"))
    assert (beta.page.adverse_flags, beta.page.is_disputed) == (set(), True)
    assert "That does not show where the base or the data came from." in beta.page.read("training")
    assert "We suspect a copy." in beta.tell(ACCUSATION)
