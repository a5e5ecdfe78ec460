"""Prometheus's own evaluator runs every alert: it is silent while a node is well, and fires when it is not."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from support.paths import ROOT

RULES = ROOT / "deploy" / "prometheus-rules.yaml"
NODE_NAME = 'instance="a:1"'
NODE = f'job="glasslog",{NODE_NAME}'

# For each alert its series, one value a minute: all is well for 20 minutes. Then the minute at which it fires first.
CASES: dict[str, tuple[dict[str, str], int]] = {
    "GlasslogDown": ({"up{NODE}": "1x19 0x99"}, 25),
    "GlasslogHalted": (
        {'glasslog_state{NODE,state="halted"}': "0x19 1x99", 'glasslog_state{NODE,state="idle"}': "1x19 0x99"},
        20,
    ),
    "GlasslogEvidence": ({'glasslog_evidence{NODE,accused="b",fault="twice"}': "_x20 1x99"}, 20),
    "GlasslogNotReady": ({"glasslog_ready{NODE}": "1x19 0x99"}, 25),
    "GlasslogNotVoting": ({"glasslog_voting{NODE}": "1x19 0x99"}, 35),
    "GlasslogNoSpareValidator": ({"glasslog_validators_spare{NODE}": "1x19 0x99"}, 35),
    "GlasslogPeerNotVoting": ({'glasslog_peer_voting{NODE,peer="b"}': "1x19 0x99"}, 35),
    "GlasslogPeerBehind": (
        {'glasslog_peer_height{NODE,peer="b"}': "0+1x19 19x99", "glasslog_finalized_height{NODE}": "0+1x119"},
        45,
    ),
    "GlasslogStoreLimit": ({"glasslog_store_bytes{NODE}": "8e11x19 9e11x99"}, 20),
    "GlasslogStandstill": ({"glasslog_standstill_seconds{NODE}": "60x19 61x99"}, 20),
    "GlasslogChangeWaiting": ({"glasslog_changes_waiting{NODE}": "0x4 1x9 0x4 1x99"}, 50),
    "GlasslogSubmissionStuck": ({"glasslog_oldest_submission_seconds{NODE}": "1x19 1+60x99"}, 30),
    "GlasslogSubmissionRejected": ({"glasslog_rejected_timestamp_seconds{NODE}": "-86400x19 1200x99"}, 20),
    "GlasslogExportFrozen": ({'glasslog_export_timestamp_seconds{NODE,mirror="m"}': "0+60x19 1140x99"}, 50),
    "GlasslogAuthorFlood": (  # at first the node only catches up
        {
            'glasslog_author_bytes_total{NODE,author="b"}': "0+6e7x119",
            'glasslog_author_bytes_total{NODE,author="c"}': "0+6e6x119",
            "glasslog_ready{NODE}": "0x19 1x99",
        },
        35,
    ),
    "GlasslogStuckBehind": (
        {"glasslog_lag_heights{NODE}": "5x119", "glasslog_finalized_height{NODE}": "0+1x19 20x99"},
        40,
    ),
    "GlasslogDiskLow": ({"glasslog_disk_free_bytes{NODE}": "11e9x19 9e9x99"}, 20),
    "GlasslogDiskFullSoon": ({"glasslog_disk_full_timestamp_seconds{NODE}": "3e6x19 2e6x99"}, 80),
    "GlasslogClock": ({"glasslog_clock_offset_seconds{NODE}": "-10x19 -11x99"}, 21),
    "GlasslogRestarting": ({"process_start_time_seconds{NODE}": "0x19 1+1x99"}, 23),
    "GlasslogDamageFound": ({"glasslog_damage_found{NODE}": "2x19 3x99"}, 20),
    "GlasslogDamageUnrepaired": ({"glasslog_damage_unrepaired{NODE}": "0x4 1x9 0x4 1x99"}, 35),
    "GlasslogScrubOverdue": ({"glasslog_scrub_due_timestamp_seconds{NODE}": "0x19 -259200x99"}, 20),
}


def describe_case(alert: str, series: dict[str, str], minute: int, labels: str = NODE_NAME) -> dict[str, Any]:
    firing = f'count(ALERTS{{alertname="{alert}",alertstate="firing",{labels}}})'
    before = f"count(count_over_time({firing}[2h:1m]))"
    once = [{"labels": "{}", "value": 1}]
    return {
        "interval": "1m",
        "input_series": [{"series": name.replace("NODE", NODE), "values": values} for name, values in series.items()],
        "promql_expr_test": [
            {"expr": before, "eval_time": f"{minute - 2}m", "exp_samples": []},  # versions differ at a range's edge
            {"expr": firing, "eval_time": f"{minute}m", "exp_samples": once},
        ],
    }


def test_every_alert_has_a_case() -> None:
    groups = yaml.safe_load(RULES.read_text())["groups"]
    assert {rule["alert"] for group in groups for rule in group["rules"]} == CASES.keys()


def test_every_alert_fires_in_its_time_and_not_before(tmp_path: Path) -> None:
    promtool = shutil.which("promtool")
    if promtool is None:
        pytest.skip("needs promtool (Debian: prometheus)")
    cases = [describe_case(alert, *case) for alert, case in CASES.items()]
    cases.append(describe_case("GlasslogDown", {"up{NODE}": "1x19 stale"}, 25, labels='instance=""'))  # a deleted pod
    test = tmp_path / "test.yaml"
    test.write_text(yaml.safe_dump({"rule_files": [str(RULES)], "tests": cases}))
    done = subprocess.run([promtool, "test", "rules", str(test)], check=False, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
