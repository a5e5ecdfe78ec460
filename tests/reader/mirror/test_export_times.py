"""A node's metrics show when each of its mirrors was last exported (specs/protocol/mirror.md, P17)."""

import os

import pytest

from glasslog_host.files.export_times import read_export_times
from glasslog_node.operations.telemetry import Metrics
from support.audit_ledger import World
from support.command_line import run_cli

pytestmark = pytest.mark.fork_server


def test_only_a_successful_export_advances_the_time_of_a_repeatedly_exported_mirror(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))  # `init` changes the current context
    assert run_cli("init", "acme.example", "--folder", tmp_path / "log").returncode == 0
    store, site = tmp_path / "log/data", tmp_path / "site"
    metrics = Metrics(lambda: read_export_times(store))
    (wrong := tmp_path / "wrong.policy").write_bytes(World().policy.format())

    def export(policy):
        status = run_cli("log", "mirror", "export", site, "--log", store, "--policy", policy).returncode
        return status, metrics.registry.get_sample_value("glasslog_export_timestamp_seconds", {"mirror": str(site)})

    assert export(tmp_path / "log/policy") == (0, None)
    os.utime(site / "checkpoint", (1000, 1000))
    assert export(wrong) == (3, 1000)
    (tmp_path / "log/data.exports/damaged.json").write_text("[")
    status, exported = export(tmp_path / "log/policy")
    assert (status, exported > 1000) == (0, True)
    assert export(wrong) == (3, exported)
