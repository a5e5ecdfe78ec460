"""The rows of many small files and of weights: beside hashing the same bytes, and a second run beside the first."""

from __future__ import annotations

import shutil
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from statistics import median

from glasslog_trials.bench.compare.attesting import EXACT, attest, need_sha256sum, time_floor, time_sha256sum, warm_up
from glasslog_trials.bench.compare.costs import Cost, run
from glasslog_trials.bench.compare.data import LONG, make_dataset, make_model
from glasslog_trials.bench.compare.rows import Outcome, Pairs, Row, Trial
from glasslog_trials.bench.compare.setting import Setting

_SETTLED_SECONDS = 2.1  # of a file that was written since, no digest is kept (specs/weights.md, K9)
_SAMPLES, _TEXTS, _MODEL_FILES, _WEIGHT_BYTES = 100_000, 50_000, 10_000, 4 << 30


def _measure_dataset(setting: Setting, form: str, count: int) -> list[Outcome]:
    need_sha256sum()
    path, start = make_dataset(setting.scratch, form, setting.scaled(count), LONG), warm_up(setting, form, EXACT)
    pairs = setting.in_turn(partial(attest, setting, path, EXACT), partial(time_sha256sum, path))
    return [Pairs([(cost.cpu, floor) for cost, floor in pairs], f"start-up is {start.cpu:.2f} s of ours")]


def _attest_twice(setting: Setting, model: Path) -> tuple[Cost, Cost]:
    """Return what a model costs with an empty cache, and then again."""
    folder = setting.scratch / "attested"
    folder.mkdir()
    words = ("attest", "model", model, "--manifest", folder / "manifest")
    once = partial(run, setting.ours, *words, environment={"XDG_CACHE_HOME": str(folder)})
    costs = once(), once()
    shutil.rmtree(folder)
    return costs


def _measure_model(setting: Setting, model: Path, floor: Callable[[Path], float]) -> list[Outcome]:
    settled = time.monotonic() + _SETTLED_SECONDS
    start = _attest_twice(setting, make_model(setting.scratch / "tiny", 0))[1].cpu
    time.sleep(max(0, settled - time.monotonic()))
    pairs = setting.in_turn(partial(_attest_twice, setting, model), partial(floor, model))
    note, wall = f"start-up is {start:.2f} s", median(first.wall for (first, _), _ in pairs)
    return [
        Pairs([(first.cpu, seconds) for (first, _), seconds in pairs], f"{wall:.2f} s by the clock; {note} of ours"),
        Pairs([(second.cpu, first.cpu) for (first, second), _ in pairs], f"{note} of each"),
    ]


def _measure_files(setting: Setting) -> list[Outcome]:
    need_sha256sum()
    model = make_model(setting.scratch / "model", 0)
    make_dataset(model, "folder", setting.scaled(_MODEL_FILES), LONG)
    return _measure_model(setting, model, time_sha256sum)


def _measure_weights(setting: Setting) -> list[Outcome]:
    model = make_model(setting.scratch / "model", setting.scaled(_WEIGHT_BYTES))
    return _measure_model(setting, model, partial(time_floor, setting, "sha256"))


TRIALS = (
    Trial(
        [Row("files-tar", "tar of 100,000 samples, exact root, processor time", "sha256sum", "s", at_most=3)],
        partial(_measure_dataset, form="tar", count=_SAMPLES),
    ),
    Trial(
        [Row("files-folder", "folder of 50,000 texts, exact root, processor time", "sha256sum", "s", at_most=3)],
        partial(_measure_dataset, form="folder", count=_TEXTS),
    ),
    Trial(
        [
            Row("files-model", "model of 10,000 small files, processor time", "sha256sum", "s", at_most=3),
            Row("files-model-again", "its second run", "the first", "s", at_most=0.1),
        ],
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
