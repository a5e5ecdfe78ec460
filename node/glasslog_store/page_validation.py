"""Validate every page of an LMDB file without mapping it, because LMDB trusts its file and would crash on a bad one."""

from __future__ import annotations

import sys
from importlib import import_module
from pathlib import Path
from typing import Any

_VERIFY: Any = import_module("lmdb.verify")  # it has no type hints


def find_damage(file: Path) -> str | None:
    """Describe the first fault in a data file's structure, or return None. Raises OSError if it cannot be read."""
    with file.open("rb") as opened:
        try:
            findings: list[str] = _Verifier(opened, file.stat().st_size).verify()
        except _VERIFY.VerifyError as error:
            return str(error)
    return findings[0] if findings else None


class _Verifier(_VERIFY._Verifier):  # type: ignore[misc]  # noqa: SLF001  it has no public extension point
    """py-lmdb's verifier, with two corrections for values that are stored in overflow pages."""

    def _bigdata(
        self, tree: object, page: int, node: int, data: bytes, offset: int, size: int, want_bytes: bool
    ) -> bytes | None:
        base: Any = super()
        first = int.from_bytes(data[offset : offset + 8], sys.byteorder)
        header = self.read_page(first)
        pages = 0 if header is None else self._pg_pages(header, 0)

        # py-lmdb checks only that a value's first page is inside the file.
        if (first + pages) * self.psize > self.filesize:
            self.err(f"the file ends inside the value at page {first}")
            return None

        # If a transaction replaces its own value with a shorter one, LMDB keeps all pages. py-lmdb calls that a fault.
        capacity = pages * self.psize - self.hdrsz
        value: bytes | None = base._bigdata(tree, page, node, data, offset, max(size, capacity), want_bytes)  # noqa: SLF001  the base class
        return None if value is None else value[:size]
