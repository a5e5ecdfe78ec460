"""``bench audit`` as a person runs it: a log is made, audited with one process and with all, and compared."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from glasslog_host.processor_count import count_processors


@pytest.mark.processes
def test_bench_audits_a_log_that_it_made_or_is_given(tmp_path: Path) -> None:
    command = [
        sys.executable,
        "-m",
        "glasslog_cli",
        "bench",
        "audit",
        "--rounds",
        "1",
        "--keep",
        str(tmp_path / "log"),
    ]
    made = subprocess.run([*command, "--entries", "3000", "--json"], capture_output=True, text=True, check=True)
    value = json.loads(made.stdout)
    counts = {"1", str(count_processors())}
    assert value["attestations"] == 3_000
    assert all(value[rate].keys() == counts for rate in ("hashing", "rates", "peak_rss_bytes"))
    assert all(value[rate][count] > 0 for rate in ("hashing", "rates") for count in counts)
    shown = subprocess.run([*command, "--entries", "3000"], capture_output=True, text=True, check=True)
    assert shown.stdout.startswith("3,000 attestations")


@pytest.mark.processes
def test_bench_of_a_log_that_is_not_whole_says_so(tmp_path: Path) -> None:
    (tmp_path / "replica").mkdir()
    command = [sys.executable, "-m", "glasslog_cli", "bench", "audit", "--rounds", "1", "--keep", str(tmp_path)]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (done.returncode, "Traceback" in done.stderr) == (2, False), done.stderr
