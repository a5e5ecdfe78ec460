"""The rows of start-up: what a command's help costs beside the list of commands."""

from __future__ import annotations

from functools import partial

from glasslog_trials.bench.compare.costs import run
from glasslog_trials.bench.compare.rows import Outcome, Pairs, Row, Trial
from glasslog_trials.bench.compare.setting import Setting

_OFTENER = 3  # times as many pairs as of other rows: each is over in a moment
_WORDS = ("status", "verify", "audit")


def _measure(setting: Setting, word: str) -> list[Outcome]:
    one, other = partial(run, setting.ours, word, "--help"), partial(run, setting.ours, "--help")
    for compiling in (one, other):
        compiling()
    return [Pairs([(ours.cpu, bare.cpu) for ours, bare in setting.in_turn(one, other, _OFTENER)])]


TRIALS = tuple(
    Trial(
        [Row(f"start-{word}", f"{word} --help, processor time", "glasslog --help", "s", at_most=1.3)],
        partial(_measure, word=word),
    )
    for word in _WORDS
)
