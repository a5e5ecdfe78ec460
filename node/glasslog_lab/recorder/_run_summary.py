"""Describe the runs that a process closed: in full for ``Attached.close``, and briefly for ``glasslog record``."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from glasslog.custody import RunStart
from glasslog.text.plurals import count_of
from glasslog_lab.recorder.environment import EVERY_UPDATE, WEIGHTS, describe_runs

LINES_MAX = 10  # runs that are listed; the rest are counted


@dataclass(frozen=True, slots=True)
class ClosedRun:
    """The phrases that describe a run that has ended.

    ``counts`` has its steps and overhead, and ``claim`` says what it commits to. ``lost`` describes lost weight
    commitments and ``change`` a change of the weights after the last step; they are empty if there was none.
    """

    start: RunStart
    path: Path | None
    counts: str
    claim: str
    lost: str
    change: str

    def describe(self) -> str:
        """Return everything on one line."""
        change = self.change and f"then {self.change}"
        return "; ".join(filter(None, [f"{self.path}: {self.counts}", self.claim, self.lost, change]))

    def describe_briefly(self, folder: Path) -> str:
        """Return the journal's path relative to ``folder`` and the counts, and on a second line what is committed.

        The claim is shortened only if every update is committed. ``publish`` and ``attest run`` print it in full.
        """
        path = self.path.relative_to(folder) if self.path and self.path.is_relative_to(folder) else self.path
        claim = self.claim
        if claim.startswith(EVERY_UPDATE) and not self.start.rank:
            model = self.start.environment.get(WEIGHTS, "the weights").partition(" (")[0]
            claim = f"{EVERY_UPDATE} of {model} is committed"
        sentences = [f"{phrase[0].upper()}{phrase[1:]}." for phrase in (claim, self.lost) if phrase]
        if self.change:
            sentences.append("Weights changed later, as in a merge; publish checks that.")
        return f"{path}: {self.counts}\n{' '.join(sentences)}"


def describe_closed(runs: Sequence[ClosedRun], elsewhere: int, describe: Callable[[ClosedRun], str]) -> str:
    """Describe each of the first runs. ``elsewhere`` counts the optimizer steps that belong to none of them."""
    lines = [describe(run) for run in runs[:LINES_MAX]]
    summary = lines[0] if lines else "not recorded"
    if len(runs) > 1:
        more = [f"and {len(runs) - LINES_MAX:,} more"] if len(runs) > LINES_MAX else []
        listed = [line.replace("\n", "\n    ") for line in lines]
        summary = "\n  ".join([describe_runs([run.start for run in runs]), *listed, *more])
    if not elsewhere:
        return summary
    verb = "was" if elsewhere == 1 else "were"
    return f"{summary.removesuffix('.')}; {count_of(elsewhere, 'step')} of other weights {verb} not recorded"
