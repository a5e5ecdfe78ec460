"""Measure a watermark's effect on task accuracy, by generating with and without it (B9)."""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path
from statistics import fmean
from typing import Any, Protocol, cast
from unicodedata import normalize

from glasslog.detection.watermark.g_value_scoring import correlate
from glasslog.detection.watermark.token_pair_score_table import make_table
from glasslog.text.plurals import count_of
from glasslog_artifacts.datasets.options import ReaderNotes
from glasslog_host.errors import refuse
from glasslog_host.text_files import quote
from glasslog_lab.detection.watermark.input_files import read_values
from glasslog_lab.detection.watermark.key_file import ServingKey

Z_95 = 1.96  # half-width of a 95% confidence interval, in standard errors
Z_DETECTED = 4.0  # z-score that shows the watermark is present; p is about 1 in 30,000
_MATCHES = ("contains", "exact", "choice")
_SPACES = re.compile(r"\s+")


@dataclass(frozen=True, slots=True)
class Task:
    """A prompt with its expected answer. ``match`` is ``exact``, ``contains`` or ``choice`` (first choice named)."""

    prompt: str
    answer: str
    match: str = "contains"
    choices: tuple[str, ...] = ()

    def is_met(self, text: str) -> bool:
        """Return whether an output is correct, ignoring case, white space and surrounding punctuation."""
        output, expected = _plain(text), _plain(self.answer)
        if self.match == "exact":
            return output == expected
        if self.match == "contains":
            return _find(expected, output) is not None
        places = {choice: at for choice in map(_plain, self.choices) if (at := _find(choice, output)) is not None}
        return bool(places) and min(places, key=lambda choice: (places[choice], -len(choice))) == expected


@dataclass(slots=True)
class EntropyTotals:
    """Totals over the watermarked token positions, with entropies in bits before and after the update."""

    count: int = 0
    unchanged: int = 0
    before: float = 0.0
    after: float = 0.0


class EvaluatedModel(Protocol):
    """A model that can generate with and without the watermark. ``places`` stays empty if logits are not visible."""

    name: str
    places: EntropyTotals

    def answer(self, prompts: Sequence[str], seed: int, *, watermark: bool) -> list[str]:
        """Sample one output per prompt, independently."""
        ...

    def cut(self, text: str) -> Sequence[int]:
        """Tokenize a text."""
        ...


type OnRound = Callable[[int, int], object]  # receives rounds done and total rounds


@dataclass(frozen=True, slots=True)
class Quality:
    """Accuracy with and without the watermark, and the z-score of the watermarked outputs."""

    model: str
    tasks: int
    rounds: int
    with_key: float
    without: float
    margin: float
    lean: float
    places: EntropyTotals = field(default_factory=EntropyTotals)
    baseline_lean: float = 0.0  # of the outputs that were requested without the watermark

    @property
    def change(self) -> float:
        """The change in accuracy caused by the watermark; negative is a loss."""
        return self.with_key - self.without

    @property
    def is_under_key(self) -> bool:
        """Whether the watermark is known to have been applied: locally, or as shown by the z-score."""
        return self.places.count > 0 or self.lean >= Z_DETECTED

    @property
    def lacks_baseline(self) -> bool:
        """Whether a server watermarked the control outputs too, so that no comparison was possible."""
        return self.places.count == 0 and self.baseline_lean >= Z_DETECTED

    def summary(self) -> str:
        """Summarize both accuracies and the confidence interval of their difference."""
        change, worst, best = (
            100 * share for share in (self.change, self.change - self.margin, self.change + self.margin)
        )
        times = "once" if self.rounds == 1 else f"{self.rounds} times"
        asked = f"{self.model}, {self.tasks} tasks answered {times}"
        shares = f"accuracy {100 * self.without:.1f}% without the watermark, {100 * self.with_key:.1f}% with it"
        return f"{asked}: {shares}. Change: {change:+.1f} points (95% interval {worst:+.1f} to {best:+.1f})"

    def verdict(self) -> str:
        """Return a sentence on whether the watermark reduces accuracy."""
        worst = -100 * (self.change - self.margin)
        if self.change + self.margin < 0:
            return f"The watermark reduces accuracy, by up to {worst:.1f} points"
        if worst <= 1:
            return f"Any loss of accuracy is at most {max(worst, 0.1):.1f} points"
        return f"Inconclusive: a loss of up to {worst:.1f} points is possible. Use more tasks to narrow the interval"

    def lines(self) -> list[str]:
        """Format the full result as lines of text."""
        found, seen = [self.summary(), self.verdict()], self.places
        if seen.count:
            before, after = seen.before / seen.count, seen.after / seen.count
            found.append(
                f"The watermark left {100 * seen.unchanged / seen.count:.0f}% of {seen.count} token positions "
                f"unchanged. Mean entropy was {before:.2f} bits before the watermark and {after:.2f} after"
            )
        if self.is_under_key:
            return [*found, f"The outputs correlate with the key at z = {self.lean:.1f}"]
        doubt = f"The outputs barely correlate with the key (z = {self.lean:.1f}), so they may not be watermarked"
        return [*found, doubt]

    def describe(self) -> dict[str, Any]:
        """Return the result as JSON fields, with None for values that were not observed."""
        seen = self.places if self.places.count else None
        return {
            "model": self.model,
            "tasks": self.tasks,
            "rounds": self.rounds,
            "withKey": self.with_key,
            "without": self.without,
            "change": self.change,
            "margin": self.margin,
            "lean": self.lean,
            "underKey": self.is_under_key,
            "entropyBefore": seen and seen.before / seen.count,
            "entropyAfter": seen and seen.after / seen.count,
            "withoutCoin": seen and seen.unchanged / seen.count,
        }


def read_tasks(path: Path, notes: ReaderNotes) -> list[Task]:
    """Read tasks from a file in any dataset format. ``notes`` receives how it was parsed.

    Raises:
        OperatingError: COINS-12 for an invalid task; errors of reading a dataset.
    """
    tasks = list(_read_tasks(path, notes))
    if len(tasks) < 2:
        refuse(
            "COINS-12",
            f"{path} has only {count_of(len(tasks), 'task')}, too few to measure accuracy",
            "write at least a few dozen tasks",
        )
    return tasks


def _read_tasks(path: Path, notes: ReaderNotes) -> Iterator[Task]:
    for number, value in enumerate(read_values(path, notes), 1):
        fields = cast("Mapping[str, Any]", value if isinstance(value, dict) else {})
        row = {_plain(name): item for name, item in fields.items()}
        prompt, answer, choices = row.get("prompt"), row.get("answer"), row.get("choices")
        match = _plain(str(row.get("match") or ("choice" if choices else "contains")))
        if (
            not isinstance(prompt, str)
            or not prompt.strip()
            or not isinstance(answer, str | int | float)
            or not _plain(str(answer))
        ):
            refuse("COINS-12", f"{path}: task {number} needs a `prompt` and an `answer`, both as text")
        if match not in _MATCHES:
            refuse(
                "COINS-12",
                f"{path}: task {number} has the unknown `match` {quote(match)}",
                f"write {' or '.join(_MATCHES)}",
            )
        named = tuple(map(str, cast("list[object]", choices))) if isinstance(choices, list) else ()
        if match == "choice" and (len(named) < 2 or _plain(str(answer)) not in map(_plain, named)):
            fact = f"{path}: task {number} needs `choices`, a list of texts that includes the answer"
            refuse("COINS-12", fact, "add the list, or write another `match`")
        yield Task(prompt, str(answer), match, named)


def measure_quality(
    key: ServingKey, model: EvaluatedModel, tasks: Sequence[Task], rounds: int, on_round: OnRound
) -> Quality:
    """Run every task ``rounds`` times with and without the watermark, using the same seeds."""
    prompts = [task.prompt for task in tasks]
    right = {watermark: [0] * len(tasks) for watermark in (True, False)}
    pairs = {watermark: set[tuple[int, int]]() for watermark in right}
    for seed in range(rounds):
        for watermark, met in right.items():
            answers = model.answer(prompts, seed, watermark=watermark)
            for at, (task, answer) in enumerate(zip(tasks, answers, strict=True)):
                met[at] += task.is_met(answer)
                pairs[watermark].update(pairwise(model.cut(answer)))
        on_round(seed + 1, rounds)
    lean, baseline = (
        correlate(make_table({}, key.layers, [(*pair, 1.0) for pair in pairs[watermark]]), key.key).z
        for watermark in right
    )
    changes = [(marked - plain) / rounds for marked, plain in zip(right[True], right[False], strict=True)]
    shares = {watermark: fmean(met) / rounds for watermark, met in right.items()}
    return Quality(
        model.name, len(tasks), rounds, shares[True], shares[False], find_margin(changes), lean, model.places, baseline
    )


def find_margin(changes: Sequence[float]) -> float:
    """Return the half-width of the 95% confidence interval of the mean change in accuracy.

    Two pseudo-tasks, one lost and one won, are added. Otherwise a few unchanged tasks would give an interval of zero.
    """
    padded = [*changes, -1.0, 1.0]
    mean = fmean(padded)
    return Z_95 * math.sqrt(fmean((change - mean) ** 2 for change in padded) / len(padded))


def _plain(text: str) -> str:
    """Normalize a text for comparison: NFKC, case folding, single spaces and no surrounding punctuation."""
    return _SPACES.sub(" ", normalize("NFKC", text)).strip(" .,;:!?\"'`*“”").casefold()


def _find(phrase: str, text: str) -> int | None:
    """Return the offset of a whole-word match, or None: ``7`` does not match ``17``."""
    found = re.search(rf"(?<!\w){re.escape(phrase)}(?!\w)", text)
    return None if found is None else found.start()
