"""What all trials of one run share: the installations, a folder, the sizes, and how pairs are taken."""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

from glasslog_trials.fleet import Installation

_One = TypeVar("_One")
_Other = TypeVar("_Other")
NO_RELEASE = "no release to compare with: name its `glasslog` with --against"


class LackingError(Exception):
    """Something that a trial takes is not on this machine; the text says what."""


@dataclass(frozen=True, slots=True)
class Setting:
    """``data`` lasts for the whole run, ``scratch`` for one trial. ``seconds`` is how long a network is measured."""

    ours: Installation
    against: Installation | None
    data: Path
    scratch: Path
    scale: float
    pairs: int
    seconds: float

    @property
    def release(self) -> Installation:
        """The installation to compare with; raises ``LackingError``."""
        if self.against is None:
            raise LackingError(NO_RELEASE)
        return self.against

    def scaled(self, count: int, least: int = 10) -> int:
        """Return a size at this run's scale."""
        return max(least, round(count * self.scale))

    def in_turn(
        self, one: Callable[[], _One], other: Callable[[], _Other], times: int = 1
    ) -> list[tuple[_One, _Other]]:
        """Take pairs as A B, B A, A B: what drifts, and what one leaves behind, falls on both alike."""
        pairs: list[tuple[_One, _Other]] = []
        for number in range(self.pairs * times):
            if number % 2:
                second = other()
                pairs.append((one(), second))
            else:
                pairs.append((one(), other()))
        return pairs


def make_environment(folder: Path) -> dict[str, str]:
    """Return the environment of all that is measured: its caches are in ``folder``, and it sends to nobody's node.

    Both installations run from bytecode, as after ``pip install``, and neither is written to.
    """
    kept = {name: value for name, value in os.environ.items() if not name.startswith("GLASSLOG_")}
    kept.pop("PYTHONDONTWRITEBYTECODE", None)
    kept["XDG_CONFIG_HOME"] = str(folder / "configuration")  # without the user's contexts
    return kept | {"PYTHONPYCACHEPREFIX": str(folder / "bytecode"), "XDG_CACHE_HOME": str(folder / "cache")}
