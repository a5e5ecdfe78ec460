"""A rival cannot change the answer about a model: the five principles hold in generated stories, in every reader."""

from collections import Counter

import pytest

from verdict.rivals import moves as m
from verdict.rivals.answers import ASSESS, VERIFY, Mirror, Question
from verdict.rivals.campaign import AGREEMENT, SOUNDNESS, explain, run_seeds
from verdict.rivals.generator import REPLAY_DEFECTS, make_story
from verdict.rivals.improvised import TYPES
from verdict.rivals.principles import list_cases
from verdict.rivals.story import Story, Work

CASES = 26  # the distinct preconditions in `principles`
SAMPLE = (1, 32, 220, 501, 797, 826, 7)  # few seeds that meet them all


def check(seeds, **options):
    tally = run_seeds(seeds, **options)
    if tally.failures:
        pytest.fail(f"{tally.describe()}\n\n{explain(tally.failures[0])}", pytrace=False)
    return tally


def test_a_sample_meets_every_precondition_and_keeps_the_principles():
    assert len(check(SAMPLE).met.keys() - {SOUNDNESS}) == CASES


@pytest.mark.extended
def test_the_explorer_agrees_on_a_sample():
    assert check([1, 3], explorer=True).met[AGREEMENT] == 2


@pytest.mark.extended
@pytest.mark.parametrize("first", range(100, 160, 10))
def test_stories_keep_the_principles(first):
    check(range(first, first + 10), explorer=first % 20 == 0)


@pytest.mark.extended
@pytest.mark.parametrize("seed", SAMPLE[:3])
def test_every_reader_keeps_them_with_and_without_an_index(seed):
    check([seed], every_reader=True)


@pytest.mark.extended
def test_stories_that_once_failed():
    check([167, 173, 187, 194, 223])


@pytest.mark.parametrize("beacon", [None, "unknown beacon"])
@pytest.mark.parametrize("author", [m.HONEST, f"red@{m.HONEST}"])
def test_every_reader_accepts_an_unopposed_model(author, beacon, tmp_path):
    """Otherwise a defect of the written logs could make two answers equal."""
    moves = (
        m.Collect(author, m.data_of("alpha")),
        m.Train(author, "alpha"),
        *(m.Segment(author, "alpha", number) for number in m.SEGMENTS),
        m.Publish(author, "alpha", has_run=True),
        m.Replay(m.INSTITUTES[0], "alpha", "exact", (2,), defect=beacon),
    )
    story = Story(0, (Work("alpha", author),), moves)
    mirror = Mirror(story, tmp_path / "log", has_index=False)
    for reader in (*ASSESS, *VERIFY):
        verdict = mirror.read(reader, Question(story, "alpha")).verdict
        assert (verdict["status"], verdict["objections"]) == (0, set()), reader
        if reader in ASSESS:
            is_open = beacon and reader == "assess --indexed"  # a search cannot rule out an early root
            assert verdict["result"] == ("incomplete" if is_open else "consistent"), reader


@pytest.mark.extended
def test_the_generator_reaches_every_precondition_type_and_defect():
    stories = [make_story(seed) for seed in range(1_000)]
    met = Counter(name for story in stories for name in {case.name for case in list_cases(story)})
    assert (len(met), min(met.values()) >= 3) == (CASES, True), met
    moves = [move for story in stories for move in (*story.moves, *story.intrusions)]
    assert {move.type for move in m.select(moves, m.Improvise, by=m.FRIEND)} == {*TYPES}
    assert {move.defect for move in m.select(moves, m.Replay, by=m.PARTISAN)} == {None, *REPLAY_DEFECTS}
