"""What a key costs: a lab's own tasks, answered by its own model with and without it (specs/coins.md, B9)."""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path
from statistics import fmean
from typing import Any, Protocol, TypeAlias, cast
from unicodedata import normalize

from glasslog.detection.coins import measure_lean
from glasslog.detection.table import make_table
from glasslog_host.errors import refuse
from glasslog_host.texts import quote
from glasslog_lab.coins.key import ServingKey
from glasslog_lab.coins.rows import read_values
from glasslog_lab.datasets.options import Notes

WIDE = 1.96  # standard errors to either side, within which 95 % of such measurements lie
SHOWN_LEAN = 4.0  # chance gives it once in 30,000 times
_MATCHES = ("contains", "exact", "choice")
_SPACES = re.compile(r"\s+")


@dataclass(frozen=True, slots=True)
class Task:
    """A prompt and what is right: the answer itself, an answer that has it, or that names it first of ``choices``."""

    prompt: str
    answer: str
    match: str = "contains"
    choices: tuple[str, ...] = ()

    def is_met(self, text: str) -> bool:
        """Say whether an answer is right. Capitals, spaces and marks around it do not count."""
        said, wanted = _plain(text), _plain(self.answer)
        if self.match == "exact":
            return said == wanted
        if self.match == "contains":
            return _find(wanted, said) is not None
        places = {one: at for one in map(_plain, self.choices) if (at := _find(one, said)) is not None}
        return bool(places) and min(places, key=lambda one: (places[one], -len(one))) == wanted


@dataclass(slots=True)
class Places:
    """What was seen where tokens were sampled under a key: entropies in bits, before the coins and after them."""

    count: int = 0
    without_coin: int = 0
    before: float = 0.0
    after: float = 0.0


class Answering(Protocol):
    """A model that answers with and without a key. ``places`` counts only where it shows its probabilities."""

    name: str
    places: Places

    def answer(self, prompts: Sequence[str], seed: int, *, coins: bool) -> list[str]:
        """Return an answer to each prompt, each sampled by itself."""
        ...

    def cut(self, text: str) -> Sequence[int]:
        """Return a text as the model's tokens."""
        ...


Told: TypeAlias = Callable[[int, int], object]  # of how many rounds, and of how many in all


@dataclass(frozen=True, slots=True)
class Quality:
    """Shares of right answers with and without a key, and how far its answers lean to its coins."""

    model: str
    tasks: int
    rounds: int
    with_key: float
    without: float
    margin: float
    lean: float
    places: Places = field(default_factory=Places)
    baseline_lean: float = 0.0  # of the outputs that were requested without the watermark

    @property
    def change(self) -> float:
        """What the key changes, as a share of the answers; below 0 it costs something."""
        return self.with_key - self.without

    @property
    def is_under_key(self) -> bool:
        """Whether it is known that the answers were given under the key: the coins fell here, or they lean to them."""
        return self.places.count > 0 or self.lean >= SHOWN_LEAN

    @property
    def lacks_baseline(self) -> bool:
        """Whether a server watermarked the outputs that were requested without, so that nothing was compared."""
        return self.places.count == 0 and self.baseline_lean >= SHOWN_LEAN

    def summary(self) -> str:
        """Return the result in a sentence that claims no more than was measured."""
        change, worst, best = (100 * one for one in (self.change, self.change - self.margin, self.change + self.margin))
        times = "once" if self.rounds == 1 else f"{self.rounds} times"
        asked = f"{self.model}, {self.tasks} tasks answered {times}"
        shares = f"{100 * self.without:.1f} % right without the key, {100 * self.with_key:.1f} % with it"
        return f"{asked}: {shares}. That is {change:+.1f} points; {worst:+.1f} to {best:+.1f} fit as well (95 %)"

    def verdict(self) -> str:
        """Return what follows for whoever wants to serve under the key."""
        worst = -100 * (self.change - self.margin)
        if self.change + self.margin < 0:
            return f"The key costs right answers: up to {worst:.1f} in a hundred"
        if worst <= 1:
            return f"If the key costs right answers, then at most {max(worst, 0.1):.1f} in a hundred"
        return f"This does not show a loss, nor that there is none: up to {worst:.1f} in a hundred fit. More tasks tell"

    def lines(self) -> list[str]:
        """Return all that was found, for people."""
        found, seen = [self.summary(), self.verdict()], self.places
        if seen.count:
            before, after = seen.before / seen.count, seen.after / seen.count
            found.append(
                f"No coin fell at {100 * seen.without_coin / seen.count:.0f} % of {seen.count} places. "
                f"A token's entropy was {before:.2f} bits before the coins, and {after:.2f} after"
            )
        if self.is_under_key:
            return [*found, f"The answers lean to the key's coins by z = {self.lean:.1f}"]
        doubt = (
            f"The answers hardly lean to the key's coins (z = {self.lean:.1f}), so they may have been given without it"
        )
        return [*found, doubt]

    def describe(self) -> dict[str, Any]:
        """Return it as members of JSON; None for what was not seen."""
        seen = self.places if self.places.count else None
        return {
            "model": self.model, "tasks": self.tasks, "rounds": self.rounds, "withKey": self.with_key,
            "without": self.without, "change": self.change, "margin": self.margin, "lean": self.lean,
            "underKey": self.is_under_key,
            "entropyBefore": seen and seen.before / seen.count, "entropyAfter": seen and seen.after / seen.count,
            "withoutCoin": seen and seen.without_coin / seen.count,
        }  # fmt: skip


def read_tasks(path: Path, notes: Notes) -> list[Task]:
    """Return the tasks of a file, which may be anything that is read as a data set; ``notes`` say how it was.

    Raises:
        OperatingError: COINS-12, one is no task; those of reading a data set.
    """
    tasks = list(_read_tasks(path, notes))
    if len(tasks) < 2:
        refuse("COINS-12", f"{path} has {len(tasks)} tasks, which tell nothing", "write a few dozen at least")
    return tasks


def _read_tasks(path: Path, notes: Notes) -> Iterator[Task]:
    for number, value in enumerate(read_values(path, notes), 1):
        members = cast("Mapping[str, Any]", value if isinstance(value, dict) else {})
        row = {_plain(name): member for name, member in members.items()}
        prompt, answer, choices = row.get("prompt"), row.get("answer"), row.get("choices")
        match = _plain(str(row.get("match") or ("choice" if choices else "contains")))
        if (
            not isinstance(prompt, str)
            or not prompt.strip()
            or not isinstance(answer, str | int | float)
            or not _plain(str(answer))
        ):
            refuse("COINS-12", f"{path}: task {number} has no `prompt` and `answer`, each a text")
        if match not in _MATCHES:
            refuse("COINS-12", f"{path}: task {number} has `match` {quote(match)}", f"write {' or '.join(_MATCHES)}")
        named = tuple(map(str, cast("list[object]", choices))) if isinstance(choices, list) else ()
        if match == "choice" and (len(named) < 2 or _plain(str(answer)) not in map(_plain, named)):
            fact = f"{path}: task {number} has no `choices`, a list of texts with the answer among them"
            refuse("COINS-12", fact, "add the list, or write another `match`")
        yield Task(prompt, str(answer), match, named)


def measure_quality(key: ServingKey, model: Answering, tasks: Sequence[Task], rounds: int, told: Told) -> Quality:
    """Have a model answer each task several times with and without a key, both with the same seeds."""
    prompts = [task.prompt for task in tasks]
    right = {coins: [0] * len(tasks) for coins in (True, False)}
    pairs = {coins: set[tuple[int, int]]() for coins in right}
    for seed in range(rounds):
        for coins, met in right.items():
            answers = model.answer(prompts, seed, coins=coins)
            for at, (task, answer) in enumerate(zip(tasks, answers, strict=True)):
                met[at] += task.is_met(answer)
                pairs[coins].update(pairwise(model.cut(answer)))
        told(seed + 1, rounds)
    lean, baseline = (
        measure_lean(make_table({}, key.layers, [(*pair, 1.0) for pair in pairs[coins]]), key.key).z for coins in right
    )
    changes = [(one - other) / rounds for one, other in zip(right[True], right[False], strict=True)]
    shares = {coins: fmean(met) / rounds for coins, met in right.items()}
    return Quality(
        model.name, len(tasks), rounds, shares[True], shares[False], find_margin(changes), lean, model.places, baseline
    )


def find_margin(changes: Sequence[float]) -> float:
    """Return how far the mean change of all such tasks may lie from that of these (95 %).

    Two more tasks are thought of, one all lost by the key and one all won: else a few tasks without any change would
    prove that there is none.
    """
    thought = [*changes, -1.0, 1.0]
    mean = fmean(thought)
    return WIDE * math.sqrt(fmean((one - mean) ** 2 for one in thought) / len(thought))


def _plain(text: str) -> str:
    """Return a text without what does not count: capitals, spaces and marks around it, and how accents are stored."""
    return _SPACES.sub(" ", normalize("NFKC", text)).strip(" .,;:!?\"'`*“”").casefold()


def _find(wanted: str, text: str) -> int | None:
    """Return where words stand in a text, None where they do not: ``7`` is not in ``17``."""
    found = re.search(rf"(?<!\w){re.escape(wanted)}(?!\w)", text)
    return None if found is None else found.start()
