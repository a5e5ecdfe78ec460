"""Progress bars on standard error for long reads and computations."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Generator
from contextlib import ExitStack, contextmanager, suppress
from threading import Lock
from typing import TYPE_CHECKING

from glasslog_artifacts.progress_steps import READING_BYTES, Steps, count_steps, ignore_progress
from glasslog_host.advice import may_show_progress

if TYPE_CHECKING:
    from glasslog_artifacts.files.locations import Where

PROGRESS_BYTES_MIN = 256 << 20  # smaller reads finish before a bar is useful
BAR_SECONDS, LINE_SECONDS = 1.0, 60.0  # delay before the first output


@contextmanager
def show_stages() -> Generator[Steps]:
    """Yield a progress callback that draws a bar on a terminal, and otherwise prints a line every minute."""
    if not may_show_progress():
        yield ignore_progress
        return
    is_terminal = sys.stderr.isatty()
    due = time.monotonic() + (BAR_SECONDS if is_terminal else LINE_SECONDS)
    with ExitStack() as stack:
        show: Steps | None = None

        def report(stage_name: str, done: int, total: int) -> None:
            nonlocal due, show
            if time.monotonic() < due:
                return
            if is_terminal:
                show = show or stack.enter_context(_show_bar())
                show(stage_name, done, total)
            else:
                due = time.monotonic() + LINE_SECONDS
                sys.stderr.write(f"{_describe_stage(stage_name, total)}: {100 * done // max(1, total)} %\n")

        yield report


def _describe_stage(stage_name: str, total: int) -> str:
    return f"{stage_name} {total / 1e9:.2f} GB" if stage_name == READING_BYTES else stage_name


@contextmanager
def _show_bar() -> Generator[Steps]:
    from rich import progress
    from rich.console import Console

    columns = (progress.TextColumn("{task.description}"), progress.BarColumn(), progress.TaskProgressColumn())
    with progress.Progress(
        *columns, progress.TimeRemainingColumn(), console=Console(stderr=True), transient=True, redirect_stdout=False
    ) as bar:
        task, stage = bar.add_task("", visible=False), ""

        def show(stage_name: str, done: int, total: int) -> None:
            nonlocal stage
            if stage_name != stage:
                stage = stage_name
                bar.reset(
                    task, description=_describe_stage(stage_name, total), total=total, completed=done, visible=True
                )
            bar.update(task, completed=done)

        yield show


@contextmanager
def show_progress(measure: Callable[[], int]) -> Generator[Callable[[int], None]]:
    """Yield a callback for byte increments, with a bar if ``measure()`` returns a large total."""
    total = measure() if may_show_progress() and sys.stderr.isatty() else 0
    if total < PROGRESS_BYTES_MIN:
        yield lambda _count: None
        return
    from rich import progress
    from rich.console import Console

    columns = (progress.BarColumn(), progress.DownloadColumn(), progress.TransferSpeedColumn())
    with progress.Progress(*columns, console=Console(stderr=True), transient=True) as bar:
        task = bar.add_task("", total=total)
        yield lambda count: bar.advance(task, count)


@contextmanager
def show_reading(where: Where) -> Generator[Callable[[int], None]]:
    """Show how much of a model was read; yield the ``on_read`` for ``measure``."""
    from glasslog_artifacts.files.file_listing import find_size
    from glasslog_artifacts.files.locations import as_location
    from glasslog_artifacts.weights.model_listing import list_model
    from glasslog_artifacts.weights.reading_versions import newest_version
    from glasslog_host.errors import OperatingError

    location = as_location(where)

    def sum_sizes() -> int:
        with suppress(OperatingError, OSError):  # the reader reports it
            return sum(map(find_size, list_model(location, newest_version(), follow=True).values()))
        return 0

    with show_progress(sum_sizes) if location.objects is None else show_transfer(sum_sizes()) as on_read:
        yield on_read


@contextmanager
def show_transfer(total: int) -> Generator[Callable[[int], None]]:
    """Show a transfer of ``total`` bytes, which can be slow at any size; any thread may report bytes."""
    with show_stages() as on_steps:
        advance, lock = count_steps(on_steps, READING_BYTES, total), Lock()

        def on_read(count: int) -> None:
            with lock:
                advance(count)

        yield on_read


@contextmanager
def show_steps() -> Generator[Steps]:
    """Yield a progress callback that draws a step counter on a terminal."""
    if not sys.stderr.isatty():
        yield ignore_progress
        return
    from rich import progress
    from rich.console import Console

    columns = (progress.TextColumn("{task.description}"), progress.BarColumn(), progress.MofNCompleteColumn())
    with progress.Progress(
        *columns, progress.TimeRemainingColumn(), console=Console(stderr=True), transient=True
    ) as bar:
        task = bar.add_task("loading", total=None)
        yield lambda stage_name, done, total: bar.update(task, description=stage_name, completed=done, total=total)
