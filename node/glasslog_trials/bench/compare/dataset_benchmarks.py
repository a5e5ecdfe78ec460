"""Benchmark `attest dataset` against pyarrow and SHA-256, on two CPUs, and at ten times the size."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from statistics import median

from glasslog_host.native_extension import why_no_native_extension
from glasslog_host.processor_count import count_processors
from glasslog_trials.bench.compare.dataset_timing import EXACT, attest, need, time_baseline, warm_up
from glasslog_trials.bench.compare.result_types import (
    FLAT,
    BenchSettings,
    MissingPrerequisiteError,
    Outcome,
    Pairs,
    Row,
    Trial,
    Unmeasured,
)
from glasslog_trials.bench.compare.synthetic_data import LONG, SHORT, make_dataset

RECORDS = 1_000_000


def _beside_reader(form: str, *options: str, kernel: bool) -> Callable[[BenchSettings], list[Outcome]]:
    def measure(setting: BenchSettings) -> list[Outcome]:
        need("pyarrow", kernel=kernel)
        path = make_dataset(setting.data, form, setting.scaled(RECORDS), SHORT)
        return [_beside_baseline(setting, path, form, options, kernel=kernel)]

    return measure


def _measure_texts(setting: BenchSettings) -> list[Outcome]:
    need(kernel=True)
    path = make_dataset(setting.scratch, "jsonl", setting.scaled(RECORDS), LONG)
    return [_beside_baseline(setting, path, "sha256", [EXACT], kernel=True)]


def _beside_baseline(
    setting: BenchSettings, path: Path, baseline: str, options: Sequence[str], *, kernel: bool
) -> Pairs:
    start = warm_up(setting, path.suffix[1:], *options, kernel=kernel)
    ours = partial(attest, setting, path, *options, kernel=kernel)
    pairs = setting.in_turn(ours, partial(time_baseline, setting, baseline, path))
    wall = median(cost.wall for cost, _ in pairs)
    note = (
        f"{path.stat().st_size / wall / 1e6:,.0f} MB/s of wall time; glasslog's time includes {start.cpu:.2f} s "
        "of start-up"
    )
    return Pairs([(cost.cpu, seconds) for cost, seconds in pairs], note)


def _measure_two(setting: BenchSettings, *, kernel: bool) -> list[Outcome]:
    need(kernel=kernel)
    if count_processors() < 2:
        raise MissingPrerequisiteError("this machine has only one processor")
    count = setting.scaled(RECORDS)
    path, start = make_dataset(setting.data, "jsonl", count, SHORT), warm_up(setting, "jsonl", EXACT, kernel=kernel)
    with_jobs = partial(attest, setting, path, EXACT, "--jobs", kernel=kernel)
    pairs = setting.in_turn(partial(with_jobs, 2), partial(with_jobs, 1))
    busy, more = (
        median(double.cpu / double.wall for double, _ in pairs),
        median(double.cpu / single.cpu for double, single in pairs),
    )
    note = (
        f"two keep {busy:.2f} processors busy, and take {more:.2f} times the processor time; "
        f"start-up, on one, is {start.wall:.2f} of {median(double.wall for double, _ in pairs):.2f} s"
    )
    return [Pairs([(count / double.wall, count / single.wall) for double, single in pairs], note)]


def _measure_growth(setting: BenchSettings) -> list[Outcome]:
    count = setting.scaled(RECORDS)
    many, few = (
        make_dataset(setting.scratch, "jsonl", 10 * count, SHORT),
        make_dataset(setting.data, "jsonl", count, SHORT),
    )
    warm_up(setting, "jsonl")
    pairs = setting.in_turn(partial(attest, setting, many, watch=True), partial(attest, setting, few, watch=True))
    note = "with the normal root; " + (
        "with the native extension" if why_no_native_extension() is None else "without the native extension"
    )
    peaks = [
        (large.peak_bytes / 2**20, small.peak_bytes / 2**20)
        for large, small in pairs
        if large.peak_bytes and small.peak_bytes
    ]
    return [
        Pairs([(large.cpu / (10 * count) * 1e6, small.cpu / count * 1e6) for large, small in pairs], note),
        Pairs(peaks, note) if peaks else Unmeasured("this system does not report a process's memory"),
    ]


_JSON, _SHORT = "pyarrow's JSON reader", "1 M short records"
TRIALS = (
    Trial(
        [Row("jsonl-kernel", f"{_SHORT}, exact root, native, CPU time", _JSON, "s", at_most=2)],
        _beside_reader("jsonl", EXACT, kernel=True),
    ),
    Trial(
        [Row("jsonl-python", f"{_SHORT}, exact root, pure Python, CPU time", _JSON, "s", at_most=12)],
        _beside_reader("jsonl", EXACT, kernel=False),
    ),
    Trial(
        [
            Row(
                "jsonl-texts",
                "1 M texts of 2.6 kB, exact root, native, CPU time",
                "one SHA-256 pass",
                "s",
                at_most=5,
            )
        ],
        _measure_texts,
    ),
    Trial(
        [Row("jsonl-two-python", f"{_SHORT} on two processors, pure Python", "on one", "/s", at_least=1.7)],
        partial(_measure_two, kernel=False),
    ),
    Trial(
        [Row("jsonl-two-kernel", f"{_SHORT} on two processors, native", "on one", "/s")],
        partial(_measure_two, kernel=True),
    ),
    Trial(
        [Row("jsonl-normal", f"{_SHORT}, normal root too, native, CPU time", _JSON, "s")],
        _beside_reader("jsonl", kernel=True),
    ),
    Trial(
        [Row("csv", f"{_SHORT}, exact root, native, CPU time", "pyarrow's CSV reader", "s", at_most=5)],
        _beside_reader("csv", EXACT, kernel=True),
    ),
    Trial(
        [Row("parquet", f"{_SHORT}, exact root, native, CPU time", "pyarrow's Parquet reader", "s", at_most=5)],
        _beside_reader("parquet", EXACT, kernel=True),
    ),
    Trial(
        (
            Row("ten-million-time", "CPU time per record, 10 M short records", "1 M", "µs", at_most=FLAT),
            Row("ten-million-memory", "peak anonymous memory, 10 M short records", "1 M", "MiB", at_most=FLAT),
        ),
        _measure_growth,
        is_slow=True,
    ),
)
