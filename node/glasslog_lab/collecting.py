"""Python's search for cycles, held back while lists of many files are made."""

from __future__ import annotations

import gc
from collections.abc import Generator
from contextlib import contextmanager


@contextmanager
def collecting_seldom() -> Generator[None]:
    """Look for cycles less often meanwhile: the lists of files have none, and to look takes a tenth of the time."""
    before = gc.get_threshold()
    gc.set_threshold(100_000)
    try:
        yield
    finally:
        gc.set_threshold(*before)
