"""The options that decide where a dataset is measured, and how progress is reported."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from glasslog_artifacts.files.digest_cache import Cache
from glasslog_artifacts.progress_steps import Steps, ignore_progress


@dataclass(frozen=True, slots=True, kw_only=True)
class ExecutionOptions:
    """Parallelism, caching and progress options for measuring a dataset. None of them changes the result (D24).

    ``jobs`` is the number of local processors, by default all. ``scheduler`` is the address of a Dask cluster (D26).
    ``report`` gets status lines, such as on resuming. With a ``cache``, an unchanged dataset is not read again (D27).
    """

    jobs: int | None = None
    scheduler: str | None = None
    cache: Cache | None = None
    on_steps: Steps = ignore_progress
    report: Callable[[str], object] = lambda _line: None
