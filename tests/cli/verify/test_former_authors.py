"""Every reader that shows a model says if its author can no longer withdraw it (epochs.md, Y14)."""

import json

import pytest

from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import root
from support.command_line import run_cli
from support.monitored_log import MonitoredLog, model

OURS, THEIRS = root("ours").hex(), root("theirs").hex()
WATCH = ("--depends-on", OURS, "--depends-on", THEIRS)


@pytest.fixture
def log(tmp_path):
    log = MonitoredLog(tmp_path, governs=True)
    log.add(LAB, model("ours"))
    log.add(OTHER_LAB, model("theirs"))
    return log


def read(log, *words):
    return run_cli(*words, "--log", log.site, "--policy", log.policy)


def test_lineage_and_reports_give_the_note_of_an_assessment(log, tmp_path):
    log.world.change(drop=[LAB])
    log.publish()
    (note,) = read(log, "model", "assess", OURS, "--json").json["notes"]
    report = ("log", "report", "--question", "Who made it?", "--policy-source", "by hand")
    for digest, is_noted in ((OURS, True), (THEIRS, False)):
        assert read(log, "model", "lineage", digest, "--json").json.get("notes") == ([note] if is_noted else None)
        for form in ("text", "svg", "prov-json"):
            outcome = read(log, "model", "lineage", digest, "--format", form)
            assert (note in outcome.stdout + outcome.stderr) == is_noted
        for path in (tmp_path / "report.html", tmp_path / "report.json"):
            read(log, *report, "--model", digest, "-o", path)
            assert (note in path.read_text().replace("<wbr>", "")) == is_noted
        assert (note in json.loads(path.read_text())["summary"]["does_not_show"]) == is_noted


@pytest.mark.parametrize("was_watching", [False, True])
def test_monitor_gives_the_note_once(log, was_watching):
    def list_noted():
        return [alert for alert in log.monitor(*WATCH).alerts if "watched" in alert["details"]]

    if was_watching:
        assert not list_noted()
    log.world.change(drop=[LAB])
    (alert,) = list_noted()
    (note,) = read(log, "model", "assess", OURS, "--json").json["notes"]
    assert (alert["kind"], alert["author"], alert["details"]["watched"]["root"]) == ("members", LAB, OURS)
    assert note in alert["text"]
    log.world.change()
    assert not list_noted()
