"""`bench publishers` makes both logs, and its audits and `verify --log` succeed on them."""

import pytest

from glasslog_trials.bench.publishers import measure_publishers


@pytest.mark.processes
def test_bench_measures_a_log_of_publishers_and_a_members(tmp_path) -> None:
    measured = measure_publishers(tmp_path, 5, 1, lambda _: None)
    assert {kind: costs.entries for kind, costs in measured.items()} == {"publishers": 16, "member": 16}
    assert all(list(costs.seconds) == ["audit --log-only", "audit", "verify --log"] for costs in measured.values())
