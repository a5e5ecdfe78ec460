"""Benchmark attesting many small files and large weights against plain hashing, and cached runs against cold runs."""

from __future__ import annotations

import shutil
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from statistics import median

from glasslog_trials.bench.compare.dataset_timing import (
    EXACT,
    make_attest_arguments,
    need_sha256sum,
    time_baseline,
    time_sha256sum,
)
from glasslog_trials.bench.compare.process_cost import Cost, run
from glasslog_trials.bench.compare.result_types import BenchSettings, Outcome, Pairs, Row, Trial
from glasslog_trials.bench.compare.synthetic_data import LONG, SHORT, make_dataset, make_model

_SETTLED_SECONDS = 2.1  # digests of more recently written files are not cached (specs/protocol/weights.md, K9)
_SAMPLES, _TEXTS, _MODEL_FILES, _WEIGHT_BYTES = 100_000, 50_000, 10_000, 4 << 30


def _attest(setting: BenchSettings, make_arguments: Callable[[Path], Sequence[object]], runs: int) -> list[Cost]:
    """Run a command ``runs`` times, starting with an empty cache. ``make_arguments`` receives a scratch folder."""
    folder = setting.scratch / "attested"
    folder.mkdir()
    costs = [
        run(setting.ours, *make_arguments(folder), environment={"XDG_CACHE_HOME": str(folder)}) for _ in range(runs)
    ]
    shutil.rmtree(folder)
    return costs


def _measure(
    setting: BenchSettings,
    make_arguments: Callable[[Path, Path], Sequence[object]],
    tiny: Path,
    path: Path,
    baseline: Callable[[Path], float],
    *,
    cached: bool,
) -> list[Outcome]:
    """Compare a cold run over ``path`` with its baseline and, with ``cached``, a second run with the cold run.

    ``tiny`` is a minimal input for measuring start-up.
    """
    settled = time.monotonic() + _SETTLED_SECONDS
    start = median(_attest(setting, partial(make_arguments, tiny), 2)[1].cpu for _ in range(setting.pairs))
    time.sleep(max(0, settled - time.monotonic()))
    ours = partial(_attest, setting, partial(make_arguments, path), 2 if cached else 1)
    pairs = setting.in_turn(ours, partial(baseline, path))
    note, wall = f"start-up is {start:.2f} s", median(costs[0].wall for costs, _ in pairs)
    cold = Pairs(
        [(costs[0].cpu, seconds) for costs, seconds in pairs],
        f"{wall:.2f} s of wall time; {note} of glasslog's CPU time",
    )
    if not cached:
        return [cold]
    return [cold, Pairs([(second.cpu, first.cpu) for (first, second), _ in pairs], f"{note} of each")]


def _measure_dataset(setting: BenchSettings, form: str, count: int, *, cached: bool) -> list[Outcome]:
    def make_arguments(path: Path, folder: Path) -> list[object]:
        return [*make_attest_arguments(setting, path, folder / "index"), EXACT]

    need_sha256sum()
    path = make_dataset(setting.scratch, form, setting.scaled(count), LONG)
    return _measure(
        setting, make_arguments, make_dataset(setting.data, form, 10, SHORT), path, time_sha256sum, cached=cached
    )


def _measure_model(
    setting: BenchSettings, model: Path, baseline: Callable[[Path], float], *, cached: bool
) -> list[Outcome]:
    def make_arguments(path: Path, folder: Path) -> list[object]:
        return ["attest", "model", path, "--manifest", folder / "manifest"]

    return _measure(setting, make_arguments, make_model(setting.scratch / "tiny", 0), model, baseline, cached=cached)


def _measure_files(setting: BenchSettings) -> list[Outcome]:
    need_sha256sum()
    model = make_model(setting.scratch / "model", 0)
    make_dataset(model, "folder", setting.scaled(_MODEL_FILES), LONG)
    return _measure_model(setting, model, time_sha256sum, cached=False)


def _measure_weights(setting: BenchSettings) -> list[Outcome]:
    model = make_model(setting.scratch / "model", setting.scaled(_WEIGHT_BYTES))
    return _measure_model(setting, model, partial(time_baseline, setting, "sha256"), cached=True)


TRIALS = (
    Trial(
        [
            Row("files-tar", "tar of 100,000 samples, exact root, processor time", "sha256sum", "s", at_most=3),
            Row("files-tar-again", "its second run", "the first", "s", at_most=0.1),
        ],
        partial(_measure_dataset, form="tar", count=_SAMPLES, cached=True),
    ),
    Trial(
        [Row("files-folder", "folder of 50,000 texts, exact root, processor time", "sha256sum", "s", at_most=3)],
        partial(_measure_dataset, form="folder", count=_TEXTS, cached=False),
    ),
    Trial(
        [Row("files-model", "model of 10,000 small files, processor time", "sha256sum", "s", at_most=3)],
        _measure_files,
    ),
    Trial(
        [
            Row("weights", "4 GiB of weights, all digests, processor time", "one SHA-256 pass", "s", at_most=1.5),
            Row("weights-again", "their second run", "the first", "s", at_most=0.1),
        ],
        _measure_weights,
    ),
)
