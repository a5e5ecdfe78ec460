"""Benchmark the command line: start-up against `glasslog --help`, and `verify` against OpenSSF's model_signing."""

from __future__ import annotations

from functools import partial

from glasslog_trials.bench.compare.costs import run
from glasslog_trials.bench.compare.rows import Outcome, Pairs, Row, Trial
from glasslog_trials.bench.compare.setting import Setting

_REPEATS = 3  # multiplier of the number of pairs, because each is short
_WORDS = ("status", "verify", "audit")


def _measure_start_up(setting: Setting, word: str) -> list[Outcome]:
    command, baseline = partial(run, setting.ours, word, "--help"), partial(run, setting.ours, "--help")
    for compiling in (command, baseline):
        compiling()
    return [Pairs([(ours.cpu, bare.cpu) for ours, bare in setting.in_turn(command, baseline, _REPEATS)])]


_START_UP = tuple(
    Trial(
        [Row(f"start-{word}", f"{word} --help, processor time", "glasslog --help", "s", at_most=1.3)],
        partial(_measure_start_up, word=word),
    )
    for word in _WORDS
)
