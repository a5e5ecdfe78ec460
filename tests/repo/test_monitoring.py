"""Alerts and dashboard ask for metrics that nodes have."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import yaml

from glasslog_node.operations.status import ScrubStatus
from glasslog_node.operations.telemetry import Metrics
from node.operations.test_telemetry import NODE
from support.paths import ROOT

RULES = ROOT / "deploy" / "prometheus-rules.yaml"
DASHBOARD = ROOT / "deploy" / "grafana-dashboard.json"
NAME = re.compile(r"\b(?:glasslog|process)_[a-z_]+\b")


def list_alerts() -> list[dict[str, Any]]:
    return [rule for group in yaml.safe_load(RULES.read_text())["groups"] for rule in group["rules"]]


def list_shown() -> list[str]:
    panels = json.loads(DASHBOARD.read_text())["panels"]
    return [target["expr"] for panel in panels for target in panel["targets"]]


def list_metrics() -> set[str]:
    """The names that a node answers with, counters and histograms as they are asked for."""
    metrics = Metrics()
    scrub = ScrubStatus(is_running=False, ended_ms=1, due_ms=2, damage_found=0, unrepaired=0, rebuilds=0)
    metrics.show(lambda: replace(NODE, disk_free_bytes=1, disk_full_ms=1, rejected_ms=1, scrub=scrub))
    kinds = re.findall(r"^# TYPE (\S+) (\S+)$", metrics.text().decode(), re.MULTILINE)
    return {f"{name}_bucket" if kind == "histogram" else name for name, kind in kinds}


def test_every_metric_that_is_asked_for_exists() -> None:
    asked = [*(alert["expr"] for alert in list_alerts()), *list_shown()]
    named = {name for expression in asked for name in NAME.findall(expression)}
    assert len(named) > 20
    assert named - list_metrics() == set()


def test_every_alert_says_what_to_do() -> None:
    for alert in list_alerts():
        assert alert["labels"]["severity"] in ("page", "ticket")
        assert {"summary", "next"} == alert["annotations"].keys(), alert["alert"]


def fires(alert: str, series: str, values: str, minutes: int, labels: dict[str, str]) -> dict[str, Any]:
    """A case for ``promtool test rules``: with these values the alert fires at that minute, and not at the start."""
    (rule,) = [one for one in list_alerts() if one["alert"] == alert]
    expected = {"exp_labels": {**rule["labels"], **labels}}
    return {
        "interval": "1m",
        "input_series": [{"series": series, "values": values}],
        "alert_rule_test": [
            {"eval_time": "0m", "alertname": alert, "exp_alerts": []},
            {"eval_time": f"{minutes}m", "alertname": alert, "exp_alerts": [expected]},
        ],
    }


def test_prometheus_takes_the_rules_and_what_the_dashboard_asks(tmp_path: Path) -> None:
    promtool = shutil.which("promtool")
    if promtool is None:
        pytest.skip("needs promtool (Debian: prometheus)")
    shown = [expression.replace("$__rate_interval", "1m") for expression in list_shown()]
    records = [{"record": f"panel:{number}", "expr": expression} for number, expression in enumerate(shown)]
    asked = tmp_path / "dashboard.yaml"
    asked.write_text(yaml.safe_dump({"groups": [{"name": "dashboard", "rules": records}]}))
    subprocess.run([promtool, "check", "rules", str(RULES), str(asked)], check=True, capture_output=True)

    plain = tmp_path / "rules.yaml"
    bare = [{name: value for name, value in alert.items() if name != "annotations"} for alert in list_alerts()]
    plain.write_text(yaml.safe_dump({"groups": [{"name": "glasslog", "rules": bare}]}))
    node = {"instance": "a:1"}
    cases = [
        fires("GlasslogNoSpareValidator", 'glasslog_validators_spare{instance="a:1"}', "1 0x20", 17, node),
        fires("GlasslogDiskFullSoon", 'glasslog_disk_full_timestamp_seconds{instance="a:1"}', "9e9 2e6x70", 62, node),
        fires("GlasslogDown", 'up{job="glasslog",instance="a:1"}', "1 0x10", 7, {**node, "job": "glasslog"}),
    ]
    test = tmp_path / "test.yaml"
    test.write_text(yaml.safe_dump({"rule_files": [str(plain)], "tests": cases}))
    done = subprocess.run([promtool, "test", "rules", str(test)], check=False, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
