"""Print the demo's story, with a progress bar for the training on a terminal."""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import Any

from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn

PrintLine = Callable[[str], None]
_SHOW_EVERY_STEPS = 4  # limits redraws


class Screen:
    """The demo's output. ``live`` enables the progress bar, which needs a terminal."""

    def __init__(self, tell: PrintLine, *, live: bool) -> None:
        self._tell = tell
        self._live = live
        self._bar: Progress | None = None
        self._about: dict[str, Any] = {}

    def tell(self, line: str) -> None:
        """Print a line, above the progress bar if there is one."""
        if self._bar is not None:
            self._bar.stop()
        self._tell(line)
        if self._bar is not None:
            self._bar.start()

    def command(self, command: str) -> None:
        """Print a shell command on a line of its own, so that it can be pasted."""
        self.tell(f"    {command}")

    def open(self, about: dict[str, Any]) -> None:
        """Start the progress bar of the training run."""
        self._about = about
        if self._live:
            columns = (
                TextColumn("{task.description}"),
                BarColumn(bar_width=24),
                MofNCompleteColumn(),
                TextColumn("{task.fields[status]}"),
            )
            self._bar = Progress(*columns, auto_refresh=False, transient=True)
            self._bar.start()
            self._bar.add_task("training", total=about["steps"], status="")

    def step(self, event: dict[str, Any]) -> None:
        """Update the progress bar for one step."""
        if self._bar is not None and event["step"] % _SHOW_EVERY_STEPS == 0:
            status = f"loss {event['loss']:.3f}, {event['right']} of {self._about['batch']} correct"
            self._bar.update(self._bar.task_ids[0], completed=event["step"], status=status, refresh=True)

    def close(self) -> None:
        """Remove the progress bar."""
        if self._bar is not None:
            self._bar.stop()
            self._bar = None


def is_terminal() -> bool:
    """Return whether standard output is a terminal that can redraw a line."""
    from rich.console import Console

    return sys.stdout.isatty() and not Console().is_dumb_terminal
