"""Select benchmark rows by name and run them."""

from __future__ import annotations

import shutil
from collections.abc import Iterator, Sequence

import httpx2

from glasslog_host.errors import OperatingError, refuse
from glasslog_trials.bench.compare import (
    cli_startup_benchmarks,
    dataset_benchmarks,
    etcd_baseline,
    file_hashing,
    identical_output_checks,
    index_writes,
    ledger_use,
    log_scaling_benchmarks,
    model_commands,
    network,
)
from glasslog_trials.bench.compare.process_cost import OtherWork, adopt_orphans
from glasslog_trials.bench.compare.result_types import (
    BenchSettings,
    MissingPrerequisiteError,
    Outcome,
    Result,
    Row,
    Trial,
    Unmeasured,
)

TRIALS: tuple[Trial, ...] = (
    *network.TRIALS,
    *ledger_use.TRIALS,
    *index_writes.TRIALS,
    *etcd_baseline.TRIALS,
    *dataset_benchmarks.TRIALS,
    *identical_output_checks.TRIALS,
    *file_hashing.TRIALS,
    *model_commands.TRIALS,
    *cli_startup_benchmarks.TRIALS,
    *log_scaling_benchmarks.TRIALS,
)


def choose(names: Sequence[str], *, slow: bool) -> list[Row]:
    """Return the rows with these names or dash-separated prefixes. Without names, return all but the slow rows.

    Raises:
        OperatingError: BENCH-06 if a name matches no row.
    """
    rows = [row for trial in TRIALS for row in trial.rows]
    if not names:
        return [row for trial in TRIALS if slow or not trial.is_slow for row in trial.rows]
    named = {name: [row for row in rows if f"{row.name}-".startswith(f"{name}-")] for name in names}
    for name, found in named.items():
        if not found:
            refuse("BENCH-06", f"no row is called {name!r} or has that prefix")
    return [row for row in rows if any(row in found for found in named.values())]


def measure_rows(rows: Sequence[Row], setting: BenchSettings) -> Iterator[Result]:
    """Yield each row's result as it finishes. A failed or unmeasurable row does not stop the others."""
    adopt_orphans()
    for trial in TRIALS:
        if any(row in rows for row in trial.rows):
            setting.scratch.mkdir()
            work = OtherWork()
            outcomes = _attempt(trial, setting)
            others = work.count()
            shutil.rmtree(setting.scratch)
            yield from (Result(*done, others) for done in zip(trial.rows, outcomes, strict=True) if done[0] in rows)


def _attempt(trial: Trial, setting: BenchSettings) -> Sequence[Outcome]:
    try:
        return trial.measure(setting)
    except* MissingPrerequisiteError as errors:
        unmeasured = Unmeasured(str(_first(errors)))
    except* OSError as errors:  # usually a full disk
        unmeasured = Unmeasured(str(_first(errors)), failed=True)
    except* (OperatingError, httpx2.HTTPError) as errors:
        error = _first(errors)
        reason = (
            f"{error.code} {error.fact}" if isinstance(error, OperatingError) else f"a node did not respond: {error!r}"
        )
        unmeasured = Unmeasured(reason, failed=True)
    return [unmeasured] * len(trial.rows)


def _first(error: BaseException) -> BaseException:
    """Return the first exception inside nested exception groups."""
    inside: Sequence[BaseException] = getattr(error, "exceptions", ())
    return _first(inside[0]) if inside else error
