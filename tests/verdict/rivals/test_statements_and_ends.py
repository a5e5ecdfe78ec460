"""A statement is no check, and a closed run has ended (claims.md, Q12)."""

import json

import pytest

from explorer.javascript import ask
from support.answer_rows import read_rows
from verdict import record
from verdict.disputes import digest, read_report
from verdict.rivals import moves as m
from verdict.rivals.answers import Mirror
from verdict.rivals.moves import RIVAL
from verdict.rivals.story import Story, Work
from verdict.rivals.test_found_by_rivals import Write, _Log
from verdict.rivals.test_named_stories import ACCUSATION, ALPHA, BETA, INSTITUTE, OWNERS, train
from verdict.rivals.writer import _run_of, root_of


@pytest.fixture
def open_beta(tmp_path, monkeypatch):
    """Return a function that logs moves, and returns the explorer's reply about "beta" and the report's JSON."""
    monkeypatch.setattr("verdict.rivals.answers.StoryLog", _Log)

    def open_page(*moves, question="model"):
        story = Story(0, tuple(Work(*each) for each in OWNERS.items()), moves)
        mirror, root = Mirror(story, tmp_path, has_index=False), root_of("beta")
        [[reply]] = ask("claims", {"logs": [mirror.opened | {"questions": [(question, root.hex())]}]})["logs"]
        with mirror._reading():
            report = read_report(("--log", tmp_path / "site", "--policy", tmp_path / "policy"), root, tmp_path)
        return reply["told"], report

    return open_page


def test_an_accusation_and_a_refusal_are_quoted_and_are_no_checks(open_beta):
    page, report = open_beta(ALPHA, BETA, ACCUSATION, m.Accuse(INSTITUTE, "beta", "alpha"))
    for answer in (page["answer"], report["summary"]["answer"]):
        assert read_rows(answer, "statements").count("We suspect a copy.") == 2
        assert not read_rows(answer, "tests")
    [card] = [each for each in report["summary"]["cards"] if each["key"] == "checked"]
    assert (card["value"], card["detail"]) == ("Nobody", [])
    assert "could not decide" not in json.dumps([page, report])


def log_run(closed):
    """Log the steps of "beta" in one segment, and then a segment without steps."""

    def make(log):
        steps = record.Segment(_run_of("beta"), root_of("beta"), is_last=False)
        yield steps
        closing = log._make_statement(record.Segment(steps.run, digest("end"), 2, steps.head))
        closing["predicate"] |= {"closed": closed, "firstStep": 9, "lastStep": 9}
        yield closing

    return Write(RIVAL, "beta", make)


@pytest.mark.parametrize(
    ("closed", "expected"),
    [
        ("finished", "It says that the run is finished."),
        ("aborted", "It says that the run was aborted."),
        ("checkpoint", "The last segment does not say that the run has ended."),
    ],
)
def test_a_closing_segment_needs_no_steps(closed, expected, open_beta):
    collected, started, *_, published = train("beta")
    training, _ = open_beta(collected, started, log_run(closed), published, question="stages")
    [stage] = training["stages"]
    assert stage["drawn"]["steps"]["sentence"].endswith(expected)
