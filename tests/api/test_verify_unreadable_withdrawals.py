"""A withdrawal that cannot be interpreted is never ignored (specs/protocol/verdict.md, VD10)."""

import pytest

from glasslog.predicates.base import statement_id
from glasslog.predicates.field_types import STATEMENT
from support.approved_models import ApprovedModels, cite, codes, make_pin, weights
from support.audit_ledger import LAB, OTHER_LAB
from support.command_line import run_cli
from support.monitored_log import withdraw
from verdict.log_writer import spoil

YEARS = 10**9
CODE = "unreadable-withdrawal"
BOTH = {"pinned_by": [LAB, OTHER_LAB]}


@pytest.fixture
def log(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return ApprovedModels()


def judge(log, rule, model="model"):
    verdict = log.ask(model, allowlist=log.save(rule, max_age=YEARS))
    return verdict["status"], codes(verdict)


@pytest.mark.parametrize("defect", ["reason", "since", "v2", "v1000"])
def test_the_authors_own_gives_no_verdict_until_it_pins_again(log, defect):
    log.log(LAB, spoil(withdraw(log.pin(LAB, "model")), defect))
    assert judge(log, BOTH | {"accept_warnings": [CODE]}) == (2, [CODE])
    log.pin(LAB, "model")
    assert judge(log, BOTH) == (0, [])


@pytest.mark.parametrize("named", [0, 1], ids=["model", "release"])
def test_a_release_has_no_verdict_even_without_strict(log, named):
    log.log(LAB, spoil(withdraw(log.release(LAB, "model")[named]), "v2"))
    verdict = log.ask("model", publisher=LAB, policy="policy", log="site", max_age=YEARS)
    assert (verdict["status"], codes(verdict)) == (2, [CODE])
    shown = run_cli("log", "list", "--allowlist", log.save({"publishers": [LAB]}, max_age=YEARS), "--json")
    assert [(row["verdict"], row["reasons"]) for row in shown.json["models"]] == [("undetermined", [CODE])]


def test_a_withdrawal_that_can_be_read_still_refuses(log):
    withdrawal = withdraw(log.pin(LAB, "model"))
    log.log(LAB, spoil(withdrawal, "v2"), withdrawal)
    assert judge(log, BOTH)[0] == 1


@pytest.mark.parametrize("is_publisher", [False, True])
def test_another_authors_is_a_warning_only_for_those_who_accept_that_author(log, is_publisher):
    other = log.admit("other") if is_publisher else OTHER_LAB
    rule = {"pinned_by": [LAB, other.name if is_publisher else other]}
    log.log(other, spoil(withdraw(log.pin(LAB, "model")), "v2"))
    assert judge(log, {"pinned_by": [LAB]}) == (0, [])
    assert judge(log, rule) == (1, [CODE])
    assert judge(log, rule | {"accept_warnings": [CODE]}) == (0, [])
    log.pin(other, "model", description="Reviewed again.")
    assert judge(log, rule) == (0, [])


def test_a_verdict_with_the_warning_does_not_say_that_there_is_no_withdrawal(log):
    log.log(OTHER_LAB, spoil(withdraw(log.pin(LAB, "model")), "reason"))
    outcome = run_cli("verify", "model", "--allowlist", log.save(BOTH | {"accept_warnings": [CODE]}, max_age=YEARS))
    (row,) = (line.split() for line in outcome.stdout.splitlines() if line.split()[:1] == ["withdrawals"])
    assert (outcome.returncode, row[1] == "none") == (0, False)


def test_the_copy_that_follows_a_veto_is_no_approval(log):
    log.pin(LAB, "model")
    copy = make_pin(weights("model"), "org/model", description="A copy, for a veto.")
    log.log(OTHER_LAB, spoil(withdraw(copy), "v2"), copy)
    assert judge(log, BOTH) == (2, [CODE])


def test_a_fine_tune_gets_the_warning_for_its_base(log):
    base = log.pin(LAB, "base")
    log.release(LAB, "model", cite(base, by_id=False))
    log.pin(LAB, "adapted", bases=["org/base"])
    log.log(LAB, spoil(withdraw(base), "since"))
    assert judge(log, {"publishers": [LAB]}) == judge(log, {"pinned_by": [LAB]}, "adapted") == (1, [CODE])


def test_the_replacement_that_it_names_is_not_affected(log):
    successor, withdrawal = log.pin(LAB, "model"), withdraw(log.pin(LAB, "old"))
    withdrawal["predicate"]["supersededBy"] = {"digest": {STATEMENT: statement_id(successor)}}
    log.log(LAB, spoil(withdrawal, "reason"), spoil(withdrawal, "v2"))
    assert judge(log, BOTH) == (0, [])
