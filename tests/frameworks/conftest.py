"""Tests with real frameworks. ``deploy/run frameworks`` installs these, and then a skipped test is a failure."""

from __future__ import annotations

import os

import pytest

HERE = "GLASSLOG_FRAMEWORKS"
# What it does not install.
ELSEWHERE = "flax", "gguf", "h5py", "jax", "lightning", "onnx", "sentence_transformers", "timm", "Linux only"


def pytest_sessionfinish(session: pytest.Session) -> None:
    reporter = session.config.pluginmanager.get_plugin("terminalreporter")
    if not os.environ.get(HERE) or reporter is None:
        return
    reasons = [str(one.longrepr) for one in reporter.stats.get("skipped", ())]
    if missed := [reason for reason in reasons if not any(name in reason for name in ELSEWHERE)]:
        reporter.write_line(f"skipped, though its frameworks are installed: {missed[0]}", red=True)
        session.exitstatus = pytest.ExitCode.TESTS_FAILED
