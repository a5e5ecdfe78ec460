"""The rows that count what is the same to the byte: as the release makes it, and on a cluster that loses a worker."""

from __future__ import annotations

import filecmp
import json
import sys
import threading
import time
from collections.abc import Generator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from subprocess import Popen
from tempfile import mkdtemp
from typing import Any

from glasslog_host.errors import OperatingError
from glasslog_trials.bench.compare.attesting import find_secret, need, spell_attesting
from glasslog_trials.bench.compare.costs import run, started
from glasslog_trials.bench.compare.data import LONG, SHORT, list_records, make_dataset, make_model
from glasslog_trials.bench.compare.datasets import RECORDS
from glasslog_trials.bench.compare.rows import Outcome, Pairs, Row, Trial, Unmeasured
from glasslog_trials.bench.compare.setting import Setting
from glasslog_trials.bench.gauges import cpu_seconds
from glasslog_trials.fleet import Installation

# Enough for several pieces, and few enough for the release.
_DATASETS = {
    "short records": ("jsonl", 100_000, SHORT), "texts": ("jsonl", 10_000, LONG), "CSV": ("csv", 100_000, SHORT),
    "Parquet": ("parquet", 100_000, SHORT), "tar": ("tar", 5_000, LONG), "folder": ("folder", 5_000, LONG),
}  # fmt: skip
_MEASURED = ("records", "bytes", "recordsRoot", "orderRoot", "manifest")
_ABSENT = "a5" * 32
_CLUSTER_SECONDS = 120.0
_LOOPBACK = ("--host", "127.0.0.1", "--no-dashboard", "--dashboard-address", "127.0.0.1:0")


def _count(same: Mapping[str, bool], note: str = "") -> Pairs:
    others = ", ".join(what for what, is_same in same.items() if not is_same)
    return Pairs([(sum(same.values()), len(same))], f"NOT THE SAME: {others}" if others else note)


def _read_statement(output: str) -> dict[str, Any]:
    statement: dict[str, Any] = json.loads(output)["statements"][0]["statement"]
    return statement


def _make_of_dataset(setting: Setting, program: Installation, name: str, *reading: str) -> dict[str, object]:
    """Return by name what a program states of a data set, and proofs from its own index."""
    form, full, letters = _DATASETS[name]
    count, index = setting.scaled(full), Path(mkdtemp(dir=setting.scratch)) / "index"
    path = make_dataset(setting.scratch, form, count, letters)
    stated = _read_statement(run(program, *spell_attesting(setting, path, index), *reading, "--json").output)
    made: dict[str, object] = {f"roots of {name}": [stated["predicate"][member] for member in _MEASURED]}
    asked: dict[str, tuple[object, ...]] = {"absence": ("--digest", _ABSENT)}
    if form == "jsonl":
        *_, record = list_records(count // 2 + 1, letters)
        value = ("--as", "json", "--value", record.to_json())
        asked |= {"presence": value, "place": (*value, "--place", record.id)}
    for what, words in asked.items():
        run(program, "prove-record", index, *words, "--secret", find_secret(setting), "-o", index.with_name(what))
        made[f"proof of {what} in {name}"] = index.with_name(what).read_bytes()
    return made


def _make_of_model(program: Installation, model: Path, proof: Path) -> dict[str, object]:
    stated = _read_statement(run(program, "attest", "model", model, "--no-cache", "--json").output)
    run(program, "prove-tensor", model, "layers.3.0.weight", "-o", proof)
    return {"digests of weights": stated["subject"], "proof of a tensor": proof.read_bytes()}


def _compare(ours: Mapping[str, object], theirs: Mapping[str, object]) -> dict[str, bool]:
    return {what: made == theirs[what] for what, made in ours.items()}


def _compare_dataset(setting: Setting, name: str) -> dict[str, bool]:
    theirs = _make_of_dataset(setting, setting.release, name)
    return _compare(_make_of_dataset(setting, setting.ours, name, "--reading", "1"), theirs)


def _compare_with_release(setting: Setting) -> list[Outcome]:
    programs = {"theirs": setting.release, "ours": setting.ours}
    model = make_model(setting.scratch / "model", setting.scaled(64 << 20))
    same = _compare(*(_make_of_model(one, model, setting.scratch / whose) for whose, one in programs.items()))
    names = [name for name in _DATASETS if name != "Parquet"]
    for name in names:
        same |= _compare_dataset(setting, name)
    return [_count(same, f"weights, {', '.join(names)}")]


def _compare_parquet(setting: Setting) -> list[Outcome]:
    need("pyarrow")
    try:
        return [_count(_compare_dataset(setting, "Parquet"))]
    except OperatingError as error:
        if "EXTRA-01" not in error.fact:
            raise
        return [Unmeasured("the release has no pyarrow: install it there")]


@contextmanager
def _open_cluster(setting: Setting) -> Generator[tuple[str, Popen[bytes]]]:
    """Run a Dask scheduler and two workers on loopback, each a process; give its address, and one of the workers."""
    found, log = setting.scratch / "scheduler.json", setting.scratch / "cluster.log"
    with ExitStack() as stack:
        output = stack.enter_context(log.open("wb"))

        def start(program: str, *words: object) -> Popen[bytes]:
            command = [
                sys.executable,
                "-P",
                "-m",
                f"distributed.cli.dask_{program}",
                "--scheduler-file",
                found,
                *_LOOPBACK,
            ]
            return stack.enter_context(
                started([*map(str, [*command, *words])], setting.ours.environment, output, output)
            )

        worker = ("worker", "--no-nanny", "--nthreads", 1, "--local-directory", setting.scratch)
        processes = [start("scheduler", "--port", 0), start(*worker), start(*worker)]
        deadline = time.monotonic() + _CLUSTER_SECONDS
        while (said := log.read_text(errors="replace")).count("Registered to") < 2:
            if time.monotonic() > deadline or any(process.poll() is not None for process in processes):
                raise OperatingError("BENCH-02", f"the Dask cluster did not start: {said[-300:]}")
            time.sleep(0.1)
        yield json.loads(found.read_text())["address"], processes[-1]


@contextmanager
def _killing(worker: Popen[bytes], seconds: float) -> Generator[None]:
    """Kill a worker as soon as it has worked for so many more processor seconds, if it does within the block."""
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


def _compare_on_cluster(setting: Setting) -> list[Outcome]:
    need("distributed")
    path, folder = make_dataset(setting.data, "jsonl", setting.scaled(RECORDS), SHORT), setting.scratch

    def attest(name: str, *options: str) -> float:
        return run(setting.ours, *spell_attesting(setting, path, folder / name), *options).wall

    attest("here")
    with _open_cluster(setting) as (address, worker):
        attest("cold", "--scheduler", address)
        before = cpu_seconds(worker.pid)
        whole = attest("whole", "--scheduler", address)
        with _killing(worker, (cpu_seconds(worker.pid) - before) / 2):
            stopped = attest("stopped", "--scheduler", address)
        if worker.poll() is None:
            return [Unmeasured("the work was over before the worker had done half of its share: give more --scale")]
    runs = {"with both workers": "whole", "with one killed": "stopped"}
    same = {what: filecmp.cmp(folder / name, folder / "here", shallow=False) for what, name in runs.items()}
    return [_count(same, f"{whole:.1f} s with both, {stopped:.1f} s with one killed")]


TRIALS = (
    Trial(
        [
            Row(
                "same-cluster",
                "indexes from two Dask workers, one killed half-way",
                "of one machine",
                "alike",
                at_least=1,
            )
        ],
        _compare_on_cluster,
    ),
    Trial(
        [Row("same-release", "roots and proofs under --reading 1", "of the release", "alike", at_least=1)],
        _compare_with_release,
    ),
    Trial(
        [Row("same-parquet", "roots and proofs of Parquet under --reading 1", "of the release", "alike", at_least=1)],
        _compare_parquet,
    ),
)
