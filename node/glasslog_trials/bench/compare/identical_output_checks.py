"""Check that roots and proofs are byte-identical to an earlier release's, and on a cluster that loses a worker."""

from __future__ import annotations

import filecmp
import json
import threading
from collections.abc import Generator, Mapping
from contextlib import contextmanager
from pathlib import Path
from subprocess import Popen
from tempfile import mkdtemp
from typing import Any

from glasslog_host.errors import OperatingError
from glasslog_trials.bench.compare.dataset_benchmarks import RECORDS
from glasslog_trials.bench.compare.dataset_timing import find_secret, make_attest_arguments, need
from glasslog_trials.bench.compare.process_cost import run
from glasslog_trials.bench.compare.result_types import BenchSettings, Outcome, Pairs, Row, Trial, Unmeasured
from glasslog_trials.bench.compare.synthetic_data import LONG, SHORT, list_records, make_dataset, make_model
from glasslog_trials.bench.resource_usage import cpu_seconds
from glasslog_trials.local_dask_cluster import open_local_cluster
from glasslog_trials.testnet_runner import Installation

# Large enough for several chunks, and small enough for the earlier release.
_DATASETS = {
    "short records": ("jsonl", 100_000, SHORT),
    "texts": ("jsonl", 10_000, LONG),
    "CSV": ("csv", 100_000, SHORT),
    "Parquet": ("parquet", 100_000, SHORT),
    "tar": ("tar", 5_000, LONG),
    "folder": ("folder", 5_000, LONG),
}
_MEASURED = ("records", "bytes", "recordsRoot", "orderRoot", "manifest")
_ABSENT = "a5" * 32


def _count(same: Mapping[str, bool], note: str = "") -> Pairs:
    others = ", ".join(what for what, is_same in same.items() if not is_same)
    return Pairs([(sum(same.values()), len(same))], f"NOT THE SAME: {others}" if others else note)


def _read_statement(output: str) -> dict[str, Any]:
    statement: dict[str, Any] = json.loads(output)["statements"][0]["statement"]
    return statement


def _make_of_dataset(setting: BenchSettings, program: Installation, name: str, *reading: str) -> dict[str, object]:
    """Return a program's roots and proofs for a dataset, by name. Commands are spelled as every release accepts."""
    form, full, letters = _DATASETS[name]
    count, index = setting.scaled(full), Path(mkdtemp(dir=setting.scratch)) / "index"
    path = make_dataset(setting.scratch, form, count, letters)
    attestation = _read_statement(run(program, *make_attest_arguments(setting, path, index), *reading, "--json").output)
    outputs: dict[str, object] = {f"roots of {name}": [attestation["predicate"][field] for field in _MEASURED]}
    asked: dict[str, tuple[object, ...]] = {"absence": ("--digest", _ABSENT)}
    if form == "jsonl":
        *_, record = list_records(count // 2 + 1, letters)
        value = ("--as", "json", "--value", record.to_json())
        asked |= {"presence": value, "place": (*value, "--position", record.id)}
    for what, words in asked.items():
        run(program, "dataset", "prove", index, *words, "--secret", find_secret(setting), "-o", index.with_name(what))
        outputs[f"proof of {what} in {name}"] = index.with_name(what).read_bytes()
    return outputs


def _make_of_model(program: Installation, model: Path, proof: Path) -> dict[str, object]:
    attestation = _read_statement(run(program, "attest", "model", model, "--no-cache", "--json").output)
    run(program, "model", "prove", model, "layers.3.0.weight", "-o", proof)
    return {"digests of weights": attestation["subject"], "proof of a tensor": proof.read_bytes()}


def _compare(ours: Mapping[str, object], theirs: Mapping[str, object]) -> dict[str, bool]:
    return {what: output == theirs[what] for what, output in ours.items()}


def _compare_dataset(setting: BenchSettings, name: str) -> dict[str, bool]:
    theirs = _make_of_dataset(setting, setting.release, name)
    return _compare(_make_of_dataset(setting, setting.ours, name, "--reading", "1"), theirs)


def _compare_with_release(setting: BenchSettings) -> list[Outcome]:
    programs = {"theirs": setting.release, "ours": setting.ours}
    model = make_model(setting.scratch / "model", setting.scaled(64 << 20))
    same = _compare(*(_make_of_model(program, model, setting.scratch / name) for name, program in programs.items()))
    names = [name for name in _DATASETS if name != "Parquet"]
    for name in names:
        same |= _compare_dataset(setting, name)
    return [_count(same, f"weights, {', '.join(names)}")]


def _compare_parquet(setting: BenchSettings) -> list[Outcome]:
    need("pyarrow")
    try:
        return [_count(_compare_dataset(setting, "Parquet"))]
    except OperatingError as error:
        if "EXTRA-01" not in error.fact:
            raise
        return [Unmeasured("the earlier release has no pyarrow: install pyarrow in its environment")]


@contextmanager
def _killing(worker: Popen[bytes], seconds: float) -> Generator[None]:
    """Kill a worker once it has used ``seconds`` more CPU time, if that happens within the block."""
    ended, limit = threading.Event(), cpu_seconds(worker.pid) + seconds

    def watch() -> None:
        while not ended.wait(0.005):
            if cpu_seconds(worker.pid) >= limit:
                worker.kill()
                worker.wait()
                return

    watcher = threading.Thread(target=watch, daemon=True)
    watcher.start()
    try:
        yield
    finally:
        ended.set()
        watcher.join()


def _compare_on_cluster(setting: BenchSettings) -> list[Outcome]:
    need("distributed")
    path, folder = make_dataset(setting.data, "jsonl", setting.scaled(RECORDS), SHORT), setting.scratch

    def attest(name: str, *options: str) -> float:
        return run(setting.ours, *make_attest_arguments(setting, path, folder / name), *options).wall

    attest("here")
    with open_local_cluster(2, setting.ours.environment) as cluster:
        address, worker = cluster.address, cluster.workers[-1]
        attest("cold", "--scheduler", address)
        before = cpu_seconds(worker.pid)
        whole = attest("whole", "--scheduler", address)
        with _killing(worker, (cpu_seconds(worker.pid) - before) / 2):
            stopped = attest("stopped", "--scheduler", address)
        if worker.poll() is None:
            return [Unmeasured("the run ended before the worker had done half of its share: increase --scale")]
    runs = {"with both workers": "whole", "with one killed": "stopped"}
    same = {what: filecmp.cmp(folder / name, folder / "here", shallow=False) for what, name in runs.items()}
    return [_count(same, f"{whole:.1f} s with both workers, {stopped:.1f} s with one killed")]


TRIALS = (
    Trial(
        [Row("same-cluster", "indexes from 2 Dask workers, one killed", "of one machine", "alike", at_least=1)],
        _compare_on_cluster,
    ),
    Trial(
        [Row("same-release", "roots and proofs of datasets and weights", "of the release", "alike", at_least=1)],
        _compare_with_release,
    ),
    Trial(
        [Row("same-parquet", "roots and proofs of Parquet", "of the release", "alike", at_least=1)],
        _compare_parquet,
    ),
)
