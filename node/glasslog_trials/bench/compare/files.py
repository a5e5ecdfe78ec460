"""The rows of many small files and of weights: beside hashing the same bytes, and a second run beside the first."""

from __future__ import annotations

import shutil
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from statistics import median

from glasslog_trials.bench.compare.attesting import (
    EXACT,
    need_sha256sum,
    spell_attesting,
    time_floor,
    time_looking,
    time_sha256sum,
)
from glasslog_trials.bench.compare.costs import Cost, run
from glasslog_trials.bench.compare.data import LONG, SHORT, make_dataset, make_model
from glasslog_trials.bench.compare.rows import Outcome, Pairs, Row, Trial
from glasslog_trials.bench.compare.setting import Setting

_SETTLED_SECONDS = 2.1  # of a file that was written since, no digest is kept (specs/weights.md, K9)
_SAMPLES, _TEXTS, _MODEL_FILES, _WEIGHT_BYTES = 100_000, 50_000, 10_000, 4 << 30


def _attest_twice(setting: Setting, spell: Callable[[Path], Sequence[object]]) -> tuple[Cost, Cost]:
    """Return what a command costs with an empty cache, and then again; ``spell`` is told a folder to write in."""
    folder = setting.scratch / "attested"
    folder.mkdir()
    once = partial(run, setting.ours, *spell(folder), environment={"XDG_CACHE_HOME": str(folder)})
    costs = once(), once()
    shutil.rmtree(folder)
    return costs


def _measure(
    setting: Setting,
    spell: Callable[[Path, Path], Sequence[object]],
    tiny: Path,
    path: Path,
    floor: Callable[[Path], float],
) -> list[Outcome]:
    """Return the first run over ``path`` beside its floor, and the second beside the first. ``tiny`` is start-up."""
    settled = time.monotonic() + _SETTLED_SECONDS
    start = median(_attest_twice(setting, partial(spell, tiny))[1].cpu for _ in range(setting.pairs))
    time.sleep(max(0, settled - time.monotonic()))
    pairs = setting.in_turn(partial(_attest_twice, setting, partial(spell, path)), partial(floor, path))
    firsts, least = [first for (first, _), _ in pairs], median(time_looking(path) for _ in pairs)
    note, wall, share = (
        f"start-up is {start:.2f} s",
        median(one.wall for one in firsts),
        least / median(one.cpu for one in firsts),
    )
    return [
        Pairs([(first.cpu, seconds) for (first, _), seconds in pairs], f"{wall:.2f} s by the clock; {note} of ours"),
        Pairs(
            [(second.cpu, first.cpu) for (first, second), _ in pairs],
            f"{note} of each; a bare Python with one stat a file takes {least:.2f} s, {share:.2f} of the first",
        ),
    ]


def _measure_dataset(setting: Setting, form: str, count: int) -> list[Outcome]:
    def spell(path: Path, folder: Path) -> list[object]:
        return [*spell_attesting(setting, path, folder / "index"), EXACT]

    need_sha256sum()
    path = make_dataset(setting.scratch, form, setting.scaled(count), LONG)
    return _measure(setting, spell, make_dataset(setting.data, form, 10, SHORT), path, time_sha256sum)


def _measure_model(setting: Setting, model: Path, floor: Callable[[Path], float]) -> list[Outcome]:
    def spell(path: Path, folder: Path) -> list[object]:
        return ["attest", "model", path, "--manifest", folder / "manifest"]

    return _measure(setting, spell, make_model(setting.scratch / "tiny", 0), model, floor)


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
        [
            Row("files-tar", "tar of 100,000 samples, exact root, processor time", "sha256sum", "s", at_most=3),
            Row("files-tar-again", "its second run", "the first", "s", at_most=0.1),
        ],
        partial(_measure_dataset, form="tar", count=_SAMPLES),
    ),
    Trial(
        [
            Row("files-folder", "folder of 50,000 texts, exact root, processor time", "sha256sum", "s", at_most=3),
            Row("files-folder-again", "its second run", "the first", "s", at_most=0.1),
        ],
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
