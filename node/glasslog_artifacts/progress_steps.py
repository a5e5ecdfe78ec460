"""The callback by which long reads and computations report their progress. ``progress`` draws it on a terminal."""

from __future__ import annotations

from collections.abc import Callable

READING_BYTES = "reading"  # the stage whose steps are bytes
type Steps = Callable[[str, int, int], None]
"""A progress callback, called with the stage's name, the steps done and the total."""


def ignore_progress(_stage_name: str, _done: int, _total: int) -> None:
    """Ignore progress."""


def count_steps(on_steps: Steps, stage_name: str, total: int) -> Callable[[int], None]:
    """Return a callback that adds up step increments and reports the running total to ``on_steps``."""
    done = 0

    def advance(count: int) -> None:
        nonlocal done
        done += count
        on_steps(stage_name, min(done, total), total)

    return advance
