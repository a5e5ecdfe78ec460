"""The answer about a model tells a reader what each case is about, briefly (specs/protocol/answer.md, AN1 to AN8)."""

import json

import pytest

from explorer.sites import tell
from support.audit_ledger import OTHER_LAB
from verdict.answer_cases import (
    ALPHA,
    CASES,
    FIRST_CLAIM,
    INSTITUTE,
    KEY,
    Case,
    assess,
    detect,
    of_moves,
    of_story,
    release_again,
    release_anothers_model,
    train,
)
from verdict.answer_checks import list_repeated_results
from verdict.rivals import moves as m
from verdict.rivals.moves import FRIEND, HONEST, PARTISAN, PUPPET, RIVAL, STUDENT

WORDS_MAX = 130


def read_rows(case, folder, *options):
    answer = json.loads(assess(case, folder, "--json", *options).stdout)["answer"]
    return {row["key"]: " ".join(item["text"] for item in row["items"]) for row in answer["rows"]}


def ask(folder, model, *moves, **options):
    return read_rows(Case(of_moves(model, *moves, **options), "", {}), folder)


@pytest.mark.parametrize("name", CASES)
def test_the_answer_has_what_a_reader_needs(name, tmp_path):
    case = CASES[name]
    printed, rows = assess(case, tmp_path).stdout, read_rows(case, tmp_path)
    assert printed.startswith(f"{case.state}: ")
    for key, needed in case.rows.items():
        for words in needed:
            assert words in rows[key]
            assert words in printed
    assert not rows.keys() & set(case.absent)
    assert len(printed.split()) <= WORDS_MAX


def test_a_result_about_two_works_of_one_lineage_is_shown_once(tmp_path):
    answer = assess(CASES["an accusation about a model and its base"], tmp_path, "--json").json["answer"]
    assert list_repeated_results(answer) == []


def test_verbose_has_every_line_of_the_answer_and_the_same_status(tmp_path):
    case = CASES["a gap"]
    short, verbose = assess(case, tmp_path), assess(case, tmp_path, "--verbose")
    usual = short.stdout.partition("Trust policy")[0].splitlines()
    lines = [line.partition(" (log index")[0] for line in verbose.stdout.splitlines()]
    assert [line for line in lines if line in usual] == usual
    as_json = assess(case, tmp_path, "--verbose", "--json").json["answer"]
    texts = [item["text"] for row in as_json["rows"] for item in row["items"]]
    assert any("The logged reason for the gap" in text for text in texts)
    assert all(text in verbose.stdout for text in texts)
    assert "step-gap" in verbose.stdout
    assert short.returncode == verbose.returncode == 0


def test_a_partisans_many_links_do_not_displace_another_examiners(tmp_path):
    older = [m.Publish(FRIEND, f"older-{number}") for number in range(6)]
    invented = [m.Compare(PARTISAN, "beta", each.work, "linked") for each in older]
    truthful = m.Compare(INSTITUTE, "beta", "alpha", "linked")
    owners = [("alpha", HONEST), ("beta", RIVAL), *((each.work, FRIEND) for each in older)]
    rows = ask(tmp_path, "beta", ALPHA, *older, m.Publish(RIVAL, "beta"), *invented, truthful, owners=owners)
    assert f"{INSTITUTE} reports a lead" in rows["why"]
    assert rows["why"].endswith("And 5 more.")


def test_many_accusers_do_not_displace_an_examiners_statement_or_a_reason(tmp_path):
    accusations = [m.Accuse(author, "beta", "alpha") for author in (HONEST, FRIEND, STUDENT, m.EXAMINER, INSTITUTE)]
    rows = ask(
        tmp_path, "beta", ALPHA, KEY, m.Publish(RIVAL, "beta"), *accusations, *detect(INSTITUTE, "beta", "linked")
    )
    assert f"{INSTITUTE}: “" in rows["statements"]
    assert rows["statements"].endswith("And 2 more.")
    assert f"{INSTITUTE} reports evidence" in rows["why"]


def test_a_replay_of_the_base_does_not_pass_for_one_of_the_fine_tune(tmp_path):
    moves = *train(HONEST, "alpha"), m.Replay(INSTITUTE, "alpha", "exact"), m.Publish(HONEST, "beta", "alpha")
    rows = ask(tmp_path, "beta", *moves, owners=[("alpha", HONEST), ("beta", HONEST)])
    assert "training" not in rows
    assert "a record of its training" in rows["not-stated"]


def test_a_first_claim_that_stands_is_shown_without_a_withdrawal(tmp_path):
    rows = ask(tmp_path, "alpha", FIRST_CLAIM, m.Publish(RIVAL, "alpha"), owners=[("alpha", PUPPET)])
    assert f"{PUPPET} logged the same weights earlier" in rows["other-claims"]
    assert "withdrew" not in rows["other-claims"]


def test_a_release_that_a_withdrawal_for_cause_reaches_is_not_said_to_remain(tmp_path):
    rows = read_rows(Case(of_story("one", lambda: release_again("safety")), "", {}), tmp_path)
    assert "is not withdrawn" not in rows["why"]


def test_the_withdrawal_of_a_cited_claim_on_the_same_weights_is_not_played_down(tmp_path):
    rows = read_rows(Case(of_story("one", release_anothers_model), "", {}), tmp_path, "--publisher", OTHER_LAB)
    assert rows["why"].endswith("Reason: safety.")
    assert "may or may not" not in rows["why"]
    assert rows["other-claims"].endswith("Reason: safety.")


def test_an_answer_for_an_earlier_size_says_so(tmp_path):
    size = tell(release_again("safety")).indices["withdrawal"]
    printed = assess(Case(of_story("one", lambda: release_again("safety")), "", {}), tmp_path, "--at", size).stdout
    assert printed.startswith("NOT FLAGGED as of 2027-01-15T")
    assert f"as of size {size}. Any later entries were left out." in printed
