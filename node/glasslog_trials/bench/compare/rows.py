"""What a row of the table is: a figure of ours over that of a floor or a peer, and what that ratio should be."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import Enum
from statistics import median
from typing import TypeAlias

from glasslog_trials.bench.compare.setting import Setting

FLAT = 1.25  # what "flat" and "linear" allow where there is ten times as much
QUIET_PROCESSORS = 0.2  # so much may be busy with other work, on average; the system itself takes a part of that


@dataclass(frozen=True, slots=True)
class Row:
    """``what`` is measured in ``unit``, and divided by the same of ``beside``. Without a bound there is no goal."""

    name: str
    what: str
    beside: str
    unit: str
    at_most: float | None = None
    at_least: float | None = None


@dataclass(frozen=True, slots=True)
class Pairs:
    """Our figure and the other one, as often as both were taken; ``note`` is what else was seen."""

    figures: Sequence[tuple[float, float]]
    note: str = ""

    @property
    def ratios(self) -> list[float]:
        """Ours over the other, pair by pair."""
        return [ours / other for ours, other in self.figures]


@dataclass(frozen=True, slots=True)
class Unmeasured:
    """Why there is no figure: something that it takes is not here, or it ``failed``."""

    why: str
    failed: bool = False


Outcome: TypeAlias = Pairs | Unmeasured


@dataclass(frozen=True, slots=True)
class Trial:
    """Rows that come from the same runs: ``measure`` returns an outcome for each. A slow one runs when it is named."""

    rows: Sequence[Row]
    measure: Callable[[Setting], Sequence[Outcome]]
    is_slow: bool = False


class Verdict(Enum):
    """What a row came to."""

    MET = "met"
    MISSED = "missed"
    NO_GOAL = "no goal"
    UNMEASURED = "not measured"
    FAILED = "failed"


@dataclass(frozen=True, slots=True)
class Result:
    """A row that is done. ``others`` is how many processors other work kept busy meanwhile; None: not known."""

    row: Row
    outcome: Outcome
    others: float | None

    @property
    def verdict(self) -> Verdict:
        """The median of the pairs' ratios, held against the goal."""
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
        """Whether the machine did little else."""
        return None if self.others is None else self.others <= QUIET_PROCESSORS

    def to_value(self) -> dict[str, object]:
        """Return it as a JSON object."""
        row, outcome = self.row, self.outcome
        value: dict[str, object] = {
            "name": row.name, "what": row.what, "beside": row.beside, "unit": row.unit, "at_most": row.at_most,
            "at_least": row.at_least, "verdict": self.verdict.value,
        }  # fmt: skip
        if isinstance(outcome, Unmeasured):
            return value | {"ratio": None, "why": outcome.why}
        return value | {
            "ratio": median(outcome.ratios), "pairs": [*map(list, outcome.figures)], "note": outcome.note,
            "quiet": self.was_quiet, "other_processors": self.others,
        }  # fmt: skip
