"""Benchmark `attest dataset` against a plain pass and datatrove, on two CPUs, and at ten times the size."""

from __future__ import annotations

from functools import partial
from statistics import median

from glasslog_host.processor_count import count_processors
from glasslog_trials.bench.compare.dataset_timing import attest, find_datatrove, need, time_baseline, warm_up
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
_TEXTS, _ANSWERABLE_TEXTS = 100_000, 10_000


def _compare(
    setting: BenchSettings,
    *,
    form: str = "jsonl",
    count: int = RECORDS,
    letters: range = SHORT,
    baseline: str = "plain",
    options: tuple[str, ...] = (),
) -> list[Outcome]:
    if form == "parquet":
        need("pyarrow")
    if baseline == "datatrove":
        find_datatrove()  # before the dataset is written
    path = make_dataset(setting.data, form, setting.scaled(count), letters)
    start = warm_up(setting, form, *options)
    ours = partial(attest, setting, path, *options)
    pairs = setting.in_turn(ours, partial(time_baseline, setting, baseline, path))
    wall = median(cost.wall for cost, _ in pairs)
    note = (
        f"{path.stat().st_size / wall / 1e6:,.0f} MB/s of wall time; glasslog's time includes {start.cpu:.2f} s "
        "of start-up"
    )
    return [Pairs([(cost.cpu, seconds) for cost, seconds in pairs], note)]


def _measure_two(setting: BenchSettings) -> list[Outcome]:
    if count_processors() < 2:
        raise MissingPrerequisiteError("this machine has only one processor")
    count = setting.scaled(RECORDS)
    path, start = make_dataset(setting.data, "jsonl", count, SHORT), warm_up(setting, "jsonl")
    with_jobs = partial(attest, setting, path, "--jobs")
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
    peaks = [
        (large.peak_bytes / 2**20, small.peak_bytes / 2**20)
        for large, small in pairs
        if large.peak_bytes and small.peak_bytes
    ]
    return [
        Pairs([(large.cpu / (10 * count) * 1e6, small.cpu / count * 1e6) for large, small in pairs]),
        Pairs(peaks) if peaks else Unmeasured("this system does not report a process's memory"),
    ]


_PLAIN, _PEER = "a plain pass", "datatrove"
_SHORT, _LONG = "1 M short records", "100,000 texts of 2.6 kB"
_compare_texts = partial(_compare, count=_TEXTS, letters=LONG)
TRIALS = (
    Trial([Row("jsonl-rows", f"{_SHORT}, CPU time", _PLAIN, "s", at_most=2.4)], _compare),
    Trial([Row("jsonl-texts", f"{_LONG}, CPU time", _PLAIN, "s", at_most=2.4)], _compare_texts),
    Trial(
        [Row("jsonl-answerable", "10,000 such texts with answerable passages, CPU time", _PLAIN, "s", at_most=35)],
        partial(_compare_texts, count=_ANSWERABLE_TEXTS, options=("--answerable",)),
    ),
    Trial([Row("jsonl-two", f"{_SHORT} on two processors", "on one", "/s", at_least=1.7)], _measure_two),
    Trial([Row("csv", f"{_SHORT}, CPU time", _PLAIN, "s", at_most=2.4)], partial(_compare, form="csv")),
    Trial([Row("parquet", f"{_SHORT}, CPU time", _PLAIN, "s", at_most=2.4)], partial(_compare, form="parquet")),
    Trial([Row("datatrove-rows", f"{_SHORT}, CPU time", _PEER, "s")], partial(_compare, baseline="datatrove")),
    Trial([Row("datatrove-texts", f"{_LONG}, CPU time", _PEER, "s")], partial(_compare_texts, baseline="datatrove")),
    Trial(
        (
            Row("ten-million-time", "CPU time per record, 10 M short records", "1 M", "µs", at_most=FLAT),
            Row("ten-million-memory", "peak anonymous memory, 10 M short records", "1 M", "MiB", at_most=FLAT),
        ),
        _measure_growth,
        is_slow=True,
    ),
)
