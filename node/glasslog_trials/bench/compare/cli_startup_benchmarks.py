"""Benchmark the start-up of commands against `glasslog --help`."""

from __future__ import annotations

from functools import partial

from glasslog_trials.bench.compare.process_cost import run
from glasslog_trials.bench.compare.result_types import (
    BenchSettings,
    Outcome,
    Pairs,
    Row,
    Trial,
)

_REPEATS = 3  # multiplier of the number of pairs, because each is short
_COMMANDS = (("node", "status"), ("verify",), ("audit",))


def _measure_start_up(setting: BenchSettings, words: tuple[str, ...]) -> list[Outcome]:
    command, baseline = partial(run, setting.ours, *words, "--help"), partial(run, setting.ours, "--help")
    for compiling in (command, baseline):
        compiling()
    return [Pairs([(ours.cpu, bare.cpu) for ours, bare in setting.in_turn(command, baseline, _REPEATS)])]


TRIALS = tuple(
    Trial(
        [Row(f"start-{words[-1]}", f"{' '.join(words)} --help, processor time", "glasslog --help", "s", at_most=1.3)],
        partial(_measure_start_up, words=words),
    )
    for words in _COMMANDS
)
