"""An accused lab cannot hide a result by giving one digest to works of different kinds (disputes.md, DS2)."""

from dataclasses import replace

import pytest

from support.answer_rows import read_rows
from support.command_line import run_cli
from verdict.disputes import DisputeLog, digest
from verdict.log_writer import LABS
from verdict.record import MODEL, Dataset, Reference

ACCUSED, ROOT = LABS[1], digest("beta")


def attest_the_weights_as_a_dataset(log):
    log.attest(ACCUSED, Dataset("decoy", ROOT))
    return []


def declare_the_run_as_a_base(log):
    log.log_model(ACCUSED, "decoy", digest("run", "beta"))
    return [Reference(MODEL, digest("run", "beta"))]


@pytest.mark.parametrize("prepare", [attest_the_weights_as_a_dataset, declare_the_run_as_a_base])
def test_a_diverged_replay_still_counts(prepare, tmp_path):
    log = DisputeLog()
    bases = prepare(log)
    replay = log.log_run(ACCUSED, "beta", ROOT, None)
    log.log_model(ACCUSED, "beta", ROOT, *bases)
    log.attest(log.validators[0], replace(replay, outcome="diverged"))
    outcome = run_cli("model", "assess", ROOT.hex(), *log.write(tmp_path), "--json")
    assert outcome.returncode == 1, outcome.stderr
    assessed = outcome.json
    codes = [each["code"] for status in assessed["release_status"] for each in status["objections"]]
    assert (assessed["result"], codes) == ("contradictory", ["replay-diverged"])
    assert "got different weights from those logged" in read_rows(assessed["answer"], "why")
