from __future__ import annotations

import os
import shlex
from functools import cache
from pathlib import Path

INTERFACE = 4  # an extension with another interface version may produce different keys, so it is not used
SWITCH = "GLASSLOG_KERNEL"
_SOURCES = Path(__file__).parents[3] / "protocol" / "kernel"  # exists when glasslog runs from a checkout


def has_kernel() -> bool:
    """Return whether to use the optional native extension, which produces the same keys faster (D28).

    Import ``glasslog_kernel`` only after this check, and check where the work is done: a cluster worker may lack it.
    """
    return why_no_kernel() is None


def why_no_kernel() -> str | None:
    """Return why the native extension is not used; None if it is used."""
    return f"{SWITCH}=off turns it off" if _is_off() else _try_loading()


def describe_kernel() -> str:
    """Describe whether the native extension is in use, and how to build it if not. It is not on any package index."""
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
