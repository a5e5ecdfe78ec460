"""Finds the native kernel, which makes the same keys faster, and which nobody needs (specs/datasets.md).

Where ``has_kernel()`` is true, and only there, a function imports what it needs of ``glasslog_kernel``. It asks where
the work is done: a piece may be keyed on another machine than the one that cut it.
"""

from __future__ import annotations

import os
from functools import cache

INTERFACE = 1  # a kernel of another one may make other keys, and is left alone
SWITCH = "GLASSLOG_KERNEL"


def has_kernel() -> bool:
    """Whether the kernel is to be used."""
    return why_no_kernel() is None


def why_no_kernel() -> str | None:
    """Return why the kernel is not used; None where it is."""
    return f"{SWITCH}=off turns it off" if os.environ.get(SWITCH) == "off" else _try_loading()


@cache
def _try_loading() -> str | None:
    try:
        import glasslog_kernel
    except ModuleNotFoundError:
        return "it is not installed"
    except (ImportError, OSError, AttributeError) as error:
        return f"it cannot be loaded: {error}"
    found = getattr(glasslog_kernel, "INTERFACE", None)
    return None if found == INTERFACE else f"it has interface {found}, and this glasslog needs {INTERFACE}"
