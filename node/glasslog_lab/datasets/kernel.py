"""Finds the native kernel, which makes the same keys faster, and which nobody needs (specs/datasets.md, D28).

Where ``has_kernel()`` is true, and only there, a function imports what it needs of ``glasslog_kernel``. It asks where
the work is done: a piece may be keyed on another machine than the one that cut it.
"""

from __future__ import annotations

import os
import shlex
from functools import cache
from pathlib import Path

INTERFACE = 4  # a kernel of another one may make other keys, and is left alone
SWITCH = "GLASSLOG_KERNEL"
_SOURCES = Path(__file__).parents[3] / "protocol" / "kernel"  # where glasslog runs from a checkout


def has_kernel() -> bool:
    """Whether the kernel is to be used."""
    return why_no_kernel() is None


def why_no_kernel() -> str | None:
    """Return why the kernel is not used; None where it is."""
    return f"{SWITCH}=off turns it off" if _is_off() else _try_loading()


def describe_kernel() -> str:
    """Return whether the kernel is used, and how to get it where it is not. No index of packages has it."""
    if (why := why_no_kernel()) is None:
        from glasslog_kernel.records import name_instructions

        return f"in use, with {name_instructions()} SHA-256"
    if _is_off():
        return f"not in use: {why}"
    from glasslog_host.installation import spell_install

    install = spell_install("--force-reinstall")
    if (_SOURCES / "Cargo.toml").is_file():
        return f"not in use: {why}. To get it, install Rust, then: {install} {shlex.quote(str(_SOURCES))}"
    return f"not in use: {why}. To get it, install Rust, then in this glasslog's sources: {install} ./protocol/kernel"


def _is_off() -> bool:
    return os.environ.get(SWITCH) == "off"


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
