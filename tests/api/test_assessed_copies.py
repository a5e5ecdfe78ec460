"""`model assess` and reports succeed only where `verify` can: the status follows the first word (answer.md)."""

import json
import shlex
import time
from dataclasses import replace
from pathlib import Path

import pytest

import glasslog
from api.test_log_copies import CopiedLog
from explorer.javascript import ask
from glasslog.ledger.timestamps import format_timestamp
from glasslog.predicates.base import list_subjects
from glasslog.predicates.field_types import HEAD, TENSORS, Resource
from glasslog.predicates.release import Release
from support.approved_models import cite
from support.audit_ledger import LAB, OTHER_LAB
from support.command_line import run_cli
from support.floods import KINDS, OWN
from support.monitored_log import withdraw
from support.witnessed_log import cosign

DAY = 86_400
HOUR = 3_600
READ = ("--log", "site", "--policy", "policy")


class AssessedLog(CopiedLog):
    """The reader's clock is `age` seconds after the log's last height."""

    age = 60

    def assess(self, model, *options):
        self.publish()
        return run_cli("model", "assess", model, *(options or READ))

    def report(self, model, *options, read=READ):
        self.publish()
        asked = ("--policy-source", "a member", "--question", "May we use it?", "--model", model)
        return run_cli("log", "report", *read, *asked, *options, "--json")


@pytest.fixture
def log(tmp_path, monkeypatch, real_age_limits):
    monkeypatch.chdir(tmp_path)
    made = AssessedLog()
    monkeypatch.setattr(time, "time", lambda: made.signed_at + made.age)
    return made


def summarize(outcome):
    """Return the status, and the first line without the model's name."""
    return outcome.returncode, outcome.stdout.splitlines()[0].rpartition(": ")[0]


def test_an_ordinary_model_passes_and_its_gaps_count_only_with_a_profile(log):
    log.release(LAB, "model")
    assert summarize(log.assess("model")) == (0, "NOT FLAGGED")
    result = glasslog.assess("model", log="site", policy="policy")
    assert (bool(result), result.result) == (True, "incomplete")
    assert summarize(log.assess("model", *READ, "--profile", "eu-gpai")) == (3, "UNKNOWN")


def test_a_withdrawn_model_and_its_fine_tune_fail(log):
    base, _ = log.release(OTHER_LAB, "base")
    log.release(LAB, "tuned", cite(base))
    log.add(OTHER_LAB, withdraw(base))
    assert summarize(log.assess("base")) == (1, "WITHDRAWN")
    assert summarize(log.assess("tuned")) == (1, "FLAGGED")
    assert not glasslog.assess("tuned", log="site", policy="policy")


def test_without_a_policy_nothing_passes_and_a_withdrawal_still_counts(log):
    log.release(LAB, "model")
    log.add(LAB, withdraw(log.release(LAB, "other")[0]))
    assert summarize(log.assess("model", "--log", "site")) == (3, "UNKNOWN in an unconfirmed log")
    assert summarize(log.assess("other", "--log", "site")) == (1, "WITHDRAWN in an unconfirmed log")


def test_broken_rules_fail_and_are_named_in_the_first_line(log):
    _, release = log.release(LAB, "model")
    log.add(LAB, KINDS["runs"](OWN, 0), KINDS["segments"](OWN, 0))
    of_other_weights = (Resource(digest={HEAD: OWN.run}),)
    log.add(LAB, replace(Release.read(release), version="2", runs=of_other_weights).statement(*list_subjects(release)))
    heading = "NOT FLAGGED, but the custody rules output-mismatch, undeclared-data fail"
    assert summarize(log.assess("model")) == (1, heading)


def test_a_broken_log_fails_and_is_named_in_the_first_line(log):
    log.release(LAB, "model")
    log.publish()
    (entries,) = [path for path in Path("site/tile/entries").rglob("*") if path.is_file()]
    entries.write_bytes(entries.read_bytes().replace(b"MIT", b"BSD"))
    assert summarize(log.assess("model")) == (1, "UNKNOWN in a broken log")


@pytest.mark.parametrize("options", [(), ("--indexed",)])
@pytest.mark.parametrize(
    ("age", "expected"),
    [(DAY - HOUR, (0, "NOT FLAGGED")), (DAY + HOUR, (3, "UNKNOWN")), (-HOUR, (3, "UNKNOWN"))],
    ids=["recent", "old", "dated ahead"],
)
def test_only_a_recent_copy_passes_a_model(log, age, expected, options):
    log.release(LAB, "model")
    log.age = age
    assert summarize(log.assess("model", *READ, *options)) == expected


@pytest.mark.parametrize(("age", "state"), [(DAY - HOUR, "not-flagged"), (DAY + HOUR, "unknown"), (-HOUR, "unknown")])
def test_the_explorer_has_the_same_limit_and_the_same_words(log, age, state):
    model, _ = log.release(LAB, "model")
    withdrawn, _ = log.release(LAB, "other")
    log.add(LAB, withdraw(withdrawn))
    log.publish()
    roots = [list_subjects(each)[0].digest[TENSORS].hex() for each in (model, withdrawn)]
    opened = {"folder": "site", "policy": Path("policy").read_text(), "genesis": log.genesis_hash.hex(), "age": age}
    [told] = ask("claims", {"logs": [opened | {"questions": [("answer", root) for root in roots]}]})["logs"]
    assert [each["told"]["state"] for each in told] == [state, "withdrawn"]

    log.age = age
    answer = glasslog.assess("model", log="site", policy="policy").answer
    assert list_reasons(told[0]["told"]) == list_reasons(answer)


def list_reasons(answer):
    return [item["text"] for row in answer["rows"] if row["key"] == "why" for item in row["items"]]


def test_what_an_old_copy_has_against_a_model_counts_and_the_copy_is_intact(log):
    log.add(LAB, withdraw(log.release(LAB, "model")[0]))
    log.age = 400 * DAY
    assert summarize(log.assess("model")) == (1, "WITHDRAWN")
    assert glasslog.audit(log="site", policy="policy").verdict == "intact"


def test_the_advice_for_an_archive_works_and_the_answer_then_has_its_date(log):
    log.release(LAB, "model")
    log.age = 400 * DAY
    advice = log.assess("model").stdout.splitlines()[-1].partition(" add ")[2]
    status, heading = summarize(log.assess("model", *READ, *shlex.split(advice)))
    assert status == 0
    assert heading.startswith(f"NOT FLAGGED as of {format_timestamp(log.world.state.time)[:10]}")


def test_an_answer_about_the_past_has_no_limit_and_states_its_date(log):
    model, _ = log.release(LAB, "model")
    size, then = len(log.world.leaves), format_timestamp(log.world.state.time)
    log.add(LAB, withdraw(model))
    log.age = 400 * DAY
    assert summarize(log.assess("model", *READ, "--at", size)) == (0, f"NOT FLAGGED as of {then}")


def test_fresh_validators_do_not_make_up_for_silent_witnesses(log):
    log.release(LAB, "model")
    log.witness()
    options = ("--log", "site", "--policy", "witnessed")
    assert summarize(log.assess("model", *options)) == (0, "NOT FLAGGED")
    then = int(log.signed_at) - 2 * DAY
    Path("site/witnessed/checkpoint").write_bytes(cosign(log.world.note, a=then, b=then).format())
    assert summarize(log.assess("model", *options)) == (3, "UNKNOWN")
    assert log.report("model", "--bundle", "report.zip", read=options).json["answer"]["state"] == "unknown"
    assert run_cli("log", "report", "--replay", "report.zip", "--json").json["identical"]


@pytest.mark.parametrize("options", [(), ("--indexed",)])
def test_an_unwitnessed_withdrawal_keeps_only_its_models_from_passing(log, options):
    base, _ = log.release(OTHER_LAB, "base")
    log.release(LAB, "tuned", cite(base))
    log.release(LAB, "other")
    log.witness()
    log.add(OTHER_LAB, withdraw(base))
    statuses = {
        name: log.assess(name, "--log", "site", "--policy", "witnessed", *options).returncode
        for name in ("base", "tuned", "other")
    }
    assert statuses == {"base": 3, "tuned": 3, "other": 0}


@pytest.mark.parametrize(
    ("age", "options", "state"),
    [(HOUR, (), "not-flagged"), (2 * DAY, (), "unknown"), (2 * DAY, ("--max-age", 3 * DAY), "not-flagged")],
    ids=["recent", "old", "archived"],
)
def test_a_report_and_its_replay_measure_age_at_the_reports_time(log, age, options, state):
    log.release(LAB, "model")
    log.age = age
    written = log.report("model", *options, "--bundle", "report.zip", "-o", "report.json")
    assert written.json["answer"]["state"] == state
    assert ("as of" in json.loads(Path("report.json").read_text())["summary"]["answer"]["heading"]) == bool(options)

    log.age = 400 * DAY
    replayed = run_cli("log", "report", "--replay", "report.zip", "--json")
    assert (replayed.returncode, replayed.json["identical"], replayed.json["answer"]["state"]) == (0, True, state)
