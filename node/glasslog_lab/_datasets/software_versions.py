"""Identify the software that computes record keys: package versions, a source digest, and the native extension.

The description is compared only with that of a saved run (D25), a cache record (D27) or a cluster worker (D26). It
never enters a root or an attestation.


"""

from __future__ import annotations

import os
import sys
import unicodedata
from contextlib import suppress
from functools import cache
from hashlib import sha256
from importlib import import_module
from pathlib import Path

INTERFACE = 5  # an extension with another interface version may produce different keys, so it is not used
SWITCH = "GLASSLOG_KERNEL"
_SOURCES = Path(__file__).parents[3] / "protocol" / "kernel"  # exists when glasslog runs from a checkout
# The packages that compute records, keys and trees.
_PACKAGES = (
    "glasslog.records",
    "glasslog.detection.overlap",
    "glasslog_lab._datasets",
    "glasslog_lab._detection.overlap",
)
NATIVE_EXTENSION = "the native extension"


def has_native_extension() -> bool:
    """Return whether to use the optional native extension, which produces the same keys faster (D28).

    Import ``glasslog_kernel`` only after this check, and check where the work is done: a cluster worker may lack it.
    """
    return why_no_native_extension() is None


def why_no_native_extension() -> str | None:
    """Return why the native extension is not used; None if it is used."""
    return f"{SWITCH}=off turns it off" if _is_off() else _try_loading()


def describe_native_extension() -> str:
    """Describe whether the native extension is in use, and how to build it if not. It is not on any package index."""
    if (why := why_no_native_extension()) is None:
        from glasslog_kernel.key_sorting_and_merkle import name_instructions

        return f"in use, with {name_instructions()} SHA-256"
    if _is_off():
        return f"not in use: {why}"
    from glasslog_host.install_command_hints import format_install_command, locate_in_repository

    source = str(_SOURCES) if (_SOURCES / "Cargo.toml").is_file() else locate_in_repository("protocol/kernel")
    where = "" if source else " in this glasslog's sources"
    install = format_install_command("--force-reinstall", source or "./protocol/kernel")
    return f"not in use: {why}. To get it, install Rust, then{where}: {install}"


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


def describe_software(*, with_arrow: bool) -> dict[str, str]:
    """Return the version of each component by name; the native extension is listed only if it is in use."""
    found = {
        "glasslog": f"{_find_version('glasslog')} with the sources {_digest_files(*_PACKAGES)}",
        "Python": f"{sys.version_info.major}.{sys.version_info.minor} with Unicode {unicodedata.unidata_version}",
    }
    if with_arrow:
        found["pyarrow"] = _find_version("pyarrow")
    if has_native_extension():
        found[NATIVE_EXTENSION] = (
            f"{_find_version('glasslog-kernel')} with the sources {_digest_files('glasslog_kernel')}"
        )
    return found


@cache
def _find_version(name: str) -> str:
    """Return a package's version from the name of its metadata folder, which is far cheaper than reading it."""
    begins, ends = name.replace("-", "_") + "-", ".dist-info"
    for folder in sys.path:
        with suppress(OSError):
            for entry in os.listdir(folder or os.curdir):  # noqa: PTH208  names alone
                if entry.startswith(begins) and entry.endswith(ends):
                    return entry[len(begins) : -len(ends)]
    from importlib.metadata import PackageNotFoundError, version

    try:
        return version(name)
    except PackageNotFoundError:
        return "not installed"


@cache
def _digest_files(*packages: str) -> str:
    """Hash all source modules of the packages, because a version number misses changes between releases."""
    state = sha256()
    for package in packages:
        for path in sorted(Path(import_module(package).__path__[0]).rglob("*.py")):
            state.update(sha256(path.read_bytes().replace(b"\r\n", b"\n")).digest())
    return state.hexdigest()[:16]
