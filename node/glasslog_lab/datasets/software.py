"""What tells two installations apart that could make other keys of one file (D25, D26)."""

from __future__ import annotations

import os
import sys
import unicodedata
from contextlib import suppress
from functools import cache
from hashlib import sha256
from importlib import import_module
from pathlib import Path

from glasslog_lab.datasets.kernel import has_kernel

# Where records, their keys and their trees are made.
_PACKAGES = ("glasslog.records", "glasslog.detection.overlap", "glasslog_lab.datasets", "glasslog_lab.overlap")
KERNEL = "the kernel"


def describe_software(*, with_arrow: bool) -> dict[str, str]:
    """Return the version of each part by its name; the kernel's only where it is used."""
    found = {
        "glasslog": f"{_find_version('glasslog')} with the sources {_digest_files(*_PACKAGES)}",
        "Python": f"{sys.version_info.major}.{sys.version_info.minor} with Unicode {unicodedata.unidata_version}",
    }
    if with_arrow:
        found["pyarrow"] = _find_version("pyarrow")
    if has_kernel():
        found[KERNEL] = f"{_find_version('glasslog-kernel')} with the sources {_digest_files('glasslog_kernel')}"
    return found


@cache
def _find_version(name: str) -> str:
    """Return a package's version: by the name of its folder of metadata, which costs far less than reading that."""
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
    """Return a digest of the modules in these packages: between releases, a version says little."""
    state = sha256()
    for package in packages:
        for path in sorted(Path(import_module(package).__path__[0]).rglob("*.py")):
            state.update(sha256(path.read_bytes().replace(b"\r\n", b"\n")).digest())
    return state.hexdigest()[:16]
