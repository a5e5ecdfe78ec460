"""Types for benchmark settings and result rows. A row compares the ratio of glasslog to a baseline with a goal."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import Enum
from pathlib import Path
from statistics import median

from glasslog_trials.testnet_runner import Installation

NO_RELEASE = "no release to compare with: name its `glasslog` with --against"
FLAT = 1.25  # the ratio that still counts as flat or linear at ten times the size
QUIET_PROCESSORS = 0.2  # tolerated mean background load, in CPUs, including the operating system


class MissingPrerequisiteError(Exception):
    """A benchmark's prerequisite is missing on this machine."""


@dataclass(frozen=True, slots=True)
class BenchSettings:
    """The settings that all benchmarks of a run share.

    The folder ``data`` lasts for the whole run, and ``scratch`` for one benchmark. ``seconds`` is the duration of a
    network measurement.
    """

    ours: Installation
    against: Installation | None
    data: Path
    scratch: Path
    scale: float
    pairs: int
    seconds: float

    @property
    def release(self) -> Installation:
        """The earlier release to compare with. Raises ``MissingPrerequisiteError`` if none was given."""
        if self.against is None:
            raise MissingPrerequisiteError(NO_RELEASE)
        return self.against

    def scaled(self, count: int, least: int = 10) -> int:
        """Scale a size by this run's factor."""
        return max(least, round(count * self.scale))

    def in_turn[First, Other](
        self, first: Callable[[], First], other: Callable[[], Other], times: int = 1
    ) -> list[tuple[First, Other]]:
        """Measure pairs in the order A B, B A, A B, so that drift and leftover state affect both sides equally."""
        pairs: list[tuple[First, Other]] = []
        for number in range(self.pairs * times):
            if number % 2:
                second = other()
                pairs.append((first(), second))
            else:
                pairs.append((first(), other()))
        return pairs


def make_environment(folder: Path) -> dict[str, str]:
    """Return an isolated environment for measured commands, with caches in ``folder`` and no node configured.

    Both installations run from bytecode, as after ``pip install``, and neither is written to.
    """
    kept = {name: value for name, value in os.environ.items() if not name.startswith("GLASSLOG_")}
    kept.pop("PYTHONDONTWRITEBYTECODE", None)
    kept["XDG_CONFIG_HOME"] = str(folder / "configuration")  # without the user's contexts
    return kept | {"PYTHONPYCACHEPREFIX": str(folder / "bytecode"), "XDG_CACHE_HOME": str(folder / "cache")}


@dataclass(frozen=True, slots=True)
class Row:
    """A benchmark row: ``what`` divided by the baseline ``beside``, both in ``unit``, with an optional goal."""

    name: str
    what: str
    beside: str
    unit: str
    at_most: float | None = None
    at_least: float | None = None


@dataclass(frozen=True, slots=True)
class Pairs:
    """Paired measurements of glasslog and the baseline, with a note of other observations."""

    figures: Sequence[tuple[float, float]]
    note: str = ""

    @property
    def ratios(self) -> list[float]:
        """The ratio of glasslog to the baseline in each pair."""
        return [ours / other for ours, other in self.figures]


@dataclass(frozen=True, slots=True)
class Unmeasured:
    """The reason why a row has no figure: a missing prerequisite or, if ``failed``, an error."""

    why: str
    failed: bool = False


type Outcome = Pairs | Unmeasured


@dataclass(frozen=True, slots=True)
class Trial:
    """A benchmark whose ``measure`` returns one outcome per row. A slow benchmark runs only on request."""

    rows: Sequence[Row]
    measure: Callable[[BenchSettings], Sequence[Outcome]]
    is_slow: bool = False


class Verdict(Enum):
    """Whether a benchmark result meets its goal."""

    MET = "met"
    MISSED = "missed"
    NO_GOAL = "no goal"
    UNMEASURED = "not measured"
    FAILED = "failed"


@dataclass(frozen=True, slots=True)
class Result:
    """A benchmark row with its result. ``others`` is the background load in CPUs, or None if unknown."""

    row: Row
    outcome: Outcome
    others: float | None

    @property
    def verdict(self) -> Verdict:
        """The result of comparing the median ratio with the goal."""
        if isinstance(self.outcome, Unmeasured):
            return Verdict.FAILED if self.outcome.failed else Verdict.UNMEASURED
        ratio = median(self.outcome.ratios)
        if self.row.at_most is not None:
            return Verdict.MET if ratio <= self.row.at_most else Verdict.MISSED
        if self.row.at_least is not None:
            return Verdict.MET if ratio >= self.row.at_least else Verdict.MISSED
        return Verdict.NO_GOAL

    @property
    def was_quiet(self) -> bool | None:
        """Whether the background load was low, or None if unknown."""
        return None if self.others is None else self.others <= QUIET_PROCESSORS

    def to_value(self) -> dict[str, object]:
        """Return the result as a JSON object."""
        row, outcome = self.row, self.outcome
        value: dict[str, object] = {
            "name": row.name,
            "what": row.what,
            "beside": row.beside,
            "unit": row.unit,
            "at_most": row.at_most,
            "at_least": row.at_least,
            "verdict": self.verdict.value,
        }
        if isinstance(outcome, Unmeasured):
            return value | {"ratio": None, "why": outcome.why}
        return value | {
            "ratio": median(outcome.ratios),
            "pairs": [*map(list, outcome.figures)],
            "note": outcome.note,
            "quiet": self.was_quiet,
            "other_processors": self.others,
        }
