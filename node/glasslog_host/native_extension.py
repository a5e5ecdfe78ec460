"""Decide whether the optional native (Rust) extension is used, for datasets and nodes alike (datasets.md, D28).

This is the only module of the core that imports ``glasslog_kernel``.
"""

from __future__ import annotations

import os
from functools import cache
from pathlib import Path

INTERFACE = 6  # an extension with another interface version may produce different keys, so it is not used
SWITCH = "GLASSLOG_KERNEL"
_NOT_INSTALLED = "it is not installed"
_NOT_LOADED = "it cannot be loaded"
_SOURCES = Path(__file__).parents[2] / "protocol" / "kernel"  # exists when glasslog runs from a checkout


def has_native_extension() -> bool:
    """Return whether to use the optional native extension, which produces the same keys faster (D28).

    Import ``glasslog_kernel`` only after this check, and check where the work is done: a cluster worker may lack it.
    """
    return why_no_native_extension() is None


def why_no_native_extension() -> str | None:
    """Return why the native extension is not used; None if it is used."""
    return f"{SWITCH}=off turns it off" if _is_off() else _try_loading()


def describe_native_extension() -> str:
    """Describe whether the native extension is in use, and how to get it if not. It is not on any package index."""
    if (why := why_no_native_extension()) is None:
        from glasslog_kernel.key_sorting_and_merkle import name_instructions

        return f"in use, with {name_instructions()} SHA-256"
    if _is_off():
        return f"not in use: {why}"
    return f"not in use: {why}. To get it, {_advise_installing(why)}"


def _advise_installing(why: str) -> str:
    from glasslog_host.install_command_hints import (
        format_install_command,
        is_unchangeable,
        locate_in_release,
        locate_in_repository,
    )

    if is_unchangeable():
        return (
            "build the image again from a release that has it. Install Rust on the image's system and architecture, "
            "then in glasslog's sources: deploy/run release dist"
        )
    # An extension that cannot be loaded may be the release's, built for another system, so only building it helps.
    if not why.startswith(_NOT_LOADED) and (wheel := locate_in_release("glasslog_kernel")) is not None:
        options = () if why == _NOT_INSTALLED else ("--force-reinstall",)
        return f"run: {format_install_command(*options, str(wheel))}"
    source = str(_SOURCES) if (_SOURCES / "Cargo.toml").is_file() else locate_in_repository("protocol/kernel")
    where = "" if source else " in this glasslog's sources"
    install = format_install_command("--force-reinstall", source or "./protocol/kernel")
    return f"install Rust, then{where}: {install}"


def _is_off() -> bool:
    return os.environ.get(SWITCH) == "off"


@cache
def _try_loading() -> str | None:
    try:
        import glasslog_kernel
    except (ImportError, OSError, AttributeError) as error:
        is_absent = isinstance(error, ModuleNotFoundError) and error.name == "glasslog_kernel"
        return _NOT_INSTALLED if is_absent else f"{_NOT_LOADED}: {error}"
    found = getattr(glasslog_kernel, "INTERFACE", None)
    return None if found == INTERFACE else f"it has interface {found}, and this glasslog needs {INTERFACE}"
