"""Stories in which valid entries by labs change an answer that they must not change (specs/protocol/disputes.md)."""

from collections.abc import Callable
from dataclasses import replace
from unittest.mock import patch

import pytest

from verdict import record
from verdict.rivals import moves as m
from verdict.rivals.answers import STRICT, Mirror, Question, ask_explorer
from verdict.rivals.moves import FRIEND, HONEST, PUPPET, RIVAL, STUDENT
from verdict.rivals.story import Story, Work
from verdict.rivals.test_named_stories import ALPHA, BETA, EVIDENCE, INSTITUTE, KEY, LEAD, MEASUREMENT, OWNERS, train
from verdict.rivals.writer import StoryLog, _run_of, download_of, root_of

SMALL_LAB = f"small@{STUDENT}"
DIVERGED = m.Replay(INSTITUTE, "beta", "diverged")
DATA_KEY = m.CommitKey(HONEST, "alpha", "dataset")
OVERLAP = m.Compare(INSTITUTE, "beta-data", "alpha-data", "linked")

still_possible = pytest.mark.xfail(
    raises=AssertionError, reason="listed in specs/protocol/disputes.md, Remaining attacks"
)


@m.move
class Write(m.Move):
    """Entries that no other move makes. `make` yields them, given the log."""

    make: Callable


class _Log(StoryLog):
    def _play(self, move):
        return move.make(self) if isinstance(move, Write) else super()._play(move)


def ask(folder, model, moves, owners):
    """Return the adverse flags of `model assess`, and the objections of `verify --strict`."""
    story = Story(0, tuple(Work(*each) for each in (OWNERS | owners).items()), tuple(moves))
    with patch("verdict.rivals.answers.StoryLog", _Log):
        mirror = Mirror(story, folder, has_index=False)
    page, verified = (mirror.read(reader, Question(story, model)) for reader in ("assess", STRICT))
    if (question := Question(story, model)).publisher:
        assert ask_explorer([(mirror, question)])[0].adverse_flags == page.adverse_flags
    return page.adverse_flags, verified.verdict["objections"]


@pytest.fixture
def assert_unchanged(tmp_path):
    return lambda *arguments, **owners: _compare(tmp_path, *arguments, **owners)


def _compare(folder, model, before, attack, after=(), **owners):
    expected = ask(folder / "control", model, [*before, *after], owners)
    assert ask(folder / "attack", model, [*before, *attack, *after], owners) == expected


def release_again(by, *, run=None, base=None, **changes):
    """Release the files of "beta" as version 2. It cites the entry of the move `run`, and has changed contents."""

    def make(log):
        bases = (log._cite(base),) if base else ()
        model = record.Model("beta", replace(download_of("beta").listed, **changes), bases)
        yield model
        runs = (record.Reference(record.RUN, _run_of("beta"), log._logged[run][0].id),) if run else ()
        yield record.Release(log.entries[-1].id, "2", model.contents, runs)

    return Write(by, "beta", make)


def retract(move):
    return m.Withdraw(move.by, move.work, move, "error")


def test_evidence_follows_files_that_are_released_again_without_a_content_root(assert_unchanged):
    attack = retract(BETA), release_again(RIVAL, root=None)
    assert_unchanged("beta", (ALPHA, KEY, BETA, MEASUREMENT, EVIDENCE), attack)


def test_a_friends_copy_of_a_run_does_not_hide_its_diverged_replay(assert_unchanged):
    *_, last, published = moves = train("beta")
    copy = Write(FRIEND, "beta", lambda _: [record.Run("copy", _run_of("beta"))])
    assert_unchanged(
        "beta", (*moves, DIVERGED), (copy, retract(published), retract(last), release_again(RIVAL, run=copy))
    )


def test_naming_the_examiners_model_as_an_output_does_not_disqualify_the_examiner(assert_unchanged):
    decoy = record.Model(
        "decoy", download_of("judge").listed, recorded=(record.Reference(record.RUN, _run_of("beta")),)
    )
    before, after = (*train("beta"), m.Attest(INSTITUTE, "judge")), (DIVERGED, m.Publish(INSTITUTE, "judge"))
    assert_unchanged("beta", before, [Write(RIVAL, "judge", lambda _: [decoy])], after, judge=INSTITUTE)


def copy_key(key):
    """Log the owner's exact statements just ahead of it, as a member can within one height."""
    return Write(RIVAL, key.work, lambda log: log._commit_key(key))


def test_a_copy_of_a_key_commitment_does_not_clear_the_copier(assert_unchanged):
    assert_unchanged("beta", train("alpha"), [copy_key(DATA_KEY)], (DATA_KEY, *train("beta"), MEASUREMENT, EVIDENCE))


def train_student():
    """Return the moves for "gamma", which declares "alpha-data" and so has its watermark."""
    return (
        m.Collect(STUDENT, "gamma-data", "alpha-data"),
        m.Train(STUDENT, "gamma"),
        *(m.Segment(STUDENT, "gamma", number) for number in m.SEGMENTS),
        m.Publish(STUDENT, "gamma", has_run=True),
        *(m.Detect(INSTITUTE, "gamma", "alpha", outcome) for outcome in ("pending", "linked")),
    )


def test_a_copy_of_a_key_commitment_does_not_flag_a_declared_student(assert_unchanged):
    assert_unchanged("gamma", train("alpha"), [copy_key(DATA_KEY)], (DATA_KEY, *train_student()), gamma=STUDENT)


def test_a_retracted_declaration_excuses_nothing(assert_unchanged):
    alpha, declared = m.Publish(HONEST, "alpha", license="CC-BY-NC-ND-4.0"), m.Attest(RIVAL, "beta", "alpha")
    assert_unchanged("beta", (alpha, KEY, BETA), (declared, MEASUREMENT, retract(declared)), (MEASUREMENT, EVIDENCE))


def test_a_later_claim_to_pinned_weights_cannot_declare_the_copy_as_their_base(assert_unchanged):
    assert_unchanged("beta", (m.Pin(HONEST, "alpha"), BETA), [m.Attest(FRIEND, "alpha", "beta")], [LEAD])


def flood(by, root, count=70):
    return Write(by, "flood", lambda _: [record.Dataset(f"filler-{number}", root) for number in range(count)])


def test_a_publisher_cannot_hide_the_dataset_of_another_with_the_same_sponsor(assert_unchanged):
    before = m.Collect(SMALL_LAB, "alpha-data"), *train("beta"), OVERLAP
    attack = [flood(f"puppet@{STUDENT}", root_of(work)) for work in ("beta-data", "beta", "alpha-data")]
    assert_unchanged("beta", before, [*attack, m.Collect(FRIEND, "alpha-data")], alpha=SMALL_LAB)


def test_a_flood_does_not_hide_the_pin_that_dates_a_model(assert_unchanged):
    before = ALPHA, m.Pin(FRIEND, "beta"), KEY, *train("beta"), MEASUREMENT, EVIDENCE
    assert_unchanged("beta", before, [flood(FRIEND, root_of("beta-data"))])


def test_evidence_counts_for_files_that_never_had_a_logged_content_root(tmp_path):
    moves = ALPHA, KEY, release_again(RIVAL, root=None), MEASUREMENT, EVIDENCE
    assert ask(tmp_path / "log", "beta", moves, {}) == ({"evidence"}, {"evidence"})


def test_a_declared_student_without_a_content_root_is_accepted(tmp_path):
    moves = ALPHA, KEY, release_again(RIVAL, base="alpha", root=None), MEASUREMENT, EVIDENCE
    _, objections = ask(tmp_path / "log", "beta", moves, {})
    assert objections == set()


def test_a_declared_student_that_retracts_its_whole_model_is_not_flagged(tmp_path):
    student = m.Publish(RIVAL, "beta", "alpha")
    flags, _ = ask(tmp_path / "log", "beta", (ALPHA, KEY, student, MEASUREMENT, EVIDENCE, retract(student)), {})
    assert flags == set()


@pytest.mark.parametrize("use", ["text", "dataset", "weights"])
def test_evidence_of_every_kind_of_watermark_reaches_verify(use, tmp_path):
    moves = *train("alpha"), replace(KEY, use=use), BETA, MEASUREMENT, EVIDENCE
    assert ask(tmp_path / "log", "beta", moves, {}) == ({"evidence"}, {"evidence"})


def test_a_proven_copy_does_not_flag_its_victims_next_model(tmp_path):
    """The victim trains on the same text again, which gets another root because records are blinded."""
    again = [replace(each, by=HONEST, work=each.work.replace("beta", "next")) for each in train("beta")]
    moves = *train("alpha"), *train("beta"), *again, m.Compare(INSTITUTE, "next-data", "beta-data", "linked")
    assert ask(tmp_path / "unproven", "next", moves, {"next": HONEST}) == ({"evidence"}, {"evidence"})
    assert ask(tmp_path / "victim", "next", (*moves, OVERLAP), {"next": HONEST}) == (set(), set())
    assert ask(tmp_path / "copy", "beta", (*moves, OVERLAP), {"next": HONEST}) == ({"evidence"}, {"evidence"})


def test_an_outsiders_page_names_a_watermarked_model_that_was_never_logged(tmp_path):
    moves = KEY, replace(MEASUREMENT, work=m.API), replace(EVIDENCE, work=m.API)
    story = Story(0, (Work("alpha", HONEST), Work(m.API, None)), moves)
    mirror, question = Mirror(story, tmp_path / "log", has_index=False), Question(story, m.API)
    for page in (mirror.read("assess", question), *ask_explorer([(mirror, question)])):
        assert f"the watermark of {HONEST}'s alpha" in page.read("why")
        assert f"Only {INSTITUTE} vouches for where the tested outputs came from." in "".join(
            page.list_sentences(moves[-1])
        )


@still_possible
def test_a_friends_key_in_a_declared_dataset_does_not_flag_its_user(tmp_path):
    moves = *train("alpha"), replace(DATA_KEY, by=FRIEND), *train_student()
    assert ask(tmp_path / "log", "gamma", moves, {"gamma": STUDENT}) == (set(), set())


@still_possible
def test_a_late_claim_and_self_test_do_not_flag_a_publishers_model_by_default(assert_unchanged):
    before = BETA, m.CommitKey(RIVAL, "beta", "text"), m.Publish(SMALL_LAB, "alpha")
    attack = m.Attest(FRIEND, "alpha"), m.Detect(FRIEND, "alpha", "beta", "linked")
    with patch.object(Question, "publisher", None):
        assert_unchanged("alpha", before, attack, alpha=SMALL_LAB)


@still_possible
def test_a_friends_late_claim_does_not_clear_a_publishers_model_by_default(assert_unchanged):
    before = *(replace(each, by=PUPPET) for each in train("beta")), DIVERGED
    with patch.object(Question, "publisher", None):
        assert_unchanged("beta", before, [m.Attest(FRIEND, "beta")], beta=PUPPET)
