"""Identify the software that computes record keys: package versions and a digest of the sources.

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

# The packages that compute records, keys and trees.
_PACKAGES = (
    "glasslog.records",
    "glasslog.detection.overlap",
    "glasslog_artifacts.datasets",
)


def describe_software(*, with_arrow: bool) -> dict[str, str]:
    """Return the version of each component by name."""
    found = {
        "glasslog": f"{_find_version('glasslog')} with the sources {_digest_files(*_PACKAGES)}",
        "Python": f"{sys.version_info.major}.{sys.version_info.minor} with Unicode {unicodedata.unidata_version}",
    }
    if with_arrow:
        found["pyarrow"] = _find_version("pyarrow")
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
