"""Python's search for cycles, held back while lists of many files are made."""

from __future__ import annotations

import gc
from collections.abc import Generator
from contextlib import contextmanager


@contextmanager
def collecting_seldom() -> Generator[None]:
    """Run the cyclic garbage collector less often: file lists have no cycles, and it costs a tenth of the time."""
    before = gc.get_threshold()
    gc.set_threshold(100_000)
    try:
        yield
    finally:
        gc.set_threshold(*before)
