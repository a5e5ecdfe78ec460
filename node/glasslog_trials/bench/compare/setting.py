"""Settings."""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

from glasslog_trials.fleet import Installation

_First = TypeVar("_First")
_Other = TypeVar("_Other")
NO_RELEASE = "no release to compare with: name its `glasslog` with --against"


class LackingError(Exception):
    """A benchmark's prerequisite is missing on this machine."""


@dataclass(frozen=True, slots=True)
class Setting:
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
        """The earlier release to compare with. Raises ``LackingError`` if none was given."""
        if self.against is None:
            raise LackingError(NO_RELEASE)
        return self.against

    def scaled(self, count: int, least: int = 10) -> int:
        """Scale a size by this run's factor."""
        return max(least, round(count * self.scale))

    def in_turn(
        self, first: Callable[[], _First], other: Callable[[], _Other], times: int = 1
    ) -> list[tuple[_First, _Other]]:
        """Measure pairs in the order A B, B A, A B, so that drift and leftover state affect both sides equally."""
        pairs: list[tuple[_First, _Other]] = []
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
