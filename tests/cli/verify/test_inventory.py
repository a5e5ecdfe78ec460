"""What `log list --allowlist` lists, and what `monitor --allowlist` reports when that changes (MN12)."""

import csv
import io
import json
import time
from dataclasses import replace
from pathlib import Path

import pytest

from glasslog.predicates.pin import Pin
from glasslog_api.monitor import allowlist_watch
from support.approved_models import COMMIT, ApprovedModels, cite, codes, make_pin, weights
from support.audit_ledger import LAB, OTHER_LAB
from support.command_line import run_cli
from support.monitored_log import withdraw
from verdict.log_writer import spoil

PINNED = {"pinned_by": [LAB]}
BASE, OTHER = f"hf://org/base@{COMMIT}", f"hf://org/other@{'d' * 40}"
HOUR = 3_600


@pytest.fixture
def log(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    log = ApprovedModels()
    log.age = 60
    monkeypatch.setattr(time, "time", lambda: log.signed_at + log.age)
    return log


def list_models(log, *options):
    log.publish()
    outcome = run_cli("log", "list", "--allowlist", "allowlist.toml", "--json", *options)
    assert outcome.returncode == 0, outcome
    return {row["model"]: row for row in outcome.json["models"]}


def watch(log, *options):
    log.publish()
    _, output, errors = run_cli(
        "monitor", "--state", "state", "--allowlist", "allowlist.toml", "--once", "--json", *options
    )
    assert "Traceback" not in errors
    alerts = map(json.loads, output.splitlines())
    return [(alert["kind"], alert["details"].get("model", alert["details"].get("count"))) for alert in alerts]


@pytest.mark.parametrize("is_sponsored", [False, True])
def test_rows_have_the_verdicts_of_verify(log, is_sponsored):
    authors = [log.admit("legal"), log.admit("ci")] if is_sponsored else [LAB, OTHER_LAB]
    legal, ci = (getattr(author, "name", author) for author in authors)
    base = log.pin(authors[0], "base", description="SEC-1")
    log.pin(authors[0], "other", commit="d" * 40, licence="GPL-3.0-only")
    log.release(authors[1], "tuned", cite(base, by_id=False))
    log.save({"pinned_by": [legal], "licenses": ["MIT"]}, {"publishers": [ci], "ancestors_pinned_by": [legal]})

    def compare():
        rows = list_models(log)
        assert len(rows) == 3
        for model, folder in ((BASE, "base"), (OTHER, "other"), ("tuned@1", "tuned")):
            verdict = log.ask(folder, allowlist="allowlist.toml")
            assert (rows[model]["verdict"] == "allowed", rows[model]["reasons"]) == (
                verdict["verified"],
                codes(verdict),
            )
        return rows

    rows = compare()
    assert [rows[model]["rule"] for model in (BASE, OTHER, "tuned@1")] == [1, None, 2]
    assert (rows[BASE]["authors"], rows[BASE]["license"]) == ([legal], "MIT")
    log.log(authors[0], withdraw(base, description="SEC-2"))
    rows = compare()
    assert {row["verdict"] for row in rows.values()} == {"refused"}
    assert (rows[BASE]["descriptions"], rows["tuned@1"]["descriptions"]) == (["SEC-1", "SEC-2"], ["SEC-2"])
    assert list(rows)[-1] == OTHER


def test_days_select_rows_and_csv_keeps_text_as_text(log):
    log.pin(LAB, "base", description="=1+1")
    log.save(PINNED)
    day = list_models(log)[BASE]["changed"][:10]
    assert list(list_models(log, "--from", day, "--to", day)) == [BASE]
    assert list_models(log, "--from", "2999-01-01") == list_models(log, "--to", "2001-01-01") == {}
    _, output, _ = run_cli("log", "list", "--allowlist", "allowlist.toml", "--csv")
    assert [(row["model"], row["descriptions"]) for row in csv.DictReader(io.StringIO(output))] == [(BASE, "'=1+1")]
    status, output, _ = run_cli("log", "list", "--allowlist", "allowlist.toml")
    assert (status, output.split()[0]) == (0, "ALLOWED:")
    assert run_cli("log", "list", "--allowlist", "allowlist.toml", "--summary").returncode == 2


def test_pins_of_different_files_do_not_add_up(log):
    pin = Pin.read(make_pin(weights("base"), "org/base"))
    for author, name in ((LAB, "q4.gguf"), (OTHER_LAB, "q8.gguf")):
        log.log(author, replace(pin, include=(name,), files=(replace(pin.files[-1], name=name),)).to_statement())
    log.save({"pinned_by": [LAB, OTHER_LAB], "min_pins": 2})
    assert list_models(log)[BASE]["verdict"] == "undetermined"
    log.save({"pinned_by": [LAB, OTHER_LAB]})
    assert list_models(log)[BASE]["verdict"] == "allowed"


def test_each_change_is_reported_once_whatever_its_cause(log, monkeypatch):
    both = {"pinned_by": [LAB, OTHER_LAB], "min_pins": 2}
    log.save(both)
    assert watch(log) == []
    base = log.pin(LAB, "base")
    assert watch(log) == []
    log.pin(OTHER_LAB, "base")
    assert watch(log) == [("allowed", BASE)]
    with monkeypatch.context() as patch:
        patch.delattr(allowlist_watch, "open_log")
        assert watch(log) == []
    for rule in ({**both, "licenses": ["Apache-2.0"]}, {"pinned_by": ["third.example"]}) * 2:
        log.save(rule)
        assert watch(log) == [("refused", BASE)]
        log.save(both)
        assert watch(log) == [("allowed", BASE)]
    log.log(LAB, withdraw(base))
    assert watch(log) == [("refused", BASE)]


def test_a_stale_log_raises_one_alert_before_any_model_is_stopped(log):
    log.pin(LAB, "base")
    log.pin(LAB, "other", commit="d" * 40)
    log.save(PINNED, max_age="1h")
    assert watch(log) == [("allowed", 2)]
    log.age = HOUR * 0.6
    assert watch(log) == [("stale", None)]
    assert list_models(log)[BASE]["verdict"] == "allowed"
    log.age = HOUR * 2
    log.save(PINNED, max_age="61m")
    assert watch(log) == []
    assert (list_models(log)[BASE]["verdict"], list_models(log)[BASE]["rule"]) == ("undetermined", None)
    log.age = 60
    log.pin(OTHER_LAB, "unrelated", commit="e" * 40)
    assert watch(log) == [("recovered", None)]


def test_models_that_had_no_verdict_at_the_first_run_are_summarized_later(log):
    log.pin(LAB, "base")
    log.pin(LAB, "other", commit="d" * 40)
    log.save(PINNED, max_age="1h")
    log.age = HOUR * 2
    assert watch(log) == [("stale", None)]
    log.save(PINNED, max_age="5h")
    assert watch(log, "--max-age", 10 * HOUR) == [("allowed", 2), ("recovered", None)]


def test_a_running_monitor_keeps_the_last_valid_allowlist(log):
    watched = allowlist_watch.AllowlistWatch(Path(log.save(PINNED)), None, None)
    Path("allowlist.toml").write_text("[[allow")
    watched.reload()
    assert (watched.problem.split()[0], watched.request.pinners) == ("ALLOWLIST-01", [LAB])
    log.save({"pinned_by": [OTHER_LAB]})
    watched.reload()
    assert (watched.problem, watched.request.pinners) == ("", [OTHER_LAB])


def test_the_monitor_reports_a_withdrawal_that_it_cannot_read(log):
    base = log.pin(LAB, "base")
    log.save(PINNED)
    assert watch(log) == [("allowed", BASE)]
    log.log(LAB, spoil(withdraw(base), "v2"))
    assert ("refused", BASE) in watch(log)
